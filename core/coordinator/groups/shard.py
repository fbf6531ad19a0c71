"""The group coordinator of one partition of `__consumer_offsets`.

Knows: its groups, its ledger, its timers, and the rule for each request.  Does not know: the rules, sockets, the log.
Invariant: only records change the ledger: a record appended in the same step (`Turn.write`), or one read from the log
(`load`).  A reply that depends on the ledger is sent only after the records are committed.

Life cycle: `load` for each record of the partition, `loaded`, then requests; `resign` when another node leads the
partition.
"""

from random import Random
from typing import Any

from odradek.core.coordinator.groups import answers, commits, expiry, joining, rebalance, syncing, viewing
from odradek.core.coordinator.groups.config import GroupConfig
from odradek.core.coordinator.groups.group import Group, GroupEvent, empty_weight
from odradek.core.coordinator.groups.ledger import GroupLedger, OffersKey
from odradek.core.coordinator.groups.member import Client, PendingAnswer, protocols_of
from odradek.core.coordinator.groups.out import GroupAction, refuse
from odradek.core.coordinator.groups.room import Room
from odradek.core.coordinator.groups.schema import GroupKey, LedgerChange, OffsetKey, offset_record
from odradek.core.coordinator.groups.states import GroupState
from odradek.core.coordinator.groups.turn import EXPIRY, PENDING, REJOIN, SESSION, Timer, Turn
from odradek.core.coordinator.out import Record, ShardAppend, ShardOut, Ticket
from odradek.core.errors import ErrorCode, Refused
from odradek.core.limits import Limits
from odradek.core.log.producer_txns import read_marker
from odradek.core.records.batch import Header
from odradek.core.records.read import records
from odradek.core.timers import Timers
from odradek.core.types import NO_PRODUCER, Instant, Now, Offset
from odradek.core.wire.commits import (
    OffsetCommitRequest,
    OffsetDeleteRequest,
    OffsetDeleteResponse,
    OffsetFetchRequestGroup,
    OffsetFetchResponseGroup,
)
from odradek.core.wire.groups import DeletableGroupResult, DescribedGroup, ListGroupsRequest, ListGroupsResponse
from odradek.core.wire.membership import (
    HeartbeatRequest,
    HeartbeatResponse,
    JoinGroupRequest,
    LeaveGroupRequest,
    LeaveGroupResponse,
    SyncGroupRequest,
)

GROUP_ID_MISSING_SINCE = 9
"""From this version of OffsetCommit on, an unknown group has an error code of its own (KIP-848)."""


