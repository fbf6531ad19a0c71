"""The ties of a quorum whose voters come and go: each step must be one that KRaftReconfig and KRaftSnapshot allow."""

import attrs
import pytest

from odradek.core.quorum import brokers
from odradek.core.quorum.partitions import PartitionChanges
from odradek.core.raft.leader import RaftLeader
from odradek.sim.checkers.refinement import snapshots
from odradek.sim.checkers.refinement.changing import Changing
from odradek.sim.checkers.refinement.crowd import Replica
from odradek.sim.checkers.refinement.reconfig import Reconfig, Records, Steps, record
from odradek.sim.checkers.refinement.snapshots import SnapshotTie, cut, same_end, stretch
from odradek.sim.plans.draw import draw_fixed, with_changing_voters
from odradek.sim.plans.plan import FaultPlan
from odradek.sim.run import Run
from odradek.sim.world import Violation, World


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


def test_a_leader_that_commits_alone_is_found(monkeypatch):
    monkeypatch.setattr(RaftLeader, "majority_end", lambda self, voters, me, durable: durable)
    run = Run(drawn("n1", "n2", "n3"))
    run.watch.others = [tie for tie in run.ties if isinstance(tie, Changing)]

    with pytest.raises(Violation, match=r"Commit\((.|\n)* is not allowed"):
        run.all()


def with_a_lost_disk():
    """The disk of n2 is replaced.  Only the ties judge the run."""
    plan = drawn("n1", "n2", "n3")
    lost = FaultPlan(at_ms=5000, kind="wipe", on="n2", options={"down_ms": 1})
    registrar = attrs.evolve(plan.clients[-1], options={"free_ms": plan.safety_ms, "direct": False})
    run = Run(attrs.evolve(plan, faults=(lost,), clients=(registrar,), dead=()))
    run.watch.others = [run.ties]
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

    monkeypatch.setattr(PartitionChanges, "emptied", emptied)
    monkeypatch.setattr(brokers, "_having", lambda image, *_: image.partitions())

    with pytest.raises(Violation, match="after Replace"):
        with_a_lost_disk().all()


# Who votes -----------------------------------------------------------------------------------------------------------


@pytest.fixture
def voters():
    """n1 and n2 vote, and n1 was elected in epoch 1; n3 has no vote."""
    crowd = Reconfig(World("voters"), drawn("n1", "n2")).crowd
    crowd.does("n1", "Run", ("n1", 1))
    crowd.does("n2", "Vote", ("n2", "n1"))
    crowd.views["n1"] |= {"polled": frozenset(["n1", "n2"])}
    crowd.does("n1", "Elect", ("n1", frozenset(["n1", "n2"])))
    return crowd


def commits(crowd, count):
    """n2 has the records of n1, and both have them on their disks."""
    crowd.does("n1", "Flush", ("n1", count))
    crowd.does("n2", "Fetch", ("n2", "n1", count))
    crowd.does("n2", "Flush", ("n2", count))
    crowd.does("n1", "Commit", ("n1", count))


def test_a_leader_adds_a_voter_once_it_has_committed_in_its_epoch(voters):
    with pytest.raises(Violation, match=r"Add(.|\n)*EpochAt"):
        voters.does("n1", "Add", ("n1", "n3"))

    commits(voters, 1)
    voters.does("n1", "Add", ("n1", "n3"))

    with pytest.raises(Violation, match=r"Remove(.|\n)*SetAt"):
        voters.does("n1", "Remove", ("n1", "n2"))


def test_a_leader_may_change_the_voters_in_the_step_of_its_first_commit(voters):
    """Seeds 8300140 and 8300243 of three nodes."""
    voters.does("n2", "Fetch", ("n2", "n1", 1))
    voters.does("n2", "Flush", ("n2", 1))
    tie = Reconfig(World("voters"), drawn("n1", "n2"))
    tie.crowd, tie.sent_states.counted = voters, lambda leader: {"n2": voters.views["n2"]}
    log = (*voters.views["n1"]["log"], record(1, frozenset(["n1"])))
    shows = voters.views["n1"] | {"log": log, "disk": 1, "high": 1}

    with pytest.raises(Violation, match=r"Remove(.|\n)*EpochAt"):
        Steps(tie, "n1", shows | {"high": 0}, Records((0, 3), log), False).explain(False)
    Steps(tie, "n1", shows, Records((0, 3), log), False).explain(False)

    assert voters.views["n1"] == shows


def test_what_is_not_on_the_disks_of_a_majority_is_not_committed(voters):
    voters.does("n1", "Flush", ("n1", 1))
    voters.does("n2", "Fetch", ("n2", "n1", 1))

    with pytest.raises(Violation, match=r"Commit(.|\n)*Majority"):
        voters.does("n1", "Commit", ("n1", 1))


