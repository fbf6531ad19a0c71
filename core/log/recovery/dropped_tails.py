"""This module copies to the trash the bytes that a recovery is about to remove from the end of a log.

Invariant: a full disk or an unreadable block shortens the copy, and never keeps the node from starting.
"""

from collections.abc import Generator, Iterable
from typing import Final

from odradek.core.effects import Append, Effect, Read, Remove, Sync
from odradek.core.limits import MIB
from odradek.core.log.files.boot import Fault, Unrecoverable, Values, perform_or_fail
from odradek.core.log.files.trash_names import EntryOrigin
from odradek.core.log.recovery.directory import Directory
from odradek.core.types import FileName

READ_BYTES: Final = MIB


def save_tail(
    directory: Directory, origin: EntryOrigin, parts: Iterable[tuple[FileName, int]]
) -> Generator[list[Effect], Values]:
    """Copy each of these segment files from the given byte on, as far as `directory.tail_bytes_left` allows. This is a
    boot script (see `boot`)."""
    for source, position in parts:
        target = f"{origin.folder}/{source.rpartition('/')[2]}"
        size = min(directory.files.get(source) - position, directory.tail_bytes_left)
        if (
            size > 0
            and target not in directory.files
            and (copied := (yield from _copy(source, position, size, target)))
        ):
            directory.files.put(target, copied)
            directory.tail_bytes_left -= copied


def _copy(source: FileName, position: int, size: int, target: FileName) -> Generator[list[Effect], Values, int]:
    """Copy a range of a file durably, and return the number of bytes in the copy."""
    copied = 0
    while copied < size:
        [data] = yield [Read(source, position + copied, min(READ_BYTES, size - copied), None)]
        if isinstance(data, Fault) or not data:
            break
        [result] = yield [Append(target, (data,), None)]
        if isinstance(result, Fault):
            if result.why != "ENOSPC":
                raise Unrecoverable(f"{target} cannot be written: {result.why}")
            yield from perform_or_fail([Remove(target, None)], f"{target} cannot be removed")
            return 0
        copied += len(data)
    yield from perform_or_fail([Sync(target, None)], f"{target} cannot be synced")
    return copied
