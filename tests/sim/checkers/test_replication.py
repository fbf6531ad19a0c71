"""Replicas that are moved, on their walk through PartitionReplication."""

from odradek.sim.canaries.scene_builder import Scene
from odradek.sim.checkers.refinement.replication import RETURNED
from odradek.sim.run import perform


def moved_away_and_back(seed):
    """A node loses power as it removes a replica, and may be given that replica again before it is back."""
    scene = Scene(str(seed), 3, 7000, 3)
    scene.change(tied=True)
    scene.client("plain", 20, ops=15)
    for _ in range(3):
        scene.client("mover", 100, ops=4, start_ms=1000)
    scene.aimed(1500, "replica removed", 0, "power", down_ms=5000, mood=1)
    return perform(scene.plan, hashed=False)


def test_a_crash_may_undo_the_removal_of_a_replica():
    for outcome in map(moved_away_and_back, range(8)):
        assert outcome.what == ""
        if RETURNED in outcome.tallies:
            return
    raise AssertionError("no removal was undone")
