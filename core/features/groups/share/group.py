"""This module holds a share group (KIP-932) in memory: the content of its records, with indexes.

The rules that change a group are in `heartbeats.py`, `targets.py` and `provision.py`.
Invariant: only `apply` changes what is durable.
"""

from collections import Counter
from enum import Enum
from typing import Any, Final

from odradek.core.features.groups.consumer.schema import Place, places_in
from odradek.core.features.groups.epochs import FIRST_EPOCH, count_row
from odradek.core.features.groups.events import GroupHistory
from odradek.core.features.groups.share import schema
from odradek.core.features.groups.state_records import RowKey
from odradek.core.types import TopicId, WallMs

SHARE: Final = "share"

NO_METADATA: Final = schema.ShareGroupMemberMetadataValue()


class ShareGroupState(Enum):
    """The state of a share group, with Kafka's names."""

    EMPTY = "Empty"
    STABLE = "Stable"


class ShareMember:
    """One member of a share group.

    It is stored in three records: its metadata, its target assignment, and its current assignment with its epochs.
    """

    __slots__ = ("assigned", "epoch", "id", "metadata", "previous_epoch", "rows", "target")

    is_classic = False
    session_timeout_ms = None
    revoking = ()

    def __init__(self, member_id: str) -> None:
        self.id = member_id
        self.rows: dict[int, None] = {}
        """The kinds of record that exist for this member."""
        self.metadata = NO_METADATA
        self.target: dict[Place, None] = {}
        self.assigned: dict[Place, None] = {}
        self.epoch = 0
        self.previous_epoch = -1


class ShareGroup:
    """A share group at its group coordinator: members, epochs, and the partitions that have share state."""

    __slots__ = (
        "checked", "deleting", "digest", "epoch", "history", "id", "initialized", "initializing", "kind", "members",
        "names", "needs_state_check", "read_from_start", "static", "target_at", "target_epoch", "topic_names",
        "used_state_epoch", "weight", "working",
    )  # fmt: skip

    protocol_type = SHARE

    def __init__(self, group_id: str, history: int) -> None:
        self.id = group_id
        self.kind = SHARE
        self.history = GroupHistory(history)
        self.weight = 0
        self.digest = 0
        """The hash of the subscribed topics when the group epoch began."""
        self.epoch = FIRST_EPOCH
        self.target_epoch = FIRST_EPOCH
        """The group epoch for which the target assignment was computed."""
        self.target_at: WallMs = 0
        """When the target assignment was computed."""
        self.members: dict[str, ShareMember] = {}
        self.static: dict[str, str] = {}
        """Always empty, because share groups have no static members. Code for all group types reads it."""
        self.names: Counter[str] = Counter()
        """The number of members that subscribe to each topic."""
        self.initializing: dict[Place, None] = {}
        """The partitions whose state is being created at the share coordinators."""
        self.initialized: dict[Place, None] = {}
        """The partitions that have state."""
        self.deleting: dict[TopicId, None] = {}
        """The topics whose state is being deleted."""
        self.topic_names: dict[TopicId, str] = {}
        """The names of the topics in `initializing` and `initialized`, also of those that were deleted since."""
        self.read_from_start: dict[str, None] = {}
        """The names of the topics whose next partitions begin at offset 0, whatever `share.auto.offset.reset` says:
        the group was there before these partitions were."""
        self.checked = -1
        """The version of the cluster's metadata at which the topics were last examined. It is not stored."""
        self.working = False
        """Whether a change at the share coordinators is in progress (see `provision.py`). It is not stored."""
        self.needs_state_check = False
        """Whether to verify that the share coordinators still have the state of every initialized partition."""
        self.used_state_epoch = 0
        """The highest group epoch that may have been sent to a share coordinator as a state epoch."""

    def apply(self, key: RowKey, value: Any) -> None:
        """Apply one record of the group; a value of None is a tombstone (see `RowGroup`)."""
        if key.kind == schema.GROUP:
            self.epoch, self.digest = (FIRST_EPOCH, 0) if value is None else (value.epoch, value.metadata_hash)
        elif key.kind == schema.TARGET_EPOCH:
            self.target_epoch = FIRST_EPOCH if value is None else value.assignment_epoch
            self.target_at = 0 if value is None else value.assignment_timestamp
        elif key.kind == schema.STATES:
            value = value or schema.ShareGroupStatePartitionMetadataValue()
            self.initializing = places_in(value.initializing_topics)
            self.initialized = places_in(value.initialized_topics)
            self.deleting = {topic.topic_id: None for topic in value.deleting_topics}
            topics = (*value.initializing_topics, *value.initialized_topics)
            self.topic_names = {topic.topic_id: topic.topic_name for topic in topics if topic.partitions}
            self.read_from_start = {topic.topic_name: None for topic in topics if not topic.partitions}
            self.checked = -1
        else:
            self._apply_to_member(key, value)

    def _apply_to_member(self, key: RowKey, value: Any) -> None:
        member = self.members.get(key.name) or self.members.setdefault(key.name, ShareMember(key.name))
        if key.kind == schema.MEMBER:
            self.names -= Counter(member.metadata.subscribed_topic_names)
            member.metadata, self.checked = value or NO_METADATA, -1
            self.names.update(member.metadata.subscribed_topic_names)
        elif key.kind == schema.TARGET:
            member.target = {} if value is None else places_in(value.topic_partitions)
        else:
            current = value or schema.ShareGroupCurrentMemberAssignmentValue(previous_member_epoch=-1)
            member.epoch, member.previous_epoch = current.member_epoch, current.previous_member_epoch
            member.assigned = places_in(current.assigned_partitions)
        count_row(self.members, key, value is not None)

    @property
    def state(self) -> ShareGroupState:
        """The state that clients see. A share group has no rebalance in which members wait."""
        return ShareGroupState.STABLE if self.members else ShareGroupState.EMPTY

    @property
    def stored_topics(self) -> dict[TopicId, None]:
        """The topics of which share coordinators may have state."""
        return {topic_id: None for topic_id, _ in (*self.initialized, *self.initializing)} | self.deleting

    @property
    def is_empty(self) -> bool:
        """Whether nothing is left of the group but its id. State never expires, and is deleted before its group."""
        return not (self.members or self.initialized or self.initializing or self.deleting)

    is_idle = is_empty

    def topics(self) -> tuple[str, ...]:
        """The topics that the members subscribe to."""
        return tuple(self.names)

    retained = topics

    def age_from(self, committed: WallMs) -> WallMs:
        """Return the time unchanged: a share group has no committed offsets that could expire."""
        return committed
