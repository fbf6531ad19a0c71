"""This module plants known bugs of compaction. Each is a small patch of the core that removes one safeguard."""

from collections.abc import Callable
from typing import Any, Final

import attrs

from odradek.core.log.partition.log import Log
from odradek.core.log.recovery.replay import ReplayedLog
from odradek.core.maintenance.compaction import choice
from odradek.core.maintenance.compaction.copying import CleaningPass
from odradek.core.records.batch import Header
from odradek.core.replica import compacted
from odradek.sim.canaries.planted import Canary, Patch
from odradek.sim.clients.compacted_topics import TABLE
from odradek.sim.plans.plan import FaultPlan, Plan

ALONE: Final = ("compaction",)
BOTH: Final = ("compaction", "transactions")
EARLY: Final = ("TombstoneKeptForDeleteRetention", "LatestPerKeyPreserved")


def _markers_have_keys() -> list[Patch]:
    """Plant a bug: compaction treats every transaction marker as if it had a key that the simulated producers use, so a
    newer record with that key removes the marker (KAFKA-14055)."""
    original = CleaningPass._marker

    def marker(self: CleaningPass, header: Header, batch: memoryview) -> None:
        if self.map.fates_of_older([b"k1"], [])[0]:
            original(self, header, batch)
        else:
            self.outputs.skip(header, purged=False)

    return [Patch(CleaningPass, "_marker", marker)]


def _index_dropped_to_the_end() -> list[Patch]:
    """Plant a bug: when compaction swaps in its new segments, the log forgets all aborted transactions up to the end of
    those segments (KAFKA-13727)."""
    original = Log.swap

    def swap(log: Log, revision: int, copies: Any, *more: Any) -> None:
        original(log, revision, copies, *more)
        log.producers.txns.forget_aborted(copies[-1][0].next)

    return [Patch(Log, "swap", swap)]


def _unbounded() -> list[Patch]:
    """Let the cleaner compact every segment but the last, even if its records are not stable (KAFKA-13194)."""
    return [Patch(choice, "cleanable", lambda replica, config, now: replica.log.segments[:-1])]


def _no_horizon() -> list[Patch]:
    return [Patch(CleaningPass, "_is_expired", lambda self, header: True)]


def _swap_not_replayed() -> list[Patch]:
    """Plant a bug: recovery ignores that compaction has replaced segments, so it expects files that were removed."""
    original = ReplayedLog.begin

    def begin(self: ReplayedLog, found: Any) -> None:
        original(self, found._replace(revisions=()))

    return [Patch(ReplayedLog, "swap", lambda self, new: None), Patch(ReplayedLog, "begin", begin)]


def _deletions_missed() -> list[Patch]:
    return [Patch(compacted, "lacks_deletions", lambda batches: False)]


def _eager(map_bytes: int = 1 << 20) -> Callable[[Plan], Plan]:
    """Return a function that changes the plan of a simulated run so that compaction runs as often as possible, and is
    checked against its TLA+ specification. `map_bytes` is the size of the cleaner's key map."""
    settings = {"backoff.ms": 20, "min.cleanable.ratio": 0, "dedupe.buffer.size": map_bytes}
    config = {f"log.cleaner.{name}": str(value) for name, value in settings.items()}

    def shape(plan: Plan) -> Plan:
        nodes = [
            attrs.evolve(node, lives=tuple(attrs.evolve(life, config=life.config | config) for life in node.lives))
            for node in plan.nodes
        ]
        return attrs.evolve(plan, nodes=tuple(nodes), tied=True)

    return shape


def _long_away(plan: Plan) -> Plan:
    """Change the plan of a simulated run so that many keys are written and deleted while one node is down. There are no
    other clients or faults."""
    brief = {"delete.retention.ms": "0", "min.compaction.lag.ms": "0", "min.cleanable.dirty.ratio": "0"}
    topics = [
        attrs.evolve(topic, config=topic.config | brief) if topic.name == TABLE[0] else topic for topic in plan.topics
    ]
    clients = [
        attrs.evolve(client, gap_ms=60, options=client.options | {"keys": 80, "deletes": 0.5})
        for client in plan.clients
        if client.kind == "table-keeper"
    ]
    away = FaultPlan(at_ms=6000, kind="kill", on="n3", options={"down_ms": 6000, "pending": 0, "lag_us": 0, "mood": 0})
    plan = attrs.evolve(_eager()(plan), topics=tuple(topics), clients=tuple(clients), faults=(away,), tied=False)
    net, disk = plan.net | {"delay_us_max": 1000}, plan.disk | {"sync_us_max": 2000}
    return attrs.evolve(plan, safety_ms=12_000, dead=(), net=net, disk=disk)


COMPACTION_CANARIES: Final = (
    Canary("C1", "a key replaces markers", ("MarkerKeptWhileDataRemains",), _markers_have_keys, _eager(), 1, BOTH),
    Canary("C2", "a short pass loses aborts", ("AbortedStaysAborted",), _index_dropped_to_the_end, _eager(0), 1, BOTH),
    Canary("C4", "unstable records are compacted", ("NothingAboveMinCleaned",), _unbounded, _eager(), 1, BOTH),
    Canary("C6", "tombstones go at once", EARLY, _no_horizon, _eager(), 1, ALONE),
    Canary("C7", "recovery forgets a swap", ("RecoveredIsPrefix",), _swap_not_replayed, _eager(), 1, ALONE),
    Canary("C8", "a follower misses a tombstone", ("resurrected",), _deletions_missed, _long_away, 3, ALONE),
)
