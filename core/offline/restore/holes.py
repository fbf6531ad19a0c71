"""Joins the intact batches of a log in a bucket, and ends the transactions whose markers may lie in its holes.

The batches of a stored log have contiguous offsets, so every offset that no intact batch covers is lost: a
hole.  A transaction that is open before a hole may have had its marker there.  Without a marker it would end as the
next transaction of its producer does, which could show aborted records or hide committed ones.  So it gets a marker at
one of the lost offsets:

* The index of an uploaded segment names every aborted transaction that overlaps it, with the offset of its marker.
  Such a marker is written where it was.
* Only records with a known outcome are uploaded, so a transaction that the index does not name was committed.  If it
  goes on after the hole, an early COMMIT only divides it into two.
* Without an index the outcome is unknown.  The transaction is aborted and reported, as `odradek log repair` does.
  If the hole has too few offsets for all markers, some transactions end with the next marker of their producer.  They
  are reported too, also if that marker commits them.

Invariant: the same objects give the same batches at the same offsets, from whichever offset they are read.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import chain
from typing import NamedTuple

from odradek.core.log.producers.producer_txns import Aborted, TxnMarker, marker_batch, read_marker
from odradek.core.offline.lost_markers import may_hold_markers
from odradek.core.offline.restore.damage import PartitionDamage
from odradek.core.offline.salvage import DamagedRange, SegmentBytes, intact_batches
from odradek.core.records.batch import Damage, Header, check_all, place, scan
from odradek.core.types import Buffer


class BatchRun(NamedTuple):
    """Consecutive intact batches with the offsets from `first` to before `end`."""

    first: int
    end: int
    data: Buffer
    """The bytes of the batches. It is empty if the run stands for damaged batches whose headers prove that none of them
    is a transaction marker: their offsets are lost, but no transaction ended there."""
    aborted: tuple[Aborted, ...] | None = None
    """The aborted transactions that the index of these batches' segment lists; None if there is no usable index."""


class _OpenTransaction(NamedTuple):
    first_offset: int
    last_batch: Header
    aborted: tuple[Aborted, ...] | None
    """The aborted transactions that a segment's index lists, for a segment that has a usable index, and in which this
    transaction is known to be open. None if there is no such segment, so that the outcome is unknown."""
    indexed_offset: int
    """An offset of that segment at which this transaction is open. It is used to look up the transaction in
    `aborted`."""
    may_have_ended: bool = False
    """Whether the transaction has passed a hole without getting a marker. Its own marker may have been there, so it
    proves nothing if a later index does not list it."""

    @property
    def abort_offset(self) -> int | None:
        """The offset of this transaction's ABORT marker if a segment's index lists it as aborted; otherwise None."""
        own = (aborted for aborted in self.aborted or () if aborted.producer_id == self.last_batch.producer_id)
        return next((aborted.marker for aborted in own if aborted.first <= self.indexed_offset < aborted.marker), None)


class _BytesInMemory(NamedTuple):
    data: Buffer

    def read(self, file: str, at: int, size: int) -> bytes:
        return bytes(self.data[at : at + size])


def intact_run(data: bytes) -> BatchRun:
    """Check an object that consists only of record batches, and return them as one `BatchRun`. Raises `Damage` if it is
    empty or any batch is damaged."""
    epochs = check_all(data)
    if not epochs:
        raise Damage(0, "it is empty")
    return BatchRun(epochs[0].first, epochs[-1].next, data)


def salvaged(data: Buffer, first: int, end: int, aborted: tuple[Aborted, ...] | None = None) -> Iterator[BatchRun]:
    """Yield the intact batches in damaged `data`, which should hold offsets from `first` to before `end`. The data may
    begin at a later offset than `first`, or with a batch that begins earlier and contains `first`."""
    source = SegmentBytes(_BytesInMemory(data), "", len(data))
    head = source.intact(0)
    if head is not None and first < head.next_offset <= end:
        second = source.intact(head.size)
        if second is None or second.base_offset == head.next_offset:
            first = head.base_offset
    position = 0
    for _, at, header in intact_batches(source, first, end):
        if at > position and not may_hold_markers(
            DamagedRange(source, position, at - position, first, header.base_offset)
        ):
            yield BatchRun(first, header.base_offset, b"")
        yield BatchRun(header.base_offset, header.next_offset, source.read(at, header.size), aborted)
        position = at + header.size
        first = header.next_offset


