"""What `odradek apply` keeps if a step fails, or if it cannot know that a removal is meant. The time is simulated."""

from unittest.mock import Mock

import pytest

from odradek.core.controller.state.names import LAST_APPLIED_TOPIC
from odradek.io.client import TopicPartition
from odradek.io.client.errors import ClientError
from tests.io.cli.test_apply_guards import EVERYTHING, PRUNE_ALL, setting
from tests.sim.commands.row import SETTINGS, create_topic, may_read, produce
from tests.support.lab_cluster import LabCluster
from tests.support.lab_sockets import connect

UNATTENDED = ("--allow-if-changed", "--execute")
ANY_CLOCK = {"log.message.timestamp.type": "LogAppendTime"}
"""Producers use the real clock, which is far from the simulated one."""


@pytest.fixture
def start(monkeypatch):
    """Start a cluster with the topic `orders` on all its nodes, and return a client."""

    def started(settings=None, nodes=1, **topic_settings):
        client = connect(monkeypatch, LabCluster(nodes, **SETTINGS | ANY_CLOCK | (settings or {})))
        create_topic(client, "orders", [range(1, nodes + 1)], **topic_settings)
        return client

    return started


def apply(odradek, text, *options):
    return odradek("apply", "-", *options, stdin=text.encode())


def test_nothing_is_removed_after_a_valid_change_has_failed(odradek, start, monkeypatch):
    client = start()
    monkeypatch.setenv("TEA", "tea")
    monkeypatch.setattr("odradek.io.tools.apply.users.set_password", Mock(side_effect=ClientError("it is too busy")))

    outcome = apply(odradek, EVERYTHING + "users: [{name: app, password: {env: TEA}}]", *PRUNE_ALL)

    assert (outcome.code, "it is too busy" in outcome.err) == (1, True)
    assert "orders" in client.metadata().topics


def test_resetting_the_tiering_of_a_topic_needs_the_flag(odradek, start):
    start({"remote.storage.url": "file:///bucket"}, remote_storage_enable="true", remote_log_delete_on_disable="true")
    text = "topics: [{name: orders, config: {remote.log.delete.on.disable: true}}]"

    assert "--allow-shorter-retention" in apply(odradek, text, "--prune", "--execute").err
    assert setting(odradek, "orders", "remote.storage.enable") == "true"


def test_an_unattended_run_keeps_replicas_that_no_changed_declaration_removes(odradek, start):
    start(nodes=2)

    for _ in range(2):
        assert "1 value that it keeps" in apply(odradek, "topics: [{name: orders, replicas: 1}]", *UNATTENDED).out

    assert odradek.ok("partition", "list", "orders", "--json").objects[0]["replicas"] == [1, 2]


def test_unreadable_or_deleted_earlier_declarations_shorten_no_retention(odradek, start):
    client = start(retention_ms="-1")
    create_topic(client, LAST_APPLIED_TOPIC, [(1,)])
    produce(client, LAST_APPLIED_TOPIC, [0], template=b"record %d of another program")
    text = "topics: [{name: orders, config: {retention.ms: 1d}}]"

    assert "is not from odradek apply" in apply(odradek, text, *UNATTENDED).err
    client.delete_records({TopicPartition(LAST_APPLIED_TOPIC, 0): 1})
    assert apply(odradek, text, *UNATTENDED).code == 0
    assert setting(odradek, "orders", "retention.ms") == "-1"


def test_a_preview_shows_that_the_brokers_delete_no_topics(odradek, start):
    start({"delete.topic.enable": "false"})

    outcome = apply(odradek, "topics: [{name: other}]", "--prune", "--allow-topic-deletion")

    assert (outcome.code, "delete.topic.enable=false" in outcome.err) == (1, True)


def test_a_scope_prunes_neither_the_quota_of_an_address_nor_the_acls_of_other_teams(odradek, start):
    client = start()
    address = (("ip", "127.0.0.9"),)
    client.alter_quotas(address, {"connection_creation_rate": 5.0})
    for resource in (("--group", "billing"), ("--topic", "orders")):
        odradek.ok("acl", "add", "--allow-principal", "User:app", "--operation", "Read", *resource)
    acls = set(client.list_acls())

    assert apply(odradek, "scope: {topics: [orders], clients: ['*']}\ntopics: [{name: orders}]", *PRUNE_ALL).code == 0

    assert list(client.list_quotas()) == [address]
    assert acls - set(client.list_acls()) == {may_read("app", "orders")}
