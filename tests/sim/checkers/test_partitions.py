"""The tie between the replicas of a partition and PartitionReplication: every state of a cluster is one in which the
rules of the specification hold, and every step of a replica is the work of its actions."""

import copy
from contextlib import nullcontext

import attrs
import pytest

from odradek.core.replica.followers import Followers
from odradek.core.replica.leader import Leader
from odradek.sim.checkers.model import PartitionKnowledge
from odradek.sim.checkers.refinement.copies import BATCHES_KEPT, BATCHES_MAX, record
from odradek.sim.checkers.refinement.partitions import Committed, PartitionWalk, Terms, control
from odradek.sim.checkers.refinement.replicas import NO_ONE, Shown, seen
from odradek.sim.plans.draw import draw_plan
from odradek.sim.run import Run
from odradek.sim.world import Violation

NODES = (1, 2, 3)
EPOCH = 7
"""Of every broker."""


@attrs.frozen
class State:
    """What the image says of a partition."""

    leader: int = 1
    leader_epoch: int = 0
    isr: tuple[int, ...] = NODES
    partition_epoch: int = 0


class Cluster:
    """Three replicas; node 1 leads.  `tell` makes one of them show something else."""

    def __init__(self, sync=True, min_isr=2):
        self.kept = PartitionKnowledge(True, True, False)
        self.tallies = []
        self.walk = PartitionWalk("t-0", NODES, Terms(sync, min_isr), self.kept, self.tallies.append)
        self.state = State()
        self.reg = (EPOCH,) * 3
        for node in NODES:
            shown = Shown()
            shown.phase, shown.epoch = "up", EPOCH
            shown.seen = seen(1, 0, NODES if node == 1 else ())
            self.walk.roles[node].shown = shown
        self.go()
        self.tallies.clear()

    def go(self, **state):
        self.state = attrs.evolve(self.state, **state)
        self.walk.controls[self.state.partition_epoch] = control(self.state)
        self.walk.go(Committed(control(self.state), self.reg, frozenset(), frozenset(self.state.isr)))

    def shows(self, node, sender=NO_ONE, ctl=None, **shown):
        """One replica shows this from now on; `sender`: of what its node has just taken."""
        role = self.walk.roles[node]
        before, role.shown = role.shown, copy.copy(role.shown)
        role.shown._part = None
        for name, value in shown.items():
            setattr(role.shown, name, value)
        role.log.batches.values = role.shown.batches
        role.log.batches.ends = list(range(1, len(role.shown.batches) + 1))
        views = [self.walk.roles[sender].shown] if sender != NO_ONE else []
        self.walk.moved(node, before, control(ctl or self.state), sender, views)
        self.go()

    def took(self):
        """The actions since this was asked last."""
        actions = [one.partition(".")[2] for one in self.tallies]
        self.tallies.clear()
        return actions


def log(count, epoch=0):
    """So many batches of one record, all of them durable."""
    batches = [record(epoch, f"{number}") for number in range(count)]
    return {"batches": batches, "length": count, "durable": count}


@pytest.fixture
def cluster():
    return Cluster()


def replicate(cluster, count):
    """Everybody has this log, and node 1 knows."""
    cluster.shows(1, **log(count))
    for node in (2, 3):
        cluster.shows(node, sender=1, **log(count))
        cluster.shows(1, sender=node, ends=cluster.walk.roles[1].shown.ends | {node: (count, EPOCH)})


def test_a_cluster_is_judged_at_its_steps():
    plan = draw_plan("7", 10_000, nodes=3)
    run = Run(attrs.evolve(plan, faults=tuple(one for one in plan.faults if one.kind != "wipe")))  # It ends that.
    run.all()

    assert run.world.tallies["spec PartitionReplication states"] > 100
    for action in ("Fetch", "Answer", "AdvanceHw", "LearnLeader", "LearnFollower", "Tell"):
        assert run.world.tallies[f"spec PartitionReplication.{action}"] > 10


