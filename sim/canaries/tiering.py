"""This module lists known bugs of tiered storage. Each is a small edit of the core that removes one safeguard."""

from collections.abc import Callable
from functools import partial
from typing import Any, Final

import attrs

from odradek.core.features.tiering.evidence import inspections
from odradek.core.features.tiering.evidence.read_backs import Purpose, ReadBack
from odradek.core.types import Now
from odradek.sim.canaries.edits import Edit
from odradek.sim.canaries.planted import TIED, Canary, Patch
from odradek.sim.plans.draw import SAFETY_MS_MIN
from odradek.sim.plans.plan import FaultPlan, Options, Plan, configured
from odradek.sim.workloads import backlog
from odradek.sim.workloads.tiering import STANDARD
from odradek.sim.world import bucket_line
from odradek.sim.world.bucket import FLAKY

SAFETY_MS: Final = 16_000
EAGER: Final = {
    "remote.log.manager.task.interval.ms": "300",
    "log.retention.check.interval.ms": "300",
    "remote.storage.upload.interval.ms": "300",
}
SLOW_HEARTBEATS: Final = {"broker.session.timeout.ms": "9000", "broker.heartbeat.interval.ms": "2000"}
BACKUP_INTERVAL: Final = "remote.storage.description.interval.ms"
TIERED: Final = {"remote.storage.enable": "true", "local.retention.bytes": "0", "local.retention.ms": "-2"}


def _eager(kinds: str, fault: str, tied: bool, backup_interval_ms: int, plan: Plan) -> Plan:
    """Return a short plan in which tiered records are deleted from the local disks at once. It has only the given kinds
    of clients and of faults."""
    unsynced = {"durability": "replicated", "segment.bytes": "1000000", "local.retention.bytes": "-2"}
    own = {"loose": unsynced if fault == "power" else {}, "brief": {"retention.bytes": "2048"}}
    topics = [
        attrs.evolve(topic, config=topic.config | TIERED | own.get(topic.name, {}))
        if topic.name in STANDARD or "remote.storage.enable" in topic.config
        else topic
        for topic in plan.topics
    ]
    options: Options = {"down_ms": 200, "pending": 0, "lag_us": 0, "mood": 1}
    options = {"ms": 2000, "everywhere": True} if fault == FLAKY else options
    faults = [FaultPlan(at_ms=at, kind=fault, on="n1", options=options) for at in range(4000, 15_000, 3000) if fault]
    clients = [
        attrs.evolve(client, gap_ms=min(client.gap_ms, 150)) for client in plan.clients if client.kind in kinds.split()
    ]
    return attrs.evolve(
        configured(plan, EAGER | {BACKUP_INTERVAL: str(backup_interval_ms)}, {"tier_scan_ms": 1000}),
        topics=tuple(topics),
        clients=tuple(clients),
        faults=tuple(faults),
        safety_ms=SAFETY_MS,
        net=plan.net | {"delay_us_max": 1000},
        disk=plan.disk | {"sync_us_max": 2000},
        tied=tied,
    )


def _bugs(
    kinds: str, fault: str = "", tied: bool = True, more: str = "", backup_interval_ms: int = 0
) -> Callable[..., Canary]:
    def bug(name: str, what: str, rules: str, module: str, old: str, new: str) -> Canary:
        edit, shape = Edit(f"odradek.core.{module}", old, new), partial(_eager, kinds, fault, tied, backup_interval_ms)
        return Canary(name, what, tuple(rules.split()), list, shape, 1, ("tiering", *more.split()), edit)

    return bug


def _taking_turns(purpose: Purpose) -> list[Patch]:
    """Let each attempt of a read-back end after a slice, and let the progress for one purpose expire in the queue."""
    step, idle_ns = inspections.ReadBackAttempt._step, ReadBack.idle_ns

    def step_within_a_slice(attempt: inspections.ReadBackAttempt, *arguments: Any) -> bool:
        return attempt._chunks_read < inspections.CHUNKS_PER_RECHECK and step(attempt, *arguments)

    def idle_or_queued_ns(read_back: ReadBack, now: Now) -> int:
        is_queued = read_back.purpose is purpose and not read_back._is_running
        return now.mono - read_back._advanced_at if is_queued else idle_ns(read_back, now)

    return [
        Patch(inspections.ReadBackAttempt, "_step", step_within_a_slice),
        Patch(ReadBack, "idle_ns", idle_or_queued_ns),
    ]


