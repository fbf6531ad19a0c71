"""A host connects one shard to its partition.  A shard is a state machine that stores its state in one partition of an
internal topic, such as `__consumer_offsets`.  The group and transaction coordinators use the same host.

The shard decides, and applies its records to its state at once.  The host appends those records, and holds each
response back until the high watermark has passed them.  It also loads the shard from the log, runs its timers and
restates it (see `history`).  It knows neither the rules of a shard nor the content of requests.

Invariants:

* A response is sent, and a next step taken, only after every record that the shard appended before it is committed.
* A response that reports the current state (`Reply.confirm_leadership`) is sent only if no other coordinator had
  acknowledged anything when the request arrived.
* A shard serves requests only after its log was replayed (KAFKA-5600).
* Every response that waits has a deadline.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Hashable
from random import Random
from typing import Any, NamedTuple, Protocol, runtime_checkable

from odradek.core.base.machine import Out
from odradek.core.connections.refusals import report_refusal
from odradek.core.connections.session import Call
from odradek.core.coordinator.history import HistorySpan, ShardHistory
from odradek.core.coordinator.loader import ShardLoader
from odradek.core.coordinator.out import Budget, Record, Reply, ShardAppend, ShardOut, Ticket
from odradek.core.coordinator.pacer import DiscardedTables
from odradek.core.coordinator.ports import CoordinatorServices
from odradek.core.errors import ErrorCode, Refused
from odradek.core.records.batch import Header
from odradek.core.records.read import Record as LogRecord
from odradek.core.replica.leader import Leader
from odradek.core.types import MS, Instant, Now, Offset

READ_WAIT_MS = 1_000
"""How many milliseconds the response to a read-only request waits until the shard's earlier records are committed.
After that, the response is built from the committed state alone."""

RELOAD_MS = 500
"""The pause between two loads of a shard while the disk is full, in milliseconds.

A shard may write as soon as it is loaded, and a write that fails on a full disk makes it load again. If that happens
within this time, the next load is delayed by this time, so that loads do not repeat without a pause.
"""


class HostedShard(Protocol):
    """The interface that a host needs from its shard. The shard applies its records to its state in the same step in
    which it emits them.

    A method with a `budget` charges its work to the budget, and stops when the budget is used up.  The host then calls
    it again.
    """

    @property
    def deadline(self) -> Instant | None:
        """When `wake` must be called next; None for never."""

    def wake(self, budget: Budget, now: Now, out: ShardOut) -> None:
        """Process the shard's timers, because `deadline` has come."""

    def replayed(self, header: Header, records: list[LogRecord]) -> None:
        """Apply the next records of the log, which all belong to one batch. Raises `Refused` if a record is
        unreadable."""

    def loaded(self, budget: Budget, now: Now, out: ShardOut) -> bool:
        """Prepare to serve requests after the log has been replayed. Returns whether the preparation is complete."""

    def committed(self, continuations: list[Any], now: Now, out: ShardOut) -> None:
        """Continue the work that the shard deferred by putting `continuations` into `ShardOut.continuations`. The
        records that it had appended by then are now committed, however long that took."""

    def refused(self, appended: ShardAppend, code: ErrorCode, now: Now, out: ShardOut) -> None:
        """The log rejected a batch: undo it.  Batches come back newest first, in the step that produced them."""

    def failed(self, body: Any, code: ErrorCode) -> Any:
        """The error response that replaces `body`, whose records were not committed because of `code`."""

    def restate(self, first: bool, budget: Budget) -> tuple[list[Record], bool]:
        """Return the next live records to append again, and whether the restatement is complete with them.

        `first` is true in the call that begins a restatement.  The state may change between two calls.  If a call
        spends none of the budget, the restatement pauses until the shard's next step.
        """

    def resign(self, now: Now, out: ShardOut) -> list[dict[Any, Any]]:
        """Fail the requests that wait in the shard, which is not used again.  Returns its large tables, which the host
        frees in slices."""


class ShardKind[S: HostedShard](NamedTuple):
    """Describes one kind of coordinator, such as that of groups or that of transactions."""

    topic: str
    """The internal topic that stores the state."""
    shard_of: Callable[[str, int], int]
    """Maps a key (a group id, say) and the number of partitions to the partition that owns the key."""
    make: Callable[[Leader, Random], S]
    """Creates an empty shard for a partition."""
    checkpoint_key: bytes
    """A valid record key of the topic that no real state can have (see `checkpoint`)."""


class ShardRequester(Hashable, Protocol):
    """The receiver of a shard's response.  Every `Ticket` implements this protocol."""

    def on_shard_response(self, body: Any, out: Out) -> None:
        """Receive the response.  All records that it depends on are committed."""


