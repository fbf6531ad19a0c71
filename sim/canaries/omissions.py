"""This module lists planted omissions: bugs by which the broker does nothing wrong, but fails to do something. Each
shows that an obligation (`checkers/obligations/`) can fail. Their plans are small scenes with at most a few faults."""

from collections.abc import Callable
from typing import Any, Final

import attrs

from odradek.sim.canaries.edits import Edit
from odradek.sim.canaries.planted import Canary
from odradek.sim.canaries.scene_builder import TOPIC, Scene
from odradek.sim.plans.plan import Options, Plan
from odradek.sim.workloads import operator
from odradek.sim.workloads.table import extended

HOUR_MS: Final = 3_600_000


def cluster(seed: str, ms: int, writes: int = 10) -> Scene:
    """Return a scene of three nodes with three partitions, which get a few records and are then idle."""
    scene = Scene(seed, 3, ms, 3, {"segment.bytes": "65536"})
    scene.client("plain", 100, ops=writes)
    scene.change(short_ending=True)
    return scene


def with_workload(seed: str, ms: int, workload: str, **options: Any) -> Plan:
    """Return a plan of one node without faults, with a producer and the clients of a workload, which get `options`."""
    scene = Scene(seed, 1, ms, 1, {"segment.bytes": "1024"})
    scene.client("plain", 100, ops=30)
    plan = extended(scene.plan, [workload])
    producer, *added = plan.clients
    clients = [attrs.evolve(client, options=client.options | options) for client in added]
    return attrs.evolve(plan, clients=(producer, *clients), faults=(), short_ending=True)


def _idle(plan: Plan) -> Plan:
    return cluster(plan.seed, 22_000).plan


def _restarted(plan: Plan) -> Plan:
    scene = cluster(plan.seed, 9000)
    scene.fault(8000, "kill", on="n2")
    return scene.plan


def _hung_disk(plan: Plan) -> Plan:
    scene = cluster(plan.seed, 52_000, writes=20)
    scene.fault(2000, "hang", on="n2", ms=50_000)
    return scene.plan


def _clock_corrected(plan: Plan) -> Plan:
    scene = cluster(plan.seed, 70_000)
    scene.fault(2000, "skew", on="n2", by_ms=HOUR_MS)
    scene.fault(7000, "skew", on="n2", by_ms=-HOUR_MS)
    return scene.plan


def _deposed_with_records(plan: Plan) -> Plan:
    """Cut each node off from the others while a producer goes on writing to it, so that it must truncate later."""
    scene = Scene(plan.seed, 3, 13_000, 3)
    scene.client("plain", 100, acks=1)
    for number, name in enumerate(scene.names[:2]):
        scene.fault(2500 + 5000 * number, "alone", on=name, ms=3500, way="both", overlaps=True)
    return scene.plan


def _quorum_recovered(plan: Plan) -> Plan:
    scene = cluster(plan.seed, 4000)
    scene.client(operator.KIND, 100, ops=1, start_ms=2500, incidents=[["quorum", True]])
    scene.change(beyond=True, workloads=("operator",))
    return scene.plan


def _waiting_consumer(plan: Plan) -> Plan:
    scene = Scene(plan.seed, 1, 8000)
    scene.client("consumer", 100)
    return scene.plan


def _vanishing_member(plan: Plan) -> Plan:
    """Return a plan with one static member, which stops without leaving its group."""
    scene = Scene(plan.seed, 1, 12_000)
    group: Options = {"group": "g1", "instance": "static", "session_ms": 1000, "rebalance_ms": 1000, "vanish": 0.0}
    scene.client("member", 200, ops=5, topics=[[TOPIC, 1]], leaves=0, **group)
    return scene.plan


def _stalling_producers(plan: Plan) -> Plan:
    return with_workload(plan.seed, 15_000, "transactions", stalls=0.5, stall_ms=20_000, timeout_ms=1000)


def _stalling_sharers(plan: Plan) -> Plan:
    return with_workload(plan.seed, 10_000, "shares", stalls=0.5, keeps=0.5)


def _compacted(plan: Plan) -> Plan:
    plan = with_workload(plan.seed, 8000, "compaction")
    return attrs.evolve(plan, clients=tuple(client for client in plan.clients if client.kind != "table-tuner"))


def tiered(plan: Plan) -> Plan:
    """Return a plan of one node whose only topic is tiered, and is compared with the specifications."""
    return attrs.evolve(with_workload(plan.seed, 8000, "tiering"), tied=True)


