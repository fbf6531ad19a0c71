"""When a follower counts as caught up."""

import attrs

from odradek.core.replica.progress import NEVER, Progress
from odradek.core.types import NodeId


@attrs.define
class Session:
    last_used_at: int


def progress() -> Progress:
    return Progress(NodeId(1), NEVER)


def test_a_session_repeats_a_position_until_the_leader_goes_on() -> None:
    one = progress()
    one.session = session = Session(100)
    one.fetched(5, 0, 5, 100)
    session.last_used_at = 900
    one.leader_log_grew(5)
    assert one.caught_up_at == 900
    session.last_used_at = 1000
    one.leader_log_grew(6)
    assert one.caught_up_at == 900


def test_a_replica_at_the_end_never_lags() -> None:
    one = progress()
    one.fetched(5, 0, 5, 100)
    assert [one.lags(end, 101) for end in (5, 6)] == [False, True]
    assert not one.lags(6, 100)
