"""This module is the interface through which a shard manages consumer groups (`groups.context.kinds.GroupRules`).

It handles timers, validates offset commits, and routes the requests of classic members.
"""

from typing import Final

from odradek.core.coordinator.out import Budget, Ticket
from odradek.core.features.groups.context.classic_requests import ClassicRequest, Join
from odradek.core.features.groups.context.shard_context import ShardContext, Timer
from odradek.core.features.groups.modern import epochs
from odradek.core.features.groups.modern.consumer import classic_members, members, migration, regexes
from odradek.core.features.groups.modern.consumer.group import ConsumerGroup, ConsumerMember
from odradek.core.features.groups.modern.consumer.members import MEMBERSHIP
from odradek.core.features.groups.modern.epoch_rules import EpochRules
from odradek.core.types import TopicPartition
from odradek.core.wire.commits import OffsetCommitRequest
from odradek.core.wire.membership import HeartbeatRequest, SyncGroupRequest

REMOVAL_WORK: Final = 15


class ConsumerRules(EpochRules[ConsumerGroup]):
    """The rules of consumer groups."""

    GROUP_TIMERS = (members.RESOLVE,)

    def __init__(self) -> None:
        super().__init__(MEMBERSHIP)

    def new_group(self, ctx: ShardContext, group_id: str) -> ConsumerGroup:
        """Return a new group without members."""
        return ConsumerGroup(group_id, ctx.limits.group_history)

    def wake(self, ctx: ShardContext, group: ConsumerGroup, due: Timer, budget: Budget) -> None:
        """Resolve regular expressions, or remove a member whose session or rebalance timeout has expired."""
        if due.kind == members.RESOLVE:
            regexes.resolve(ctx, group, budget)
            return
        budget.spend(REMOVAL_WORK + len(group.members[due.member].assigned) // 4 + len(group.names) // 10)
        if self.remove_expired(ctx, group, due):
            migration.downgrade_if_due(ctx, group)

    def handle_classic(
        self, ctx: ShardContext, group: ConsumerGroup, request: ClassicRequest, version: int, ticket: Ticket
    ) -> None:
        """Handle a request of a classic member. Raises `Refused`."""
        if isinstance(request, HeartbeatRequest):
            classic_members.heartbeat(ctx, group, request, ticket)
        elif isinstance(request, Join):
            classic_members.join(ctx, group, request)
        elif isinstance(request, SyncGroupRequest):
            classic_members.sync(ctx, group, request, ticket)
        else:
            classic_members.leave(ctx, group, request, version, ticket)

    def has_stale_position(
        self, ctx: ShardContext, group: ConsumerGroup, member_id: str, topic: str, partition: int
    ) -> bool:
        """Return whether the member lacks this partition, but has the one with its number in a deleted topic."""
        image, member = ctx.cluster.image, group.members.get(member_id)
        if member is None or TopicPartition(image.topics[topic].topic_id, partition) in member.assigned:
            return False
        held = [key.topic_id for key in (*member.assigned, *member.revoking) if key.partition == partition]
        return image.topics[topic].topic_id not in held and any(topic_id not in image.topics_by_id for topic_id in held)

    def check_commit(
        self, ctx: ShardContext, group: ConsumerGroup, request: OffsetCommitRequest, version: int, transactional: bool
    ) -> None:
        """Validate an offset commit against the partitions that its member holds (see `epochs.check_commit`)."""

        def partition_key(topic: str, partition: int) -> TopicPartition:
            shape = ctx.cluster.topic(topic)
            return TopicPartition(b"" if shape is None else shape.id, partition)

        def held_since(member: ConsumerMember, topic: str, partition: int) -> int | None:
            key = partition_key(topic, partition)
            return member.assigned.get(key, member.revoking.get(key))

        epochs.check_commit(ctx, group, request, version, transactional, held_since)
        if ctx.labels is not None and request.member_id in group.members:
            partitions = [
                partition_key(topic.name, entry.partition_index)
                for topic in request.topics
                for entry in topic.partitions
            ]
            ctx.label(
                group.id, "Consumer", "Commit", request.member_id, request.generation_id_or_member_epoch, partitions
            )
