"""This module limits how fast throttled replicas catch up, on the leader's or the follower's side (KIP-73).

Invariant: over a long time, no more bytes pass than the rate allows, plus one response. A replica that is in sync never
waits, but its bytes count.
"""

from collections.abc import Iterable
from typing import Final

from odradek.core.base.client_notes import ClientEvent, ClientNotes, NoteKind
from odradek.core.types import MS, Instant

UNLIMITED: Final = 2**63 - 1
CREDIT_NS: Final = 1000 * MS
"""The most idle time for which a throttle saves up unused rate: one second. So a replica that fetches only twice a
second can still use its full rate."""
DEBT_NS: Final = 11_000 * MS
"""The longest time by which one response delays the next, however low the rate is (Kafka's window of 11 seconds)."""

LEADER_RATE: Final = "leader.replication.throttled.rate"
FOLLOWER_RATE: Final = "follower.replication.throttled.rate"

NOTE_PERIOD_NS: Final = 1000 * MS
NOTES_PER_PERIOD: Final = 32
"""A throttle may hold back thousands of replicas with each fetch, so it notes only so many in `NOTE_PERIOD_NS`."""


class Throttle:
    """A throttle limits the replication traffic of one node in one role, as leader or as follower."""

    __slots__ = ("_notes_left", "_period_ends", "free_at", "rate")

    def __init__(self) -> None:
        self.rate = UNLIMITED
        """Bytes per second."""
        self.free_at: Instant = 0
        """The time from which more bytes may pass."""
        self._notes_left = 0
        self._period_ends: Instant = 0

    def limit(self, rate: int) -> None:
        """Set the rate, in bytes per second.  A new rate begins without credit or debt."""
        if rate != self.rate:
            self.rate = rate
            self.free_at = 0

    def is_over(self, now: Instant) -> bool:
        """Whether the rate is exceeded, so that no more bytes may be transferred now."""
        return self.free_at > now

    def record(self, size: int, now: Instant) -> None:
        """Count `size` transferred bytes against the rate."""
        if self.rate != UNLIMITED:
            cost = size * 1000 * MS // max(1, self.rate)
            self.free_at = min(max(self.free_at, now - CREDIT_NS) + cost, now + DEBT_NS)

    def note_held_back(
        self, notes: ClientNotes, setting: str, topic: str, partition: int, replica: int, now: Instant
    ) -> None:
        """Note that this throttle, whose rate is in `setting`, delays the lagging replica on the node `replica`."""
        if now >= self._period_ends:
            self._period_ends = now + NOTE_PERIOD_NS
            self._notes_left = NOTES_PER_PERIOD
        if self._notes_left:
            self._notes_left -= 1
            numbers = {"replica": replica, "rate": self.rate}
            kind = NoteKind.REPLICA_THROTTLED
            notes.add(ClientEvent(kind, topic=topic, partition=partition, reason=setting, numbers=numbers), now)


def throttled(named: Iterable[str], node: int, count: int) -> frozenset[int]:
    """Return which of a topic's `count` partitions are throttled on `node`. `named` holds the entries of a
    throttled-replicas setting, each `*` or PARTITION:NODE."""
    partitions = []
    for entry in named:
        if entry == "*":
            return frozenset(range(count))
        partition, _, node_text = entry.partition(":")
        if int(node_text) == node:
            partitions.append(int(partition))
    return frozenset(partitions)
