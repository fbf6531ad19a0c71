"""This module implements the follower's side of an incremental fetch session with one leader (KIP-227).

Only the first partition of a response may exceed its limit of bytes (KIP-74). A leader without a session keeps the
order of the request, so the follower then names last the partitions that got records.

One fetch adds only a bounded number of partitions to a session, so that neither side has a long step. The others wait,
and follow in fetches that the leader does not hold. A session can therefore have any size.

Invariant: the session at the leader has the same positions as `FetchSessionHandler.positions`. Otherwise a new session
begins, to which every partition is added again.
"""

from collections.abc import Iterable
from itertools import groupby, islice
from typing import Final, NamedTuple

from odradek.core.replica.context import ReplicaContext
from odradek.core.replica.follower import Follower
from odradek.core.types import TopicPartition, made
from odradek.core.wire.fetch import FetchPartition, FetchRequest, FetchTopic, ForgottenTopic, ReplicaState
from odradek.core.wire.plain_fetch import FetchForm, FetchPosition
from odradek.core.wire.schema import maker

NO_SESSION: Final = 0
INITIAL_EPOCH: Final = 0
"""The session epoch of a full fetch, which begins a session and names every partition."""
EPOCH_MAX: Final = 2**31 - 1

HELD_ADDITIONS_MAX: Final = 100
"""A series of fetches that the leader may hold adds at most this many partitions to the session."""

_partition: Final = maker(FetchPartition)


class PartitionRequest(NamedTuple):
    """The position that one follower fetches in the session."""

    follower: Follower
    position: FetchPosition
    since: int
    """The sequence number of the first Fetch request that carried this fetch position. A response to an earlier request
    belongs to an older position of the partition."""


