"""Each rule about "too early" finds a node that does not wait."""

from contextlib import nullcontext
from types import SimpleNamespace as Fake

import attrs
import pytest

from odradek.core.effects import Note
from odradek.core.events import Done
from odradek.core.log.segments.index import Summary
from odradek.core.log.segments.segment import Segment
from odradek.core.maintenance.compaction.job import CleaningResult
from odradek.sim.canaries.edits import Edit, edited
from odradek.sim.checkers.early import Early
from odradek.sim.plans.draw import draw_plan
from odradek.sim.plans.plan import FaultPlan, TopicPlan, configured
from odradek.sim.run import perform
from odradek.sim.world import Violation, World

SHARD = "core.features.transactions.shard"
HASTY = {
    "DeletedForAReason": (1, "core.log.partition.retention", "excess >= segment.size or", "excess > 0 or"),
    "AbortedInTime": (1, SHARD, "left_ms = min(entry.timeout_ms,", "left_ms = min(entry.timeout_ms // 20,"),
    "ForgottenInTime": (1, SHARD, "span = self.context.expiration_ms", "span = self.context.expiration_ms // 50"),
    "FencedInTime": (3, "core.metadata.controller_tasks", "session_timeout_ms)", "session_timeout_ms // 2)"),
    "ShrunkInTime": (3, "core.replica.progress", "and self.caught_up_at < since", ""),
}


def hurried(nodes):
    plan = draw_plan("early", 14_000, within=True, nodes=nodes, workloads=("transactions",) if nodes == 1 else ())
    settings = {"transactional.id.expiration.ms": "2500", "log.retention.check.interval.ms": "500"}
    if nodes > 1:
        settings |= {"broker.session.timeout.ms": "3000", "broker.heartbeat.interval.ms": "500"}
    small = {"retention.bytes": "2048"}
    topics = [
        attrs.evolve(topic, config=topic.config | small) if topic.name == "brief" else topic for topic in plan.topics
    ]
    pauses = [
        FaultPlan(at_ms=3000 * n + 2500, kind="pause", on=f"n{n}", options={"ms": 2000}) for n in range(1, nodes + 1)
    ]
    return attrs.evolve(configured(plan, settings, {}), topics=tuple(topics), faults=tuple(pauses), tied=False)


@pytest.mark.parametrize("rule", HASTY)
def test_a_node_that_does_not_wait_is_found(rule):
    nodes, module, old, new = HASTY[rule]
    edit = Edit(f"odradek.{module}", old, new)

    with edited(edit.module, edit.source()):
        outcome = perform(hurried(nodes), hashed=False)

    assert outcome.rule == rule, outcome.what


@pytest.mark.parametrize("nodes", [1, 3])
def test_the_same_plans_pass_with_a_node_that_waits(nodes):
    outcome = perform(hurried(nodes), hashed=False)

    assert outcome.rule == "", outcome.what


@pytest.mark.parametrize(("age_ms", "expected"), [(1001, nullcontext()), (1000, pytest.raises(Violation))])
def test_a_segment_that_is_compacted_and_deleted_in_one_step_has_the_age_of_its_copy(age_ms, expected):
    old, active = Segment("t-0", 0, 0), Segment("t-0", 6, 0)
    old.restore(Summary(0, 700, 6, 0, 4900, 5, 0))
    copy = old.summary._replace(size=100, max_time=5000 - age_ms)
    replica = Fake(name="t", partition=Fake(partition=0), log=Fake(name="t-0", segments=[active]))
    broker = Fake(replicas=Fake(by_log={"t-0": replica}), coordinators={}, watchdog=Fake(impairment=None))
    node = Fake(broker=broker, stage=None)
    host = Fake(name="n1", plan=Fake(node_id=1), node=node, now=Fake(wall=5000))
    plan = Fake(nodes=[], topics=[TopicPlan(name="t", partitions=1, config={"retention.ms": "1000"})])
    early = Early(World("1"), plan, {"n1": Fake(last_note_step=1, steps=1, changes=Fake(replicas=[]))}, {})
    early.began(host)
    early.processes["n1"].segments["t-0"] = [old, active]
    notes = [Note("log compacted", {"log": "t-0"}), Note("segments deleted", {"log": "t-0", "start": 6})]

    with expected:
        early.stepped(host, Done(None, CleaningResult(outputs=((copy, None),))), notes)
