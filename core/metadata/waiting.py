"""This module holds requests that wait for a decision to be committed, or for an active controller to be known.

A decision is the batch of metadata records that the controller appends for one change.

Invariant: everything that waits is notified exactly once; for decisions, in their order.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import NamedTuple, Protocol

from odradek.core.base.machine import Out
from odradek.core.connections.session import Call
from odradek.core.controller.state.records import MetadataRecord
from odradek.core.controller.state.view import DecisionAction
from odradek.core.errors import ErrorCode
from odradek.core.metadata.ports import MetadataServices
from odradek.core.types import Now, Offset


class DecisionWaiter(Protocol):
    """A waiter is notified when a decision is committed, or has failed."""

    def committed(self, now: Now, out: Out) -> None:
        """The decision is committed, and its topics can be used on this node."""

    def failed(self, code: ErrorCode, now: Now, out: Out) -> None:
        """The decision is not committed, and may never be."""


class ProposedDecision(NamedTuple):
    """This is a decision that is not committed yet. `upto` is the offset after its last record."""

    upto: Offset
    waiter: DecisionWaiter


class WrittenDecision(NamedTuple):
    """A batch of records that the controller has appended to the metadata log, with the names of the actions that it
    stands for in the formal specification."""

    upto: Offset
    records: tuple[MetadataRecord, ...]
    labels: tuple[DecisionAction, ...]


class DecisionQueue:
    """This queue holds the waiters of uncommitted decisions, and the calls that wait for an active controller.

    Its size is bounded by the number of parked calls of a broker, and by the requests of a node to its own controller.
    """

    __slots__ = ("_broker", "calls", "decisions")

    def __init__(self, broker: MetadataServices) -> None:
        self._broker = broker
        self.decisions: deque[ProposedDecision] = deque()
        self.calls: dict[Call, Callable[[Call, Now, Out], None]] = {}
        """Calls that arrived while no active controller was known, each with its handler."""

    def committed(self, upto: Offset, now: Now, out: Out) -> None:
        """Notify the waiters of all decisions that end at `upto` or before, which are committed."""
        while self.decisions and self.decisions[0].upto <= upto:
            self.decisions.popleft().waiter.committed(now, out)

    def failed(self, above: Offset, code: ErrorCode, now: Now, out: Out) -> None:
        """Fail the waiters of the decisions that end after `above`, which may never be committed."""
        lost = [proposed for proposed in self.decisions if proposed.upto > above]
        self.decisions = deque(proposed for proposed in self.decisions if proposed.upto <= above)
        for proposed in lost:
            proposed.waiter.failed(code, now, out)

    def controller_known(self, now: Now, out: Out) -> None:
        """Handle the calls that waited for an active controller."""
        calls, self.calls = self.calls, {}
        for call, handler in calls.items():
            self._broker.unpark(call)
            handler(call, now, out)
