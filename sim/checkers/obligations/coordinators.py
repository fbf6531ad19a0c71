"""What the coordinators of groups, transactions and share groups must do in time, and when a waiting request must get
its response. `table.py` has the rule and the deadline of each."""

from collections.abc import Iterator
from typing import Any, Final

from odradek.core.controller.state.names import OFFSETS_TOPIC, TRANSACTIONS_TOPIC
from odradek.core.features.groups.classic.group import Group
from odradek.core.features.groups.classic.states import GroupState
from odradek.core.features.groups.modern.epoch_group import EpochGroup
from odradek.core.features.share_partitions.key import SHARE_PARTITIONS
from odradek.core.features.share_partitions.states import ACQUIRED
from odradek.core.features.transactions.schema import PREPARED, TxnState
from odradek.core.replica.leader import Leader
from odradek.core.requests.committing import CommitWait
from odradek.core.requests.fetch.follower_tail import FollowerTailFetch
from odradek.core.requests.fetch.general import FetchCall
from odradek.core.requests.fetch.views import ClientView
from odradek.core.wire.keys import ApiKey
from odradek.core.wire.registry import APIS
from odradek.sim.checkers.obligations.deadlines import Pending
from odradek.sim.checkers.obligations.subject import Subject

WAIT_FIELDS: Final[dict[int, str]] = {
    ApiKey.FETCH: "max_wait_ms",
    ApiKey.SHARE_FETCH: "max_wait_ms",
    ApiKey.PRODUCE: "timeout_ms",
    ApiKey.DELETE_RECORDS: "timeout_ms",
}
"""For each API whose request says how long it may wait, the name of that field."""
OTHER_WAITS_MS: Final = 60_000
"""The longest wait of any other request, which is that of one that is forwarded to the controller."""
DETOUR_MS: Final = 15_000
"""The extra time of a request that may first need a coordinator or the bucket."""

# All coordinators ----------------------------------------------------------------------------------------------------


def unloaded_shards(subject: Subject) -> Iterator[Pending]:
    """A coordinator loads the state of each partition of its topic that it leads."""
    for topic, coordinator in subject.node.broker.coordinators.items():
        for index, shard_host in coordinator.hosts.items():
            if shard_host.loading:
                yield Pending(shard_host, f"still loads {topic}-{index}")


def _loaded_shards(subject: Subject, topic: str) -> list[Any]:
    coordinator = subject.node.broker.coordinators.get(topic)
    shard_hosts = () if coordinator is None else coordinator.hosts.values()
    return [shard_host.shard for shard_host in shard_hosts if not shard_host.loading]


# Groups --------------------------------------------------------------------------------------------------------------


def rebalances(subject: Subject) -> Iterator[Pending]:
    """Each phase of a classic group's rebalance ends within the timeouts of its members. Only a change of the members
    begins that time again."""
    for shard in _loaded_shards(subject, OFFSETS_TOPIC):
        for group in shard.groups.values():
            if not isinstance(group, Group):
                continue
            is_unsynced = group.state is GroupState.STABLE and bool(group.pending_sync_members)
            if group.state not in (GroupState.PREPARING, GroupState.COMPLETING) and not is_unsynced:
                continue
            due_ms = group.rebalance_timeout_ms
            if group.state is GroupState.PREPARING:
                due_ms += max((member.session_timeout_ms for member in group.members.values()), default=0)
            key = (group, group.state, group.generation, tuple(group.members))
            yield Pending(key, f"has not ended the rebalance of {group.id}, which is {group.state.name},", due_ms)


def silent_members(subject: Subject) -> Iterator[Pending]:
    """A member of any kind of group is removed when no request has named it for its session timeout. That does not
    apply while the member waits for the response to JoinGroup or SyncGroup."""
    requests = b"".join(subject.group_requests)
    for shard in _loaded_shards(subject, OFFSETS_TOPIC):
        for group in shard.groups.values():
            for member in group.members.values():
                if member.id.encode() in requests:
                    continue
                what = f"keeps the silent member {member.id} in {group.id}"
                if isinstance(group, EpochGroup):
                    of_group_ms = shard.cluster.setting(group.id, group.SETTINGS.session_timeout_ms)
                    yield Pending((group, member.id), what, member.session_timeout_ms or of_group_ms)
                elif member.join is None and member.sync is None:
                    yield Pending((group, member.id, group.state, group.generation), what, member.session_timeout_ms)


