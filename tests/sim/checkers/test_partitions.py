"""The comparison of the replicas of a partition with PartitionReplication: the labels of each step must be allowed
actions, they must lead to the observed state, and that state must satisfy the invariants."""

from contextlib import nullcontext

import attrs
import pytest

from odradek.core.base.machine import Label
from odradek.core.replica import leader
from odradek.core.replica.followers import Followers
from odradek.core.replica.labels import REMOVE, SEND_FETCH, LogOffsets
from odradek.core.replica.leader import Leader
from odradek.core.wire.fetch import FetchPartition
from odradek.sim.canaries.scene_builder import Scene
from odradek.sim.checkers.model import PartitionKnowledge
from odradek.sim.checkers.refinement.copies import BATCHES_KEPT, BATCHES_MAX, record
from odradek.sim.checkers.refinement.partitions import Metadata, PartitionWalk, module
from odradek.sim.checkers.refinement.replicas import ABSENT, NO_LEADER, DiskFault, known_metadata
from odradek.sim.plans.draw import draw_plan
from odradek.sim.run import Run, perform
from odradek.sim.world import Violation

NODES = (1, 2, 3)
BROKER_EPOCH = 7


def batches(count, epoch=0, first=0):
    """Return batches of one record each, so that offsets and numbers of batches are equal."""
    return [record(epoch, f"{offset}-{offset + 1} crc") for offset in range(first, count)]


def log(values, durable=None):
    """Return the fields of a replica's state for a log, which by default is all durable."""
    return {"batches": values, "length": len(values), "durable": len(values) if durable is None else durable}


