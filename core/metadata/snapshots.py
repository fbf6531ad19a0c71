"""A metadata snapshot is a whole image in a file of its own, taken on this node or fetched from the quorum's leader.

The name of a file says what it covers, as in Kafka: `<end>-<epoch>.checkpoint`.  The file has a header (magic, end,
epoch, `kraft.version`, number of records, CRC-32C of everything after the header), the voters, and then the records,
each with its length.  `metadata_log` decides when a snapshot is due.

Invariant: `latest` is complete and durable; an incomplete or damaged file is never used.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from struct import Struct
from typing import Final, NamedTuple

from crc32c import crc32c

from odradek.core.base.machine import Out
from odradek.core.base.work import Sliced, finished
from odradek.core.controller.state import records as r
from odradek.core.controller.state.era import Era, EraRecord, era_record
from odradek.core.controller.state.jumps import era_number_at
from odradek.core.controller.state.records import MetadataRecord
from odradek.core.effects import FileSlice, Remove, Replace
from odradek.core.errors import ErrorCode, Refused
from odradek.core.raft.control import VotersRecord, voters_of, voters_record
from odradek.core.raft.ports import SnapshotId
from odradek.core.raft.voters import VoterSet
from odradek.core.types import Buffer, FileName, Now
from odradek.core.wire.primitives import WireError
from odradek.core.wire.schema import Records
from odradek.core.wire.structs import decode_versioned, encode_versioned

SLICE_RECORDS: Final = 200
RECORD_WORK: Final = 3

_NAME: Final = re.compile(r"(\d{20})-(\d{10})\.checkpoint")
_HEAD: Final = Struct(">4sqihII")
_MAGIC: Final = b"OMS2"
_SIZE: Final = Struct(">I")


def file_of(snapshot: SnapshotId) -> FileName:
    """The file name of a snapshot."""
    return f"{snapshot.end:020d}-{snapshot.epoch:010d}.checkpoint"


def snapshot_id_of(file: FileName) -> SnapshotId | None:
    """The snapshot that a file name stands for; None for other files."""
    match = _NAME.fullmatch(file)
    return SnapshotId(int(match[1]), int(match[2])) if match is not None else None


class SnapshotContent(NamedTuple):
    """This is the decoded content of a snapshot."""

    voters: VoterSet
    """The voters at the end of the snapshot."""
    kraft_version: int
    """The `kraft.version` at the end of the snapshot."""
    records: tuple[MetadataRecord, ...]
    """The records from which the image is rebuilt."""


def encode(snapshot: SnapshotId, voters: VoterSet, kraft_version: int, image: Iterable[MetadataRecord]) -> bytes:
    """Return the bytes of a snapshot file."""
    return finished(encoding(snapshot, voters, kraft_version, image))


def encoding(
    snapshot: SnapshotId, voters: VoterSet, kraft_version: int, image: Iterable[MetadataRecord]
) -> Sliced[bytes]:
    """Encode a snapshot file in slices, so that the work can be interrupted. The image must not change meanwhile."""
    body = bytearray()
    count = 0
    _put(body, encode_versioned(voters_record(voters), 0))
    for record in image:
        _put(body, r.encode(record))
        count += 1
        if not count % SLICE_RECORDS:
            yield SLICE_RECORDS * RECORD_WORK
    return _HEAD.pack(_MAGIC, snapshot.end, snapshot.epoch, kraft_version, count, crc32c(body)) + body


def why_damaged(data: Buffer) -> str:
    """Return why this is not the file as it was written, or "" if it is."""
    if len(data) < _HEAD.size:
        return "the metadata snapshot is cut short"
    magic, *_, crc = _HEAD.unpack_from(data)
    is_intact = magic == _MAGIC and crc32c(memoryview(data)[_HEAD.size :]) == crc
    return "" if is_intact else "the metadata snapshot is damaged"


def decode(data: Buffer) -> tuple[SnapshotId, SnapshotContent]:
    """Decode the file.  Raises `Refused(CORRUPT_MESSAGE)` for a file that is incomplete, damaged, or of another
    release."""
    if why := why_damaged(data):
        raise Refused(ErrorCode.CORRUPT_MESSAGE, why)
    _, end, epoch, kraft_version, count, _ = _HEAD.unpack_from(data)
    body = memoryview(data)[_HEAD.size :]
    try:
        parts = _parts(body)
        voters = voters_of(decode_versioned(VotersRecord, next(parts))[0])
        records = tuple(r.decode(part) for part in parts)
    except (WireError, StopIteration) as error:
        raise Refused(ErrorCode.CORRUPT_MESSAGE, f"the metadata snapshot cannot be decoded: {error}") from error
    if len(records) != count:
        raise Refused(ErrorCode.CORRUPT_MESSAGE, f"the metadata snapshot has {len(records)} records, not {count}")
    if era_number_at(end) and not any(isinstance(record, EraRecord) for record in records):
        records += (era_record(Era(number=era_number_at(end))),)  # An earlier release has recovered this quorum.
    return SnapshotId(end, epoch), SnapshotContent(voters, kraft_version, records)


def _put(body: bytearray, part: bytes) -> None:
    body += _SIZE.pack(len(part))
    body += part


def _parts(body: memoryview) -> Iterator[memoryview]:
    at = 0
    while at < len(body):
        (size,) = _SIZE.unpack_from(body, at)
        yield body[at + _SIZE.size : at + _SIZE.size + size]
        at += _SIZE.size + size


class SnapshotStored(NamedTuple):
    """This token comes back when the `Replace` that writes a snapshot of `size` bytes has completed."""

    id: SnapshotId
    size: int
    fetched: bool
    """Whether the snapshot came from the quorum's leader, so that Raft waits for it."""


