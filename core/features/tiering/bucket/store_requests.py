"""This module sends this node's requests to the object store, and passes each completion to its callback.

It neither retries requests nor limits their number: the callers do both.

Invariant: every request ends exactly once, and never inside `send_request`.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, NamedTuple

from odradek.core.base.machine import Out
from odradek.core.effects import ObjectEffect, PutObject
from odradek.core.events import UNAVAILABLE, ObjectDone, ObjectFailed
from odradek.core.features.tiering.bucket.bucket_health import OPERATIONS, BucketHealth
from odradek.core.types import MS, Instant, Now

if TYPE_CHECKING:
    from odradek.core.features.tiering.ports import TieringServices

Completion = ObjectDone | ObjectFailed
Continuation = Callable[[Completion, Now, Out], None]


class ObjectTicket(NamedTuple):
    """Identifies one request to the object store. It comes back with the request's completion."""

    ticket: int


class NoStore(NamedTuple):
    """A timer that fails a request to the object store, on a node that has tiered topics but no store configured."""

    store_requests: StoreRequests
    token: ObjectTicket

    def expire(self, now: Now, out: Out) -> None:
        """Fail the request as `UNAVAILABLE`."""
        self.store_requests.completed(ObjectFailed(self.token, UNAVAILABLE, "remote.storage.url is not set"), now, out)


class StoreRequests:
    """The requests that a node has in flight to the object store."""

    __slots__ = ("_broker", "_tickets", "health", "puts_settle_at", "waiting")

    def __init__(self, broker: TieringServices) -> None:
        self._broker = broker
        self._tickets = 0
        self.waiting: dict[ObjectTicket, tuple[Continuation, str, Instant]] = {}
        """The callback, the operation and the start time of each request."""
        self.health = BucketHealth()
        self.puts_settle_at: Instant = 0
        """From then on, no put that has failed so far is expected to take effect."""

    def allow_for_late_put(self, now: Now) -> None:
        """Note that a put whose result is unknown may have been sent until now."""
        self.puts_settle_at = now.mono + self._broker.limits.tier_late_put_ms * MS

    def puts_in_flight(self) -> set[ObjectTicket]:
        return {ticket for ticket, (_, operation, _) in self.waiting.items() if operation == OPERATIONS[PutObject]}

    def send_request(self, effect: ObjectEffect, then: Continuation, now: Now, out: Out) -> None:
        """Send a request to the object store, by emitting `effect` with a new token. The callback `then` gets the
        completion."""
        self._tickets += 1
        token = ObjectTicket(self._tickets)
        self.waiting[token] = then, OPERATIONS[type(effect)], now.mono
        if self._broker.config.remote_storage_url:
            out.do(effect._replace(then=token))
        else:
            self._broker.timers.set(NoStore(self, token), now.mono)

    def completed(self, event: Completion, now: Now, out: Out) -> None:
        """Record the outcome of a request, and pass its completion to its callback."""
        then, operation, began = self.waiting.pop(event.then)
        self.health.completed(operation, began, event, now, out)
        if isinstance(event, ObjectFailed) and operation == OPERATIONS[PutObject]:
            self.allow_for_late_put(now)
        then(event, now, out)