class Cluster:
    """Three replicas without nodes. Node 1 leads epoch 0, and all are in sync."""

    def __init__(self, sync=True, min_isr=2):
        self.knowledge = PartitionKnowledge(True, True, False)
        self.tallies = []
        self.log_start = 0
        self.broker_epochs = dict.fromkeys(NODES, BROKER_EPOCH)
        self.ctl = known_metadata(1, 0, NODES)
        spec = module(frozenset(NODES), sync, min_isr)
        self.walk = PartitionWalk("t-0", spec, self._metadata(), self.knowledge, self.tallies.append)
        self.walk.history.decided = {0: self.ctl}
        for node in NODES:
            self.learns(node)
        self.tallies.clear()

    def _metadata(self, elr=()):
        return Metadata(self.ctl, tuple(self.broker_epochs.values()), frozenset(), self.ctl["isr"].union(elr))

    def state(self, node):
        return self.walk.replicas[node].state

    def decides(self, leader, isr, elr=(), absent=()):
        """Let the controller change the partition."""
        epoch = self.ctl["epoch"] + (leader != self.ctl["leader"])
        self.ctl = known_metadata(leader, epoch, isr, self.ctl["pepoch"] + 1)
        self.walk.history.decided[self.ctl["pepoch"]] = self.ctl
        self.walk.observe(self._metadata(elr), lambda: absent)

    def steps(self, node, *labels, **changes):
        """Let a replica report these labels, each an action with its witnesses, and show these changes."""
        before = self.state(node)
        state = before._replace(phase="up", broker_epoch=self.broker_epochs[node], **changes)
        copied = self.walk.replicas[node].copy.batches
        copied.values, copied.ends = list(state.batches), list(range(1, len(state.batches) + 1))

        def offsets(of):
            return LogOffsets(self.log_start, of.durable, of.length, of.length)

        reported = [
            Label("t-0", action, (offsets(before if action == "Diverge" else state), *witnesses))
            for action, *witnesses in labels
        ]
        self.walk.step(node, reported, state, offsets(state))

    def learns(self, node, **changes):
        """Let a replica apply the controller's last decision."""
        ctl, before = self.ctl, self.state(node)
        if ctl["epoch"] != before.seen["epoch"] or self.walk.replicas[node].crashes:
            changes = {"fetches": {}, "epoch_start": 0} | changes
            if ctl["leader"] == node:
                changes["epoch_start"] = changes.get("length", before.length)
        action = "LearnLeader" if ctl["leader"] == node else "LearnFollower"
        seen = ctl if ctl["leader"] == node else known_metadata(ctl["leader"], ctl["epoch"])
        label = (action, ctl["pepoch"], changes.get("high_watermark", before.high_watermark))
        self.steps(node, label, seen=seen, proposed_isr=frozenset(), **changes)

    def sends_fetch(self, node):
        """Let a follower send its position, and return that."""
        state = self.state(node)
        position = FetchPartition(current_leader_epoch=state.seen["epoch"], fetch_offset=state.length)
        self.steps(node, (SEND_FETCH, position))
        return position

    def counts(self, follower, position, broker_epoch=None):
        """Let the leader count a fetch."""
        node, broker_epoch = self.ctl["leader"], broker_epoch or self.broker_epochs[follower]
        fetches = self.state(node).fetches | {follower: (position.fetch_offset, broker_epoch)}
        self.steps(node, ("Fetch", follower, broker_epoch, position), fetches=fetches)

    def fetches(self, node):
        self.counts(node, self.sends_fetch(node))

    def copies(self, node, count=None, durable=None):
        """Let a follower apply a response with the leader's batches and high watermark."""
        source = self.state(self.ctl["leader"])
        copied = source.batches[:count]
        label = ("Answer", self.state(node).length, source.high_watermark)
        self.steps(node, label, high_watermark=min(source.high_watermark, len(copied)), **log(copied, durable))

    def commits(self, count):
        self.steps(self.ctl["leader"], ("AdvanceHw", count), high_watermark=count)

    def replicates(self, count):
        """Let all replicas have `count` batches, and node 1 know that."""
        self.steps(1, **log(batches(count)))
        for node in (2, 3):
            self.copies(node)
            self.fetches(node)

    def acknowledges(self, count):
        self.knowledge.acked[count - 1] = "text"
        self.walk.observe(self.walk.metadata)

    def crashes(self, node, is_power_cut=True):
        self.walk.replicas[node].process_ended(is_power_cut)
        if is_power_cut and not self.walk.walk.spec.config.constants["Sync"]:
            self.walk.suspect(node)
        self.broker_epochs[node] += 1

    def took(self):
        """Return the actions since the last call."""
        actions = [tally.partition(".")[2] for tally in self.tallies]
        self.tallies.clear()
        return actions


@pytest.fixture
def cluster():
    return Cluster()


def with_two_acknowledged(sync):
    cluster = Cluster(sync)
    cluster.replicates(2)
    cluster.commits(2)
    cluster.acknowledges(2)
    return cluster


# Whole nodes ---------------------------------------------------------------------------------------------------------


def writing():
    scene = Scene("1", 3, 4000)
    scene.change(tied=True, short_ending=True)
    scene.client("plain", 200)
    scene.fault(2500, "kill")
    return scene.plan


def test_a_cluster_is_judged_at_its_steps():
    tallies = perform(writing(), hashed=False).tallies

    assert tallies["spec PartitionReplication states"] > 50
    for action in ("Fetch", "Answer", "AdvanceHw", "LearnLeader", "LearnFollower", "Tell", "Crash", "ProposeIsr"):
        assert tallies[f"spec PartitionReplication.{action}"]


def test_labels_change_no_step_of_a_run():
    labelled, unlabelled = (perform(attrs.evolve(writing(), tied=tied)) for tied in (True, False))

    assert (labelled.steps, labelled.digest) == (unlabelled.steps, unlabelled.digest)


@pytest.mark.parametrize("action", ["AdvanceHw", "Fetch", "ProposeIsr", "LearnLeader"])
def test_a_missing_label_is_found(monkeypatch, action):
    report = leader.label
    monkeypatch.setattr(leader, "label", lambda log, out, name, *rest: name == action or report(log, out, name, *rest))

    assert perform(writing(), hashed=False).rule == "StepAllowed"


