"""This module batches the items that transactions send to other brokers, such as markers and verifications.

An item is sent at once while few requests to its broker are in flight. Otherwise it waits, and shares the next request
with the other items that wait.

Invariant: every item completes once, and never inside `add`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, Protocol

from odradek.core.base.machine import Out
from odradek.core.cluster.inter_broker import InterBrokerClient
from odradek.core.cluster.links import RequestFailure
from odradek.core.types import NodeId, Now

if TYPE_CHECKING:
    from odradek.core.features.transactions.ports import TransactionServices


IN_FLIGHT_MAX: Final = 4
"""The most requests in flight to one broker."""
ITEMS_MAX: Final = 500
"""The most items in one request."""
REQUEST_TIMEOUT_MS: Final = 8_000
"""The timeout of a request."""


class BatchOwner[T](Protocol):
    """The user of a `Batcher`, which builds the requests and handles their responses."""

    def request_for(self, items: list[T]) -> object:
        """The request that carries these items."""

    def ended(self, items: list[T], response: Any | None, now: Now, out: Out) -> None:
        """Handle the response to the request for these items; None if the request failed."""


class Batcher[T]:
    """Queues items, such as transaction markers, for each broker, and sends many of them in one request over a
    connection of its own.

    The queues need no bound of their own: each item belongs to a client's request or a transaction, and those are
    bounded.
    """

    __slots__ = ("_broker", "_in_flight", "_lane", "_owner", "_queues")

    def __init__(self, broker: TransactionServices, lane: str, owner: BatchOwner[T]) -> None:
        self._broker = broker
        self._lane = lane
        self._owner = owner
        self._queues: dict[NodeId, list[T]] = {}
        self._in_flight: dict[NodeId, int] = {}

    def add(self, node: NodeId, item: T) -> None:
        """Queue an item for a broker.  Call `flush` in the same step."""
        self._queues.setdefault(node, []).append(item)

    def flush(self, now: Now, out: Out) -> None:
        """Send what is queued, as far as the bound on requests in flight allows."""
        for node, queue in self._queues.items():
            while queue and self._in_flight.setdefault(node, 0) < IN_FLIGHT_MAX:
                sent = BatchedRequest(self, node, queue[:ITEMS_MAX])
                del queue[:ITEMS_MAX]
                self._in_flight[node] += 1
                request = self._owner.request_for(sent.items)
                InterBrokerClient(self._broker, node, self._lane).send_request(
                    request, REQUEST_TIMEOUT_MS, sent, now, out
                )

    def ended(self, sent: BatchedRequest[T], response: object, now: Now, out: Out) -> None:
        """Complete a request; `response` is None if it failed. The items queued for the same broker then fail too,
        because another broker may be responsible for them by now."""
        self._in_flight[sent.node] -= 1
        behind = self._queues.pop(sent.node, []) if response is None else []
        self._owner.ended(sent.items + behind, response, now, out)
        self.flush(now, out)


class BatchedRequest[T]:
    """One request in flight, which passes its response to the batcher."""

    __slots__ = ("batcher", "items", "node")

    def __init__(self, batcher: Batcher[T], node: NodeId, items: list[T]) -> None:
        self.batcher = batcher
        self.node = node
        self.items = items

    def on_response(self, body: object, now: Now, out: Out) -> None:
        self.batcher.ended(self, body, now, out)

    def on_no_response(self, why: RequestFailure, now: Now, out: Out) -> None:
        self.batcher.ended(self, None, now, out)
