"""DescribeTransactions and ListTransactions."""

import pytest

from odradek.core.errors import ErrorCode as E
from odradek.core.wire.transactions import DescribeTransactionsRequest, ListTransactionsRequest
from tests.support.transacting import TIMEOUT_MS, Transactor, another, hold_appends, release_appends, with_producer


def test_a_transaction_is_described_with_the_partitions_that_lack_a_marker() -> None:
    lab, p = with_producer()

    def seen() -> tuple[str, list[tuple[int, ...]]]:
        return p.described().transaction_state, [one.partitions for one in p.described().topics]

    assert seen() == ("Empty", [])
    p.add(1, 0)
    assert seen() == ("Ongoing", [(0, 1)])
    assert (p.described().transaction_start_time_ms, p.described().transaction_timeout_ms) == (lab.wall, TIMEOUT_MS)
    hold_appends(lab, "t")
    p.end()
    reader = lab.connect()
    reader.send(DescribeTransactionsRequest(transactional_ids=("x",)), 0)
    lab.sleep(1_000)
    (late,) = reader.take().transaction_states
    assert (late.transaction_state, [one.partitions for one in late.topics]) == ("PrepareCommit", [(0,)])
    release_appends(lab)
    assert seen() == ("CompleteCommit", [])


@pytest.mark.parametrize(("name", "code"), [("", E.INVALID_REQUEST), ("y", E.TRANSACTIONAL_ID_NOT_FOUND)])
def test_an_id_that_does_not_exist_is_an_error(name: str, code: E) -> None:
    assert Transactor(with_producer()[1].client, name).described().error_code == code


def test_each_filter_narrows_the_list() -> None:
    lab, p = with_producer(config={"transaction.state.log.num.partitions": "3"})
    p.add(0)
    lab.sleep(2_000)
    another(lab, "y").add(0)
    another(lab, "z")

    def listed(**filters: object) -> str:
        found = p.client.request(ListTransactionsRequest(**filters)).transaction_states
        return "".join(sorted(one.transactional_id for one in found))

    assert listed() == "xyz"
    assert listed(state_filters=("Ongoing",)) == "xy"
    assert listed(state_filters=("Ongoing",), duration_filter=1_000) == listed(producer_id_filters=p.pair[:1]) == "x"
    assert listed(transactional_id_pattern="[y-z].*") == "yz"
    assert p.client.request(ListTransactionsRequest(state_filters=("Odd", "Dead"))).unknown_state_filters == ("Odd",)
    assert (
        p.client.request(ListTransactionsRequest(transactional_id_pattern="(")).error_code
        == E.INVALID_REGULAR_EXPRESSION
    )
