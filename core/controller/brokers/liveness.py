"""The active controller tracks here which brokers are alive, with one session for each broker.

Sessions are not in the metadata log.  A new active controller gives every broker that is not fenced a full session,
because it cannot know when they last sent a heartbeat.

A controller whose own process stands still reads no heartbeats. That time must not count against the brokers, so the
controller is woken several times in each session, and postpones all sessions by as much as a wake-up comes late.

Invariant: sessions are in the order in which they expire, so the first one determines when to check again.
"""

from typing import Final, NamedTuple

from odradek.core.types import MS, Instant, NodeId

WAKE_UPS_PER_SESSION: Final = 3
"""So a pause of the controller uses up at most a third of a session."""


class BrokerSession(NamedTuple):
    """The session of one broker process."""

    epoch: int
    ends: Instant


class Liveness:
    """The table of broker sessions. A session expires `timeout_ms` (`broker.session.timeout.ms`) after the last
    heartbeat."""

    __slots__ = ("_sessions", "_timeout", "wake_by")

    def __init__(self, timeout_ms: int) -> None:
        self._timeout = timeout_ms * MS
        self._sessions: dict[NodeId, BrokerSession] = {}
        self.wake_by: Instant = 0
        """While there are sessions, `discount_pause` must be called again by this time."""

    def discount_pause(self, now: Instant) -> None:
        """Record that the controller runs, and give the sessions back the time for which it evidently did not. Call
        this before `renew` and `overdue`."""
        if (late := now - self.wake_by) > 0:
            self._sessions = {
                node_id: session._replace(ends=session.ends + late) for node_id, session in self._sessions.items()
            }
        self.wake_by = now + self._timeout // WAKE_UPS_PER_SESSION

    def renew(self, node_id: NodeId, epoch: int, now: Instant) -> None:
        """Restart the session of a broker that registered with `epoch`, or sent a heartbeat that was accepted."""
        self._sessions.pop(node_id, None)
        self._sessions[node_id] = BrokerSession(epoch, now + self._timeout)

    def end(self, node_id: NodeId, now: Instant) -> None:
        """The broker's process has ended: end its session now."""
        session = self._sessions.pop(node_id, None)
        if session is not None:
            self._sessions = {node_id: session._replace(ends=min(session.ends, now)), **self._sessions}

    def alive(self, node_id: NodeId) -> bool:
        """Whether the broker has a session."""
        return node_id in self._sessions

    @property
    def deadline(self) -> Instant | None:
        """When the next session ends; None when there is none."""
        for session in self._sessions.values():
            return session.ends
        return None

    def overdue(self, now: Instant) -> list[tuple[NodeId, int]]:
        """The brokers whose sessions have expired, with their epochs.  Each is returned once, and must be fenced."""
        expired = [(node_id, session.epoch) for node_id, session in self._sessions.items() if session.ends <= now]
        for node_id, _ in expired:
            del self._sessions[node_id]
        return expired
