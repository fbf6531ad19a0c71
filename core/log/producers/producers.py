"""This module tracks the idempotent and transactional producers of one partition, so that retries are recognised.

For each producer id it keeps the epoch, the last five batches and the open transaction. The state changes when a batch
is appended, before the write is complete. An append can still fail or be truncated, so the previous states are kept in
an undo list.

Invariant: the state equals that of replaying the log from its start, except for producers that were forgotten. `undo`
restores exactly the state before an append that was undone, but no producer that was forgotten since.
"""

from bisect import bisect_left
from operator import itemgetter
from typing import Final, NamedTuple

from odradek.core.errors import ErrorCode, Refused
from odradek.core.log.producers.producer_budget import ProducerBudget
from odradek.core.log.producers.producer_table import (
    BATCHES_KEPT,
    MAY_SKIP,
    BatchMetadata,
    Producer,
    ProducerTable,
    unpacked,
)
from odradek.core.log.producers.producer_txns import ALL_PRODUCERS, PartitionTxns, TxnMarker, read_marker
from odradek.core.records.batch import CONTROL_BIT, SEQUENCES, TRANSACTIONAL_BIT, Header
from odradek.core.types import NO_EPOCH, NO_OFFSET, Buffer, Offset, WallMs, made

__all__ = ["BATCHES_KEPT", "MAY_SKIP", "BatchMetadata", "Producer", "Producers"]


class Duplicate(NamedTuple):
    """The offsets and timestamp of a batch that was appended earlier. A retry of that batch gets them in its response,
    and changes nothing."""

    first: Offset
    last: Offset
    timestamp: WallMs


class UnappendedBatch(NamedTuple):
    """A record, for the simulator's checker, of a producer's batch that was not appended: it was a retry (`duplicate`
    is set), or was rejected. These are the actions Recognise and Refuse of `specs/IdempotentProducer.tla`."""

    header: Header
    duplicate: Duplicate | None


_Undo = tuple[Offset, int, Producer | bytes | None]
"""The base offset of a batch, the id of its producer, and the state of that producer before the batch, which may be
packed. This is a plain tuple because every batch makes one."""

_BASE_OFFSET: Final = itemgetter(0)
_UNKNOWN: Final = Producer(NO_EPOCH, (), -1)
_PARTIAL: Final = b"P"
"""The byte that ends the extra data of a producer snapshot if producers of uploaded records may be missing from it
(`Producers.partial`). The encoded transactions before it have an even size, so an odd size shows that the byte is
present."""


def check(header: Header, producer: Producer | None) -> Duplicate | None:
    """Check a client's batch against its producer's state, as Kafka's `ProducerAppendInfo.checkSequence` does
    (KIP-360).

    Refuses with INVALID_PRODUCER_EPOCH for an older epoch, and with OUT_OF_ORDER_SEQUENCE_NUMBER for a skipped sequence
    number, or for a newer epoch that does not begin at 0.  A producer without state may begin with any sequence: its
    records may have been deleted.  A plain batch inside an open transaction is refused with INVALID_TXN_STATE.

    Unlike in Kafka, a transactional batch is a retry only of a batch of the open transaction.  After an abort,
    librdkafka gives the sequence number of a batch that got no response to a new batch, which would be acknowledged and
    not stored.  Storing it is no option either, because it looks like a delayed copy of the aborted batch.  So it is
    refused with TRANSACTION_ABORTABLE.
    """
    if producer is None:
        return None
    epoch, first = header.producer_epoch, header.base_sequence
    known_epoch, batches, _, _, txn_first = producer
    if epoch < known_epoch:
        raise Refused(
            ErrorCode.INVALID_PRODUCER_EPOCH, f"producer epoch {epoch} is older than the current one, {known_epoch}"
        )
    if header.attributes & TRANSACTIONAL_BIT:
        if first < 0:
            return None  # The offsets of a group, which its coordinator writes without a sequence.
    elif txn_first != NO_OFFSET:
        raise Refused(ErrorCode.INVALID_TXN_STATE, "the producer has an open transaction, and the batch is not in it")
    if epoch > known_epoch:
        if first != 0 and known_epoch != NO_EPOCH:
            raise Refused(
                ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, f"new epoch {epoch} begins at sequence {first}, not 0"
            )
        return None
    expected = (batches[-1][1] + 1) % SEQUENCES if batches else 0
    if first == expected:
        return None
    last = (first + header.last_offset_delta) % SEQUENCES
    for seen in batches:
        if seen.first_sequence != first:
            continue
        if header.is_transactional and (txn_first == NO_OFFSET or seen.last_offset < txn_first):
            raise Refused(
                ErrorCode.TRANSACTION_ABORTABLE,
                f"sequence {first} was used by a transaction that has ended; abort, and repeat the transaction",
            )
        if seen.last_sequence == last:
            return Duplicate(seen.last_offset - seen.offset_delta, seen.last_offset, seen.timestamp)
    if MAY_SKIP in batches and (first - expected) % SEQUENCES < SEQUENCES // 2:
        return None
    raise Refused(ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, f"sequence {first}, expected {expected}")


