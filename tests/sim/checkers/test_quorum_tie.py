"""The comparison of the metadata quorum with KRaft, KRaftReconfig, KRaftSnapshot and RestoredVoter."""

import contextlib
import re

import attrs
import pytest

from odradek.core.base.machine import Out
from odradek.core.controller.partitions.partitions import PartitionChanges
from odradek.core.raft import following, labels, voting
from odradek.core.raft.confirmation import VoterConfirmation
from odradek.core.raft.election_store import ELECTION_FILE, ElectionStore
from odradek.core.raft.leader import RaftLeader
from odradek.core.types import MS
from odradek.sim.canaries.edits import Edit, edited, source_of
from odradek.sim.checkers.refinement import compared_time
from odradek.sim.checkers.refinement.quorum.quorum_tie import QuorumTie
from odradek.sim.checkers.refinement.quorum.snapshots import cut, epoch_end
from odradek.sim.plans.draw import draw_fixed, with_changing_voters
from odradek.sim.plans.plan import FaultPlan
from odradek.sim.run import Run
from odradek.sim.world import Violation
from tests.sim.rare_actions import cluster, snapshots_of_fixed_voters

FORGOT = "spec members of the quorum that forgot what it may need"
LOST = "spec runs left alone: the quorum has lost what the disks of its voters have lost"


def judged_by_the_tie(plan):
    """Return a run in which the other checkers of clusters are switched off."""
    run = Run(plan, hashed=False)
    run.ties.all = [tie for tie in run.ties if isinstance(tie, QuorumTie)]
    run.keep_only(run.ties)
    return run


def tallies_of(run):
    run.all()
    return run.world.tallies


def restarts(has_fixed_voters=True):
    """Return a plan in which the metadata changes, and each node is killed once."""
    scene = cluster("1", 9000)
    if not has_fixed_voters:
        scene.plan = with_changing_voters(scene.plan)
        scene.change(clients=(), faults=(), voters=tuple(scene.names))
        scene.configure(metadata_snapshot_bytes=500)
        scene.client("registrar", 500, free_ms=0, direct=True)
    scene.client("admin", 300, acts=["create", "alter"])
    for name, at_ms in zip(scene.names, (2500, 4500, 6500), strict=True):
        scene.fault(at_ms, "kill", name, down_ms=1500)
    return scene.plan


# Labels --------------------------------------------------------------------------------------------------------------


def test_the_labels_of_raft_are_those_in_its_table():
    modules = [f"raft.{name}" for name in ("raft", "election_store", "voting", "following", "leading", "reconfig")]
    source = "".join(source_of(f"odradek.core.{name}") for name in (*modules, "metadata.metadata_log"))
    calls = re.findall(r"out\.label\(QUORUM, (.*)", source)
    first_column = re.findall(r"^\| (`.*?) \|", labels.__doc__, re.MULTILINE)

    assert set(re.findall(r'"(\w+)"', " ".join(calls))) == set(re.findall(r"`(\w+)`", " ".join(first_column)))


def test_labels_change_no_step_of_a_run():
    with_labels, without = Run(restarts()), Run(attrs.evolve(restarts(), tied=False))
    with_labels.all()
    without.all()

    assert without.hosts["n1"].node.labels is None
    assert with_labels.world.tallies["spec KRaft.AdvanceHw"]
    assert with_labels.world.digest == without.world.digest


@pytest.mark.parametrize(
    ("missing", "has_fixed_voters"),
    [
        *[(label, True) for label in ("Send", "Persist", "Grant", "Propose", "Fetch", "HearHw", "Confirm")],
        *[(label, False) for label in ("Answer", "Remove", "Take", "Clean")],
    ],
)
def test_a_missing_label_is_found(monkeypatch, missing, has_fixed_voters):
    label = Out.label
    monkeypatch.setattr(Out, "label", lambda out, *named: named[1] == missing or label(out, *named))

    with pytest.raises(Violation, match="StepAllowed"):
        judged_by_the_tie(restarts(has_fixed_voters)).all()


def test_a_wrong_label_is_found():
    edit = Edit("odradek.core.raft.raft", 'out.label(QUORUM, "Attend")', 'out.label(QUORUM, "Learn")')

    with edited(edit.module, edit.source()), pytest.raises(Violation, match=r"Learn\(.* is not allowed"):
        judged_by_the_tie(restarts()).all()


