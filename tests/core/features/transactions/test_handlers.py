"""InitProducerId, AddPartitionsToTxn, AddOffsetsToTxn and EndTxn, in their versions."""

import struct

import pytest

from odradek.core.errors import ErrorCode as E
from odradek.core.limits import Limits
from odradek.core.wire import transactions as wire
from tests.support.transacting import STATE, Transactor, another, restarted, visible, with_producer

BOTH = pytest.mark.parametrize("v2", [False, True])


@BOTH
def test_a_transaction_is_visible_in_all_its_partitions_or_in_none(v2: bool) -> None:
    _, p = with_producer(v2)
    for value, commit in ((b"a", True), (b"b", False), (b"c", True)):
        p.write(value, 0)
        p.write(value, 1)
        assert value not in visible(p.client)
        assert p.end(commit) == 0
    assert visible(p.client, 0) == visible(p.client, 1) == [b"a", b"c"]
    assert p.pair[1] == (3 if v2 else 0)


@BOTH
def test_a_new_instance_aborts_the_open_transaction_and_fences_the_old_one(v2: bool) -> None:
    lab, old = with_producer(v2)
    old.write(b"old")
    new = another(lab, "x", v2)
    new.write(b"new")

    assert old.produce(b"late") == old.produce(b"late", 1) == E.INVALID_PRODUCER_EPOCH
    assert old.end() == old.end(False) == old.init() == E.PRODUCER_FENCED
    assert new.end() == 0
    assert visible(new.client) == [b"new"]


@pytest.mark.parametrize(("version", "code"), [(1, E.INVALID_PRODUCER_EPOCH), (2, E.PRODUCER_FENCED)])
def test_old_versions_get_the_old_code_for_fenced(version: int, code: E) -> None:
    lab, old = with_producer()
    another(lab, "x")
    assert old.add(0, version=version) == [code]
    assert old.request(old.ending()[0], version).error_code == code
    assert old.request(wire.AddOffsetsToTxnRequest(group_id="g", **old.identity), version).error_code == code
    assert old.init(version + 2) == code


@pytest.mark.parametrize(
    ("name", "pair", "timeout_ms", "code"),
    [
        ("", (-1, -1), 1, E.INVALID_REQUEST),
        ("x", (1, -1), 1, E.INVALID_REQUEST),
        ("x", (-1, 0), 1, E.INVALID_REQUEST),
        ("x", (-1, -1), 0, E.INVALID_TRANSACTION_TIMEOUT),
        ("x", (-1, -1), 900_001, E.INVALID_TRANSACTION_TIMEOUT),
    ],
)
def test_an_invalid_init_fences_no_producer(name: str, pair: tuple[int, int], timeout_ms: int, code: E) -> None:
    lab, p = with_producer()
    wrong = Transactor(lab.connect(), name)
    wrong.pair = pair
    assert wrong.init(timeout_ms=timeout_ms) == code
    assert p.add(0) == [0]


def test_id_0_with_epoch_0_is_a_new_instance_every_time() -> None:
    _, p = with_producer()
    for epoch in (1, 2):
        p.pair = (0, 0)
        assert (p.init(), p.pair) == (0, (1, epoch))


def test_one_wrong_partition_adds_none() -> None:
    _, p = with_producer()
    assert p.add(0, 2) == [E.OPERATION_NOT_ATTEMPTED, E.UNKNOWN_TOPIC_OR_PARTITION]
    assert p.add(0, topic=STATE) == [E.TOPIC_AUTHORIZATION_FAILED]
    assert p.described().transaction_state == "Empty"


@pytest.mark.parametrize(("version", "absent"), [(4, E.INVALID_TXN_STATE), (5, E.TRANSACTION_ABORTABLE)])
def test_a_broker_verifies_and_adds_for_many_producers_at_once(version: int, absent: E) -> None:
    lab, p = with_producer()
    p.add(0)
    topics = (wire.AddPartitionsToTxnTopic(name="t", partitions=(0, 1)),)
    asked = [(p, True), (another(lab, "y"), False), (Transactor(p.client, "z"), True)]
    many = [wire.AddPartitionsToTxnTransaction(verify_only=only, topics=topics, **one.identity) for one, only in asked]
    results = p.request(wire.AddPartitionsToTxnRequest(transactions=many), version).results_by_transaction

    assert {
        result.transactional_id: [one.partition_error_code for one in result.topic_results[0].results_by_partition]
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


@pytest.mark.parametrize("name", [b"\x81\x80\x02" + b"x" * 32_768, b"\x02\xff"], ids=["too long", "no UTF-8"])
def test_an_id_that_cannot_be_stored_closes_the_connection(name: bytes) -> None:
    _, p = with_producer()
    p.client.raw(struct.pack(">hhihb", 22, 2, 1, -1, 0) + name + struct.pack(">ib", 1000, 0))
    assert p.client.is_closed
