"""This module maintains a share group's list of partitions with state, and its target assignment.

The state itself is created and deleted by `share_state_change.py`.

Invariant: a target assignment has only partitions that have state. A partition is listed in the group's record from
before its state is created until after its state is deleted.
"""

from collections.abc import Iterable
from typing import Final

from odradek.core.controller.state.names import why_invalid
from odradek.core.features.groups.history import events
from odradek.core.features.groups.modern import epochs
from odradek.core.features.groups.modern.drafts import Draft
from odradek.core.features.groups.modern.share import assignor
from odradek.core.features.groups.modern.share.group import ShareGroup
from odradek.core.features.groups.stored import share_schema as schema
from odradek.core.features.groups.stored.consumer_schema import by_topic, target_value
from odradek.core.types import NO_TOPIC_ID, TopicId, TopicPartition

PARTITION_BYTES: Final = 400
"""The estimated memory, in bytes, of one partition in the target assignment and in a member's current assignment."""

AWAITED_TOPICS_MAX: Final = 256
"""The maximum number of topics that do not exist and that a share group remembers, in order to read them from offset 0
when they are created. Over the limit, the group first forgets topics that no member subscribes to now."""


def put_state_partitions(
    draft: Draft,
    group: ShareGroup,
    initializing: Iterable[TopicPartition],
    initialized: Iterable[TopicPartition],
    deleting: Iterable[TopicId],
    read_from_start: Iterable[str],
) -> None:
    """Put the record that lists the partitions with state into the draft.

    Deleted topics are left out, because share coordinators drop their state. Their names join `read_from_start`, so
    that the group skips no record of the next topic with such a name. A name leaves that list when its topic exists and
    no partition of it waits for state. A topic in the trash keeps its initialized partitions, since it may return.
    """
    cluster = draft.ctx.cluster
    deleted_names: list[str] = []

    def entries(partitions: Iterable[TopicPartition]) -> list[schema.SharedPartitions]:
        topics = []
        for topic_id, indexes in by_topic(partitions).items():
            if name := cluster.name_of(topic_id):
                topics.append(schema.SharedPartitions(topic_id=topic_id, topic_name=name, partitions=indexes))
            elif topic_id in group.topic_names:
                deleted_names.append(group.topic_names[topic_id])
        return topics

    waiting = entries(initializing)
    initialized = list(initialized)
    ready = entries(initialized)
    waiting_names = {topic.topic_name for topic in waiting}
    ready_names = {topic.topic_name for topic in ready}
    names = dict.fromkeys([*read_from_start, *deleted_names])
    awaited = [name for name in names if name not in waiting_names and name not in ready_names]
    for name in sorted(awaited[-AWAITED_TOPICS_MAX:] + [name for name in names if name in waiting_names]):
        waiting.append(schema.SharedPartitions(topic_id=NO_TOPIC_ID, topic_name=name))

    for topic_id, indexes in by_topic(initialized).items():
        if (deleted := cluster.image.trash.get(topic_id)) is not None:
            ready.append(schema.SharedPartitions(topic_id=topic_id, topic_name=deleted.name, partitions=indexes))

    existing = [(topic_id, known) for topic_id in sorted(deleting) if (known := cluster.name_of(topic_id))]
    value = schema.ShareGroupStatePartitionMetadataValue(
        initializing_topics=tuple(waiting),
        initialized_topics=tuple(ready),
        deleting_topics=tuple([schema.SharedTopic(topic_id=topic_id, topic_name=name) for topic_id, name in existing]),
    )
    draft.put(schema.STATE_PARTITIONS, "", value)


def add_new_partitions(draft: Draft, group: ShareGroup) -> None:
    """Mark the subscribed partitions that have no share state as initializing, in the group's record.

    `share.auto.offset.reset` applies only to a topic that existed before the group subscribed to it. A partition that
    is added to a topic of the group begins at offset 0 (KAFKA-20742), and so does a topic that is created while the
    group subscribes to it. Otherwise `latest` would skip all that is written there before the first fetch.
    """
    initializing = dict(group.initializing)
    read_from_start = dict(group.read_from_start)
    for name in sorted(group.names):
        topic = draft.ctx.cluster.topic(name)
        if topic is None:
            if not why_invalid(name):
                read_from_start[name] = read_from_start.pop(name, None)  # This moves it to the end.
        elif topic.id not in group.deleting:
            partitions = [TopicPartition(topic.id, index) for index in range(topic.partitions)]
            new = [
                partition
                for partition in partitions
                if partition not in group.initialized and partition not in initializing
            ]
            initializing.update(dict.fromkeys(new))
            if new and topic.id in group.topic_names:
                read_from_start[name] = None
    put_state_partitions(draft, group, initializing, group.initialized, group.deleting, read_from_start)


def assign_if_due(draft: Draft, group: ShareGroup) -> None:
    """Compute the target if it is out of date, but only once in the group's assignment interval (KIP-1263)."""
    if group.epoch > group.target_epoch and not (epochs.delay_ms(draft.ctx, group) and _has_targets(group)):
        _assign(draft, group)


def _has_targets(group: ShareGroup) -> bool:
    return any(member.target for member in group.members.values())


def _assign(draft: Draft, group: ShareGroup) -> None:
    ctx = draft.ctx
    members = [group.members[member_id] for member_id in sorted(group.members)]
    partitions: dict[str, list[TopicPartition]] = {}
    for topic_id, indexes in by_topic(group.initialized).items():
        name = ctx.cluster.name_of(topic_id)
        if name is not None and name in group.names:
            partitions[name] = [TopicPartition(topic_id, index) for index in indexes]
    candidates = [assignor.ShareCandidate(member.metadata.subscribed_topic_names, member.target) for member in members]
    targets = assignor.assign(candidates, partitions)
    added = sum(map(len, targets)) - sum([len(member.target) for member in members])
    if not epochs.target_fits_budget(draft, group, PARTITION_BYTES * added, len(group.initialized)):
        return

    for member, target in zip(members, targets, strict=True):
        if schema.TARGET not in member.record_kinds or dict.fromkeys(target) != member.target:
            draft.put(schema.TARGET, member.id, target_value(target))
    epochs.put_target_epoch(draft, group)
    draft.report(events.GENERATION, generation=group.epoch, members=len(members), protocol=assignor.NAME)