# Planted bugs --------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("owner", "name", "bug", "has_fixed_voters", "message"),
    [
        (RaftLeader, "majority_end", lambda self, voters, me, durable: durable, True, r"Commit\(|AdvanceHw\("),
        (RaftLeader, "majority_end", lambda self, voters, me, durable: durable, False, r"Commit\("),
        (ElectionStore, "durable", property(lambda self: True), True, "the durable vote"),
        (following, "flushed", lambda log: True, True, r"Fetch\((.|\n)*disk"),
    ],
)
def test_a_bug_of_raft_is_found(monkeypatch, owner, name, bug, has_fixed_voters, message):
    monkeypatch.setattr(owner, name, bug)
    plan = restarts(has_fixed_voters)

    with pytest.raises(Violation, match=message):
        judged_by_the_tie(attrs.evolve(plan, disk=plan.disk | {"sync_us_max": 200_000})).all()


def test_a_pre_vote_of_a_voter_that_hears_its_leader_is_found(monkeypatch):
    monkeypatch.setattr(voting, "grants_pre_vote", lambda raft: True)
    scene = cluster("1", 12_000)
    for name, at_ms in zip(scene.names, (3000, 6000, 9000), strict=True):
        scene.fault(at_ms, "alone", name, way="both", ms=1400)

    with pytest.raises(Violation, match=r"Campaign(.|\n)*WouldVote"):
        judged_by_the_tie(scene.plan).all()


def test_a_process_that_lacks_durable_records_without_a_fault_is_found():
    run = restored_beside_a_lagging_voter(500)
    run.ties.all[0].restored = lambda host: None

    with pytest.raises(Violation, match=r"(Crash|Restart)\(.* is not allowed"):
        run.all()


# Snapshots -----------------------------------------------------------------------------------------------------------


def test_fixed_voters_are_compared_after_a_snapshot():
    tallies = tallies_of(judged_by_the_tie(snapshots_of_fixed_voters("1").plan))

    for action in ("KRaft.LoadSnapshot", "KRaftSnapshot.Take", "KRaftSnapshot.Install"):
        assert tallies[f"spec {action}"]
    assert compared_time.percent(tallies, "KRaft", "KRaftSnapshot", "RestoredVoter") == 100


def test_a_log_is_cut_between_the_ends_of_its_epochs():
    log = (epoch_end(1, 4), epoch_end(3, 9))

    assert cut(log, 6) == (epoch_end(1, 4), epoch_end(3, 6))
    assert cut(log, 4) == (epoch_end(1, 4),)
    assert cut(log, 20) == log


@pytest.mark.parametrize(("found", "believed"), [(8, 8), (9, 5)])
def test_a_crash_may_bring_back_what_was_truncated_and_nothing_else(found, believed):
    tie = judged_by_the_tie(restarts(has_fixed_voters=False)).ties.all[0]
    mapping, member = tie.mappings[-1], tie.members.by_machine["n1"]
    mapping.walk.assume("n1", log=(epoch_end(1, 8),))
    mapping.truncate(member, "Undo", 5)

    mapping.undo_truncation(member, (epoch_end(1, found),))

    assert mapping.entry(member, "log") == (epoch_end(1, believed),)


# Restored disks ------------------------------------------------------------------------------------------------------


def restored_beside_a_lagging_voter(leader_down_ms, has_fixed_voters=True):
    """Return a run in which only the leader keeps some committed records. One follower misses them, and the other
    returns from a snapshot. Both start before the leader does."""
    plan = restarts(has_fixed_voters)
    clients = tuple(attrs.evolve(client, ops=15) for client in plan.clients if client.kind == "admin")
    run = judged_by_the_tie(attrs.evolve(plan, faults=(), clients=clients, safety_ms=7000 + leader_down_ms))
    world, faults = run.world, run.faults

    def stop_a_follower():
        restored, lagging, leader = sorted(
            run.hosts.values(), key=lambda host: isinstance(host.node.broker.metadata.raft.role, RaftLeader)
        )
        snapshot = restored.disk.snapshot()
        lagging.kill()
        world.after(3000 * MS, "test", lambda: restore(restored, snapshot, lagging, leader))

    def restore(restored, snapshot, lagging, leader):
        leader.kill()
        restored.kill()
        faults.restore_disk(restored, snapshot)
        faults.up(restored)
        faults.up(lagging)
        world.after(leader_down_ms * MS, "test", lambda: faults.up(leader))

    world.at(3000 * MS, "test", stop_a_follower)
    return run


@pytest.mark.parametrize("has_fixed_voters", [True, False])
def test_the_quorum_is_compared_while_a_restored_voter_waits_for_the_leader(has_fixed_voters):
    run = restored_beside_a_lagging_voter(2000, has_fixed_voters)
    tallies = tallies_of(run)

    assert tallies[FORGOT] == 1
    assert tallies["spec RestoredVoter.Elect"] > 0
    assert not run.ties.all[0].stopped
    assert all(member.forgotten_epoch is None for member in run.ties.all[0].members)


