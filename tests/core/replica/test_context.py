"""Which brokers may join an ISR."""

import pytest

from odradek.core.replica.context import ReplicaContext
from odradek.core.types import NodeId
from tests.core.replica.replica_bench import CONFIG, SECOND, Registered


@pytest.mark.parametrize(
    ("known", "may"),
    [
        (Registered(epoch=7), True),
        (Registered(epoch=8), False),
        (Registered(epoch=7, fenced=True), False),
        (Registered(epoch=7, in_controlled_shutdown=True), False),
        (None, False),
    ],
)
def test_only_the_registered_process_of_a_live_broker_may_join(known: Registered | None, may: bool) -> None:
    member = ReplicaContext(NodeId(0), {} if known is None else {SECOND: known}, CONFIG)
    assert member.may_join(SECOND, 7) is may


def test_a_process_is_replaced_when_a_newer_one_is_registered() -> None:
    member = ReplicaContext(NodeId(0), {SECOND: Registered(epoch=7)}, CONFIG)
    assert [member.replaced(SECOND, epoch) for epoch in (6, 7, 8)] == [True, False, False]
    assert not member.replaced(NodeId(9), 1)
