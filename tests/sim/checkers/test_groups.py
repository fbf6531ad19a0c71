"""The tie between a shard and GroupClassic, where a group is removed from memory, and where commits go back."""

from types import SimpleNamespace

import pytest

from odradek.core.coordinator.memory import CoordinatorMemory
from odradek.core.features.groups.classic.group import Group
from odradek.sim.checkers.refinement.groups import GroupWalk, commit_response, sync_response
from odradek.sim.world import Violation

EMPTIED = [("Join", ("a", "")), ("Leave", ("a", "")), ("CompleteEmpty", ())]
STABLE = [EMPTIED[0], ("Complete", ("a",)), ("Assign", ("a", 1, {"a": frozenset()}))]
REFUSED = ("Refused", (1,))
PLACE = ("t", 0)
GROUP = Group("g", 0, 0, CoordinatorMemory(0))


def shard(generation=None, stored=None):
    """A shard with an empty group of this generation in memory, and of that one in its stored state."""
    group = Group("g", 0, 0, CoordinatorMemory(0))
    group.generation = generation
    record = SimpleNamespace(generation=stored, leader=None, members=())
    stored_groups = SimpleNamespace(
        metadata={"g": record} if stored else {}, offsets_of=lambda _: {}, pending_of=lambda _: {}
    )
    return SimpleNamespace(serving=True, groups={"g": group} if generation else {}, stored_groups=stored_groups)


@pytest.fixture
def group():
    return GroupWalk("g", "g", lambda _: None)


def test_a_group_whose_deletion_is_refused_has_its_stored_generation_again(group):
    group.take_step(EMPTIED, [1], 1, shard(1, stored=1))
    group.take_step([("ExpireGroup", ()), REFUSED], [2], 1, shard(1, stored=1))

    assert group.walk["gen"] == 1


def test_a_group_whose_deletion_is_refused_has_its_stored_members_again(group):
    group.walk.take([*STABLE, *EMPTIED[1:], REFUSED, ("ExpireGroup", ()), REFUSED], {})

    assert (group.walk["state"], group.walk["leader"]) == ("Stable", "a")


def test_a_group_without_a_record_may_be_dropped_at_once(group):
    group.take_step([*EMPTIED, REFUSED], [1], 0, shard())

    assert group.walk["gen"] == 0


def test_a_group_without_a_record_may_be_dropped_between_two_steps(group):
    group.take_step([*EMPTIED, REFUSED], [1], 0, shard(1))
    group.take_step(EMPTIED, [1], 0, shard(1, stored=1))

    assert group.walk["gen"] == 1


def test_a_group_with_a_record_may_not_be_dropped(group):
    with pytest.raises(Violation, match="Drop"):
        group.take_step(EMPTIED, [1], 0, shard(stored=1))


def test_an_answer_may_arrive_after_its_group_expired_if_it_was_given(group):
    group.take_step([*STABLE, *EMPTIED[1:]], [1, 2], 0, shard(2, stored=2))
    group.take_step([("ExpireGroup", ())], [3], 3, shard())
    group.receive(*sync_response("a", 1, b""))

    with pytest.raises(Violation, match="ReceiveSync"):
        group.receive(*sync_response("a", 2, b""))


def holding(offset):
    """A shard whose stored state has this offset of `PLACE`."""
    found = shard()
    found.groups["g"] = GROUP
    found.stored_groups.offsets_of = lambda _: {PLACE: SimpleNamespace(offset=offset)}
    return found


def commit(offset):
    return ("CommitOffset", ("", -1, PLACE, offset))


@pytest.mark.parametrize("answered_first", [True, False])
def test_a_late_commit_of_a_lower_offset_holds(group, answered_first):
    group.take_step([commit(13)], [1], 1, holding(13))
    if answered_first:
        group.receive(*commit_response("", PLACE, 13))
    group.take_step([commit(12)], [2], 2, holding(12))
    if not answered_first:
        group.receive(*commit_response("", PLACE, 13))

    assert dict(group.walk["ackedOffset"]) == ({PLACE: 12} if answered_first else {})


def test_the_answer_to_an_overwritten_commit_still_waits_for_the_log(group):
    group.take_step([commit(13), commit(12)], [1, 2], 0, holding(12))

    with pytest.raises(Violation, match="ReceiveCommit"):
        group.receive(*commit_response("", PLACE, 13))


@pytest.mark.parametrize(("commits", "offsets"), [(True, {PLACE: 13}), (False, {})])
def test_an_offset_of_a_transaction_is_pending_until_its_marker(group, commits, offsets):
    group.walk.take([("TxnCommit", ("", -1, PLACE, 13, 7))], {})
    assert group.has_pending_offsets(7)

    group.walk.take([("Marker", (7, commits))], {})

    assert not group.has_pending_offsets(7)
    assert dict(group.walk["stored"]["offsets"]) == offsets


def test_a_marker_that_overwrites_a_later_commit_is_found(group):
    labels = [("TxnCommit", ("", -1, PLACE, 12, 7)), commit(13), ("Marker", (7, True))]

    with pytest.raises(Violation, match="stored is"):
        group.take_step(labels, [1, 2, 3], 3, holding(12))