@pytest.mark.parametrize(
    ("seed", "bug"),
    [
        ("7", (Followers, "bound", lambda self, high: high)),  # It waits for nobody.
        ("6", (Leader, "_judge", lambda self, out: None)),  # It commits while too few are in sync.
    ],
)
def test_a_leader_that_commits_too_early_is_found(monkeypatch, seed, bug):
    """By what it decides, or by what is so then, whichever is seen first."""
    monkeypatch.setattr(*bug)

    with pytest.raises(Violation, match=r"AdvanceHw\(\d, \d+\) is not|QuorumSuperset|NoLossBelowMinIsrFailures"):
        Run(draw_plan(seed, 20_000, nodes=3)).all()


def test_a_record_goes_from_the_leader_to_a_client_by_actions(cluster):
    cluster.shows(1, **log(1))
    assert cluster.took() == ["Produce", "Flush"]

    cluster.shows(2, sender=1, **log(1) | {"durable": 0})
    assert cluster.took() == ["Answer"]
    cluster.shows(2, durable=1)
    assert cluster.took() == ["Flush"]

    cluster.shows(1, sender=2, ends={2: (1, EPOCH)})
    cluster.shows(3, sender=1, **log(1))
    cluster.shows(1, sender=3, ends={2: (1, EPOCH), 3: (1, EPOCH)}, high_watermark=1)
    assert cluster.took() == ["Fetch", "Answer", "Flush", "Fetch", "AdvanceHw"]

    cluster.kept.acked[0] = "text"
    cluster.go()
    assert cluster.took() == ["Tell"]


def test_a_fetch_promises_what_is_durable(cluster):
    cluster.shows(1, **log(1))
    cluster.shows(2, sender=1, **log(1) | {"durable": 0})

    with pytest.raises(Violation, match=r"Fetch\(2, 1\) is not allowed(.|\n)*Promised\(f\) = Len\(log\[f\]\)"):
        cluster.shows(1, sender=2, ends={2: (1, EPOCH)})


def test_a_fetch_is_what_its_sender_was(cluster):
    replicate(cluster, 1)
    cluster.took()
    was = cluster.walk.roles[2].shown
    cluster.shows(2, sender=1, high_watermark=0, **log(1))
    cluster.shows(1, **log(2))
    cluster.shows(2, sender=1, **log(2))
    cluster.took()

    role = cluster.walk.roles[1]
    before, role.shown = role.shown, copy.copy(role.shown)
    role.shown._part, role.shown.ends = None, {2: (1, EPOCH + 1), 3: (1, EPOCH)}
    old = copy.copy(was)
    old._part, old.epoch = None, EPOCH + 1
    cluster.walk.moved(1, before, control(cluster.state), 2, [old])

    assert cluster.took() == ["Delay", "FetchLate"]


def test_what_was_sent_in_the_middle_of_a_step_is_as_before_it_or_as_after(cluster):
    cluster.shows(1, **log(1))
    led = cluster.walk.roles[1].shown
    cluster.go(leader=3, leader_epoch=1, partition_epoch=1)
    cluster.shows(1, seen=seen(3, 1))

    role = cluster.walk.roles[2]
    before, role.shown = role.shown, copy.copy(role.shown)
    role.shown._part, role.shown.batches, role.shown.length = None, led.batches, 1
    cluster.walk.moved(2, before, control(cluster.state), 1, [cluster.walk.roles[1].shown, led])


def test_what_nobody_sent_is_found(cluster):
    cluster.shows(1, **log(1))

    with pytest.raises(Violation, match="2 uses an answer of 1 that it did not get"):
        cluster.shows(2, **log(1))
    with pytest.raises(Violation, match="1 counts a fetch of 3 that it did not get"):
        cluster.shows(1, ends={3: (0, EPOCH)})


def test_a_follower_has_what_its_leader_had(cluster):
    cluster.shows(1, **log(2))

    with pytest.raises(Violation, match=r"log\[2\] is .*, the specification says"):
        cluster.shows(2, sender=1, **log(1, epoch=3))