# Transactions --------------------------------------------------------------------------------------------------------


def open_transactions(subject: Subject) -> Iterator[Pending]:
    """A transaction that its producer does not continue is aborted after its timeout."""
    for shard in _loaded_shards(subject, TRANSACTIONS_TOPIC):
        for name, entry in shard.entries.active.items():
            if entry.state is TxnState.ONGOING:
                yield Pending((shard, name, entry), f"has not aborted the transaction of {name}", entry.timeout_ms)


def idle_transactional_ids(subject: Subject) -> Iterator[Pending]:
    """An idle transactional id expires after `transactional.id.expiration.ms`."""
    host = subject.host
    due_ms = subject.node.broker.config.transactional_id_expiration_ms
    for shard in _loaded_shards(subject, TRANSACTIONS_TOPIC) if subject.must_expire else ():
        for name, entry in shard.entries.items():
            if entry.state not in (TxnState.ONGOING, *PREPARED) and entry.updated <= host.now.wall:
                yield Pending((shard, name, entry), f"keeps the idle transactional id {name}", due_ms)


# Share groups --------------------------------------------------------------------------------------------------------


def held_locks(subject: Subject) -> Iterator[Pending]:
    """The lock on a record of a share group ends after `group.share.record.lock.duration.ms`, unless it is renewed."""
    shares = SHARE_PARTITIONS.if_loaded(subject.node.broker)
    if shares is None:
        return
    for partition in shares.partitions.values():
        if partition.in_flight_records is None:
            continue
        for span in partition.in_flight_records.spans:
            if span.state == ACQUIRED:
                what = f"keeps offset {span.first} of {partition.leader.log.name} locked for {span.member}"
                yield Pending((partition.in_flight_records, span.due), what, partition.settings.lock_ms)


# Requests ------------------------------------------------------------------------------------------------------------


def parked_calls(subject: Subject) -> Iterator[Pending]:
    """A parked call gets its response when the time that its request names is over."""
    for call in subject.node.broker.parked:
        due_ms = OTHER_WAITS_MS
        if call.api_key in WAIT_FIELDS:
            is_local = call.api_key == ApiKey.FETCH and subject.host.bucket is None
            due_ms = max(0, getattr(call.body, WAIT_FIELDS[call.api_key])) + (0 if is_local else DETOUR_MS)
        yield Pending(call, f"has not responded to {APIS[call.api_key].name} of {call.client_id}", due_ms)


def fetches_in_the_way(subject: Subject) -> Iterator[Pending]:
    """A consumer's fetch stops waiting for its first record when a request of another API is behind it."""
    for call, parked in subject.node.broker.parked.items():
        calls = call.session.calls
        if call.api_key != ApiKey.FETCH or calls[-1].api_key == ApiKey.FETCH or calls[0] is not call:
            continue
        if isinstance(parked, FetchCall):
            waits_for_records = isinstance(parked.view, ClientView) and not (parked.probes or parked.confirmations)
        else:
            waits_for_records = not isinstance(parked, CommitWait | FollowerTailFetch)
        request: Any = call.body
        if waits_for_records and request.min_bytes <= 1:
            yield Pending(call, f"holds up {APIS[calls[-1].api_key].name} behind an empty fetch of {call.client_id}")


def completed_deletions(subject: Subject) -> Iterator[Pending]:
    """A DeleteRecords request gets its response as soon as all replicas have made the deletion."""
    broker = subject.node.broker
    if not broker.parked:
        return
    for leader in broker.replicas.by_log.values():
        if type(leader) is not Leader or not leader.low_watermark_waits or leader.followers is None:
            continue
        if leader.log.tier is None and min(wait.upto for wait in leader.low_watermark_waits) <= leader.low_watermark:
            yield Pending(leader, f"has not responded to a complete deletion in {leader.log.name}")


def decided_leadership_checks(subject: Subject) -> Iterator[Pending]:
    """A request that waits for the confirmation of a leadership goes on when that has succeeded or failed."""
    for check in subject.node.broker.replicas.leadership._open:
        if check.leader.failure is not None or not check.missing or check.due <= subject.host.mono:
            yield Pending(check, f"still checks whether it leads {check.leader.log.name}")
