"""This module encodes the clean-shutdown marker, the file that records how the last run on a data directory ended.

The file has one of three contents:

    clean …       The node stopped in order.  The state of all logs follows.
    open BOOT     The node runs, or was killed.  BOOT identifies the boot of the system, and the mount of the volume.
                  While it is unchanged, the logs count as complete, because the page cache survives a killed process.
                  Recovery still looks for signs of lost writes.
    open          The node runs, or was killed.  An earlier run may have lost records, and this has not been reported
                  to the cluster yet.

Invariant: "clean" is durably replaced by "open" before anything is loaded (KAFKA-10471), and so before the first write.
"""

import struct
from typing import Final

from crc32c import crc32c

from odradek.core.types import FileName

MARKER: Final[FileName] = "clean"
FAILURE_MARKER: Final[FileName] = "disk-failed"
"""The name that a driver gives to the marker when a write or a sync fails. Before the next run begins, that driver
drops the cached pages of the directory, because some may never have reached the disk."""
_HEAD: Final = struct.Struct(">4sqI")
_ITEM: Final = struct.Struct(">HI")
_CRC: Final = struct.Struct(">I")
_MAGIC: Final = b"OCL1"
OPEN: Final = b"open"


def open_marker(boot_id: str) -> bytes:
    """Return the content that the marker file has while the node is running. `boot_id` is empty if the logs may lack
    records."""
    return OPEN + b" " + boot_id.encode() if boot_id else OPEN


def clean_marker(journal_id: int, states: list[tuple[str, bytes]]) -> bytes:
    """The content after a clean shutdown: magic, id of the current journal, count, (name, state of the log)*,
    CRC-32C."""
    parts = [_HEAD.pack(_MAGIC, journal_id, len(states))]
    for name, data in states:
        label = name.encode()
        parts += (_ITEM.pack(len(label), len(data)), label, data)
    body = b"".join(parts)
    return body + _CRC.pack(crc32c(body))


def shows_clean_shutdown(data: bytes, journal_id: int) -> bool:
    """Return whether the marker begins as that of a clean shutdown with this journal, even if its rest is damaged.

    The file is replaced atomically, and only after all logs are synced. So its beginning proves that they are complete.
    """
    return len(data) >= _HEAD.size and _HEAD.unpack_from(data)[:2] == (_MAGIC, journal_id)


def read_marker(data: bytes) -> tuple[int, dict[str, bytes]] | None:
    """Decode the clean-shutdown marker into the journal id and the encoded state of each log, by name. Returns None
    unless the last run ended cleanly and the marker is intact."""
    size = len(data) - _CRC.size
    if size < _HEAD.size or data[:4] != _MAGIC or crc32c(data[:size]) != _CRC.unpack_from(data, size)[0]:
        return None
    _, journal_id, count = _HEAD.unpack_from(data)
    at = _HEAD.size
    states = {}
    for _ in range(count):
        label, length = _ITEM.unpack_from(data, at)
        at += _ITEM.size
        states[data[at : at + label].decode()] = data[at + label : at + label + length]
        at += label + length
    return journal_id, states