def _only_the_backlog(act: str, plan: Plan) -> Plan:
    """Return the plan without its faults and its other clients, which take most of its steps. Its operator has one act,
    and its slots, its chunks and its line are the smallest that seeds draw."""
    (operator,) = [client for client in plan.clients if client.kind == backlog.NAME]
    options = operator.options | {"acts": [[act, True]], "batch_bytes": 8000, "segment_batches": 2}
    operator = attrs.evolve(operator, options=options)
    net = plan.net | {bucket_line.OPTION: min(backlog.BUCKET_BYTES_PER_S)}
    plan = attrs.evolve(plan, clients=(operator,), faults=(), safety_ms=SAFETY_MS_MIN, net=net)
    return backlog.narrowed(
        configured(plan, SLOW_HEARTBEATS, {"tier_chunk_bytes": 700}), slice_factor=1, expiry_factor=1
    )


def _endless(name: str, what: str, purpose: Purpose, act: str, nodes: int) -> Canary:
    """Return the bug in which read-backs take turns, and forget their progress while they wait."""
    to_the_back = Edit(ReadBack.__module__, "is_first=not has_reached_retention_goal", "is_first=False")
    plant, shape = partial(_taking_turns, purpose), partial(_only_the_backlog, act)
    workloads = ("backlog", "dense", "tiering")
    return Canary(name, what, ("BacklogEnds", "RetentionKept"), plant, shape, nodes, workloads, to_the_back)


_written = _bugs("plain")
_read = _bugs("plain consumer admin", tied=False)
_flaky = _bugs("plain", FLAKY)
_powerless = _bugs("plain", "power")
_backed_up = _bugs("plain", tied=False, backup_interval_ms=3000)
_aborting = _bugs("source copier observer", tied=False, more="transactions")

ABORTED: Final = "ReadCommitted"

# fmt: off
TIERING_CANARIES: Final = (
    _written("TS1", "records leave the disk before their upload is decided", TIED, "log.partition.retention",
             "max(start, _local_start(log, now, stable))",
             "max(start, _expired_until(log, now, stable, config.local_retention_ms, config.local_retention_bytes))"),
    _written("TS2", "a new manifest undoes the log start (redpanda#27952, KAFKA-15351)", TIED,
             "features.tiering.controller",
             "return new._replace(start=start)", "return new._replace(start=start if new is old else 0)"),
    _written("TS3", "uploaded bytes count twice for retention (KAFKA-15479)", "RetainedAsConfigured",
             "features.tiering.uploading.leader",
             "config.retention_bytes - untiered_bytes(log) if", "config.retention_bytes - tier.size if"),
    _flaky("TS4", "a failed upload counts (KAFKA-17062)", TIED, "features.tiering.uploading.upload",
           "if isinstance(event, ObjectDone):", "if event:"),
    _powerless("TS5", "a log leads that ends before the tier (KAFKA-15241)", TIED, "features.tiering.service",
               "not (leads or log.start == log.end)", "leads"),
    _aborting("TS6", "aborts of uploaded records come from the local log (redpanda#7819)", ABORTED, "log.partition.log",
              "if self.remote is not None and self.remote.holds(file):", "if self.remote is not None and not file:"),
    _aborting("TS7", "aborts that end after a segment are left out (KAFKA-17801)", ABORTED,
              "features.tiering.caching.cache", "txn.first < entry.next and", "txn.marker < entry.next and"),
    _read("TS8", "a search by time sees only the disk (redpanda#28642)", "TimeLookup",
          "features.tiering.reading.lookup", "wanted = self._found is None or self._target is None", "wanted = False"),
    _backed_up("TS9", "objects are removed that the newest backup names", "DescriptionWhole",
               "features.tiering.service",
               "if self.backup_writer is None:", "if self.backup_writer is None or self.has_started:"),
    _written("TS10", "records leave the disk that were not read from the bucket", "DiscardedOnEvidence",
             "log.partition.retention", "gate.removable_until(log, expired, now)", "expired"),
    _endless("TS11", "a move of more partitions than slots never ends", Purpose.MOVE, backlog.MOVE, 3),
    _endless("TS12", "local retention of more partitions than slots frees no disk", Purpose.RETENTION,
             backlog.FREE_DISKS, 1),
)
# fmt: on
