"""A broker hands out producer ids from blocks that the controller has reserved for it in the metadata log.

Invariant: a cluster hands out each id at most once.  A block is used only after its record is committed; the unused
rest of a block is lost in a restart (KIP-730).
"""

from __future__ import annotations

from collections import deque
from typing import Protocol

from odradek.core.base.machine import Out
from odradek.core.cluster.links import RequestFailure
from odradek.core.cluster.ports import ClusterServices
from odradek.core.controller.brokers.producer_blocks import ProducerIdBlock
from odradek.core.types import Now
from odradek.core.wire.producers import AllocateProducerIdsRequest, AllocateProducerIdsResponse

ALLOCATE_MS = 5_000
"""How long a request waits for a new block."""


class ProducerIdWaiter(Protocol):
    """A waiter has requested a producer id, and receives the result."""

    def on_producer_id(self, producer_id: int, out: Out) -> None:
        """Receive the producer id that was allocated for this waiter."""

    def on_no_producer_id(self, out: Out) -> None:
        """Handle a failed allocation: no producer id is available now."""


class ProducerIds:
    """This machine holds the broker's current block of producer ids, and requests the next when it is used up."""

    __slots__ = ("_block", "_broker", "_in_flight", "_waiting")

    def __init__(self, broker: ClusterServices) -> None:
        self._broker = broker
        self._block = ProducerIdBlock(0, 0)
        """The ids of the current block that have not been handed out yet."""
        self._in_flight = False
        """Whether an AllocateProducerIds request is in flight."""
        self._waiting: deque[ProducerIdWaiter] = deque()

    def request_id(self, waiter: ProducerIdWaiter, now: Now, out: Out) -> None:
        """Pass a producer id to `waiter`, at once or when a new block is committed."""
        if self._block.size:
            self._give(waiter, out)
            return
        self._waiting.append(waiter)
        if self._in_flight:
            return
        self._in_flight = True
        broker = self._broker
        request = AllocateProducerIdsRequest(broker_id=broker.config.node_id, broker_epoch=broker.epoch)
        broker.controllers.send_request(request, ALLOCATE_MS, self, now, out)

    def _give(self, waiter: ProducerIdWaiter, out: Out) -> None:
        first, size = self._block
        self._block = ProducerIdBlock(first + 1, size - 1)
        waiter.on_producer_id(first, out)

    def on_response(self, body: AllocateProducerIdsResponse, now: Now, out: Out) -> None:
        """Hand out ids from the block that the controller has committed, or fail all waiters if it rejected the
        request."""
        self._in_flight = False
        if body.error_code:
            self._deny(out)
            return
        self._block = ProducerIdBlock(body.producer_id_start, body.producer_id_len)
        while self._waiting and self._block.size:
            self._give(self._waiting.popleft(), out)
        if self._waiting:
            self.request_id(self._waiting.popleft(), now, out)

    def on_no_response(self, why: RequestFailure, now: Now, out: Out) -> None:
        """Fail all waiters, because the controller did not respond."""
        self._in_flight = False
        self._deny(out)

    def _deny(self, out: Out) -> None:
        while self._waiting:
            self._waiting.popleft().on_no_producer_id(out)
