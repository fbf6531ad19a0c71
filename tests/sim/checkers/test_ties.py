"""The comparison with the specifications goes on through faults of disks and acts of an operator."""

import attrs
import pytest

from odradek.core.controller.partitions import partitions
from odradek.core.offline import new_era
from odradek.core.raft.leader import RaftLeader
from odradek.core.replica.follower import Follower
from odradek.core.types import MS
from odradek.sim.canaries.scene_builder import Scene
from odradek.sim.canaries.scenes import DATA
from odradek.sim.canaries.tiering import EAGER, TIERED
from odradek.sim.checkers.refinement import compared_time
from odradek.sim.checkers.refinement.transactions import Transactions
from odradek.sim.plans.draw import draw_plan
from odradek.sim.run import Run
from odradek.sim.workloads import operator, trash
from odradek.sim.workloads.table import extended
from odradek.sim.world import Violation

CLUSTER = ("Controller", "Elr", "KRaft", "PartitionReplication", compared_time.LOSS_RULES)


def writing(nodes=3, ms=7000, **topic):
    scene = Scene("1", nodes, ms, topic=topic)
    scene.change(tied=True)
    scene.client("plain", 200)
    return scene


def judged_by_ties(scene):
    """Return a run in which the other checkers of clusters are switched off."""
    run = Run(scene.plan, hashed=False)
    run.keep_only(run.ties)
    return run


def tallies_of(scene):
    run = Run(scene.plan, hashed=False)
    run.all()
    return run.world.tallies


def wiped():
    scene = writing()
    scene.fault(3000, "wipe", "n2", down_ms=100)
    return scene


def damaged(nodes=3, **topic):
    scene = writing(nodes, **topic)
    scene.fault(3000, "flip_rest", files=DATA)
    scene.fault(3001, "kill")
    return scene


def test_a_cluster_is_compared_all_the_time_although_a_disk_is_replaced():
    tallies = tallies_of(wiped())

    for action in ("KRaft.Wipe", "PartitionReplication.Wipe", "Controller.Replace", "Elr.Replace"):
        assert tallies[f"spec {action}"] == 1
    assert compared_time.percent(tallies, *CLUSTER) == 100


def commits_alone(monkeypatch):
    monkeypatch.setattr(RaftLeader, "majority_end", lambda self, voters, me, durable: durable)


def acknowledges_before_the_sync(monkeypatch):
    def position(self, now):
        return self._build_position(self.log.end, 0, self.log.latest_epoch, 1000)

    monkeypatch.setattr(Follower, "position", position)


def ignores_the_new_disk(monkeypatch):
    monkeypatch.setattr(partitions.PartitionChanges, "remove_emptied_replica", lambda *_: None)


@pytest.mark.parametrize(
    ("plant", "message"),
    [
        (commits_alone, "confirmed voters: Commit"),
        (acknowledges_before_the_sync, "firm-0: Fetch"),
        (ignores_the_new_disk, "firm-0: after Replace"),
    ],
)
def test_a_bug_that_begins_after_a_wipe_is_found(monkeypatch, plant, message):
    run = judged_by_ties(wiped())
    run.faults.wiped.append(lambda host: plant(monkeypatch))

    with pytest.raises(Violation, match=message):
        run.all()


def tiered():
    """Return a scene in which records leave the disks at once. One node then loses its disk, and another restarts."""
    scene = writing(ms=9000, **TIERED, **{"segment.bytes": "1024"})
    scene.change(workloads=("tiering",))
    scene.configure(EAGER | {"remote.storage.url": "file:///bucket"})
    scene.fault(4500, "wipe", "n2", down_ms=100)
    scene.fault(6500, "kill", "n3")
    return scene


def test_a_tiered_partition_is_compared_after_records_have_left_the_disks():
    tallies = tallies_of(tiered())

    for action in ("SkipUploaded", "TrustUploaded"):
        assert tallies[f"spec PartitionReplication.{action}"]
    assert compared_time.percent(tallies, *CLUSTER) == 100


def test_a_bug_that_begins_after_records_have_left_the_disks_is_found(monkeypatch):
    run = judged_by_ties(tiered())
    run.faults.wiped.append(lambda host: acknowledges_before_the_sync(monkeypatch))

    with pytest.raises(Violation, match="firm-0: Fetch"):
        run.all()


def test_a_damaged_replica_is_compared_while_it_is_copied_again():
    tallies = tallies_of(damaged())

    for action in ("Damage", "ReportDamage", "Recopy"):
        assert tallies[f"spec PartitionReplication.{action}"]
    assert compared_time.percent(tallies, *CLUSTER) == 100


