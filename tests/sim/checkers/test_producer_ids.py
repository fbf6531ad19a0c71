"""A producer id goes to one producer, which may see it any number of times."""

import pytest

from odradek.core.errors import ErrorCode
from odradek.core.types import NO_PRODUCER
from odradek.core.wire.producers import InitProducerIdRequest, InitProducerIdResponse
from odradek.core.wire.transactions import EndTxnRequest, EndTxnResponse
from odradek.sim.checkers.producer_ids import RULE, GivenProducerIds
from odradek.sim.world import Violation, World

ID = 7
EARLIER_ID = 3


def init(transactional_id, epoch=0, has=NO_PRODUCER, gets=ID, error=ErrorCode.NONE, node="n1"):
    request = InitProducerIdRequest(transactional_id=transactional_id, producer_id=has)
    return node, request, InitProducerIdResponse(error_code=error, producer_id=gets, producer_epoch=epoch)


def end(transactional_id, gets=ID):
    """Return the end of a transaction in the last epoch of `EARLIER_ID`."""
    request = EndTxnRequest(transactional_id=transactional_id, producer_id=EARLIER_ID)
    return "n1", request, EndTxnResponse(producer_id=gets, producer_epoch=0)


def observe(exchanges):
    """Return how many of the responses were judged."""
    given = GivenProducerIds(World("1", hashed=False), ("n1", "n2"))
    judges = [(given.sent(None, node, request), response) for node, request, response in exchanges]
    return sum(judge(response) for judge, response in judges if judge is not None)


TWICE = {
    "two idempotent producers": [init(None), init(None, node="n2")],
    "an idempotent and a transactional producer": [init(None), init("a")],
    "a transactional and an idempotent producer": [init("a"), init(None)],
    "two transactional ids": [init("a", epoch=4), init("b")],
    "two instances of one transactional id": [init("a"), init("a")],
    "the end of a transaction": [init(None), end("a")],
    "after the end of a transaction": [end("a"), init("b")],
}
ONCE = {
    "two ids": [init(None), init(None, gets=ID + 1)],
    "the next epoch": [init("a"), init("a", epoch=1)],
    "a retry of InitProducerId": [init("a", has=EARLIER_ID), init("a", has=EARLIER_ID)],
    "a retry of EndTxn": [end("a"), end("a"), init("a", epoch=1)],
    "an error": [init(None), init(None, error=ErrorCode.COORDINATOR_LOAD_IN_PROGRESS)],
    "a version of EndTxn without an id": [end("a", gets=NO_PRODUCER), end("b", gets=NO_PRODUCER)],
}


@pytest.mark.parametrize("name", TWICE)
def test_an_id_that_goes_to_two_producers_is_found(name):
    with pytest.raises(Violation, match=f"{RULE}.*id {ID} "):
        observe(TWICE[name])


@pytest.mark.parametrize("name", ONCE)
def test_an_id_that_stays_with_its_producer_passes(name):
    assert observe(ONCE[name]) == len(ONCE[name])


def test_the_ids_of_another_cluster_are_not_judged():
    assert observe([init(None), init(None, node="target")]) == 1