@pytest.mark.parametrize(
    ("seed", "bug"),
    [
        (
            "7",
            (Followers, "limit_high_watermark", lambda self, high_watermark: high_watermark),
        ),  # It waits for no follower.
        ("6", (Leader, "_check_min_isr", lambda self, out: None)),  # It commits while too few are in sync.
    ],
)
def test_a_leader_that_commits_too_early_is_found(monkeypatch, seed, bug):
    monkeypatch.setattr(*bug)

    with pytest.raises(Violation, match=r"AdvanceHw\(\d, \d+\) is not|QuorumSuperset|NoLossBelowMinIsrFailures"):
        Run(draw_plan(seed, 20_000, nodes=3)).all()


# Records -------------------------------------------------------------------------------------------------------------


def test_a_record_goes_from_the_leader_to_a_client_by_actions(cluster):
    cluster.steps(1, **log(batches(1)))
    assert cluster.took() == ["Produce", "Flush"]

    cluster.copies(2, durable=0)
    cluster.steps(2, durable=1)
    cluster.fetches(2)
    assert cluster.took() == ["Answer", "Flush", "Fetch"]

    cluster.copies(3)
    cluster.fetches(3)
    cluster.commits(1)
    cluster.acknowledges(1)
    assert cluster.took() == ["Answer", "Flush", "Fetch", "AdvanceHw", "Tell"]


def test_a_fetch_promises_what_was_durable_when_it_was_sent(cluster):
    cluster.steps(1, **log(batches(1)))
    cluster.copies(2, durable=0)
    position = cluster.sends_fetch(2)
    cluster.steps(2, durable=1)

    with pytest.raises(Violation, match=r"Fetch\(2, 1\) is not allowed(.|\n)*Promised\(f\) = Len\(log\[f\]\)"):
        cluster.counts(2, position)


def test_a_fetch_counts_after_its_sender_has_moved_on(cluster):
    cluster.steps(1, **log(batches(2)))
    cluster.copies(2, count=1)
    position = cluster.sends_fetch(2)
    cluster.copies(2, durable=1)

    cluster.counts(2, position)

    assert cluster.took()[-1] == "Fetch"


def test_a_fetch_that_no_follower_has_sent_is_found(cluster):
    with pytest.raises(Violation, match="fetch from offset 0 in broker epoch 7, which node 3 has not sent"):
        cluster.counts(3, FetchPartition(current_leader_epoch=0, fetch_offset=0))


def test_a_fetch_with_a_former_broker_epoch_is_found(cluster):
    cluster.walk.recovered_end = cluster.broker_epochs[2] = 100
    cluster.steps(2)
    cluster.steps(1, **log(batches(1)))
    cluster.copies(2)

    with pytest.raises(Violation, match="in broker epoch 7, which node 2 has not sent"):
        cluster.counts(2, cluster.sends_fetch(2), BROKER_EPOCH)


def test_a_fetch_session_repeats_its_position_in_a_new_broker_epoch(cluster):
    position = cluster.sends_fetch(2)
    cluster.walk.recovered_end = cluster.broker_epochs[2] = 100
    cluster.steps(2)

    cluster.counts(2, position)

    assert cluster.took() == ["Fetch"]


def test_a_follower_has_the_batches_of_its_leader(cluster):
    cluster.steps(1, **log(batches(2)))

    with pytest.raises(Violation, match=r"2 after its step: log is .*, the specification says"):
        cluster.steps(2, ("Answer", 0, 0), **log(batches(1, epoch=3)))


def test_a_follower_knows_no_more_as_committed_than_its_leader(cluster):
    cluster.replicates(1)

    with pytest.raises(Violation, match="2 after its step: hw is 1, the specification says 0"):
        cluster.steps(2, ("Answer", 1, 1), high_watermark=1)


