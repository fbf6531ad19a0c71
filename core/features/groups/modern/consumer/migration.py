"""This module converts a classic group to a consumer group, and back, while its members go on consuming.

`group.consumer.migration.policy` decides which of the two directions are allowed for a group with members.
Invariant: a conversion is one batch. Every partition that a member may be reading stays with that member.
"""

from collections import Counter
from collections.abc import Iterable

from odradek.core.coordinator.out import Ticket
from odradek.core.errors import ErrorCode, Refused
from odradek.core.features.groups.classic import rebalance
from odradek.core.features.groups.classic import rules as classic
from odradek.core.features.groups.classic.group import Group
from odradek.core.features.groups.classic.member import GroupMember
from odradek.core.features.groups.classic.states import GroupState
from odradek.core.features.groups.context.classic_requests import Client, Protocols
from odradek.core.features.groups.context.kinds import AnyGroup
from odradek.core.features.groups.context.settings import CONSUMER_SETTINGS
from odradek.core.features.groups.context.shard_context import ShardContext
from odradek.core.features.groups.modern import epochs
from odradek.core.features.groups.modern.consumer import members
from odradek.core.features.groups.modern.consumer.group import ConsumerGroup
from odradek.core.features.groups.modern.drafts import Draft
from odradek.core.features.groups.modern.epoch_group import FIRST_EPOCH
from odradek.core.features.groups.stored import consumer_schema as schema
from odradek.core.features.groups.stored.schema import GroupKey, MemberMetadata, group_change
from odradek.core.features.groups.stored.subscription import CONSUMER
from odradek.core.types import TopicPartition
from odradek.core.wire.embedded import (
    ConsumerProtocolAssignment,
    ConsumerProtocolSubscription,
    ConsumerProtocolTopicPartition,
)
from odradek.core.wire.primitives import WireError
from odradek.core.wire.schema import shape
from odradek.core.wire.structs import decode_embedded, encode_versioned, peek_version


def allows(ctx: ShardContext, direction: str) -> bool:
    """Return whether the policy allows a group with members to migrate in this direction: "upgrade" or "downgrade"."""
    return ctx.cluster.config().group_consumer_migration_policy.lower() in (direction, "bidirectional")


# The bytes of classic members ----------------------------------------------------------------------------------------


def classic_metadata(
    client: Client, instance_id: str | None, timeouts_ms: tuple[int, int], protocols: Protocols, chosen: str
) -> tuple[schema.ConsumerGroupMemberMetadataValue, ConsumerProtocolSubscription]:
    """Return the metadata record of a classic member, and its decoded subscription. Raises `WireError`.

    `timeouts_ms` are its session timeout and its rebalance timeout.
    """
    subscription = decode_embedded(ConsumerProtocolSubscription, protocols[chosen])
    if len(subscription.topics) > members.NAMES_MAX:
        raise WireError("too many topics")
    supported = tuple([schema.ClassicProtocol(name=name, metadata=data) for name, data in protocols.items()])
    own = schema.ClassicMemberMetadata(session_timeout_ms=timeouts_ms[0], supported_protocols=supported)
    metadata = schema.ConsumerGroupMemberMetadataValue(
        instance_id=instance_id,
        rack_id=subscription.rack_id or None,
        client_id=client.id,
        client_host=client.host,
        subscribed_topic_names=tuple(sorted(set(subscription.topics))),
        rebalance_timeout_ms=timeouts_ms[1],
        classic_member_metadata=own,
    )
    return metadata, subscription


def resolve_partitions(
    ctx: ShardContext, topics: Iterable[ConsumerProtocolTopicPartition]
) -> dict[TopicPartition, None]:
    """Convert partitions from topic names to topic ids, and leave out those that do not exist."""
    shapes = [(ctx.cluster.topic(topic.topic), topic.partitions) for topic in topics]
    return {
        TopicPartition(shape.id, index): None
        for shape, indexes in shapes
        if shape is not None
        for index in indexes
        if 0 <= index < shape.partitions
    }


def assignment_bytes(ctx: ShardContext, partitions: Iterable[TopicPartition], subscription: bytes) -> bytes:
    """Encode an assignment for a classic member, in the version of its subscription."""
    named = [(ctx.cluster.name_of(topic_id), indexes) for topic_id, indexes in schema.by_topic(partitions).items()]
    topics = [
        ConsumerProtocolTopicPartition(topic=name, partitions=indexes) for name, indexes in named if name is not None
    ]
    version = min(peek_version(subscription), shape(ConsumerProtocolAssignment).versions[1])
    return encode_versioned(ConsumerProtocolAssignment(assigned_partitions=tuple(topics)), version)


