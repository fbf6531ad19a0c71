"""This module finds the records that a simulated disk holds, from its bytes and without the node.

Invariant: a record counts as intact only if no fault has changed any byte of its batch.
"""

from collections.abc import Iterator
from functools import lru_cache
from typing import NamedTuple

from odradek.core.errors import Refused
from odradek.core.log.files.inventory import base_of
from odradek.core.log.journal import journal
from odradek.core.log.recovery.replay import ReplayedJournals
from odradek.core.log.store import partition_of
from odradek.core.records.batch import parse, scan
from odradek.core.types import NO_EPOCH, FileName
from odradek.sim.checkers.unpacked import unpacked
from odradek.sim.world.disk import Disk, File


class StoredRecord(NamedTuple):
    """A record at its offset. Two copies of a record are equal, even after compaction has rewritten their batches."""

    offset: int
    timestamp: int
    key: bytes | None
    value: bytes | None


Records = frozenset[StoredRecord]


@lru_cache(maxsize=4096)
def records_of(batch: bytes) -> Records:
    """Return the records of one batch. A transaction marker and a damaged batch have none."""
    try:
        records = () if parse(batch).is_control else unpacked(batch) or ()
    except Refused:
        records = ()
    return frozenset(StoredRecord(*record[:4]) for record in records)


@lru_cache(maxsize=512)
def records_in(data: bytes) -> Records:
    """Return the records of all batches in a segment file, a request or a response."""
    return frozenset().union(*[records_of(data[at : at + header.size]) for at, header in scan(data)])


def log_of(file: FileName) -> str:
    """Return the folder of a file, which for a segment is the name of its log."""
    return file.partition("/")[0]


def segments(disk: Disk, log: str) -> list[tuple[FileName, File]]:
    """Return the segment files of a log that are not empty."""
    prefix = log + "/"
    return [
        (name, file)
        for name, file in disk.files.items()
        if name.startswith(prefix) and name.endswith(".log") and file.cache
    ]


def segment_contents(disk: Disk) -> set[tuple[FileName, bytes]]:
    """Return the name and the bytes of each segment file that is not empty."""
    return {(name, bytes(file.cache)) for name, file in disk.files.items() if name.endswith(".log") and file.cache}


class WrittenBatch(NamedTuple):
    """A batch as it was written to a segment, before any damage."""

    base: int
    end: int
    """The position in the file after the batch."""
    records: Records
    is_intact: bool


def batches(file: File) -> Iterator[WrittenBatch]:
    """Yield each batch that was written to a segment."""
    assert file.cache is not None
    written = bytearray(file.cache)
    for position, (original, _) in file.corruptions.items():
        written[position] = original
    for at, header in scan(written):
        end = at + header.size
        batch = bytes(written[at:end])
        yield WrittenBatch(header.base_offset, end, records_of(batch), batch == file.cache[at:end])


def intact(disk: Disk, log: str) -> Records:
    """Return the records of a log of which the disk has an intact copy."""
    parts = []
    for _, file in segments(disk, log):
        if file.corruptions:
            parts += [batch.records for batch in batches(file) if batch.is_intact]
        else:
            parts.append(records_in(bytes(file.cache or b"")))
    return frozenset().union(*parts)


def end_offset(disk: Disk, log: str) -> int:
    """Return the offset after the last batch of a log, or the one at which an empty log begins; 0 without a log."""
    ends = [base_of(name) for name in disk.files if log_of(name) == log and name.endswith(".log")]
    ends += [header.next_offset for _, file in segments(disk, log) for _, header in scan(file.cache or b"")]
    return max(ends, default=0)


def reaches(disk: Disk, log: str, end: int, epoch: int) -> bool:
    """Return whether a log has the history that ends at the offset `end` with a record of the leader epoch `epoch`,
    which may be unknown. Its length does not show that: a replica that was away during an election may have records of
    another epoch at those offsets (KIP-101)."""
    headers = (header for _, file in segments(disk, log) for _, header in scan(file.cache or b""))
    has_diverged = epoch != NO_EPOCH and any(
        header.base_offset < end <= header.next_offset and header.leader_epoch != epoch for header in headers
    )
    return end_offset(disk, log) >= end and not has_diverged


def damaged(disk: Disk, log: str) -> Records:
    """Return the records of a log of which the disk has a damaged copy. It may have an intact one too."""
    written = [batch for _, file in segments(disk, log) if file.corruptions for batch in batches(file)]
    return frozenset().union(*[batch.records for batch in written if not batch.is_intact])


def written_from(disk: Disk, log: str, first: int) -> Records:
    """Return the records of a log's batches from the offset `first` on, whether they are intact or not."""
    written = [batch for _, file in segments(disk, log) for batch in batches(file)]
    return frozenset().union(*[batch.records for batch in written if batch.base >= first])


def is_damaged(disk: Disk, folder: str) -> bool:
    """Return whether a fault has changed a file in this folder, or has made a part of one unreadable."""
    return any(
        log_of(name) == folder for name, file in disk.files.items() if file.corruptions or disk.unreadable.get(name)
    )


def damaged_tail(disk: Disk, log: str, misread: FileName = "", trusts_journal: bool = True) -> int | None:
    """Return the offset of the first damaged batch of a log that the journals do not show to be durable, or None.
    Recovery truncates the log there. `misread` is a file of which any batch counts as damaged."""
    offsets = []
    for name, file in segments(disk, log):
        if file.corruptions or name == misread:
            proven = proven_bytes(disk, name) if trusts_journal else 0
            offsets += [
                batch.base for batch in batches(file) if batch.end > proven and (name == misread or not batch.is_intact)
            ]
    return min(offsets, default=None)


def damaged_tails(disk: Disk, misread: FileName = "", trusts_journal: bool = True) -> dict[str, int]:
    """Return the `damaged_tail` of each log that has one."""
    logs = {log_of(name) for name, file in disk.files.items() if file.corruptions or name == misread}
    tails = {log: damaged_tail(disk, log, misread, trusts_journal) for log in sorted(logs) if partition_of(log)}
    return {log: offset for log, offset in tails.items() if offset is not None}


def damaged_last_frames(disk: Disk) -> list[int]:
    """Return, for each commit journal that has damage after its last intact frame, the end of that frame (0 if there
    is none). After a power cut, such damage looks like an interrupted write."""
    ends = []
    for name, file in disk.files.items():
        if file.corruptions and (match := journal.JOURNAL_NAME.fullmatch(name)):
            end = journal.parse(bytes(file.cache or b""), int(match[2], 16)).end
            if max(file.corruptions) >= end:
                ends.append(end)
    return ends


def proven_bytes(disk: Disk, segment: FileName) -> int:
    """Return how many bytes of a segment the commit journals on this disk show to have been durable. A node cannot
    distinguish damage after that position from a write that a crash has interrupted."""
    replayed = ReplayedJournals()
    for name, _ in disk.listing():
        if match := journal.JOURNAL_NAME.fullmatch(name):
            replayed.next_journal(lacks_predecessor=False)
            journal.parse(bytes(disk.files[name].cache or b""), int(match[2], 16), replayed.fold)
    return replayed.log(log_of(segment)).file(base_of(segment)).proven
