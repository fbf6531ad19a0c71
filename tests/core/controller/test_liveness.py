"""Which brokers are alive."""

from odradek.core.controller.brokers.liveness import Liveness
from odradek.core.types import MS, NodeId

ONE, TWO = NodeId(1), NodeId(2)


def test_a_broker_that_is_silent_for_a_session_is_told_once() -> None:
    live = Liveness(9)
    assert live.deadline is None
    live.renew(ONE, 10, 0)
    live.renew(TWO, 20, 3 * MS)
    live.renew(ONE, 10, 5 * MS)
    assert live.deadline == 12 * MS
    assert live.overdue(12 * MS - 1) == []
    assert live.overdue(12 * MS) == [(TWO, 20)]
    assert live.overdue(12 * MS) == []
    assert (live.alive(ONE), live.alive(TWO), live.deadline) == (True, False, 14 * MS)


def test_the_session_of_an_ended_process_is_over_at_once() -> None:
    live = Liveness(9)
    live.renew(ONE, 10, 0)
    live.renew(TWO, 20, 0)
    live.end(TWO, 3 * MS)
    live.end(NodeId(3), 3 * MS)
    assert live.deadline == 3 * MS
    assert live.overdue(3 * MS) == [(TWO, 20)]
    assert live.deadline == 9 * MS
