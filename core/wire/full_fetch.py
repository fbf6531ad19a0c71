"""This module splits a full fetch into its parts, and joins the parts of its response, without looking into them.

A *full* fetch names all partitions of its consumer, and gets all of them in its response. The request has a list of
*entries*. Each is a *topic field* (the encoded name or id of a topic), and an array of *positions* (encoded
`FetchPartition`s), which have a fixed size unless they have tagged fields. A topic may have several entries. The
response has one entry for each topic, with a *result* (an encoded `PartitionData`) for each position.

Invariant: the parts have the values that the general decoder gives, and the joined response has the bytes that the
general encoder gives.
"""

from functools import cache
from struct import Struct
from typing import Any, Final

from odradek.core.effects import Chunks
from odradek.core.types import NO_TOPIC_ID, TopicId
from odradek.core.wire.compile import nested_decoder, nested_encoder
from odradek.core.wire.fetch import FetchPartition, FetchRequest, FetchResponse, PartitionData
from odradek.core.wire.primitives import Budget, WireError, read_uvarint, uvarint
from odradek.core.wire.schema import INT32_MAX, shape
from odradek.core.wire.structs import encode_struct

FULL_VERSIONS: Final = range(4, 19)
"""The versions that have the layout of this module. A new version takes the general path until it is added here."""

TOPIC_NAME_BYTES_MAX: Final = 249
_TOPIC_ID_BYTES: Final = 16
_CLIENT_ID_AT: Final = 10
_SIZE_AND_CORRELATION_ID: Final = Struct(">ii")

Entry = tuple[bytes, bytes]
"""A topic field, and the positions that follow it."""


