"""Records of transactions: which are appended, and how Fetch, ListOffsets, retention and DeleteRecords treat them."""

import pytest

from odradek.core.errors import ErrorCode as E
from odradek.core.features.transactions.key import TRANSACTIONS
from odradek.core.limits import Limits
from odradek.core.requests.committing import COMMIT_WAIT_MS
from tests.support.compacting import LARGE, Compacted
from tests.support.exchanges import (
    LATEST,
    MAX_TIMESTAMP,
    TS,
    batch,
    coordinating,
    delete_records,
    fetch,
    fetched,
    fetching,
    listing,
    produce,
)
from tests.support.transacting import (
    ONE_SHARD,
    another,
    hold_appends,
    release_appends,
    restarted,
    visible,
    with_producer,
)


def test_a_reader_waits_until_the_marker_is_committed() -> None:
    lab, p = with_producer()
    reader = lab.connect()
    reader.send(fetching("t", (0, 0), wait_ms=9_000, isolation=1), 12)
    p.write(b"a")
    produce(p.client, "t", batch(b"plain"))
    hold_appends(lab, "t")
    p.end()
    p.client.send(fetching("t", (0, 0), isolation=1), 12)
    lab.sleep(COMMIT_WAIT_MS)
    assert (reader.responses_waiting(), fetched(p.client.take()).records) == (0, b"")
    release_appends(lab)
    assert fetched(reader.take()).last_stable_offset == 3


@pytest.mark.parametrize(("timestamp", "offsets"), [(LATEST, [2, 1]), (TS, [1, -1]), (MAX_TIMESTAMP, [1, 0])])
def test_offsets_end_at_the_open_transaction_for_read_committed(timestamp: int, offsets: list[int]) -> None:
    lab, p = with_producer()
    produce(p.client, "t", batch(b"plain", ts=TS - 1))
    p.write(b"open")
    restarted(lab, p)
    request = listing("t", timestamp)
    for request.isolation_level, offset in enumerate(offsets):
        found = p.request(request, 9).topics[0].partitions[0]
        assert (found.error_code, found.offset) == (0, offset)


@pytest.mark.parametrize("clean", [False, True])
def test_open_and_aborted_transactions_outlive_restarts(clean: bool) -> None:
    lab, p = with_producer(config={"log.segment.bytes": "1024"})
    q = another(lab, "y")
    for _ in range(12):
        p.write(b"aborted")
        q.write(b"kept")
        q.end()
    p.end(False)
    p.write(b"open")
    restarted(restarted(lab, clean=clean), p)
    assert visible(p.client) == visible(p.client, part_bytes=1) == [b"kept"] * 12
    assert p.end() == 0
    assert visible(p.client, offset=33) == [b"kept", b"open"]


@pytest.mark.parametrize("read_bytes", [100, 210, 4096])
def test_a_deep_truncation_opens_the_transaction_again(read_bytes: int) -> None:
    lab, p = with_producer(limits=Limits(recovery_read_bytes=read_bytes))
    for _ in range(5):
        p.write(b"a")
        p.end(False)
    leader = lab.node.broker.leader_of("t", 0)
    log = leader.log
    lab.checks.lower_high_watermark(leader, 5)
    lab.act(lambda now, out: log.truncate(5, now, out))
    assert lab.noted("producer state read again after a truncation")
    assert (log.last_stable_offset(5), [transaction[1:] for transaction in log.producers.txns.aborted(0, 9)]) == (
        4,
        [(0, 1), (2, 3)],
    )


@pytest.mark.parametrize("commit", [True, False])
def test_only_a_committed_record_replaces_an_older_one_in_compaction(commit: bool) -> None:
    topic = Compacted(ONE_SHARD)
    topic.client.request(coordinating("x", 6, 1))
    p = another(topic.lab, "x")

    def left() -> list[bytes]:
        return [value for value in visible(topic.write(LARGE).wait().client) if len(value) < 10]

    for value in (b"old", b"kept", b"aborted"):
        p.write(value)
        p.end(value != b"aborted")
    topic.write(LARGE)
    p.write(b"open")
    assert left() == [b"kept"]
    p.end(commit)
    assert left() == [b"open" if commit else b"kept"]
    topic.restart()
    assert left() == [b"open" if commit else b"kept"]


def test_records_of_an_open_transaction_are_not_deleted() -> None:
    lab, p = with_producer(config={"log.retention.ms": "1", "log.retention.check.interval.ms": "100"})
    produce(p.client, "t", batch(b"plain"))
    p.write(b"a")
    assert delete_records(p.client, "t", 2).error_code == E.OFFSET_OUT_OF_RANGE
    assert delete_records(p.client, "t", -1).low_watermark == 1
    lab.sleep(300)
    p.end()
    assert visible(p.client, offset=1) == [b"a"]
    lab.sleep(300)
    assert fetch(p.client, "t", 3).log_start_offset == 3


def test_the_rest_of_an_aborted_transaction_stays_hidden_when_its_start_is_deleted() -> None:
    lab, p = with_producer()
    p.write(b"a")
    p.write(b"b")
    p.end(False)
    assert delete_records(p.client, "t", 1).error_code == 0
    restarted(lab, p)
    assert visible(p.client, offset=1) == []


def test_a_full_table_of_rejected_batches_still_keeps_the_newest_producer_in_order() -> None:
    lab, p = with_producer(limits=Limits(txn_senders_max=1))
    assert [p.produce(b"first", index) for index in (0, 1)] == [E.INVALID_TXN_STATE] * 2
    assert len(TRANSACTIONS.of(lab.node.broker).verifications.rejected_sequences) == 1
    assert (p.add(1), p.produce(b"second", 1)) == ([0], E.OUT_OF_ORDER_SEQUENCE_NUMBER)


def test_a_long_request_of_a_transaction_appends_nothing_after_its_connection_has_closed() -> None:
    lab, p = with_producer(limits=Limits(work_per_turn=1))
    for index in (0, 1):
        p.write(b"a", index)
    request, version = p.producing(b"b", 0)
    request.topic_data += p.producing(b"b", 1)[0].topic_data
    lab.gives_turns = False
    p.client.send(request, version)
    p.client.close()
    lab.gives_turns = True
    p.client = lab.connect()
    assert (p.end(), visible(p.client, 1)) == (0, [b"a"])
    assert not TRANSACTIONS.of(lab.node.broker).verifications._by_producer