def is_retry(header: Header, producer: Producer | None) -> bool:
    """Return whether `check` takes a batch for one that the log has already."""
    try:
        return check(header, producer) is not None
    except Refused:
        return False


def after(header: Header, last_offset: Offset, producer: Producer | None) -> Producer:
    """The producer's state after a data batch that ends at `last_offset`.  The base offset in the header is not
    used."""
    _, _, _, _, _, attributes, delta, _, timestamp, _, epoch, first, _ = header
    known_epoch, batches, _, coordinator_epoch, txn_first = producer if producer is not None else _UNKNOWN
    seen = made(BatchMetadata, (first, (first + delta) % SEQUENCES, last_offset, delta, timestamp))
    kept = batches[1 - BATCHES_KEPT :] if known_epoch == epoch else ()
    if len(batches) < BATCHES_KEPT and MAY_SKIP in kept:
        kept = kept[1:]
    if attributes & TRANSACTIONAL_BIT:
        if txn_first == NO_OFFSET:
            txn_first = last_offset - delta
        if first < 0:
            return Producer(epoch, (), timestamp, coordinator_epoch, txn_first)
    return made(Producer, (epoch, kept + (seen,), timestamp, coordinator_epoch, txn_first))  # noqa: RUF005 (faster)


def check_marker(marker: TxnMarker, producer: Producer | None) -> None:
    """Validate a transaction marker against its producer's state. Raises `Refused` with INVALID_PRODUCER_EPOCH for a
    marker of an earlier transaction, and with TRANSACTION_COORDINATOR_FENCED for a marker from an earlier coordinator.
    A repeated marker is accepted as long as it does not end another transaction (KAFKA-19999)."""
    if producer is None:
        return
    of_earlier = marker.bumped and marker.epoch == producer.epoch and producer.txn_first != NO_OFFSET
    if marker.epoch < producer.epoch or of_earlier:
        raise Refused(ErrorCode.INVALID_PRODUCER_EPOCH)
    if marker.coordinator_epoch < producer.coordinator_epoch:
        raise Refused(ErrorCode.TRANSACTION_COORDINATOR_FENCED)


def after_control(header: Header, producer: Producer | None) -> Producer:
    """Return the producer's state after the transaction marker with this header. The transaction ends, and a newer
    epoch clears the remembered batches."""
    before = producer if producer is not None else _UNKNOWN
    batches = before.batches if before.epoch >= header.producer_epoch else ()
    epoch = max(before.epoch, header.producer_epoch)
    return Producer(epoch, batches, header.max_timestamp, before.coordinator_epoch, NO_OFFSET)


