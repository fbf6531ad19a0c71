"""This module caches the schema ids that are registered, and schedules the lookups of all others.

Only registered ids are cached. A rejection always comes from a lookup that was sent after the batch had arrived, so a
schema can be used as soon as it is registered. But every batch with an unregistered id then needs a lookup. To protect
the registry, all lookups are delayed when too many have failed or found no schema (`MISS_COST_MS`).

Invariant: a waiter that joins a lookup gets no rejection from an earlier one. A failed lookup never changes the cache.
"""

from collections import OrderedDict
from typing import Final, Protocol

from odradek.core.base.machine import Out
from odradek.core.base.timers import Timers
from odradek.core.effects import LookUpSchema
from odradek.core.events import SchemaLookedUp
from odradek.core.features.schema_validation.registry import SchemaQuery
from odradek.core.types import MS, Instant, Now

CACHED_MAX: Final = 10_000
IN_FLIGHT_MAX: Final = 4
QUEUED_MAX: Final = 1_000

MISS_COST_MS: Final = 50
"""On average, at most one lookup in this time may be a *miss*: one that fails, or finds the id not registered."""

MISS_BURST: Final = 20
"""The number of misses that may follow one another at once."""


class LookupWaiter(Protocol):
    """A request that waits for a lookup."""

    def looked_up(self, result: SchemaLookedUp, now: Now, out: Out) -> None:
        """Take the result. The cache has been updated already."""


class Lookup:
    """One lookup that is queued or in flight."""

    __slots__ = ("urgent", "waiters")

    def __init__(self) -> None:
        self.urgent = False
        """Whether it is sent before the lookups that are not urgent. It becomes urgent when a request joins it whose
        connection is not known to have sent an invalid batch."""
        self.waiters: dict[LookupWaiter, None] = {}


class Lookups:
    """The cache and the lookups of one node."""

    __slots__ = ("_in_flight", "_misses_paid_at", "_queued", "_timers", "failed", "is_failing", "registered", "sent")

    def __init__(self, timers: Timers) -> None:
        self._timers = timers
        self.registered: OrderedDict[SchemaQuery, Instant] = OrderedDict()
        """The cache: each registered id with the time at which a lookup of it was last queued or succeeded, the least
        recently used first."""
        self._queued: dict[SchemaQuery, Lookup] = {}
        self._in_flight: dict[SchemaQuery, Lookup] = {}
        self._misses_paid_at: Instant = 0
        """The state of the rate limit, a leaky bucket. Each miss moves this time MISS_COST_MS further into the future.
        No lookup is sent while it is more than MISS_BURST such steps ahead."""
        self.is_failing = False
        """Whether the last lookup failed."""
        self.sent = 0
        self.failed = 0

    def refresh(self, query: SchemaQuery, now: Now, out: Out) -> None:
        """Look up a cached id again in the background. This leaves half of the queue to unknown ids."""
        if len(self._queued) < QUEUED_MAX // 2:
            self.registered[query] = now.mono
            self._queued.setdefault(query, Lookup())
            self._send(now, out)

    def join(self, query: SchemaQuery, waiter: LookupWaiter, urgent: bool, now: Now, out: Out) -> bool:
        """Let a request wait for a lookup that has not been sent yet. Returns False if the queue is full."""
        if query not in self._queued and len(self._queued) >= (QUEUED_MAX if urgent else QUEUED_MAX // 2):
            return False
        lookup = self._queued.setdefault(query, Lookup())
        lookup.urgent |= urgent
        lookup.waiters[waiter] = None
        if query in self.registered:
            self.registered[query] = now.mono
        self._send(now, out)
        return True

    def leave(self, query: SchemaQuery, waiter: LookupWaiter) -> None:
        """End the wait of a request. The lookup of an unknown id is not sent if no request waits for it any more."""
        if query in self._in_flight:
            self._in_flight[query].waiters.pop(waiter, None)
        if (lookup := self._queued.get(query)) is not None:
            lookup.waiters.pop(waiter, None)
            if not lookup.waiters and query not in self.registered:
                del self._queued[query]

    def completed(self, result: SchemaLookedUp, now: Now, out: Out) -> None:
        """Update the cache with the result of a lookup, and pass the result to the requests that wait for it."""
        query: SchemaQuery = result.query
        waiters = self._in_flight.pop(query).waiters
        self._log_health(result.failure, out)
        if result.failure:
            self.failed += 1
        elif result.rejection:
            self.registered.pop(query, None)
        else:
            self.registered[query] = now.mono
            if len(self.registered) > CACHED_MAX:
                self.registered.popitem(last=False)
            waiters |= self._queued.pop(query, Lookup()).waiters
        if result.failure or result.rejection:
            self._misses_paid_at = max(self._misses_paid_at, now.mono) + MISS_COST_MS * MS
        for waiter in waiters:
            waiter.looked_up(result, now, out)
        self._send(now, out)

    def expire(self, now: Now, out: Out) -> None:
        """Handle the timer: the rate of misses allows further lookups."""
        self._send(now, out)

    def _send(self, now: Now, out: Out) -> None:
        """Send as many queued lookups as the limits allow, but never two of the same id at a time."""
        allowed_at = self._misses_paid_at - MISS_BURST * MISS_COST_MS * MS
        if self._queued and now.mono < allowed_at:
            self._timers.set(self, allowed_at)
            return
        while len(self._in_flight) < IN_FLIGHT_MAX:
            ready = [query for query in self._queued if query not in self._in_flight]
            if not ready:
                return
            chosen = next((query for query in ready if self._queued[query].urgent), ready[0])
            self._in_flight[chosen] = self._queued.pop(chosen)
            self.sent += 1
            out.do(LookUpSchema(chosen))

    def _log_health(self, failure: str, out: Out) -> None:
        if failure and not self.is_failing:
            out.note("the schema registry is not usable, only known schema ids pass", level="warning", why=failure)
        elif self.is_failing and not failure:
            out.note("the schema registry is usable again")
        self.is_failing = bool(failure)