# Up ------------------------------------------------------------------------------------------------------------------


def upgraded(ctx: ShardContext, group_id: str, old: AnyGroup | None) -> tuple[Draft, ConsumerGroup]:
    """Build the consumer group that replaces `old`, which is a classic group, an empty group or None. Returns its
    unwritten records and the group. Raises `Refused`.

    Nothing changes until the caller passes both to `write`. A stable group that has assigned all its partitions keeps
    that assignment, so a static member can change its protocol without a rebalance. Any other group gets no hash of its
    topics, so that `Membership.refresh` raises the group epoch, unless the joining member has already raised it.
    """
    if old is None:
        ctx.table.check_capacity(group_id)
    group = ConsumerGroup(group_id, ctx.limits.group_history)
    draft = Draft(ctx, group)
    draft.preceding_changes = ctx.stored_groups.membership_tombstones(group_id)
    epoch = FIRST_EPOCH
    if old is not None:
        group.history = old.history
    if old is not None and not old.is_empty:
        if not isinstance(old, Group) or old.protocol_type != CONSUMER:
            raise epochs.no_group(CONSUMER, group_id, exists=True)
        epoch = max(old.generation, FIRST_EPOCH)
        _take_over(draft, old, epoch)
    is_settled = isinstance(old, Group) and old.state is GroupState.STABLE and _has_whole_assignment(ctx, group)
    digest = ctx.cluster.metadata_hash(group.known_topics()) if is_settled else 0
    draft.put(schema.GROUP, "", schema.ConsumerGroupMetadataValue(epoch=epoch, metadata_hash=digest))
    if group.members:
        epochs.put_target_epoch(draft, group, 0)
    return draft, group


def _has_whole_assignment(ctx: ShardContext, group: ConsumerGroup) -> bool:
    """Return whether the members' targets have exactly the partitions of the subscribed topics. They do not between the
    two rounds of a cooperative rebalance, or if the classic leader has not yet seen new partitions."""
    topics = filter(None, map(ctx.cluster.topic, group.known_topics()))
    targets = Counter([partition.topic_id for member in group.members.values() for partition in member.target])
    return dict(targets) == {topic.id: topic.partitions for topic in topics}


def _cannot_upgrade(ctx: ShardContext, old: AnyGroup, why: str) -> Refused:
    ctx.report(old, "group cannot be upgraded", why=why)
    what = f"Cannot upgrade classic group {old.id[:255]} to consumer group"
    return Refused(ErrorCode.GROUP_ID_NOT_FOUND, f"{what} because {why}.")


def _take_over(draft: Draft, old: Group, epoch: int) -> None:
    """Put the members of a classic group into the draft, each with its partitions of the last stored generation.

    A cooperative member may also still own partitions that it reported when it joined. It must revoke those first;
    Kafka does not wait for that.
    """
    ctx = draft.ctx
    if not allows(ctx, "upgrade"):
        raise _cannot_upgrade(ctx, old, "online upgrade is disabled (group.consumer.migration.policy)")
    if len(old.members) >= epochs.size_max(ctx, CONSUMER_SETTINGS):
        raise _cannot_upgrade(ctx, old, "the group size exceeds the consumer group maximum size")
    stored = ctx.stored_groups.metadata.get(old.id)
    last = (
        {stored_member.group_instance_id or stored_member.member_id: stored_member for stored_member in stored.members}
        if stored
        else {}
    )
    converted = [
        _read(ctx, old, member, last.get(member.instance_id or member.id) or MemberMetadata())
        for member in old.members.values()
    ]
    owners: dict[TopicPartition, str] = {}
    for member_id, partitions in [(fields[0], fields[3]) for fields in converted] + [
        (fields[0], fields[2]) for fields in converted
    ]:
        for partition in partitions:
            owners.setdefault(partition, member_id)
    for member_id, metadata, given, owned in converted:
        assigned = {partition: epoch for partition in given if owners[partition] == member_id}
        revoking = {
            partition: epoch for partition in owned if owners[partition] == member_id and partition not in assigned
        }
        state = schema.UNREVOKED if revoking else schema.STABLE
        draft.put(schema.MEMBER, member_id, metadata)
        draft.put(schema.TARGET, member_id, schema.target_value(assigned))
        draft.put(schema.CURRENT, member_id, schema.current_value(epoch, epoch, state, assigned, revoking))


