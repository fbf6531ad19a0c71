"""The transaction coordinator of one partition of `__transaction_state`.

Knows: the state of its transactional ids, their timers, the requests that wait for a transaction to end.  Does not
know: the rules (`rules`), the log, how markers reach their partitions.
Invariant: `entries` equals a replay of the log.  Nothing is answered from a state, and no marker is sent for it, before
its record is committed.
"""

from collections import Counter
from typing import Any, Final, NamedTuple

from odradek.core.coordinator.groups.answers import coordinator_error
from odradek.core.coordinator.groups.room import Room
from odradek.core.coordinator.out import Record, Reply, ShardAppend, ShardOut, Ticket
from odradek.core.coordinator.txns import rules
from odradek.core.coordinator.txns.rules import TxnAnswer, TxnAsk
from odradek.core.coordinator.txns.schema import (
    BUMPING,
    PREPARED,
    TxnEntry,
    TxnState,
    entry_record,
    read_entry,
    read_key,
)
from odradek.core.errors import ErrorCode, Refused
from odradek.core.facts import Returned
from odradek.core.limits import Limits
from odradek.core.log.producer_txns import TxnMarker
from odradek.core.records.batch import Header
from odradek.core.records.read import records
from odradek.core.timers import Timers
from odradek.core.types import MS, Instant, Now, Offset

COMPLETE_MS: Final = 20
"""How long the record of a complete transaction waits for the producer's next request, to share its batch and sync."""

RETRY_MS: Final = 500
"""The pause after the log refused a record."""

WAITING_MAX: Final = 64
"""Requests of one transactional id that wait for its transaction to end."""

TIMERS_PER_STEP: Final = 500
BATCH_RECORDS_MAX: Final = 2
ENTRY_OVERHEAD, PARTITION_OVERHEAD = 600, 200
"""Bytes in memory of a transactional id without its name, and of a partition in a transaction."""


class TxnContext(NamedTuple):
    """What all shards of a node share.  `sender` is told each list of new `Marking`s.  `outcomes` counts the
    transactions that were decided here, by whether they were committed."""

    limits: Limits
    expiration_ms: int
    room: Room
    sender: Any
    outcomes: Counter[bool]


class TxnWritten(NamedTuple):
    """The next step of a transactional id, due when the record of this state is committed."""

    txn_id: str
    entry: TxnEntry | None


class Marking:
    """A prepared transaction.  `left` are the partitions that have not acknowledged its marker."""

    __slots__ = ("left", "marker", "shard", "txn_id")

    def __init__(self, shard: "TxnShard", txn_id: str, entry: TxnEntry) -> None:
        self.shard = shard
        self.txn_id = txn_id
        commit = entry.state is TxnState.PREPARE_COMMIT
        self.marker = TxnMarker(entry.producer_id, entry.epoch, commit, shard.epoch, entry.version == BUMPING)
        self.left = dict.fromkeys(entry.partitions)


class Deferred(NamedTuple):
    """A request that waits for the end of a transaction.  It is also the key of its timer."""

    txn_id: str
    ask: TxnAsk
    ticket: Ticket
    until: Instant


