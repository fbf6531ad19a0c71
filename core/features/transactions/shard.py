"""This module is the transaction coordinator of one partition of `__transaction_state`.

`rules.py` decides each request. The shard applies the new state at once, appends its record, and rolls the state back
if the log rejects that record. When the record of a prepared transaction is committed, `marker_sender.py` sends its
markers. Requests that depend on the end of that transaction wait meanwhile. Timers abort transactions that have timed
out, and expire idle ids.

Invariant: `entries` equals a replay of the log. No response is sent from a state, and no marker is sent for it, before
its record is committed.
"""

from collections import Counter
from typing import Any, Final, NamedTuple

from odradek.core.base.client_notes import TOPICS_PER_EVENT, ClientEvent, NoteKind
from odradek.core.base.facts import LocalResponse
from odradek.core.base.notes import TRANSACTION_TIMED_OUT, TRANSACTIONAL_ID_EXPIRED
from odradek.core.base.timers import Timers
from odradek.core.controller.state.names import OFFSETS_TOPIC
from odradek.core.coordinator.error_codes import coordinator_error
from odradek.core.coordinator.memory import CoordinatorMemory, family_of
from odradek.core.coordinator.out import Budget, Record, Reply, ShardAppend, ShardOut, Ticket
from odradek.core.errors import BoundExceeded, ErrorCode, Refused
from odradek.core.features.transactions import rules
from odradek.core.features.transactions.ids import IdFamily, TxnIds, is_idle, open_weight
from odradek.core.features.transactions.rules import TxnRequest, TxnResponse
from odradek.core.features.transactions.schema import (
    PREPARED,
    TRANSACTION_VERSION_2,
    TxnEntry,
    TxnState,
    entry_record,
    read_entry,
    read_key,
)
from odradek.core.limits import Limits
from odradek.core.log.producers.producer_txns import TxnMarker
from odradek.core.records.batch import Header
from odradek.core.records.read import Record as LogRecord
from odradek.core.types import MS, Instant, Now, WallMs

COMPLETE_MS: Final = 20
"""How long the record that completes a transaction is held back, so that it can share a batch and an fsync with the
producer's next request."""

RETRY_MS: Final = 500
"""The pause after the log has rejected a record."""

WAITING_MAX: Final = 64
"""The most requests of one transactional id that may wait for its transaction to end."""

TIMER_WORK: Final = 5
"""The amount of `Budget` that handling one timer costs."""

BATCH_RECORDS_MAX: Final = 2

SLICE_IDS: Final = 500
"""The most ids that one step writes to a checkpoint, or checks for expiry."""

SLICE_CHARS: Final = 100_000
"""A slice of ids ends earlier when their names have this many characters."""

CLOCK_RETRY_MS: Final = 10_000
"""While the node's clock is in doubt, idle ids are checked again after this time."""

SWEEP_PAUSE_MS: Final = 10
"""The minimum pause between two expiry checks of a group of idle transactional ids with similar names (an `IdFamily`),
for each id in that group."""

SMALL_PARTITIONS: Final = 32
"""Transactions with at most this many partitions may proceed even when larger ones have used up the memory for
transactions."""


class IdSweep:
    """One check for expired ids in a group of idle transactional ids with similar names (an `IdFamily`). It is done in
    portions, between which requests are served."""

    __slots__ = ("left", "wait_ms")

    def __init__(self, family: IdFamily, wait_ms: int) -> None:
        self.left = list(family.packed)
        """The ids that are not checked yet."""
        self.wait_ms = wait_ms
        """The shortest time until one of the ids that were checked and kept expires."""


class TxnContext(NamedTuple):
    """The settings, memory budgets and services that all shards of a node share."""

    limits: Limits
    expiration_ms: int
    idle_budget: CoordinatorMemory
    """The memory budget of idle ids."""
    open_budget: CoordinatorMemory
    """The memory budget of open and prepared transactions."""
    sender: Any
    """The `MarkerSender`, which gets each list of new `PendingMarkers`."""
    outcomes: Counter[bool]
    """The number of transactions that were decided here, by whether they were committed."""


class TxnWritten(NamedTuple):
    """A state of a transactional id whose record was appended. It is passed to `TxnShard.committed` when that record is
    committed."""

    txn_id: str
    entry: TxnEntry | None