def test_a_follower_cuts_its_log_where_the_logs_part(cluster):
    replicate(cluster, 2)
    state = State(leader=2, leader_epoch=1, partition_epoch=1)
    cluster.go(leader=2, leader_epoch=1, partition_epoch=1)
    cluster.shows(1, **log(3))
    cluster.shows(2, ctl=state, seen=seen(2, 1, NODES, 1), start=2)
    cluster.shows(1, ctl=state, seen=seen(2, 1), ends={})
    cluster.took()

    cluster.shows(1, sender=2, **log(2))
    assert cluster.took() == ["Diverge"]


def test_a_full_disk_takes_back_what_a_follower_has_not_promised(cluster):
    cluster.shows(1, **log(2))
    cluster.shows(2, sender=1, **log(2) | {"durable": 1})
    cluster.took()

    cluster.shows(2, **log(1))
    assert cluster.took() == ["GiveUp"]


@pytest.mark.parametrize(("left", "allowed"), [(3, True), (2, True), (1, False)])
def test_a_crash_leaves_what_was_promised(cluster, left, allowed):
    cluster.shows(1, **log(3) | {"durable": 2})
    cluster.took()
    cluster.walk.roles[1].deaths = [True]
    state = State(leader=2, leader_epoch=1, isr=(2, 3), partition_epoch=1)

    if not allowed:
        with pytest.raises(Violation, match=r"Crash\(1, 1\) is not allowed"):
            cluster.shows(1, ctl=state, seen=seen(2, 1), epoch=EPOCH + 1, **log(left))
        return
    cluster.shows(1, ctl=state, seen=seen(2, 1), epoch=EPOCH + 1, **log(left))
    assert cluster.took()[:1] == ["Crash"]


@pytest.mark.parametrize(("power", "allowed"), [(True, True), (False, False)])
def test_a_power_cut_may_show_what_had_been_cut_off(cluster, power, allowed):
    cluster.shows(1, **log(2) | {"durable": 0})
    old, role = cluster.walk.roles[1].shown.batches, cluster.walk.roles[1]
    state = State(leader=2, leader_epoch=1, isr=(2, 3), partition_epoch=1)
    cluster.go(leader=2, leader_epoch=1, isr=(2, 3), partition_epoch=1)
    cluster.shows(2, ctl=state, seen=seen(2, 1, (2, 3), 1))
    cluster.shows(2, ctl=state, **log(1, epoch=1))
    cluster.shows(1, ctl=state, seen=seen(2, 1))
    cluster.shows(1, sender=2, **log(0))
    cluster.shows(1, sender=2, **log(1, epoch=1) | {"durable": 0})
    role.stale, role.deaths = [old], [power]
    back = {"batches": old[:1], "length": 1, "durable": 1, "epoch": EPOCH + 1}

    if allowed:
        cluster.shows(1, ctl=state, **back)
        assert role.stale == []
    else:
        with pytest.raises(Violation, match=r"log\[1\] is"):
            cluster.shows(1, ctl=state, **back)


@pytest.fixture
def told():
    """A cluster that promises only what kills leave; clients were told of two records, which all replicas have."""
    cluster = Cluster(sync=False)
    replicate(cluster, 2)
    cluster.shows(1, high_watermark=2)
    cluster.kept.acked[1] = "text"
    cluster.go()
    return cluster


def loses_power(cluster, *nodes):
    for node in nodes:
        cluster.walk.may_lack(node)
        cluster.walk.roles[node].deaths = [True]


LEFT = {"epoch": EPOCH + 1, "ends": {}}


