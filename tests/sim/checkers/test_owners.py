"""The checks of assignments and committed offsets."""

import pytest

from odradek.sim.checkers.owners import Owners
from odradek.sim.world import Violation, World

T0, T1 = ("t", 0), ("t", 1)


@pytest.fixture
def owners():
    return Owners(World("1"), beyond=False)


def broken(rule):
    return pytest.raises(Violation, match=f"^{rule}:")


def test_a_partition_has_one_owner_in_a_generation(owners):
    owners.given("g", 1, "a", [T0])
    owners.given("g", 1, "b", [T1])
    owners.given("g", 2, "b", [T0])

    with broken("NoDoubleOwnership"):
        owners.given("g", 2, "a", [T0])


def test_a_group_that_was_removed_counts_its_generations_anew(owners):
    owners.given("g", 1, "a", [T0])
    owners.given("g", 2, "a", [T0])
    owners.removed("g")
    incarnation = owners.incarnations["g"]

    owners.given("g", 1, "b", [T0], incarnation)
    owners.commit_acked("g", 1, {T0: 5}, owners.commit_sent("g", 1, {T0: 5}, incarnation))
    with broken("NoDoubleOwnership"):
        owners.given("g", 1, "c", [T0], incarnation)


def test_a_commit_of_an_old_generation_is_fenced(owners):
    owners.given("g", 2, "a", [T0])
    newest = owners.commit_sent("g", 1, {T0: 5})

    with broken("CommitFencedByGen"):
        owners.commit_acked("g", 1, {T0: 5}, newest)


def test_a_commit_may_be_overtaken_by_a_generation_that_began_after_it_was_asked(owners):
    owners.given("g", 1, "a", [T0])
    newest = owners.commit_sent("g", 1, {T0: 5})
    owners.given("g", 2, "b", [T0])

    owners.commit_acked("g", 1, {T0: 5}, newest)


def test_an_offset_that_is_fetched_was_committed_by_someone(owners):
    owners.commit_sent("g", 1, {T0: 5})
    owners.fetched("g", T0, 5, {})

    with broken("OffsetWasCommitted"):
        owners.fetched("g", T0, 6, {})


def test_an_offset_that_is_fetched_is_not_older_than_the_last_acknowledged(owners):
    for offset in (5, 9):
        newest = owners.commit_sent("g", 1, {T0: offset})
        owners.commit_acked("g", 1, {T0: offset}, newest)

    known = owners.known("g", [T0, T1])
    owners.fetched("g", T0, 9, known)
    for old in (5, -1):
        with broken("OffsetReadNotOlderThanAcked"):
            owners.fetched("g", T0, old, known)


def test_a_commit_that_was_never_answered_may_be_taken_late(owners):
    for offset in (5, 9):
        newest = owners.commit_sent("g", 1, {T0: offset})
    owners.commit_unknown("g", {T0: 5})
    owners.commit_acked("g", 1, {T0: 9}, newest)

    owners.fetched("g", T0, 5, owners.known("g", [T0]))


def test_of_two_static_members_under_one_name_the_older_is_fenced(owners):
    owners.world.now = 10
    owners.joined("g", "s", "old", asked_at=5)
    owners.world.now = 20
    owners.joined("g", "s", "new", asked_at=15)

    owners.confirmed("g", "s", "new", sent_at=30)
    owners.confirmed("g", "s", "old", sent_at=15)
    with broken("StaticIdUnique"):
        owners.confirmed("g", "s", "old", sent_at=30)


def test_of_two_that_joined_at_the_same_time_nobody_knows_which_came_last(owners):
    owners.world.now = 10
    owners.joined("g", "s", "one", asked_at=5)
    owners.world.now = 20
    owners.joined("g", "s", "other", asked_at=6)

    owners.confirmed("g", "s", "one", sent_at=30)
    owners.confirmed("g", "s", "other", sent_at=30)


def test_a_crash_may_bring_the_older_static_member_back(owners):
    owners.joined("g", "s", "new", asked_at=0)
    owners.crashed()

    owners.confirmed("g", "s", "old", sent_at=30)


def test_a_join_fences_the_older_static_member_only_at_the_same_coordinator(owners):
    owners.joined("g", "s", "new", asked_at=0, node="n2")

    owners.confirmed("g", "s", "old", sent_at=30, node="n3")
    with broken("StaticIdUnique"):
        owners.confirmed("g", "s", "old", sent_at=30, node="n2")


def test_a_third_join_that_overlaps_the_second_decides_nothing_either(owners):
    for now, member, asked_at in ((10, "old", 5), (20, "new", 6), (21, "old", 15)):
        owners.world.now = now
        owners.joined("g", "s", member, asked_at)

    owners.confirmed("g", "s", "new", sent_at=30)
    assert owners.holders["g", "s", ""] == (None, 21)


@pytest.mark.parametrize("beyond", [False, True])
def test_a_crash_may_not_lose_stored_generations(beyond):
    owners = Owners(World("1"), beyond)
    owners.given("g", 1, "a", [T0])
    owners.crashed()

    assert owners.incarnations == {}


def test_only_the_groups_of_a_partition_that_lost_records_may_repeat_a_generation(owners):
    owners.offsets_partition = {"lost": 0, "kept": 1}.get
    owners.records_lost(("__consumer_offsets", 0))
    owners.records_lost(("t", 1))
    for group in ("lost", "kept"):
        owners.given(group, 1, "a", [T0])

    owners.given("lost", 1, "b", [T0])
    with pytest.raises(Violation, match=r"^NoDoubleOwnership"):
        owners.given("kept", 1, "b", [T0])
