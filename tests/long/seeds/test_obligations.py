"""These obligations have no canary. Each finds a node that omits its work, in a plan that a correct node passes.

`sim/canaries/omissions.py` and `tests/sim/checkers/test_late.py` have further omissions.
"""

from functools import partial

import attrs
import pytest

from odradek.sim.canaries.edits import Edit, edited
from odradek.sim.canaries.hunt import plan_of
from odradek.sim.canaries.omissions import OMISSION_CANARIES, cluster, with_workload
from odradek.sim.canaries.scene_builder import Scene
from odradek.sim.checkers import standstill
from odradek.sim.checkers.obligations import background, checker
from odradek.sim.checkers.obligations.table import never_arose
from odradek.sim.plans.plan import configured
from odradek.sim.run import perform
from odradek.sim.workloads.shares import DEAD_LETTER_TOPIC

SEED = "omitted"


def restarted(down_ms=3000):
    """One node of three is killed, and the cluster is then left alone for a minute."""
    scene = cluster(SEED, 85_000, writes=60)
    scene.fault(3000, "kill", on="n2", down_ms=down_ms)
    return scene.plan


def all_restarted():
    scene = cluster(SEED, 60_000)
    for name in scene.names:
        scene.fault(3000, "kill", on=name)
    return scene.plan


def compared(workload, ms=6000, settings=None, **options):
    plan = with_workload(SEED, ms, workload, **options)
    return attrs.evolve(configured(plan, settings or {}, {}), tied=True)


def waiting_consumers():
    """Consumers of an idle topic, which send other requests behind their fetches."""
    scene = Scene(SEED, 1, 8000)
    for _ in range(2):
        scene.client("consumer", 100, combines=1.0)
    return scene.plan


def shrinking_tier():
    plan = with_workload(SEED, 20_000, "tiering")
    topics = tuple(attrs.evolve(topic, config=topic.config | {"retention.bytes": "1024"}) for topic in plan.topics)
    clients = tuple(attrs.evolve(client, ops=70) for client in plan.clients)
    return attrs.evolve(plan, topics=topics, clients=clients)


def compared_cluster(kills=False):
    """Three nodes have one partition. With `kills`, each is killed once, so that the leader changes."""
    scene = Scene(SEED, 3, 60_000)
    scene.client("plain", 100, ops=20)
    scene.change(short_ending=True, tied=True)
    for number, name in enumerate(scene.names if kills else ()):
        scene.fault(3000 + 3000 * number, "kill", on=name)
    return scene.plan


def with_dead_letters():
    plans = (with_workload(str(seed), 6000, "shares", rejects=0.3) for seed in range(20))
    return attrs.evolve(next(plan for plan in plans if plan.topics[-1] == DEAD_LETTER_TOPIC), tied=True)


