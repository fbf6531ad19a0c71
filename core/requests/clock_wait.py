"""Requests of clients wait while a node compares its clock with those of its peers after a jump.

Until the peers have responded, the node cannot know whether the new time is right, as when a machine wakes up, or
wrong. With either guess, it could reject good records for their timestamps, or stamp records, committed offsets and
deleted topics with a time by which they expire early. The comparison usually takes one round trip.

Invariant: a connection's requests are served in their order, and wait at most about `clock.COMPARISON_MS` for a jump.
"""

from typing import Final

from odradek.core.base.machine import Out
from odradek.core.connections.served import ServedApi
from odradek.core.connections.session import Call, HeldCall, Session
from odradek.core.kernel.broker import Broker
from odradek.core.types import MS, Now
from odradek.core.watchdog.clock import COMPARISON_MS
from odradek.core.wire.keys import ApiKey

SERVED_AT_ONCE: Final = frozenset(
    {
        ApiKey.API_VERSIONS,
        ApiKey.SASL_HANDSHAKE,
        ApiKey.SASL_AUTHENTICATE,
        ApiKey.CHECK_PEER,
        ApiKey.FETCH,
        ApiKey.METADATA,
    }
)
"""The peers need the first four for the comparison itself. The others keep replication and consumers going."""

PAUSE_MS_FIRST: Final = 5
PAUSE_MS_MAX: Final = 200


def hold(broker: Broker, call: Call, served: ServedApi, now: Now) -> bool:
    """Hold a call that has arrived during a comparison, or behind a call that is held for one. Returns False if the
    call need not wait, because of its API or because it has arrived on a controller listener."""
    session = call.session
    if not session.waits_for_clock:
        if call.api_key in SERVED_AT_ONCE or session.handlers is not broker.handlers_by_listener[0]:
            return False
        session.waits_for_clock = True
        session.expected_produce = None  # The fast path for Produce would overtake the held calls.
        broker.timers.set(ClockWait(broker, session, now), now.mono + PAUSE_MS_FIRST * MS)
    session.held[call] = HeldCall(served.handler, frozenset(ApiKey) if served.overtakes is None else served.overtakes)
    return True


class ClockWait:
    """The timer of one connection whose calls are held. It checks the clock at growing intervals."""

    __slots__ = ("_broker", "_ends_at", "_pause_ms", "_session")

    def __init__(self, broker: Broker, session: Session, now: Now) -> None:
        self._broker = broker
        self._session = session
        self._pause_ms = PAUSE_MS_FIRST
        self._ends_at = now.mono + COMPARISON_MS * MS
        """The wait ends at this time, even if the clock has jumped again."""

    def expire(self, now: Now, out: Out) -> None:
        """Serve the held calls if the comparison is over."""
        if now.mono < self._ends_at and self._broker.watchdog.clock.is_being_compared(now):
            self._pause_ms = min(2 * self._pause_ms, PAUSE_MS_MAX)
            self._broker.timers.set(self, now.mono + self._pause_ms * MS)
        else:
            self._session.end_wait_for_clock(out)
