from typing import Any

from odradek.core.limits import Limits
from odradek.core.types import MS

MINUTE = 60_000
RETENTION = 60 * MINUTE


def brief(make_lab: Any) -> Any:
    return make_lab(offsets_retention_ms=RETENTION, group_max_session_timeout_ms=10**9)


def test_when_it_became_empty_survives_a_fail_over(make_lab: Any) -> None:
    lab = brief(make_lab)
    (first,), generation = lab.stable(session_ms=10**9)
    lab.commit({("t", 0): 1}, first, generation)
    lab.leave(first)
    lab.wait(50 * MINUTE)
    lab.fail_over(snapshot=True)
    lab.wait(20 * MINUTE)
    assert lab.listing() == []


def test_an_empty_group_without_offsets_is_forgotten_at_the_next_check(lab: Any) -> None:
    (first,), _ = lab.stable()
    lab.leave(first)
    assert lab.listing() == ["g"]
    lab.wait(10 * MINUTE)
    assert lab.listing() == []
    lab.fail_over()
    assert lab.listing() == []


def test_a_group_that_a_member_is_about_to_join_is_not_forgotten(lab: Any) -> None:
    (first,), generation = lab.stable()
    lab.keep_alive([first], generation, 9 * MINUTE)
    lab.leave(first)
    pending = lab.joined(version=4, session_ms=30 * MINUTE).member_id
    lab.wait(2 * MINUTE)
    assert "g" in lab.shard.stored_groups.metadata
    assert lab.joined(member=pending, version=4).error_code == 0


def test_one_step_looks_at_so_many_offsets_only_and_the_rest_have_their_turn(make_lab: Any) -> None:
    lab = make_lab(Limits(shard_work_per_step=12), offsets_retention_ms=RETENTION)
    for number in range(20):
        lab.commit({("t", 0): 1, ("t", 1): 1}, group=f"group-{number}")
    lab.wait(RETENTION - 1)
    assert len(lab.listing()) == 20

    seen = []
    lab.mono = max(lab.mono, lab.shard.deadline)
    while not seen or seen[-1]:
        lab.mono = lab.shard.deadline
        lab.wake()
        seen.append(len(lab.listing()))

    assert seen == [16, 12, 8, 4, 0]


def test_an_offset_that_is_reset_in_an_empty_group_gets_the_whole_retention(make_lab: Any) -> None:
    lab = brief(make_lab)
    (first,), generation = lab.stable(session_ms=10**9)
    lab.commit({("t", 0): 1}, first, generation)
    lab.leave(first)
    lab.wait(RETENTION - 10 * MINUTE)
    lab.commit({("t", 1): 7})
    lab.wait(30 * MINUTE)
    assert lab.offsets() == {("t", 1): 7}


def test_a_retention_the_client_asked_for_comes_first(make_lab: Any) -> None:
    lab = brief(make_lab)
    lab.commit({("t", 0): 1}, version=4, retention_ms=5 * MINUTE)
    lab.commit({("t", 1): 1}, version=4, retention_ms=10 * RETENTION)
    lab.fail_over()
    lab.wait(20 * MINUTE)
    assert lab.offsets() == {("t", 1): 1}
    lab.wait(2 * RETENTION)
    assert lab.offsets() == {("t", 1): 1}


def test_expiry_goes_on_past_a_group_that_was_deleted_meanwhile(make_lab: Any) -> None:
    lab = make_lab(Limits(shard_work_per_step=2), offsets_retention_ms=RETENTION)
    for group in "abc":
        lab.commit({("t", 0): 1}, group=group)
    lab.mono += RETENTION * MS
    lab.wake()
    assert (lab.listing(), lab.delete("b")) == (["a", "b"], 0)
    lab.wait(10)
    lab.fail_over()
    assert lab.listing() == []
