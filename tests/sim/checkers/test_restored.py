"""The comparison with the specifications goes on after a disk has returned from a snapshot."""

from functools import partial

import pytest

from odradek.core.controller.partitions import comparison
from odradek.core.types import MS
from odradek.sim.canaries.scene_builder import Scene
from odradek.sim.run import Run
from odradek.sim.workloads.controllers import dedicated
from odradek.sim.world import Violation

MODULES = ("PartitionReplication", "Controller", "Elr", "RestoredReplica")
TOGETHER_MS = 8000
LATER_MS = 11_000


def restored(others_return_ms):
    """Return a run in which n3, n2 and n1 stop, so that n2 and n1 stay eligible. The disk of n1 then goes back to a
    time when it had fewer records. Only the comparisons with the specifications judge the steps."""
    scene = Scene("1", 3, 13_000)
    scene.plan = dedicated(scene.plan, 1, scene.rng)
    scene.change(tied=True, short_ending=True)
    scene.client("plain", 200, ops=20)
    run = Run(scene.plan, hashed=False)
    run.keep_only(run.ties)
    hosts, snapshot = run.faults.hosts, {}

    def stop(host):
        run.faults.gone[host.name] = None
        host.stop()

    run.world.at(2500 * MS, "test", lambda: snapshot.update(hosts["n1"].disk.snapshot()))
    for name, stop_ms in (("n3", 5000), ("n2", 5800), ("n1", 6600)):
        run.world.at(stop_ms * MS, "test", partial(stop, hosts[name]))
        start_ms = TOGETHER_MS if name == "n1" else others_return_ms
        run.world.at(start_ms * MS, "test", partial(run.operator.start, [hosts[name]]))
    run.world.at(7900 * MS, "test", lambda: run.faults.restore_disk(hosts["n1"], snapshot))
    return run


def test_a_restored_replica_loses_the_comparison_and_the_invariants_about_loss_stay_in_force():
    run = restored(TOGETHER_MS)
    run.all()

    tallies = run.world.tallies
    assert tallies["spec RestoredReplica.Compare"]
    assert tallies["spec Elr.Rot"] == 1
    assert not any("left alone" in name or "records may be lost" in name for name in tallies)
    assert not any(tie.stopped for tie in run.ties if set(tie.compared()) & set(MODULES))


def test_a_restored_replica_may_lead_while_the_others_are_down_and_then_gives_way():
    run = restored(LATER_MS)
    run.all()

    tallies = run.world.tallies
    for module in ("RestoredReplica", "Controller", "Elr"):
        assert tallies[f"spec {module}.GiveWay"]
    assert tallies["spec partitions judged anew after a loss"]
    assert not any("left alone" in name for name in tallies)


def test_a_comparison_that_ignores_committed_records_is_found(monkeypatch):
    monkeypatch.setattr(comparison, "lacking_committed", lambda logs, unclean_epoch: [])

    with pytest.raises(Violation, match="after Compare: elr is"):
        restored(TOGETHER_MS).all()


def test_a_comparison_that_drops_a_complete_replica_is_found(monkeypatch):
    monkeypatch.setattr(comparison, "lacking_committed", lambda logs, unclean_epoch: [1, 2])

    with pytest.raises(Violation, match="after Compare"):
        restored(TOGETHER_MS).all()
