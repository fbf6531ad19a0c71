"""This module implements the follower's side of an incremental fetch session with one leader (KIP-227).

Only the first partition of a response may exceed its limit of bytes (KIP-74). A leader without a session keeps the
order of the request, so the follower then names last the partitions that got records.

Invariant: the session at the leader has the same positions as `Subscription.positions`. Otherwise a new session begins,
with a fetch that names every partition.
"""

from collections.abc import Iterable
from itertools import groupby
from typing import NamedTuple

from odradek.core.replica.config import ReplicaConfig
from odradek.core.replica.context import ReplicaContext
from odradek.core.replica.follower import Follower
from odradek.core.types import TopicPartition, made
from odradek.core.wire.fetch import FetchPartition, FetchRequest, FetchTopic, ForgottenTopic, ReplicaState
from odradek.core.wire.schema import maker

NO_SESSION = 0
BEGIN = 0
"""The session epoch of a full fetch, which begins a session and names every partition."""
EPOCH_MAX = 2**31 - 1

_request = maker(FetchRequest)
_topic = maker(FetchTopic)
_replica = maker(ReplicaState)


class PartitionRequest(NamedTuple):
    """The position that one follower fetches in the session."""

    follower: Follower
    position: FetchPartition
    since: int
    """The sequence number of the first Fetch request that carried this fetch position. A response to an earlier request
    belongs to an older position of the partition."""


class Subscription:
    """A subscription holds the state of the fetch session with one leader, and builds the requests."""

    __slots__ = ("_changed", "_dropped", "epoch", "id", "positions", "sent", "sessionless")

    def __init__(self) -> None:
        self.id = NO_SESSION
        self.epoch = BEGIN
        self.sent = 0
        """How many fetches were sent."""
        self.positions: dict[TopicPartition, PartitionRequest] = {}
        """The current position of each partition in the session."""
        self._changed: dict[TopicPartition, None] = {}
        """The partitions in `positions` that the next fetch must name."""
        self._dropped: dict[TopicPartition, None] = {}
        """The partitions that the next fetch must remove from the session."""
        self.sessionless = False
        """Whether the leader's last response had no session."""

    def set_position(self, follower: Follower, position: FetchPartition) -> None:
        """Send this position for a partition from the next fetch on."""
        partition = follower.partition
        known = self.positions.get(partition)
        if known is None or known.follower is not follower or known.position != position:
            if self.sessionless and known is not None and known.position.fetch_offset != position.fetch_offset:
                del self.positions[partition]
            self.positions[partition] = made(PartitionRequest, (follower, position, self.sent + 1))
            self._changed[partition] = None
            self._dropped.pop(partition, None)

    def drop(self, partition: TopicPartition) -> None:
        """Remove a partition from the fetch session."""
        if self.positions.pop(partition, None) is not None:
            self._changed.pop(partition, None)
            self._dropped[partition] = None

    def request(self, context: ReplicaContext) -> FetchRequest:
        """Build the next Fetch request. It names every partition when a session begins, and otherwise only the
        partitions that changed."""
        config: ReplicaConfig = context.config
        begins = self.epoch == BEGIN
        body = _request(
            replica_state=_replica(replica_id=context.id, replica_epoch=context.epoch),
            max_wait_ms=config.fetch_wait_ms,
            min_bytes=config.fetch_min_bytes,
            max_bytes=config.response_bytes,
            session_id=self.id,
            session_epoch=self.epoch,
            topics=self._fetch_topics(self.positions if begins else self._changed),
            forgotten_topics_data=() if begins or not self._dropped else self._forgotten(),
        )
        self._changed.clear()
        self._dropped.clear()
        self.sent += 1
        if not begins:
            self.epoch = self.epoch + 1 if self.epoch < EPOCH_MAX else 1
        return body

    def _fetch_topics(
        self, partitions: dict[TopicPartition, PartitionRequest] | dict[TopicPartition, None]
    ) -> tuple[FetchTopic, ...]:
        if not partitions:
            return ()
        if self.sessionless:
            runs = groupby(partitions, lambda partition: partition.topic_id)
            return tuple([_topic(topic_id=topic, partitions=self._positions_of(run)) for topic, run in runs])
        topics: dict[bytes, list[FetchPartition]] = {}
        for partition in partitions:
            topics.setdefault(partition.topic_id, []).append(self.positions[partition].position)
        return tuple([_topic(topic_id=topic, partitions=tuple(positions)) for topic, positions in topics.items()])

    def _positions_of(self, partitions: Iterable[TopicPartition]) -> tuple[FetchPartition, ...]:
        return tuple([self.positions[partition].position for partition in partitions])

    def _forgotten(self) -> tuple[ForgottenTopic, ...]:
        topics: dict[bytes, list[int]] = {}
        for partition in self._dropped:
            topics.setdefault(partition.topic_id, []).append(partition.partition)
        return tuple([ForgottenTopic(topic_id=topic, partitions=tuple(gone)) for topic, gone in topics.items()])

    def session_confirmed(self, session: int) -> None:
        """Record the session id of the leader's response, so that the next fetch names only changes. 0 means that the
        leader keeps no session."""
        self.sessionless = session == NO_SESSION
        if self.sessionless:
            self.epoch = BEGIN
        elif self.epoch == BEGIN:
            self.epoch = 1
        self.id = session

    def lost(self) -> None:
        """Abandon the fetch session, because it is unknown what the leader has received. The next fetch is a full
        fetch, which ends the old session."""
        self.epoch = BEGIN
