"""InitProducerId, AddPartitionsToTxn, AddOffsetsToTxn and EndTxn, in their versions."""

import struct

import pytest

from odradek.core.errors import ErrorCode as E
from odradek.core.limits import Limits
from odradek.core.wire import transactions as wire
from tests.support.transacting import Transactor, another, restarted, visible, with_producer


def test_id_0_with_epoch_0_is_a_new_instance_every_time() -> None:
    _, p = with_producer(limits=Limits(producer_id_skip_max=0))
    for epoch in (1, 2):
        p.pair = (0, 0)
        assert (p.init(), p.pair) == (0, (1, epoch))


@pytest.mark.parametrize(("version", "absent"), [(4, E.INVALID_TXN_STATE), (5, E.TRANSACTION_ABORTABLE)])
def test_a_broker_verifies_and_adds_for_many_producers_at_once(version: int, absent: E) -> None:
    lab, p = with_producer()
    p.add(0)
    topics = (wire.AddPartitionsToTxnTopic(name="t", partitions=(0, 1)),)
    asked = [(p, True), (another(lab, "y"), False), (Transactor(p.client, "z"), True)]
    many = [
        wire.AddPartitionsToTxnTransaction(verify_only=only, topics=topics, **requester.identity)
        for requester, only in asked
    ]
    results = p.request(wire.AddPartitionsToTxnRequest(transactions=many), version).results_by_transaction

    assert {
        result.transactional_id: [
            partition_response.partition_error_code
            for partition_response in result.topic_results[0].results_by_partition
        ]
        for result in results
    } == {"x": [0, absent], "y": [0, 0], "z": [E.INVALID_PRODUCER_ID_MAPPING] * 2}


def test_a_producer_gets_new_ids_as_its_epochs_run_out_and_retries_survive_a_restart() -> None:
    lab, p = with_producer(v2=True, limits=Limits(producer_epoch_max=1))
    pairs = []
    for value in (b"a", b"b", b"c", b"d"):
        p.write(value)
        retry = p.ending()
        assert p.end() == 0
        lab = restarted(lab, p)
        again = p.request(*retry)
        assert (again.producer_id, again.producer_epoch) == p.pair
        pairs.append(p.pair)
    assert [epoch for _, epoch in pairs] == [1, 0, 1, 0]
    assert len(set(pairs)) == 4
    assert visible(p.client) == [b"a", b"b", b"c", b"d"]


@pytest.mark.parametrize("name", ["x" * 32_767, "größe \0 😀"], ids=["longest", "odd"])
def test_any_text_is_a_transactional_id(name: str) -> None:
    lab, _ = with_producer()
    p = another(lab, name)
    p.write(b"a")
    restarted(lab, p)
    assert (p.end(), p.described().transactional_id) == (0, name)


@pytest.mark.parametrize(
    "name",
    [b"\x81\x80\x02" + b"x" * 32_768, b"\x80\x80\x01" + b"\xff" * 16_383],
    ids=["too long", "too long once it is valid UTF-8"],
)
def test_an_id_that_cannot_be_stored_closes_the_connection(name: bytes) -> None:
    _, p = with_producer()
    p.client.raw(struct.pack(">hhihb", 22, 2, 1, -1, 0) + name + struct.pack(">ib", 1000, 0))
    assert p.client.is_closed
