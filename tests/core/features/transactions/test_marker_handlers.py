"""WriteTxnMarkers."""

from typing import Any

import pytest

from odradek.core import effects as ef
from odradek.core.errors import ErrorCode
from odradek.core.errors import ErrorCode as E
from odradek.core.features.transactions.marker_handlers import COMMIT_MS
from odradek.core.limits import Limits
from odradek.core.wire.transactions import (
    AddPartitionsToTxnRequest,
    AddPartitionsToTxnTransaction,
    WritableTxnMarker,
    WritableTxnMarkerTopic,
    WriteTxnMarkersRequest,
)
from tests.support.exchanges import booted, create, fetch
from tests.support.transacting import STATE, hold_appends, release_appends, visible, with_producer


def code(response: Any) -> int:
    return response.markers[0].topics[0].partitions[0].error_code


def test_a_marker_may_be_repeated_but_not_by_an_earlier_coordinator() -> None:
    _, p = with_producer(v2=True)
    p.write(b"a")
    p.pair = (p.pair[0], 1)
    codes = [code(p.request(p.marking(coordinator_epoch=epoch, transaction_version=2), 2)) for epoch in (5, 5, 4)]
    assert codes == [0, 0, E.TRANSACTION_COORDINATOR_FENCED]
    assert (visible(p.client), fetch(p.client, "t", 0).last_stable_offset) == ([], 3)


def test_markers_that_make_no_sense_are_refused() -> None:
    _, p = with_producer()
    assert code(p.request(p.marking("absent"), 1)) == E.UNKNOWN_TOPIC_OR_PARTITION
    assert code(p.request(p.marking(STATE), 1)) == E.INVALID_TOPIC_EXCEPTION
    p.pair = (-1, 0)
    assert code(p.request(p.marking(), 1)) == E.INVALID_REQUEST


@pytest.mark.parametrize("durability", ["sync", "replicated", "interval"])
def test_the_only_replica_syncs_a_marker_before_it_acknowledges_it(durability: str) -> None:
    lab, p = with_producer(config={"durability": durability})
    p.write(b"a")
    lab.hold = lambda effect: isinstance(effect, ef.Sync)
    p.client.send(p.marking())
    assert p.client.responses_waiting() == 0
    release_appends(lab)
    assert code(p.client.take()) == 0


def test_a_marker_that_is_not_committed_in_time_is_answered_once() -> None:
    lab, p = with_producer()
    hold_appends(lab, "t")
    p.client.send(p.marking())
    lab.sleep(COMMIT_MS)
    release_appends(lab)
    assert (code(p.client.take()), p.client.responses_waiting()) == (E.REQUEST_TIMED_OUT, 0)


def test_more_transactions_than_a_broker_sends_in_one_request_are_refused():
    _, client = booted(limits=Limits(txns_per_request=2))
    create(client, "t")
    marker = WritableTxnMarker(producer_id=7, topics=(WritableTxnMarkerTopic(name="t", partition_indexes=(0,)),))
    adding = AddPartitionsToTxnTransaction(transactional_id="x")

    def marked(count):
        told = client.request(WriteTxnMarkersRequest(markers=(marker,) * count)).markers
        return [one.topics[0].partitions[0].error_code for one in told]

    def added(count):
        return client.request(AddPartitionsToTxnRequest(transactions=(adding,) * count)).error_code

    assert (marked(3), added(3)) == ([ErrorCode.INVALID_REQUEST] * 3, ErrorCode.INVALID_REQUEST)
    assert (marked(2), added(2)) == ([0, 0], 0)
