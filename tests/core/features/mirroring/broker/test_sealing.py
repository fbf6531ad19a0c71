"""Promotion: open transactions, producer ids, and crashes inside it."""

import pytest

from odradek.core.errors import ErrorCode
from odradek.core.log.producers.producer_txns import read_marker
from odradek.core.records.batch import parse
from odradek.core.wire import mirrors as w
from odradek.core.wire.producers import InitProducerIdRequest
from odradek.core.wire.transactions import WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest
from tests.support.exchanges import batch
from tests.support.mirrored import TOPIC, ScriptedMirror, in_transaction, source_batch, source_marker


def new_producer(mirror):
    return mirror.cluster.request(1, InitProducerIdRequest(transactional_id=None), 4).producer_id


def aborted(mirror):
    data = mirror.fetch(0, isolation=1)
    assert data.last_stable_offset == data.high_watermark
    return [(transaction.producer_id, transaction.first_offset) for transaction in data.aborted_transactions]


def test_a_promotion_aborts_what_is_open_with_the_copied_epochs_and_opens_the_topic():
    mirror = ScriptedMirror(3)
    mirror.append(
        0, in_transaction(0, producer=5), source_marker(1, 5, True), in_transaction(2, producer=5, sequence=1)
    )
    assert mirror.fetch(0, isolation=1).last_stable_offset == 2
    mirror.promote()
    assert aborted(mirror) == [(5, 2)]
    marker = mirror.fetch(3).records
    assert (parse(marker).producer_epoch, read_marker(marker)) == (3, (False, 9))
    assert mirror.produce(batch(b"new")).base_offset == 4
    assert mirror.append(5, source_batch(5)).error_code == ErrorCode.PRODUCER_FENCED
    assert mirror.attach().error_code == ErrorCode.TOPIC_ALREADY_EXISTS
    assert mirror.alter(w.PROMOTE).state == w.PROMOTED


def test_a_cluster_without_producers_issues_ids_elsewhere_and_forgets_no_copied_producer():
    mirror = ScriptedMirror()
    first = {"producer_id": 0, "producer_epoch": 0, "base_sequence": 0}
    mirror.append(0, source_batch(0, **first))
    mirror.promote()
    assert 1 << 40 <= new_producer(mirror) < 1 << 52
    assert mirror.produce(batch(b"0", **first)).base_offset == 0, "a producer that moves over may send it again"
    assert mirror.log().end == 1


@pytest.mark.parametrize("copied", ["a low id", "an id that comes back through a chain"])
@pytest.mark.parametrize("restart", [False, True])
def test_a_producer_of_this_cluster_is_not_taken_for_a_copied_one_with_its_id(copied, restart):
    mirror = ScriptedMirror(attach=copied != "a low id")
    own = new_producer(mirror)
    mirror.attach()
    first = {"producer_id": own, "producer_epoch": 0, "base_sequence": 0}
    mirror.append(0, source_batch(0, **first), in_transaction(1, producer=own + 1), source_marker(2, own + 1, False))
    mirror.promote()
    if restart:
        mirror.cluster.kill(1)
        mirror.start(1)
    assert mirror.produce(batch(b"mine", **first)).base_offset == 4
    assert aborted(mirror) == [(own + 1, 1)]


@pytest.mark.parametrize("after_ms", [0, 3, 8, 20])
def test_the_cluster_completes_a_promotion_whose_leader_crashes(after_ms):
    mirror = ScriptedMirror(3, attach=False)
    own = new_producer(mirror)
    mirror.attach()
    mirror.append(0, *[in_transaction(n, producer=own + n) for n in range(50)])
    cluster, old = mirror.cluster, mirror.leader
    cluster.client(old).send(w.AlterMirrorsRequest(topics=(w.MirrorChange(name=TOPIC, operation=w.PROMOTE),)))
    assert cluster.run(1000, lambda: mirror.log(old).mirrored[0] == ErrorCode.LEADER_NOT_AVAILABLE)
    cluster.run(after_ms)
    cluster.kill(old)
    assert cluster.run(60_000, lambda: not any(mirror.log(node).mirrored for node in cluster.labs))
    assert len(aborted(mirror)) == 50
    mine = mirror.produce(batch(b"mine", producer_id=own, producer_epoch=0, base_sequence=0))
    assert (mine.error_code, mine.base_offset) == (0, mirror.log().end - 1)


def test_a_log_is_not_sealed_while_a_replica_in_sync_may_have_more_batches():
    mirror = ScriptedMirror(3, replica_lag_time_max_ms="5000")
    mirror.append(0, source_batch(0))
    cluster, leader = mirror.cluster, mirror.leader
    silent = next(node for node in mirror.followers if node != cluster.controller)
    cluster.cut |= {(silent, node) for node in cluster.labs}
    mirror.request(w.AlterMirrorsRequest(topics=(w.MirrorChange(name=TOPIC, operation=w.PROMOTE),)), leader)
    cluster.run(1000)
    assert mirror.described().state == w.PROMOTING
    assert mirror.produce(batch(b"early")).error_code == ErrorCode.LEADER_NOT_AVAILABLE
    assert cluster.run(30_000, lambda: not mirror.log(leader).mirrored)


def test_an_operator_cannot_end_a_copied_transaction():
    mirror = ScriptedMirror()
    mirror.append(0, in_transaction(0, producer=5))
    topics = (WritableTxnMarkerTopic(name=TOPIC, partition_indexes=(0,)),)
    marker = WritableTxnMarker(producer_id=5, producer_epoch=3, transaction_result=True, topics=topics)
    (result,) = mirror.request(WriteTxnMarkersRequest(markers=(marker,))).markers[0].topics[0].partitions
    assert (result.error_code, mirror.log().end) == (ErrorCode.POLICY_VIOLATION, 1)
