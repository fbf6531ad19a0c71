"""The mapping of a tiered partition to its specification."""

from types import SimpleNamespace

import pytest

from odradek.core.log.partition.tier import Tier
from odradek.sim.checkers.refinement import tiering
from odradek.sim.checkers.refinement.tiering import TierWalk
from odradek.sim.world import World
from odradek.specs.tla.values import Fn

DISK = SimpleNamespace(files={})


def replica():
    return SimpleNamespace(log=SimpleNamespace(generation=1, start=0, end=9, segments=[]))


@pytest.mark.parametrize(
    ("node", "restarts", "action"), [(1, True, "Trim"), (1, False, "Reset"), (2, True, "Reset")], ids=str
)
def test_a_later_start_in_another_generation_is_a_reset_unless_the_serving_leader_restarted(node, restarts, action):
    walk, taken, first = TierWalk("t", World("1"), 2, {}, "folder/"), [], replica()
    walk.leader, walk.serving, walk.take = 1, True, lambda *step: taken.append(step)
    walk.follow_replica(node, first, DISK)
    again = replica() if restarts else first
    again.log.start, again.log.generation = 5, 2

    walk.follow_replica(node, again, DISK)

    assert taken[-1] == (action, node, 5)


@pytest.mark.parametrize("manifest", ["first", "second"])
def test_of_two_uploads_of_the_same_records_in_one_epoch_the_one_with_the_decided_manifest_counts(
    manifest, monkeypatch
):
    monkeypatch.setattr(tiering, "_object_id", lambda text: (1, text))
    walk = TierWalk("t", World("1"), 1, {}, "folder/")
    walk.follow_metadata(Tier(0, 0, 0, 0), 1, 0)
    records = frozenset({(0, "0 a")})
    walk.take("Become", 1, Fn(start=0, end=1, recs=records))
    walk.take("Lead")
    walk.take("Commit", 1)
    for name in ("first", "second"):
        walk.take("Put", (1, name))
        walk.take("Propose", Fn(epoch=1, number=1, end=1, needs=frozenset({Fn(id=(1, name), next=1)}), recs=records))
        walk.proposal_epochs[name] = 1

    walk.follow_metadata(Tier(0, 1, 0, 1, manifest=manifest), 1, 0)

    assert [need["id"] for need in walk.walk["tier"]["needs"]] == [(1, manifest)]
