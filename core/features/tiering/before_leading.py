"""This module lets an elected replica find the uploads beyond its log that a recovered quorum has forgotten.

A *recovered quorum* is the metadata quorum that `odradek log recover-quorum` builds from a surviving node. Its metadata
may lack the last uploads of a partition, and may let a replica lead that lacks those records too: one that had fallen
behind, or has lost its disk. Such a leader would give their offsets to new records, and its own uploads would later
make their objects garbage. Yet the bucket may have the only copy of them.

So the first leader after a recovery searches the bucket before it leads. If it finds a manifest (the object that lists
the uploaded segments) that ends beyond its log, it proposes that manifest to the controller. When the metadata has it,
`Tiering.prepare` lets the replica begin at the end of those uploads, like any other that is behind them.

Invariant: after a recovery, no record is appended to a tiered partition before a replica has finished this search.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from odradek.core.base.machine import Out
from odradek.core.features.tiering.adoption import Adoption
from odradek.core.log.log import Log
from odradek.core.log.tier import Tier
from odradek.core.quorum.jumps import EPOCH_JUMP
from odradek.core.types import MS, Now, TopicPartition

if TYPE_CHECKING:
    from odradek.core.features.tiering.service import Tiering

RETRY_MS_FIRST: Final = 200
RETRY_MS_MAX: Final = 10_000

SEARCH_IS_SLOW: Final = "an elected replica waits for a search of the bucket, because the quorum was recovered"


def needs_search(log: Log, tier: Tier, leader_epoch: int) -> bool:
    """Return whether the quorum was recovered after the last upload, and after the last leader epoch that the log
    knows. A recovery adds `EPOCH_JUMP` to every leader epoch, far more than elections do, so an epoch divided by it is
    the number of recoveries. The difference would not do: the log may know later epochs than the survivor did."""
    return leader_epoch // EPOCH_JUMP > max(0, tier.epoch, log.latest_epoch) // EPOCH_JUMP


class SearchBeforeLeading:
    """One search of the bucket, by a replica that the metadata names as the leader in `leader_epoch`."""

    def __init__(self, tiering: Tiering, partition: TopicPartition, log: Log, tier: Tier, leader_epoch: int) -> None:
        self.tiering = tiering
        self.partition = partition
        self.log = log
        self.leader_epoch = leader_epoch
        self.has_ended = False
        """Whether the search is over, and the metadata has what it has found."""
        self._adoption = Adoption(self, tier, beyond_log=True)
        self._retry_ms = RETRY_MS_FIRST
        """The time after which the search is continued if no response does that, as after a failed request."""

    @property
    def _is_current(self) -> bool:
        return self.tiering.searches.get(self.partition) is self and not self.log.closed

    @property
    def proposal(self) -> Tier | None:
        """The uploads that the search has found, until the controller has decided on them; otherwise None."""
        found, tier = self._adoption.found, self.log.tier
        if found is None or tier is None or not self._is_current:
            return None
        return found if (found.generation, found.number) == (tier.generation, tier.number + 1) else None

    def proceed(self, now: Now, out: Out) -> None:
        """Continue the search, propose its result, and set `has_ended` if nothing is left to do."""
        timers = self.tiering.broker.timers
        if not self._adoption.is_over:
            self._adoption.proceed(now, out)
        if self.proposal is not None:
            self.tiering.proposals.want(self, now)
        self.has_ended = self._adoption.is_over and self.proposal is None
        if self.has_ended:
            timers.cancel(self)
        elif self not in timers:
            timers.set(self, now.mono + self._retry_ms * MS)

    def visit(self, now: Now, out: Out) -> None:
        """Try again to let the replica lead, which calls `proceed`. This follows each response of the bucket."""
        if self._is_current:
            self.tiering.lead_if_waiting(self.partition, now, out)

    arrived = visit

    def expire(self, now: Now, out: Out) -> None:
        """Handle the timer: retry after longer and longer pauses, and warn once when they reach their maximum."""
        if self._is_current and self._retry_ms < RETRY_MS_MAX <= 2 * self._retry_ms:
            out.note(SEARCH_IS_SLOW, level="warning", log=self.log.name)
        self._retry_ms = min(2 * self._retry_ms, RETRY_MS_MAX)
        self.visit(now, out)
