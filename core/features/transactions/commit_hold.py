"""This module delays commits for a moment, so that a backup can read a cut that splits no transaction.

A hold only delays EndTxn requests, as a slow network could. It is not stored or replicated: the backup checks its cut
itself, and tries again if a commit got through.

Invariant: a commit waits for one hold at most, and so for at most `HOLD_MS_MAX`. After a hold, commits pass for at
least as long as it lasted, however often a hold is requested.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from odradek.core.base.machine import Out
from odradek.core.connections.session import Call, CallUnblocked
from odradek.core.kernel.broker import Broker, Handler
from odradek.core.types import MS, Instant, Now

HOLD_MS_MAX: Final = 2000


class CommitHold:
    """The hold of one node, and the commits that wait for its end."""

    __slots__ = ("began_at", "ends_at", "waiting")

    def __init__(self) -> None:
        self.began_at: Instant = 0
        self.ends_at: Instant = 0
        """When the present hold ends, or when the last one has ended."""
        self.waiting: dict[Call, _HeldCommit] = {}
        """The parked commits. The limit on parked calls bounds their number."""

    def request(self, duration_ms: int, now: Now) -> None:
        """Begin a hold, or end it if `duration_ms` is 0. A request during a hold, or too soon after one, is ignored."""
        if duration_ms == 0 and now.mono < self.ends_at:
            self.ends_at = now.mono
            for call, held in self.waiting.items():
                held.broker.park(call, held, now.mono)
        elif duration_ms > 0 and now.mono - self.ends_at >= self.ends_at - self.began_at:
            self.began_at = now.mono
            self.ends_at = now.mono + min(duration_ms, HOLD_MS_MAX) * MS

    def delay(self, broker: Broker, call: Call, then: Handler, timeout_left_ms: int, now: Now) -> bool:
        """Park a commit, and call `then` after the hold. Returns False if the commit must be served at once.
        `timeout_left_ms` is the time until its transaction times out."""
        # The other half is left for the commit itself, so that a backup never makes a transaction abort.
        until = min(self.ends_at, now.mono + timeout_left_ms // 2 * MS)
        held = _HeldCommit(self, broker, call, then)
        if until <= now.mono or not broker.park(call, held, until):
            return False
        self.waiting[call] = held
        return True


class _HeldCommit(NamedTuple):
    """An EndTxn request that is parked until the hold ends."""

    hold: CommitHold
    broker: Broker
    call: Call
    then: Handler

    def expire(self, now: Now, out: Out) -> None:
        del self.hold.waiting[self.call]
        self.broker.unpark(self.call)
        out.emit(CallUnblocked(self.call, self.then))

    def abandon(self, out: Out) -> None:
        """The connection has closed, and the producer sends its request again."""
        del self.hold.waiting[self.call]