EXPIRING = {"transactional.id.expiration.ms": "2500"}
SHARES = "features.share_partitions"
OMISSIONS = {
    "NodeServes": (restarted, "cluster.registration", "FENCED and not body.is_fenced:", "FENCED and False:"),
    "FencedAtLast": (
        partial(restarted, 9000),
        "metadata.controller_tasks",
        "self._liveness.overdue(now.mono)",
        "list(self._liveness.overdue(now.mono))[:0]",
    ),
    "PartitionIsLed": (
        all_restarted,
        "metadata.log_comparison",
        "self._metadata.propose(records, None, now, out)",
        "pass",
    ),
    "FollowerCopies": (restarted, "replica.follower", "if self.fenced or self.b", "if self.epoch or self.b"),
    "FollowerRejoins": (restarted, "replica.followers", "in staying], *joining)", "in staying],)"),
    "IsrChangeEnds": (
        restarted,
        "cluster.isr_changes",
        "broker.controllers.send_request(request, REQUEST_TIMEOUT_MS, self, now, out)",
        "pass",
    ),
    "LogChangeEnds": (
        partial(with_workload, SEED, 8000, "compaction"),
        "maintenance.compaction.cleaner",
        "out.do(Clean(job, Copied(log.name)))",
        "pass",
    ),
    "TierRetentionKept": (
        shrinking_tier,
        "features.tiering.uploading.leader",
        "self.start = max(self.start, retained)",
        "pass",
    ),
    "WaitsEnd": (
        waiting_consumers,
        "requests.dispatch",
        "shorten_waits(broker.parked, call, now)",
        "pass",
    ),
    "CoordinatorLoads": (
        partial(compared, "mixed"),
        "coordinator.host",
        "more = self._loader is not None and self._load(self._loader, budget, now, out)",
        "more = False",
    ),
    "TransactionalIdExpires": (
        partial(compared, "transactions", 30_000, EXPIRING, stalls=0.3, stall_ms=20_000, timeout_ms=1000),
        "features.transactions.shard",
        "if expired:",
        "if False:",
    ),
    "GroupConsumer.MustAssign": (
        partial(compared, "mixed"),
        "features.groups.modern.consumer.targets",
        "if group.epoch > group.target_epoch and",
        "if False and",
    ),
    "SharePartition.MustSend": (
        partial(compared, "shares"),
        f"{SHARES}.partition",
        "self._send_request(self._next_write(), self._written, now, out)",
        "self.request_in_flight = self.stored_start >= 0"
        " or self._send_request(self._next_write(), self._written, now, out) or True",
    ),
    "SharePartition.MustArchive": (
        with_dead_letters,
        f"{SHARES}.dead_letters",
        "partition.in_flight_records.archive(dead.offset, dead.offset + 1, has_letters=not failure)",
        "return",
    ),
    "ElectedReplicaLeads": (
        partial(with_workload, SEED, 50_000, "tiering"),
        "features.tiering.service",
        "if not self.reconciler.admit(elected, now, out):",
        "if True:",
    ),
    "PartitionReplication.MustAdvanceHw": (
        compared_cluster,
        "replica.leader",
        "if high_watermark > self.high_watermark:",
        "if high_watermark > self.high_watermark and self.name != 'firm':",
    ),
    "PartitionReplication.MustLearnLeader": (
        partial(compared_cluster, kills=True),
        "replica.replicas",
        "if current is not None and current.epoch == state.leader_epoch and not begins_to_lead:",
        "if begins_to_lead and name == 'firm':\n            return current\n"
        "        if current is not None and current.epoch == state.leader_epoch and not begins_to_lead:",
    ),
}


@pytest.mark.parametrize("rule", OMISSIONS)
def test_an_omission_is_found_by_its_obligation(rule, monkeypatch):
    monkeypatch.setattr(background, "KINDS", ())  # Work that does not advance does not end either.
    if rule.startswith("PartitionReplication."):  # Other checks would find these omissions sooner.
        monkeypatch.setattr(standstill, "check_resolved", lambda node, leader: None)
        monkeypatch.setattr(checker, "EACH_LOOK", ())
    plan, module, old, new = OMISSIONS[rule]
    edit = Edit(f"odradek.core.{module}", old, new)

    with edited(edit.module, edit.source()):
        outcome = perform(plan(), hashed=False)

    assert outcome.rule == rule, outcome.what


@pytest.mark.parametrize("rule", OMISSIONS)
def test_the_same_plan_passes_with_a_correct_node(rule):
    outcome = perform(OMISSIONS[rule][0](), hashed=False)

    assert outcome.rule == "", outcome.what


def test_an_action_that_is_taken_in_the_step_that_enables_it_counts_as_checked():
    outcome = perform(attrs.evolve(compared_cluster(), safety_ms=3000), hashed=False)

    assert "PartitionReplication.MustAdvanceHw" not in never_arose(outcome.tallies)


@pytest.mark.parametrize("canary", OMISSION_CANARIES, ids=lambda canary: canary.id)
def test_the_plan_of_a_canary_passes_to_its_end_with_a_correct_node(canary):
    outcome = perform(plan_of(canary, SEED), hashed=False)

    assert outcome.rule == "", outcome.what
