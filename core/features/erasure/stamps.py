"""This module stores a *stamp* for each partition: the leader epoch and the number of the last erasure whose records
are known to be gone from this broker's log.

The file is in the data directory, so a disk snapshot that brings records back also brings back a lower stamp. Its
content is a row for each partition, followed by a CRC-32C:

    topic id 16s | partition i32 | leader epoch i32 | number i64

Invariant: a lost or damaged file lowers the stamps, so the broker copies those logs again. It loses no record.
"""

import struct
from collections.abc import Callable
from typing import Final

from crc32c import crc32c

from odradek.core.base.machine import Out
from odradek.core.controller.state.erasure_records import STAMPS_FILE, ErasureStamp
from odradek.core.effects import Replace
from odradek.core.features.erasure.ports import ErasureServices
from odradek.core.types import Now, TopicPartition

_ROW: Final = struct.Struct(">16siiq")
_CRC_BYTES: Final = 4

DAMAGED: Final = "the list of finished erasures is damaged: the logs that had erasures are copied again"


class Stamps:
    """The stamps of one broker. `on_stored` is called after each successful write."""

    def __init__(self, broker: ErasureServices, on_stored: Callable[[list[TopicPartition], Now], None]) -> None:
        self._broker = broker
        self._on_stored = on_stored
        assert broker.store.directory is not None
        content = broker.store.directory.contents.pop(STAMPS_FILE, _encode({}))
        stored = None if content is None else _decode(content)
        self._is_damaged = stored is None
        self._stored = stored or {}
        self._wanted: dict[TopicPartition, ErasureStamp] = {}
        """The stamps for the next write."""
        self._writing: dict[TopicPartition, ErasureStamp] = {}

    def of(self, partition: TopicPartition) -> ErasureStamp:
        """Return the durable stamp of a partition."""
        return self._stored.get(partition, ErasureStamp())

    def raise_to(self, partition: TopicPartition, stamp: ErasureStamp) -> bool:
        """Return whether this stamp, or a higher one, is durable. If not, the next `write` stores it."""
        if self.of(partition) >= stamp:
            return True
        if self._writing.get(partition) != stamp:
            self._wanted[partition] = stamp
        return False

    def write(self, out: Out) -> None:
        """Begin to store the raised stamps, unless a write is in flight."""
        broker = self._broker
        if self._is_damaged:
            self._is_damaged = False
            out.note(DAMAGED, level="warning", file=STAMPS_FILE)
        if self._writing or not self._wanted or broker.store.committer.refusal:
            return
        self._writing, self._wanted = self._wanted, {}
        known = broker.metadata.image.erasures
        self._stored = {partition: stamp for partition, stamp in self._stored.items() if partition in known}
        out.do(Replace(STAMPS_FILE, _encode(self._stored | self._writing), broker.expect_write(self), behind=True))

    def write_done(self, ticket: int, now: Now, out: Out) -> None:
        """Take the written stamps as durable."""
        written, self._writing = self._writing, {}
        self._stored |= written
        self._on_stored(list(written), now)

    def write_failed(self, ticket: int, why: str, now: Now, out: Out) -> None:
        """Drop the stamps of a failed write. After a full disk, the next review raises them again. Any other error is
        fatal for the data directory."""
        self._writing = {}
        if why != "ENOSPC":
            self._broker.store.committer.die(f"{STAMPS_FILE}: {why}", out)


def _encode(stamps: dict[TopicPartition, ErasureStamp]) -> bytes:
    rows = b"".join([_ROW.pack(*partition, *stamp) for partition, stamp in stamps.items()])
    return rows + crc32c(rows).to_bytes(_CRC_BYTES)


def _decode(content: bytes) -> dict[TopicPartition, ErasureStamp] | None:
    rows, crc = content[:-_CRC_BYTES], content[-_CRC_BYTES:]
    if len(rows) % _ROW.size or crc != crc32c(rows).to_bytes(_CRC_BYTES):
        return None
    return {TopicPartition(*row[:2]): ErasureStamp(*row[2:]) for row in _ROW.iter_unpack(rows)}
