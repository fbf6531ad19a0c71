"""This module reconciles one member of a consumer group: it moves the member towards its target (KIP-848).

The member first revokes the partitions that are not in its target. Then it gets the target's epoch, and each new
partition as soon as its previous owner has released it.

Invariant: a partition is assigned only while no other member holds it (KAFKA-16147). A member's epoch rises only when
it has nothing left to revoke (KAFKA-19974).
"""

from collections.abc import Collection, Iterable

from odradek.core.features.groups.context.shard_context import ShardContext
from odradek.core.features.groups.history import events
from odradek.core.features.groups.modern.consumer import targets
from odradek.core.features.groups.modern.consumer.group import ConsumerGroup, ConsumerMember
from odradek.core.features.groups.modern.drafts import Draft
from odradek.core.features.groups.stored import consumer_schema as schema
from odradek.core.features.groups.stored.consumer_schema import STABLE, UNRELEASED, UNREVOKED, AssignmentEpochs
from odradek.core.types import TopicPartition


def reconcile(
    draft: Draft, group: ConsumerGroup, member: ConsumerMember, owned: Collection[TopicPartition] | None
) -> None:
    """Move the member one step towards its target assignment: make it revoke partitions, or give it the target epoch
    and the partitions that are free. `owned` are the partitions that its request reports; None if it has no such
    list."""
    if _still_owns(owned, member.revoking):
        return
    wanted = wanted_by(draft.ctx, group, member)
    draft.ctx.label(group.id, "Consumer", "Reconcile", member.id, member.assigned if owned is None else owned, wanted)
    kept = {partition: epoch for partition, epoch in member.assigned.items() if partition in wanted}
    revoking = {partition: epoch for partition, epoch in member.assigned.items() if partition not in wanted}
    if _still_owns(owned, revoking):
        set_assignment(draft, member, member.epoch, UNREVOKED, kept, revoking)
        return
    # A partition that this member was revoking is free for it (KAFKA-19449).
    free = [partition for partition in wanted if group.owners.get(partition, member.id) == member.id]
    assigned = {partition: kept.get(partition, group.target_epoch) for partition in free}
    set_assignment(draft, member, group.target_epoch, STABLE if len(free) == len(wanted) else UNRELEASED, assigned, {})


def _still_owns(owned: Collection[TopicPartition] | None, partitions: AssignmentEpochs) -> bool:
    return bool(partitions) and (owned is None or any(partition in owned for partition in partitions))


def wanted_by(ctx: ShardContext, group: ConsumerGroup, member: ConsumerMember) -> dict[TopicPartition, None]:
    """Return the member's target. If that is out of date, leave out topics it has unsubscribed from (KAFKA-19431)."""
    if group.epoch == group.target_epoch:
        return member.target
    topics = member.by_name.union(targets.matched(ctx.cluster, group, member))
    return {partition: None for partition in member.target if ctx.cluster.name_of(partition.topic_id) in topics}


def set_assignment(
    draft: Draft, member: ConsumerMember, epoch: int, state: int, assigned: AssignmentEpochs, revoking: AssignmentEpochs
) -> None:
    """Set the member's epoch, state and partitions, and report the partitions that move as group events."""
    if (epoch, state, assigned, revoking) == (member.epoch, member.state, member.assigned, member.revoking):
        return
    released = [partition for partition in (*member.assigned, *member.revoking) if partition not in assigned]
    report_moved(
        draft,
        member,
        events.REVOKED,
        [partition for partition in released if partition not in revoking],
        member.revoking,
    )
    report_moved(draft, member, events.REVOKING, revoking)
    report_moved(
        draft,
        member,
        events.ASSIGNED,
        [partition for partition in assigned if partition not in member.assigned],
    )
    previous = member.previous_epoch if epoch == member.epoch else member.epoch
    draft.put(schema.CURRENT, member.id, schema.current_value(epoch, previous, state, assigned, revoking))


def report_moved(draft: Draft, member: ConsumerMember, text: str, *collections: Iterable[TopicPartition]) -> None:
    """Log the event `text` with these partitions, by topic name. A deleted topic is shown by its id."""
    partitions = dict.fromkeys([key for collection in collections for key in collection])
    if partitions:
        named = tuple(
            [(draft.ctx.cluster.name_of(topic_id) or topic_id.hex(), partition) for topic_id, partition in partitions]
        )
        draft.report(text, member=member.id, partitions=named)