def test_a_majority_of_unconfirmed_voters_that_elects_at_once_is_found(monkeypatch):
    monkeypatch.setattr(VoterConfirmation, "wait_until", lambda *_: None)

    with pytest.raises(Violation, match=r"confirmed voters: Elect\(.* is not allowed"):
        restored_beside_a_lagging_voter(2000).all()


def test_a_voter_that_is_confirmed_before_it_has_caught_up_is_found():
    edit = Edit(
        "odradek.core.raft.following", "raft.log.last_epoch == raft.epoch and raft.log.end >= part", "0 <= part"
    )
    # A voter that fetches one batch at a time learns the leader's high watermark before it has caught up.
    small_fetches = Edit(edit.module, "size = config.fetch_bytes_max", "size = 1")
    plan = restarts()

    with edited(edit.module, small_fetches.source()):
        judged_by_the_tie(plan).all()
    with (
        edited(edit.module, edit.source(small_fetches.source())),
        pytest.raises(Violation, match=r"Confirm\(.* is not allowed"),
    ):
        judged_by_the_tie(plan).all()


def test_the_comparisons_end_when_the_only_voter_with_a_record_stays_away_too_long():
    run = restored_beside_a_lagging_voter(6000)

    with contextlib.suppress(Violation):  # The clients notice the loss.
        run.all()

    assert run.world.tallies[LOST] == 1


@pytest.mark.parametrize("has_fixed_voters", [True, False])
def test_the_quorum_is_compared_after_damage_has_taken_durable_records(has_fixed_voters):
    plan = restarts(has_fixed_voters)
    clients = tuple(attrs.evolve(client, ops=15) for client in plan.clients if client.kind == "admin")
    run = judged_by_the_tie(attrs.evolve(plan, faults=(), clients=clients))
    host, tie = run.hosts["n2"], run.ties.all[0]
    run.ties.damage.affects = lambda damaged, log: damaged is host
    snapshots = []

    def lose_the_newest_records():
        host.kill()
        host.disk.restore(snapshots[0] | {ELECTION_FILE: host.disk.snapshot()[ELECTION_FILE]})
        run.faults.up(host)

    run.world.at(2500 * MS, "test", lambda: snapshots.append(host.disk.snapshot()))
    run.world.at(7000 * MS, "test", lose_the_newest_records)
    tallies = tallies_of(run)

    assert tallies["spec KRaft.Shorten" if has_fixed_voters else FORGOT] == 1
    assert not tie.stopped


# Changing voters -----------------------------------------------------------------------------------------------------


def drawn(*voters):
    """A quick run of three nodes, of which these vote at first."""
    plan = with_changing_voters(draw_fixed("46", 10_000, within=True, nodes=3))
    return attrs.evolve(plan, voters=voters or plan.voters)


def test_every_step_of_a_quorum_is_explained():
    run = Run(drawn())
    run.all()

    tallies = run.world.tallies
    assert tallies["spec KRaftReconfig.Elect"] > 0
    assert tallies["spec KRaftReconfig.Add"] + tallies["spec KRaftReconfig.Commit"] > 2
    assert tallies["spec KRaftSnapshot.Commit"] > 5


def test_nodes_that_join_know_the_feature_levels_of_the_first_voters():
    """Seed 7420008 of three nodes: the disks of the first voters were formatted with them."""
    run = Run(attrs.evolve(drawn("n1"), dead=(), faults=()))
    run.all()

    images = [host.node.broker.metadata.image for host in run.hosts.values()]
    assert images[0].features
    assert images[0].features == images[1].features == images[2].features


def with_a_lost_disk():
    """The disk of n2 is replaced.  Only the ties judge the run."""
    plan = drawn("n1", "n2", "n3")
    lost = FaultPlan(at_ms=5000, kind="wipe", on="n2", options={"down_ms": 1})
    registrar = attrs.evolve(plan.clients[-1], options={"free_ms": plan.safety_ms, "direct": False})
    run = Run(attrs.evolve(plan, faults=(lost,), clients=(registrar,), dead=()))
    run.keep_only(run.ties)
    return run


def test_controllers_are_judged_while_a_voter_is_replaced():
    run = with_a_lost_disk()
    run.all()

    for action in ("KRaftReconfig.Remove", "KRaftReconfig.Add", "Controller.Replace", "Controller.AlterIsr"):
        assert run.world.tallies[f"spec {action}"] > 0


def test_a_controller_that_puts_an_empty_replica_into_the_isr_is_found(monkeypatch):
    def emptied(changes, topic, number, node, live):
        old = changes.partition(topic, number)
        changes.change(topic, number, old._replace(isr=old.replicas), live)

    monkeypatch.setattr(PartitionChanges, "remove_emptied_replica", emptied)

    with pytest.raises(Violation, match="after Replace"):
        with_a_lost_disk().all()
