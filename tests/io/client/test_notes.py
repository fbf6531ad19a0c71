"""Our client reads the notes and the writers of all nodes, and gets nothing from brokers that keep none."""

import json
from types import SimpleNamespace

import pytest
from confluent_kafka import Producer

from odradek.core.wire.node_state import DescribeNodeStateResponse
from odradek.io.client import TopicPartition
from odradek.io.client.admin.group_history import explain_group
from odradek.io.client.admin.notes import NoteKind, describe_notes
from odradek.io.client.errors import Unreachable

WRITER = {"topic": "t", "user": "User:a", "host": "127.0.0.1", "client_id": "shop"}


class Node:
    """A link to a broker that serves DescribeNodeState unless it is Apache Kafka."""

    address = "broker:9092"

    def __init__(self, is_kafka=False, notes=(), writers=(), state=None):
        self.is_kafka = is_kafka
        self.state = state or json.dumps({"notes": notes, "writers": writers, "hidden_writers": [], "partial": False})

    def has(self, request):
        return not self.is_kafka

    def ask(self, request, timeout_s):
        assert not self.is_kafka
        return DescribeNodeStateResponse(state=self.state.encode())


def cluster(*nodes):
    def link(number):
        if nodes[number] is None:
            raise Unreachable("it is down")
        return nodes[number]

    return SimpleNamespace(nodes=lambda: dict.fromkeys(range(len(nodes))), node=link)


@pytest.mark.parametrize("other", [Node(is_kafka=True), None, Node(state="[]")], ids=["Kafka", "down", "garbled"])
def test_a_broker_without_notes_omits_its_own_and_fails_nothing(other):
    assert describe_notes(cluster(other), writers=True)[:3] == ([], [], ())
    found = describe_notes(cluster(other, Node(writers=[WRITER])), writers=True)
    assert (len(found.writers), found.nodes, found.is_partial) == (1, (1,), True)


def test_the_writers_of_all_nodes_are_merged():
    earlier = WRITER | {"first_at": 10, "last_at": 50, "age_ms": 50, "connections": 7, "software": "old"}
    later = WRITER | {"first_at": 20, "last_at": 90, "age_ms": 10, "connections": 2, "software": "new"}
    found = describe_notes(cluster(Node(writers=[earlier]), Node(writers=[later])), writers=True)
    (writer,) = found.writers_of("t")
    assert (writer.first_at, writer.last_at, writer.connections, writer.software) == (10, 90, 7, "new")
    assert not found.is_partial


def test_kinds_and_fields_of_later_releases_are_left_out():
    notes = [{"kind": "later", "offsets": []}, {"kind": "offsets-reset", "offsets": [[0, 5, 1, 9]], "later": 1}]
    (note,) = describe_notes(cluster(Node(notes=notes))).notes
    assert (note.kind, note.offsets) == (NoteKind.OFFSETS_RESET, ((0, 5, 1),))


def test_a_real_producer_is_named_with_its_software_and_the_topic_that_it_had_created(cli_broker, client, name):
    producer = Producer({"bootstrap.servers": cli_broker.bootstrap_servers, "client.id": "shop"})
    producer.produce(name, b"order", partition=0)
    assert producer.flush(60) == 0
    for offset in (1, 0):
        client.commit(name, {TopicPartition(name, 0): offset})

    found = describe_notes(client, [name], [name], writers=True)

    (writer,) = found.writers
    assert (writer.client_id, writer.user, writer.software) == ("shop", "User:ANONYMOUS", "confluent-kafka-python")
    assert [note.kind for note in found.of_topic(name)] == [NoteKind.OFFSETS_RESET, NoteKind.TOPIC_CREATED]
    assert [note.offsets for note in explain_group(client, name).notes] == [((0, 1, 0),)]