class FetchSessionHandler:
    """This class holds the state of the fetch session with one leader, and builds the requests."""

    __slots__ = (
        "_added",
        "_changed",
        "_dropped",
        "_form",
        "_form_key",
        "_is_growing",
        "epoch",
        "id",
        "positions",
        "sent",
        "sessionless",
        "waiting",
    )

    def __init__(self) -> None:
        self.id = NO_SESSION
        self.epoch = INITIAL_EPOCH
        self.sent = 0
        """How many fetches were sent."""
        self.positions: dict[TopicPartition, PartitionRequest] = {}
        """The current position of each partition in the session."""
        self.waiting: dict[TopicPartition, tuple[Follower, FetchPosition]] = {}
        """The partitions that are not in the session yet, each with its current position (see `admit`)."""
        self._added = 0
        """How many partitions were added since the last fetch that the leader could not hold."""
        self._is_growing = False
        """Whether the leader must respond to the next fetch at once. It reads a new partition again for each fetch
        until it has responded about it, and a held fetch that the next one supersedes gets an empty response."""
        self._changed: dict[TopicPartition, None] = {}
        """The partitions in `positions` that the next fetch must name."""
        self._dropped: dict[TopicPartition, None] = {}
        """The partitions that the next fetch must remove from the session."""
        self.sessionless = False
        """Whether the leader's last response had no session."""
        self._form: FetchForm | None = None
        """The bytes that all plain requests of this session have in common."""
        self._form_key: tuple[int, int, object] | None = None
        """The session id, broker epoch and settings from which `_form` was made."""

    def set_position(self, follower: Follower, position: FetchPosition) -> None:
        """Send this position for a partition from the next fetch on. A new follower must wait for `admit`."""
        partition = follower.partition
        known = self.positions.get(partition)
        if known is None or known.follower is not follower:
            self.drop(partition)
            self.waiting[partition] = (follower, position)
        elif known.position != position:
            if self.sessionless and known.position.fetch_offset != position.fetch_offset:
                del self.positions[partition]
            self.positions[partition] = made(PartitionRequest, (follower, position, self.sent + 1))
            self._changed[partition] = None

    def admit(self, count_max: int) -> None:
        """Add up to `count_max` waiting partitions to the next fetch. A new session begins with at most that many."""
        if self.epoch == INITIAL_EPOCH and not self.sessionless:
            for partition in list(islice(self.positions, count_max, None)):
                known = self.positions.pop(partition)
                self.waiting[partition] = (known.follower, known.position)
            count_max -= len(self.positions)
        self._is_growing = False
        if not self.waiting:
            return
        self._added += len(self.waiting)
        if len(self.waiting) > count_max or self._added > HELD_ADDITIONS_MAX:
            self._is_growing = True
            self._added = 0
        for partition in list(islice(self.waiting, count_max)):
            follower, position = self.waiting.pop(partition)
            self.positions[partition] = made(PartitionRequest, (follower, position, self.sent + 1))
            self._changed[partition] = None
            self._dropped.pop(partition, None)

    def drop(self, partition: TopicPartition) -> None:
        """Remove a partition from the fetch session."""
        self.waiting.pop(partition, None)
        if self.positions.pop(partition, None) is not None:
            self._changed.pop(partition, None)
            self._dropped[partition] = None

    def request(self, context: ReplicaContext) -> FetchRequest:
        """Build the next Fetch request, and count it as sent. It names every partition when a session begins, and
        otherwise only the partitions that changed."""
        begins = self.epoch == INITIAL_EPOCH
        body = self._empty_request(context)
        if self._is_growing:
            body.max_wait_ms = 0
        body.topics = self._fetch_topics(self.positions if begins else self._changed)
        body.forgotten_topics_data = () if begins else self._forgotten()
        self.count_as_sent()
        return body

    def plain_request(self, context: ReplicaContext) -> bytes | None:
        """Return the encoded body of the next Fetch request if that request is plain (see `wire/plain_fetch.py`), and
        otherwise None. If the caller sends it, it must call `count_as_sent`."""
        if self.epoch == INITIAL_EPOCH or self._dropped or self._is_growing:
            return None
        key = (self.id, context.epoch, context.config)
        if self._form is None or key != self._form_key:
            self._form = FetchForm(self._empty_request(context))
            self._form_key = key
        return self._form.pack(self.epoch, self._by_topic(self._changed))

    def count_as_sent(self) -> None:
        """Record that the next request has been sent."""
        self._changed.clear()
        self._dropped.clear()
        self.sent += 1
        if self.epoch != INITIAL_EPOCH:
            self.epoch = self.epoch + 1 if self.epoch < EPOCH_MAX else 1

    def _empty_request(self, context: ReplicaContext) -> FetchRequest:
        return FetchRequest(
            replica_state=ReplicaState(replica_id=context.id, replica_epoch=context.epoch),
            max_wait_ms=context.config.fetch_wait_ms,
            min_bytes=context.config.fetch_min_bytes,
            max_bytes=context.config.response_bytes,
            session_id=self.id,
            session_epoch=self.epoch,
        )

    def _by_topic(self, partitions: Iterable[TopicPartition]) -> dict[bytes, list[FetchPosition]]:
        topics: dict[bytes, list[FetchPosition]] = {}
        for partition in partitions:
            topics.setdefault(partition.topic_id, []).append(self.positions[partition].position)
        return topics

    def _fetch_topics(self, partitions: Iterable[TopicPartition]) -> tuple[FetchTopic, ...]:
        if not self.sessionless:
            return tuple([_fetch_topic(topic, positions) for topic, positions in self._by_topic(partitions).items()])
        runs = groupby(partitions, lambda partition: partition.topic_id)
        return tuple([_fetch_topic(topic, self._by_topic(run)[topic]) for topic, run in runs])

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
            self.epoch = INITIAL_EPOCH
        elif self.epoch == INITIAL_EPOCH:
            self.epoch = 1
        self.id = session

    def lost(self) -> None:
        """Abandon the fetch session, because it is unknown what the leader has received. The next fetch is a full
        fetch, which ends the old session."""
        self.epoch = INITIAL_EPOCH


def _fetch_topic(topic_id: bytes, positions: list[FetchPosition]) -> FetchTopic:
    partitions = [
        _partition(
            partition=position.partition,
            current_leader_epoch=position.current_leader_epoch,
            fetch_offset=position.fetch_offset,
            last_fetched_epoch=position.last_fetched_epoch,
            log_start_offset=position.log_start_offset,
            partition_max_bytes=position.partition_max_bytes,
            high_watermark=position.high_watermark,
        )
        for position in positions
    ]
    return FetchTopic(topic_id=topic_id, partitions=tuple(partitions))
