"""The host of one shard: a machine whose state is a partition of an internal topic.  Groups and transactions share it.

Knows: how a shard is loaded and restated, when its records are committed, and whether this node is still the
coordinator.  Does not know: the rules of any shard, the content of requests.
Invariant: a reply is sent, and a next step taken, only after every record that the shard appended before it is
committed.  A reply that reports the current state (`Reply.current`) is sent only if no other coordinator had
acknowledged anything when the request arrived.  A shard serves requests only after its log was replayed (KAFKA-5600).
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Hashable
from random import Random
from typing import TYPE_CHECKING, Any, Generic, NamedTuple, Protocol, TypeVar

from odradek.core.coordinator.out import Record, Reply, ShardAppend, ShardOut, Ticket
from odradek.core.coordinator.replay import Replay
from odradek.core.errors import ErrorCode, Refused
from odradek.core.machine import Out
from odradek.core.records.batch import Header
from odradek.core.replica.leader import Leader
from odradek.core.types import MS, Instant, Now, Offset

if TYPE_CHECKING:
    from odradek.core.broker import Broker

RESTATE_BYTES_MIN = 4 * 1024 * 1024
"""A shard's log is restated when it has grown by this much since the last restatement, and by at least twice the size
of that restatement."""

RESTATE_BATCH_BYTES = 512 * 1024

RELOAD_MS = 500
"""A shard may write as soon as it is loaded.  If a full disk undoes that within this time, the next load waits as
long."""


class HostedShard(Protocol):
    """What a host needs from its shard.  The shard applies its records in the step that hands them out."""

    @property
    def deadline(self) -> Instant | None:
        """When `wake` must be called next; None for never."""

    def wake(self, now: Now, out: ShardOut) -> None:
        """The deadline has come."""

    def replayed(self, batch: memoryview, header: Header, first: Offset) -> None:
        """Take the next batch of the log, without its records before `first`.  Raises `Refused` if it is unreadable."""

    def loaded(self, now: Now, out: ShardOut) -> None:
        """The log is replayed."""

    def committed(self, steps: list[Any], now: Now, out: ShardOut) -> None:
        """The records before these `ShardOut.steps` are committed, however long that took."""

    def refused(self, appended: ShardAppend, code: ErrorCode, now: Now, out: ShardOut) -> None:
        """The log refused a batch: undo it.  Batches come back newest first, in the step that handed them out."""

    def failed(self, body: Any, code: ErrorCode) -> Any:
        """The answer in place of `body`, whose records were not committed because of `code`."""

    def restate(self, first: bool) -> tuple[list[Record], bool]:
        """Live records to append again, and whether that is all since the `first` call."""

    def resign(self, now: Now, out: ShardOut) -> None:
        """Answer the requests that wait in the shard.  It is not used again."""


S = TypeVar("S", bound=HostedShard)


class ShardKind(NamedTuple, Generic[S]):
    """A kind of coordinator: its topic, the partition of a key, and a new empty shard."""

    topic: str
    shard_of: Callable[[str, int], int]
    make: Callable[[Leader, Random], S]


class ShardAsker(Hashable, Protocol):
    """The caller behind a ticket: it receives the answer of the shard."""

    def told(self, body: Any, out: Out) -> None:
        """Take the answer; everything it depends on is committed."""


class HeldAnswer(NamedTuple):
    """An answer that waits until everything below `upto` is committed.  `due`: when it is answered with an error
    instead; None if the request wrote nothing.  `current`: see `out.Reply`."""

    upto: Offset
    ticket: Ticket
    body: Any
    due: Instant | None
    current: bool


class StateAnswer:
    """An answer that waits for the proof that this node was still the coordinator when the answer was made."""

    __slots__ = ("asker", "body", "shard")

    def __init__(self, shard: HostedShard, asker: ShardAsker, body: Any) -> None:
        self.shard = shard
        self.asker = asker
        self.body = body

    def reached(self, index: int, out: Out) -> None:
        """This node was still the coordinator (see `replica.leader.Waiter`): send the answer."""
        self.asker.told(self.body, out)

    def lost(self, index: int, code: ErrorCode, out: Out) -> None:
        """Another node may have been the coordinator: the client gets an error and looks up the coordinator again."""
        self.asker.told(self.shard.failed(self.body, code), out)


class ShardHost(Generic[S]):
    """One shard, its partition, and the answers that wait for it."""

    __slots__ = (
        "_broker",
        "_kind",
        "_replay",
        "_rng",
        "drop_to",
        "held",
        "leader",
        "loaded_at",
        "loading",
        "overdue_at",
        "reload_at",
        "restated_at",
        "restated_bytes",
        "restating",
        "shard",
        "steps",
    )

    def __init__(self, broker: Broker, leader: Leader, kind: ShardKind[S], rng: Random) -> None:
        self._broker = broker
        self._kind = kind
        self._rng = rng
        self.leader = leader
        self.held: deque[HeldAnswer] = deque()
        self.steps: deque[tuple[Offset, list[Any]]] = deque()
        """Next steps of the shard, each with the offset below which the log must be committed."""
        self._replay: Replay | None = None
        self.shard = self._fresh_shard()
        self.loading = False
        self.loaded_at: Instant = 0
        self.reload_at: Instant | None = None
        """When a load begins that waits (see `RELOAD_MS`)."""
        self.restated_at = leader.log.size
        self.restated_bytes = 0
        self.restating: Offset | None = None
        """Where a restatement began that is not complete yet."""
        self.drop_to: tuple[Offset, Offset] | None = None
        self.overdue_at: Instant | None = None
        """When to look for answers that waited for too long: not later than the earliest `due` in `held`."""

    @property
    def name(self) -> str:
        """The partition, for notes."""
        return f"{self.leader.name}-{self.leader.partition.partition}"

    def _fresh_shard(self) -> S:
        # A new random stream: a shard that is loaded again must not hand out member ids that it has handed out before.
        return self._kind.make(self.leader, Random(self._rng.getrandbits(64)))

    def load(self, now: Now, out: Out) -> None:
        """Rebuild the shard from its log; it answers COORDINATOR_LOAD_IN_PROGRESS meanwhile."""
        self._resign(now, out)
        self.shard = self._fresh_shard()
        self._replay = Replay(self._broker, self.leader.log, self)
        self._replay.go_on(now, out)

    def _resign(self, now: Now, out: Out) -> None:
        """Stop serving: requests that wait in the shard are answered with NOT_COORDINATOR."""
        self.loading = True
        self.reload_at = None
        self.steps.clear()
        self.restating = None
        if self._replay is not None:
            self._replay.stop()
            self._replay = None
        step = ShardOut()
        self.shard.resign(now, step)
        out.effects.extend(step.notes)
        for act in step.acts:
            assert not isinstance(act, ShardAppend), "a shard that resigns writes nothing"
            self._tell(act.ticket, act.body, out)
        self.arm()

    def replayed(self, batch: memoryview, header: Header, first: Offset, now: Now) -> None:
        """Load the records of one batch of the log (see `Sink`)."""
        self.shard.replayed(batch, header, first)

    def finished(self, now: Now, out: Out) -> None:
        """The log is replayed: serve requests."""
        self._replay = None  # The replay refers to this host: a reference cycle, which would keep both in memory.
        step = ShardOut()
        self.shard.loaded(now, step)
        self.loading, self.loaded_at = False, now.mono
        self.perform(step, now, out)

    def broke(self, why: str, now: Now, out: Out) -> None:
        """The log cannot be replayed: the shard stays closed, because serving would lose committed state."""
        self._replay = None
        out.note("shard cannot be loaded", shard=self.name, level="error", why=why)
        self.leader.log.quarantine(why, out)

    def perform(self, step: ShardOut, now: Now, out: Out) -> None:
        """Carry out what the shard decided in one step.  If the log refuses a batch, all later batches of the step are
        refused too."""
        out.effects.extend(step.notes)
        out.facts.extend(step.facts)
        refused: ErrorCode | None = None
        lost: list[ShardAppend] = []
        wrote = False
        for act in step.acts:
            if isinstance(act, ShardAppend):
                wrote = True
                if refused is None:
                    refused = self._append(act, now, out)
                if refused is not None:
                    lost.append(act)
            elif refused is not None and act.tentative:
                self._tell(act.ticket, self.shard.failed(act.body, refused), out)
            else:
                self._reply(act, wrote, now, out)
        if step.steps:
            self.steps.append((self.leader.log.end, step.steps))
        if refused is not None:
            undoing = ShardOut()
            for act in reversed(lost):
                self.shard.refused(act, refused, now, undoing)
            self.perform(undoing, now, out)
        elif wrote or self.restating is not None:
            self._restate_if_grown(now, out)
        if step.steps:
            self._go_on(now, out)
        self.arm()

    def _reply(self, reply: Reply, wrote: bool, now: Now, out: Out) -> None:
        if not reply.after_commit and not reply.current:
            self._tell(reply.ticket, reply.body, out)
            return
        upto = self.leader.log.end if reply.after_commit else 0
        due = self._due(now) if reply.tentative else None
        current = reply.current and not (wrote and reply.after_commit)
        self._answer(HeldAnswer(upto, reply.ticket, reply.body, due, current), now, out)

    def _due(self, now: Now) -> Instant:
        return now.mono + self._broker.config.offsets_commit_timeout_ms * MS

    def _go_on(self, now: Now, out: Out) -> None:
        """Let the shard take the next steps whose records are committed."""
        due: list[Any] = []
        while self.steps and self.steps[0][0] <= self.leader.high:
            due += self.steps.popleft()[1]
        if due:
            step = ShardOut()
            self.shard.committed(due, now, step)
            self.perform(step, now, out)

    def arm(self) -> None:
        """Set this host's timer to the earliest deadline of the shard and of its held answers."""
        deadline = self.shard.deadline if self.reload_at is None else self.reload_at
        overdue = self.overdue_at
        if overdue is not None and (deadline is None or overdue < deadline):
            deadline = overdue
        if deadline is None:
            self._broker.timers.cancel(self)
        else:
            self._broker.timers.set(self, deadline)

    def expire(self, now: Now, out: Out) -> None:
        """A timer of the shard is due, or held answers may have waited for too long."""
        if self.overdue_at is not None and self.overdue_at <= now.mono:
            self._give_up(now, out)
        step = ShardOut()
        if not self.loading:
            self.shard.wake(now, step)
            self.perform(step, now, out)
        elif self.reload_at is not None and self.reload_at <= now.mono:
            self.load(now, out)
        else:
            self.arm()

    def _give_up(self, now: Now, out: Out) -> None:
        """Answer requests whose records were not committed within `offsets.commit.timeout.ms` with an error.  The
        records stay in the log and may still be committed; the client retries, or reads them."""
        overdue = [held for held in self.held if held.due is not None and held.due <= now.mono]
        if overdue:
            kept = [held for held in self.held if held.due is None or held.due > now.mono]
            self.held.clear()
            self.held.extend(kept)
            out.note("shard records not committed in time", shard=self.name, answers=len(overdue))
        self.overdue_at = min([held.due for held in self.held if held.due is not None], default=None)
        for held in overdue:
            self._tell(held.ticket, self.shard.failed(held.body, ErrorCode.REQUEST_TIMED_OUT), out)

    def _append(self, act: ShardAppend, now: Now, out: Out) -> ErrorCode | None:
        """Append one batch; returns the error code when the log refuses it."""
        try:
            upto = self.leader.write(act.records, now, out, act.producer)
        except Refused as refused:
            return refused.code
        for ticket, body in act.replies:
            self._answer(HeldAnswer(upto, ticket, body, self._due(now), current=False), now, out)
        return None

    def _answer(self, held: HeldAnswer, now: Now, out: Out) -> None:
        if held.upto <= self.leader.high:
            self._release(held, now, out)
        else:
            self.held.append(held)
            if self.overdue_at is None:
                self.overdue_at = held.due

    def _release(self, held: HeldAnswer, now: Now, out: Out) -> None:
        """Everything the answer waited for is committed: send it, after a proof of leadership if it needs one."""
        if held.current and self.leader.followers is not None:
            answer = StateAnswer(self.shard, held.ticket, held.body)  # type: ignore[arg-type]
            self._broker.replicas.leadership.confirm(self.leader, answer, 0, now, out)
        else:
            self._tell(held.ticket, held.body, out)

    def _tell(self, ticket: Ticket, body: Any, out: Out) -> None:
        asker: ShardAsker = ticket  # type: ignore[assignment]
        asker.told(body, out)

    def committed(self, high: Offset, now: Now, out: Out) -> None:
        """The high watermark moved: send the answers that waited for it."""
        while self.held and self.held[0].upto <= high:
            self._release(self.held.popleft(), now, out)
        if self.steps:
            self._go_on(now, out)
        if self.drop_to is not None and self.drop_to[1] <= high and self.drop_to[0] <= self.leader.log.stable(high):
            start, self.drop_to = self.drop_to[0], None
            if not self.leader.log.closed:  # If the log is closed, the next start restates it.
                self.leader.log.advance_start(start, high, now, out)
                self.restated_at = self.leader.log.size

    def undone(self, to: Offset, now: Now, out: Out) -> None:
        """Appends from offset `to` on were undone (the disk is full): their requests are answered with
        COORDINATOR_NOT_AVAILABLE, and the shard is loaded again from the log."""
        lost = [held for held in self.held if held.upto > to]
        kept = [held for held in self.held if held.upto <= to]
        self.held.clear()
        self.held.extend(kept)
        self.drop_to = None
        self.restated_at = min(self.restated_at, self.leader.log.size)
        for held in lost:
            self._tell(held.ticket, self.shard.failed(held.body, ErrorCode.COORDINATOR_NOT_AVAILABLE), out)
        if lost or now.mono - self.loaded_at >= RELOAD_MS * MS:
            self.load(now, out)
            return
        out.note("shard waits for room on the disk", shard=self.name, level="debug")
        self._resign(now, out)
        self.shard, self.reload_at = self._fresh_shard(), now.mono + RELOAD_MS * MS
        self.arm()

    def close(self, code: ErrorCode, now: Now, out: Out) -> None:
        """This node no longer leads the partition, or the partition was deleted: answer every waiting request with
        `code`."""
        self._resign(now, out)
        for held in list(self.held):
            self._tell(held.ticket, self.shard.failed(held.body, code), out)
        self.held.clear()

    def _restate_if_grown(self, now: Now, out: Out) -> None:
        """Keep the log short, so that it loads quickly: append every live record again, then delete everything before.
        Compaction would leave the whole active segment."""
        log = self.leader.log
        first = self.restating is None
        if self.restating is None:
            grown = log.size - self.restated_at
            if self.drop_to is not None or grown < max(RESTATE_BYTES_MIN, 2 * self.restated_bytes):
                return
            log.roll(now, out)
            self.restating, self.restated_bytes = log.end, 0
        before = log.size
        live, whole = self.shard.restate(first)
        try:
            for batch in _batches(live):
                self.leader.write(batch, now, out)
        except Refused as refused:
            out.note("shard log not restated", shard=self.name, code=refused.code.name)
            self.restating, self.restated_at = None, log.size
            return
        self.restated_bytes += log.size - before
        self.restated_at = log.size
        if whole:
            self.drop_to, self.restating = (self.restating, log.end), None
            out.note("shard log restated", shard=self.name, bytes=self.restated_bytes)


def _batches(pairs: list[tuple[bytes, bytes | None]]) -> list[list[tuple[bytes, bytes | None]]]:
    """Split a snapshot into batches of about RESTATE_BATCH_BYTES, a size that every reader accepts."""
    batches: list[list[tuple[bytes, bytes | None]]] = [[]]
    size = 0
    for key, value in pairs:
        size += len(key) + len(value or b"") + 32
        if size > RESTATE_BATCH_BYTES and batches[-1]:
            batches.append([])
            size = 0
        batches[-1].append((key, value))
    return [batch for batch in batches if batch]
