"""This module records the progress of one follower, as its fetches report it to the leader.

`followers` derives the ISR and the high watermark from it.

Invariant: `end` is a guarantee of the follower. Everything below it is as safe there as the topic's durability
requires.
"""

from typing import Final, Protocol

from odradek.core.replica.context import NO_BROKER_EPOCH
from odradek.core.types import ConnId, Instant, NodeId, Offset
from odradek.core.wire.schema import INT64_MAX

NEVER: Final[Instant] = -(2**63)


class SessionClock(Protocol):
    """A clock gives the time at which a fetch session was last used. Each fetch in a session implicitly repeats the
    position of every partition that it does not name (KIP-227)."""

    @property
    def last_used_at(self) -> Instant: ...


class Progress:
    """This class is the leader's view of one follower. `end` and `broker_epoch` are -1 until the follower has fetched
    from this leader in this epoch."""

    __slots__ = (
        "accepts_records",
        "broker_epoch",
        "caught_up_at",
        "conn",
        "copying",
        "end",
        "high_watermark",
        "last_fetch_at",
        "leader_end",
        "node",
        "session",
        "start",
        "withdrawn_at",
    )

    def __init__(self, node: NodeId, caught_up: Instant) -> None:
        self.node = node
        self.end: Offset = -1
        self.start: Offset = -1
        """The follower's log start offset, which holds even after a power failure."""
        self.high_watermark: Offset = INT64_MAX
        """The high watermark that the follower knows. When the leader's is beyond it, the follower's fetch gets its
        response at once."""
        self.broker_epoch = NO_BROKER_EPOCH
        self.conn = ConnId(0)
        """The newest connection on which the follower has fetched this partition (see `use_connection`)."""
        self.caught_up_at = caught_up
        """The last time at which the follower had everything that the leader had."""
        self.last_fetch_at: Instant = NEVER
        """The time of the follower's last fetch that named this partition."""
        self.leader_end: Offset = -1
        """The leader's log end at the time `last_fetch_at`."""
        self.session: SessionClock | None = None
        self.copying = False
        """Whether the follower is still rebuilding its log: the log was empty or lacked committed records, and has not
        reached a record of the current leader epoch since."""
        self.accepts_records = True
        """Whether the follower has disk space for records; if not, it requests no bytes."""
        self.withdrawn_at: Instant = NEVER
        """When the controller removed the follower from the ISR although its broker was live, as it does before it
        fences a broker with many partitions."""

    @property
    def is_withdrawn(self) -> bool:
        """Whether the follower has not fetched since `withdrawn_at`. It may be dead, although it lacks no record."""
        return not self.has_fetched_since(self.withdrawn_at)

    def has_fetched_since(self, since: Instant) -> bool:
        """Whether the follower has fetched this partition at or after `since`, by name or in its session."""
        return self.last_fetch_at >= since or (self.session is not None and self.session.last_used_at >= since)

    def use_connection(self, conn: ConnId) -> bool:
        """Record that a fetch has arrived on this connection, and return whether that is the follower's newest one.

        A follower opens a new connection when it gives up waiting on the old one, where a fetch may still be on its
        way. That fetch must not count, because the follower may have emptied its log since. The broker epoch does not
        show this: unlike Kafka, a broker empties a damaged log without registering again. Connections are numbered as
        they are accepted, and a follower fetches on one only after this node has responded on it.
        """
        self.conn = max(self.conn, conn)
        return conn == self.conn

    def fetched(self, end: Offset, start: Offset, leader_end: Offset, now: Instant) -> None:
        """Record a fetch from the offset `end`, and update the time at which the follower was last caught up.

        If the follower now has everything that the leader had at its previous fetch, it counts as caught up at the time
        of that fetch. Without this rule, continuous small produce requests would keep a follower out of the ISR
        (Kafka's `Replica.updateFetchState`).
        """
        if end >= leader_end:
            self.caught_up_at = now
        elif end >= self.leader_end >= 0:
            self.caught_up_at = max(self.caught_up_at, self.last_fetch_at)
        self.end = end
        self.start = start
        self.leader_end = leader_end
        self.last_fetch_at = now

    def leader_log_grew(self, leader_end: Offset) -> None:
        """Update the caught-up time when the leader's log grows beyond `leader_end`.

        A follower that had reached `leader_end` was caught up until the last fetch of its session, even if that fetch
        did not name the partition.
        """
        if self.end >= leader_end and self.session is not None:
            self.caught_up_at = max(self.caught_up_at, self.session.last_used_at)

    def lags(self, leader_end: Offset, since: Instant) -> bool:
        """Whether the follower is behind `leader_end`, and has not been caught up since the time `since`."""
        return self.end < leader_end and self.caught_up_at < since
