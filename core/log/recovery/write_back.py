"""This module restores the bytes of a segment file that were durable only as a copy in the commit journal.

A power cut may leave such a file short, or with holes. Files can only be truncated and appended to, so a hole is filled
by writing the file again from there on: first the journal's copy, and then the bytes that followed it, the *tail*.
The tail may hold acknowledged records that the journal lacks. So it is first saved in a *tail file* beside the segment.
A recovery that finds a tail file repeats the interrupted write. On a full disk there is no tail file, so a crash during
the write can lose the tail.

Invariants: every copy is written back, or else the journal goes to the trash: it is removed soon after the recovery,
and may have the only copy of acknowledged records. A copy from a damaged journal never replaces an intact batch.
"""

from collections.abc import Generator
from typing import Final

from odradek.core.base.machine import Out
from odradek.core.effects import Append, Effect, Read, Sync, Truncate
from odradek.core.limits import MIB, Limits
from odradek.core.log.files.boot import Fault, Values, perform_or_fail
from odradek.core.log.files.inventory import Inventory
from odradek.core.log.recovery.directory import Directory
from odradek.core.log.recovery.outdated_copies import current_part
from odradek.core.log.recovery.replay import FileRange, ReplayedLog
from odradek.core.log.recovery.tail_files import TailFile, TailFiles
from odradek.core.log.segments.segment import log_file
from odradek.core.types import Buffer, FileName

BLOCK_BYTES: Final = 4096
"""The unit in which a disk fails to read."""

ZERO_FILL_BYTES_MAX: Final = 16 * MIB
"""The most zeros that stand in for missing bytes of a file, so that a copy can be written behind them."""

Restoring = Generator[list[Effect], Values, str]
"""A generator that returns why the file's log must be quarantined (taken out of service), or an empty string."""


