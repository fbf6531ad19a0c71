"""The console lists the trash, and restores a deleted topic after a preview."""

import re
from contextlib import closing
from functools import partial

import pytest
from confluent_kafka import Consumer

from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.groups import commit
from odradek.io.client.admin.topics import delete_topics
from odradek.io.web.console.app import console
from odradek.io.web.console.options import Options
from odradek.io.web.site import Site, bound
from tests.io.web.console.console_scene import ask, record, topic
from tests.io.web.console.test_letters import hidden_fields
from tests.support.waiting import wait_until


@pytest.fixture
def url(at_broker):
    connect = partial(Client, at_broker.bootstrap_servers)
    with console(connect, Site(bound("127.0.0.1:0")), Options(writable=True)) as server:
        yield server.url


@pytest.fixture
def form(url, client, name):
    """The URL of the form that restores the topic `name`, which had three records."""
    topic(client, name, [record(b"v")] * 3)
    assert delete_topics(client, [name]) == {name: None}
    wait_until(lambda: re.search(r"deleted .* [1-9]\d* B", ask(f"{url}/trash?q={name}").text), "the topic in the trash")
    return f"{url}/" + re.search(r'href="(restore-topic[^"]*)', ask(f"{url}/trash?q={name}").body.decode())[1]


def test_a_topic_returns_only_under_the_name_of_its_preview(url, form, client, name):
    assert "complete 0 to 2" in ask(form).text
    assert ask(form, hidden_fields(form) | {"name": f"{name}-other"}).headers["location"].startswith("restore-topic")
    assert not [found for found in client.cluster(None).topics if found.startswith(name)]

    assert ask(form, hidden_fields(form)).headers["location"] == f"partitions?topic={name}"

    wait_until(lambda: "3 messages" in ask(f"{url}/messages?topic={name}").text, "the restored messages")
    assert ask(form).status == 404


def test_a_name_that_is_in_use_or_invalid_is_refused_and_another_works(url, form, client, name):
    topic(client, name)
    renamed = f"{form}&name={name}-old"

    assert f"Topic {name} exists: choose another name" in ask(form).text
    assert ask(f"{form}&name=not%20valid").status == 400
    assert ask(renamed, hidden_fields(renamed)).headers["location"] == f"partitions?topic={name}-old"


def test_a_restore_warns_of_a_group_that_read_a_newer_topic_and_waits_while_it_runs(url, form, client, name, at_broker):
    def is_refused():
        consumer.poll(0.1)
        return ask(form).status == 409

    topic(client, name, [record(b"newer")])
    commit(client, f"{name}-readers", {TopicPartition(name, 0): 1})
    assert delete_topics(client, [name]) == {name: None}
    wait_until(lambda: "without joining their group" in ask(form).text, "the warning about the consumer")
    previewed = hidden_fields(form)
    settings = {"bootstrap.servers": at_broker.bootstrap_servers, "group.id": f"{name}-readers", "log_level": 0}
    with closing(Consumer(settings)) as consumer:
        consumer.subscribe([name, f"{name}-other"])
        topic(client, f"{name}-other")
        wait_until(is_refused, "the refusal")
        refused = ask(form, previewed)

    assert (refused.status, f"stop the members of group {name}-readers" in refused.text) == (409, True)
    assert name not in client.cluster(None).topics
