"""This module lets a group that was reading a deleted topic begin at offset 0 in the next topic of that name.

When a topic is deleted, each group that has offsets or subscribed members there gets a *mark* of its name. A mark is
stored as an offset, under a name that no topic can have, so it expires and is deleted as offsets are. It also
expires when room is short, unless a member subscribes to the name. In place of a position it holds the first leader
epoch of the deleted topic. A topic with a higher first epoch was created later, and empty: it is the *successor*. A
restored or mirrored topic is none.

In a successor, the group gets the offset 0 in partition 0, with 1 as its number of partitions. So all other partitions
count as added (see `added_partitions`), and the group needs no more memory than for its mark.

Invariant: a mark gives no offset to a group that has one in the successor.
"""

from collections.abc import Collection
from typing import Final

from odradek.core.controller.state import level
from odradek.core.controller.state.image import Image, Recreation
from odradek.core.features.groups.stored.added_partitions import Committed, at_start, first_offsets
from odradek.core.features.groups.stored.offset_deletion import MARK_PREFIX
from odradek.core.features.groups.stored.schema import OffsetCommitValue, OffsetKey
from odradek.core.features.groups.stored.stored_groups import TopicAndPartition
from odradek.core.types import NO_TOPIC_ID, TopicId, WallMs

EPOCH_ZERO_STALE_MS: Final = 300_000
"""For so long after a recreation, a commit with the leader epoch 0 counts as a position in the deleted topic. It is the
default of `max.poll.interval.ms`. It ends because some clients, such as sarama in a transaction, always send 0."""


def keeps_marks(image: Image) -> bool:
    """Return whether groups get marks, and begin at offset 0 in successors."""
    return level.reached(image, level.RECREATED_TOPICS) and not image.emulation.recreated_topic_has_no_offset


def mark_key(group: str, name: str) -> OffsetKey:
    """Return the key of a group's mark of a topic's name."""
    return OffsetKey(group, MARK_PREFIX + name, 0)


def marked_name(stored_name: str) -> str | None:
    """Return the name of the topic if `stored_name` is that of a mark."""
    return stored_name.removeprefix(MARK_PREFIX) if stored_name.startswith(MARK_PREFIX) else None


def first_epoch_of(image: Image, topic_id: TopicId | None) -> int:
    """Return the first leader epoch of a topic that was deleted, or 0 if the metadata no longer has the topic."""
    topic = image.trash.get(topic_id or NO_TOPIC_ID) or image.topics_by_id.get(topic_id or NO_TOPIC_ID)
    return 0 if topic is None else topic.recreation.first_epoch


def mark_from(image: Image, offset: OffsetCommitValue) -> OffsetCommitValue:
    """Return the mark that an offset in a deleted topic leaves behind."""
    first_epoch = first_epoch_of(image, offset.topic_id)
    return OffsetCommitValue(
        offset=first_epoch, commit_timestamp=offset.commit_timestamp, expire_timestamp=offset.expire_timestamp
    )


def has_successor(image: Image, name: str, mark: OffsetCommitValue) -> bool:
    """Return whether the topic that has this name now was created after the one of the mark."""
    return name in image.topics and image.topics[name].recreation.first_epoch > mark.offset and keeps_marks(image)


def successor_offsets(
    image: Image, stored: Committed, names: Collection[str] | None = None
) -> dict[TopicAndPartition, OffsetCommitValue]:
    """Return the offsets that a group lacks in the successors with these names, or in all. An offset of a deleted topic
    that is still stored under its name counts as the mark that it will leave behind."""
    marks: dict[str, OffsetCommitValue] = {}
    begun: set[TopicId] = set()
    for (stored_name, _), value in stored.items():
        begun.add(value.topic_id)
        topic = image.topics.get(stored_name)
        if topic is None and (name := marked_name(stored_name)):
            marks[name] = value
        elif topic is not None and value.topic_id not in (topic.topic_id, NO_TOPIC_ID):
            marks[stored_name] = mark_from(image, value)
    offsets = {}
    for name, mark in marks.items():
        is_wanted = names is None or name in names
        if is_wanted and has_successor(image, name, mark) and image.topics[name].topic_id not in begun:
            offsets[name, 0] = at_start(mark, partition_count=1)
            offsets[name, 0].topic_id = image.topics[name].topic_id
    return offsets


def with_derived(
    image: Image, stored: Committed, visible: Committed, names: Collection[str] | None = None
) -> dict[TopicAndPartition, OffsetCommitValue]:
    """Return the offsets of a group with those that are derived, in the topics with these names or in all. `visible`
    are the `stored` offsets under the present names of their topics."""
    committed = {**successor_offsets(image, stored, names), **visible}
    return committed | dict(first_offsets(image, committed, names))


def precedes(recreation: Recreation, leader_epoch: int, now: WallMs) -> bool:
    """Return whether the leader epoch of a commit shows that its position is in a deleted namesake of the topic."""
    if leader_epoch == 0 and abs(now - recreation.at) > EPOCH_ZERO_STALE_MS:
        return False
    return 0 <= leader_epoch < recreation.first_epoch