def test_a_response_counts_after_its_leader_was_replaced(cluster):
    cluster.replicates(1)
    cluster.commits(1)
    cluster.decides(2, NODES)
    cluster.learns(1)

    cluster.steps(3, ("Answer", 1, 1), high_watermark=1)

    assert cluster.took()[-1] == "Answer"


def test_a_response_of_a_node_that_has_not_led_is_found(cluster):
    cluster.decides(2, NODES)
    cluster.learns(3)

    with pytest.raises(Violation, match="a response of node 2, which has not led its epoch"):
        cluster.steps(3, ("Answer", 0, 0), **log(batches(1)))


@pytest.mark.parametrize("kept", [2, 1])
def test_a_follower_truncates_its_log_where_the_logs_diverge(cluster, kept):
    cluster.replicates(2)
    cluster.steps(1, **log(batches(3)))
    cluster.decides(2, NODES)
    cluster.learns(2)
    cluster.learns(1)

    with nullcontext() if kept == 2 else pytest.raises(Violation, match="StepAllowed"):
        cluster.steps(1, ("Diverge", kept), **log(batches(kept)))


@pytest.mark.parametrize("durable", [1, 2])
def test_a_full_disk_undoes_only_what_a_follower_has_not_promised(cluster, durable):
    cluster.steps(1, **log(batches(2)))
    cluster.copies(2, durable=durable)

    with nullcontext() if durable == 1 else pytest.raises(Violation, match=r"GiveUp\(2, 1\) is not allowed"):
        cluster.steps(2, **log(batches(1)))


def test_what_clients_have_received_must_be_committed(cluster):
    cluster.steps(1, **log(batches(2)))

    with pytest.raises(Violation, match="received records below 2, but 0 is committed"):
        cluster.acknowledges(2)


# The ISR and the roles -----------------------------------------------------------------------------------------------


@pytest.fixture
def without_node_3(cluster):
    cluster.decides(1, (1, 2))
    cluster.learns(1)
    cluster.steps(1, **log(batches(2)))
    cluster.copies(2)
    cluster.fetches(2)
    cluster.fetches(3)
    return cluster


def test_a_leader_that_proposes_a_follower_without_the_committed_records_is_found(without_node_3):
    without_node_3.commits(2)

    with pytest.raises(Violation, match=r"ProposeIsr\(1, \{1, 2, 3\}\) is not allowed(.|\n)*end >= hw\[l\]"):
        without_node_3.steps(1, ("ProposeIsr", NODES), proposed_isr=frozenset(NODES))


@pytest.mark.parametrize("is_refused", [True, False])
def test_a_leader_waits_for_a_proposed_follower_until_it_is_refused(without_node_3, is_refused):
    without_node_3.steps(1, ("ProposeIsr", NODES), proposed_isr=frozenset(NODES))
    if is_refused:
        without_node_3.steps(1, ("RefuseAlter",), proposed_isr=frozenset())

    with nullcontext() if is_refused else pytest.raises(Violation, match=r"AdvanceHw\(1, 2\) is not allowed"):
        without_node_3.commits(2)


def test_a_leader_may_commit_between_two_decisions_of_one_step_only_as_they_allow(cluster):
    cluster.steps(1, **log(batches(2)))
    cluster.copies(2)
    cluster.fetches(2)
    cluster.decides(1, (1, 2))
    cluster.decides(1, (1,), elr=(2,))
    labels = [("LearnLeader", 1, 0), ("LearnLeader", 2, 0), ("AdvanceHw", 2)]

    with pytest.raises(Violation, match=r"AdvanceHw\(1, 2\) is not allowed"):
        cluster.steps(1, *labels, seen=cluster.ctl, high_watermark=2)


def test_a_role_that_no_controller_has_decided_is_found(cluster):
    with pytest.raises(Violation, match="no controller has decided partition epoch 5"):
        cluster.steps(2, ("LearnLeader", 5, 0))
    with pytest.raises(Violation, match=r"LearnLeader\(2\) is not allowed"):
        cluster.steps(2, ("LearnLeader", 0, 0))