@runtime_checkable
class ClientTicket(Protocol):
    """A ticket that stands for the whole request of a client."""

    call: Call


class HeldResponse(NamedTuple):
    """A response that waits for records to be committed."""

    upto: Offset
    """The response is released when the high watermark reaches this offset."""
    ticket: Ticket
    body: Any
    due: Instant
    """When the wait times out."""
    confirm_leadership: bool = False
    """Whether leadership must be confirmed before the response is sent (see `out.Reply.confirm_leadership`)."""
    from_committed_state: Callable[[], Any] | None = None
    """Builds the response to a read from the committed state, after a timeout (see
    `out.Reply.from_committed_state`)."""


class UnconfirmedResponse:
    """A response that waits for confirmation that this node was still the coordinator when it built the response."""

    __slots__ = ("body", "requester", "shard")

    def __init__(self, shard: HostedShard, requester: ShardRequester, body: object) -> None:
        self.shard = shard
        self.requester = requester
        self.body = body

    def reached(self, index: int, out: Out) -> None:
        """This node was still the coordinator (see `replica.leader.Waiter`): send the response."""
        self.requester.on_shard_response(self.body, out)

    def lost(self, index: int, code: ErrorCode, out: Out) -> None:
        """Send the error `code` instead of the response, because another node may have been the coordinator. The client
        then looks up the coordinator again."""
        self.requester.on_shard_response(self.shard.failed(self.body, code), out)


