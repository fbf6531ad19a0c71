"""This module decides which changes of a streams group begin an epoch, and keeps the offsets that members report.

`membership.py` has the steps that all types of group share.

Invariant: only members have reported offsets, and these are charged to the node's memory budget.
"""

from typing import Final

from odradek.core.features.groups.context.shard_context import ShardContext
from odradek.core.features.groups.history import events
from odradek.core.features.groups.modern import epochs
from odradek.core.features.groups.modern.drafts import Draft
from odradek.core.features.groups.modern.membership import ExclusiveMembership, Inheritance
from odradek.core.features.groups.modern.streams import targets
from odradek.core.features.groups.modern.streams.group import StreamsGroup, StreamsMember, TaskOffsets
from odradek.core.features.groups.modern.streams.reconciling import report_moved, set_assignment
from odradek.core.features.groups.stored import streams_schema as schema
from odradek.core.features.groups.stored.streams_schema import StreamsGroupMemberMetadataValue

OFFSET_BYTES: Final = 500
"""The estimated memory, in bytes, of one task offset that a member reports, assuming the longest subtopology id."""

OFFSETS_MAX: Final = 60_000
"""The most reported offsets of all members of a group together."""


class StreamsMembership(ExclusiveMembership[StreamsGroup, StreamsMember, StreamsGroupMemberMetadataValue]):
    """The rules for the members and the epochs of streams groups."""

    def _metadata_changed(
        self,
        draft: Draft,
        group: StreamsGroup,
        member: StreamsMember,
        old_metadata: StreamsGroupMemberMetadataValue | None,
    ) -> None:
        """Raise the group epoch because a member has joined or changed its metadata. As in Kafka, there is one
        exception: a static member that changes only fields which do not affect the assignment, such as its address or
        its timeout."""
        if old_metadata is None:
            self.begin_epoch(draft, group, "member joined", member=member.id)
        elif member.instance_id is None or _placement(old_metadata) != _placement(member.metadata):
            self.begin_epoch(draft, group, "member changed", member=member.id)

    def _epoch_record(self, ctx: ShardContext, group: StreamsGroup, epoch: int) -> schema.StreamsGroupMetadataValue:
        return targets.epoch_record(ctx, group, epoch)

    def _outside_change(self, draft: Draft, group: StreamsGroup) -> str | None:
        if targets.epoch_record(draft.ctx, group, group.epoch) == group.epoch_record:
            return None
        return "settings changed" if group.metadata_hash == group.epoch_record.metadata_hash else "topics changed"

    def _assign_if_due(self, draft: Draft, group: StreamsGroup) -> str | None:
        return targets.assign_if_due(draft, group)

    def _forget(self, ctx: ShardContext, group: StreamsGroup, member_id: str) -> None:
        super()._forget(ctx, group, member_id)
        take_offsets(ctx, group, member_id, (), ())
        settle_shutdown(group)

    def _report_released(self, draft: Draft, group: StreamsGroup, member: StreamsMember) -> None:
        report_moved(draft, group, member, events.REVOKED, [*member.assigned, *member.revoking])

    def _instance_id(self, metadata: StreamsGroupMemberMetadataValue) -> str | None:
        return metadata.instance_id

    def _inheritance(self, predecessor: StreamsMember, metadata: StreamsGroupMemberMetadataValue) -> Inheritance:
        """Return what a restarted static member takes over from its previous instance: the target assignment and, if
        both have the same process id, also the assigned tasks."""
        same_process = predecessor.metadata.process_id == metadata.process_id
        assigned = dict.fromkeys(predecessor.assigned if same_process else (), 0)
        assignment = schema.current_value(0, 0, schema.STABLE, assigned, {})
        return Inheritance(schema.target_value(predecessor.target), assignment, keeps_assignment=same_process)

    def _put_paused(self, draft: Draft, group: StreamsGroup, member: StreamsMember) -> None:
        set_assignment(draft, group, member, epochs.PAUSED, schema.STABLE, member.assigned, {})


MEMBERSHIP: Final = StreamsMembership()


def _placement(metadata: StreamsGroupMemberMetadataValue) -> tuple[object, ...]:
    return metadata.process_id, metadata.rack_id, metadata.client_tags, metadata.topology_epoch


def settle_shutdown(group: StreamsGroup) -> None:
    """Clear a member's request to shut down the whole application, once only static members that have left temporarily
    remain. Otherwise those would have to shut down again if they restarted before their sessions expire."""
    if group.shutdown_by is not None and all(member.epoch == epochs.PAUSED for member in group.members.values()):
        group.shutdown_by = None


def take_offsets(
    ctx: ShardContext, group: StreamsGroup, member_id: str, offsets: TaskOffsets | None, ends: TaskOffsets | None
) -> None:
    """Remember the offsets that a member's state has reached; None means "unchanged".

    They are only hints for the assignor, so they are dropped if the memory budget is used up.
    """
    old, budget = group.offsets.pop(member_id, ((), ())), ctx.stored_groups.memory_budget
    freed = OFFSET_BYTES * sum(map(len, old))
    budget.charge(-freed)
    group.weight -= freed
    new = (
        old[0] if offsets is None else tuple([offset for offset in offsets if offset.subtopology_id in group.inputs]),
        old[1] if ends is None else tuple([offset for offset in ends if offset.subtopology_id in group.inputs]),
    )
    size = OFFSET_BYTES * sum(map(len, new))
    if size and group.weight + size <= OFFSET_BYTES * OFFSETS_MAX and budget.has_space_for(size):
        group.offsets[member_id] = new
        budget.charge(size)
        group.weight += size
