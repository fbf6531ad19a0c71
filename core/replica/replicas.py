"""This module gives every replica of this node the role, leader or follower, that the metadata assigns to it.

It also routes the facts of each log to its replica, and schedules the periodic check of every ISR.

Invariant: a partition has one role at a time. Each leader epoch gets a new object, and the waits of the old object
fail.
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import islice
from typing import Final, Protocol

from odradek.core.base.machine import Out
from odradek.core.errors import ErrorCode
from odradek.core.log.partition.log import Log
from odradek.core.replica.context import ReplicaContext
from odradek.core.replica.emptying import EmptyingEvent
from odradek.core.replica.fetcher import FetchLink, NodeLink
from odradek.core.replica.fetchers import Fetchers
from odradek.core.replica.follower import Follower, Reads
from odradek.core.replica.followers import PartitionState
from odradek.core.replica.hand_over import awaited_fenced_replicas
from odradek.core.replica.labels import REMOVE, label
from odradek.core.replica.leader import Leader
from odradek.core.replica.leadership import Leadership
from odradek.core.replica.throttle import Throttle
from odradek.core.types import MS, Instant, NodeId, Now, TopicPartition

REVIEWS_PER_LAG_MAX: Final = 30
"""Lagging followers cause at most this many checks of all ISRs within `replica.lag.time.max.ms`."""

REVIEWS_PER_STEP: Final = 1_000


class AssignedState(PartitionState, Protocol):
    """This protocol has the fields of a partition's metadata that decide the role. `leader` is -1 if there is none."""

    @property
    def leader(self) -> NodeId: ...


