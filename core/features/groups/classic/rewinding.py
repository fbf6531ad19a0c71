"""This module makes the members of a classic group give up their positions in a topic that was recreated.

A rebalance is enough for eager consumers, which fetch all offsets again after it. A cooperative consumer would keep its
partitions, so it is removed when it claims them, and joins as a new member. Removing members any earlier would fail
their commits, which ends many applications.

Invariant: a group rebalances once for a recreation, unless its coordinator changes meanwhile.
"""

from collections.abc import Collection

from odradek.core.errors import ErrorCode, Refused
from odradek.core.features.groups.classic import rebalance
from odradek.core.features.groups.classic.group import Group
from odradek.core.features.groups.classic.joining import check_member
from odradek.core.features.groups.classic.states import CAN_BEGIN_REBALANCE
from odradek.core.features.groups.context.classic_requests import Join
from odradek.core.features.groups.context.shard_context import ShardContext
from odradek.core.features.groups.history import events
from odradek.core.features.groups.stored.subscription import owned_partitions


def rewind(ctx: ShardContext, group: Group, recreated: Collection[str]) -> list[str]:
    """Begin a rebalance if the members subscribe to one of these topics. Returns those that still wait for it."""
    ids = {name: ctx.cluster.id_to_store(name) for name in recreated}
    new = [ids[name] for name in group.topics() or () if name in ids and ids[name] not in group.stale_generations]
    group.stale_generations |= dict.fromkeys(new, group.generation)
    if new and group.state in CAN_BEGIN_REBALANCE:
        rebalance.prepare(ctx, group, events.RECREATED)
    for topic_id in list(group.stale_generations):
        is_finished = topic_id in ids.values() and not group.is_stale_in(topic_id)
        if is_finished or ctx.cluster.name_of(topic_id) is None:
            del group.stale_generations[topic_id]
    return [name for name, topic_id in ids.items() if topic_id in group.stale_generations]


def check_join(ctx: ShardContext, group: Group, attempt: Join) -> None:
    """Remove a member that joins again with partitions of a deleted topic, and raise `Refused`."""
    if not group.stale_generations or attempt.request.member_id not in group.members:
        return
    owned = [partition for metadata in attempt.protocols.values() for partition in owned_partitions(metadata)]
    if any(group.is_stale_in(ctx.cluster.id_to_store(topic)) for topic, _ in owned):
        member = check_member(group, attempt.request.member_id, attempt.request.group_instance_id)
        ctx.report(group, events.LEFT, member=member.id, instance=member.instance_id, reason=events.RECREATED)
        rebalance.remove_and_rebalance(ctx, group, member, events.RECREATED)
        raise Refused(ErrorCode.UNKNOWN_MEMBER_ID)
