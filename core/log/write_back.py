"""This module restores the bytes of a segment file that were durable only as a copy in the commit journal.

A power cut may leave such a file short, or with holes. Files can only be truncated and appended to, so a hole is filled
by writing the file again from there on: first the journal's copy, and then the bytes that followed it. Those bytes
may be acknowledged records that the journal lacks. So they are first saved in a *tail file* beside the segment, which
is removed when the segment is synced. A recovery that finds a tail file repeats the interrupted write from it.

Invariant: after a power cut, a read error never keeps the journal's copy out of the file. The journal is removed soon
after the recovery, and may have the only copy of acknowledged records.
"""

from collections.abc import Generator
from typing import Final

from odradek.core.base.machine import Out
from odradek.core.effects import Append, Effect, Read, Remove, Replace, Sync, Truncate
from odradek.core.log.boot import Fault, Unrecoverable, Values
from odradek.core.log.inventory import FILE_NAME, Inventory
from odradek.core.log.replay import LogPicture, Picture
from odradek.core.log.segment import log_file
from odradek.core.types import Buffer, FileName

BLOCK_BYTES: Final = 4096
"""The unit in which a disk fails to read."""

TAIL_SUFFIX: Final = ".tail"


def write_back(
    files: Inventory, file: FileName, journaled: Picture, is_cache_intact: bool, out: Out
) -> Generator[list[Effect], Values, str]:
    """Write the journaled bytes that a file lacks. Returns why its log must be quarantined, or "".

    `files` has the size of each file, and `journaled` is what the journal records about this one.
    `is_cache_intact` means that only the process has ended since the file was written, and not the machine.
    """
    problem = ""
    for copy in journaled.unsynced_runs():
        size = files.get(file)
        if size < copy.at:
            return f"{file} ends at byte {size}, durable bytes before {copy.at} are missing"
        copy_end = copy.at + len(copy.data)
        overlap = min(size, copy_end) - copy.at
        effects: list[Effect] = []
        missing = copy.data[overlap:]
        following: Buffer = b""
        tail_file = f"{file}.{copy_end}{TAIL_SUFFIX}"
        if tail_file in files:
            following = yield from _readable_blocks(tail_file, 0, files.get(tail_file), out)
            effects.append(Truncate(file, copy.at, None))
            missing = copy.data
        elif (yield from _read(file, copy.at, overlap)) != copy.data[:overlap]:
            result = yield from _read(file, copy_end, size - copy_end)
            if isinstance(result, Fault):
                problem = f"{file} cannot be read: {result.why}"
                if is_cache_intact:
                    return problem  # The file has no holes to fill, and may be readable again later.
                result = yield from _readable_blocks(file, copy_end, size, out)
            effects.append(Truncate(file, copy.at, None))
            missing = copy.data
            following = result
            if following:
                yield from _save_tail(files, tail_file, following, out)
        if not missing:
            continue
        out.note("journaled bytes restored", file=file, at=copy.at, size=len(missing))
        effects.append(Append(file, (bytes(missing), following), None))
        yield from _perform(file, effects)
        files.put(file, copy_end + len(following))
        if tail_file in files:
            yield from _perform(file, [Sync(file, None)])
            yield from _perform(file, [Remove(tail_file, None)])
            files.drop(tail_file)
    return problem


def remove_unused_tails(files: Inventory, out: Out) -> Generator[list[Effect], Values, None]:
    """Remove the tail files that `write_back` has not used, so that no later recovery takes them for current. One
    remains if the journal is damaged, or if an earlier release has completed the interrupted recovery."""
    for file in files.files:
        if file.endswith(TAIL_SUFFIX) and FILE_NAME.match(file):
            out.note("the unused copy of a segment's tail is removed", level="warning", file=file, size=files[file])
            yield from _perform(file, [Remove(file, None)])
            files.drop(file)


def _save_tail(files: Inventory, tail_file: FileName, data: Buffer, out: Out) -> Generator[list[Effect], Values, None]:
    """Write a tail file durably. On a full disk the recovery goes on without one, so that the node can start."""
    [result] = yield [Replace(tail_file, bytes(data), None)]
    if not isinstance(result, Fault):
        files.put(tail_file, len(data))
    elif result.why == "ENOSPC":
        out.note("a segment's tail is rewritten without a copy, the disk is full", level="warning", file=tail_file)
    else:
        raise Unrecoverable(f"{tail_file} cannot be written: {result.why}")


def _perform(file: FileName, effects: list[Effect]) -> Generator[list[Effect], Values, None]:
    """Perform effects that restore `file`. Raises `Unrecoverable` if one fails."""
    for value in (yield effects):
        if isinstance(value, Fault):
            raise Unrecoverable(f"replaying the journal into {file} failed: {value.why}")


def sync_journaled(files: Inventory, name: str, picture: LogPicture) -> Generator[list[Effect], Values, None]:
    """Sync the files of a quarantined log that have bytes which are durable only in the journal. A checkpoint does that
    for the other logs before it removes the journal, but it skips a log that recovery has quarantined.

    `picture` is what the journal records about the log: for each file, how many bytes were `synced` in the file itself,
    and how many are `proven` to be durable in either place.
    """
    for base, journaled in picture.files.items():
        file = log_file(name, base, picture.revisions.get(base, 0))
        if journaled.synced.position < journaled.proven and file in files:
            [result] = yield [Sync(file, None)]
            if isinstance(result, Fault):
                raise Unrecoverable(f"{file} cannot be synced: {result.why}")


def _read(file: FileName, at: int, size: int) -> Generator[list[Effect], Values, Buffer | Fault]:
    result: Buffer | Fault = b""
    if size > 0:
        [result] = yield [Read(file, at, size, None)]
    return result


def _readable_blocks(file: FileName, at: int, end: int, out: Out) -> Generator[list[Effect], Values, bytes]:
    """Read a range again, block by block. A block that fails again becomes zeros, which a repair reports as lost."""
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