class Replicas:
    """This class holds all replicas of one node.

    `fetch_link_to` returns the link to another node for fetches, and `request_link_to` the link for requests that get
    their response at once. `reads` routes the results of file reads.
    """

    __slots__ = (
        "_continue_at",
        "_reads",
        "_review_at",
        "_unreviewed",
        "by_log",
        "by_partition",
        "context",
        "fetchers",
        "follower_throttle",
        "leader_throttle",
        "leadership",
    )

    def __init__(
        self,
        context: ReplicaContext,
        fetch_link_to: Callable[[NodeId], FetchLink],
        request_link_to: Callable[[NodeId], NodeLink],
        reads: Reads,
    ) -> None:
        self.context = context
        self.fetchers = Fetchers(context, fetch_link_to)
        self.leadership = Leadership(request_link_to)
        self.by_partition: dict[TopicPartition, Leader | Follower] = {}
        self.by_log: dict[str, Leader | Follower] = {}
        self.leader_throttle = Throttle()
        self.follower_throttle = Throttle()
        self._reads = reads
        self._review_at: Instant | None = None
        """When to check next whether followers keep up; None while no leader here has followers."""
        self._unreviewed: dict[TopicPartition, None] = {}
        """The replicas that the running check for ISR changes has not reached yet. The check is done in portions, and
        continues at the time `_continue_at`."""
        self._continue_at: Instant | None = None

    def assign(
        self,
        partition: TopicPartition,
        name: str,
        log: Log,
        state: AssignedState,
        now: Now,
        out: Out,
        *,
        min_isr: int | None = 1,
        reports_high_watermark: bool = False,
    ) -> Leader | Follower:
        """Apply the committed metadata of a partition that has a replica here, and return its `Leader` or `Follower`.

        `min_isr` is None if `min.insync.replicas` is derived.

        With `reports_high_watermark`, a new `Leader` reports each change of its high watermark to the rest of the node.
        After assigning all changed partitions, call `Fetchers.send_due_fetches`, which sends the fetches of new
        followers.
        """
        log.was_in_sync |= self.context.id in state.isr
        log.is_replicated = len(state.isr) > 1
        current = self.by_partition.get(partition)
        # A feature may keep an elected replica from leading for a while (see `RoleChange.retry`).
        begins_to_lead = isinstance(current, Follower) and state.leader == self.context.id
        if current is not None and current.epoch == state.leader_epoch and not begins_to_lead:
            if isinstance(current, Leader):
                current.apply_with_min_isr(state, min_isr, now, out)
                self._schedule_review(current, now)
            else:
                self._update_electable(current, state, now, out)
            return current

        high_watermark = log.committed if current is None else current.high_watermark
        followed = self.fetchers.by_partition.get(partition)
        if isinstance(current, Leader):
            self.context.hand_overs.replaced(current, state.leader, out)
        self._end_role(partition, ErrorCode.NOT_LEADER_OR_FOLLOWER, out)
        replica: Leader | Follower
        if state.leader == self.context.id:
            replica = Leader(partition, name, log, state, self.context, min_isr)
            replica.reports_high_watermark = reports_high_watermark
            if followed is not None and followed[1].electable:
                replica.predecessor = (followed[0], high_watermark)
        else:
            replica = Follower(partition, name, log, state.leader_epoch, self.context, self._reads)
            if isinstance(current, Follower):
                replica.inherit_from(current, now.mono)
        if current is not None and current.early_acked_end > high_watermark:
            replica.early_acked_end = min(current.early_acked_end, log.end)
        assert log.name not in self.by_log, log.name
        self.by_partition[partition] = self.by_log[log.name] = replica
        if log.latest_epoch > state.leader_epoch:
            # The CRC of a batch does not cover its epoch, so recovery cannot see this damage.
            log.quarantine(f"a batch has leader epoch {log.latest_epoch}, the partition {state.leader_epoch}", out)
        if log.quarantined:
            replica.failure = ErrorCode.KAFKA_STORAGE_ERROR
        replica.start(now, out, high_watermark)
        if isinstance(replica, Leader):
            if not self.context.impaired.isdisjoint(state.isr) and self.context.id not in self.context.impaired:
                replica.review_isr(now, out)  # An impaired leader that hands over stays in the ISR.
            self._schedule_review(replica, now)
            return replica
        label(log, out, "LearnFollower", state.partition_epoch, replica.high_watermark)
        if state.leader >= 0:
            self.fetchers.follow(replica, state.leader)
            self._update_electable(replica, state, now, out)
        return replica

    def throttle(self, partition: TopicPartition, as_leader: bool, as_follower: bool) -> None:
        """Set in which of its roles a replica is throttled; a partition without a replica here is ignored."""
        replica = self.by_partition.get(partition)
        if isinstance(replica, Leader):
            replica.throttle = self.leader_throttle if as_leader else None
        elif replica is not None:
            replica.throttle = self.follower_throttle if as_follower else None

    def _update_electable(self, follower: Follower, state: AssignedState, now: Now, out: Out) -> None:
        """Update whether the controller could elect this follower, and replicate a damaged log again as soon as it
        could not.

        The log must not be emptied earlier: if a replica with an empty log became leader, all committed records would
        be lost.
        """
        follower.electable = self.context.id in state.isr + state.elr
        if follower.electable and self.context.announces_emptying:
            follower.advance_emptying(EmptyingEvent.BECAME_ELECTABLE)
        if state.leader >= 0:
            self.recopy_if_ready(follower, now, out)

    def recopy_if_ready(self, follower: Follower, now: Now, out: Out) -> None:
        """Empty the follower's log if it is damaged and nothing depends on it any more."""
        if follower.is_ready_to_recopy(now):
            follower.recopy(now, out)
            self.fetchers.moved(follower, now, out)

    def emptying_announced(self, partition: TopicPartition, now: Now, out: Out) -> None:
        """Handle the controller's response to the report that this replica will delete its log. The follower may now do
        so, unless the metadata on this node still shows it as electable. In that case it is reported again when the
        metadata has changed."""
        follower = self.by_partition.get(partition)
        if isinstance(follower, Follower) and not follower.electable:
            follower.advance_emptying(EmptyingEvent.CONTROLLER_RESPONDED)
            if not follower.log.closed:
                self.recopy_if_ready(follower, now, out)
                self.fetchers.moved(follower, now, out)  # A follower that has given up a truncation is in no fetch.

    def damaged(self, log: str, now: Now, out: Out) -> Leader | Follower | None:
        """Handle `LogQuarantined`: returns the replica of the log.  It stops serving, and requests its removal from the
        ISR."""
        replica = self.by_log.get(log)
        if replica is None:
            return None
        label(replica.log, out, "Damage")
        replica.fail(ErrorCode.KAFKA_STORAGE_ERROR, out)
        if isinstance(replica, Leader):
            replica.review_isr(now, out)  # It requests an ISR without itself.
        else:
            self.fetchers.moved(replica, now, out)  # It reports an empty log, so the leader removes it from the ISR.
        return replica

    def drop(self, partition: TopicPartition, code: ErrorCode, out: Out) -> None:
        """Remove the replica of a partition, because this node no longer hosts it.

        The replica's waits fail with `code`. A partition without a replica here is ignored.
        """
        if partition in self.by_partition:
            label(self.by_partition[partition].log, out, REMOVE)
            self._end_role(partition, code, out)

    def _end_role(self, partition: TopicPartition, code: ErrorCode, out: Out) -> None:
        replica = self.by_partition.pop(partition, None)
        if replica is not None:
            del self.by_log[replica.log.name]
            self.fetchers.leave(partition)
            replica.fail(code, out)
        if isinstance(replica, Leader):
            self.context.hand_overs.ended(replica)

    def moved(self, log: str, now: Now, out: Out) -> None:
        """Notify the leader or follower of the log named `log` that more of it has been written or made durable
        (`LogMoved`)."""
        replica = self.by_log.get(log)
        if isinstance(replica, Leader):
            replica.moved(out)
        elif replica is not None:
            self.fetchers.moved(replica, now, out)

    def start_kept(self, log: str, now: Now, out: Out) -> None:
        """Handle the news that a higher start offset of the log named `log` has become durable (`StartDurable`). A
        leader may then complete DeleteRecords requests; a follower reports its new log start to its leader."""
        replica = self.by_log.get(log)
        if isinstance(replica, Leader):
            replica.check_low_watermark(out)
        elif replica is not None:
            self.fetchers.moved(replica, now, out)

    def space_changed(self, full: bool, now: Now, out: Out) -> None:
        """Review every replica, because the disk has become full or has space again. While it is full, other replicas
        should lead and form the ISR, where there are any."""
        self.context.disk_full = full
        for replica in list(self.by_partition.values()):
            if isinstance(replica, Leader):
                replica.review_isr(now, out)
            else:
                self.fetchers.moved(replica, now, out)

    @property
    def leaders(self) -> list[Leader]:
        """The replicas that this node leads."""
        return [replica for replica in self.by_partition.values() if isinstance(replica, Leader)]

    @property
    def awaits_fenced_replicas(self) -> bool:
        """Whether a stop of this node must wait for a fenced broker, so that no record with acks=1 is lost."""
        return any(awaited_fenced_replicas(leader) for leader in self.leaders)

    # Time --------------------------------------------------------------------------------------------------------

    @property
    def deadline(self) -> Instant | None:
        """When `wake` must be called next; None for never."""
        due, other = self._continue_at or self._review_at, self.leadership.deadline
        hand_overs_due = self.context.hand_overs.deadline
        if hand_overs_due is not None and (due is None or hand_overs_due < due):
            due = hand_overs_due
        return self.fetchers.earliest_deadline(other if due is None or (other is not None and other < due) else due)

    def wake(self, now: Now, out: Out) -> None:
        """Continue to fetch and to hand over, and check which followers lag."""
        self.fetchers.wake(now, out)
        hand_overs = self.context.hand_overs
        if hand_overs.deadline is not None and hand_overs.deadline <= now.mono:
            hand_overs.wake(now, out)
        if self.leadership.deadline is not None and self.leadership.deadline <= now.mono:
            self.leadership.wake(now, out)
        if self._review_at is not None and self._review_at <= now.mono:
            self.review_isr(now, out)
        elif self._unreviewed:
            self._review_some(now, out)

    def review_isr(self, now: Now, out: Out) -> None:
        """Check for every partition led here whether its ISR must change.

        Called when half of `replica.lag.time.max.ms` has passed, and when a broker registered, was fenced or unfenced,
        or began to shut down.
        """
        self._review_at = None
        self._unreviewed.update(dict.fromkeys(self.by_partition))
        self._review_some(now, out)

    def _review_some(self, now: Now, out: Out) -> None:
        """Check for the next `REVIEWS_PER_STEP` replicas whether their ISR must change. The check is done in portions,
        so that requests are served in between when there are many replicas."""
        unreviewed = self._unreviewed
        for partition in list(islice(unreviewed, REVIEWS_PER_STEP)):
            del unreviewed[partition]
            replica = self.by_partition.get(partition)
            if isinstance(replica, Leader):
                replica.review_isr(now, out)
                self._schedule_review(replica, now)
        self._continue_at = now.mono if unreviewed else None

    def _schedule_review(self, leader: Leader, now: Now) -> None:
        """Schedule the next ISR check: after half of `replica.lag.time.max.ms`, or sooner if a follower has lagged for
        too long by then. A timer is needed because a follower that has stopped fetching causes no event."""
        followers = leader.followers
        if followers is None:
            return
        lag_ns = self.context.config.lag_ms * MS
        due = now.mono + lag_ns // 2 if self._review_at is None else self._review_at
        for follower in followers.awaited:
            if follower.end < followers.end and follower.caught_up_at + lag_ns >= now.mono:
                due = min(due, follower.caught_up_at + lag_ns + lag_ns // REVIEWS_PER_LAG_MAX)
        self._review_at = due