def test_nothing_may_be_lost_while_an_eligible_replica_has_kept_its_power(told):
    state = State(leader=2, leader_epoch=1, isr=(2, 3), partition_epoch=1)
    loses_power(told, 1)
    told.reg = (EPOCH + 1, EPOCH, EPOCH)
    told.go(leader=2, leader_epoch=1, isr=(2, 3), partition_epoch=1)
    told.shows(1, ctl=state, seen=seen(2, 1), high_watermark=0, **LEFT, **log(0))

    with pytest.raises(Violation) as caught:
        told.go(leader=1, leader_epoch=2, isr=(1,), partition_epoch=2)
    assert caught.value.rule == "CandidateCompleteness"


def test_what_survived_a_loss_may_not_be_lost_again(told):
    loses_power(told, 1, 2, 3)
    told.reg = (EPOCH + 1,) * 3
    told.go(leader=NO_ONE, leader_epoch=1, isr=(), partition_epoch=1)
    assert told.walk.unclean

    state = State(leader=1, leader_epoch=2, isr=(1, 2), partition_epoch=2)
    told.go(leader=1, leader_epoch=2, isr=(1, 2), partition_epoch=2)
    told.shows(2, ctl=state, seen=seen(1, 2), high_watermark=0, **LEFT, **log(1))
    told.shows(3, ctl=state, seen=seen(1, 2), high_watermark=0, **LEFT, **log(0))
    told.shows(1, seen=seen(1, 2, (1, 2), 2), start=1, high_watermark=0, **LEFT, **log(1))
    assert (told.walk.unclean, told.walk.received_end) == (False, 0)
    assert "spec partitions judged anew after a loss" in told.tallies

    told.shows(1, sender=2, ends={2: (1, EPOCH + 1)}, high_watermark=1)
    told.kept.acked, told.kept.forgiven = {0: "text"}, 1
    told.go()
    with pytest.raises(Violation) as caught:
        told.go(leader=3, leader_epoch=3, isr=(3,), partition_epoch=3)
    assert caught.value.rule == "CandidateCompleteness"


def test_a_loss_is_not_over_while_a_replica_serves_the_lost_records(told):
    """Seed 8300328 of three nodes."""
    told.shows(3, sender=1, high_watermark=2)
    told.go(isr=(1, 2), partition_epoch=1)
    loses_power(told, 1, 2)
    told.reg = (EPOCH + 1, EPOCH + 1, EPOCH)
    told.go(leader=1, leader_epoch=1, isr=(1,), partition_epoch=2)
    told.shows(1, seen=seen(1, 1, (1,), 2), start=1, high_watermark=0, **LEFT, **log(1))
    assert told.walk.unclean

    told.shows(3, seen=seen(1, 1))
    told.shows(3, sender=1, high_watermark=1, **log(1))
    assert not told.walk.unclean


def test_what_became_durable_was_told_in_the_role_before():
    before, now = Shown(), Shown()
    before.seen, now.seen = seen(1, 0), seen(2, 1, NODES)
    now.length, now.durable = 2, 2

    still = now.still(before, 0)

    assert (still.seen, still.length, still.durable) == (before.seen, 2, 2)
    assert (before.length, before.durable) == (0, 0)


def test_a_leader_that_asks_for_a_follower_that_is_behind_is_found(cluster):
    cluster.go(isr=(1, 2), partition_epoch=1)
    cluster.shows(1, seen=seen(1, 0, (1, 2), 1), **log(2))
    cluster.shows(2, sender=1, **log(2))
    cluster.shows(3, sender=1, **log(1))
    cluster.shows(1, sender=2, ends={2: (2, EPOCH)}, high_watermark=2)
    cluster.shows(1, sender=3, ends={2: (2, EPOCH), 3: (1, EPOCH)})

    with pytest.raises(
        Violation, match=r"ProposeIsr\(1, \{1, 2, 3\}\) is not allowed(.|\n)*pos\[l\]\[f\].end >= hw\[l\]"
    ):
        cluster.shows(1, pend=frozenset(NODES))


