"""A batch that is acknowledged is stored, also if it has the sequence number of a batch of an ended transaction."""

import pytest

from odradek.core.errors import ErrorCode
from odradek.core.records.build import Record
from odradek.core.wire.produce import ProduceRequest
from odradek.sim.clients.scripted.requests import batch_request
from tests.support.exchanges import TS, produced
from tests.support.lab import Client
from tests.support.lab_cluster import LabCluster
from tests.support.transacting import Transactor, restarted, visible, with_producer, with_remote_leader

LIBRDKAFKA_VERSION = 10
REFUSED = (ErrorCode.UNKNOWN_PRODUCER_ID, -1)


def batch_at(producer: Transactor, sequence: int, *values: bytes) -> ProduceRequest:
    records = [Record(offset, TS, b"k", value) for offset, value in enumerate(values)]
    return batch_request(producer.producer, sequence, ("t", 0), records, timeout_ms=20_000)


def send(producer: Transactor, sequence: int, *values: bytes, at: Client | None = None) -> tuple[int, int]:
    """Send a batch in the producer's transaction, and return its error code and base offset."""
    assert producer.add(0) == [0]
    result = produced(producer.request(batch_at(producer, sequence, *values), LIBRDKAFKA_VERSION, at))
    return result.error_code, result.base_offset


@pytest.mark.parametrize("commit", [False, True])
@pytest.mark.parametrize("count", [1, 2, 3])
def test_a_reused_sequence_number_is_refused_and_a_new_epoch_recovers(commit: bool, count: int) -> None:
    _, producer = with_producer()
    assert send(producer, 0, b"old", b"old") == (0, 0)
    producer.end(commit)

    assert send(producer, 0, *[b"refused"] * count) == REFUSED

    assert (producer.end(commit=False), producer.init()) == (0, 0)
    producer.write(b"paid")
    producer.end()
    assert visible(producer.client) == [b"old", b"old"] * commit + [b"paid"]


def test_a_client_that_knows_abortable_errors_gets_one() -> None:
    _, producer = with_producer()
    producer.write(b"given up")
    producer.end(commit=False)
    producer.add(0)
    result = produced(producer.request(batch_at(producer, 0, b"paid"), 11))
    assert result.error_code == ErrorCode.TRANSACTION_ABORTABLE


def test_only_the_batches_of_the_open_transaction_can_be_retried() -> None:
    _, producer = with_producer()
    producer.write(b"given up")
    producer.end(commit=False)

    assert [send(producer, 1, b"second") for _ in range(2)] == [(0, 2), (0, 2)]
    assert send(producer, 0, b"first") == REFUSED


@pytest.mark.parametrize("clean", [False, True], ids=["replayed", "from a snapshot"])
def test_a_restart_forgets_neither_the_marker_nor_the_open_transaction(clean: bool) -> None:
    lab, producer = with_producer()
    producer.write(b"given up")
    producer.end(commit=False)
    lab = restarted(lab, producer, clean=clean)
    assert send(producer, 0, b"first") == REFUSED
    error, offset = send(producer, 1, b"second")
    assert error == 0

    restarted(lab, producer, clean=clean)
    assert send(producer, 0, b"first") == REFUSED
    assert send(producer, 1, b"second") == (0, offset)


def await_leader(cluster: LabCluster, node: int) -> None:
    assert cluster.run(30_000, lambda: cluster.labs[node].node.broker.local_leader("t", 0))


@pytest.mark.parametrize("aborts_first", [False, True])
def test_a_new_leader_refuses_a_reused_sequence_number(aborts_first: bool) -> None:
    cluster, producer = with_remote_leader()
    producer.write(b"given up", at=cluster.client(2))
    if aborts_first:
        producer.end(commit=False)
        cluster.run(100)
    cluster.kill(2)
    await_leader(cluster, 3)
    if not aborts_first:
        assert send(producer, 0, b"given up", at=cluster.client(3)) == (0, 0)
        producer.end(commit=False)
    cluster.run(1_000)

    assert send(producer, 0, b"paid", at=cluster.client(3)) == REFUSED


def test_a_deposed_leader_that_has_missed_the_marker_acknowledges_nothing() -> None:
    # With these settings the old leader responds before its watchdog disconnects the producer.
    cluster, producer = with_remote_leader(broker_session_timeout_ms="5000", broker_heartbeat_interval_ms="4000")
    producer.write(b"given up", at=cluster.client(2))
    cluster.cut = {(2, 1), (1, 2), (2, 3), (3, 2)}
    await_leader(cluster, 3)
    producer.end(commit=False)
    cluster.run(1_000)
    assert cluster.labs[2].node.broker.local_leader("t", 0), "the old leader has already resigned"

    assert send(producer, 0, b"paid", at=cluster.client(2)) == (ErrorCode.NOT_LEADER_OR_FOLLOWER, -1)