def test_a_damaged_log_that_is_emptied_while_it_is_eligible_is_found(monkeypatch):
    monkeypatch.setattr(Follower, "is_ready_to_recopy", lambda self, now: bool(self.log.quarantined))
    scene = damaged(**{"min.insync.replicas": "3"})
    monkeypatch.setattr(partitions.PartitionChanges, "remove_damaged_replica", lambda *_: None)

    with pytest.raises(Violation, match=r"Recopy\(1\) is not allowed"):
        judged_by_ties(scene).all()


def test_a_single_node_is_compared_after_damage():
    tallies = tallies_of(damaged(nodes=1))

    assert tallies["spec LogStorage.FindDamage"] == 1
    assert compared_time.percent(tallies, "LogStorage") == 100


def test_a_quarantine_on_a_sound_disk_is_found():
    run = judged_by_ties(damaged(nodes=1))
    run.ties.damage.affects = lambda host, log: False

    with pytest.raises(Violation, match="FindDamage"):
        run.all()


def test_the_time_after_the_end_of_a_comparison_counts_as_not_compared():
    scene = writing(nodes=1, ms=5000)
    scene.fault(1000, "write_back")
    run = Run(scene.plan, hashed=False)
    run.world.at(2000 * MS, "test", lambda: run.ties.abandon("a test"))

    run.all()

    assert 15 < compared_time.percent(run.world.tallies, "LogStorage") < 30
    assert compared_time.report(run.world.tallies)[-1].endswith("%  LogStorage")


def test_the_repair_of_one_partition_leaves_the_other_transactions_compared():
    scene = writing(nodes=1, ms=5000)
    scene.fault(1000, "write_back")
    run = Run(extended(scene.plan, ("transactions",)), hashed=False)
    tie = next(tie for tie in run.ties if isinstance(tie, Transactions))

    def repair():
        log = next(log for log, partition in tie.partitions.items() if partition == ("txn-in", 0))
        tie.repaired(run.faults.hosts["n1"], log)

    run.world.at(2000 * MS, "test", repair)
    run.all()

    assert compared_time.percent(run.world.tallies, "TxnCoordinator", "TxnOffsets") == 100
    assert 50 < compared_time.percent(run.world.tallies, "TxnPartition") < 100


def incident(name):
    """Return a scene in which a careful operator handles one incident."""
    scene = writing(ms=12_000)
    scene.client(operator.KIND, 100, ops=1, start_ms=3000, incidents=[[name, True]])
    scene.change(beyond=True, short_ending=True, workloads=("operator",))
    scene.fault(2000, "write_back")
    scene.plan = extended(scene.plan, tuple(operator.others(scene.plan, set())))
    return scene


def test_a_cluster_is_compared_through_the_recovery_of_its_quorum():
    tallies = tallies_of(incident("quorum"))

    for module in ("Controller", "KRaftReconfig", "KRaftSnapshot"):
        assert tallies[f"spec {module}.RecoverQuorum"]
    assert tallies["spec KRaftReconfig.Add"]
    assert compared_time.percent(tallies, "Controller", "KRaftReconfig", "PartitionReplication") == 100


def test_a_recovery_that_keeps_the_leaders_of_the_lost_quorum_is_found(monkeypatch):
    monkeypatch.setattr(new_era, "_without_leader", lambda partition: partition)

    with pytest.raises(Violation, match="after RecoverQuorum"):
        tallies_of(incident("quorum"))


def test_a_cluster_is_compared_through_an_unclean_election():
    tallies = tallies_of(incident("replicas"))

    assert tallies["spec Controller.ElectUnclean"]
    assert tallies["spec partitions judged anew after a loss"]
    assert compared_time.percent(tallies, "Controller", "Elr", "PartitionReplication") == 100


def test_a_wrong_decision_about_a_restored_topic_is_found(monkeypatch):
    scene = Scene("1", 3, 24_000)
    scene.plan = draw_plan("1", 24_000, within=True, nodes=3, workloads=("trash", "fast-ending"))
    undeleter = next(client for client in scene.plan.clients if client.kind == trash.KIND)
    scene.change(tied=True, faults=(), clients=(attrs.evolve(undeleter, ops=1, gap_ms=50, start_ms=3000),))
    scene.fault(20_000, "kill", "n2")
    run = Run(scene.plan, hashed=False)
    leave = partitions.PartitionChanges.remove_from_isr

    def stays_in_the_isr(self, topic, *args, **options):
        if topic.name != trash.TOPIC.name or not run.world.tallies.get(trash.RESTORED):
            leave(self, topic, *args, **options)

    monkeypatch.setattr(partitions.PartitionChanges, "remove_from_isr", stays_in_the_isr)

    with pytest.raises(Violation, match=f"{trash.TOPIC.name}-.: after (Fence|Register|Return)"):
        run.all()
