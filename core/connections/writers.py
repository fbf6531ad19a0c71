"""This module remembers which clients have recently written to each topic on this node.

Kafka has no request for a record's producer.  Both paths of Produce report a client here after they have appended one
of its batches, and then leave the same connection and topic out for `REPEAT_NS`.  So nearly all requests pay only for
one comparison.  The writers are kept in memory only, and decide nothing.

Invariant: a topic has at most `WRITERS_PER_TOPIC` writers, and all topics together at most `WRITERS_MAX`.
"""

from typing import Final

from odradek.core.base.client_notes import KEPT_NS, NAME_BYTES_MAX, ClientIdentity, cut, drop_old, fairest
from odradek.core.connections.session import Session
from odradek.core.types import MS, ConnId, Instant, TopicId

WRITERS_PER_TOPIC: Final = 64
WRITERS_MAX: Final = 4096

REPEAT_NS = 1000 * MS
"""A connection that keeps writing to a topic is reported once in this time."""


class TopicWriter:
    """This is one client that has written to one topic, on any number of connections."""

    __slots__ = ("client", "connections", "first_at", "last_at", "newest_conn", "software", "transactional_id")

    def __init__(self, client: ClientIdentity, now: Instant) -> None:
        self.client = client
        self.first_at = now
        self.last_at = now
        self.software = ("", "")
        """The name and the version of the client's library, if it has sent them (KIP-511)."""
        self.transactional_id = ""
        self.connections = 0
        """At least so many connections have written.  One is counted if it is newer than all that wrote before."""
        self.newest_conn = -1


class Writers:
    """This is the table of the writers of all topics."""

    __slots__ = ("_count", "by_topic", "reported", "reported_until")

    def __init__(self) -> None:
        self.by_topic: dict[TopicId, dict[ClientIdentity, TopicWriter]] = {}
        """The writers of each topic.  The topics, and the writers of each, are in the order of their last reports."""
        self._count = 0
        self.reported: set[tuple[ConnId, TopicId]] = set()
        """The connections and topics that need no further report before the instant `reported_until`."""
        self.reported_until: Instant = 0

    def report(
        self, topic_id: TopicId, session: Session, client_id: str | None, transactional_id: str | None, now: Instant
    ) -> None:
        """Record that a batch of this client was appended to a topic."""
        if now >= self.reported_until or len(self.reported) >= WRITERS_MAX:
            self.reported.clear()
            self.reported_until = now + REPEAT_NS
        self.reported.add((session.conn, topic_id))

        host = session.peer[0]
        user = cut(session.principal, NAME_BYTES_MAX) if host else ""  # A node's request to itself has neither.
        client = ClientIdentity(user, host, cut(client_id or ""))
        writers = self.by_topic.pop(topic_id, {})
        self._count -= len(writers)
        writer = writers.pop(client) if client in writers else TopicWriter(client, now)
        writers[client] = writer
        writer.last_at = now
        writer.software = (cut(session.software[0]), cut(session.software[1]))
        # Rights depend on the whole id, so a long one is left out.
        is_short = transactional_id is not None and cut(transactional_id, NAME_BYTES_MAX) == transactional_id
        writer.transactional_id = transactional_id if transactional_id and is_short else ""
        if session.conn > writer.newest_conn:
            writer.newest_conn = session.conn
            writer.connections += 1
        drop_old(writers, now)
        if len(writers) > WRITERS_PER_TOPIC:
            writers = fairest(writers, WRITERS_PER_TOPIC, now)
        self.by_topic[topic_id] = writers
        self._count += len(writers)
        while self._count > WRITERS_MAX:
            self.remove_topic(next(iter(self.by_topic)))

    def remove_topic(self, topic_id: TopicId) -> None:
        """Forget the writers of a topic."""
        self._count -= len(self.by_topic.pop(topic_id, ()))

    def of_topic(self, topic_id: TopicId, now: Instant) -> list[TopicWriter]:
        """Return the recent writers of a topic, the latest first."""
        writers = self.by_topic.get(topic_id, {})
        return [writer for writer in reversed(writers.values()) if now - writer.last_at <= KEPT_NS]
