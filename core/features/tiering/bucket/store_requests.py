"""This module sends this node's requests to the object store, and passes each completion to its callback.

It neither retries requests nor limits their number: the callers do both.

Invariant: every request ends exactly once, and never inside `send_request`.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, NamedTuple

from odradek.core.base.machine import Out
from odradek.core.effects import ObjectEffect
from odradek.core.events import UNAVAILABLE, ObjectDone, ObjectFailed
from odradek.core.features.tiering.bucket.bucket_health import OPERATIONS, BucketHealth
from odradek.core.types import Instant, Now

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

    __slots__ = ("_broker", "_tickets", "health", "waiting")

    def __init__(self, broker: TieringServices) -> None:
        self._broker = broker
        self._tickets = 0
        self.waiting: dict[ObjectTicket, tuple[Continuation, str, Instant]] = {}
        """The callback, the operation and the start time of each request."""
        self.health = BucketHealth()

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
        then(event, now, out)
