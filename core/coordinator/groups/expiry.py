"""Expiry of committed offsets, and of groups that are empty and have no offsets left.

Knows: the rules of KIP-211.  Does not know: when it is called.
Invariant: an offset does not expire while a member subscribes to its topic, nor while the subscriptions of its group
cannot be read, nor while an open transaction may replace it.

Ages are measured in wall time, as in the records: they must stay valid after a restart.
"""

from odradek.core.coordinator.groups.group import Group
from odradek.core.coordinator.groups.schema import LedgerChange, OffsetCommitValue, OffsetKey, offset_change
from odradek.core.coordinator.groups.states import GroupState
from odradek.core.coordinator.groups.subscription import CONSUMER
from odradek.core.coordinator.groups.turn import Turn
from odradek.core.types import NO_TIMESTAMP


def expired(t: Turn, group: Group) -> list[LedgerChange]:
    """Tombstones for the expired offsets of this group; also for the group itself if no offset, no member and no
    pending member id is left."""
    held = t.ledger.offsets_of(group.id)
    pending = t.ledger.pending_of(group.id)
    changes = []
    for topic, partition in _candidates(t, group):
        if (topic, partition) not in pending and _is_over(t, group, held[topic, partition]):
            changes.append(offset_change(OffsetKey(group.id, topic, partition), None))
    if len(changes) == len(held) and group.state is GroupState.EMPTY and not group.pending and not pending:
        return t.ledger.tombstones(group.id)
    return changes


def _candidates(t: Turn, group: Group) -> list[tuple[str, int]]:
    """The offsets that may expire in the current state of the group."""
    held = t.ledger.offsets_of(group.id)
    if group.protocol_type is None or group.state is GroupState.EMPTY:
        return list(held)
    topics = group.topics()
    if group.protocol_type == CONSUMER and group.state is GroupState.STABLE and topics is not None:
        return [where for where in held if where[0] not in topics]
    return []


def _is_over(t: Turn, group: Group, value: OffsetCommitValue) -> bool:
    """Whether an offset has expired.  Its age counts from the time at which the group became empty, otherwise from the
    commit.

    An expiry time that the client requested takes precedence (OffsetCommit 2 to 4).
    """
    if value.expire_timestamp != NO_TIMESTAMP:
        return t.now.wall >= value.expire_timestamp
    since = value.commit_timestamp
    if group.protocol_type is not None and group.state is GroupState.EMPTY:
        since = group.since
    return t.now.wall - since >= t.config.offsets_retention_ms


def of_topic(t: Turn, group: str, topic: str) -> list[LedgerChange]:
    """Tombstones for a group's offsets of a deleted topic."""
    held = t.ledger.partitions_of(group)
    return [offset_change(OffsetKey(group, name, partition), None) for name, partition in held if name == topic]
