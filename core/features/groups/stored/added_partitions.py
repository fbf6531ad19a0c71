"""This module gives a group the offset 0 in the partitions that are added to a topic in which it has an offset.

Without it, a consumer with `auto.offset.reset=latest` would skip what is written there before it notices the partition.

Each offset stores a number of partitions, at first the number that its topic had. A partition from that number on was
added later. A lower one is older, and gets nothing if the group has merely not committed there. So any coordinator can
derive these *first offsets* when they are read, and a group that never returns costs no memory for them. They are
stored when the group next commits in the topic, or deletes an offset there. Its other offsets are then *renewed*:
written again with the present number, so that a first offset stays away once it is deleted. An offset of an earlier
release, which has no number, is renewed when it is loaded.

A cluster that emulates Kafka shows and stores no first offsets. It can still tell which partitions were added, and if
the emulation ends, a group gets the first offsets that it would have had without it.

Invariant: a commit raises the number of partitions of an offset only past partitions in which the group has an offset.
"""

from collections.abc import Collection, Iterator, Mapping
from copy import copy

from odradek.core.controller.state.image import Image
from odradek.core.features.groups.stored.schema import NO_PARTITION_COUNT, OffsetCommitValue
from odradek.core.features.groups.stored.stored_groups import GroupOffsets, TopicAndPartition
from odradek.core.types import NO_EPOCH

Committed = Mapping[TopicAndPartition, OffsetCommitValue]
NewOffset = tuple[TopicAndPartition, OffsetCommitValue]


def gives_first_offsets(image: Image) -> bool:
    """Return whether groups begin at offset 0 in added partitions."""
    return not image.emulation.added_partition_has_no_offset


def count_to_store(image: Image, committed: Committed, where: TopicAndPartition) -> int:
    """Return the number of partitions for a new commit at `where`, in a group that has the offsets `committed`."""
    topic = image.topics.get(where[0])
    if topic is None:
        return 0
    count = len(topic.partitions)
    old = committed.get(where)
    if old is None or old.partition_count in (count, NO_PARTITION_COUNT) or old.topic_id != topic.topic_id:
        return count
    return next((added for added in range(old.partition_count, count) if (topic.name, added) not in committed), count)


def is_outdated(image: Image, name: str, value: OffsetCommitValue | None) -> bool:
    """Return whether an offset under this name has a lower number of partitions than its topic."""
    topic = image.topics.get(name)
    if value is None or topic is None:
        return False
    return value.partition_count < len(topic.partitions) and value.topic_id == topic.topic_id


def at_start(last: OffsetCommitValue, partition_count: int) -> OffsetCommitValue:
    """Return an offset 0. It has the times of the group's `last` commit, so that it neither expires first nor keeps the
    group alive."""
    first = copy(last)
    first.offset = 0
    first.leader_epoch = NO_EPOCH
    first.metadata = ""
    first.partition_count = partition_count
    return first


def first_offsets(image: Image, committed: Committed, names: Collection[str] | None = None) -> Iterator[NewOffset]:
    """Yield the first offsets that a group has not stored, in the topics with these names or in all."""
    if not gives_first_offsets(image):
        return
    outdated: dict[str, list[OffsetCommitValue]] = {}
    for (name, _), value in committed.items():
        has_count = value.partition_count != NO_PARTITION_COUNT
        if (names is None or name in names) and has_count and is_outdated(image, name, value):
            outdated.setdefault(name, []).append(value)
    for name, values in outdated.items():
        count = len(image.topics[name].partitions)
        first = at_start(max(values, key=lambda value: value.commit_timestamp), count)
        for partition in range(min([value.partition_count for value in values]), count):
            if (name, partition) not in committed:
                yield (name, partition), first


def renewed_offsets(image: Image, offsets: GroupOffsets, names: Collection[str] | None = None) -> Iterator[NewOffset]:
    """Yield the outdated offsets with the present number of partitions. Write them after the first offsets."""
    for where, value in offsets.committed.items():
        name = where[0]
        # A record for an offset would cancel what an open transaction has written for it.
        if (names is None or name in names) and is_outdated(image, name, value) and where not in offsets.pending:
            renewed = copy(value)
            renewed.partition_count = len(image.topics[name].partitions)
            yield where, renewed