class WriteBack:
    """This class writes the journaled bytes back to the segments of one data directory. Its generators yield lists of
    disk effects, and receive their results."""

    def __init__(self, directory: Directory, tails: TailFiles, limits: Limits, out: Out) -> None:
        self._directory = directory
        self._files = directory.files
        self._tails = tails
        self._batch_bytes_max = limits.frame_bytes_max
        self._out = out

    def restore_log(self, name: str, replayed: ReplayedLog) -> Generator[list[Effect], Values]:
        """Write the bytes that the segment files of a log lack. `replayed` is what the journal records about the log.
        If the log must be quarantined, the reason is entered in `Directory.quarantine_reasons`."""
        for base, journaled in replayed.files.items():
            file = log_file(name, base, replayed.revisions.get(base, 0))
            for copy in journaled.unsynced_runs():
                current = yield from self._current_part(file, copy)
                if current.end < copy.end:
                    replayed.states.clear()  # They may describe the truncated batches too.
                if current.data and (problem := (yield from self._restore(file, current))):
                    self._directory.quarantine_reasons.setdefault(name, problem)
                    self._directory.keeps_journals = True
            journaled.runs.clear()  # Before anything that stays is allocated between them.

    def _current_part(self, file: FileName, copy: FileRange) -> Generator[list[Effect], Values, FileRange]:
        """Return the part of a copy that no intact batch of the file shows to be outdated (see `outdated_copies`)."""
        is_damaged = bool(self._directory.damaged_journal)
        if not is_damaged and not self._directory.suspect_journal:
            return copy
        size = self._files.get(file)
        overlap = max(0, min(size, copy.end) - copy.at)
        if (yield from _read(file, copy.at, overlap)) == copy.data[:overlap]:
            return copy
        start = max(0, copy.at - self._batch_bytes_max)
        end = min(size, copy.end + self._batch_bytes_max)
        stored = yield from _read(file, start, end - start)
        if isinstance(stored, Fault):
            stored = yield from _readable_blocks(file, start, end, Out())
        return current_part(copy, FileRange(start, bytearray(stored)), only_later_epochs=not is_damaged)

    def _restore(self, file: FileName, copy: FileRange) -> Restoring:
        """Write one copy back, unless the file has its bytes. A range that cannot be read counts as wrong."""
        size = self._files.get(file)
        if size < copy.at:
            yield from self._directory.record_loss()
            if copy.at - size <= ZERO_FILL_BYTES_MAX:  # A repair skips the zeros, and keeps the batches after them.
                yield from self._write(file, FileRange(size, bytearray(copy.at - size) + copy.data), b"")
            return f"{file} ends at byte {size}, durable bytes before {copy.at} are missing"
        if tail_file := self._tails.find(file, copy.end):
            return (yield from self._resume_rewrite(file, copy, tail_file))
        overlap = min(size, copy.end) - copy.at
        stored = yield from _read(file, copy.at, overlap)
        if stored != copy.data and not isinstance(stored, Fault):
            yield from self._directory.record_loss()
        if stored != copy.data[:overlap]:
            return (yield from self._rewrite(file, copy))
        if size < copy.end:
            yield from self._write(file, FileRange(size, copy.data[overlap:]), b"")
        return ""

    def _rewrite(self, file: FileName, copy: FileRange) -> Restoring:
        """Replace a range of the file that is wrong or unreadable with the journal's copy, and keep the tail."""
        size = self._files[file]
        problem = ""
        tail = yield from _read(file, copy.end, size - copy.end)
        if isinstance(tail, Fault):
            problem = f"{file} cannot be read: {tail.why}"
            if self._directory.has_all_acknowledged:
                return problem  # Nothing shows a hole in the file, and it may be readable again later.
            tail = yield from _readable_blocks(file, copy.end, size, self._out)
        tail_file = None
        if tail:
            tail_file = yield from self._tails.save(file, copy.end, tail)
        yield from self._write(file, copy, tail)
        if tail_file is not None:
            yield from self._tails.release(file, tail_file)
        return problem

    def _resume_rewrite(self, file: FileName, copy: FileRange, tail_file: TailFile) -> Restoring:
        """Repeat a rewrite that a crash has interrupted, with the tail from the tail file.

        If that file is damaged, the segment's own tail is used, provided that the segment still has its full length.
        If neither matches the checksum, the log is quarantined and the tail file stays.
        """
        size = self._files.get(file)
        tail = yield from _readable_blocks(tail_file.name, 0, self._files[tail_file.name], self._out)
        if not tail_file.matches(tail) and size >= copy.end + len(tail):
            tail = yield from _readable_blocks(file, copy.end, size, self._out)
            if tail_file.matches(tail):
                yield from self._tails.save(file, copy.end, tail)  # This replaces the damaged tail file.
        yield from self._write(file, copy, tail)
        if not tail_file.matches(tail):
            return f"the end of {file} is damaged or missing, and its copy {tail_file.name} is damaged"
        yield from self._tails.release(file, tail_file)
        return ""

    def _write(self, file: FileName, copy: FileRange, tail: Buffer) -> Generator[list[Effect], Values]:
        """Make `copy` and `tail` the content of the file from the position of `copy` on."""
        self._out.note("journaled bytes restored", file=file, at=copy.at, size=len(copy.data))
        effects: list[Effect] = []
        if self._files.get(file) > copy.at:
            effects.append(Truncate(file, copy.at, None))
        effects.append(Append(file, (bytes(copy.data), tail), None))
        yield from perform_or_fail(effects, f"replaying the journal into {file} failed")
        self._files.put(file, copy.end + len(tail))


def sync_journaled(files: Inventory, name: str, replayed: ReplayedLog) -> Generator[list[Effect], Values]:
    """Sync the files of a quarantined log that have bytes which are durable only in the journal. A checkpoint does that
    for the other logs before it removes the journal, but it skips a log that recovery has quarantined.

    `replayed` is what the journal records about the log: for each file, how many bytes were `synced` in the file
    itself, and how many are `proven` to be durable in either place.
    """
    for base, journaled in replayed.files.items():
        file = log_file(name, base, replayed.revisions.get(base, 0))
        if journaled.synced.position < journaled.proven and file in files:
            yield from perform_or_fail([Sync(file, None)], f"{file} cannot be synced")


def _read(file: FileName, at: int, size: int) -> Generator[list[Effect], Values, Buffer | Fault]:
    result: Buffer | Fault = b""
    if size > 0:
        [result] = yield [Read(file, at, size, None)]
    return result


def _readable_blocks(file: FileName, at: int, end: int, out: Out) -> Generator[list[Effect], Values, bytes]:
    """Read a range block by block. A block that cannot be read becomes zeros, which a repair reports as lost."""
    data = bytearray()
    while at < end:
        size = min(end - at, BLOCK_BYTES - at % BLOCK_BYTES)
        block = yield from _read(file, at, size)
        if isinstance(block, Fault):
            out.note("unreadable block replaced by zeros", level="warning", file=file, at=at, size=size, why=block.why)
            block = bytes(size)
        data += block
        at += size
    return bytes(data)
