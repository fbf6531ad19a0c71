"""The tie between the controllers of a cluster and Controller: each decision is an action of the specification."""

import attrs
import pytest

from odradek.core.controller.brokers import brokers
from odradek.core.controller.partitions import partitions
from odradek.core.controller.partitions.partitions import ElectionSettings
from odradek.sim.checkers.refinement.controllers import DECISIONS_MAX, Decided
from odradek.sim.checkers.refinement.decisions import Decisions
from odradek.sim.plans.draw import draw_fixed, draw_plan
from odradek.sim.run import Run
from odradek.sim.world import Violation

NODES = (1, 2, 3)


@pytest.fixture
def case(decided_by):
    return decided_by(Decided)


def fence(case, node, leader, isr):
    case.broker(node, fenced=True)
    elected = leader != case.partition.leader
    case.becomes(isr=isr, leader=leader, leader_epoch=case.partition.leader_epoch + elected)


def test_who_is_fenced_leads_no_more(case):
    fence(case, 1, leader=2, isr=(2, 3))
    case.decided("Fence", 1)

    assert case.counted == ["spec Controller.Fence"]


@pytest.mark.parametrize(("leader", "isr"), [(1, (1, 2, 3)), (2, (1, 2, 3)), (3, (3,)), (-1, (2, 3))])
def test_another_outcome_of_a_fence_is_refused(case, leader, isr):
    fence(case, 1, leader, isr)

    with pytest.raises(Violation, match="after Fence"):
        case.decided("Fence", 1)


def test_a_decision_by_another_name_is_refused(case):
    fence(case, 1, leader=2, isr=(2, 3))

    with pytest.raises(Violation, match=r"Unfence\(1\) is not allowed"):
        case.decided("Unfence", 1)


def test_an_isr_that_was_asked_for_before_another_change_is_refused(case):
    case.becomes(isr=(1, 2))
    case.decided("AlterIsr", 1, 0, case.asked((1, 2)))
    case.known(1)
    case.becomes(isr=(1, 3))

    with pytest.raises(Violation, match=r"then.pepoch = now.pepoch is false"):
        case.decided("AlterIsr", 1, 0, case.asked((1, 3)))


def comes_back(case, node, epoch):
    """Another process of a broker registers."""
    case.judge.restarted(node)
    case.broker(node, epoch=epoch, fenced=True)
    case.decided("Register", node, epoch)


def test_a_replica_that_was_restarted_since_it_was_asked_for_is_refused(case):
    case.becomes(isr=(1, 2))
    case.decided("AlterIsr", 1, 0, case.asked((1, 2)))
    case.known(*NODES)
    comes_back(case, 3, 20)
    case.known(*NODES)
    case.broker(3, fenced=False)
    case.decided("Unfence", 3)
    case.becomes(isr=NODES)

    with pytest.raises(Violation, match=r"then.reg\[f\] = now.reg\[f\]"):
        case.decided("AlterIsr", 1, 1, case.asked(NODES))


def test_an_isr_may_have_been_asked_for_before_one_of_it_was_fenced_and_came_back(case):
    """Seeds 7310061 and m-GB-110 of three nodes."""
    case.becomes(isr=(1, 2))
    case.decided("AlterIsr", 1, 0, case.asked((1, 2)))
    case.broker(3, fenced=True)
    case.decided("Fence", 3)
    case.known(*NODES)
    case.broker(3, fenced=False)
    case.decided("Unfence", 3)
    case.becomes(isr=NODES)
    case.decided("AlterIsr", 1, 1, case.asked(NODES))

    assert case.counted[-1] == "spec Controller.AlterIsr"


