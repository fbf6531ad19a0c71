"""This module encodes and decodes the objects of a tier: manifests, their pages, and the indexes of segments.

An uploaded segment consists of an index, a snapshot of the producers at its end (`log.producers.producer_table`), and
parts. A part holds batches as they are in a log, in chunks of whole batches; the index has a checksum of each chunk.

Invariant: `decode(encode(x)) == x`, and bytes that were changed or cut raise `DamagedObject`.
"""

import struct
from bisect import bisect_right
from collections.abc import Iterable
from itertools import starmap
from operator import attrgetter
from typing import Final, NamedTuple

from crc32c import crc32c

from odradek.core.features.tiering.layout import names
from odradek.core.features.tiering.layout.names import ObjectName
from odradek.core.log.producers.producer_txns import Aborted
from odradek.core.types import Buffer, Offset, WallMs

_CRC: Final = struct.Struct(">I")
_MANIFEST_MAGIC: Final = b"OTM1"
_COPY_MANIFEST_MAGIC: Final = b"OTM2"
"""The format of a manifest or page that names objects in another cluster's folder. Only a copy writes it."""
_INDEX_MAGIC: Final = b"OTI1"
_ENTRY: Final = struct.Struct(">BqqqqqqqiqQq")
_COPY_ENTRY: Final = struct.Struct(_ENTRY.format + "17p")
_INDEX_HEAD: Final = struct.Struct(">qIII")
_CHUNK: Final = struct.Struct(">qqqIqqI")
_EPOCH: Final = struct.Struct(">iq")
_ABORTED: Final = struct.Struct(">qqq")


class DamagedObject(Exception):
    """Raised when an object cannot be decoded: it is corrupt, or a newer release wrote it."""


class ManifestEntry(NamedTuple):
    """An entry of a manifest, which is the root of the tree that lists a partition's uploaded segments.

    The entry stands for a segment (level 0), or for a page, which is an object with entries of the next lower level. It
    covers the offsets from `base` up to `next` (exclusive).
    """

    level: int
    base: Offset
    next: Offset
    position: int
    """The total bytes of the batches that were uploaded to this tier before this entry."""
    size: int
    """The total size, in bytes, of the batches that the entry covers, as they were first uploaded. An erasure leaves it
    unchanged, because it would otherwise have to change the `position` of all later entries."""
    segments: int
    max_time: WallMs
    retention_time: WallMs
    """The time from which retention counts: `max_time`, or for records without one the time of the upload."""
    epoch: int
    """The leader epoch of its last record."""
    number: int
    """The `Tier.number` that the upload of this object proposed to the controller. It is in the object's name (see
    `names`)."""
    salt: int
    """A random number that makes the name of the object unique."""
    object_size: int
    """The size in bytes of the segment's index object, or of the page object."""
    origin: bytes = b""
    """In a copy of a cluster, the incarnation (the top folder) of the original that has the entry's objects; empty if
    they lie beside the manifest."""

    def folder(self, manifest_folder: str) -> str:
        """Return the folder of the entry's objects."""
        return f"{self.origin.hex()}/{manifest_folder.partition('/')[2]}" if self.origin else manifest_folder

    def name(self, folder: str, kind: str = "") -> str:
        """Return the object name of the page, or of the segment's index. If `kind` is given, return the name of the
        segment's object of that kind. `folder` is that of the manifest."""
        folder = self.folder(folder)
        if self.level:
            return ObjectName(folder, self.next, self.number, self.salt, names.PAGE).text
        return ObjectName(folder, self.base, self.number, self.salt, kind or names.INDEX).text


class ChunkEntry(NamedTuple):
    """The location of a chunk, which is a run of whole batches with one checksum. It has `size` bytes from byte `at` of
    a part, one of the objects that hold an uploaded segment's batches.

    The first batch that a partition has uploaded may begin before `base`.
    """

    base: Offset
    next: Offset
    max_time: WallMs
    part: int
    at: int
    size: int
    crc: int


class SegmentIndex(NamedTuple):
    """The index of an uploaded segment, which holds everything that a reader needs apart from the batches."""

    chunks: tuple[ChunkEntry, ...]
    epochs: tuple[tuple[int, Offset], ...]
    """The leader epochs of its records, each with its first offset in this segment."""
    aborted: tuple[Aborted, ...]
    """The aborted transactions that overlap the segment."""
    producers: int
    """Bytes of the snapshot of producers; 0 if there is none."""

    def chunk_position(self, offset: Offset) -> int:
        """The position in `chunks` of the first chunk that ends after this offset."""
        return bisect_right(self.chunks, offset, key=attrgetter("next"))


