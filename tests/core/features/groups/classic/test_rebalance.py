from typing import Any

from odradek.core.errors import ErrorCode


def test_a_heartbeat_counts_during_a_rebalance_too(lab: Any) -> None:
    (first,), generation = lab.stable()
    waiting = lab.join()
    for _ in range(3):
        lab.wait(9_999)
        assert lab.heartbeat(first, generation) == ErrorCode.REBALANCE_IN_PROGRESS
    lab.join(member=first)
    assert lab.answers[waiting].generation_id == 2


def test_members_that_do_not_rejoin_are_removed_when_the_rebalance_times_out(lab: Any) -> None:
    (first, second), generation = lab.stable(2, rebalance_ms=20_000, session_ms=30_000)
    again = lab.join(member=first, rebalance_ms=20_000, session_ms=30_000)
    lab.wait(19_999)
    assert lab.heartbeat(second, generation) == ErrorCode.REBALANCE_IN_PROGRESS
    lab.wait(1)
    assert len(lab.answers[again].members) == 1
    assert lab.heartbeat(second, generation) == ErrorCode.UNKNOWN_MEMBER_ID


def test_the_most_patient_member_decides_the_rebalance_timeout(lab: Any) -> None:
    first = lab.joined(rebalance_ms=5_000, session_ms=1_000_000).member_id
    lab.join(rebalance_ms=40_000, session_ms=1_000_000)
    lab.wait(39_999)
    assert first in lab.shard.groups["g"].members
    lab.wait(1)
    assert first not in lab.shard.groups["g"].members


def test_a_member_that_waits_for_a_rebalance_does_not_expire(lab: Any) -> None:
    (first, second), generation = lab.stable(2)
    waiting = lab.join(member=second, topics=("other",))
    lab.keep_alive([first], generation, 30_000)
    assert waiting not in lab.answers
    lab.join(member=first)
    assert lab.answers[waiting].generation_id == generation + 1


def test_every_generation_leaves_a_line_in_the_groups_history(lab: Any) -> None:
    lab.stable(2)
    lines = [told.text for told in lab.shard.history("g")]
    assert lines.count("generation begun") == 2
    assert [told.fields["generation"] for told in lab.shard.history("g") if told.text == "generation begun"] == [1, 2]


def test_a_groups_history_is_bounded(lab: Any) -> None:
    (first,), _ = lab.stable()
    for turn in range(100):
        lab.join(member=first, topics=(f"t{turn % 2}",))
    assert len(lab.shard.history("g")) == lab.limits.group_history
    assert lab.shard.history("other") == ()


def test_a_member_that_waited_longer_than_its_session_gets_a_whole_new_session(lab: Any) -> None:
    (first, second), generation = lab.stable(2, rebalance_ms=1_000_000)
    lab.join(member=second, topics=("other",), rebalance_ms=1_000_000)
    lab.keep_alive([first], generation, 30_000)
    lab.join(member=first, rebalance_ms=1_000_000)
    lab.wait(9_999)
    assert second in lab.shard.groups["g"].members
    lab.wait(1)
    assert lab.state() == "Empty"


def test_a_member_that_waited_long_for_an_assignment_gets_a_whole_new_session(lab: Any) -> None:
    (first, second), generation = lab.stable(2)
    lab.join(member=second, topics=("other",))
    lab.join(member=first)
    waiting = lab.sync(second, generation + 1)
    lab.keep_alive([first], generation + 1, 15_000)
    lab.sync(first, generation + 1, {})
    assert lab.answers[waiting].error_code == 0
    lab.keep_alive([first], generation + 1, 9_000)
    assert second in lab.shard.groups["g"].members
    lab.keep_alive([first], generation + 1, 3_000)
    assert second not in lab.shard.groups["g"].members


def test_a_member_whose_assignment_never_came_has_a_session_again(lab: Any) -> None:
    (first, second), generation = lab.stable(2)
    lab.join(member=second, topics=("other",))
    lab.join(member=first)
    lab.sync(second, generation + 1)
    lab.keep_alive([first], generation + 1, 15_000)
    lab.join()
    lab.keep_alive([first], generation + 1, 12_000)
    assert second not in lab.shard.groups["g"].members


def test_a_rebalance_timeout_of_zero_does_not_keep_the_shard_busy_without_end(lab: Any) -> None:
    (first, _), _ = lab.stable(instances=("a", "b"), rebalance_ms=0)
    lab.leave((first, "a"))
    lab.wake()
    assert lab.shard.deadline > lab.mono
    lab.wait(10_000)
    assert lab.state() == "Empty"
