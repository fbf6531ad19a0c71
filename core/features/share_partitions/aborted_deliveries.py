"""This module reports the aborted records that a share group gets because of `emulate.kafka`.

A share partition scans the log before it delivers, and so knows which batches belong to aborted or open transactions.
The delivery of an aborted record is reported at once. For an open transaction, an `OpenDelivery` waits for the marker.
It outlives the share partition, because a worker may stop before the producer aborts.

Invariant: only offsets are reported that were delivered, and whose transaction was aborted. A report may be missing:
beyond the bounds below, or if the partition's leader changes before the marker.
"""

from __future__ import annotations

from bisect import bisect_right
from operator import attrgetter
from typing import TYPE_CHECKING, Final, NamedTuple

from odradek.core.base.emulation_notes import Hazard, hazard_note
from odradek.core.base.machine import Out
from odradek.core.log.partition.log import Log, Unchecked
from odradek.core.records.batch import scan
from odradek.core.types import Offset, TopicPartition

if TYPE_CHECKING:
    from odradek.core.features.share_partitions.partition import SharePartition
    from odradek.core.replica.leader import Leader

OPEN_MAX: Final = 256
"""The most `OpenDelivery` objects of a node."""

RANGES_MAX: Final = 32
"""The most ranges of offsets that are reported for one response, and for one transaction that was open."""


class UncommittedRun(NamedTuple):
    """Adjacent batches of one transaction, which was aborted or still open when they were scanned."""

    first: Offset
    after: Offset
    producer_id: int
    is_aborted: bool


def uncommitted_runs(log: Log, read: Unchecked, data: bytes) -> list[UncommittedRun]:
    """Return the runs in `data`, in ascending order."""
    aborted: dict[int, list[tuple[Offset, Offset]]] = {}
    for txn in reversed(log.aborted(read.file, read.offset, read.next)):
        aborted.setdefault(txn.producer_id, []).append((txn.first, txn.marker))
    runs: list[UncommittedRun] = []
    for _, header in scan(data):
        if not header.is_transactional or header.is_control:
            continue
        first, producer_id = header.base_offset, header.producer_id
        ahead = aborted.get(producer_id, [])
        while ahead and ahead[-1][1] <= first:
            ahead.pop()
        is_aborted = bool(ahead) and ahead[-1][0] <= first
        if is_aborted or _is_open(log, producer_id, first):
            if runs and (runs[-1].after, runs[-1].producer_id) == (first, producer_id):
                first = runs.pop().first
            runs.append(UncommittedRun(first, header.next_offset, producer_id, is_aborted))
    return runs


def _is_open(log: Log, producer_id: int, offset: Offset) -> bool:
    """Return whether the transaction of this producer's record at `offset` is open."""
    began = log.producers.txns.open.get(producer_id)
    return began is not None and began <= max(offset, log.start)


def report(partition: SharePartition, acquired: list[tuple[Offset, Offset, int]], out: Out) -> None:
    """Report the aborted records among those that were just acquired for the first time, now or after their marker."""
    runs = partition.uncommitted_runs
    delivered: list[UncommittedRun] = []
    for first, after, deliveries in acquired:
        index = bisect_right(runs, first, key=attrgetter("after"))
        while deliveries == 1 and index < len(runs) and runs[index].first < after:
            run = runs[index]
            delivered.append(run._replace(first=max(first, run.first), after=min(after, run.after)))
            index += 1
    group, leader, waiting = partition.key.group, partition.leader, partition.shares.open_deliveries
    for run in delivered[:RANGES_MAX]:
        key = (group, leader, run.producer_id)
        if key in waiting:
            waiting[key].poke(leader.partition, out)  # It may be about the producer's previous transaction.
        if not _is_open(leader.log, run.producer_id, run.first):
            _report_if_aborted(group, leader, run, out)
        elif key in waiting:
            waiting[key].add(run)
        elif len(waiting) < OPEN_MAX:
            waiting[key] = OpenDelivery(waiting, group, leader, run)


def _report_if_aborted(group: str, leader: Leader, run: UncommittedRun, out: Out) -> None:
    if run.is_aborted or any(
        txn.producer_id == run.producer_id for txn in leader.log.producers.txns.aborted(run.first, run.first + 1)
    ):
        index = leader.partition.partition
        out.do(hazard_note(Hazard.ABORTED_RECORDS, group, leader.name, index, run.first, run.after - 1))


class OpenDelivery:
    """The records of one open transaction that a group has got from one partition. It is a `ReadListener`."""

    __slots__ = ("group", "leader", "runs", "table")

    def __init__(self, table: OpenDeliveries, group: str, leader: Leader, run: UncommittedRun) -> None:
        self.table = table
        self.group = group
        self.leader = leader
        self.runs = [run]
        leader.listen(self)

    def add(self, run: UncommittedRun) -> None:
        """Remember further records of the transaction."""
        if self.runs[-1].after == run.first:
            self.runs[-1] = self.runs[-1]._replace(after=run.after)
        elif len(self.runs) < RANGES_MAX:
            self.runs.append(run)

    def poke(self, partition: TopicPartition, out: Out) -> None:
        """Report the records if the transaction was aborted. This object ends with the transaction, or its leader."""
        leader, run = self.leader, self.runs[0]
        if leader.failure is None and _is_open(leader.log, run.producer_id, run.first):
            return
        leader.unlisten(self)
        del self.table[self.group, leader, run.producer_id]
        for run in self.runs:
            _report_if_aborted(self.group, leader, run, out)


type OpenDeliveries = dict[tuple[str, Leader, int], OpenDelivery]
"""The deliveries that wait for a marker, by group, leader and producer id."""
