"""The recounts of the totals of groups, transactions and share partitions.

A memory budget is recounted from the shards that the node hosts now, so the bytes of one that has resigned are a leak.
"""

from collections.abc import Iterator

from odradek.core.coordinator.memory import family_of
from odradek.core.features.groups.classic.group import Group
from odradek.core.features.groups.classic.member import weight_of as member_weight
from odradek.core.features.groups.context.kinds import AnyGroup
from odradek.core.features.groups.history import events
from odradek.core.features.groups.modern.consumer.group import ConsumerGroup
from odradek.core.features.groups.modern.share.group import ShareGroup
from odradek.core.features.groups.modern.streams.group import StreamsGroup
from odradek.core.features.groups.modern.streams.members import OFFSET_BYTES
from odradek.core.features.groups.shard.shard import Shard
from odradek.core.features.groups.stored.memory_budget import MEMBER_OVERHEAD, GroupMemory, empty_weight
from odradek.core.features.groups.stored.schema import GroupKey, OffsetKey
from odradek.core.features.groups.stored.stored_groups import StoredGroups, weight_of
from odradek.core.features.share_partitions import coordinator_shard
from odradek.core.features.share_partitions.service import Shares
from odradek.core.features.share_partitions.spans import SpanTable
from odradek.core.features.share_partitions.states import AVAILABLE
from odradek.core.features.transactions.batching import Batcher
from odradek.core.features.transactions.ids import idle_weight, open_weight
from odradek.core.features.transactions.service import Transactions
from odradek.core.features.transactions.shard import TxnShard
from odradek.core.kernel.broker import Broker
from odradek.sim.checkers.totals.recount import Instances, Total, recounts, tally, without_zeros


def _hosted[S](instances: Instances, kind: type[S]) -> list[S]:
    """Return the shards of this class that the node hosts."""
    coordinators = [coordinator for broker in instances.of(Broker) for coordinator in broker.coordinators.values()]
    shards = [host.shard for coordinator in coordinators for host in coordinator.hosts.values()]
    return [shard for shard in shards if isinstance(shard, kind)]


# Groups --------------------------------------------------------------------------------------------------------------


@recounts(
    "coordinator/memory.used",
    "coordinator/memory._families",
    "coordinator/memory._groups",
    "features/groups/history/histories.used",
    "features/groups/history/events._events_weight",
)
def group_memory(instances: Instances) -> Iterator[Total]:
    shards = _hosted(instances, Shard)
    groups = [group for shard in shards for group in shard.table.groups.values()]
    stored_bytes = sum(sum(shard.stored_groups.weights.values()) for shard in shards)
    histories = [entry for shard in shards for entry in shard.table.histories.items()]
    for memory in instances.of(GroupMemory):
        families = tally([family_of(group.id) for group in groups])
        history_bytes = sum(history.weight + len(group_id) for group_id, history in histories)
        yield Total("the memory of groups", memory.used, stored_bytes + sum(group.weight for group in groups))
        yield Total("the groups", memory._groups, len(groups))
        yield Total("the groups by family", without_zeros(memory._families), families)
        yield Total("the memory of the histories of groups", memory.histories.used, history_bytes)
        with_facts = memory.histories._with_facts
        yield Total("the histories with facts", len(with_facts), sum(history in with_facts for _, history in histories))
    for group_id, history in histories:
        event_bytes = sum(map(events._weight, history.events))
        yield Total(f"the bytes of the events of {group_id}", history._events_weight, event_bytes)


@recounts("features/groups/stored/stored_groups.record_weights", "features/groups/stored/stored_groups.groups")
def stored_bytes_of_groups(instances: Instances) -> Iterator[Total]:
    for shard in _hosted(instances, Shard):
        stored_groups = shard.stored_groups
        for group_id in sorted(
            {
                *stored_groups.weights,
                *stored_groups.metadata,
                *stored_groups.offsets,
                *stored_groups.pending,
                *stored_groups.records,
            }
        ):
            yield from _stored_group(stored_groups, group_id)


def _stored_group(stored_groups: StoredGroups, group_id: str) -> Iterator[Total]:
    committed, pending = stored_groups.group_offsets(group_id)
    offsets = [*committed.items(), *[(key, value) for key, txn_offsets in pending.items() for _, value in txn_offsets]]
    record_bytes = sum(weight_of(key, record) for key, record in stored_groups.records_of(group_id).items())
    other_bytes = sum(weight_of(OffsetKey(group_id, *partition), value) for partition, value in offsets)
    other_bytes += weight_of(GroupKey(group_id), stored_groups.metadata.get(group_id))
    by_topic = {topic: counts[group_id] for topic, counts in stored_groups.by_topic.items() if group_id in counts}
    yield Total(f"the bytes of the records of {group_id}", stored_groups.record_weights.get(group_id, 0), record_bytes)
    yield Total(f"the stored bytes of {group_id}", stored_groups.weights.get(group_id, 0), record_bytes + other_bytes)
    yield Total(f"the offsets of {group_id} by topic", by_topic, tally([topic for topic, _ in (*committed, *pending)]))


