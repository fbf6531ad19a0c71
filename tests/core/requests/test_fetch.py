"""Fetch: budgets, waiting, sessions, fencing."""

from typing import Any

import pytest

from odradek.core import effects as ef
from odradek.core.errors import ErrorCode
from odradek.core.limits import Limits
from odradek.core.requests.fetch.general import FetchCall
from odradek.core.types import NO_TOPIC_ID
from odradek.core.wire.fetch import FetchPartition, FetchRequest, FetchTopic, ReplicaState
from tests.support.exchanges import (
    TOPIC,
    alter,
    batch,
    booted,
    create,
    delete_records,
    deletion,
    fetch,
    fetched,
    fetching,
    produce,
    production,
    read_all,
    values,
)
from tests.support.lab import Client, Lab

VERSIONS = range(4, 19)


def bench(partitions: int = 2, **settings: str) -> tuple[Lab, Client]:
    lab, client = booted()
    create(client, "t", partitions, **settings)
    return lab, client


def filled(count: int = 3, size: int = 1, **settings: str) -> tuple[Lab, Client]:
    lab, client = bench(**settings)
    for number in range(count):
        produce(client, "t", batch(b"%d" % number * size))
    return lab, client


# Versions ------------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.parametrize("isolation", [0, 1])
def test_records_come_in_every_version(version: int, isolation: int) -> None:
    _, client = booted()
    topic_id = create(client, "t")
    produce(client, "t", batch(b"a", b"b"))
    answer = client.request(fetching("t", (0, 0), topic_id=topic_id, isolation=isolation), version)
    data = fetched(answer)
    assert (values(data), data.high_watermark, data.last_stable_offset) == ([b"a", b"b"], 2, 2)
    assert data.aborted_transactions == (() if isolation else None)
    if version >= 13:
        assert answer.responses[0].topic_id == topic_id


@pytest.mark.parametrize("version", VERSIONS)
def test_an_unknown_topic_is_told_in_every_version(version: int) -> None:
    _, client = booted()
    answer = client.request(fetching("none", (0, 0), topic_id=b"x" * 16, wait_ms=1000), version)
    expected = ErrorCode.UNKNOWN_TOPIC_ID if version >= 13 else ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    assert fetched(answer).error_code == expected


# Offsets and epochs --------------------------------------------------------------------------------------------------


def test_an_offset_before_the_start_is_out_of_range_whatever_its_epoch() -> None:
    _, client = filled(3)
    delete_records(client, "t", 2)
    data = fetch(client, "t", 0, last_fetched_epoch=9)
    assert (data.error_code, data.diverging_epoch) == (ErrorCode.OFFSET_OUT_OF_RANGE, None)


# Budgets -------------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("start", range(0, 40, 3))
def test_old_offsets_are_found_by_reading_the_index_range(start: int) -> None:
    lab, client = booted(limits=Limits(recent_batches=2))
    create(client, "t", index_interval_bytes="2000")
    for number in range(40):
        produce(client, "t", batch(b"%d" % number * 100))
    assert read_all(client, "t", start=start) == [b"%d" % number * 100 for number in range(start, 40)]


def test_a_fetch_crosses_segments_one_at_a_time() -> None:
    _, client = bench(segment_bytes="1024")
    for number in range(10):
        produce(client, "t", batch(b"%d" % number * 300))
    assert read_all(client, "t") == [b"%d" % number * 300 for number in range(10)]


# Waiting -------------------------------------------------------------------------------------------------------------


def test_a_topic_deleted_while_a_fetch_waits_ends_the_wait() -> None:
    lab, client = bench()
    other = lab.connect()
    client.send(fetching("t", (0, 0), wait_ms=500), 12)
    other.request(deletion("t"))
    assert fetched(client.take()).error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


def test_records_deleted_while_a_fetch_waits_below_them_end_the_wait() -> None:
    lab, client = filled(3)
    other = lab.connect()
    client.send(fetching("t", (0, 1), wait_ms=500, min_bytes=100_000), 12)
    delete_records(other, "t", 3)
    assert fetched(client.take()).error_code == ErrorCode.OFFSET_OUT_OF_RANGE


def test_a_client_that_goes_away_while_it_waits_leaves_nothing_behind() -> None:
    lab, client = bench()
    before = len(lab.node.broker.timers)
    client.send(fetching("t", (0, 0), wait_ms=500), 12)
    client.close()
    assert lab.node.broker.parked == {}
    assert all(not leader.listeners for leader in lab.node.broker.replicas.by_partition.values())
    assert len(lab.node.broker.timers) == before


