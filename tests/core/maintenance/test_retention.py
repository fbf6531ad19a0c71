"""When logs are checked for records that they may drop."""

import pytest

from odradek.core.errors import ErrorCode
from tests.support.exchanges import batch, booted, create, fetched, fetching, produce
from tests.support.lab import Lab

SMALL = {"log.retention.check.interval.ms": "60000"}


def with_old_records(**config: str) -> tuple[Lab, int]:
    """A node with a topic whose records are a minute old when it looks next; the end of its log."""
    lab, client = booted(config=SMALL | config)
    create(client, "t", retention_ms="30000", segment_bytes="1024", file_delete_delay_ms="0")
    for _ in range(20):
        produce(client, "t", batch(bytes(200), ts=lab.wall))
    return lab, lab.node.broker.leader_of("t", 0).log.end


def test_what_is_too_old_goes_when_the_interval_is_over_and_not_before() -> None:
    lab, end = with_old_records()
    log = lab.node.broker.leader_of("t", 0).log
    lab.sleep(59_999)
    assert log.start == 0
    lab.sleep(1)
    assert log.start == end


def test_a_fetch_that_waits_where_records_were_dropped_is_answered_at_once() -> None:
    lab, end = with_old_records()
    client = lab.connect()
    client.send(fetching("t", (0, end - 1), wait_ms=100_000, min_bytes=1 << 20), 12)
    lab.sleep(59_999)
    assert client.responses_waiting() == 0
    lab.sleep(1)
    assert fetched(client.take()).error_code == ErrorCode.OFFSET_OUT_OF_RANGE


@pytest.mark.parametrize("failure", [None, ErrorCode.KAFKA_STORAGE_ERROR])
def test_a_log_that_is_not_served_is_not_touched(failure: ErrorCode | None) -> None:
    lab, end = with_old_records()
    leader = lab.node.broker.leader_of("t", 0)
    leader.failure = failure
    lab.sleep(60_000)
    assert leader.log.start == (0 if failure else end)
