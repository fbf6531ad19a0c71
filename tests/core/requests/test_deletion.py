"""DeleteRecords: which records are deleted, and when that is answered."""

import pytest

from odradek.core import effects as ef
from odradek.core.errors import ErrorCode
from odradek.core.wire.offsets import DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic
from tests.support.exchanges import (
    EARLIEST,
    batch,
    booted,
    create,
    delete_records,
    fetching,
    find,
    listed,
    produce,
)
from tests.support.lab import Client, Lab


def three() -> tuple[Lab, Client]:
    """Three records in partition 0 of `t`."""
    lab, client = booted()
    create(client, "t", 2)
    for _ in range(3):
        produce(client, "t", batch(b"x"))
    return lab, client


def deleting(*wanted: tuple[int, int], timeout_ms: int = 1000) -> DeleteRecordsRequest:
    """Of `t`, pairs of a partition and an offset."""
    parts = tuple(DeleteRecordsPartition(partition_index=index, offset=offset) for index, offset in wanted)
    return DeleteRecordsRequest(topics=(DeleteRecordsTopic(name="t", partitions=parts),), timeout_ms=timeout_ms)


def is_journal_sync(effect: ef.Effect) -> bool:
    return isinstance(effect, ef.Sync) and effect.file.startswith("journal/")


@pytest.mark.parametrize("version", [0, 1, 2])
def test_records_are_deleted_in_every_version(version: int) -> None:
    _, client = three()
    topics = (DeleteRecordsTopic(name="t", partitions=(DeleteRecordsPartition(partition_index=0, offset=2),)),)
    answer = client.request(DeleteRecordsRequest(topics=topics), version).topics[0].partitions[0]
    assert (answer.error_code, answer.low_watermark) == (0, 2)
    assert listed(client, "t", EARLIEST).offset == 2


def test_no_client_deletes_from_the_offsets_topic() -> None:
    _, client = three()
    find(client, "g")
    assert delete_records(client, "__consumer_offsets", -1).error_code == ErrorCode.INVALID_TOPIC_EXCEPTION


@pytest.mark.parametrize("clean", [True, False])
def test_what_was_deleted_stays_deleted(clean: bool) -> None:
    lab, client = three()
    delete_records(client, "t", 2)
    lab.sleep(1000)
    client = Lab(files=lab.stop() if clean else lab.files).boot().connect()
    assert listed(client, "t", EARLIEST).offset == 2


def test_a_deletion_is_answered_once_a_power_cut_cannot_undo_it() -> None:
    lab, client = three()
    lab.hold = is_journal_sync
    client.send(deleting((0, 2), (1, 0)))
    assert client.responses_waiting() == 0
    lab.hold = lambda effect: False
    lab.release()
    assert [(part.error_code, part.low_watermark) for part in client.take().topics[0].partitions] == [(0, 2), (0, 0)]


def test_the_timeout_begins_when_it_is_the_turn_of_the_request() -> None:
    lab, client = three()
    lab.hold = is_journal_sync
    client.send(fetching("t", (0, 3), wait_ms=2_000, min_bytes=2), 12)  # With 1, the next request would end its wait.
    client.send(deleting((0, 2), timeout_ms=100))
    lab.sleep(2_050)
    assert client.responses_waiting() == 1
    lab.hold = lambda effect: False
    lab.release()
    client.take()
    assert client.take().topics[0].partitions[0].error_code == 0


def test_a_deletion_that_timed_out_returns_the_certain_log_start() -> None:
    lab, client = three()
    lab.hold = is_journal_sync
    client.send(deleting((0, 2), (7, 0)))
    lab.sleep(999)
    assert client.responses_waiting() == 0
    lab.sleep(1)
    late, unknown = client.take().topics[0].partitions
    assert (late.error_code, late.low_watermark) == (ErrorCode.REQUEST_TIMED_OUT, 0)
    assert unknown.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    assert not lab.node.broker.topics["t"].leaders[0].low_watermark_waits
    assert listed(client, "t", EARLIEST).offset == 2


def test_a_deletion_stops_waiting_when_its_connection_closes() -> None:
    lab, client = three()
    lab.hold = is_journal_sync
    client.send(deleting((0, 2)))
    client.close()
    assert not lab.node.broker.topics["t"].leaders[0].low_watermark_waits
    lab.release()


@pytest.mark.parametrize("offset", [4, -2])
def test_deleting_outside_of_the_log_is_out_of_range(offset: int) -> None:
    _, client = three()
    answer = delete_records(client, "t", offset)
    assert (answer.error_code, answer.low_watermark) == (ErrorCode.OFFSET_OUT_OF_RANGE, -1)
