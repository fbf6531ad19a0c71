"""This checker follows the producers that a node forgets because it has more than `limits.producers`.

Invariant (ProducersKeptBelowLimit): a node evicts producers only while it has more than the limit, and keeps nearly as
many as the limit. An eviction excuses only the producers that it has taken, and only their batches up to then.
"""

from typing import Final, NamedTuple

from odradek.core import effects as ef
from odradek.core.base.notes import PRODUCERS_EVICTED
from odradek.core.node import Node
from odradek.core.types import Offset
from odradek.sim.world import Violation

EVICTIONS: Final = "evictions of producers"
"""The counter of the times that a log has forgotten producers at the limit."""
SPARE_PART: Final = 100
"""An eviction may make room for this part of the limit, and at least for one producer."""


class Eviction(NamedTuple):
    """The state of a log after it has forgotten producers at the limit."""

    end: Offset
    kept: frozenset[int]
    """The ids of the producers that it still had."""


class Evictions:
    """The evictions on one disk, through all processes that use it."""

    def __init__(self) -> None:
        self._by_log: dict[str, tuple[Eviction, ...]] = {}

    def copy(self) -> Evictions:
        """Return the evictions for a copy of the disk."""
        copied = Evictions()
        copied._by_log = dict(self._by_log)
        return copied

    def stepped(self, node: Node, effects: list[ef.Effect]) -> None:
        """Check and record the evictions that a node reports in one step."""
        notes = [effect.fields for effect in effects if type(effect) is ef.Note and effect.text == PRODUCERS_EVICTED]
        if not notes:
            return
        logs, limit = node.store.logs, node.limits.producers_max
        counts = [len(log.producers) for log in logs.values() if len(log.producers)]
        kept, forgotten = sum(counts), sum(fields["forgotten"] for fields in notes)
        rounding = len(counts) + len(notes)  # Each log keeps a whole number of producers, which may be 0.
        if kept + forgotten <= limit or kept < limit - max(1, limit // SPARE_PART) - rounding:
            what = f"a node forgets {forgotten} producers and keeps {kept}, although its limit is {limit}"
            raise Violation("ProducersKeptBelowLimit", what)
        for fields in notes:
            log = logs[fields["log"]]
            eviction = Eviction(log.end, frozenset(log.producers.table))
            self._by_log[log.name] = (*self._by_log.get(log.name, ()), eviction)

    def has_any(self, log: str) -> bool:
        """Return whether a log has ever forgotten producers at the limit."""
        return log in self._by_log

    def explain(self, log: str, producer_id: int, offset: Offset) -> bool:
        """Return whether an eviction explains that a log has forgotten the batch of a producer at this offset."""
        return any(offset < end and producer_id not in kept for end, kept in reversed(self._by_log.get(log, ())))