class PendingMarkers:
    """A prepared transaction whose markers are being written."""

    __slots__ = ("marker", "shard", "txn_id", "unacknowledged")

    def __init__(self, shard: TxnShard, txn_id: str, entry: TxnEntry) -> None:
        self.shard = shard
        self.txn_id = txn_id
        commit = entry.state is TxnState.PREPARE_COMMIT
        self.marker = TxnMarker(
            entry.producer_id, entry.epoch, commit, shard.epoch, entry.version == TRANSACTION_VERSION_2
        )
        self.unacknowledged = dict.fromkeys(entry.partitions)
        """The partitions that have not acknowledged the marker."""


class DeferredRequest(NamedTuple):
    """A request that waits for the end of a transaction.  It is also the key of its timer."""

    txn_id: str
    request: TxnRequest
    ticket: Ticket
    until: Instant


class TxnShard:
    """The transactional ids of one partition, with their timers and waiting requests (see `host.HostedShard`)."""

    __slots__ = (
        "context",
        "entries",
        "epoch",
        "inherited",
        "partition",
        "paused_until",
        "pending_markers_by_id",
        "serving",
        "sweeps",
        "timers",
        "to_restate",
        "uncommitted",
        "waiting",
    )

    def __init__(self, partition: int, epoch: int, context: TxnContext) -> None:
        self.partition = partition
        self.epoch = epoch
        """The coordinator epoch, which is the leader epoch of the partition."""
        self.context = context
        self.serving = False
        self.entries = TxnIds(context.idle_budget, context.open_budget)
        self.uncommitted: dict[str, list[TxnWritten]] = {}
        """For each id with records that are not committed yet: its committed state, and then those records."""
        self.inherited: set[str] = set()
        """The transactional ids whose open transaction was begun under an earlier coordinator, and has not been changed
        by this one."""
        self.pending_markers_by_id: dict[str, PendingMarkers] = {}
        """The prepared transactions whose markers were sent and whose completion is not written yet, by id."""
        self.waiting: dict[str, list[DeferredRequest]] = {}
        """By id, the requests that wait for its transaction to end."""
        self.timers = Timers()
        """The timers of the shard, which have three kinds of key.

        An id in a transaction is the key of its timeout or its completion. The number of a family of idle ids is the
        key of its check for expiry. A `DeferredRequest` is the key of its own deadline.
        """
        self.sweeps: dict[int, IdSweep] = {}
        """The checks for expiry that are in progress, by the number of their family."""
        self.to_restate: list[str] = []
        """The transactional ids whose state is still to be written again at the end of the log, so that older records
        can be deleted. The next id to write is the last in the list."""
        self.paused_until: Instant = 0
        """No timer is processed before this time."""

    # Requests ----------------------------------------------------------------------------------------------------

    def handle_request(
        self, txn_id: str, request: TxnRequest, ticket: Ticket, until: Instant, now: Now, out: ShardOut
    ) -> None:
        """Handle a request, and respond with a `TxnResponse`.

        While the previous transaction is ending, the request waits. At `until` it fails with CONCURRENT_TRANSACTIONS.
        """
        if not self.serving:
            out.reply(ticket, TxnResponse(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS))
            return
        self._complete(txn_id, now, out)
        before = self.entries.get(txn_id)
        try:
            entry, response = rules.decide(before, request, now.wall, self.context.limits.producer_epoch_max)
        except Refused as refused:
            entry, response = None, TxnResponse(refused.code)
        if entry is not None and not self._fits_budget(txn_id, before, entry):
            out.note("no memory for more open transactions", level="warning", id=txn_id[:300])
            bound = f"The open transactions of a broker may take {self.context.limits.txn_open_bytes_total} bytes."
            exceeded = BoundExceeded(ErrorCode.CONCURRENT_TRANSACTIONS, bound, "limits.open.transactions.bytes")
            out.refusal = (ticket, exceeded)
            entry, response = None, TxnResponse(ErrorCode.CONCURRENT_TRANSACTIONS)

        if entry is not None:
            self._write(txn_id, entry, now, out)
        if response is None:
            self._defer(DeferredRequest(txn_id, request, ticket, until), out)
        else:
            # A coordinator that was replaced must neither fence a producer nor let it write.
            after_commit = txn_id in self.uncommitted
            out.actions.append(
                Reply(
                    ticket,
                    response,
                    after_commit,
                    confirm_leadership=not response.needs_id,
                    fails_with_earlier_append=True,
                )
            )

    def _fits_budget(self, txn_id: str, before: TxnEntry | None, entry: TxnEntry) -> bool:
        """Return whether the memory budget of open transactions allows this change.

        While that budget is used up, new ids and large transactions must retry until some transactions have ended or
        timed out. Small transactions of known ids have a reserve of the same size for themselves.
        """
        budget = self.context.open_budget
        if before is None:
            return budget.used <= budget.bytes_max
        added_bytes = open_weight(txn_id, entry) - open_weight(txn_id, before)
        reserve = budget.bytes_max if len(entry.partitions) <= SMALL_PARTITIONS else 0
        return entry.state is not TxnState.ONGOING or budget.used + added_bytes <= budget.bytes_max + reserve

    def _defer(self, deferred: DeferredRequest, out: ShardOut) -> None:
        queue = self.waiting.setdefault(deferred.txn_id, [])
        if len(queue) >= WAITING_MAX:
            out.reply(deferred.ticket, TxnResponse(ErrorCode.CONCURRENT_TRANSACTIONS))
            return
        queue.append(deferred)
        self.timers.set(deferred, deferred.until)

    def shown(self, txn_id: str, committed: bool = False) -> TxnEntry | None:
        """Return an id's state for an operator: a prepared transaction has only the partitions that lack its marker.

        With `committed`, return the state of the last committed record.
        """
        if committed and txn_id in self.uncommitted:
            (_, entry), (_, after) = self.uncommitted[txn_id][:2]
            completes = entry is not None and entry.state in PREPARED and after is not None and is_idle(after)
            return after if completes else entry  # A completion is written when all markers are committed.
        entry, pending = self.entries.get(txn_id), self.pending_markers_by_id.get(txn_id)
        if entry is None or pending is None:
            return entry
        return (
            entry._replace(partitions=tuple(pending.unacknowledged))
            if pending.unacknowledged
            else rules.completed(entry, entry.updated)
        )

    @staticmethod
    def failed(body: object, code: ErrorCode) -> TxnResponse:
        """Return the error that replaces any response whose records were not committed."""
        return TxnResponse(coordinator_error(code))

    # The end of a transaction ------------------------------------------------------------------------------------

    def committed(self, continuations: list[TxnWritten | None], now: Now, out: ShardOut) -> None:
        """Handle records of `__transaction_state` that are now committed: send the markers of the transactions that
        they prepare. An entry None means that all records replayed at the load are committed, so that requests can be
        served."""
        prepared: list[str] = []
        for step in continuations:
            if step is None:
                self._open(now, out)
            elif self._settle(step) and step.entry is not None and step.entry.state in PREPARED:
                prepared.append(step.txn_id)
                self.context.outcomes[step.entry.state is TxnState.PREPARE_COMMIT] += 1
        if prepared:
            all_pending = {txn_id: PendingMarkers(self, txn_id, self.entries[txn_id]) for txn_id in prepared}
            self.pending_markers_by_id |= all_pending
            out.facts.append(LocalResponse(self.context.sender, list(all_pending.values())))

    def _settle(self, step: TxnWritten) -> bool:
        """Note that the record `step` is committed, and return whether it is the newest record of its transactional id.

        A record that the log has rejected is also passed here, and is ignored.
        """
        states = self.uncommitted.get(step.txn_id)
        if states is None or states[1] is not step:
            return False
        del states[0]
        if len(states) == 1:
            del self.uncommitted[step.txn_id]
        return len(states) == 1

    def markers_acknowledged(self, pending: PendingMarkers, now: Now, out: ShardOut) -> None:
        """Decide the waiting requests in order, now that every partition has acknowledged the marker."""
        txn_id = pending.txn_id
        if self.pending_markers_by_id.get(txn_id) is pending:
            self.timers.set(txn_id, now.mono + COMPLETE_MS * MS)
        for deferred in self.waiting.pop(txn_id, ()):
            self.timers.cancel(deferred)
            self.handle_request(*deferred, now, out)

    def _complete(self, txn_id: str, now: Now, out: ShardOut) -> None:
        pending = self.pending_markers_by_id.get(txn_id)
        if pending is not None and not pending.unacknowledged:
            del self.pending_markers_by_id[txn_id]
            self._write(txn_id, rules.completed(self.entries[txn_id], now.wall), now, out)

    # Time --------------------------------------------------------------------------------------------------------

    @property
    def deadline(self) -> Instant | None:
        """When `wake` must be called next; None for never."""
        first = self.timers.first
        return None if first is None else max(first, self.paused_until)

    def wake(self, budget: Budget, now: Now, out: ShardOut) -> None:
        """Process the timers that are due.  If there are many, requests are served in between."""
        self.paused_until = now.mono + MS
        while budget.left > 0:
            budget.spend(TIMER_WORK)
            due = self.timers.pop_due(now.mono)
            if isinstance(due, str):
                self._due(due, now, out)
            elif isinstance(due, int):
                self._sweep(due, budget, now, out)
            elif isinstance(due, DeferredRequest):
                self.waiting[due.txn_id].remove(due)
                if not self.waiting[due.txn_id]:
                    del self.waiting[due.txn_id]
                out.reply(due.ticket, TxnResponse(ErrorCode.CONCURRENT_TRANSACTIONS))
            else:
                return

    def _due(self, txn_id: str, now: Now, out: ShardOut) -> None:
        entry = self.entries[txn_id]
        if txn_id in self.pending_markers_by_id:
            self._complete(txn_id, now, out)
        elif entry.state in PREPARED:
            self._write(txn_id, entry._replace(updated=now.wall), now, out)  # The log refused it in `_open`.
        else:
            out.note(TRANSACTION_TIMED_OUT, level="warning", id=txn_id[:300], timeout_ms=entry.timeout_ms)
            out.client_events += _timeout_events(txn_id, entry)
            self._write(txn_id, rules.fenced(entry, entry.epoch, now.wall), now, out)

    def _set_timer(self, txn_id: str, entry: TxnEntry | None, now: Now) -> None:
        if entry is not None and entry.state is TxnState.ONGOING:
            # The clock of the node that wrote the record may be ahead of this one.
            left_ms = min(entry.timeout_ms, entry.started + entry.timeout_ms - now.wall)
            if not now.may_expire:
                left_ms = entry.timeout_ms
            self.timers.set(txn_id, now.mono + max(0, left_ms) * MS)
            return
        self.timers.cancel(txn_id)
        if entry is not None and is_idle(entry):
            number = family_of(txn_id)
            if number not in self.timers:
                self.timers.set(number, now.mono + max(0, self._left_ms(entry.updated, now)) * MS)

    # Idle ids ----------------------------------------------------------------------------------------------------

    def _left_ms(self, updated: WallMs, now: Now) -> int:
        span = self.context.expiration_ms
        if not now.may_expire:
            return min(span, CLOCK_RETRY_MS)
        return min(span, updated + span - now.wall)

    def _sweep(self, number: int, budget: Budget, now: Now, out: ShardOut) -> None:
        """Check the next slice of the idle transactional ids in the `IdFamily` `number`, and remove those that have
        expired."""
        family = self.entries.families.get(number)
        if family is None:
            self.sweeps.pop(number, None)
            return

        sweep = self.sweeps.pop(number, None) or IdSweep(family, self.context.expiration_ms)
        expired = []
        for txn_id in next_slice(sweep.left):
            budget.spend(1, len(txn_id))
            updated = family.updated(txn_id)
            if updated is None:
                continue
            if (left_ms := self._left_ms(updated, now)) > 0:
                sweep.wait_ms = min(sweep.wait_ms, left_ms)
            else:
                expired.append(txn_id)
        if expired:
            out.note(TRANSACTIONAL_ID_EXPIRED, id=expired[0][:300], count=len(expired))
            self.forget(expired, now, out)

        if sweep.left:
            self.sweeps[number] = sweep
            self.timers.set(number, now.mono + MS)
        elif family.packed:
            self.timers.set(number, now.mono + max(sweep.wait_ms, SWEEP_PAUSE_MS * len(family.packed)) * MS)

    def forget(self, idle: list[str], now: Now, out: ShardOut) -> None:
        """Remove idle transactional ids, and append their tombstones as one batch."""
        for txn_id in idle:
            self._change(txn_id, self.entries[txn_id], None, out)

        records = tuple([entry_record(txn_id, None) for txn_id in idle])
        out.append(records, now.wall, (), tuple([(txn_id, None) for txn_id in idle]))

    # Records -----------------------------------------------------------------------------------------------------

    def _write(self, txn_id: str, entry: TxnEntry, now: Now, out: ShardOut) -> None:
        before = self.entries.get(txn_id)
        written: tuple[Record, ...] = (entry_record(txn_id, entry),)
        undo: tuple[tuple[Any, Any], ...] = ((txn_id, None),)
        last = out.actions[-1] if out.actions else None
        if isinstance(last, ShardAppend) and len(last.records) < BATCH_RECORDS_MAX:
            written, undo = last.records + written, last.undo + undo
            out.actions.pop()

        self._change(txn_id, before, entry, out)
        self.inherited.discard(txn_id)
        if before is None or not before.state is entry.state is TxnState.ONGOING:
            self._set_timer(txn_id, entry, now)

        out.append(written, now.wall, (), undo)

    def _change(self, txn_id: str, before: TxnEntry | None, entry: TxnEntry | None, out: ShardOut) -> None:
        step = TxnWritten(txn_id, entry)
        self.entries.put(txn_id, entry)
        self.uncommitted.setdefault(txn_id, [TxnWritten(txn_id, before)]).append(step)
        out.continuations.append(step)

    def refused(self, appended: ShardAppend, code: ErrorCode, now: Now, out: ShardOut) -> None:
        """Roll the ids of a batch that the log has rejected back to their earlier states (KAFKA-5351)."""
        out.note("records refused", partition=self.partition, code=code.name, records=len(appended.records))
        self.paused_until = now.mono + RETRY_MS * MS
        for txn_id, _ in reversed(appended.undo):
            states = self.uncommitted[txn_id]
            undone, entry = states.pop().entry, states[-1].entry
            if len(states) == 1:
                del self.uncommitted[txn_id]
            self.entries.put(txn_id, entry)
            self._set_timer(txn_id, entry, now)
            if entry is not None and undone is None:
                self.timers.set(family_of(txn_id), now.mono)
            if entry is not None and entry.state in PREPARED:
                self.timers.set(txn_id, now.mono)
                if undone is not None and undone.state not in PREPARED:
                    self.pending_markers_by_id[txn_id] = PendingMarkers(self, txn_id, entry._replace(partitions=()))

    def replayed(self, header: Header, records: list[LogRecord]) -> None:
        """Apply records of the log while the shard loads. Raises `Refused(CORRUPT_MESSAGE)`."""
        for record in records:
            self.entries.put(read_key(record.key or b""), None if record.value is None else read_entry(record.value))

    def loaded(self, budget: Budget, now: Now, out: ShardOut) -> bool:
        """Finish the load. The shard begins to serve only when the whole replayed log is committed."""
        budget.spend(len(self.entries.active))
        out.continuations.append(None)
        return True

    def _open(self, now: Now, out: ShardOut) -> None:
        """Start serving requests. The record of each prepared transaction is written again before its markers are sent.
        Until a record of this leader epoch is committed, a replica that holds the transaction's completion could become
        the coordinator and let the next transaction begin."""
        self.serving = True
        for number in self.entries.families:
            self.timers.set(number, now.mono)
        for txn_id, entry in list(self.entries.active.items()):
            self._set_timer(txn_id, entry, now)
            if entry.state is TxnState.ONGOING:
                self.inherited.add(txn_id)
            else:
                self._write(txn_id, entry._replace(updated=now.wall), now, out)

    def restate(self, first: bool, budget: Budget) -> tuple[list[Record], bool]:
        """Return the next records that repeat the current states of the transactional ids, so that older records can be
        deleted, and whether they are the last. `first` begins a new pass over all ids.

        An id that changes meanwhile has its record in the log anyway.
        """
        if first:
            self.to_restate = list(self.entries)[::-1]
        entries = [(txn_id, self.entries.get(txn_id)) for txn_id in next_slice(self.to_restate)]
        live = [entry_record(txn_id, entry) for txn_id, entry in entries if entry is not None]
        budget.spend(2 * len(entries), sum([len(key) + len(value or b"") for key, value in live]))
        return live, not self.to_restate

    def resign(self, now: Now, out: ShardOut) -> list[dict[Any, Any]]:
        """Stop serving: waiting requests fail with NOT_COORDINATOR, and no marker is sent again."""
        self.serving = False
        for queue in self.waiting.values():
            for deferred in queue:
                out.reply(deferred.ticket, TxnResponse(ErrorCode.NOT_COORDINATOR))
        tables = [family.packed for family in self.entries.families.values()]
        self.entries.clear()
        self.waiting.clear()
        self.pending_markers_by_id.clear()
        self.sweeps.clear()
        self.to_restate = []
        self.timers = Timers()
        return tables


def next_slice(names: list[str]) -> list[str]:
    """Remove and return as many transactional ids from the end of `names` as one step may process."""
    taken: list[str] = []
    chars = 0
    while names and len(taken) < SLICE_IDS and chars < SLICE_CHARS:
        taken.append(names.pop())
        chars += len(taken[-1])
    return taken


def _timeout_events(txn_id: str, entry: TxnEntry) -> list[ClientEvent]:
    """Return what the node notes about a transaction that has timed out: one event for each of its first topics."""
    topics = list(dict.fromkeys([topic for topic, _ in entry.partitions if topic != OFFSETS_TOPIC]))
    numbers = {"timeout_ms": entry.timeout_ms, "producer_id": entry.producer_id}
    return [
        ClientEvent(NoteKind.TRANSACTION_TIMED_OUT, topic=topic, transactional_id=txn_id, numbers=numbers)
        for topic in topics[:TOPICS_PER_EVENT] or [""]
    ]
