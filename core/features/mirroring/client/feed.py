"""This module keeps the incremental fetch session with one broker of the source (KIP-227).

A fetch names only the partitions whose position has changed, so idle partitions cost nothing.

Invariant: at most one fetch is in flight, and the broker's session has the positions in `_session_positions`. After any
doubt, the next fetch names every partition.
"""

from collections.abc import Iterator

from odradek.core.features.mirroring.client.clusters import per_topic
from odradek.core.features.mirroring.client.copies import PartitionCopy
from odradek.core.types import NO_TIMESTAMP, NO_TOPIC_ID, Instant, Offset, TopicId, WallMs
from odradek.core.wire.fetch import (
    FetchPartition,
    FetchRequest,
    FetchResponse,
    FetchTopic,
    ForgottenTopic,
    PartitionData,
)

BY_NAME = 12
"""The last version of Fetch that identifies topics by name, which the mirror uses for a source without topic ids. Later
versions name a topic by its id, so they cannot read another topic that was created under the same name."""

WAIT_MS = 500
BEGIN, EPOCH_MAX = 0, 2**31 - 1


class SourceFetchSession:
    """The fetch session for the running copies whose source partitions one broker leads."""

    def __init__(self) -> None:
        self.members: dict[PartitionCopy, None] = {}
        self.busy = False
        self.next_at: Instant = 0
        self.last_sent_ms: WallMs = NO_TIMESTAMP
        """When the last fetch was sent."""
        self.last_successful_sent_ms: WallMs = NO_TIMESTAMP
        """The send time of the last fetch that got a response."""
        self.max_version: int | None = None
        self._id, self._epoch = 0, BEGIN
        self._moved: dict[PartitionCopy, None] = {}
        self._session_positions: dict[tuple[TopicId | str, int], tuple[PartitionCopy, Offset, int]] = {}
        """The copy, fetch offset and leader epoch last sent for each partition, by topic name and by topic id."""

    def add(self, copy: PartitionCopy) -> None:
        """Add a partition's copy to this fetch session. The session begins anew, so that the source's broker reports
        all offsets of the partition even if it was in the session before."""
        self.members[copy] = None
        self.reset_session()

    def remove(self, copy: PartitionCopy) -> None:
        del self.members[copy]
        self._moved[copy] = None

    def moved(self, copy: PartitionCopy) -> None:
        """Record that a copy has a new position. It moves to the end, so that in a fetch without a session the
        partitions that got nothing come first."""
        self._moved[copy] = None
        self.members[copy] = self.members.pop(copy)

    def reset_session(self) -> None:
        self._epoch = BEGIN

    def request(self, max_bytes: int, now_ms: WallMs) -> FetchRequest:
        """Build the next fetch request of the session, and mark it as in flight."""
        if self._epoch == BEGIN:
            self._session_positions.clear()
            self._moved = dict(self.members)
            self.max_version = BY_NAME if any(copy.topic.source_id == NO_TOPIC_ID for copy in self.members) else None
        partitions, forgotten, ids = [], [], {}
        for copy in self._moved:
            name, number = copy.partition
            ids[name], offset = copy.topic.source_id, copy.fetch_offset
            if copy in self.members:
                self._session_positions[name, number] = self._session_positions[ids[name], number] = (
                    copy,
                    offset,
                    copy.leader_epoch,
                )
                partition = FetchPartition(
                    partition=number,
                    current_leader_epoch=copy.leader_epoch,
                    fetch_offset=offset,
                    partition_max_bytes=max_bytes,
                )
                partitions.append((name, partition))
            elif self._session_positions.pop((name, number), None) is not None:
                self._session_positions.pop((ids[name], number), None)
                forgotten.append((name, number))
        request = FetchRequest(
            max_wait_ms=WAIT_MS,
            min_bytes=1,
            max_bytes=max_bytes,
            session_id=self._id,
            session_epoch=self._epoch,
            topics=tuple([FetchTopic(topic=n, topic_id=ids[n], partitions=some) for n, some in per_topic(partitions)]),
            forgotten_topics_data=tuple(
                [ForgottenTopic(topic=n, topic_id=ids[n], partitions=some) for n, some in per_topic(forgotten)]
            ),
        )
        self._moved.clear()
        self._epoch = self._epoch % EPOCH_MAX + 1
        self.busy, self.last_sent_ms = True, now_ms
        return request

    def current_partitions(self, response: FetchResponse) -> Iterator[tuple[PartitionCopy, PartitionData]]:
        """The partitions of a response whose copies are still at the offset and leader epoch that were requested."""
        self._id = response.session_id
        if not self._id:
            self.reset_session()
        for topic in response.responses:
            for data in topic.partitions:
                copy, offset, epoch = self._session_positions.get(
                    (topic.topic or topic.topic_id, data.partition_index), (None, 0, 0)
                )
                if copy in self.members and (offset, epoch) == (copy.fetch_offset, copy.leader_epoch):
                    yield copy, data