def _compared(workload: str) -> Callable[[Plan], Plan]:
    """Return the shape of a short plan with a workload, which is compared with the specifications."""
    return lambda plan: attrs.evolve(with_workload(plan.seed, 6000, workload), tied=True)


def _omission(name: str, bug: str, rule: str, shape: Callable[[Plan], Plan], edit: Edit) -> Canary:
    return Canary(f"omit-{name}", bug, (rule,), list, shape, edit=edit)


def _edit(module: str, old: str, new: str) -> Edit:
    return Edit(f"odradek.core.{module}", old, new)


WATCHDOG: Final = "watchdog.watchdog"
TRANSACTIONS: Final = "features.transactions.shard"
SHARE_PARTITION: Final = "features.share_partitions.partition"

OMISSION_CANARIES: Final = (
    _omission(
        "watermark",
        "high watermarks are never stored",
        "CommitIsRemembered",
        _restarted,
        _edit("log.partition.log", "self.committer.watermarks.moved[self.name] = self", "pass"),
    ),
    _omission(
        "recall",
        "a restarted replica ignores its stored high watermark",
        "CommitIsRestored",
        _restarted,
        _edit("log.commit.watermarks", "log.committed = offset", "pass"),
    ),
    _omission(
        "trash",
        "a follower truncates records without a copy",
        "DiscardedIsInTrash",
        _deposed_with_records,
        _edit("replica.follower", "if self.keep_records is not None and", "if False and"),
    ),
    _omission(
        "era",
        "a recovered quorum stays in its era",
        "EraBegins",
        _quorum_recovered,
        _edit("offline.new_era", "parent.child(era_id, origin, (known.last.epoch, known.last.end))", "parent"),
    ),
    _omission(
        "give-way",
        "a node never finds that its disk hangs",
        "LeaderGivesWay",
        _hung_disk,
        _edit("watchdog.disk", "self.is_slow = self.slow_checks >=", "self.is_slow = False and self.slow_checks >="),
    ),
    _omission(
        "recover",
        "an impaired node never takes its roles back",
        "ImpairmentEnds",
        _clock_corrected,
        _edit(WATCHDOG, "if not impairment and now.mono < self._impaired_until:", "if not impairment:"),
    ),
    _omission(
        "cause",
        "a node gives way without a fault",
        "ImpairedByAFault",
        _idle,
        _edit(WATCHDOG, "self._full_checks > PATIENCE_CHECKS", "self._full_checks >= 0"),
    ),
    _omission(
        "clock",
        "a node never confirms its clock",
        "ClockIsTrusted",
        _idle,
        _edit("watchdog.clock", "self._become(ClockState.CONFIRMED)", "pass"),
    ),
    _omission(
        "fetch-wait",
        "a fetch that waits for records has no timeout",
        "ParkedCallEnds",
        _waiting_consumer,
        _edit("kernel.broker", "if until is not None:", "if until is not None and call.api_key != 1:"),
    ),
    _omission(
        "session",
        "the session of a member never ends",
        "SessionExpires",
        _vanishing_member,
        _edit("features.groups.classic.rules", "rebalance.session_expired(ctx, group, due.member)", "pass"),
    ),
    _omission(
        "abort",
        "a transaction never times out",
        "TransactionTimesOut",
        _stalling_producers,
        _edit(TRANSACTIONS, "self.timers.set(txn_id, now.mono + max(0, left_ms) * MS)", "pass"),
    ),
    _omission(
        "complete",
        "a transaction whose markers are written is never completed",
        "TxnCoordinator.MustComplete",
        _compared("transactions"),
        _edit(TRANSACTIONS, "if pending is not None and not pending.unacknowledged:", "if False:"),
    ),
    _omission(
        "lock",
        "the lock on a record of a share group never expires",
        "LockExpires",
        _stalling_sharers,
        _edit(
            SHARE_PARTITION,
            "due = now.mono + self.settings.lock_ms * MS\n        acquired",
            "due = 1 << 60\n        acquired",
        ),
    ),
    _omission(
        "compaction",
        "the cleaner begins no pass",
        "CompactionRuns",
        _compacted,
        _edit("maintenance.compaction.cleaner", "if dirtiness.due and self._is_ready(", "if False and self._is_ready("),
    ),
    _omission(
        "upload",
        "a leader uploads no segment",
        "SegmentIsUploaded",
        tiered,
        _edit("features.tiering.uploading.leader", "self.tiering.queue_upload(self, now, out)", "pass"),
    ),
)
