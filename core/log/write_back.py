"""This module restores the bytes of a segment file that were durable only as a copy in the commit journal.

A power cut may leave such a file short, or with holes. Files can only be truncated and appended to, so a hole is filled
by writing the file again from there on: first the journal's copy, and then the bytes that followed it.

Invariant: after a power cut, a read error never keeps the journal's copy out of the file. The journal is removed soon
after the recovery, and may have the only copy of acknowledged records.
"""

from collections.abc import Generator
from typing import Final

from odradek.core.base.machine import Out
from odradek.core.effects import Append, Effect, Read, Sync, Truncate
from odradek.core.log.boot import Fault, Unrecoverable, Values
from odradek.core.log.inventory import Inventory
from odradek.core.log.replay import LogPicture, Picture
from odradek.core.log.segment import log_file
from odradek.core.types import Buffer, FileName

BLOCK_BYTES: Final = 4096
"""The unit in which a disk fails to read."""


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
        on_disk = yield from _read(file, copy.at, overlap)
        effects: list[Effect] = []
        missing = copy.data[overlap:]
        following: Buffer = b""
        if on_disk != copy.data[:overlap]:
            result = yield from _read(file, copy_end, size - copy_end)
            if isinstance(result, Fault):
                problem = f"{file} cannot be read: {result.why}"
                if is_cache_intact:
                    return problem  # The file has no holes to fill, and may be readable again later.
                result = yield from _readable_blocks(file, copy_end, size, out)
            effects.append(Truncate(file, copy.at, None))
            missing = copy.data
            following = result
        if not missing:
            continue
        out.note("journaled bytes restored", file=file, at=copy.at, size=len(missing))
        effects.append(Append(file, (bytes(missing), following), None))
        for value in (yield effects):
            if isinstance(value, Fault):
                raise Unrecoverable(f"replaying the journal into {file} failed: {value.why}")
        files.put(file, max(size, copy_end))
    return problem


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