class Producers:
    """This class holds the state of all producers of one partition. A producer is forgotten when it expires, or when
    the directory's `budget` requires it. Without a budget, producers are not counted."""

    __slots__ = ("_undo", "budget", "floor", "partial", "table", "txns", "unappended", "undo_limit")

    def __init__(self, undo_limit: int, budget: ProducerBudget | None = None) -> None:
        self.table = ProducerTable()
        self.txns = PartitionTxns()
        self.budget = budget
        self.undo_limit = undo_limit
        self.partial = False
        """Whether the state may lack producers whose last batches are only in the object store. `adopt` adds them."""
        self.floor: Offset = 0
        """The lowest log end offset to which `undo` can roll the state back."""
        self._undo: list[_Undo] = []
        self.unappended: list[UnappendedBatch] | None = None
        """A list that collects each batch that was rejected or was a duplicate, or None. The simulator sets the list
        and empties it."""

    def record_unappended(self, header: Header, duplicate: Duplicate | None) -> None:
        """Record that a client's batch was rejected or was a duplicate, if the simulator collects such batches."""
        if self.unappended is not None:
            self.unappended.append(UnappendedBatch(header, duplicate))

    def __len__(self) -> int:
        return len(self.table)

    @property
    def by_id(self) -> dict[int, Producer]:
        """A new dict of all producers, the least recently used first."""
        return dict(self.table)

    @by_id.setter
    def by_id(self, known: dict[int, Producer]) -> None:
        self.table = ProducerTable()
        for producer_id, state in known.items():
            self.table.put(producer_id, state)
        self._find_open()

    def _find_open(self) -> None:
        began = sorted([(state.txn_first, producer_id) for producer_id, state in self.table.in_transactions().items()])
        self.txns.open = {producer_id: first for first, producer_id in began}

    def get(self, producer_id: int) -> Producer | None:
        return self.table.find(producer_id)

    def load(self, table: ProducerTable, floor: Offset) -> None:
        """Replace the state with `table`, a decoded snapshot that was taken at the log end offset `floor`."""
        self.table = table
        self.partial = len(table.appendix) % 2 == 1
        self.txns.restore(table.appendix[:-1] if self.partial else table.appendix)
        table.appendix = b""
        self._find_open()
        self.clear_undo(floor)
        if self.budget is not None:
            self.budget.added += len(table)

    def snapshot(self, end: Offset) -> bytes:
        """Encode the state at log end `end`, which `undo` must be able to reach. The result is empty if there is no
        state to store."""
        ended = self.txns.encode(end) + (_PARTIAL if self.partial else b"")
        return self.at(end).encode(end, ended) if ended or len(self.table) else b""

    def put(self, producer_id: int, state: Producer, end_before: Offset, written: Offset, committed: Offset) -> None:
        """Store the newest state of a producer, and remember its previous state for `undo`. `end_before` is the log's
        end before the producer's batch. `written` and `committed` are the log's offsets of these names."""
        table = self.table
        self._undo.append((end_before, producer_id, table.find(producer_id)))
        if table.put(producer_id, state) and self.budget is not None:
            self.budget.added += 1
        if state.txn_first != NO_OFFSET:
            self.txns.open[producer_id] = state.txn_first
        self._shorten_undo(written, committed)

    def extend(self, header: Header, base_offset: Offset, written: Offset, committed: Offset) -> bool:
        """Do the work of `check`, `after` and `put` for the usual batch, which continues its producer's sequence
        outside of a transaction. For any other batch, return False and change nothing."""
        before = self.table.extend(header, base_offset)
        if before is None:
            return False
        undo = self._undo
        undo.append((base_offset, header.producer_id, before))
        if undo[0][0] < committed or len(undo) > self.undo_limit:
            self._shorten_undo(written, committed)
        return True

    def _shorten_undo(self, written: Offset, committed: Offset) -> None:
        """Forget the oldest previous states, so that at most `undo_limit` are left.

        States from the offset `written` on are kept whatever their number: their appends may still fail, and are
        bounded by their bytes. States below the offset `committed` are not kept: they would take much memory in each
        busy partition, for truncations that do not happen.
        """
        undo = self._undo
        count = bisect_left(undo, committed if committed < written else written, key=_BASE_OFFSET)
        while len(undo) - count > self.undo_limit and undo[count][0] < written:
            count += 1
        if count:
            self.floor = undo[count - 1][0] + 1
            del undo[:count]

    def replay(self, header: Header, written: Offset | None = None, committed: Offset = 0, batch: Buffer = b"") -> None:
        """Apply a batch from the log to the producer state without validating it, as recovery and followers do.

        `written` is the offset up to which the log is written, or None for a batch that is already in the files.
        `batch` holds bytes that begin with the batch; they are read only if it is a transaction marker.
        """
        written = header.base_offset if written is None else written
        if self.extend(header, header.base_offset, written, committed):
            return
        producer_id = header.producer_id
        before = self.table.find(producer_id)
        if header.attributes & CONTROL_BIT:
            if producer_id == ALL_PRODUCERS:
                self.by_id, self.partial = self.table.in_transactions(), False
                return
            state = after_control(header, before)
            outcome = read_marker(batch)
            if outcome is not None:
                state = state._replace(coordinator_epoch=outcome.coordinator_epoch)
            if producer_id in self.txns.open:
                self.txns.end(producer_id, header.base_offset, outcome is not None and not outcome.commit, committed)
        else:
            if before is not None and before.epoch > header.producer_epoch:
                return
            state = after(header, header.base_offset + header.last_offset_delta, before)
        self.put(producer_id, state, header.base_offset, written, committed)

    def adopt(self, producer_id: int, uploaded: Producer) -> None:
        """Merge in a producer's state from the snapshot that was uploaded with the last segment in tiered storage. A
        transaction that is open in that snapshot has ended since."""
        uploaded, known = uploaded._replace(txn_first=NO_OFFSET), self.table.find(producer_id)
        if self.table.put(producer_id, _continued(uploaded, known)) and self.budget is not None:
            self.budget.added += 1
        for at, (base_offset, owner, before) in enumerate(self._undo if known is not None else ()):
            if owner == producer_id:
                self._undo[at] = (base_offset, owner, _continued(uploaded, _as_object(before)))

    def undo(self, to: Offset) -> bool:
        """Roll the state back to the log end offset `to`. If `to` is below `floor`, returns False and changes nothing,
        and the caller must replay the log instead."""
        if to < self.floor:
            return False
        _restore(self.table, self._changed_since(to))
        while self._undo and self._undo[-1][0] >= to:
            self._undo.pop()
        self.txns.cut_end(to)
        self._find_open()
        return True

    def at(self, end: Offset) -> ProducerTable:
        """Return the producer table as it was at the log end offset `end`, which must not be below `floor`. The caller
        must neither modify nor keep it."""
        assert end >= self.floor, (end, self.floor)
        changed = self._changed_since(end)
        if not changed:
            return self.table
        then = self.table.copy()
        _restore(then, changed)
        return then

    def _changed_since(self, end: Offset) -> dict[int, Producer | None]:
        """Return, for each producer that has changed since the log end offset `end`, its state at that offset.
        Producers that have since been forgotten are omitted, unless they had an open transaction at `end`."""
        earlier_states: dict[int, Producer | None] = {}
        for end_before, producer_id, stored in reversed(self._undo):
            if end_before < end:
                break
            before = _as_object(stored)
            if (
                producer_id in earlier_states
                or producer_id in self.table
                or (before or _UNKNOWN).txn_first != NO_OFFSET
            ):
                earlier_states[producer_id] = before
        return earlier_states

    def expire(self, before: WallMs) -> int:
        """Remove the producers whose last record is older than `before` and that have no open transaction, and return
        their number."""
        return self._forget(self.table.older_than(before))

    def forget_oldest(self, count: int) -> int:
        """Forget up to `count` of the least recently used producers. Returns how many were forgotten."""
        return self._forget(self.table.oldest(count))

    def _forget(self, gone: list[int]) -> int:
        for producer_id in gone:
            self.table.drop(producer_id)
        return len(gone)

    def cut_start(self, start: Offset) -> None:
        """Handle an advance of the log start offset to `start`. The producers' states are kept, so that a retry is
        still recognised (KAFKA-7190, KIP-360)."""
        for producer_id, state in self.table.in_transactions().items():
            if state.txn_first < start:
                self.table.put(producer_id, state._replace(txn_first=start))
        self._find_open()
        self.txns.forget_aborted(start)

    def clear(self, floor: Offset) -> None:
        self.txns = PartitionTxns()
        self.by_id = {}
        self._undo.clear()
        self.floor = floor

    def clear_undo(self, floor: Offset) -> None:
        """Discard the undo history, and record that the current state belongs to the log end offset `floor`. `undo`
        cannot go below it."""
        self._undo.clear()
        self.floor = floor


def _as_object(state: Producer | bytes | None) -> Producer | None:
    return unpacked(state) if isinstance(state, bytes) else state


def _continued(earlier: Producer, later: Producer | None) -> Producer:
    """Merge two states of one producer. Returns `later`, which was built from the end of the log only, extended with
    the older batches of `earlier` if their epochs match."""
    if later is None or later.epoch != earlier.epoch:
        return later or earlier
    older = [
        batch for batch in earlier.batches if not later.batches or batch.last_offset < later.batches[0].last_offset
    ]
    return later._replace(batches=(*older, *later.batches)[-BATCHES_KEPT:])


def _restore(table: ProducerTable, changed: dict[int, Producer | None]) -> None:
    for producer_id, before in reversed(changed.items()):
        if before is None:
            table.drop(producer_id)
        else:
            table.put(producer_id, before)