class ShardHost[S: HostedShard]:
    """Hosts one shard on the leader of its partition, and holds the responses that wait for a commit."""

    __slots__ = (
        "_broker",
        "_loader",
        "_rng",
        "busy",
        "continuations",
        "held",
        "history",
        "kind",
        "leader",
        "loaded_at",
        "loading",
        "overdue_at",
        "reload_at",
        "shard",
    )

    def __init__(self, broker: CoordinatorServices, leader: Leader, kind: ShardKind[S], rng: Random) -> None:
        self._broker = broker
        self._rng = rng
        self._loader: ShardLoader | None = None
        self.kind = kind
        self.leader = leader
        self.held: deque[HeldResponse] = deque()
        """The responses that wait for the high watermark, oldest first."""
        self.continuations: deque[tuple[Offset, list[Any]]] = deque()
        """The follow-up actions of the shard, each with the offset that the high watermark must reach before it
        runs."""
        self.shard = self._fresh_shard()
        self.history = self._history(HistorySpan(leader.log.end))
        self.loading = False
        self.loaded_at: Instant = 0
        self.reload_at: Instant | None = None
        """When the shard is loaded again, if that was delayed because the disk is full (see `RELOAD_MS`); otherwise
        None."""
        self.busy = False
        """Whether this host is queued in the pacer, the node's scheduler for long work of coordinator shards."""
        self.overdue_at: Instant | None = None
        """When to look for responses that have timed out: not later than the earliest `due` in `held`."""

    @property
    def name(self) -> str:
        """The topic and number of the partition, for log lines."""
        return f"{self.leader.name}-{self.leader.partition.partition}"

    def _fresh_shard(self) -> S:
        # A new random stream: a shard that is loaded again must not hand out member ids that it has handed out before.
        return self.kind.make(self.leader, Random(self._rng.getrandbits(64)))

    def _history(self, since: HistorySpan) -> ShardHistory:
        return ShardHistory(self._broker, self.leader, self.kind.checkpoint_key, since)

    # Work in slices ----------------------------------------------------------------------------------------------

    def load(self, now: Now, out: Out) -> None:
        """Rebuild the shard from its log.  Requests get COORDINATOR_LOAD_IN_PROGRESS meanwhile."""
        self._resign(now, out)
        self.shard = self._fresh_shard()
        self._loader = ShardLoader(self._broker, self)
        self.resume(now, out)

    def _resign(self, now: Now, out: Out) -> None:
        """Stop serving: requests that wait in the shard get NOT_COORDINATOR."""
        self.loading, self.busy = True, False
        self.reload_at = None
        self.continuations.clear()
        self.history = self._history(HistorySpan(self.leader.log.end))
        self._broker.pacer.drop(self)
        if self._loader is not None:
            self._loader.stop()
            self._loader = None
        step = ShardOut()
        if any(tables := self.shard.resign(now, step)):
            self._broker.pacer.run(DiscardedTables(tables), now, out)
        out.effects.extend(step.notes)
        for action in step.actions:
            assert not isinstance(action, ShardAppend), "a shard that resigns writes nothing"
            self._send_response(action.ticket, action.body, out)
        self.arm()

    def resume(self, now: Now, out: Out) -> None:
        """Queue this host in the pacer, the node's scheduler for long work, because its shard may need to be loaded, to
        handle timers, or to append its live records again."""
        if not self.busy:
            self.busy = True
            self._broker.pacer.run(self, now, out)

    def work(self, budget: Budget, now: Now, out: Out) -> bool:
        """Do one slice of loading, of timers or of restating. Returns whether more can be done at once (see
        `pacer.PacedJob`)."""
        more = self._loader is not None and self._load(self._loader, budget, now, out)
        if not self.loading:
            if self._is_due(now):
                step = ShardOut()
                self.shard.wake(budget, now, step)
                self.perform(step, now, out)
            more = self._is_due(now)
            if self.history.restating:
                budget.left = max(budget.left, 1)  # A shard whose timers take every budget must be restated too.
                more |= self.history.work(self.shard, budget, now, out)
        self.busy = more
        self.arm()
        return more

    def _is_due(self, now: Now) -> bool:
        deadline = self.shard.deadline
        return deadline is not None and deadline <= now.mono

    def _load(self, loader: ShardLoader, budget: Budget, now: Now, out: Out) -> bool:
        more = loader.work(budget, now, out)
        if not loader.done:
            return more
        step = ShardOut()
        if self.shard.loaded(budget, now, step):
            self._loader = None
            self.history = self._history(HistorySpan(*loader.checkpoint, loader.size, loader.tombstones))
            self.loading, self.loaded_at = False, now.mono
        self.perform(step, now, out)
        return self.loading

    # What the shard decided --------------------------------------------------------------------------------------

    def perform(self, step: ShardOut, now: Now, out: Out) -> None:
        """Carry out what the shard decided in one step.  If the log rejects a batch, all later batches of the step fail
        too."""
        out.effects.extend(step.notes)
        out.facts.extend(step.facts)
        for event in step.client_events:
            self._broker.client_notes.add(event, now.mono)
        if step.refusal is not None:
            ticket, refusal = step.refusal
            if isinstance(ticket, ClientTicket):
                report_refusal(self._broker.client_notes, ticket.call, refusal, out)
        refused: ErrorCode | None = None
        lost: list[ShardAppend] = []
        wrote = False
        for action in step.actions:
            if isinstance(action, ShardAppend):
                wrote = True
                if refused is None:
                    refused = self._append(action, now, out)
                if refused is not None:
                    lost.append(action)
            elif refused is not None and action.fails_with_earlier_append:
                self._send_response(action.ticket, self.shard.failed(action.body, refused), out)
            else:
                self._reply(action, wrote, now, out)
        if step.continuations:
            self.continuations.append((self.leader.log.end, step.continuations))
        if refused is not None:
            undoing = ShardOut()
            for action in reversed(lost):
                self.shard.refused(action, refused, now, undoing)
            self.perform(undoing, now, out)
        elif wrote and not self.loading:
            self.history.begin_if_due(now, out)
        if step.continuations:
            self._run_continuations(now, out)
        if self.history.restating:
            self.resume(now, out)
        self.arm()

    def _reply(self, reply: Reply, wrote: bool, now: Now, out: Out) -> None:
        if not reply.after_commit and not reply.confirm_leadership:
            self._send_response(reply.ticket, reply.body, out)
            return
        upto = self.leader.log.end if reply.after_commit else 0
        due = self._due(now)
        if reply.from_committed_state is not None:
            due = min(due, now.mono + (0 if self.leader.under_min_isr else READ_WAIT_MS * MS))
        confirm_leadership = reply.confirm_leadership and not (wrote and reply.after_commit)
        self._hold_or_release(
            HeldResponse(upto, reply.ticket, reply.body, due, confirm_leadership, reply.from_committed_state), now, out
        )

    def _due(self, now: Now) -> Instant:
        return now.mono + self._broker.config.offsets_commit_timeout_ms * MS

    def _run_continuations(self, now: Now, out: Out) -> None:
        """Pass to the shard the follow-up actions whose records are now committed, and perform its output."""
        due: list[Any] = []
        while self.continuations and self.continuations[0][0] <= self.leader.high_watermark:
            due += self.continuations.popleft()[1]
        if due:
            step = ShardOut()
            self.shard.committed(due, now, step)
            self.perform(step, now, out)

    def arm(self) -> None:
        """Set this host's timer to the earliest deadline of the shard and of its held responses."""
        deadline = self.reload_at if self.loading or self.busy else self.shard.deadline
        overdue = self.overdue_at
        if overdue is not None and (deadline is None or overdue < deadline):
            deadline = overdue
        if deadline is None:
            self._broker.timers.cancel(self)
        else:
            self._broker.timers.set(self, deadline)

    def expire(self, now: Now, out: Out) -> None:
        """Handle the host's timer: a timer of the shard is due, or held responses may have timed out."""
        if self.overdue_at is not None and self.overdue_at <= now.mono:
            self._time_out_responses(now, out)
        if self.reload_at is not None and self.reload_at <= now.mono:
            self.load(now, out)
        elif not self.loading and self._is_due(now):
            self.resume(now, out)
        self.arm()

    def _time_out_responses(self, now: Now, out: Out) -> None:
        """Respond to the requests whose records were not committed in time."""
        overdue = [held for held in self.held if held.due <= now.mono]
        if overdue:
            kept = [held for held in self.held if held.due > now.mono]
            self.held.clear()
            self.held.extend(kept)
            out.note("shard records not committed in time", shard=self.name, answers=len(overdue))
        self.overdue_at = min([held.due for held in self.held], default=None)
        for held in overdue:
            self._respond_after_timeout(held, now, out)

    def _respond_after_timeout(self, held: HeldResponse, now: Now, out: Out) -> None:
        """Respond to a request whose records were not committed in time: a read gets the committed state, and any other
        request an error.

        The records stay in the log and may still be committed; the client retries, or reads them.
        """
        if held.from_committed_state is None:
            self._send_response(held.ticket, self.shard.failed(held.body, ErrorCode.REQUEST_TIMED_OUT), out)
        else:
            self._run_continuations(now, out)
            self._release(held._replace(body=held.from_committed_state()), now, out)

    def _append(self, action: ShardAppend, now: Now, out: Out) -> ErrorCode | None:
        """Append one batch; returns the error code if the log rejects it."""
        leader, log = self.leader, self.leader.log
        if (
            leader.under_min_isr
            and log.end - max(leader.high_watermark, leader.epoch_start_offset)
            >= self._broker.limits.shard_uncommitted_max
        ):
            return ErrorCode.NOT_ENOUGH_REPLICAS
        before = log.size
        try:
            upto = leader.write(action.records, now, out, action.producer)
        except Refused as refused:
            return refused.code
        self.history.appended(action.records, log.size - before)
        for ticket, body in action.replies:
            self._hold_or_release(HeldResponse(upto, ticket, body, self._due(now)), now, out)
        return None

    def _hold_or_release(self, held: HeldResponse, now: Now, out: Out) -> None:
        if held.upto <= self.leader.high_watermark:
            self._release(held, now, out)
        elif held.due <= now.mono:
            self._respond_after_timeout(held, now, out)
        else:
            self.held.append(held)
            if self.overdue_at is None or held.due < self.overdue_at:
                self.overdue_at = held.due

    def _release(self, held: HeldResponse, now: Now, out: Out) -> None:
        """Send a response whose records are committed.  If it reports the current state, confirm leadership first."""
        if held.confirm_leadership and self.leader.followers is not None:
            waiter = UnconfirmedResponse(self.shard, held.ticket, held.body)  # type: ignore[arg-type]
            self._broker.replicas.leadership.confirm(
                self.leader, waiter, 0, now, out, held.from_committed_state is not None
            )
        else:
            self._send_response(held.ticket, held.body, out)

    def _send_response(self, ticket: Ticket, body: object, out: Out) -> None:
        requester: ShardRequester = ticket  # type: ignore[assignment]
        requester.on_shard_response(body, out)

    def committed(self, high_watermark: Offset, now: Now, out: Out) -> None:
        """The high watermark moved: send the responses that waited for it."""
        while self.held and self.held[0].upto <= high_watermark:
            self._release(self.held.popleft(), now, out)
        if self.continuations:
            self._run_continuations(now, out)
        self.history.committed(high_watermark, now, out)
        if self.history.restating:
            self.resume(now, out)

    def undone(self, to: Offset, now: Now, out: Out) -> None:
        """Appends from offset `to` on were undone because the disk is full.  Their requests get
        COORDINATOR_NOT_AVAILABLE, and the shard is loaded again from the log."""
        lost = [held for held in self.held if held.upto > to]
        kept = [held._replace(from_committed_state=None) for held in self.held if held.upto <= to]
        self.held.clear()
        self.held.extend(kept)
        for held in lost:
            self._send_response(held.ticket, self.shard.failed(held.body, ErrorCode.COORDINATOR_NOT_AVAILABLE), out)
        if lost or now.mono - self.loaded_at >= RELOAD_MS * MS:
            self.load(now, out)
            return
        out.note("shard waits for room on the disk", shard=self.name, level="debug")
        self._resign(now, out)
        self.shard, self.reload_at = self._fresh_shard(), now.mono + RELOAD_MS * MS
        self.arm()

    def close(self, code: ErrorCode, now: Now, out: Out) -> None:
        """This node no longer leads the partition, or the partition was deleted: fail every waiting request with
        `code`."""
        self._resign(now, out)
        for held in list(self.held):
            self._send_response(held.ticket, self.shard.failed(held.body, code), out)
        self.held.clear()
        self.overdue_at = None
        self.arm()