def test_a_waiting_fetch_does_not_see_what_is_not_yet_durable() -> None:
    lab, client = bench()
    other = lab.connect()
    client.send(fetching("t", (0, 0), wait_ms=500), 12)
    lab.hold = lambda effect: isinstance(effect, ef.Sync)
    other.send(production("t", batch(b"a")), 12)
    assert client.responses_waiting() == 0
    lab.release()
    assert values(fetched(client.take())) == [b"a"]


# Sessions ------------------------------------------------------------------------------------------------------------


def begun(client: Client, *wanted: tuple[int, int], **more: Any) -> Any:
    return client.request(fetching("t", *wanted, session=(0, 0), **more), 12)


def told_of(answer: Any) -> list[int]:
    return [part.partition_index for topic in answer.responses for part in topic.partitions]


def test_a_moved_high_watermark_is_told_without_records() -> None:
    _, client = bench()
    session = begun(client, (0, 0)).session_id
    produce(client, "t", batch(b"a"), 0)
    answer = client.request(fetching("t", (0, 1), session=(session, 1)), 12)
    assert (fetched(answer).high_watermark, bytes(fetched(answer).records)) == (1, b"")
    assert client.request(fetching("t", session=(session, 2)), 12).responses == ()


def test_an_error_is_told_every_time_and_its_end_too() -> None:
    lab, client = bench()
    session = begun(client, (0, 5)).session_id
    assert fetched(client.request(fetching("t", session=(session, 1)), 12)).error_code == ErrorCode.OFFSET_OUT_OF_RANGE
    assert fetched(client.request(fetching("t", (0, 0), session=(session, 2)), 12)).error_code == 0
    assert client.request(fetching("t", session=(session, 3)), 12).responses == ()


def test_an_unknown_topic_id_is_told_in_a_session_until_it_is_forgotten() -> None:
    _, client = bench()
    answer = client.request(fetching("", (0, 0), topic_id=b"x" * 16, session=(0, 0)), 18)
    again = client.request(fetching("", session=(answer.session_id, 1)), 18)
    assert [fetched(response).error_code for response in (answer, again)] == [ErrorCode.UNKNOWN_TOPIC_ID] * 2


def test_a_deleted_topic_of_a_session_turns_into_an_error_by_id() -> None:
    lab, client = booted()
    topic_id = create(client, "t")
    session = client.request(fetching("", (0, 0), topic_id=topic_id, session=(0, 0)), 18).session_id
    lab.connect().request(deletion("t"))
    create(client, "t")
    answer = client.request(fetching("", session=(session, 1)), 18)
    assert fetched(answer).error_code == ErrorCode.UNKNOWN_TOPIC_ID


def test_the_fencing_epoch_of_a_partition_lives_in_the_session() -> None:
    # KAFKA-9338: an incremental fetch must not drop the epoch that the partition was added with.
    lab, client = filled(1)
    session = begun(client, (0, 0), current_leader_epoch=0).session_id
    lab.node.broker.topics["t"].leaders[0].epoch = 1
    answer = client.request(fetching("t", session=(session, 1)), 12)
    assert fetched(answer).error_code == ErrorCode.FENCED_LEADER_EPOCH


# Faults --------------------------------------------------------------------------------------------------------------


def aged() -> tuple[Lab, Client, str]:
    """A topic whose first records can only be found by reading; the directory of its log."""
    lab, client = booted(limits=Limits(recent_batches=2))
    directory = create(client, "t", 2, index_interval_bytes="4000").hex()
    for number in range(20):
        produce(client, "t", batch(b"%d" % number * 100))
    produce(client, "t", batch(b"other"), 1)
    return lab, client, f"{directory}-0"


def test_a_client_that_goes_away_while_its_fetch_reads_leaves_nothing_behind() -> None:
    lab, client, _ = aged()
    lab.hold = lambda effect: isinstance(effect, ef.Read)
    client.send(fetching("t", (0, 3), wait_ms=100), 12)
    client.close()
    assert lab.node.broker._readers == {}
    lab.release()
    assert (lab.node.broker.parked, client.responses_waiting()) == ({}, 0)


def test_a_topic_deleted_while_its_fetch_reads_is_told() -> None:
    lab, client, _ = aged()
    lab.hold = lambda effect: isinstance(effect, ef.Read)
    client.send(fetching("t", (0, 3), wait_ms=100), 12)
    lab.hold = lambda effect: False
    lab.connect().request(deletion("t"))
    lab.release()
    assert fetched(client.take()).error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


@pytest.mark.parametrize("version", [11, 17])
def test_a_client_that_claims_to_be_a_replica_is_refused(version: int) -> None:
    # CVE-2018-1288: such a fetch would move the high watermark.
    _, client = booted()
    topic_id = create(client, "t")
    part = FetchPartition(partition=0, fetch_offset=0, partition_max_bytes=100)
    topics = (FetchTopic(topic="t", topic_id=topic_id, partitions=(part,)),)
    request = FetchRequest(topics=topics)
    if version < 15:
        request.replica_id = 1
    else:
        request.replica_state = ReplicaState(replica_id=1, replica_epoch=1)
    answer = client.request(request, version)
    assert answer.error_code == ErrorCode.CLUSTER_AUTHORIZATION_FAILED


