"""This module checks whether the sender of an OffsetCommit or TxnOffsetCommit may commit for a classic group.

Invariant: a commit by a member of a past generation, or by a fenced member, is rejected.
"""

from odradek.core.errors import ErrorCode, Refused
from odradek.core.features.groups.classic.group import Group
from odradek.core.features.groups.classic.joining import check_member
from odradek.core.features.groups.classic.rebalance import restart_session
from odradek.core.features.groups.classic.states import GroupState
from odradek.core.features.groups.context.shard_context import ShardContext
from odradek.core.wire.commits import (
    OffsetCommitRequest,
)


def check_commit(ctx: ShardContext, group: Group, request: OffsetCommitRequest) -> None:
    """Reject a commit if the member or generation it names is not current; otherwise restart the member's session."""
    generation = request.generation_id_or_member_epoch
    if generation < 0 and group.state is GroupState.EMPTY:
        return
    if generation < 0 and not request.member_id and request.group_instance_id is None:
        raise Refused(ErrorCode.UNKNOWN_MEMBER_ID)
    member = check_member(group, request.member_id, request.group_instance_id)
    if generation != group.generation:
        raise Refused(ErrorCode.ILLEGAL_GENERATION)
    if group.state is GroupState.COMPLETING:
        raise Refused(ErrorCode.REBALANCE_IN_PROGRESS)

    if not member.is_new:
        restart_session(ctx, group, member)


def check_txn_commit(group: Group, request: OffsetCommitRequest) -> None:
    """Reject a TxnOffsetCommit whose consumer is no longer a member of the current generation, and so has lost its
    partitions (KIP-447). Older clients do not name their consumer, so their commits are accepted."""
    generation = request.generation_id_or_member_epoch
    named = request.member_id or request.group_instance_id is not None
    if generation < 0 and (group.state is GroupState.EMPTY or not named):
        return
    check_member(group, request.member_id, request.group_instance_id)
    if generation != group.generation:
        raise Refused(ErrorCode.ILLEGAL_GENERATION)
