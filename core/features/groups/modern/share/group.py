"""This module holds a share group (KIP-932) in memory: the content of its records, with indexes.

The rules that change a group are in `members.py`, `heartbeats.py`, `targets.py` and `share_state_change.py`.
Invariant: only `apply` changes what is durable.
"""

from collections import Counter
from enum import Enum
from typing import Final

from odradek.core.features.groups.context.settings import SHARE_SETTINGS
from odradek.core.features.groups.modern.epoch_group import EpochGroup, EpochMember, RecordKinds
from odradek.core.features.groups.stored import share_schema as schema
from odradek.core.features.groups.stored.consumer_schema import ConsumerGroupTargetAssignmentMemberValue, partitions_in
from odradek.core.features.groups.stored.state_records import RecordKey
from odradek.core.types import TopicId, TopicPartition

SHARE: Final = "share"

NO_METADATA: Final = schema.ShareGroupMemberMetadataValue()


class ShareGroupState(Enum):
    """The state of a share group, with Kafka's names."""

    EMPTY = "Empty"
    STABLE = "Stable"


class ShareMember(EpochMember[schema.ShareGroupMemberMetadataValue]):
    """One member of a share group."""

    __slots__ = ("assigned", "target")

    def __init__(self, member_id: str) -> None:
        super().__init__(member_id, NO_METADATA)
        self.target: dict[TopicPartition, None] = {}
        self.assigned: dict[TopicPartition, None] = {}


class ShareGroup(EpochGroup[ShareMember]):
    """A share group at its group coordinator: members, epochs, and the partitions that have share state."""

    __slots__ = (
        "deleting",
        "initialized",
        "initializing",
        "is_changing_state",
        "names",
        "needs_state_check",
        "read_from_start",
        "topic_names",
        "used_state_epoch",
    )  # fmt: skip

    KINDS = RecordKinds(schema.GROUP, schema.TARGET_EPOCH, schema.MEMBER, schema.TARGET, schema.CURRENT)
    SETTINGS = SHARE_SETTINGS

    def __init__(self, group_id: str, history: int) -> None:
        super().__init__(group_id, SHARE, history)
        self.names: Counter[str] = Counter()
        """The number of members that subscribe to each topic."""
        self.initializing: dict[TopicPartition, None] = {}
        """The partitions whose state is being created at the share coordinators."""
        self.initialized: dict[TopicPartition, None] = {}
        """The partitions that have state."""
        self.deleting: dict[TopicId, None] = {}
        """The topics whose state is being deleted."""
        self.topic_names: dict[TopicId, str] = {}
        """The names of the topics in `initializing` and `initialized`, also of those that were deleted since."""
        self.read_from_start: dict[str, None] = {}
        """The names of the topics whose partitions, when they next get share state, begin at offset 0 whatever
        `share.auto.offset.reset` says. The group is older than these partitions, so it must skip none of their
        records."""
        self.is_changing_state = False
        """Whether a change at the share coordinators is in progress (see `share_state_change.py`). It is not stored."""
        self.needs_state_check = False
        """Whether to verify that the share coordinators still have the state of every initialized partition."""
        self.used_state_epoch = 0
        """The highest group epoch that may have been sent to a share coordinator as a state epoch."""

    def _new_member(self, member_id: str) -> ShareMember:
        return ShareMember(member_id)

    def _apply_other(self, key: RecordKey, value: schema.ShareGroupStatePartitionMetadataValue | None) -> None:
        assert key.kind == schema.STATE_PARTITIONS
        value = value or schema.ShareGroupStatePartitionMetadataValue()
        self.initializing = partitions_in(value.initializing_topics)
        self.initialized = partitions_in(value.initialized_topics)
        self.deleting = {topic.topic_id: None for topic in value.deleting_topics}
        topics = (*value.initializing_topics, *value.initialized_topics)
        self.topic_names = {topic.topic_id: topic.topic_name for topic in topics if topic.partitions}
        self.read_from_start = {topic.topic_name: None for topic in topics if not topic.partitions}
        self.checked_version = -1

    def _apply_metadata(self, member: ShareMember, value: schema.ShareGroupMemberMetadataValue | None) -> None:
        self.names -= Counter(member.metadata.subscribed_topic_names)
        member.metadata = value or NO_METADATA
        self.names.update(member.metadata.subscribed_topic_names)
        self.checked_version = -1

    def _apply_target(self, member: ShareMember, value: ConsumerGroupTargetAssignmentMemberValue | None) -> None:
        member.target = {} if value is None else partitions_in(value.topic_partitions)

    def _apply_assignment(
        self, member: ShareMember, value: schema.ShareGroupCurrentMemberAssignmentValue | None
    ) -> None:
        value = value or schema.ShareGroupCurrentMemberAssignmentValue(previous_member_epoch=-1)
        member.epoch, member.previous_epoch = value.member_epoch, value.previous_member_epoch
        member.assigned = partitions_in(value.assigned_partitions)

    @property
    def state(self) -> ShareGroupState:
        """The state that clients see. A share group has no rebalance in which members wait."""
        return ShareGroupState.STABLE if self.members else ShareGroupState.EMPTY

    @property
    def stored_topics(self) -> dict[TopicId, None]:
        """Return the topics for which share coordinators may hold state of this group."""
        return {topic_id: None for topic_id, _ in (*self.initialized, *self.initializing)} | self.deleting

    @property
    def is_empty(self) -> bool:
        """Whether the group has no members, and no partition with state at the share coordinators. That state never
        expires, so it must be deleted before the group can be."""
        return not (self.members or self.initialized or self.initializing or self.deleting)

    def topics(self) -> tuple[str, ...]:
        """The topics that the members subscribe to."""
        return tuple(self.names)