def test_a_topic_by_no_id_at_all_is_unknown() -> None:
    _, client = bench()
    answer = client.request(fetching("", (0, 0), topic_id=NO_TOPIC_ID), 18)
    assert fetched(answer).error_code == ErrorCode.UNKNOWN_TOPIC_ID


def test_settings_may_change_while_a_fetch_waits() -> None:
    lab, client = bench()
    other = lab.connect()
    client.send(fetching("t", (0, 0), wait_ms=500), 12)
    assert alter(other, TOPIC, "t", retention_ms="1000").error_code == 0
    produce(other, "t", batch(b"a"))
    assert values(fetched(client.take())) == [b"a"]


def rotten(lab: Lab, directory: str, at: int) -> None:
    """A bit of a log's only segment flips, long after it was written."""
    lab.sleep(5_000)
    (file,) = (name for name in lab.files if name.startswith(directory) and name.endswith(".log"))
    lab.files[file][at] ^= 1


def test_records_that_rot_are_never_sent() -> None:
    lab, client, directory = aged()
    assert len(values(fetch(client, "t", 0))) == 20
    rotten(lab, directory, -1)
    assert fetch(client, "t", 0).error_code == ErrorCode.KAFKA_STORAGE_ERROR
    assert values(fetch(client, "t", 0, 1)) == [b"other"]


def old_records(read_bytes: int) -> tuple[Lab, Client]:
    """Three partitions with a batch of more than 200 bytes each, written long ago; others wait for no more than
    `read_bytes` bytes to be read."""
    lab, client = booted(limits=Limits(recovery_read_bytes=read_bytes))
    create(client, "t", 3)
    for index in range(3):
        produce(client, "t", batch(b"%d" % index * 200), index)
    lab.sleep(5_000)
    lab.hold = lambda effect: isinstance(effect, ef.Read)
    return lab, client


def test_records_are_checked_in_chunks_between_which_others_have_their_turn() -> None:
    lab, client = old_records(read_bytes=300)
    client.send(fetching("t", (0, 0), (1, 0), (2, 0)), 12)
    for _ in range(3):
        assert len(lab.held) == 1
        assert client.responses_waiting() == 0
        lab.release()
        assert lab.held == []
        lab.sleep(0)
    assert [len(values(part)) for part in client.take().responses[0].partitions] == [1, 1, 1]


# What a fetch costs --------------------------------------------------------------------------------------------------


def looked_at(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """The partitions that fetches look at from now on, by their numbers."""
    seen: list[int] = []
    read = FetchCall._read

    def counting(self: Any, key: Any, *more: Any) -> int:
        seen.append(key[2])
        return read(self, key, *more)

    monkeypatch.setattr(FetchCall, "_read", counting)
    return seen


@pytest.mark.interpreted
def test_an_incremental_fetch_looks_only_at_what_moved(monkeypatch: pytest.MonkeyPatch) -> None:
    lab, client = booted()
    create(client, "t", 50)
    session = begun(client, *((index, 0) for index in range(50))).session_id
    writer = lab.connect()
    seen = looked_at(monkeypatch)

    assert client.request(fetching("t", session=(session, 1)), 12).responses == ()
    assert seen == []
    produce(writer, "t", batch(b"one"), 7)
    assert told_of(client.request(fetching("t", session=(session, 2)), 12)) == [7]
    assert told_of(client.request(fetching("t", (7, 1), session=(session, 3)), 12)) == []
    assert set(seen) == {7}
    delete_records(writer, "t", 1, 7)
    answer = client.request(fetching("t", session=(session, 4)), 12)
    assert [(p.partition_index, p.log_start_offset) for p in answer.responses[0].partitions] == [(7, 1)]
    assert set(seen) == {7}


@pytest.mark.interpreted
def test_a_waiting_incremental_fetch_is_answered_by_any_quiet_partition(monkeypatch: pytest.MonkeyPatch) -> None:
    lab, client = booted()
    create(client, "t", 50)
    session = begun(client, *((index, 0) for index in range(50))).session_id
    writer = lab.connect()
    seen = looked_at(monkeypatch)

    for epoch, (index, moved) in enumerate([(9, ()), (3, ((9, 1),)), (9, ((3, 1),))], 1):
        client.send(fetching("t", *moved, session=(session, epoch), wait_ms=1000), 12)
        assert client.responses_waiting() == 0
        produce(writer, "t", batch(b"one"), index)
        assert told_of(client.take()) == [index]
    assert set(seen) <= {3, 9}
