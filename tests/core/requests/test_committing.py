"""A request for the end of a partition finds what was acknowledged before."""

from typing import Any

import pytest

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.requests.committing import MARKER_WAIT_MS
from odradek.core.wire.offsets import DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic
from odradek.core.wire.producers import DescribeProducersRequest, TopicRequest
from tests.support.exchanges import (
    LATEST,
    MAX_TIMESTAMP,
    TS,
    batch,
    booted,
    create,
    fetch,
    fetched,
    fetching,
    listing,
    produce,
    production,
)
from tests.support.lab import Client, Lab
from tests.support.transacting import with_producer, with_remote_leader


def data_sync(effect: ef.Effect) -> bool:
    return isinstance(effect, ef.Sync) and not effect.file.startswith("journal/")


def slow() -> tuple[Lab, Client]:
    """A record that was acknowledged with acks=1 and is not durable yet."""
    lab, client = booted()
    create(client, "t", 2)
    lab.hold = data_sync
    produce(client, "t", batch(b"a"), acks=1)
    return lab, client


def release(lab: Lab) -> None:
    lab.hold = lambda effect: False
    lab.release()


@pytest.mark.parametrize("version", range(1, 12))
@pytest.mark.parametrize(("asked", "offset"), [(LATEST, 1), (TS, 0), (MAX_TIMESTAMP, 0)])
def test_what_was_acknowledged_is_found_once_it_is_committed(version: int, asked: int, offset: int) -> None:
    if asked == MAX_TIMESTAMP and version < 7:
        return
    lab, client = slow()
    client.send(listing("t", asked), version)
    assert client.responses_waiting() == 0

    release(lab)

    assert client.take().topics[0].partitions[0].offset == offset
    assert not lab.node.broker.parked


def test_a_closed_connection_ends_the_wait() -> None:
    lab, client = slow()
    client.send(listing("t", LATEST), 7)
    client.close()
    assert not lab.node.broker.topics["t"].leaders[0].high_watermark_waits
    assert not lab.node.broker.parked


@pytest.mark.parametrize("timeout_ms", [0, 1_000])
def test_everything_is_deleted_up_to_the_last_acknowledged_record(timeout_ms: int) -> None:
    lab, client = slow()
    part = DeleteRecordsPartition(partition_index=0, offset=-1)
    client.send(DeleteRecordsRequest(topics=(DeleteRecordsTopic(name="t", partitions=(part,)),), timeout_ms=timeout_ms))
    assert client.responses_waiting() == 0

    release(lab)

    deleted = client.take().topics[0].partitions[0]
    assert (deleted.error_code, deleted.low_watermark) == (0, 1)


def test_records_that_are_lost_are_not_waited_for() -> None:
    lab, client = booted()
    create(client, "t")
    lab.hold = lambda effect: isinstance(effect, ef.Append)
    client.send(production("t", batch(b"a"), acks=0), 12)
    other = lab.connect()
    other.send(listing("t", LATEST), 7)
    assert other.responses_waiting() == 0

    lab.hold = lambda effect: False
    lab.feed(*[ev.Failed(done.then, "ENOSPC") for done in lab.held if isinstance(done, ev.Done)])

    assert other.take().topics[0].partitions[0].offset == 0


@pytest.mark.parametrize("partitions", [1, 2, 9])
@pytest.mark.parametrize(("version", "session"), [(4, (0, -1)), (12, (0, 0)), (13, (0, 0))])
def test_a_fetch_waits_for_the_sync_of_an_acknowledged_record(
    partitions: int, version: int, session: tuple[int, int]
) -> None:
    lab, client = booted()
    topic_id = create(client, "t", 9)
    lab.hold = lambda effect: isinstance(effect, ef.Sync)
    for index in (0, 8):
        produce(client, "t", batch(b"a"), index, acks=1)
    wanted = [(index, 0) for index in range(partitions)]
    client.send(fetching("t", *wanted, topic_id=topic_id, session=session), version)
    assert client.responses_waiting() == 0

    release(lab)

    first = client.take().responses[0].partitions[0]
    assert (first.high_watermark, bool(first.records)) == (1, True)
    assert not lab.node.broker.replicas.context.acked_uncommitted


def deleting(offset: int) -> DeleteRecordsRequest:
    topic = DeleteRecordsTopic(name="t", partitions=(DeleteRecordsPartition(offset=offset),))
    return DeleteRecordsRequest(topics=(topic,), timeout_ms=5_000)


def listing_stable() -> Any:
    request = listing("t", LATEST)
    request.isolation_level = 1
    return request


DESCRIBING = DescribeProducersRequest(topics=(TopicRequest(name="t", partition_indexes=(0,)),))
AFTER_A_COMMIT = {
    "delete to an offset": (deleting(1), 2, lambda told: told.topics[0].partitions[0].low_watermark == 1),
    "delete all": (deleting(-1), 2, lambda told: told.topics[0].partitions[0].low_watermark >= 1),
    "list": (listing_stable(), 7, lambda told: told.topics[0].partitions[0].offset == 2),
    "fetch": (fetching("t", (0, 0), isolation=1, wait_ms=500), 12, lambda told: fetched(told).last_stable_offset == 2),
    "describe": (
        DESCRIBING,
        0,
        lambda told: told.topics[0].partitions[0].active_producers[0].current_txn_start_offset == -1,
    ),
}


def test_a_fetch_that_does_not_wait_sees_a_commit_whose_marker_is_not_synced_yet() -> None:
    lab, producer = with_producer()
    producer.write(b"a")
    name = lab.node.broker.leader_of("t", 0).log.name
    lab.hold = lambda effect: isinstance(effect, ef.Sync) and effect.file.startswith(name)
    assert producer.end() == 0
    producer.client.send(fetching("t", (0, 0), isolation=1), 12)
    release(lab)

    assert fetched(producer.client.take()).last_stable_offset == 2


@pytest.mark.parametrize("case", AFTER_A_COMMIT)
def test_a_request_waits_for_a_marker_that_is_on_its_way_from_another_broker(case: str) -> None:
    request, version, is_right = AFTER_A_COMMIT[case]
    cluster, producer = with_remote_leader()
    leader = cluster.client(2)
    producer.write(b"a", at=leader)
    leader.send(request, version)
    cluster.run(MARKER_WAIT_MS // 2)
    assert leader.responses_waiting() == 0

    assert producer.end() == 0

    assert cluster.run(5_000, leader.responses_waiting)
    assert is_right(leader.take())


def test_a_fetch_does_not_wait_for_other_partitions_or_for_records_that_are_not_acknowledged() -> None:
    lab, client = slow()
    lab.connect().send(production("t", batch(b"b"), 1), 9)

    assert fetch(client, "t", 0, index=1).high_watermark == 0


def test_an_acknowledged_record_can_be_deleted_by_its_offset() -> None:
    lab, client = slow()
    client.send(deleting(1))
    release(lab)
    lab.sleep(100)

    result = client.take().topics[0].partitions[0]
    assert (result.error_code, result.low_watermark) == (0, 1)
