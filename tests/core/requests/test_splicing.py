"""A response that is made in turns has the bytes of one that is made at once."""

from typing import Any

import pytest

from odradek.core import events as ev
from odradek.core.limits import Limits
from odradek.core.wire.log_dirs import DescribeLogDirsRequest
from odradek.core.wire.metadata import MetadataRequest, MetadataRequestTopic
from odradek.core.wire.topics import CreatableTopic, CreateTopicsRequest, DeleteTopicsRequest, DeleteTopicState
from tests.support.exchanges import booted, request_metadata
from tests.support.lab import Client, Lab

NAMES = [f"t{number}" for number in range(300)]
NAMED = MetadataRequest(topics=tuple(MetadataRequestTopic(name=name) for name in [*NAMES, "a/b", *NAMES]))


def crowded(work_per_turn: int) -> tuple[Lab, Client]:
    """The same topics with the same ids, whatever the turns."""
    lab, client = booted(limits=Limits(work_per_turn=work_per_turn))
    for some in (NAMES[:150], NAMES[150:]):
        client.request(
            CreateTopicsRequest(
                topics=tuple(CreatableTopic(name=name, num_partitions=2, replication_factor=1) for name in some)
            )
        )
    return lab, client


@pytest.fixture(scope="module")
def nodes() -> list[tuple[Lab, Client]]:
    return [crowded(100), crowded(10**9)]


@pytest.mark.parametrize(
    ("body", "version"),
    [
        *[(MetadataRequest(topics=None), version) for version in (1, 8, 9, 13)],
        (NAMED, 4),
        (NAMED, 12),
        *[(DescribeLogDirsRequest(topics=None), version) for version in (1, 2, 4)],
    ],
)
def test_the_bytes_are_the_same(nodes: list[tuple[Lab, Client]], body: Any, version: int) -> None:
    frames = []
    for lab, _ in nodes:
        client = lab.connect()
        client.send(body, version)
        frames.append(lab.sent[client.conn].popleft())
        assert lab.node.broker.backlog.bytes == 0

    assert frames[0] == frames[1]
    assert len(frames[0]) > 10_000


def test_others_are_served_meanwhile_and_a_topic_that_is_deleted_before_its_turn_is_left_out() -> None:
    lab, client = crowded(100)
    lab.gives_turns = False
    client.send(MetadataRequest(topics=None), 12)
    for _ in range(5):
        lab.feed(ev.Woke())
    other = lab.connect()
    assert request_metadata(other, "t1").topics[0].error_code == 0
    lab.mono += 1
    assert other.request(DeleteTopicsRequest(topics=(DeleteTopicState(name="t99"),))).responses[0].error_code == 0
    assert client.responses_waiting() == 0

    lab.sleep(1)

    assert [topic.name for topic in client.take().topics] == sorted(set(NAMES) - {"t99"})


def test_a_closed_connection_ends_the_listing() -> None:
    lab, client = crowded(100)
    lab.gives_turns = False
    client.send(MetadataRequest(topics=None), 12)
    for _ in range(5):
        lab.feed(ev.Woke())

    client.close()

    broker = lab.node.broker
    assert (broker.backlog.bytes, broker.parked, broker.scheduler.lanes) == (0, {}, {})