def encode_manifest(entries: Iterable[ManifestEntry]) -> bytes:
    """Encode the entries of a manifest or a page."""
    entries = list(entries)
    if any(entry.origin for entry in entries):
        return with_crc(_COPY_MANIFEST_MAGIC, *starmap(_COPY_ENTRY.pack, entries))
    return with_crc(_MANIFEST_MAGIC, *(_ENTRY.pack(*entry[:-1]) for entry in entries))


def decode_manifest(data: Buffer, origin: bytes = b"") -> tuple[ManifestEntry, ...]:
    """Decode a manifest or a page into its entries, in offset order. `origin` is that of the page's own entry."""
    is_of_copy = data[: len(_COPY_MANIFEST_MAGIC)] == _COPY_MANIFEST_MAGIC
    layout = _COPY_ENTRY if is_of_copy else _ENTRY
    body = checked_body(_COPY_MANIFEST_MAGIC if is_of_copy else _MANIFEST_MAGIC, data)
    if len(body) % layout.size:
        raise DamagedObject(f"{len(body)} bytes are not whole entries")
    entries = tuple(starmap(ManifestEntry, layout.iter_unpack(body)))
    return inherited(entries, origin) if origin else entries


def inherited(entries: Iterable[ManifestEntry], origin: bytes) -> tuple[ManifestEntry, ...]:
    """Return the entries of a manifest or page of the cluster `origin`, as a copy of that cluster refers to them."""
    return tuple(entry._replace(origin=entry.origin or origin) for entry in entries)


def encode_index(index: SegmentIndex) -> bytes:
    """Encode the index of a segment."""
    return with_crc(
        _INDEX_MAGIC,
        _INDEX_HEAD.pack(index.producers, len(index.chunks), len(index.epochs), len(index.aborted)),
        *starmap(_CHUNK.pack, index.chunks),
        *starmap(_EPOCH.pack, index.epochs),
        *starmap(_ABORTED.pack, index.aborted),
    )


def decode_index(data: Buffer) -> SegmentIndex:
    """Decode the index of a segment. Raises `DamagedObject`."""
    body = checked_body(_INDEX_MAGIC, data)
    if len(body) < _INDEX_HEAD.size:
        raise DamagedObject(f"{len(body)} bytes are too few for an index")
    producers, chunks, epochs, aborted = _INDEX_HEAD.unpack_from(body)
    epochs_at = _INDEX_HEAD.size + chunks * _CHUNK.size
    aborted_at = epochs_at + epochs * _EPOCH.size
    if len(body) != aborted_at + aborted * _ABORTED.size:
        raise DamagedObject("the counts of the index do not fit its size")
    return SegmentIndex(
        tuple(map(ChunkEntry._make, _CHUNK.iter_unpack(body[_INDEX_HEAD.size : epochs_at]))),
        tuple(_EPOCH.iter_unpack(body[epochs_at:aborted_at])),
        tuple(map(Aborted._make, _ABORTED.iter_unpack(body[aborted_at:]))),
        producers,
    )


def check_chunk(chunk: ChunkEntry, data: Buffer) -> None:
    """Raise `DamagedObject` unless these are the bytes of the chunk."""
    if len(data) != chunk.size:
        raise DamagedObject(f"the chunk at offset {chunk.base} has {len(data)} bytes, not {chunk.size}")
    if crc32c(data) != chunk.crc:
        raise DamagedObject(f"the checksum of the chunk at offset {chunk.base} is wrong")


def with_crc(*parts: bytes) -> bytes:
    """Join the parts, of which the first is a magic number, and append a CRC."""
    body = b"".join(parts)
    return body + _CRC.pack(crc32c(body))


def checked_body(magic: bytes, data: Buffer) -> memoryview:
    """Check the magic number and the CRC, and return the bytes between them. Raises `DamagedObject`."""
    view = memoryview(data)
    end = len(view) - _CRC.size
    if end < len(magic) or crc32c(view[:end]) != _CRC.unpack_from(view, end)[0]:
        raise DamagedObject("the checksum is wrong")
    if view[: len(magic)] != magic:
        raise DamagedObject(f"the format is {bytes(view[: len(magic)])!r}, not {magic!r}")
    return view[len(magic) : end]