@pytest.mark.parametrize(
    ("changes", "fetched", "allowed"),
    [
        (1, 2, True),  # It was allowed before the change.
        (1, 1, False),  # Neither before nor after.
        (2, 1, True),  # Between the two.
    ],
)
def test_a_leader_that_hears_of_another_isr_may_decide_before_that(cluster, changes, fetched, allowed):
    cluster.shows(1, **log(2))
    cluster.shows(2, sender=1, **log(2))
    cluster.shows(3, sender=1, **log(fetched))
    cluster.shows(1, sender=2, ends={2: (2, EPOCH)})
    cluster.shows(1, sender=3, ends={2: (2, EPOCH), 3: (fetched, EPOCH)})
    cluster.walk.controls[1] = control(State(isr=(1, 2), partition_epoch=1))
    cluster.go(isr=(1,), partition_epoch=changes)

    if allowed:
        cluster.shows(1, seen=seen(1, 0, (1,), changes), high_watermark=2)
    else:
        with pytest.raises(Violation, match=r"AdvanceHw\(1, 2\) is not allowed"):
            cluster.shows(1, seen=seen(1, 0, (1,), changes), high_watermark=2)


def test_a_leader_may_commit_more_in_the_step_in_which_it_ends(cluster):
    cluster.go(isr=(1,), partition_epoch=1)
    cluster.shows(1, seen=seen(1, 0, (1,), 1), **log(2))
    cluster.shows(3, sender=1, **log(2))
    cluster.shows(1, sender=3, ends={3: (2, EPOCH)}, pend=frozenset([1, 3]))
    cluster.go(isr=(1, 3), partition_epoch=2)
    cluster.go(leader=3, leader_epoch=1, partition_epoch=3)
    cluster.took()

    cluster.shows(1, seen=seen(3, 1), ends={}, pend=frozenset(), high_watermark=2)

    assert cluster.took() == ["LearnLeader", "AdvanceHw", "LearnFollower"]


def test_a_leader_that_is_refused_waits_for_the_isr_alone_again(cluster):
    cluster.go(isr=(1, 2), partition_epoch=1)
    cluster.shows(1, seen=seen(1, 0, (1, 2), 1))
    cluster.shows(1, sender=3, ends={3: (0, EPOCH)}, pend=frozenset(NODES))
    cluster.shows(1, **log(1))
    cluster.shows(2, sender=1, **log(1))
    cluster.shows(1, sender=2, ends={2: (1, EPOCH), 3: (0, EPOCH)})
    cluster.took()

    cluster.shows(1, pend=frozenset(), high_watermark=1)

    assert cluster.took() == ["RefuseAlter", "AdvanceHw"]


def test_a_leader_may_resign(cluster):
    replicate(cluster, 2)

    cluster.shows(1, pend=frozenset([2, 3]))


def test_what_clients_were_told_must_be_committed(cluster):
    cluster.shows(1, **log(2))
    cluster.kept.acked[1] = "text"

    with pytest.raises(Violation, match="told of what lies below 2, 0 is committed"):
        cluster.go()


def test_two_leaders_of_one_epoch_are_found(cluster):
    with pytest.raises(Violation) as caught:
        cluster.shows(2, ctl=State(leader=2), seen=seen(2, 0, NODES))

    assert caught.value.rule == "OneLeaderPerEpoch"


def test_what_all_replicas_have_is_left_out_once_it_is_long(cluster):
    count = BATCHES_MAX + 1
    cluster.kept.acked[count - 1] = "text"
    replicate_all(cluster, count)

    assert cluster.walk.first == count - BATCHES_KEPT
    assert cluster.walk.walk["hw"] == (BATCHES_KEPT, 0, 0)


def replicate_all(cluster, count):
    """Everybody has this log, and all of it is committed."""
    cluster.kept.acked, told = {}, cluster.kept.acked
    replicate(cluster, count)
    cluster.kept.acked = told
    cluster.shows(1, high_watermark=count)