def test_the_state_in_which_an_isr_was_requested_is_not_dropped_from_a_long_log(case):
    """Seed 701258 of three nodes."""
    case.becomes(isr=(1, 2))
    case.decided("AlterIsr", 1, 0, case.asked((1, 2)))
    case.broker(3, fenced=True)
    case.decided("Fence", 3)
    for _ in range(DECISIONS_MAX):
        case.known(*NODES)
        case.decided("Ease")
    case.broker(3, fenced=False)
    case.decided("Unfence", 3)
    case.becomes(isr=NODES)
    case.decided("AlterIsr", 1, 1, case.asked(NODES))

    assert case.counted[-1] == "spec Controller.AlterIsr"


def test_an_isr_with_a_broker_that_was_fenced_all_the_time_is_refused(case):
    case.broker(3, fenced=True)
    case.becomes(isr=(1, 2))
    case.decided("Fence", 3)
    case.known(*NODES)
    case.broker(3, fenced=False)
    case.decided("Unfence", 3)
    case.becomes(isr=NODES)

    with pytest.raises(Violation, match="matches no committed state"):
        case.decided("AlterIsr", 1, 1, case.asked(NODES))


def test_a_leader_that_asks_by_what_never_was_is_found(case):
    case.becomes(isr=(1, 2))

    with pytest.raises(Violation, match="matches no committed state"):
        case.decided("AlterIsr", 1, 0, case.asked((1, 2), {2: 77}))


def test_a_broker_that_does_not_know_its_own_registration_is_not_let_in(case):
    fence(case, 3, leader=1, isr=(1, 2))
    case.decided("Fence", 3)
    comes_back(case, 3, 20)
    case.broker(3, fenced=False)

    with pytest.raises(Violation, match=r"in KnowsItself\(3\)"):
        case.decided("Unfence", 3)


@pytest.mark.parametrize("known", [(1, 2, 3), (1, 2)])
def test_a_broker_goes_when_all_know_that_it_will(case, known):
    case.broker(1, in_controlled_shutdown=True)
    case.becomes(isr=(2, 3), leader=2, leader_epoch=1)
    case.decided("Leave", 1)
    case.known(*known)
    case.broker(1, fenced=True)

    if known == NODES:
        case.decided("Go", 1)
    else:
        with pytest.raises(Violation, match=r"Go\(1\) is not allowed(.|\n)*HandOver"):
            case.decided("Go", 1)


@pytest.mark.parametrize("elr", [(), (2,)])
def test_nobody_is_eligible_any_more_when_fewer_must_be_in_sync(case, elr):
    for node, isr, out in ((2, (1, 3), ()), (3, (1,), (3,))):
        case.broker(node, fenced=True)
        case.becomes(isr=isr, elr=out)
        case.decided("Fence", node)
    case.judge.settings_changed(ElectionSettings(chosen_min_isr=1, unclean=False, synced=False))
    case.becomes(elr=elr)

    if elr:
        with pytest.raises(Violation, match="after Ease"):
            case.decided("Ease")
    else:
        case.decided("Ease")


@pytest.mark.parametrize("last", [(2, 3), (1,)])
def test_a_partition_does_not_wait_for_a_last_leader_with_an_empty_disk(case, last):
    case.judge.settings_changed(ElectionSettings(chosen_min_isr=1, unclean=False, synced=False))
    case.becomes(isr=(1,))
    case.decided("AlterIsr", 1, 0, case.asked((1,)))
    for node in (2, 3):
        case.broker(node, fenced=True)
        case.decided("Fence", node)
    case.judge.restarted(1)
    case.broker(1, epoch=20, fenced=True)
    case.becomes(isr=(), leader=-1, leader_epoch=1, last_known_elr=last, catching_up=(1,), empty=(1,))

    if 1 in last:
        with pytest.raises(Violation, match="after Replace"):
            case.decided("Replace", 1, 20, False)
    else:
        case.decided("Replace", 1, 20, False)


