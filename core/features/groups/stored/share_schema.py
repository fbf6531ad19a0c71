"""This module declares the records that store share groups (KIP-932), in Kafka's own schema.

The records of the target assignment have the same fields as those of consumer groups, and are declared there.
"""

from typing import Any, Final

from odradek.core.features.groups.stored.consumer_schema import TargetPartitions
from odradek.core.wire.schema import array, int8, int32, int64, record, string, struct, uuid

MEMBER, GROUP, TARGET_EPOCH, TARGET, CURRENT, STATE_PARTITIONS = 10, 11, 12, 13, 14, 15
"""The kinds of record, by the numbers in their keys."""

_RECORD_FORMAT: Final[dict[str, Any]] = {"versions": (0, 0), "flexible": 0}


@record(**_RECORD_FORMAT)
class ShareGroupMemberMetadataValue:
    """The metadata that a member has sent in its heartbeats."""

    rack_id: str | None = string(default=None, nullable=True)
    client_id: str = string()
    client_host: str = string()
    subscribed_topic_names: tuple[str, ...] = array(string)


@record(**_RECORD_FORMAT)
class ShareGroupMetadataValue:
    """The group epoch. `metadata_hash` covers the subscribed topics as they were when the epoch began."""

    epoch: int = int32()
    metadata_hash: int = int64()


@record(**_RECORD_FORMAT)
class ShareGroupCurrentMemberAssignmentValue:
    """A member's epoch and partitions. A share group has no revocation, so `state` is always 0."""

    member_epoch: int = int32()
    previous_member_epoch: int = int32()
    state: int = int8()
    assigned_partitions: tuple[TargetPartitions, ...] = array(TargetPartitions)


@struct
class SharedPartitions:
    """Partitions of one topic."""

    topic_id: bytes = uuid()
    topic_name: str = string()
    partitions: tuple[int, ...] = array(int32)


@struct
class SharedTopic:
    """The id and name of one topic in a share group's record."""

    topic_id: bytes = uuid()
    topic_name: str = string()


@record(**_RECORD_FORMAT)
class ShareGroupStatePartitionMetadataValue:
    """The partitions for which share coordinators have state of the group, or may have.

    An entry of `initializing_topics` without partitions, and with the zero topic id, names a topic whose partitions
    begin at offset 0 when they get state.  Readers that do not know this, release 0.3.0 among them, find no partition
    in it and pass over it.
    """

    initializing_topics: tuple[SharedPartitions, ...] = array(SharedPartitions)
    initialized_topics: tuple[SharedPartitions, ...] = array(SharedPartitions)
    deleting_topics: tuple[SharedTopic, ...] = array(SharedTopic)
