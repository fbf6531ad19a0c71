"""This module reads the tail of a log: the batches between the end of its copy and the cut of a backup.

The copy ends where no transaction is open, at or before the last stable offset. A transaction that lies beyond that may
be committed at the cut, and so the tail is read with its markers, and decides itself which batches are committed.

Invariant: nothing reaches the files of the backup before `move_to_copy`, so a failed cut leaves no trace.
"""

from collections import deque
from typing import BinaryIO

from odradek.core.records.batch import Header, parse, scan
from odradek.io.base.reporting import Tally
from odradek.io.client import TopicPartition
from odradek.io.client.errors import ClientError
from odradek.io.client.fetcher import is_abort
from odradek.io.tools.backup.copying import LogCopy


class Tail:
    """The tail of one log, which is saved up to the offset `cut`. `quiet` are the offsets that were written while the
    cut was read, and may reach beyond it. The batches wait in the file `spool`, which all tails share, because a
    transaction that stays open makes a tail long."""

    def __init__(self, partition: TopicPartition, copy: LogCopy, quiet: range, cut: int, spool: BinaryIO) -> None:
        self.position = copy.position
        self.end = max(quiet.stop, copy.position)
        self.open_transactions: dict[int, int] = {}
        """The first offset of each transaction without a marker, by producer id."""
        self.has_commit_in_cut = False
        """Whether a commit marker was written while the cut was read. Other logs may then lack theirs."""
        self._partition = partition
        self._copy = copy
        self._quiet_from = quiet.start
        self._cut = max(cut, copy.position)
        self._spool = spool
        self._spooled: list[tuple[int, int]] = []
        """The position and the size in `spool` of each run of batches."""
        self._aborted: dict[int, deque[range]] = {}
        """The offsets that each aborted transaction spans, by producer id and in order."""
        self._next_offset = copy.position
        self._has_inner_gap = False
        self._error: ClientError | None = None

    @property
    def has_gap(self) -> bool:
        """Whether compaction or deletion has removed records of the tail. The cut may still have had them."""
        return self._has_inner_gap or self._next_offset < min(self.position, self.end)

    def accept(self, batches: list[memoryview]) -> None:
        start = self._spool.tell()
        for batch in batches:
            header = parse(batch)
            if header.base_offset >= self.end:
                break
            is_thinned = header.count < header.next_offset - header.base_offset
            self._has_inner_gap |= header.base_offset > self._next_offset or is_thinned
            self._next_offset = header.next_offset
            if header.is_control:
                self._end_transaction(header, is_abort(self._partition, batch))
                continue
            if header.base_offset < self._cut:
                self._spool.write(batch)
            if header.is_transactional:
                self._copy.writers.add(header.producer_id)
                self.open_transactions.setdefault(header.producer_id, header.base_offset)
        self._spooled.append((start, self._spool.tell() - start))

    def _end_transaction(self, marker: Header, aborts: bool) -> None:
        first_offset = self.open_transactions.pop(marker.producer_id, None)
        if not aborts:
            self.has_commit_in_cut |= marker.base_offset >= self._quiet_from
        elif first_offset is not None:
            self._aborted.setdefault(marker.producer_id, deque()).append(range(first_offset, marker.base_offset))

    def reach(self, position: int, error: ClientError | None) -> None:
        self.position = position
        self._error = error

    def move_to_copy(self, progress: Tally) -> None:
        """Append the batches that are committed at the cut to the copy, and end it."""
        copy = self._copy
        end = min(self.position, self._cut)
        first_open = min([end, *self.open_transactions.values()])
        for start, size in self._spooled:
            self._spool.seek(start)
            data = memoryview(self._spool.read(size))
            batches = [data[at : at + header.size] for at, header in scan(data) if self._is_committed(header)]
            stable = [batch for batch in batches if parse(batch).base_offset < first_open]
            copy.append(stable, progress)
            if len(stable) < len(batches):
                copy.begin_provisional_file(first_open)
                copy.append(batches[len(stable) :], progress)
        # Unless later records are saved, the log ends before its open transactions, and the next backup begins there.
        copy.reach(end if copy.is_provisional else first_open, self._error)

    def _is_committed(self, header: Header) -> bool:
        """Batches must be passed in the order of their offsets."""
        if not header.is_transactional:
            return True
        aborted = self._aborted.get(header.producer_id)
        while aborted and aborted[0].stop < header.base_offset:
            aborted.popleft()
        if aborted and header.base_offset in aborted[0]:
            return False
        return header.base_offset < self.open_transactions.get(header.producer_id, self.end)