def test_a_replica_that_loses_what_was_left_out_is_seen_whole_again(cluster):
    test_what_all_replicas_have_is_left_out_once_it_is_long(cluster)
    cluster.walk.roles[3].shown = copy.copy(cluster.walk.roles[3].shown)
    shown = cluster.walk.roles[3].shown
    shown._part, shown.length, shown.durable = None, 1, 1

    with pytest.raises(Violation) as caught:
        cluster.go()

    assert cluster.walk.first == 0
    assert caught.value.rule == "CandidateCompleteness"


def test_a_leader_may_send_its_high_watermark_in_the_step_in_which_it_is_replaced(cluster):
    """Seed 8300012 of three nodes."""
    replicate(cluster, 1)
    walk, before = cluster.walk, cluster.walk.roles[1].shown
    cluster.go(leader=2, leader_epoch=1, partition_epoch=1)
    cluster.shows(1, seen=seen(2, 1), ends={}, high_watermark=1)
    walk.remember("n1", 9, before, walk.roles[1].shown)
    follower = walk.roles[3]
    before, follower.shown = follower.shown, copy.copy(follower.shown)
    follower.shown.high_watermark, follower.shown._part = 1, None

    walk.moved(3, before, control(State()), 1, list(walk.past.until("n1", 9, 8)))

    assert cluster.took()[-1] == "Answer"


def test_a_leader_may_send_a_record_and_then_commit_older_ones_in_one_step(cluster):
    replicate(cluster, 1)
    walk, before = cluster.walk, cluster.walk.roles[1].shown
    cluster.shows(1, **log(2), high_watermark=1)
    walk.remember("n1", 9, before, walk.roles[1].shown)
    follower = walk.roles[3]
    before, follower.shown = follower.shown, copy.copy(follower.shown)
    follower.shown.batches, follower.shown.length, follower.shown._part = log(2)["batches"], 2, None

    walk.moved(3, before, control(State()), 1, list(walk.past.until("n1", 9, 8)))

    assert cluster.took()[-1] == "Answer"


def test_a_follower_may_fetch_from_a_leader_that_it_passes_within_one_step(cluster):
    walk, before = cluster.walk, cluster.walk.roles[3].shown
    cluster.go(leader=2, leader_epoch=1, partition_epoch=1)
    cluster.shows(2, seen=seen(2, 1, NODES, 1))
    cluster.go(leader=1, leader_epoch=2, partition_epoch=2)
    cluster.shows(3, seen=seen(1, 2))
    walk.remember("n3", 9, before, walk.roles[3].shown)
    leader = walk.roles[2]
    before, leader.shown = leader.shown, copy.copy(leader.shown)
    leader.shown.ends, leader.shown._part = {3: (0, EPOCH)}, None

    walk.moved(2, before, control(State(2, 1, NODES, 1)), 3, list(walk.past.until("n3", 9, 8)))

    assert cluster.took()[-1] == "FetchLate"


def test_a_leader_may_learn_a_state_that_no_other_node_showed(cluster):
    """Seed 8300066 of three nodes."""
    cluster.walk.controls[1] = control(State(isr=(1, 3), partition_epoch=1))
    cluster.go(isr=(1,), partition_epoch=2)
    cluster.shows(1, ctl=State(isr=(1, 3), partition_epoch=1), seen=seen(1, 0, (1, 3), 1))

    assert cluster.took() == ["LearnLeader"]


@pytest.mark.parametrize(("isr", "allowed"), [((2,), True), ((2, 3), False)])
def test_a_replica_that_leads_only_within_one_step_commits_if_it_is_the_whole_isr(isr, allowed):
    cluster = Cluster(min_isr=1)
    replicate(cluster, 1)
    cluster.go(leader=2, leader_epoch=1, isr=isr, partition_epoch=1)
    cluster.go(leader=3 if 3 in isr else NO_ONE, leader_epoch=2, isr=isr[1:], partition_epoch=2)

    with nullcontext() if allowed else pytest.raises(Violation, match=r"hw\[2\] is 1"):
        cluster.shows(2, seen=seen(cluster.state.leader, 2), high_watermark=1)