@pytest.mark.parametrize("has_bucket", [True, False])
def test_an_elected_replica_may_wait_only_for_a_bucket(cluster, has_bucket):
    cluster.walk.history.may_wait_for_bucket = has_bucket
    cluster.decides(2, NODES)

    with nullcontext() if has_bucket else pytest.raises(Violation, match=r"LearnFollower\(2\) is not allowed"):
        cluster.steps(2, ("LearnFollower", 1, 0), seen=known_metadata(NO_LEADER, 1))
        cluster.learns(2)
        assert cluster.took() == ["AwaitBucket", "LearnLeader"]


def test_a_fetch_from_the_last_step_of_a_removed_replica_counts(cluster):
    position = FetchPartition(current_leader_epoch=0, fetch_offset=0)
    offsets = LogOffsets(0, 0, 0, 0)
    cluster.walk.remove(3, [Label("t-0", SEND_FETCH, (offsets, position)), Label("t-0", REMOVE, (offsets,))], 7)

    cluster.counts(3, position)

    assert cluster.state(3) is ABSENT


# Crashes and losses --------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(("survived", "is_allowed"), [(3, True), (2, True), (1, False)])
def test_a_crash_leaves_what_was_promised(cluster, survived, is_allowed):
    cluster.steps(1, **log(batches(3), durable=2))
    cluster.crashes(1)
    cluster.decides(2, (2, 3))

    with nullcontext() if is_allowed else pytest.raises(Violation, match=r"Crash\(1, 1\) is not allowed"):
        cluster.learns(1, **log(batches(survived)))


@pytest.mark.parametrize("recalled", [1, 2])
def test_a_new_process_recalls_only_a_high_watermark_that_it_had(cluster, recalled):
    cluster.replicates(2)
    cluster.commits(1)
    cluster.crashes(1)
    cluster.decides(2, (2, 3))

    with nullcontext() if recalled == 1 else pytest.raises(Violation, match="which it never had"):
        cluster.learns(1, high_watermark=recalled)


@pytest.mark.parametrize("log_start", [1, 2])
def test_an_elected_replica_raises_its_high_watermark_only_up_to_the_records_that_it_has_deleted(cluster, log_start):
    cluster.replicates(2)
    cluster.commits(2)
    cluster.walk.history.removed.extend(cluster.walk.replicas[1].copy.batches, 2)
    cluster.decides(2, (2, 3))
    cluster.log_start = log_start

    with nullcontext() if log_start == 2 else pytest.raises(Violation, match="hw is 2, the specification says 1"):
        cluster.learns(2, high_watermark=2)


@pytest.mark.parametrize("is_power_cut", [True, False])
def test_only_a_power_cut_may_bring_back_truncated_batches(cluster, is_power_cut):
    cluster.steps(1, **log(batches(2), durable=0))
    cluster.decides(2, (2, 3))
    cluster.learns(2)
    cluster.steps(2, **log(batches(1, epoch=1)))
    cluster.learns(1)
    cluster.steps(1, ("Diverge", 0), **log([]))
    cluster.copies(1, durable=0)
    cluster.walk.replicas[1].truncated_logs = [batches(2)]
    cluster.crashes(1, is_power_cut)

    with nullcontext() if is_power_cut else pytest.raises(Violation, match="1 after its step: log is"):
        cluster.learns(1, **log(batches(1)))


def test_nothing_may_be_lost_while_an_eligible_replica_has_kept_its_power():
    cluster = with_two_acknowledged(sync=False)
    cluster.crashes(1)
    cluster.decides(2, (2, 3))
    cluster.learns(1, high_watermark=0, **log([]))

    with pytest.raises(Violation) as caught:
        cluster.decides(1, (1,))
    assert caught.value.rule == "CandidateCompleteness"


