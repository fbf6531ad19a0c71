"""Committed metadata is applied: topics appear complete, and calls that wait for a deleted topic are answered."""

from typing import Any

import pytest

from odradek.core import effects as ef
from odradek.core.errors import ErrorCode
from odradek.core.wire.topics import CreatePartitionsRequest, CreatePartitionsTopic
from tests.support.exchanges import (
    alter,
    batch,
    booted,
    create,
    creation,
    deletion,
    fetch,
    fetching,
    find,
    produce,
    values,
)
from tests.support.lab import Lab


def log(lab: Lab, name: str = "t", index: int = 0) -> Any:
    return lab.node.broker.topics[name].leaders[index].log


def test_a_topic_is_seen_only_once_its_creation_is_committed() -> None:
    lab, client = booted()
    lab.hold = lambda effect: isinstance(effect, ef.Sync)
    client.send(creation("t", 2))
    assert "t" not in lab.node.broker.topics
    lab.hold = lambda effect: False
    lab.release()
    assert [leader.partition.partition for leader in lab.node.broker.topics["t"].leaders] == [0, 1]


def test_partitions_that_are_added_come_behind_those_that_are_there() -> None:
    lab, client = booted()
    create(client, "t", 1)
    produce(client, "t", batch(b"one"))
    before = log(lab)
    request = CreatePartitionsRequest(topics=(CreatePartitionsTopic(name="t", count=3, assignments=None),))
    assert client.request(request).results[0].error_code == 0
    assert len(lab.node.broker.topics["t"].leaders) == 3
    assert log(lab) is before
    assert produce(client, "t", batch(b"two"), 2).error_code == 0


def test_calls_that_wait_for_a_deleted_topic_are_answered() -> None:
    lab, client = booted()
    create(client, "t")
    waiting = lab.connect()
    waiting.send(fetching("t", (0, 0), wait_ms=60_000), 12)
    client.request(deletion("t"))
    assert waiting.take().responses[0].partitions[0].error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    assert "t" not in {leader.name for leader in lab.node.broker.replicas.by_log.values()}


def test_a_deleted_topic_leaves_no_files_and_its_name_begins_anew() -> None:
    lab, client = booted(config={"log.trash.ms": "0"})
    create(client, "t")
    produce(client, "t", batch(b"old"))
    folder = log(lab).name
    client.request(deletion("t"))
    lab.sleep(120_000)
    assert not [name for name in lab.files if name.startswith(folder)]
    client = lab.connect()
    create(client, "t")
    assert (log(lab).end, log(lab).name != folder) == (0, True)


def test_every_topic_is_there_again_after_a_restart() -> None:
    lab, client = booted()
    for name in ("a", "b"):
        create(client, name, 2)
        produce(client, name, batch(name.encode()), 1)
    find(client, "g")
    again = Lab(lab.stop()).boot()
    assert list(again.node.broker.topics) == ["__consumer_offsets", "a", "b"]
    assert values(fetch(again.connect(), "b", 0, 1)) == [b"b"]


@pytest.mark.parametrize("name", ["t", ""])
def test_a_changed_setting_reaches_the_logs_of_the_topics_it_concerns(name: str) -> None:
    lab, client = booted()
    create(client, "t", 2)
    create(client, "own", 1, segment_bytes="5000")
    kind, setting = (2, "segment.bytes") if name else (4, "log.segment.bytes")
    assert alter(client, kind, name, **{setting: "2048"}).error_code == 0
    assert [log(lab, "t", index).config.segment_bytes for index in (0, 1)] == [2048, 2048]
    assert log(lab, "own").config.segment_bytes == 5000


def test_a_setting_of_the_broker_that_is_taken_back_is_the_files_again() -> None:
    lab, client = booted(config={"log.segment.bytes": "4096"})
    create(client, "t")
    alter(client, 4, "", log_segment_bytes="2048")
    assert log(lab).config.segment_bytes == 2048
    alter(client, 4, "", log_segment_bytes=None)
    assert log(lab).config.segment_bytes == 4096


def test_a_setting_that_only_the_broker_has_reaches_the_logs_that_exist() -> None:
    lab, client = booted()
    create(client, "t", durability="interval")
    alter(client, 4, "", durability_interval_ms="7", producer_id_expiration_ms="9")
    assert (log(lab).config.flush_ms, log(lab).config.producer_expiration_ms) == (7, 9)
