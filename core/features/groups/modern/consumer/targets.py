"""This module computes the target assignment of a consumer group.

Members then move towards their targets in `reconciling.py`.

Invariant: the record of the target epoch is written after those of the members' targets, so a target that was written
in part is computed again.
"""

from collections import Counter
from typing import Final

from odradek.core.config.groups import assignors_named
from odradek.core.features.groups.context.cluster_view import ClusterView
from odradek.core.features.groups.context.shard_context import ShardContext
from odradek.core.features.groups.history import events
from odradek.core.features.groups.modern import epochs
from odradek.core.features.groups.modern.consumer.assignors import ASSIGNORS, Subscriber
from odradek.core.features.groups.modern.consumer.group import ConsumerGroup, ConsumerMember
from odradek.core.features.groups.modern.drafts import Draft
from odradek.core.features.groups.stored import consumer_schema as schema

PARTITION_BYTES: Final = 400
"""The estimated memory, in bytes, of one partition in the target assignment and in a member's current assignment."""


def is_current(ctx: ShardContext, group: ConsumerGroup) -> bool:
    """Return whether the group is up to date with the cluster metadata, and its target assignment with the group epoch.
    `Membership.refresh` then has nothing to do."""
    return group.checked_version == ctx.cluster.version and group.epoch == group.target_epoch


def assign_if_due(draft: Draft, group: ConsumerGroup) -> None:
    """Compute the target if it is out of date, but only once in the group's assignment interval (KIP-1263)."""
    if group.epoch > group.target_epoch and not epochs.delay_ms(draft.ctx, group) and _fits_budget(draft, group):
        _assign(draft, group)


def _fits_budget(draft: Draft, group: ConsumerGroup) -> bool:
    """Return whether the node's memory budget for groups allows the partitions that a new target assignment would add.
    While it does not, no new target is computed, and members keep their partitions."""
    ctx = draft.ctx
    budget = ctx.stored_groups.memory_budget
    if budget.has_space_for(PARTITION_BYTES * ctx.cluster.image.partition_count):
        return True
    partitions = sum([shape.partitions for shape in filter(None, map(ctx.cluster.topic, group.known_topics()))])
    added = partitions - sum([len(member.target) for member in group.members.values()])
    return epochs.target_fits_budget(draft, group, PARTITION_BYTES * added, partitions)


def assignor_of(cluster: ClusterView, votes: Counter[str]) -> str:
    """Return the assignor that most members request; on a tie, the first in `group.consumer.assignors`."""
    return max(assignors_named(cluster.config().group_consumer_assignors), key=votes.__getitem__)


def reads_racks(cluster: ClusterView) -> bool:
    """Return whether the racks of members affect their target assignment."""
    return cluster.has_racks and not cluster.image.emulation.assignors_ignore_racks


def matched(cluster: ClusterView, group: ConsumerGroup, member: ConsumerMember) -> tuple[str, ...]:
    """Return the topics that a member subscribes to by its regular expression.

    Until the expression has been matched with the member's ACLs, return instead the topics of the member's target
    assignment that it may describe. So the member neither loses partitions nor gets new topics meanwhile.
    """
    if not member.regex:
        return ()
    topics = group.resolved.get(member.regex)
    if cluster.has_authorizer:
        topics = None if member.viewer is None else group.visible.get((member.regex, member.viewer.principal))
    if topics is None:
        hidden = hidden_topics(cluster, member)
        topics = tuple([name for name in _target_topics(cluster, member) if name not in hidden])
    return topics


def _target_topics(cluster: ClusterView, member: ConsumerMember) -> list[str]:
    return list(filter(None, map(cluster.name_of, schema.by_topic(member.target))))


def hidden_topics(cluster: ClusterView, member: ConsumerMember) -> set[str]:
    """The topics of a member's target that its principal may not describe, as far as that is known.  A static member
    can inherit them from a predecessor with other rights."""
    if member.viewer is None or not cluster.has_authorizer:
        return set()
    return {name for name in _target_topics(cluster, member) if not cluster.may_describe(member.viewer, name)}


def _assign(draft: Draft, group: ConsumerGroup) -> None:
    ctx = draft.ctx
    members = sorted(group.members.values(), key=_rank)
    unions: dict[tuple[frozenset[str], tuple[str, ...]], frozenset[str]] = {}
    name = assignor_of(ctx.cluster, group.votes)
    is_sticky = name != "range" or not ctx.cluster.image.emulation.range_assignor_is_not_sticky
    has_racks = reads_racks(ctx.cluster)
    subscribers = []
    for member in members:
        key = (member.by_name, matched(ctx.cluster, group, member))
        topics = unions.get(key) or unions.setdefault(key, member.by_name.union(key[1]) if key[1] else member.by_name)
        rack = member.metadata.rack_id if has_racks else None
        subscribers.append(Subscriber(topics, rack, member.target if is_sticky else {}))
    names = [*group.names, *[name for _, matches in unions for name in matches]]
    shapes = {name: shape for name in dict.fromkeys(names) if (shape := ctx.cluster.topic(name)) is not None}
    for member, partitions in zip(members, ASSIGNORS[name](subscribers, shapes), strict=True):
        if schema.TARGET not in member.record_kinds or dict.fromkeys(partitions) != member.target:
            draft.put(schema.TARGET, member.id, schema.target_value(partitions))
    epochs.put_target_epoch(draft, group)
    ctx.label(group.id, "Consumer", "Assign", {member.id: member.target for member in members})
    draft.report(events.GENERATION, generation=group.epoch, members=len(members), protocol=name)


def _rank(member: ConsumerMember) -> tuple[bool, str]:
    """Return the sort key of a member. Static members come first, as in Kafka's range assignor."""
    return member.metadata.instance_id is None, member.metadata.instance_id or member.id
