"""This module implements the leader's side of one partition: the high watermark, and the requests that wait for it.

The fetch offset of a follower reports how much of the log is safe on that follower. The leader advances the high
watermark to the smallest such offset among the replicas that may be elected, its own log included, and releases the
waits below it. When a follower lags or catches up, the leader requests a new ISR from the controller.

Invariant: the high watermark never moves back. Every replica that may be elected has all records below it; with `sync`
durability, a power failure loses none of them.
"""

from collections.abc import Callable, Iterable
from typing import Final, Protocol

from odradek.core.base.disk_faults import HEALED_FAULT_MS, WENT_BACK
from odradek.core.base.facts import HighWatermarkMoved, IsrProposed
from odradek.core.base.machine import Out
from odradek.core.base.notes import ISR_CHANGE_REFUSED, ISR_CHANGE_REQUESTED
from odradek.core.base.observations import Observed
from odradek.core.config.derived import min_isr_in_force
from odradek.core.errors import ErrorCode, Refused
from odradek.core.log.config import SYNC
from odradek.core.log.partition.log import Log
from odradek.core.log.partition.tier import is_out_of_reach
from odradek.core.records.batch import parse
from odradek.core.records.build import Record, build
from odradek.core.replica.context import ReplicaContext
from odradek.core.replica.followers import Followers, PartitionState
from odradek.core.replica.hand_over import Cause, copied_end
from odradek.core.replica.labels import label
from odradek.core.replica.progress import NEVER, Progress, SessionClock
from odradek.core.replica.throttle import Throttle
from odradek.core.replica.view import ReadListener, check_leader_epoch, divergence
from odradek.core.types import (
    NO_EPOCH,
    NO_PRODUCER,
    ConnId,
    Instant,
    NodeId,
    Now,
    Offset,
    TopicPartition,
    replication_factor,
)
from odradek.core.wire.fetch import FetchPartition

ISR_UNCHANGED_ERRORS: Final = (ErrorCode.INELIGIBLE_REPLICA, ErrorCode.OPERATION_NOT_ATTEMPTED)
"""The controller's errors that mean that the partition is unchanged, and the requested ISR will never be committed."""

STALE_METADATA_ERRORS: Final = (
    ErrorCode.FENCED_LEADER_EPOCH,
    ErrorCode.INVALID_REQUEST,
    ErrorCode.INVALID_UPDATE_VERSION,
    ErrorCode.NEW_LEADER_ELECTED,
    ErrorCode.UNKNOWN_TOPIC_ID,
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
)
"""The controller's errors that mean that this node has old metadata, and that newer metadata will arrive."""


class Waiter(Protocol):
    """A waiter is notified when the records that it waits for are written or committed."""

    def reached(self, index: int, out: Out) -> None:
        """Called when the records that the wait numbered `index` waits for are written or committed, whichever it
        requested."""

    def lost(self, index: int, code: ErrorCode, out: Out) -> None:
        """The wait with the number `index` has failed with `code`: it will not be satisfied, or not soon."""


class Wait:
    """A pending wait of `waiter` for all records below the offset `upto`. `number` is chosen by the waiter to identify
    the wait. This is no named tuple, because each batch needs one, and compiled code is slow to make those."""

    __slots__ = ("number", "upto", "waiter")

    def __init__(self, upto: Offset, waiter: Waiter, number: int) -> None:
        self.upto: Final = upto
        self.waiter: Final = waiter
        self.number: Final = number


