"""This module collects the responses of several shards of a coordinator into one response to the client."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Generic

from odradek.core.base.machine import Out
from odradek.core.connections.session import Call
from odradek.core.kernel.broker import Broker
from odradek.core.wire.schema import Body

Combine = Callable[[Call[Body], list[Any]], object]
"""A module-level function that builds the response to a call from the shards' responses, which are in request order."""


class GatheredCall(Generic[Body]):  # noqa: UP046 - `Body` is covariant
    """This is a request that collects several responses of shards, and combines them into one response to the
    client."""

    __slots__ = ("broker", "call", "combine", "missing", "parts")

    def __init__(self, broker: Broker, call: Call[Body], count: int, combine: Combine[Body]) -> None:
        self.broker = broker
        self.call = call
        self.combine = combine
        self.parts: list[Any] = [None] * count
        self.missing = count
        """The number of `parts` that have not arrived yet."""

    def part(self, index: int) -> GatheredPart:
        """Return the ticket (the receiver of a shard's response) whose response fills position `index` among the
        collected responses."""
        return GatheredPart(self, index)

    def put(self, index: int, body: object, out: Out) -> None:
        """Store one shard's response at position `index`. If no other is missing, send the combined response to the
        client."""
        assert self.parts[index] is None, "a shard answers a ticket once"
        self.parts[index] = body
        self.missing -= 1
        if self.missing == 0:
            self.broker.reply(self.call, self.combine(self.call, self.parts), out)

    def respond_empty(self, out: Out) -> None:
        """Send an empty response, for a request that involves no shard."""
        self.broker.reply(self.call, self.combine(self.call, []), out)


class GatheredPart:
    """This is the ticket for one part of a `GatheredCall`."""

    __slots__ = ("gathering", "index")

    def __init__(self, gathering: GatheredCall, index: int) -> None:
        self.gathering = gathering
        self.index = index

    def on_shard_response(self, body: object, out: Out) -> None:
        """Pass the shard's response to the `GatheredCall`."""
        self.gathering.put(self.index, body, out)
