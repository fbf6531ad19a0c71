"""This module finds the offsets that the consumer on a connection has fetched last.

The fast paths of Fetch keep these offsets anyway, in the fetch session or in the positions of a consumer without one,
and so do no work for this. The general path adds what they lack: whose fetch session it is, the offsets of a fetch that
nothing else remembers, and those that a consumer has left out of its later fetches. The Java consumer and aiokafka
leave a partition out for as long as they have records of it to process.

Invariant: a connection keeps at most `KEPT_MAX` offsets of its own.
"""

from collections.abc import Iterator
from itertools import islice
from typing import Final

from odradek.core.connections.fetch_sessions import FetchSession, FetchSessions, Key
from odradek.core.types import Instant, Offset, TopicPartition
from odradek.core.wire.fetch import FetchRequest

KEPT_MAX: Final = 64

BEGUN_MAX: Final = 2_000
"""The most partitions whose first fetch is reported for one connection."""

TOPIC_CHARS_MAX: Final = 249
"""No topic has a longer name."""

FetchedOffset = tuple[Key, Offset, Instant]
"""A partition, the offset from which it was fetched, and the time of that fetch."""


class LastFetch:
    """What the general path has recorded of the fetches on one connection."""

    __slots__ = ("_begun", "_kept", "is_partial", "out_of_range", "session_id")

    def __init__(self) -> None:
        self.session_id = 0
        """The fetch session of the last fetch; 0 if it had none."""
        self._kept: dict[Key, tuple[Offset, Instant]] = {}
        """The oldest first."""
        self.is_partial = False
        """Whether an offset was dropped, so that the absence of a partition proves nothing."""
        self._begun: set[TopicPartition] = set()
        """The partitions that the connection has fetched at a valid offset. It is filled only with `emulate.kafka`."""
        self.out_of_range: tuple[TopicPartition, ...] = ()
        """The partitions whose last fetch was below the log start offset. The next one shows what a reset skips."""

    def is_first(self, partition: TopicPartition) -> bool:
        """Whether a fetch of this partition is the connection's first, and must be reported to the features."""
        return partition not in self._begun and len(self._begun) < BEGUN_MAX

    def begin(self, partition: TopicPartition) -> None:
        """Record the first fetch of a partition."""
        self._begun.add(partition)

    def keep_forgotten(self, request: FetchRequest, sessions: FetchSessions) -> None:
        """Keep the offsets that a request is about to remove from the connection's fetch session."""
        session = sessions.get(self.session_id)
        if session is None:
            return
        for topic in request.forgotten_topics_data:
            for index in topic.partitions:
                key = (topic.topic, topic.topic_id, index)
                if key in session.cached:
                    self.keep(key, session.cached[key].partition.fetch_offset, session.last_used_at)

    def record(self, session: FetchSession, now: Instant) -> None:
        """Record a fetch. A `session` without an id ends with it."""
        self.session_id = session.id
        if not session.id:
            self.is_partial |= len(session.cached) > KEPT_MAX
            for key, cached in islice(session.cached.items(), KEPT_MAX):
                self.keep(key, cached.partition.fetch_offset, now)

    def keep(self, key: Key, offset: Offset, at: Instant) -> None:
        """Keep the last fetch of a partition, which nothing else remembers."""
        kept = self._kept
        if kept.pop(key, None) is None and len(kept) >= KEPT_MAX:
            del kept[next(iter(kept))]
            self.is_partial = True
        if len(key[0]) <= TOPIC_CHARS_MAX:
            kept[key] = (offset, at)

    def release(self, key: Key) -> None:
        """Drop the offset of a partition, because the positions of the fast path have it again."""
        if self._kept.pop(key, None) is not None and not self._kept:
            self._kept = {}  # An emptied dict keeps its memory.
            self.is_partial = False

    def offsets(self, sessions: FetchSessions) -> Iterator[FetchedOffset]:
        """Yield the known offsets. A partition may occur twice."""
        for key, (offset, at) in self._kept.items():
            yield key, offset, at
        if (session := sessions.get(self.session_id)) is not None:
            for key, cached in session.cached.items():
                yield key, cached.partition.fetch_offset, session.last_used_at