class SnapshotRemoved(NamedTuple):
    """This token comes back when the `Remove` of a superseded snapshot has completed."""

    id: SnapshotId


class Snapshots:
    """This class keeps the node's latest snapshot, and implements `raft.ports.SnapshotStore`.

    While a snapshot is taken or fetched, all of it is in memory.  The image that it describes takes several times as
    much.
    """

    __slots__ = ("_received", "_unstored", "arrived", "bytes", "latest", "storing")

    def __init__(self) -> None:
        self.latest: SnapshotId | None = None
        self.bytes = 0
        """Size of the latest snapshot."""
        self.storing = False
        """Whether a snapshot file is being written."""
        self._received = bytearray()
        """The bytes received so far of the snapshot that is being fetched."""
        self._unstored: list[tuple[SnapshotId, SnapshotContent]] = []
        """The fetched snapshots that are being written. There are several if the leader changes during a write."""
        self.arrived: tuple[SnapshotId, SnapshotContent] | None = None
        """The id and content of the fetched snapshot that became durable last, until it is loaded into the image."""

    def found(self, snapshot: SnapshotId, size: int) -> None:
        """Record the snapshot that was found on disk at startup as the latest one."""
        self.latest, self.bytes = snapshot, size

    def size(self, snapshot_id: SnapshotId) -> int | None:
        return self.bytes if snapshot_id == self.latest else None

    def slice(self, snapshot_id: SnapshotId, position: int, size: int) -> Records:
        assert snapshot_id == self.latest, snapshot_id
        return (FileSlice(file_of(snapshot_id), position, min(size, self.bytes - position)),)

    def take(self, snapshot: SnapshotId, data: bytes, out: Out) -> None:
        """Write the result of `encode`.  `SnapshotStored` comes back when it is durable."""
        self._store(snapshot, data, out, fetched=False)

    def receive(self, snapshot_id: SnapshotId, position: int, data: memoryview, now: Now, out: Out) -> None:
        if position == 0:
            self._received = bytearray()
        assert position == len(self._received), (position, len(self._received))
        self._received += data

    def install(self, snapshot_id: SnapshotId, now: Now, out: Out) -> None:
        """Check the fetched snapshot, and make it durable.  Raises `Refused(CORRUPT_MESSAGE)`."""
        data, self._received = bytes(self._received), bytearray()
        decoded = decode(data)
        if decoded[0] != snapshot_id:
            raise Refused(ErrorCode.CORRUPT_MESSAGE, f"the fetched snapshot contains {decoded[0]}, not {snapshot_id}")
        self._unstored.append(decoded)
        self._store(snapshot_id, data, out, fetched=True)

    def _store(self, snapshot: SnapshotId, data: bytes, out: Out, fetched: bool) -> None:
        self.storing = True
        out.do(Replace(file_of(snapshot), data, SnapshotStored(snapshot, len(data), fetched)))

    def stored(self, token: SnapshotStored, out: Out) -> None:
        """The snapshot is durable: delete the older one."""
        self.storing = False
        if token.fetched:
            self.arrived = self._pop_unstored(token.id)
        older = self.latest
        if older is None or older.end < token.id.end:
            self.latest, self.bytes = token.id, token.size
        else:
            older = token.id if token.id != older else None
        if older is not None:
            out.do(Remove(file_of(older), SnapshotRemoved(older)))

    def not_stored(self, token: SnapshotStored) -> None:
        """Record that the write of a snapshot has failed because the disk is full."""
        self.storing = False
        if token.fetched:
            self._pop_unstored(token.id)

    def _pop_unstored(self, snapshot: SnapshotId) -> tuple[SnapshotId, SnapshotContent] | None:
        ids = [snapshot_id for snapshot_id, _ in self._unstored]
        return self._unstored.pop(ids.index(snapshot)) if snapshot in ids else None
