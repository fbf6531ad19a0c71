"""The console lists the trash, and restores a deleted topic after a preview."""

import re
from functools import partial

import pytest

from odradek.io.client import Client
from odradek.io.client.admin.topics import delete_topics
from odradek.io.web.console.app import console
from odradek.io.web.console.options import Options
from odradek.io.web.site import Site, bound
from tests.io.web.console.console_scene import ask, record, topic, until
from tests.io.web.console.test_letters import hidden_fields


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
    until(lambda: re.search(r"deleted .* [1-9]\d* B", ask(f"{url}/trash?q={name}").text))
    return f"{url}/" + re.search(r'href="(restore-topic[^"]*)', ask(f"{url}/trash?q={name}").body.decode())[1]


def test_a_topic_returns_only_under_the_name_of_its_preview(url, form, client, name):
    assert "complete 0 to 2" in ask(form).text
    assert ask(form, hidden_fields(form) | {"name": f"{name}-other"}).headers["location"].startswith("restore-topic")
    assert not [found for found in client.cluster(None).topics if found.startswith(name)]

    assert ask(form, hidden_fields(form)).headers["location"] == f"partitions?topic={name}"

    until(lambda: "3 messages" in ask(f"{url}/messages?topic={name}").text)
    assert ask(form).status == 404


def test_a_name_that_is_in_use_or_invalid_is_refused_and_another_works(url, form, client, name):
    topic(client, name)
    renamed = f"{form}&name={name}-old"

    assert f"Topic {name} exists: choose another name" in ask(form).text
    assert ask(f"{form}&name=not%20valid").status == 400
    assert ask(renamed, hidden_fields(renamed)).headers["location"] == f"partitions?topic={name}-old"