class Shard:
    """One method for each request.  Each answers its `ticket` through `out`, in the same step or in a later one.

    A request that cannot be served is answered with Kafka's error code; during loading, with
    COORDINATOR_LOAD_IN_PROGRESS.
    Bounds: `Limits.groups_per_shard` and the other fields under "Groups".
    """

    __slots__ = (
        "config",
        "expiring",
        "groups",
        "labels",
        "ledger",
        "limits",
        "partition",
        "rng",
        "room",
        "serving",
        "timers",
        "unstated",
    )

    failed = staticmethod(answers.failed)

    def __init__(self, partition: int, config: GroupConfig, limits: Limits, rng: Random, room: Room) -> None:
        self.partition = partition
        self.config = config
        self.limits = limits
        self.rng = rng
        self.room = room
        self.ledger = GroupLedger(limits.foreign_records_per_shard, room)
        self.groups: dict[str, Group] = {}
        self.timers = Timers()
        self.serving = False
        self.labels: list[GroupAction] | None = None
        """Set by the checker that compares this shard with its specification: each action is appended.  None: no
        checker."""
        self.expiring: list[str] = []
        """Groups that the current round of expiry has not looked at yet."""
        self.unstated: list[OffsetKey] = []
        """Offsets that the current restatement lacks, because open transactions may replace them."""

    # Membership --------------------------------------------------------------------------------------------------
    def join(
        self, request: JoinGroupRequest, version: int, client: Client, ticket: Ticket, now: Now, out: ShardOut
    ) -> None:
        """JoinGroup, versions 0 to 9.  The response waits until the generation begins."""
        t = self._turn(now, out)
        protocols = protocols_of(request)
        # Version 0 has no rebalance timeout.
        patience_ms = request.rebalance_timeout_ms if version >= 1 else request.session_timeout_ms
        ask = joining.Join(request, version, client, PendingAnswer(ticket, version), protocols, patience_ms)
        try:
            self._check_serving()
            joining.check_join(t, request, protocols)
            group = self.groups.get(request.group_id)
            if group is None:
                if request.member_id:
                    raise Refused(ErrorCode.UNKNOWN_MEMBER_ID)
                group = self._new_group(request.group_id, now)
            joining.join(t, group, ask)
        except Refused as refused:
            refuse(out, ticket, answers.join_error(refused.code, version, request.member_id), refused.code)
        else:
            self._enter(group)
            self._drop_if_void(t, group)

    def sync(self, request: SyncGroupRequest, version: int, ticket: Ticket, now: Now, out: ShardOut) -> None:
        """SyncGroup, versions 0 to 5.  The response waits until the leader's assignment is committed."""
        try:
            group = self._group_of_member(request.group_id)
            syncing.sync(self._turn(now, out), group, request, PendingAnswer(ticket, version))
        except Refused as refused:
            refuse(out, ticket, answers.sync_error(refused.code), refused.code)

    def heartbeat(self, request: HeartbeatRequest, ticket: Ticket, now: Now, out: ShardOut) -> None:
        """Heartbeat, versions 0 to 4.  As in Kafka, a coordinator that was replaced may still accept a heartbeat: the
        member learns of the next generation a little later, and its commits are checked until then."""
        try:
            group = self._group_of_member(request.group_id)
            body = syncing.heartbeat(self._turn(now, out), group, request)
        except Refused as refused:
            refuse(out, ticket, HeartbeatResponse(error_code=refused.code), refused.code)
        else:
            out.reply(ticket, body)

    def leave(self, request: LeaveGroupRequest, version: int, ticket: Ticket, now: Now, out: ShardOut) -> None:
        """LeaveGroup, versions 0 to 5."""
        t = self._turn(now, out)
        try:
            group = self._group_of_member(request.group_id)
        except Refused as refused:
            refuse(out, ticket, LeaveGroupResponse(error_code=refused.code), refused.code)
            return
        out.reply(ticket, syncing.leave(t, group, request, version))
        self._drop_if_void(t, group)

    # Offsets -----------------------------------------------------------------------------------------------------
    def commit(
        self,
        request: OffsetCommitRequest,
        version: int,
        ticket: Ticket,
        now: Now,
        out: ShardOut,
        producer: tuple[int, int] | None = None,
    ) -> None:
        """OffsetCommit, versions 2 to 10; with a `producer` (id and epoch), TxnOffsetCommit.  Every topic has its name:
        the node has resolved the topic ids of version 10."""
        try:
            self._check_serving()
            group = self.groups.get(request.group_id)
            if group is None:
                group = self._group_to_commit_to(request, version, now)
            commits.commit(self._turn(now, out), group, request, ticket, producer)
        except Refused as refused:
            refuse(out, ticket, commits.commit_refused(request, refused.code), refused.code)
            return
        if self.ledger.knows(group.id):
            self._enter(group)

    def _group_to_commit_to(self, request: OffsetCommitRequest, version: int, now: Now) -> Group:
        """A commit without a generation creates a group for a consumer without group management.  A commit with a
        generation is rejected: its group no longer exists."""
        if request.generation_id_or_member_epoch < 0:
            return self._new_group(request.group_id, now)
        if version >= GROUP_ID_MISSING_SINCE:
            raise Refused(ErrorCode.GROUP_ID_NOT_FOUND)
        raise Refused(ErrorCode.ILLEGAL_GENERATION)

    def end_txn(self, producer_id: int, commit: bool, now: Now, out: ShardOut) -> None:
        """A marker was appended to the log.  No answer shows its effect before it is committed."""
        t = self._turn(now, out)
        t.label("", "Marker", producer_id, commit)
        for group_id in dict.fromkeys([name.group for name in self.ledger.end_txn(producer_id, commit)]):
            self._drop_if_void(t, self.groups[group_id])

    def fetch(self, request: OffsetFetchRequestGroup, ticket: Ticket, out: ShardOut, stable: bool = False) -> None:
        """One group of an OffsetFetch, answered with an `OffsetFetchResponseGroup` (see `commits.asked_groups`)."""
        try:
            self._check_serving()
        except Refused as refused:
            out.reply(ticket, OffsetFetchResponseGroup(group_id=request.group_id, error_code=refused.code))
            return
        out.reply(ticket, commits.fetch(self.ledger, request, stable), after_commit=True, current=True)

    def delete_offsets(self, request: OffsetDeleteRequest, ticket: Ticket, now: Now, out: ShardOut) -> None:
        """OffsetDelete, version 0.  The node has removed unknown topics from the request."""
        t = self._turn(now, out)
        try:
            self._check_serving()
            if not request.group_id:
                raise Refused(ErrorCode.INVALID_GROUP_ID)
            group = self._existing(request.group_id)
            commits.delete(t, group, request, ticket)
        except Refused as refused:
            refuse(out, ticket, OffsetDeleteResponse(error_code=refused.code), refused.code)
        else:
            self._drop_if_void(t, group)

    def topic_deleted(self, topic: str, now: Now, out: ShardOut) -> None:
        """Delete every group's offsets of a deleted topic, so that a new topic of that name begins without committed
        offsets."""
        t = self._turn(now, out)
        changes: list[LedgerChange] = []
        for group_id in dict.fromkeys([*self.ledger.offsets, *self.ledger.pending]):
            t.label(group_id, "TopicDeleted")
            changes.extend(expiry.of_topic(t, group_id, topic))
        self._erase(t, changes)

    # Administration ----------------------------------------------------------------------------------------------
    def describe(self, group_id: str, version: int, ticket: Ticket, out: ShardOut) -> None:
        """One group of a DescribeGroups, versions 0 to 6, answered with a `DescribedGroup`."""
        if not self.serving:
            loading = DescribedGroup(group_id=group_id, error_code=ErrorCode.COORDINATOR_LOAD_IN_PROGRESS)
            out.reply(ticket, loading)
            return
        group = self.groups.get(group_id)
        body = viewing.missing(group_id, version) if group is None else viewing.described(group)
        out.reply(ticket, body, after_commit=True, current=True)

    def list_groups(self, request: ListGroupsRequest, ticket: Ticket, out: ShardOut) -> None:
        """This shard's part of a ListGroups, versions 0 to 5.  As in Kafka, a coordinator that was replaced may still
        list a group: the answers of several nodes are of different times anyway, and clients do not act on the list
        alone."""
        if not self.serving:
            out.reply(ticket, ListGroupsResponse(error_code=ErrorCode.COORDINATOR_LOAD_IN_PROGRESS))
            return
        out.reply(ticket, ListGroupsResponse(groups=viewing.listed(self.groups, request)), after_commit=True)

    def delete_group(self, group_id: str, ticket: Ticket, now: Now, out: ShardOut) -> None:
        """One group of a DeleteGroups, versions 0 to 2, answered with a `DeletableGroupResult`."""
        t = self._turn(now, out)
        try:
            self._check_serving()
            group = self._existing(group_id)
            if group.state is not GroupState.EMPTY:
                raise Refused(ErrorCode.NON_EMPTY_GROUP)
        except Refused as refused:
            refuse(out, ticket, DeletableGroupResult(group_id=group_id, error_code=refused.code), refused.code)
            return
        for member_id in list(group.pending):
            rebalance.forget_pending(t, group, member_id)
        t.write_split(self.ledger.tombstones(group_id), [(ticket, DeletableGroupResult(group_id=group_id))])
        self._drop_if_void(t, group)

    def history(self, group_id: str) -> tuple[GroupEvent, ...]:
        """The latest events of a group, oldest first; empty for an unknown group."""
        group = self.groups.get(group_id)
        return () if group is None else tuple(group.history)

    # Time --------------------------------------------------------------------------------------------------------
    @property
    def deadline(self) -> Instant | None:
        """When `wake` must be called next; None for never."""
        return self.timers.first

    def wake(self, now: Now, out: ShardOut) -> None:
        """Process all timers that are due.  No rule sets a timer for the current instant, so this ends."""
        t = self._turn(now, out)
        while (due := self.timers.pop_due(now.mono)) is not None:
            assert isinstance(due, Timer)
            if due.kind == EXPIRY:
                self._expire(t)
                continue
            group = self.groups[due.group]
            if due.kind == SESSION:
                rebalance.session_ended(t, group, due.member)
            elif due.kind == PENDING:
                rebalance.pending_ended(t, group, due.member)
            elif due.kind == REJOIN:
                rebalance.rejoin_ended(t, group)
            else:
                rebalance.sync_ended(t, group)
            self._drop_if_void(t, group)

    def _expire(self, t: Turn) -> None:
        """Check some groups for expired offsets; the others are checked in later steps, so that client requests are
        served in between."""
        if not self.expiring:
            self.expiring = list(self.groups)
        left = self.limits.offsets_expired_per_step
        changes: list[LedgerChange] = []
        while self.expiring and left > 0:
            group = self.groups.get(self.expiring.pop())
            if group is not None:
                left -= 1 + len(self.ledger.offsets_of(group.id))
                changes.extend(expiry.expired(t, group))
        if changes:
            t.out.note("offsets expired", partition=self.partition, records=len(changes))
        self._erase(t, changes)
        t.arm(Timer(EXPIRY, ""), 1 if self.expiring else self.config.offsets_retention_check_interval_ms)

    def _erase(self, t: Turn, changes: list[LedgerChange]) -> None:
        t.write_split(changes)
        for group_id in dict.fromkeys([change.name.group for change in changes]):
            self._drop_if_void(t, self.groups[group_id])
            if group_id not in self.groups:
                t.out.note("group removed", group=group_id)

    # Loading and giving up ---------------------------------------------------------------------------------------
    def replayed(self, batch: memoryview, header: Header, first: Offset) -> None:
        """Replay one batch of the partition, from offset `first` on."""
        if header.is_control:
            outcome = read_marker(batch)
            self.ledger.end_txn(header.producer_id, outcome is not None and outcome.commit)
            return
        for record in records(batch):
            if record.offset >= first:
                assert record.key is not None, "a record of __consumer_offsets has a key"
                self.load(record.key, record.value, header.producer_id)

    def load(self, key: bytes, value: bytes | None, producer_id: int = NO_PRODUCER) -> None:
        """Replay one record of the partition, in order.  Raises `Refused`: see `GroupLedger.apply`."""
        assert not self.serving
        self.ledger.apply(key, value, producer_id)

    def loaded(self, now: Now, out: ShardOut) -> None:
        """The log is replayed: serve requests.  Members of loaded groups begin new sessions; groups with too many
        members rebalance."""
        assert not self.serving
        self.serving = True
        t = self._turn(now, out)
        for group_id in dict.fromkeys([*self.ledger.metadata, *self.ledger.offsets, *self.ledger.pending]):
            self._revive(t, group_id)
        t.arm(Timer(EXPIRY, ""), self.config.offsets_retention_check_interval_ms)

    def _revive(self, t: Turn, group_id: str) -> None:
        group = Group(group_id, t.now.wall, self.limits.group_history, self.room)
        self._enter(group)
        stored = self.ledger.metadata.get(group_id)
        if stored is None:
            return
        group.restore(stored, t.now.wall)
        for member in group.members.values():
            rebalance.rearm(t, group, member)
        if len(group.members) > min(self.config.group_max_size, self.limits.group_members_max):
            rebalance.prepare(t, group, "loaded with too many members")

    def snapshot(self) -> list[Record]:
        """Every live record, once.  Loading only these gives an equal ledger, if no transaction is open."""
        return self.ledger.snapshot()

    def restate(self, first: bool) -> tuple[list[Record], bool]:
        """At first the snapshot; later the offsets that it lacks, as their transactions end."""
        ledger = self.ledger
        if first:
            self.unstated = [OffsetKey(group, *where) for group, held in ledger.pending.items() for where in held]
            return self.snapshot(), not self.unstated
        live = []
        while self.unstated and not ledger.offers(self.unstated[-1]):
            name = self.unstated.pop()
            live.append(offset_record(name, ledger.offsets_of(name.group).get((name.topic, name.partition))))
        return live, not self.unstated

    def committed(self, steps: list[Any], now: Now, out: ShardOut) -> None:
        """Only replies of groups wait for a commit."""
        assert not steps

    def resign(self, now: Now, out: ShardOut) -> None:
        """This node no longer leads the partition: parked requests are answered with NOT_COORDINATOR.  The shard is not
        used again."""
        t = self._turn(now, out)
        self.serving = False
        for group in self.groups.values():
            for member in group.members.values():
                rebalance.answer_join(t, group, member, ErrorCode.NOT_COORDINATOR, member.id)
                rebalance.answer_sync(t, member, ErrorCode.NOT_COORDINATOR)
            group.move(GroupState.DEAD, now.wall)
            group.give_back()
        self.ledger.give_back()
        self.groups.clear()
        self.timers = Timers()

    def refused(self, appended: ShardAppend, code: ErrorCode, now: Now, out: ShardOut) -> None:
        """The log refused a batch: restore the values that it replaced, and answer its requests with the error that
        follows from `code`.

        Batches are returned newest first, in the step in which they were handed out.  A batch of unknown fate stays
        applied: the node only sends `failed(body, code)` in place of its replies.
        """
        t = self._turn(now, out)
        for name, value in reversed(appended.undo):
            if isinstance(name, OffersKey):
                self.ledger.set_offers(name.name, value)
            else:
                self.ledger.put(name, value)
        for ticket, body in appended.replies:
            out.reply(ticket, answers.failed(body, code))
        out.note("records refused", partition=self.partition, code=code.name, records=len(appended.records))
        for group_id in dict.fromkeys([name.group for name, _ in appended.undo]):
            group = self.groups.get(group_id)
            t.label(group_id, "Refused", sum(name.group == group_id for name, _ in appended.undo))
            if group is None:
                self._revive(t, group_id)
                continue
            if group.state is GroupState.STABLE and any(name == GroupKey(group_id) for name, _ in appended.undo):
                rebalance.prepare(t, group, "generation could not be stored")
            self._drop_if_void(t, group)

    # Parts -------------------------------------------------------------------------------------------------------
    def _turn(self, now: Now, out: ShardOut) -> Turn:
        return Turn(self.config, self.limits, self.rng, self.ledger, self.timers, now, out, self.labels)

    def _check_serving(self) -> None:
        if not self.serving:
            raise Refused(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS)

    def _existing(self, group_id: str) -> Group:
        group = self.groups.get(group_id)
        if group is None:
            raise Refused(ErrorCode.GROUP_ID_NOT_FOUND)
        return group

    def _group_of_member(self, group_id: str) -> Group:
        self._check_serving()
        if not group_id:
            raise Refused(ErrorCode.INVALID_GROUP_ID)
        group = self.groups.get(group_id)
        if group is None:
            raise Refused(ErrorCode.UNKNOWN_MEMBER_ID)
        return group

    def _new_group(self, group_id: str, now: Now) -> Group:
        """A group that is not in the table yet: if its request is rejected, no group remains.  Raises
        `Refused(POLICY_VIOLATION)` when the shard has too many groups, or the node no memory for another."""
        if len(self.groups) >= self.limits.groups_per_shard or not self.room.has(empty_weight(group_id)):
            raise Refused(ErrorCode.POLICY_VIOLATION)
        return Group(group_id, now.wall, self.limits.group_history, self.room)

    def _enter(self, group: Group) -> None:
        if group.id not in self.groups:
            self.groups[group.id] = group
            group.enter()

    def _drop_if_void(self, t: Turn, group: Group) -> None:
        """Remove the group from the table if it has no members, no pending member ids and nothing in the ledger."""
        if group.state is not GroupState.EMPTY or group.pending or self.ledger.knows(group.id):
            return
        t.disarm(Timer(REJOIN, group.id))
        group.move(GroupState.DEAD, t.now.wall)
        group.give_back()
        del self.groups[group.id]