@pytest.mark.parametrize("leader", [1, -1])
def test_the_only_replica_of_a_partition_is_elected_without_a_comparison(case, leader):
    case.becomes(replicas=(1,), isr=(1,), leader_epoch=1)
    case.decided("Reassign", frozenset([1]))
    case.broker(1, fenced=True)
    case.becomes(isr=(), elr=(1,), last_known_elr=(1,), leader=-1, leader_epoch=2)
    case.decided("Fence", 1)
    case.broker(1, fenced=False)

    if leader == -1:
        with pytest.raises(Violation, match="after Unfence"):
            case.decided("Unfence", 1)
    else:
        case.becomes(isr=(1,), elr=(), last_known_elr=(), leader=1, leader_epoch=3)
        case.decided("Unfence", 1)


def test_a_decision_that_was_undone_leaves_no_trace(case):
    before = case.partition
    case.becomes(isr=(1, 2))
    case.decided("AlterIsr", 1, 0, case.asked((1, 2)))
    case.judge.undone(10)
    case.image.topics["t"].partitions[0] = before
    case.becomes(isr=(1, 3))
    case.decided("AlterIsr", 1, 0, case.asked((1, 3)))

    assert case.counted[-2:] == ["spec Controller.Failover", "spec Controller.AlterIsr"]


def test_what_is_committed_is_not_undone(case):
    case.becomes(isr=(1, 2))
    case.decided("AlterIsr", 1, 0, case.asked((1, 2)))
    case.known(1)

    with pytest.raises(Violation, match=r"Failover\(1\) is not allowed"):
        case.judge.undone(10)


def test_a_broker_that_acts_as_leader_must_know_that_it_is(case):
    case.judge.leads(1, 0, 1)
    case.becomes(leader=2, leader_epoch=1)
    case.decided("Elect")

    with pytest.raises(Violation, match="before it has applied its election"):
        case.judge.leads(2, 1, 2)

    case.known(2)
    case.judge.leads(2, 1, 2)


def test_a_broker_may_lead_a_partition_that_began_before_it_heard_of_its_own_registration(decided_by):
    case = decided_by(Decided, lives={1: 0})
    with pytest.raises(Violation, match="before it has applied its election"):
        case.judge.leads(1, 0, 1)

    case.known(1)
    case.judge.leads(1, 0, 1)


def test_what_everybody_knows_is_left_out_once_it_is_long(case):
    for _ in range(DECISIONS_MAX):
        leader = 3 - case.partition.leader
        case.becomes(leader=leader, leader_epoch=case.partition.leader_epoch + 1)
        case.decided("Elect")
        case.known(*NODES)

    assert len(case.judge.walk["log"]) == len(case.judge.ends) == 2
    assert case.judge.walk["high"] == 2


def test_the_controllers_of_a_cluster_are_judged_by_their_decisions():
    plan = draw_plan("10", 20_000, nodes=3)
    run = Run(attrs.evolve(plan, faults=tuple(fault for fault in plan.faults if fault.kind != "wipe")))  # It ends that.
    run.all()

    for action in ("Register", "Fence", "Unfence", "AlterIsr", "Learn"):
        assert run.world.tallies[f"spec Controller.{action}"] > 0


@pytest.mark.parametrize(
    "bug",
    [
        (brokers, "_restart", lambda *_: None),  # Who comes back goes on leading (R21).
        (partitions, "_reassigned", lambda old, *_: (old.isr, old.replicas, old.adding, old.removing)),  # Endless.
    ],
)
def test_a_controller_that_decides_wrongly_is_found(monkeypatch, bug):
    """Where nodes are killed and partitions move, and nothing else happens."""
    monkeypatch.setattr(*bug)
    plan = draw_fixed("4", 30_000, within=True, nodes=3)
    run = Run(attrs.evolve(plan, faults=tuple(fault for fault in plan.faults if fault.kind == "kill")))
    run.keep_only(*(tie for tie in run.ties if isinstance(tie, Decisions)))

    with pytest.raises(Violation) as caught:
        run.all()

    assert caught.value.rule in ("StepAllowed", "OneLeaderPerEpoch")