class TxnShard:
    """`epoch` is the coordinator epoch: the leader epoch of the partition.  See `host.HostedShard`."""

    __slots__ = (
        "context",
        "entries",
        "epoch",
        "inherited",
        "marking",
        "partition",
        "rests_until",
        "serving",
        "timers",
        "uncommitted",
        "waiting",
    )

    def __init__(self, partition: int, epoch: int, context: TxnContext) -> None:
        self.partition = partition
        self.epoch = epoch
        self.context = context
        self.serving = False
        self.entries: dict[str, TxnEntry] = {}
        self.uncommitted: dict[str, TxnEntry | None] = {}
        """The newest state of each id whose record is not committed yet."""
        self.inherited: set[str] = set()
        """The ids whose transactions an earlier coordinator began, and this one has not changed."""
        self.marking: dict[str, Marking] = {}
        self.waiting: dict[str, list[Deferred]] = {}
        self.timers = Timers()
        """One for each id: its time-out, its completion or its expiry, by its state.  One for each `Deferred`."""
        self.rests_until: Instant = 0

    # Requests ----------------------------------------------------------------------------------------------------

    def ask(self, txn_id: str, ask: TxnAsk, ticket: Ticket, until: Instant, now: Now, out: ShardOut) -> None:
        """Answer with a `TxnAnswer`.  While the last transaction is ending, the request waits; at `until` it is
        answered with CONCURRENT_TRANSACTIONS."""
        if not self.serving:
            out.reply(ticket, TxnAnswer(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS))
            return
        self._complete(txn_id, now, out)
        before = self.entries.get(txn_id)
        try:
            entry, answer = rules.decide(before, ask, now.wall, self.context.limits.producer_epoch_max)
        except Refused as refused:
            entry, answer = None, TxnAnswer(refused.code)
        if entry is not None and not self.context.room.has(_weight(txn_id, entry) - _weight(txn_id, before)):
            out.note("no memory for more transactions", level="warning", bound=self.context.room.bytes_max)
            entry, answer = None, TxnAnswer(ErrorCode.POLICY_VIOLATION)

        if entry is not None:
            self._write(txn_id, entry, now, out)
        if answer is None:
            self._defer(Deferred(txn_id, ask, ticket, until), out)
        else:
            # A coordinator that was replaced must neither fence a producer nor let it write.
            out.acts.append(Reply(ticket, answer, txn_id in self.uncommitted, not answer.needs_id, True))

    def _defer(self, deferred: Deferred, out: ShardOut) -> None:
        queue = self.waiting.setdefault(deferred.txn_id, [])
        if len(queue) >= WAITING_MAX:
            out.reply(deferred.ticket, TxnAnswer(ErrorCode.CONCURRENT_TRANSACTIONS))
            return
        queue.append(deferred)
        self.timers.set(deferred, deferred.until)

    def shown(self, txn_id: str) -> TxnEntry | None:
        """The state for an operator: a prepared transaction has only the partitions that lack its marker."""
        entry, marking = self.entries.get(txn_id), self.marking.get(txn_id)
        if entry is None or marking is None:
            return entry
        return entry._replace(partitions=tuple(marking.left)) if marking.left else rules.completed(entry, entry.updated)

    @staticmethod
    def failed(body: Any, code: ErrorCode) -> TxnAnswer:
        """What replaces any answer whose records were not committed."""
        return TxnAnswer(coordinator_error(code))

    # The end of a transaction ------------------------------------------------------------------------------------

    def committed(self, steps: list[TxnWritten | None], now: Now, out: ShardOut) -> None:
        """Records are committed: the markers of prepared transactions are sent.  None stands for the loaded log."""
        prepared: list[str] = []
        for step in steps:
            if step is None:
                self._open(now, out)
            elif self.uncommitted.get(step.txn_id, step) is step.entry:
                del self.uncommitted[step.txn_id]
                if step.entry is not None and step.entry.state in PREPARED:
                    prepared.append(step.txn_id)
                    self.context.outcomes[step.entry.state is TxnState.PREPARE_COMMIT] += 1
        if prepared:
            begun = {txn_id: Marking(self, txn_id, self.entries[txn_id]) for txn_id in prepared}
            self.marking |= begun
            out.facts.append(Returned(self.context.sender, list(begun.values())))

    def marked(self, marking: Marking, now: Now, out: ShardOut) -> None:
        """Every partition has acknowledged the marker: the requests that waited are decided, in order."""
        txn_id = marking.txn_id
        if self.marking.get(txn_id) is marking:
            self.timers.set(txn_id, now.mono + COMPLETE_MS * MS)
        for deferred in self.waiting.pop(txn_id, ()):
            self.timers.cancel(deferred)
            self.ask(*deferred, now, out)

    def _complete(self, txn_id: str, now: Now, out: ShardOut) -> None:
        marking = self.marking.get(txn_id)
        if marking is not None and not marking.left:
            del self.marking[txn_id]
            self._write(txn_id, rules.completed(self.entries[txn_id], now.wall), now, out)

    # Time --------------------------------------------------------------------------------------------------------

    @property
    def deadline(self) -> Instant | None:
        """When `wake` must be called next; None for never."""
        first = self.timers.first
        return None if first is None else max(first, self.rests_until)

    def wake(self, now: Now, out: ShardOut) -> None:
        """Process the timers that are due.  If there are many, requests are served in between."""
        self.rests_until = now.mono + MS
        for _ in range(TIMERS_PER_STEP):
            due = self.timers.pop_due(now.mono)
            if isinstance(due, str):
                self._due(due, now, out)
            elif isinstance(due, Deferred):
                self.waiting[due.txn_id].remove(due)
                if not self.waiting[due.txn_id]:
                    del self.waiting[due.txn_id]
                out.reply(due.ticket, TxnAnswer(ErrorCode.CONCURRENT_TRANSACTIONS))
            else:
                return

    def _due(self, txn_id: str, now: Now, out: ShardOut) -> None:
        entry = self.entries[txn_id]
        if txn_id in self.marking:
            self._complete(txn_id, now, out)
        elif entry.state in PREPARED:
            self._write(txn_id, entry._replace(updated=now.wall), now, out)  # The log refused it in `_open`.
        elif entry.state is TxnState.ONGOING:
            out.note("transaction timed out", level="warning", id=txn_id[:300], timeout_ms=entry.timeout_ms)
            self._write(txn_id, rules.fenced(entry, entry.epoch, now.wall), now, out)
        else:
            out.note("transactional id expired", id=txn_id[:300])
            self._write(txn_id, None, now, out)

    def _arm(self, txn_id: str, entry: TxnEntry | None, now: Now) -> None:
        if entry is None or entry.state in PREPARED:
            self.timers.cancel(txn_id)
            return
        ongoing = entry.state is TxnState.ONGOING
        since, span = (entry.started, entry.timeout_ms) if ongoing else (entry.updated, self.context.expiration_ms)
        # The clock of the node that wrote the record may be ahead of this one.
        self.timers.set(txn_id, now.mono + max(0, min(span, since + span - now.wall)) * MS)

    # Records -----------------------------------------------------------------------------------------------------

    def _write(self, txn_id: str, entry: TxnEntry | None, now: Now, out: ShardOut) -> None:
        before = self.entries.get(txn_id)
        written: tuple[Record, ...] = (entry_record(txn_id, entry),)
        undo: tuple[tuple[Any, Any], ...] = ((txn_id, (before, txn_id in self.uncommitted)),)
        last = out.acts[-1] if out.acts else None
        if isinstance(last, ShardAppend) and len(last.records) < BATCH_RECORDS_MAX:
            written, undo = last.records + written, last.undo + undo
            out.acts.pop()

        self._put(txn_id, entry)
        self.uncommitted[txn_id] = entry
        self.inherited.discard(txn_id)
        if before is None or entry is None or not before.state is entry.state is TxnState.ONGOING:
            self._arm(txn_id, entry, now)

        out.append(written, now.wall, (), undo)
        out.steps.append(TxnWritten(txn_id, entry))

    def _put(self, txn_id: str, entry: TxnEntry | None) -> None:
        self.context.room.take(_weight(txn_id, entry) - _weight(txn_id, self.entries.get(txn_id)))
        if entry is None:
            self.entries.pop(txn_id, None)
        else:
            self.entries[txn_id] = entry

    def refused(self, appended: ShardAppend, code: ErrorCode, now: Now, out: ShardOut) -> None:
        """The log refused a batch: its ids have their earlier states again (KAFKA-5351)."""
        out.note("records refused", partition=self.partition, code=code.name, records=len(appended.records))
        self.rests_until = now.mono + RETRY_MS * MS
        for txn_id, (entry, uncommitted) in reversed(appended.undo):
            undone = self.entries.get(txn_id)
            self._put(txn_id, entry)
            self._arm(txn_id, entry, now)
            if uncommitted:
                self.uncommitted[txn_id] = entry
            else:
                del self.uncommitted[txn_id]
            if entry is not None and entry.state in PREPARED:
                self.timers.set(txn_id, now.mono)
                if undone is not None and undone.state not in PREPARED:
                    self.marking[txn_id] = Marking(self, txn_id, entry._replace(partitions=()))

    def replayed(self, batch: memoryview, header: Header, first: Offset) -> None:
        """Take one batch of the log.  Raises `Refused(CORRUPT_MESSAGE)`."""
        for one in records(batch):
            if one.offset >= first:
                self._put(read_key(one.key or b""), None if one.value is None else read_entry(one.value))

    def loaded(self, now: Now, out: ShardOut) -> None:
        """The log is replayed.  The shard serves when all of it is committed."""
        out.steps.append(None)

    def _open(self, now: Now, out: ShardOut) -> None:
        """Begin to serve.  A prepared transaction is written again before its markers are sent: until a record of this
        epoch is committed, a replica that holds its completion could take over and let the next one begin."""
        self.serving = True
        for txn_id, entry in self.entries.items():
            self._arm(txn_id, entry, now)
            if entry.state is TxnState.ONGOING:
                self.inherited.add(txn_id)
            elif entry.state in PREPARED:
                self._write(txn_id, entry._replace(updated=now.wall), now, out)

    def restate(self, first: bool) -> tuple[list[Record], bool]:
        """Every live record, once."""
        return [entry_record(txn_id, entry) for txn_id, entry in self.entries.items()], True

    def resign(self, now: Now, out: ShardOut) -> None:
        """Another shard takes over: waiting requests are answered with NOT_COORDINATOR, and no marker is sent again."""
        self.serving = False
        for queue in self.waiting.values():
            for deferred in queue:
                out.reply(deferred.ticket, TxnAnswer(ErrorCode.NOT_COORDINATOR))
        for txn_id in list(self.entries):
            self._put(txn_id, None)
        self.waiting.clear()
        self.marking.clear()
        self.timers = Timers()


def _weight(txn_id: str, entry: TxnEntry | None) -> int:
    return 0 if entry is None else ENTRY_OVERHEAD + 2 * len(txn_id) + PARTITION_OVERHEAD * len(entry.partitions)
