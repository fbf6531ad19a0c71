from typing import Any

from odradek.core.errors import ErrorCode
from odradek.core.wire.membership import LeaveGroupRequest


def two_joined(lab: Any) -> tuple[str, str]:
    first = lab.joined().member_id
    second = lab.join()
    lab.join(member=first)
    return first, lab.answers[second].member_id


def test_an_assignment_is_given_out_only_once_it_is_committed(lab: Any) -> None:
    first, second = two_joined(lab)
    lab.holding = True
    tickets = [lab.sync(second, 2), lab.sync(first, 2, {first: b"1", second: b"2"}), lab.sync(second, 2)]
    assert not any(ticket in lab.answers for ticket in tickets)
    lab.committed()
    assert [lab.answers[ticket].assignment for ticket in tickets] == [b"2", b"1", b"2"]


def test_a_pending_member_does_not_delay_the_end_of_a_group_whose_last_member_left(lab: Any) -> None:
    (only,), _ = lab.stable()
    lab.joined(version=4)
    lab.leave(only)
    assert lab.state() == "Empty"


def test_only_the_leave_that_empties_the_group_waits_for_a_commit(lab: Any) -> None:
    (first, last), _ = lab.stable(2)
    lab.holding = True
    assert lab.leave(first).error_code == 0

    ticket = lab.ticket()
    lab.step(lab.shard.leave, LeaveGroupRequest(group_id="g", member_id=last), 2, ticket)

    assert ticket not in lab.answers
    lab.committed()
    assert lab.answers[ticket].error_code == 0


def test_a_member_that_leaves_while_it_waits_is_answered(lab: Any) -> None:
    _first, second = two_joined(lab)
    waiting = lab.sync(second, 2)
    lab.leave(second)
    assert lab.answers[waiting].error_code == ErrorCode.UNKNOWN_MEMBER_ID


def test_a_pending_member_can_leave(lab: Any) -> None:
    (first,), _ = lab.stable()
    pending = lab.joined(version=4).member_id
    again = lab.join(member=first)
    assert lab.leave(pending).members[0].error_code == 0
    assert lab.answers[again].generation_id == 2