class FullFetchLayout:
    """The layout of the requests and responses of one version. Its methods raise `WireError` for bytes that are invalid
    or unusual, and the general decoder must then judge them."""

    def __init__(self, version: int) -> None:
        self.version = version
        self.by_id = version >= 13
        """Whether a topic field is an id, and not a name."""
        self._is_flexible = shape(FetchRequest).is_flexible(version)
        self.no_tags = b"\0" if self._is_flexible else b""
        """The end of a header or an entry that has no tagged fields."""
        self.position_bytes = nested_encoder(FetchRequest, FetchPartition, version)(FetchPartition())[1]
        self.encode_result = nested_encoder(FetchResponse, PartitionData, version)
        self.result_bytes = self.encode_result(PartitionData(records=b""))[1]
        """The size of a result without records, aborted transactions and tagged fields."""
        self._decode_position = nested_decoder(FetchRequest, FetchPartition, version)
        replica_id_bytes = 4 if version <= 14 else 0
        session_bytes = 8 if version >= 7 else 0
        self._settings_bytes = replica_id_bytes + 13 + session_bytes
        """The size of the fields before the entries of a request."""
        self._no_entries = self.encode_count(0)
        self._entries_at = 10 if version >= 7 else 4
        """The size of the fields before the entries of a response."""
        self._plain_response = encode_struct(FetchResponse(), version)

    def encode_count(self, count: int) -> bytes:
        """Encode the length of an array."""
        return uvarint(count + 1) if self._is_flexible else count.to_bytes(4, "big")

    def split(self, frame: bytes, entries_max: int) -> tuple[bytes, list[Entry]]:
        """Return the frame of the same request without entries, and the entries. There must be from 1 to `entries_max`
        entries, and each must have a position. The result is valid only if `decode_position` accepts all positions."""
        header_end = _CLIENT_ID_AT + max(0, int.from_bytes(frame[8:_CLIENT_ID_AT], "big", signed=True))
        if not frame.startswith(self.no_tags, header_end):
            raise WireError("the header is cut short, or has tagged fields")
        start = header_end + len(self.no_tags) + self._settings_bytes
        try:
            count, at = self._read_count(frame, start)
            if not 0 < count <= entries_max:
                raise WireError(f"{count} entries")
            entries, at = self._read_entries(frame, at, count)
        except IndexError:
            raise WireError("the request is cut short") from None
        return frame[:start] + self._no_entries + frame[at:], entries

    def _read_count(self, frame: bytes, at: int) -> tuple[int, int]:
        """Return the length of the array or compact string at byte `at`, and the byte at which its content begins."""
        if not self._is_flexible:
            return int.from_bytes(frame[at : at + 4], "big"), at + 4
        count, at = read_uvarint(frame, at)
        return count - 1, at

    def _read_entries(self, frame: bytes, at: int, entry_count: int) -> tuple[list[Entry], int]:
        """Return the entries that begin at byte `at`, and the byte after them."""
        entries = []
        is_flexible = self._is_flexible
        for _ in range(entry_count):
            field_end = at + _TOPIC_ID_BYTES if self.by_id else self._name_end(frame, at)
            count = frame[field_end] - 1  # In flexible versions, a count below 127 takes one byte.
            first = field_end + 1
            if count >= 127 or not is_flexible:
                count, first = self._read_count(frame, field_end)
            end = first + count * self.position_bytes
            if count < 1 or (is_flexible and frame[end]):
                raise WireError("an entry is empty, or has tagged fields")
            entries.append((frame[at:field_end], frame[first:end]))
            at = end + 1 if is_flexible else end
        if at > len(frame):
            raise WireError("the request is cut short")
        return entries, at

    def _name_end(self, frame: bytes, at: int) -> int:
        if not self._is_flexible:
            return at + 2 + (frame[at] << 8) + frame[at + 1]
        size, at = self._read_count(frame, at)
        return at + max(0, size)

    def decode_topic(self, field: bytes) -> tuple[str, TopicId]:
        """Return the name and the id in a topic field, of which the version has only one. A field is accepted only in
        its shortest encoding, so different fields mean different topics."""
        if self.by_id:
            return "", TopicId(field)
        name = field[self._read_count(field, 0)[1] :] if self._is_flexible else field[2:]
        is_shortest = not self._is_flexible or field == self.encode_count(len(name)) + name
        if not (is_shortest and name.isascii() and len(name) <= TOPIC_NAME_BYTES_MAX):
            raise WireError("unusual name of a topic")
        return name.decode(), NO_TOPIC_ID

    def decode_position(self, position: bytes) -> FetchPartition:
        """Decode a position that has no tagged fields."""
        budget = Budget(INT32_MAX, tags=0, tag_bytes=0)
        decoded: FetchPartition = self._decode_position(memoryview(position), 0, len(position), budget)[0]
        return decoded

    def splitter(self, count: int) -> Struct:
        """Return a `Struct` that cuts the bytes of so many positions into the single ones."""
        return Struct(f"{self.position_bytes}s" * count)

    def join(self, correlation_id: int, fields: FetchResponse | None, count: int, entries: "ChunkWriter") -> Chunks:
        """Return the whole frame of a response with `count` entries. `fields` has the other fields and no entries, or
        is None if they all have their defaults."""
        empty = self._plain_response if fields is None else encode_struct(fields, self.version)
        head = self.no_tags + empty[: self._entries_at] + self.encode_count(count)
        entries.pending.append(empty[self._entries_at + len(self._no_entries) :])
        entries.flush()
        chunks = entries.chunks
        chunks[0] = _SIZE_AND_CORRELATION_ID.pack(4 + len(head) + entries.size, correlation_id) + head + chunks[0]
        return tuple(chunks)


class ChunkWriter:
    """This class collects the chunks of a frame, and joins neighbouring `bytes` into one chunk."""

    __slots__ = ("chunks", "pending", "size")

    def __init__(self) -> None:
        self.chunks: list[Any] = []
        self.size = 0
        """The bytes in `chunks`."""
        self.pending: list[bytes] = []
        """The bytes that follow `chunks`. Callers append to this list."""

    def add(self, chunks: list[Any], size: int) -> None:
        """Append the output of an encoder, which may include slices of files."""
        self.size += size
        for chunk in chunks:
            if type(chunk) is bytes:
                self.pending.append(chunk)
                self.size -= len(chunk)
            else:
                self.flush()
                self.chunks.append(chunk)

    def flush(self) -> None:
        """Make one chunk of the pending bytes."""
        joined = b"".join(self.pending)
        self.pending.clear()
        if joined:
            self.chunks.append(joined)
            self.size += len(joined)


@cache
def layout_of(version: int) -> FullFetchLayout:
    """Return the layout of one of the `FULL_VERSIONS`."""
    return FullFetchLayout(version)


def positions_by_topic(entries: list[Entry]) -> dict[bytes, bytes]:
    """Return the positions of each topic field, in the order of the response."""
    by_topic = dict(entries)
    if len(by_topic) == len(entries):
        return by_topic
    parts: dict[bytes, list[bytes]] = {}
    for field, positions in entries:
        parts.setdefault(field, []).append(positions)
    return dict(zip(parts, map(b"".join, parts.values()), strict=True))
