"""This module builds the responses of DescribeGroups and ListGroups, from the current or the committed state.

Invariant: nothing is changed.
"""

from collections.abc import Iterable
from enum import Enum

from odradek.core.coordinator.memory import CoordinatorMemory
from odradek.core.errors import ErrorCode
from odradek.core.features.groups.classic.group import Group
from odradek.core.features.groups.classic.states import GroupState
from odradek.core.features.groups.context.kinds import AnyGroup
from odradek.core.features.groups.context.shard_context import ShardContext
from odradek.core.features.groups.modern.drafts import apply_record
from odradek.core.features.groups.shard.rules import rules_of
from odradek.core.features.groups.stored.state_records import RECORD_KINDS
from odradek.core.wire.groups import (
    DescribedGroup,
    DescribedGroupMember,
    ListedGroup,
    ListGroupsRequest,
    ListGroupsResponse,
)
from odradek.core.wire.schema import maker

MISSING_IS_ERROR_SINCE = 6
"""From this version of DescribeGroups on, an unknown group is an error (KIP-1043)."""

_listed = maker(ListedGroup)


def missing(group_id: str, version: int, exists: bool = False) -> DescribedGroup:
    """Return the DescribeGroups entry for an unknown group or, if `exists` is true, for a group that is not a classic
    group."""
    if version < MISSING_IS_ERROR_SINCE:
        return DescribedGroup(group_id=group_id, group_state=GroupState.DEAD.value)
    return DescribedGroup(
        error_code=ErrorCode.GROUP_ID_NOT_FOUND,
        error_message=f"Group {group_id[:255]} {'is not a classic group' if exists else 'not found'}.",
        group_id=group_id,
        group_state=GroupState.DEAD.value,
    )


def description(group_id: str, version: int, seen: tuple[AnyGroup, Enum] | None) -> DescribedGroup:
    """The DescribeGroups result for one group, given with its state in `seen`.  This API shows only classic groups."""
    if seen is not None and isinstance(seen[0], Group) and isinstance(seen[1], GroupState):
        return described(seen[0], seen[1])
    return missing(group_id, version, exists=seen is not None)


def described(group: Group, state: GroupState) -> DescribedGroup:
    """Describe a classic group as being in `state`.

    The members' metadata is included only if that state is Stable.  Members keep their assignments until the next
    generation begins.
    """
    stable = state is GroupState.STABLE
    members = [
        DescribedGroupMember(
            member_id=member.id,
            group_instance_id=member.instance_id,
            client_id=member.client.id,
            client_host=member.client.host,
            member_metadata=member.metadata(group.protocol) if stable else b"",
            member_assignment=member.assignment,
        )
        for member in group.members.values()
    ]
    return DescribedGroup(
        group_id=group.id,
        group_state=state.value,
        protocol_type=group.protocol_type or "",
        protocol_data=(group.protocol or "") if stable else "",
        members=tuple(members),
    )


def listed(groups: Iterable[tuple[AnyGroup, Enum]], request: ListGroupsRequest) -> ListGroupsResponse:
    """List the groups that match the request's filters; each group is given with its state.

    The filters ignore case, and an empty filter matches every group (KIP-518, KIP-848).
    """
    types, states = (frozenset(map(str.lower, names)) for names in (request.types_filter, request.states_filter))
    entries = [
        _listed(
            group_id=group.id, protocol_type=group.protocol_type or "", group_state=state.value, group_type=group.kind
        )
        for group, state in groups
        if (not types or group.kind in types) and (not states or state.value.lower() in states)
    ]
    return ListGroupsResponse(groups=tuple(entries))


def listed_committed(ctx: ShardContext, body: ListGroupsResponse, request: ListGroupsRequest) -> ListGroupsResponse:
    """Correct the ListGroups response `body`, so that only committed records count."""
    changed = ctx.uncommitted.by_group
    seen = [current for group_id in changed if (current := committed(ctx, group_id)) is not None]
    unchanged = [entry for entry in body.groups if entry.group_id not in changed]
    return ListGroupsResponse(groups=(*unchanged, *listed(seen, request).groups))


def committed(ctx: ShardContext, group_id: str) -> tuple[AnyGroup, Enum] | None:
    """Return a group and its state as the committed records give them; None if it does not exist there. The members of
    a group that is still classic are the current ones."""
    group = ctx.table.groups.get(group_id)
    records = ctx.uncommitted.records(ctx.stored_groups, group_id)
    if records:
        kind = RECORD_KINDS[next(iter(records)).kind].group_type
        earlier = rules_of(kind).new_group(ctx, group_id)
        for key, data in records.items():
            if RECORD_KINDS[key.kind].group_type == kind:
                apply_record(earlier, key, data)
        return earlier, earlier.state
    if group_id not in ctx.uncommitted.by_group or (records is None and group_id in ctx.stored_groups.records):
        return None if group is None else (group, group.state)
    return _committed_classic(ctx, group_id, group if isinstance(group, Group) else None)


def _committed_classic(ctx: ShardContext, group_id: str, group: Group | None) -> tuple[Group, GroupState] | None:
    stored = ctx.uncommitted.generation(ctx.stored_groups, group_id)
    if group is not None and (group.members or group.pending_members):
        unsynced = group.state is GroupState.STABLE and (stored is None or stored.generation != group.generation)
        return group, GroupState.COMPLETING if unsynced else group.state
    if stored is None and not ctx.uncommitted.offsets(ctx.stored_groups, group_id).committed:
        return None
    if group is None:
        # The group was deleted or has changed its type.  This copy is not charged to the node's memory budget.
        group = Group(group_id, 0, 0, CoordinatorMemory(0))
        if stored is not None:
            group.restore(stored, 0)
    return group, group.state