def test_who_has_no_vote_does_not_run(voters):
    with pytest.raises(Violation, match=r"Run\(.n3., 2\) is not allowed"):
        voters.does("n3", "Run", ("n3", 2))


def test_a_vote_is_judged_by_the_candidate_as_he_was_when_he_asked(voters):
    before = voters.views["n2"]
    commits(voters, 1)
    voters.does("n2", "Run", ("n2", 2))
    voters.does("n1", "Vote", ("n1", "n2"))

    with pytest.raises(Violation, match=r"Vote(.|\n)*NotBehind"):
        behind = before | {"epoch": 3, "voted": "n2", "polled": frozenset(["n2"])}
        voters.does("n1", "Vote", ("n1", "n2"), {"n2": behind})


def test_a_node_that_shows_something_else_than_its_actions_led_to_is_found(voters):
    with pytest.raises(Violation, match="epoch of n1 is 7, the specification says 1"):
        voters.settle("n1", voters.views["n1"] | {"epoch": 7}, voters.walk.state)


# Snapshots -----------------------------------------------------------------------------------------------------------


@pytest.fixture
def logs():
    """n1 leads epoch 1, and everybody has its five records; two are committed."""
    crowd = SnapshotTie(World("logs"), drawn("n1", "n2", "n3")).crowd
    everyone = frozenset(["n1", "n2", "n3"])
    crowd.does("n1", "Elect", ("n1", 1, everyone, everyone))
    crowd.does("n1", "Write", ("n1", 5))
    crowd.does("n1", "Flush", ("n1", 5))
    for name in ("n2", "n3"):
        crowd.does(name, "Fetch", (name, "n1", 5, 0))
        crowd.does(name, "Flush", (name, 5))
    crowd.does("n1", "Commit", ("n1", 2, everyone))
    return crowd


def test_a_voter_counts_for_a_commit_in_the_step_that_removes_it(logs):
    tie = SnapshotTie(World("logs"), drawn("n1", "n2", "n3"))
    tie.crowd, tie.sent_states.counted = logs, lambda leader: {"n2": logs.views["n2"]}
    shows = logs.views["n1"] | {"log": (stretch(1, 6),), "image": (stretch(1, 5),)}
    left = frozenset(["n1", "n3"])

    with pytest.raises(Violation, match="Commit"):
        snapshots.Steps(tie, "n1", shows, (left, left), False).explain(False)
    snapshots.Steps(tie, "n1", shows, (left | {"n2"}, left), False).explain(False)

    assert logs.views["n1"] == shows


def test_a_snapshot_has_only_what_was_applied(logs):
    logs.does("n1", "Take", ("n1", 2))

    with pytest.raises(Violation, match=r"Take(.|\n)*End\(image\[r\]\)"):
        logs.does("n1", "Take", ("n1", 4))


def test_who_has_missed_what_the_leader_dropped_takes_its_snapshot(logs):
    logs.does("n1", "Take", ("n1", 2))
    logs.does("n1", "Clean", ("n1",))
    logs.views["n3"] |= {"log": (), "disk": 0}

    with pytest.raises(Violation, match=r"Fetch(.|\n)*records"):
        logs.does("n3", "Fetch", ("n3", "n1", 5, 0))

    logs.does("n3", "Download", ("n3", "n1", 2))
    logs.does("n3", "Install", ("n3",))
    assert logs.views["n3"]["start"] == 2


@pytest.mark.parametrize(("found", "believed"), [(8, 8), (9, 5)])
def test_a_crash_may_bring_back_what_was_truncated_and_nothing_else(logs, found, believed):
    others = frozenset(["n2", "n3"])
    logs.does("n1", "Write", ("n1", 8))
    logs.does("n2", "Elect", ("n2", 2, others, others | {"n1"}))
    replica = Replica(logs, "n1")
    replica.does("Diverge", "n2", 5)

    replica.recovers((stretch(1, found),), same_end)

    assert replica.here["log"] == (stretch(1, believed),)


def test_a_log_is_cut_between_the_ends_of_its_epochs():
    log = (stretch(1, 4), stretch(3, 9))

    assert cut(log, 6) == (stretch(1, 4), stretch(3, 6))
    assert cut(log, 4) == (stretch(1, 4),)
    assert cut(log, 20) == log
    assert same_end(log, (stretch(1, 4), stretch(3, 7), stretch(4, 8))) == 7
    assert same_end(log, (stretch(2, 4),)) == 0