class Leader:
    """A leader serves one partition in one leader epoch. After an election there is a new object."""

    __slots__ = (
        "adding",
        "chosen_min_isr",
        "consumed_at",
        "consumer",
        "context",
        "defers_acks",
        "early_acked_end",
        "elr",
        "epoch",
        "epoch_start_offset",
        "failure",
        "followers",
        "high_watermark",
        "high_watermark_waits",
        "is_paused",
        "isr",
        "leading_since",
        "listeners",
        "log",
        "low_watermark_waits",
        "name",
        "partition",
        "partition_epoch",
        "predecessor",
        "removing",
        "replicas",
        "reports_high_watermark",
        "sync_waits",
        "throttle",
        "under_min_isr",
        "write_waits",
    )

    def __init__(
        self,
        partition: TopicPartition,
        name: str,
        log: Log,
        state: PartitionState,
        context: ReplicaContext,
        chosen_min_isr: int | None = 1,
    ) -> None:
        self.partition = partition
        self.name = name
        self.log = log
        self.context = context
        self.epoch = state.leader_epoch
        self.partition_epoch = state.partition_epoch
        self.replicas = state.replicas
        self.adding = state.adding
        self.removing = state.removing
        self.isr = state.isr
        """The ISR that the controller committed."""
        self.elr = state.elr
        """The eligible leader replicas in the metadata. A response to AlterPartition does not name them."""
        self.chosen_min_isr = chosen_min_isr
        """The `min.insync.replicas` of the topic or the cluster; None if it is derived."""
        self.under_min_isr = False
        """Whether the ISR is smaller than `min.insync.replicas`, or than the number of replicas if that is smaller.
        Then nothing is committed (KIP-966), and `acks=all` must be rejected."""
        self.followers: Followers | None = None
        """The progress of the followers; None as long as this node has had the only replica."""
        self.high_watermark: Offset = log.start
        """The high watermark: the smallest log end among the replicas that may be elected. With a single replica it is
        the end of what is written, or of what is durable under `sync`."""
        self.epoch_start_offset: Offset = log.start
        """Where the log ended when this epoch began."""
        self.predecessor: tuple[NodeId, Offset] | None = None
        """The leader that this replica followed in sync until its election, and the high watermark at that time."""
        self.leading_since: Instant = 0
        """When this node began to lead in this epoch."""
        self.consumed_at: Instant = NEVER
        """The arrival time of the last fetch of a consumer that has found records."""
        self.consumer = ConnId(0)
        """The connection of that fetch."""
        self.reports_high_watermark = False
        """Whether to notify the rest of the node of each change of the high watermark, because a state machine of the
        broker keeps its state in this partition."""
        self.throttle: Throttle | None = None
        """The replication throttle, if the topic's settings name this replica. Followers that are not in sync wait for
        it."""
        self.early_acked_end: Offset = 0
        """The end of the last records whose producer does not wait for their commit (acks=1 or 0), or else 0."""
        self.is_paused = False
        """Whether a hand-over holds back Produce requests (see `hand_over`)."""
        self.defers_acks = False
        """Whether acks=1 waits for the commit, because a hand-over lets another replica be elected at any moment."""
        self.failure: ErrorCode | None = None
        self.high_watermark_waits: list[Wait] = []
        self.write_waits: list[Wait] = []
        self.sync_waits: list[Wait] = []
        """Waits for a sync of committed records, which the waiter has requested, in ascending order of offsets."""
        self.low_watermark_waits: list[Wait] = []
        """The waits of DeleteRecords requests for a higher low watermark. The list is not sorted."""
        self.listeners: dict[ReadListener, None] = {}

    # Metadata ----------------------------------------------------------------------------------------------------

    def start(self, now: Now, out: Out, committed: Offset = 0) -> None:
        """Begin to lead. `committed` is the high watermark that this node knew as a follower, or has stored.

        With a single replica, every record in the log is committed that is as safe as the topic's durability setting
        promises. With more replicas, records beyond `committed` are committed once the whole ISR has fetched
        them.
        """
        log = self.log
        self._begin_epoch()
        self.epoch_start_offset, self.leading_since = log.end, now.mono
        self.high_watermark = log.committed = max(log.start, min(committed, log.acked_end))
        label(log, out, "LearnLeader", self.partition_epoch, self.high_watermark)
        if self.replicas == (self.context.id,):
            self.high_watermark = log.committed = max(log.start, log.acked_end)
            label(log, out, "AdvanceHw", self.high_watermark)
        assert self.high_watermark <= log.end or log.quarantined, (log.name, self.high_watermark, log.end)
        self._assigned(now, out)

    @property
    def is_committing(self) -> bool:
        """Whether the log has uncommitted records that are expected to be committed soon: the leader is serving, and
        the ISR is not below `min.insync.replicas`."""
        return self.high_watermark < self.log.end and not self.under_min_isr and self.failure is None

    @property
    def catching_up(self) -> bool:
        """Whether an earlier leader may have committed records beyond this leader's high watermark (KIP-207)."""
        return self.high_watermark < self.epoch_start_offset

    def _begin_epoch(self) -> None:
        """Record in the log that this leader's epoch starts at the log's end, even before any append. A follower may
        have records of an earlier epoch that this log lacks, and it detects the divergence only if it finds a later
        epoch here."""
        if self.epoch > self.log.latest_epoch:
            self.log.begin_epoch(self.epoch)

    def apply_metadata(self, state: PartitionState, now: Now, out: Out) -> None:
        """Apply the committed metadata of the partition, in the same leader epoch.  Metadata that is not newer than the
        last AlterPartition response adds only the eligible leader replicas."""
        assert state.leader_epoch == self.epoch, (state, self.epoch)
        self.elr = state.elr
        if state.partition_epoch <= self.partition_epoch:
            return

        label(self.log, out, "LearnLeader", state.partition_epoch, self.high_watermark)
        self.partition_epoch = state.partition_epoch
        self.replicas = state.replicas
        self.adding = state.adding
        self.removing = state.removing
        self.context.count_change(self.isr, state.isr)
        self.isr = state.isr
        self._settled(now, out)

    @property
    def min_isr(self) -> int:
        """The `min.insync.replicas` of this partition."""
        return min_isr_in_force(self.chosen_min_isr, replication_factor(self.replicas, self.adding))

    def configure(self, chosen_min_isr: int | None, out: Out) -> None:
        """Apply a change of the topic's `min.insync.replicas` or of its durability."""
        self.chosen_min_isr = chosen_min_isr
        self._check_min_isr(out)
        self.moved(out)

    def apply_with_min_isr(self, state: PartitionState, chosen_min_isr: int | None, now: Now, out: Out) -> None:
        """Call `apply_metadata`, and apply a `min.insync.replicas` that may have changed with it."""
        if chosen_min_isr == self.chosen_min_isr:
            self.apply_metadata(state, now, out)
            return
        # Nothing may be committed by an old ISR under a lower minimum, or by a new ISR under an old one.
        new = min_isr_in_force(chosen_min_isr, replication_factor(state.replicas, state.adding))
        self.configure(max(new, self.min_isr), out)
        self.apply_metadata(state, now, out)
        self.configure(chosen_min_isr, out)

    def _assigned(self, now: Now, out: Out) -> None:
        if self.predecessor is not None and self.predecessor[0] not in self.replicas:
            self.predecessor = None  # A reassignment has removed its log, so it may return without records.
        if self.followers is None and self.replicas != (self.context.id,):
            self.followers = Followers(self.partition, self.context, self.log.end, self.log.written)
            if self.high_watermark > self.log.start:
                self.log.commit(self.high_watermark)  # An only replica has not stored it.
            if self.log.written < self.log.end:
                out.note("replication begins with appends in flight", level="debug", log=self.log.name)
        if self.followers is not None:
            self.followers.apply_metadata(self.replicas, self.isr, now.mono)
        self._check_min_isr(out)
        self.moved(out)
        self.check_low_watermark(out)

    def _settled(self, now: Now, out: Out) -> None:
        """Apply the ISR that the controller has confirmed, and check at once whether another change must be proposed.

        The check cannot wait: other followers may have caught up meanwhile, and a follower with nothing to fetch does
        not report its position again.
        """
        self._assigned(now, out)
        self.review_isr(now, out)

    @property
    def _effective_min_isr(self) -> int:
        """The ISR size that commits need: `min.insync.replicas`, or the number of replicas if that is smaller, as in
        Kafka."""
        return min(self.min_isr, len(self.replicas))

    def _check_min_isr(self, out: Out) -> None:
        self.under_min_isr = len(self.isr) < self._effective_min_isr
        if self.under_min_isr:
            # The records are written and may still be committed; the client decides whether to send them again.
            self._fail_waits(
                self.high_watermark_waits, lambda wait: True, ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND, out
            )

    # Records -----------------------------------------------------------------------------------------------------

    def moved(self, out: Out) -> None:
        """Advance the high watermark, and complete the waits that are satisfied. Called when more of the log is written
        or durable, or when a follower has progressed."""
        log = self.log
        high_watermark = log.acked_end
        while self.write_waits and self.write_waits[0].upto <= log.written:
            wait = self.write_waits.pop(0)
            wait.waiter.reached(wait.number, out)
        while self.sync_waits and self.sync_waits[0].upto <= log.durable:
            wait = self.sync_waits.pop(0)
            wait.waiter.reached(wait.number, out)
        followers = self.followers
        if followers is not None:
            high_watermark = (
                self.high_watermark if self.under_min_isr else followers.limit_high_watermark(high_watermark)
            )
        if high_watermark > self.high_watermark:
            self.high_watermark = log.committed = high_watermark
            if out.labels is not None:
                label(log, out, "AdvanceHw", high_watermark)
            acked_uncommitted = self.context.acked_uncommitted
            if acked_uncommitted and self in acked_uncommitted and acked_uncommitted[self] <= high_watermark:
                del acked_uncommitted[self]
            while self.high_watermark_waits and self.high_watermark_waits[0].upto <= high_watermark:
                wait = self.high_watermark_waits.pop(0)
                wait.waiter.reached(wait.number, out)
            if self.reports_high_watermark:
                out.facts.append(HighWatermarkMoved(self.partition, high_watermark))
            if self.listeners:
                for listener in list(self.listeners):
                    listener.poke(self.partition, out)
            if followers is not None:
                log.commit(self.high_watermark)
                followers.committed(high_watermark, out)
        if followers is not None and log.written > followers.end:
            followers.log_grew(log.written, out)

    def consumed(self, consumer: ConnId, fetched_at: Instant) -> None:
        """Record that the fetch of a consumer has found records."""
        self.consumer = consumer
        self.consumed_at = fetched_at

    def poke(self, out: Out) -> None:
        """Notify every listener that waits for something to read, replicas included."""
        for listener in list(self.listeners):
            listener.poke(self.partition, out)
        if self.followers is not None:
            self.followers.poke(out)

    def listen(self, listener: ReadListener) -> None:
        """Register a listener to be notified whenever the partition has more to read or stops serving."""
        self.listeners[listener] = None

    def unlisten(self, listener: ReadListener) -> None:
        """Stop notifying this listener; an unknown listener is ignored."""
        self.listeners.pop(listener, None)

    def wait(self, acks: int, wait: Wait, out: Out) -> None:
        """Call `wait.waiter.reached` when the records below `wait.upto` are committed (acks=-1) or written on this node
        (acks=1).

        Most waits are for the current end of the log. A batch that a producer retries waits for the offset that its
        first attempt got, so its wait is queued ahead of those for later offsets.
        """
        if acks == 1 and not self.defers_acks:
            log = self.log
            self.early_acked_end = wait.upto if wait.upto > self.early_acked_end else self.early_acked_end
            if len(self.isr) == 1 and log.config.durability is SYNC:
                self.record_early_ack(wait.upto)
            if wait.upto <= log.written:
                wait.waiter.reached(wait.number, out)
            else:
                _insert(self.write_waits, wait)
        elif wait.upto <= self.high_watermark:
            wait.waiter.reached(wait.number, out)
        elif not self.high_watermark_waits or self.high_watermark_waits[-1].upto <= wait.upto:
            self.high_watermark_waits.append(wait)
        else:
            _insert(self.high_watermark_waits, wait)

    def record_early_ack(self, upto: Offset) -> None:
        """Record that a client gets an acknowledgement for the records below `upto` before they are committed. Its next
        fetch waits for them."""
        acked_uncommitted = self.context.acked_uncommitted
        if upto > acked_uncommitted.get(self, self.high_watermark):
            acked_uncommitted[self] = upto

    def appends_undone(self, base: Offset, out: Out) -> None:
        """Handle the removal of the records from the offset `base` on, after the disk became full. Waits for those
        records fail with KAFKA_STORAGE_ERROR."""
        assert base >= self.high_watermark, (self.log.name, base, self.high_watermark)
        self._begin_epoch()
        self.epoch_start_offset = min(self.epoch_start_offset, base)
        self.early_acked_end = min(self.early_acked_end, base)
        if self.followers is not None:
            self.followers.epoch_start_offset = min(self.followers.epoch_start_offset, base)
        if self.context.acked_uncommitted.pop(self, None) is not None:
            self.record_early_ack(base)
        for queue in (self.write_waits, self.high_watermark_waits):
            self._fail_waits(queue, lambda wait: wait.upto > base, ErrorCode.KAFKA_STORAGE_ERROR, out)

    def fail(self, code: ErrorCode, out: Out) -> None:
        """Stop serving: the log is damaged, its directory has failed, the topic was deleted, or another node leads
        (NOT_LEADER_OR_FOLLOWER)."""
        self.failure = code
        self.context.acked_uncommitted.pop(self, None)
        for queue in (self.write_waits, self.high_watermark_waits, self.low_watermark_waits, self.sync_waits):
            self._fail_waits(queue, lambda wait: True, code, out)
        self.poke(out)

    def resume(self, now: Now, out: Out) -> None:
        """Serve again after `fail`, because no other node has led meanwhile."""
        self.failure = None
        self._settled(now, out)

    def _fail_waits(self, queue: list[Wait], should_fail: Callable[[Wait], bool], code: ErrorCode, out: Out) -> None:
        kept = [wait for wait in queue if not should_fail(wait)]
        lost = [wait for wait in queue if should_fail(wait)]
        queue.clear()
        queue.extend(kept)
        for wait in lost:
            wait.waiter.lost(wait.number, code, out)

    # Deleting ----------------------------------------------------------------------------------------------------

    @property
    def low_watermark(self) -> Offset:
        """The low watermark (KIP-107): no live broker serves records below it, also not after a power failure or an
        election."""
        low = self.log.durable_earliest
        return low if self.followers is None else self.followers.low_watermark(low, self.under_min_isr)

    def others_have_deleted(self, start: Offset) -> bool:
        """Whether no other live broker has records below the offset `start`. If so, only this node's own disk can still
        hold back the low watermark."""
        return self.followers is None or self.followers.low_watermark(start, self.under_min_isr) >= start

    def wait_deleted(self, wait: Wait, out: Out) -> None:
        """Call `wait.waiter.reached` when the low watermark has reached `wait.upto`."""
        self.low_watermark_waits.append(wait)
        self.check_low_watermark(out)

    def check_low_watermark(self, out: Out) -> None:
        """Release the waits that the low watermark has reached. Call it when a replica has deleted records, or its
        broker no longer counts."""
        if not self.low_watermark_waits:
            return
        low = self.low_watermark
        ready = [wait for wait in self.low_watermark_waits if wait.upto <= low]
        self.low_watermark_waits = [wait for wait in self.low_watermark_waits if wait.upto > low]
        for wait in ready:
            wait.waiter.reached(wait.number, out)

    def cancel_waits(self, waiter: Waiter) -> None:
        """Remove the waits of this waiter; an unknown waiter is ignored."""
        self.high_watermark_waits = [wait for wait in self.high_watermark_waits if wait.waiter is not waiter]
        self.low_watermark_waits = [wait for wait in self.low_watermark_waits if wait.waiter is not waiter]

    def write(
        self,
        pairs: Iterable[tuple[bytes | None, bytes | None]],
        now: Now,
        out: Out,
        producer: tuple[int, int] | None = None,
    ) -> Offset:
        """Append records of the broker itself as one batch; returns the offset after the last.  With a `producer` (id
        and epoch) they belong to its transaction.  Raises `Refused` like `Log.append`."""
        producer_id, epoch = producer or (NO_PRODUCER, NO_EPOCH)
        batch = build(
            [Record(offset, now.wall, key, value) for offset, (key, value) in enumerate(pairs)],
            producer_id=producer_id,
            producer_epoch=epoch,
            transactional=producer is not None,
        )
        info = self.log.append(memoryview(batch), parse(batch), self.epoch, now, out)
        if self.name in self.context.append_observers:
            self.context.append_observers[self.name](memoryview(batch), now)
        return info.last + 1

    # Replicas ----------------------------------------------------------------------------------------------------

    def admit(self, node: NodeId, broker_epoch: int, leader_epoch: int) -> Progress:
        """Validate a follower's fetch by its node id, broker epoch and leader epoch, and return the follower's
        progress.

        Raises `Refused` if the leader epoch is not the current one (KIP-320), and in the cases in which
        `Followers.admit` does.
        """
        check_leader_epoch(self, leader_epoch)
        if leader_epoch == NO_EPOCH or self.followers is None:
            raise Refused(ErrorCode.NOT_LEADER_OR_FOLLOWER, f"broker {node} does not follow in this epoch")
        return self.followers.admit(node, broker_epoch)

    def fetched(
        self,
        node: NodeId,
        broker_epoch: int,
        position: FetchPartition,
        session: SessionClock | None,
        now: Now,
        out: Out,
    ) -> Progress:
        """Record the progress that a replica's fetch reports, if its log agrees with this one up to the fetch offset.
        Returns the state of the follower. Raises `Refused` like `admit`, with nothing changed."""
        follower = self.admit(node, broker_epoch, position.current_leader_epoch)
        if broker_epoch != follower.broker_epoch:
            self._observe_return(follower, position, out)
        end = position.fetch_offset
        if (
            not self.log.start <= end <= self.log.end
            or divergence(self.log, end, position.last_fetched_epoch) is not None
        ):
            return follower
        if self.log.tier is not None and is_out_of_reach(self.log, end, position.last_fetched_epoch):
            return follower

        followers = self.followers
        assert followers is not None, "only followers are admitted"
        if follower.session is not None and follower.session is not session:
            # One of the two sessions is outdated, and it may be this one: the other one has to name its position again.
            followers.poke(out)
        follower.broker_epoch = broker_epoch
        follower.session = session
        self.record_progress(follower, position, now, out)
        return follower

    def record_progress(self, follower: Progress, position: FetchPartition, now: Now, out: Out) -> None:
        """Record the position of an admitted follower whose log agrees with this one. Then advance the high watermark,
        or check whether the ISR must change."""
        followers, node, end = self.followers, follower.node, position.fetch_offset
        assert followers is not None, "only followers are admitted"
        follower.high_watermark = position.high_watermark
        follower.accepts_records = position.partition_max_bytes > 0
        last_epoch = position.last_fetched_epoch
        follower.copying = (
            end < self.high_watermark
            or end < self.log.cleaned.end
            or last_epoch == NO_EPOCH
            or (follower.copying and last_epoch != self.epoch)
        )
        follower.fetched(end, position.log_start_offset, followers.end, now.mono)
        if out.labels is not None:
            label(self.log, out, "Fetch", node, follower.broker_epoch, position)
        if self.low_watermark_waits:
            self.check_low_watermark(out)
        has_log = end >= self.high_watermark or position.last_fetched_epoch != NO_EPOCH
        if followers.in_maximal_isr(node) and has_log and follower.accepts_records:
            self.moved(out)
        else:
            self.review_isr(now, out)

    def _observe_return(self, follower: Progress, position: FetchPartition, out: Out) -> None:
        """Report a follower whose first fetch shows that it has lost committed records which it had synced. A damaged
        replica requests no bytes, and is reported by its own node."""
        had = min(follower.end, self.high_watermark)
        if self.predecessor is not None and self.predecessor[0] == follower.node:
            had = self.predecessor[1]
            self.predecessor = None
        missing = had - max(position.fetch_offset, self.log.start)
        if missing > 0 and position.partition_max_bytes > 0 and self.log.config.durability is SYNC:
            detail = f"has returned without committed records that it had before: {missing} offsets of one partition"
            out.emit(Observed(follower.node, WENT_BACK, detail, HEALED_FAULT_MS))

    def review_isr(self, now: Now, out: Out) -> None:
        """Request another ISR if it should change, and determine for which followers the high watermark waits (see
        `Replicas.review_isr`).  A leader with a damaged log requests an ISR without itself, so that another replica is
        elected.  So does an impaired leader, if the others can do better and a hand-over has not replaced it."""
        followers = self.followers
        if followers is None:
            return
        self.check_low_watermark(out)
        if self.failure is not None:
            others = self._others(self.isr)
            if self.failure is ErrorCode.KAFKA_STORAGE_ERROR and others and not followers.proposed_isr:
                self._propose_isr(others, followers, now, out)
            return
        target_isr = followers.target_isr(self.high_watermark, self.log.durable_earliest, now.mono)
        if self.defers_acks and self.context.hand_overs.is_released(self):
            # The controller may elect any member of the ISR now, and the release has not counted one that joins.
            target_isr = tuple(
                [node for node in target_isr if node in self.isr or copied_end(self, node) >= self.early_acked_end]
            )
        target_isr = self.context.without_impaired(target_isr, self.isr, self._effective_min_isr)
        if self.context.id not in target_isr:
            if not self.context.hand_overs.give_way(self, target_isr, now, out):
                target_isr = self.isr
        elif not followers.proposed_isr:
            self.context.hand_overs.cancel(self, Cause.IMPAIRMENT, now)
        if followers.proposed_isr or target_isr == self.isr:
            followers.update_awaited(now.mono)
        else:
            self._propose_isr(target_isr, followers, now, out)
        self.moved(out)

    def _others(self, isr: tuple[NodeId, ...]) -> tuple[NodeId, ...]:
        return tuple([node for node in isr if node != self.context.id])

    def _propose_isr(self, isr: tuple[NodeId, ...], followers: Followers, now: Now, out: Out) -> None:
        proposal = IsrProposed(self.partition, self.epoch, self.partition_epoch, followers.propose(isr, now.mono))
        label(self.log, out, "ProposeIsr", isr)
        out.emit(proposal)
        out.note(ISR_CHANGE_REQUESTED, topic=self.name, partition=self.partition.partition, isr=self.isr, wanted=isr)

    def isr_settled(
        self, proposal: IsrProposed, isr: tuple[NodeId, ...], partition_epoch: int, now: Now, out: Out
    ) -> None:
        """Adopt `isr` and `partition_epoch` after the controller has committed the proposed ISR, or found it already in
        force. A response to a proposal that is no longer pending is ignored."""
        if self._awaits(proposal):
            label(self.log, out, "LearnLeader", partition_epoch, self.high_watermark)
            self.partition_epoch = partition_epoch
            self.context.count_change(self.isr, isr)
            self.isr = isr
            if not self.removing and all(node in isr for node in self.adding):
                # This change has completed the reassignment, which may raise a derived minimum. The controller keeps
                # replicas eligible by the new one from now on, and its metadata may arrive only after the next change.
                # A reassignment that removes replicas ends with a new leader epoch instead.
                self.adding = ()
            self._settled(now, out)

    def isr_refused(self, proposal: IsrProposed, code: ErrorCode, now: Now, out: Out) -> None:
        """Handle the controller's rejection of a proposed ISR. The high watermark keeps waiting for both the old and
        the proposed ISR until it is certain that the change was not made and never will be. If `code` leaves that open,
        the leader waits for newer metadata, or sends the same request again."""
        if not self._awaits(proposal):
            return
        out.note(ISR_CHANGE_REFUSED, topic=self.name, partition=self.partition.partition, code=code.name)
        if code in ISR_UNCHANGED_ERRORS:
            label(self.log, out, "RefuseAlter")
            self._assigned(now, out)
        elif code not in STALE_METADATA_ERRORS:
            out.emit(proposal)

    def _awaits(self, proposal: IsrProposed) -> bool:
        """Whether this leader still waits for the controller's response to the ISR change `proposal`. It does not if
        newer metadata has arrived first."""
        return (
            self.followers is not None
            and bool(self.followers.proposed_isr)
            and (proposal.leader_epoch, proposal.partition_epoch) == (self.epoch, self.partition_epoch)
        )


def _insert(queue: list[Wait], wait: Wait) -> None:
    """Insert a wait in the order of offsets, because only the first of a queue is checked when a watermark moves."""
    at = len(queue)
    while at and queue[at - 1].upto > wait.upto:
        at -= 1
    queue.insert(at, wait)