@recounts(
    "features/groups/classic/group.weight",
    "features/groups/classic/group.members_awaiting_join",
    "features/groups/classic/group.supported_protocols",
    "features/groups/modern/consumer/group.classic_members",
    "features/groups/modern/consumer/group.counts",
    "features/groups/modern/share/group.names",
    "features/groups/modern/streams/members.weight",
)
def members_of_groups(instances: Instances) -> Iterator[Total]:
    for shard in _hosted(instances, Shard):
        for group in shard.table.groups.values():
            yield Total(f"the memory of {group.id}", group.weight, empty_weight(group.id) + _member_bytes(group))
            yield from _member_counts(group)


def _member_bytes(group: AnyGroup) -> int:
    if isinstance(group, Group):
        weights = [member_weight(each.client, each.instance_id, each.protocols) for each in group.members.values()]
        return sum(weights) + MEMBER_OVERHEAD * len(group.pending_members)
    if isinstance(group, StreamsGroup):
        return OFFSET_BYTES * sum(len(offsets) for both in group.offsets.values() for offsets in both)
    return 0


def _member_counts(group: AnyGroup) -> Iterator[Total]:
    if isinstance(group, Group):
        members = group.members.values()
        protocols = tally(name for member in members for name in member.protocols)
        yield Total(
            f"the joining members of {group.id}",
            group.members_awaiting_join,
            sum(bool(member.join) for member in members),
        )
        yield Total(f"the members of {group.id} by protocol", group.supported_protocols, protocols)
    if isinstance(group, ConsumerGroup | ShareGroup):
        topics = tally(name for member in group.members.values() for name in member.metadata.subscribed_topic_names)
        yield Total(f"the members of {group.id} by topic", dict(group.names), topics)
    if isinstance(group, ConsumerGroup):
        metadata = [member.metadata for member in group.members.values()]
        classic = [entry.classic_member_metadata for entry in metadata if entry.classic_member_metadata is not None]
        patterns = tally([entry.subscribed_topic_regex for entry in metadata if entry.subscribed_topic_regex])
        assignors = tally([entry.server_assignor for entry in metadata if entry.server_assignor])
        protocols = tally(protocol.name for entry in classic for protocol in entry.supported_protocols)
        yield Total(f"the classic members of {group.id}", group.classic_members, len(classic))
        yield Total(f"the members of {group.id} by regular expression", dict(group.regexes), patterns)
        yield Total(f"the members of {group.id} by assignor", dict(group.votes), assignors)
        yield Total(f"the members of {group.id} by protocol", dict(group.protocols), protocols)


# Transactions --------------------------------------------------------------------------------------------------------


@recounts("features/transactions/ids.bytes")
def transactional_ids(instances: Instances) -> Iterator[Total]:
    tables = [shard.entries for shard in _hosted(instances, TxnShard)]
    families = [family for table in tables for family in table.families.values()]
    for family in families:
        yield Total("the bytes of a family of transactional ids", family.bytes, sum(map(idle_weight, family.packed)))
    for transactions in instances.of(Transactions):
        context = transactions.context
        open_bytes = sum(open_weight(txn_id, entry) for table in tables for txn_id, entry in table.active.items())
        yield Total("the memory of idle ids", context.idle_budget.used, sum(family.bytes for family in families))
        yield Total("the memory of open transactions", context.open_budget.used, open_bytes)


@recounts("features/transactions/batching._in_flight", needs_rest=True)
def transaction_requests(instances: Instances) -> Iterator[Total]:
    for batcher in instances.of(Batcher):
        yield Total("the markers and verifications in flight", without_zeros(batcher._in_flight), {})


# Share groups --------------------------------------------------------------------------------------------------------


@recounts(
    "features/share_partitions/coordinator_shard.weight",
    "features/share_partitions/spans.records_by_state",
    "features/share_partitions/spans.paused",
)
def share_state(instances: Instances) -> Iterator[Total]:
    shards = _hosted(instances, coordinator_shard.ShareShard)
    for shard in shards:
        state_bytes = sum(coordinator_shard._weight(key, state) for key, state in shard.stored.items())
        yield Total("the memory of a share coordinator", shard.weight, state_bytes)
    for shares in instances.of(Shares):
        partition_bytes = sum(partition.weight for partition in shares.partitions.values())
        shard_bytes = sum(shard.weight for shard in shards)
        yield Total("the memory of share partitions", shares.memory_budget.used, partition_bytes)
        yield Total("the memory of share coordinators", shares.coordinator_memory.used, shard_bytes)
    for table in instances.of(SpanTable):
        sizes = {
            state: sum(span.after - span.first for span in table.spans if span.state == state)
            for state in table.records_by_state
        }
        paused = sum(span.after - span.first for span in table.spans if span.state == AVAILABLE and span.due)
        yield Total("the records of a share partition by state", table.records_by_state, sizes)
        yield Total("the paused records of a share partition", table.paused, paused)


@recounts("features/share_partitions/sessions.entries", "features/share_partitions/sessions.users", needs_rest=True)
def share_sessions(instances: Instances) -> Iterator[Total]:
    """A session that has ended still counts until its locks are released."""
    for shares in instances.of(Shares):
        sessions = shares.sessions.by_member.values()
        used = [partition for session in sessions for partition, _ in session.used.values()]
        wanted = sum(len(session.wanted) for session in sessions)
        yield Total("the partitions of share sessions", shares.sessions.entries, wanted + len(used))
        for key, partition in shares.partitions.items():
            yield Total(f"the sessions that use a partition of {key.group}", partition.users, used.count(partition))
