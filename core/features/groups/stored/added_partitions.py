"""This module gives a group the offset 0 in the partitions that are added to a topic in which it has an offset.

Without it, a consumer with `auto.offset.reset=latest` would skip what is written there before it notices the partition.

Each offset stores the number of partitions that its topic had when it was written. A partition from that number on was
added later. A lower one is older, and gets nothing if the group has merely not committed there. So any coordinator can
tell the two apart, also one that did not serve when the topic grew. It writes the *first offsets*, and then the
group's other offsets again with the present number, so that a first offset stays away once it is deleted. An offset of
an earlier release, which has no number, gets the present one in the same way.

A cluster that emulates Kafka writes no first offsets. Its offsets keep their old number until the group has committed
in the added partitions, or deletes an offset of the topic. So it can still tell which partitions were added, and if the
emulation ends, a group gets the first offsets that it would have had without it.

Invariant: without emulation, an offset gets a higher number of partitions only after the first offsets below that
number are written.
"""

from collections import OrderedDict
from collections.abc import Collection, Iterable, Iterator, Mapping
from copy import copy

from odradek.core.controller.state.image import Image, TopicImage
from odradek.core.features.groups.stored.schema import NO_PARTITION_COUNT, OffsetCommitValue, OffsetKey
from odradek.core.features.groups.stored.stored_groups import GroupOffsets, StoredGroups, TopicAndPartition
from odradek.core.types import NO_EPOCH

NewOffset = tuple[TopicAndPartition, OffsetCommitValue]


def gives_first_offsets(image: Image) -> bool:
    """Return whether groups begin at offset 0 in added partitions."""
    return not image.emulation.added_partition_has_no_offset


def count_to_store(
    image: Image, committed: Mapping[TopicAndPartition, OffsetCommitValue], where: TopicAndPartition
) -> int:
    """Return the number of partitions for a new commit at `where`, in a group that has the offsets `committed`."""
    topic = image.topics.get(where[0])
    if topic is None:
        return 0
    count = len(topic.partitions)
    old = None if gives_first_offsets(image) else committed.get(where)
    if old is None or old.topic_id != topic.topic_id or old.partition_count == NO_PARTITION_COUNT:
        return count
    return next((added for added in range(old.partition_count, count) if (topic.name, added) not in committed), count)


class AddedPartitions:
    """This class finds the groups of one shard whose topics have grown, and the offsets to write for them."""

    __slots__ = ("_image", "_stored_groups", "queue")

    def __init__(self, stored_groups: StoredGroups, image: Image) -> None:
        self._stored_groups = stored_groups
        self._image = image
        self.queue: OrderedDict[str, None] = OrderedDict()
        """The groups that may have an offset with an outdated number of partitions."""

    def topic_grew(self, name: str) -> None:
        """Queue the groups that have offsets in a topic."""
        self.queue.update(dict.fromkeys(self._stored_groups.by_topic.get(name, ())))

    def review_group(self, group: str) -> None:
        """Queue a group that was loaded from the log, if any of its offsets is outdated."""
        if any(self._is_outdated(name, value) for (name, _), value in self._stored_groups.offsets_of(group).items()):
            self.queue[group] = None

    def review(self, keys: Iterable[object]) -> None:
        """Queue the groups of those records that are outdated offsets. A marker, a move or a rollback may have brought
        back a value from before a topic grew."""
        for key in keys:
            if isinstance(key, OffsetKey):
                value = self._stored_groups.offsets_of(key.group).get((key.topic, key.partition))
                if value is not None and self._is_outdated(key.topic, value):
                    self.queue[key.group] = None

    def _is_outdated(self, name: str, value: OffsetCommitValue) -> bool:
        topic = self._image.topics.get(name)
        return topic is not None and topic.topic_id == value.topic_id and value.partition_count < len(topic.partitions)

    def first_offsets(self, offsets: GroupOffsets, names: Collection[str] | None = None) -> Iterator[NewOffset]:
        """Yield the first offsets that a group lacks, in the topics with these names or in all."""
        if not gives_first_offsets(self._image):
            return
        for topic, values in self._grown_topics(offsets, names):
            counts = [value.partition_count for value in values if value.partition_count != NO_PARTITION_COUNT]
            # It has the times of the group's last commit, so that it neither expires first nor keeps the group alive.
            first = copy(max(values, key=lambda value: value.commit_timestamp))
            first.offset = 0
            first.leader_epoch = NO_EPOCH
            first.metadata = ""
            first.partition_count = len(topic.partitions)
            for partition in range(min(counts, default=first.partition_count), first.partition_count):
                where = (topic.name, partition)
                if where not in offsets.committed and where not in offsets.pending:
                    yield where, first

    def was_added(self, offsets: GroupOffsets, name: str, partition: int) -> bool:
        """Return whether a group has no offset in a partition that is newer than its offsets in that topic."""
        return (name, partition) not in offsets.committed and any(
            value.partition_count != NO_PARTITION_COUNT and value.partition_count <= partition < len(topic.partitions)
            for topic, values in self._grown_topics(offsets, (name,))
            for value in values
        )

    def _grown_topics(
        self, offsets: GroupOffsets, names: Collection[str] | None
    ) -> list[tuple[TopicImage, list[OffsetCommitValue]]]:
        """Return the topics in which a group has outdated offsets, each with these offsets."""
        outdated: dict[str, list[OffsetCommitValue]] = {}
        for (name, _), value in offsets.committed.items():
            if (names is None or name in names) and self._is_outdated(name, value):
                outdated.setdefault(name, []).append(value)
        return [(self._image.topics[name], values) for name, values in outdated.items()]

    def renewed_offsets(self, offsets: GroupOffsets, names: Collection[str] | None = None) -> Iterator[NewOffset]:
        """Yield the outdated offsets with the present number of partitions. Write them after the first offsets."""
        for where, value in offsets.committed.items():
            name = where[0]
            # A record for an offset would cancel what an open transaction has written for it.
            if (names is None or name in names) and self._is_outdated(name, value) and where not in offsets.pending:
                renewed = copy(value)
                renewed.partition_count = len(self._image.topics[name].partitions)
                yield where, renewed

    def with_first_offsets(self, offsets: GroupOffsets) -> GroupOffsets:
        """Return the offsets of a group as a client sees them: with the first offsets that are not stored yet."""
        missing = dict(self.first_offsets(offsets))
        return GroupOffsets(offsets.committed | missing, offsets.pending) if missing else offsets