def after_a_loss(node_3_is_running):
    """Return a cluster in which only node 3 has kept the second acknowledged record, and knows it as committed."""
    cluster = with_two_acknowledged(sync=False)
    cluster.copies(3)
    cluster.decides(1, (1, 2))
    if not node_3_is_running:
        cluster.crashes(3, is_power_cut=False)
    for node in (1, 2):
        cluster.crashes(node)
    cluster.decides(NO_LEADER, ())
    cluster.decides(1, (1, 2))
    for node in (2, 1):
        cluster.learns(node, high_watermark=0, **log(batches(1)))
    return cluster


def test_what_has_survived_a_loss_may_not_be_lost_again():
    cluster = after_a_loss(node_3_is_running=False)
    assert not cluster.walk.losses.are_allowed
    cluster.steps(1, **log(batches(1) + batches(2, epoch=2, first=1)))
    cluster.copies(2)
    cluster.fetches(2)
    cluster.commits(2)
    cluster.knowledge.acked, cluster.knowledge.forgiven = {}, 1
    cluster.acknowledges(2)

    with pytest.raises(Violation) as caught:
        cluster.decides(3, (3,))
    assert caught.value.rule == "CandidateCompleteness"


@pytest.mark.parametrize("node_3_is_running", [True, False])
def test_a_loss_lasts_while_a_running_replica_knows_the_lost_records_as_committed(node_3_is_running):
    cluster = after_a_loss(node_3_is_running)
    cluster.learns(3, high_watermark=2)
    assert cluster.walk.losses.are_allowed

    cluster.steps(3, ("Diverge", 1), high_watermark=1, **log(batches(1)))
    assert not cluster.walk.losses.are_allowed


@pytest.mark.parametrize("unclean_epoch", [-1, 2])
def test_only_an_unclean_election_lets_a_follower_truncate_committed_records(unclean_epoch):
    cluster = after_a_loss(node_3_is_running=True)
    cluster.walk.history.protected_epoch = unclean_epoch
    cluster.learns(3)

    with nullcontext() if unclean_epoch == 2 else pytest.raises(Violation, match="which it knows as committed"):
        cluster.steps(3, ("Diverge", 1), high_watermark=1, **log(batches(1)))


@pytest.mark.parametrize("absent", [(2, 3), (2,), ()])
def test_a_restored_replica_may_lead_only_if_faults_keep_all_others_away(absent):
    cluster = with_two_acknowledged(sync=True)
    for node in NODES:
        cluster.crashes(node)
    cluster.walk.disk_replaced(1, DiskFault.RESTORE)
    cluster.decides(NO_LEADER, (), elr=(1, 2))
    cluster.learns(1, high_watermark=0, **log(batches(1)))
    assert not cluster.walk.losses.are_allowed

    with nullcontext() if absent == (2, 3) else pytest.raises(Violation, match="CandidateCompleteness"):
        cluster.decides(1, (1,), elr=(2,), absent=absent)


# Long logs -----------------------------------------------------------------------------------------------------------


@pytest.fixture
def long(cluster):
    cluster.replicates(BATCHES_MAX + 1)
    cluster.commits(BATCHES_MAX + 1)
    cluster.acknowledges(BATCHES_MAX + 1)
    return cluster


def test_what_all_replicas_have_is_left_out_once_it_is_long(long):
    assert long.walk.history.omitted == BATCHES_MAX + 1 - BATCHES_KEPT
    assert long.walk.walk["hw"] == (BATCHES_KEPT, 0, 0)


def test_a_replica_with_a_new_disk_copies_what_was_left_out(long):
    long.crashes(3)
    long.walk.disk_replaced(3, DiskFault.WIPE)
    long.decides(1, (1, 2))
    long.learns(3, **log([]))
    assert long.walk.history.omitted == 0

    long.copies(3, count=2)
    long.fetches(3)

    assert long.took()[-3:] == ["Answer", "Flush", "Fetch"]