def _read(
    ctx: ShardContext, old: Group, member: GroupMember, stored: MemberMetadata
) -> tuple[str, schema.ConsumerGroupMemberMetadataValue, dict[TopicPartition, None], dict[TopicPartition, None]]:
    """Return a member's id, its metadata record, its assigned partitions, and those that it reported as owned."""
    chosen = old.protocol if old.protocol in member.protocols else next(iter(member.protocols), None)
    timeouts_ms = (member.session_timeout_ms, member.rebalance_timeout_ms)
    try:
        if chosen is None:
            raise WireError("no protocol")
        metadata, subscription = classic_metadata(
            member.client, member.instance_id, timeouts_ms, member.protocols, chosen
        )
        given = decode_embedded(ConsumerProtocolAssignment, stored.assignment) if stored.assignment else None
    except WireError:
        raise _cannot_upgrade(ctx, old, "the embedded consumer protocol is malformed") from None
    # librdkafka returns the data of a subscription in the assignment; any other data would be lost (KAFKA-18134).
    data = b"" if given is None else bytes(given.user_data or b"")
    if data and (data not in bytes(stored.subscription) or ctx.cluster.image.emulation.user_data_prevents_upgrade):
        raise _cannot_upgrade(ctx, old, "an unsupported custom assignor is in use")
    held = resolve_partitions(ctx, given.assigned_partitions if given is not None else ())
    return member.id, metadata, held, resolve_partitions(ctx, subscription.owned_partitions)


def write(draft: Draft, group: ConsumerGroup, replies: list[tuple[Ticket, object]]) -> None:
    """Write the records in `draft`. If `group` was newly built by `upgraded`, also add it to the shard's groups and
    start its members' timers. Raises `Refused`."""
    ctx = draft.ctx
    old = ctx.table.groups.get(group.id)
    if old is not None and old is not group and not draft.is_one_batch:
        raise _cannot_upgrade(ctx, old, "its records are larger than message.max.bytes")
    draft.write(replies)
    if old is not group:
        ctx.table.add(ctx, group)
        for member in group.members.values():
            epochs.ensure_timers(ctx, group, member)


# Down ----------------------------------------------------------------------------------------------------------------


def downgrade_if_due(ctx: ShardContext, group: ConsumerGroup, successor_protocol: str | None = None) -> None:
    """Convert a consumer group that has only classic members left to a classic group, and begin a rebalance.

    The stored record of the classic group then names no leader. A coordinator that loads such a record after a
    fail-over begins the rebalance again.

    `successor_protocol` is given if a static member has just replaced its predecessor, and has been sent this protocol.
    As in Kafka, no rebalance begins if every member has its target then.
    """
    if not 0 < len(group.members) == group.classic_members or not allows(ctx, "downgrade"):
        return
    new = _as_classic(ctx, group)
    stored = new.stored()
    stays_stable = successor_protocol is not None and new.protocol == successor_protocol and _is_reconciled(group)
    if not stays_stable:
        stored.leader = None
    changes = [*ctx.stored_groups.membership_tombstones(group.id), group_change(GroupKey(group.id), stored)]
    if new.protocol is None or len(new.members) > ctx.config.group_max_size or not ctx.fits_in_batch(changes):
        ctx.stored_groups.memory_budget.charge(-new.weight)
        ctx.report(group, "group cannot be downgraded", members=len(group.members))
        return
    ctx.write_in_batches(changes)
    ctx.table.add(ctx, new)
    for member in new.members.values():
        rebalance.restart_session(ctx, new, member)
    if not stays_stable:
        rebalance.prepare(ctx, new, "group became classic")


def _is_reconciled(group: ConsumerGroup) -> bool:
    """Return whether the target assignment is current, and every member has reached it."""
    return group.epoch == group.target_epoch and all(
        member.epoch == group.epoch and member.state == schema.STABLE for member in group.members.values()
    )


def _as_classic(ctx: ShardContext, group: ConsumerGroup) -> Group:
    """Build the classic group. Its generation is the newest member epoch, so members with that epoch can commit."""
    new = classic.new_group(ctx, group.id)
    for member in group.members.values():
        metadata, own = member.metadata, member.metadata.classic_member_metadata
        assert own is not None
        protocols = {classic_member.name: bytes(classic_member.metadata) for classic_member in own.supported_protocols}
        client = Client(metadata.client_id, metadata.client_host)
        protocol = GroupMember(
            member.id, metadata.instance_id, client, own.session_timeout_ms, metadata.rebalance_timeout_ms, protocols
        )
        protocol.assignment = assignment_bytes(
            ctx, (*member.assigned, *member.revoking), next(iter(protocols.values()))
        )
        new.add(protocol, CONSUMER)
        new.generation = max(new.generation, member.epoch)
    new.state = GroupState.STABLE
    if len(new.members) in new.supported_protocols.values():
        new.protocol = new.elected_protocol()
    return new