class JoinedLog:
    """A `JoinedLog` joins the intact batches of a stored log, from offset `start` to before `end`. It reports the holes
    between them as lost, and puts markers into these holes for the transactions that may have ended there.
    `read_runs(offset)` yields the runs of batches that reach beyond an offset, ordered by their first offsets; they may
    overlap. `end_markers` are the markers that the caller appends from `end` on, if it knows them."""

    def __init__(
        self,
        read_runs: Callable[[int], Iterable[BatchRun]],
        start: int,
        end: int,
        damage: PartitionDamage,
        end_markers: Sequence[bytearray] = (),
    ) -> None:
        self._read_stored_runs = read_runs
        self._start = start
        self._end = end
        self._damage = damage
        self._end_markers = end_markers

    def batches(self, offset: int) -> Iterator[Buffer]:
        """Yield buffers of whole batches, beginning with the batch that holds `offset` or earlier. If lost offsets
        follow `offset`, the log is read from its start, because only that shows which transactions are open there and
        need a marker."""
        if offset > self._start:
            for run in self._read_runs(offset) if offset < self._end else ():
                if run.first > offset or not run.data:
                    break
                yield run.data
                offset = max(offset, run.end)
            if offset >= self._end:
                return
        yield from self._from_start({})

    def final_markers(self) -> list[bytearray]:
        """Read the whole log.  Returns markers for the transactions that are open at its end."""
        transactions: dict[int, _OpenTransaction] = {}
        for _ in self._from_start(transactions):
            pass
        return [
            self._marker(transaction, offset) for offset, transaction in enumerate(transactions.values(), self._end)
        ]

    def _read_runs(self, offset: int) -> Iterator[BatchRun]:
        """Yield the runs that reach beyond `offset`, without any batches after the end of the log. An upload that was
        never accepted may have such batches, but their offsets are needed for the markers of open transactions."""
        for run in self._read_stored_runs(offset):
            if run.end <= self._end:
                yield run
            elif run.first < self._end:
                size = sum(header.size for _, header in scan(run.data) if header.base_offset < self._end)
                yield run._replace(end=self._end, data=run.data[:size])

    def _from_start(self, transactions: dict[int, _OpenTransaction]) -> Iterator[Buffer]:
        """Yield the batches of the whole log, with transaction markers in place of lost offsets where needed. Meanwhile
        `transactions` tracks the open transactions by producer id."""
        offset = self._start
        for run in self._read_runs(offset):
            if run.first > offset:
                yield from self._pass_hole(offset, run.first, transactions)
                offset = run.first
            if run.end <= offset:
                continue
            if run.data:
                yield _replayed(run, offset, transactions)
            else:
                self._damage.add_lost(offset, run.end)
            offset = run.end
        if offset < self._end:
            yield from self._pass_hole(offset, self._end, transactions)

    def _pass_hole(self, first: int, end: int, transactions: dict[int, _OpenTransaction]) -> Iterator[Buffer]:
        """Report the offsets from `first` to before `end` as lost. Yield markers at some of these offsets for the open
        `transactions`, whose original markers may have been there."""
        self._damage.add_lost(first, end)
        ending: dict[int, int] = {}  # Producer ids by the offsets of their markers.
        unplaced = []
        for producer_id, transaction in transactions.items():
            if (offset := transaction.abort_offset) is None:
                unplaced.append(producer_id)
            elif first <= offset < end:
                ending[offset] = producer_id
        free_count = end - first - len(ending)
        if len(unplaced) > free_count:
            in_need = self._most_in_need(unplaced, free_count, end)
            for left_out in (transactions[producer_id] for producer_id in unplaced if producer_id not in in_need):
                if left_out.aborted is None:
                    self._damage.add_committed_in_doubt(*self._offsets_of(left_out))
            unplaced = in_need
        free_offsets = (offset for offset in range(first, end) if offset not in ending)
        ending |= dict(zip(free_offsets, unplaced, strict=False))
        for producer_id in unplaced[free_count:]:
            if transactions[producer_id].aborted is None:
                self._report_in_doubt(transactions[producer_id])
        for offset, producer_id in sorted(ending.items()):
            yield self._marker(transactions.pop(producer_id), offset)
        for producer_id, transaction in transactions.items():
            transactions[producer_id] = transaction._replace(may_have_ended=True)

    def _most_in_need(self, producer_ids: list[int], count: int, hole_end: int) -> list[int]:
        """Choose which producers get a transaction marker in a range of lost offsets that has space for only `count`.
        With more open transactions than lost offsets, some of them must continue after the range. Producers whose next
        marker after `hole_end` is a COMMIT are left out, until `count` remain. Those whose next marker is an ABORT come
        first in the result."""
        waiting = dict.fromkeys(producer_ids)
        aborting: list[int] = []
        for producer_id, commits in self._outcomes_from(hole_end):
            if producer_id in waiting:
                del waiting[producer_id]
                if not commits:
                    aborting.append(producer_id)
                if len(waiting) + len(aborting) <= count:
                    break
        return [*aborting, *waiting]

    def _outcomes_from(self, offset: int) -> Iterator[tuple[int, bool]]:
        """Yield a producer id, and whether its transaction commits, for each batch from `offset` on that shows this: a
        marker, or records that an index lists as aborted."""
        after_end = BatchRun(self._end, self._end + len(self._end_markers), b"".join(self._end_markers))
        for run in chain(self._read_runs(offset), [after_end]):
            for at, header in scan(run.data):
                if header.base_offset < offset:
                    continue
                if header.is_control:
                    outcome = read_marker(run.data[at : at + header.size])
                    yield header.producer_id, outcome is not None and outcome.commit
                elif _OpenTransaction(header.base_offset, header, run.aborted, header.base_offset).abort_offset:
                    yield header.producer_id, False

    def _marker(self, transaction: _OpenTransaction, offset: int) -> bytearray:
        if transaction.aborted is None:
            self._report_in_doubt(transaction)
        last = transaction.last_batch
        commit = transaction.aborted is not None and transaction.abort_offset is None
        batch = marker_batch(TxnMarker(last.producer_id, last.producer_epoch, commit, 0), last.max_timestamp)
        place(batch, offset, last.leader_epoch)
        return batch

    def _report_in_doubt(self, transaction: _OpenTransaction) -> None:
        self._damage.add_in_doubt(*self._offsets_of(transaction))

    def _offsets_of(self, transaction: _OpenTransaction) -> tuple[int, int]:
        """Return the first restored offset of a transaction, and the offset after its last batch so far."""
        return max(self._start, transaction.first_offset), transaction.last_batch.next_offset


def _replayed(run: BatchRun, offset: int, transactions: dict[int, _OpenTransaction]) -> Buffer:
    """Update the open `transactions` with the batches of `run`, beginning with the batch that holds `offset`, and
    return the bytes of these batches."""
    skipped_bytes = 0
    for at, header in scan(run.data):
        if header.next_offset <= offset:
            skipped_bytes = at + header.size
        elif header.is_control:
            transactions.pop(header.producer_id, None)
        elif header.is_transactional and header.count:
            known = transactions.get(header.producer_id) or _OpenTransaction(header.base_offset, header, None, 0)
            if run.aborted is not None:
                known = known._replace(aborted=run.aborted, indexed_offset=header.base_offset)
            transactions[header.producer_id] = known._replace(last_batch=header)
    for producer_id, transaction in transactions.items():
        # An index also shows the outcome of a transaction that spans its segment without a batch in it.
        if transaction.aborted is None and not transaction.may_have_ended:
            transactions[producer_id] = transaction._replace(aborted=run.aborted, indexed_offset=run.end - 1)
    return memoryview(run.data)[skipped_bytes:]
