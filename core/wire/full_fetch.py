"""This module splits a full fetch into its parts, and encodes the parts of its response.

A *full* fetch names all partitions of its consumer, and gets all of them in its response. The request has a list of
*entries*. Each is a *topic field* (the encoded name or id of a topic), and an array of *positions* (encoded
`FetchPartition`s), which have a fixed size unless they have tagged fields. A topic may have several entries. The
response has one entry for each topic, with a *result* (an encoded `PartitionData`) for each position.

Invariant: the parts have the values that the general decoder gives, and the bytes that the general encoder gives.
"""

import re
from functools import cache
from itertools import chain
from struct import Struct
from typing import Any, Final

from odradek.core.types import NO_TOPIC_ID, Offset, TopicId
from odradek.core.wire.compile import nested_decoder, nested_encoder
from odradek.core.wire.fetch import FetchPartition, FetchRequest, FetchResponse, PartitionData
from odradek.core.wire.primitives import Budget, WireError, read_uvarint, uvarint
from odradek.core.wire.schema import INT32_MAX, shape
from odradek.core.wire.structs import encode_struct

FULL_VERSIONS: Final = range(4, 19)
"""The versions that have the layout of this module. A new version takes the general path until it is added here."""

SMALL_ENTRY_POSITIONS: Final = 32
FEW_ENTRIES: Final = 8
"""If more than so many entries follow, those with at most `SMALL_ENTRY_POSITIONS` are found by a regular expression,
so that no Python code runs for each of a consumer's many small topics. The expression needs counts of a fixed size,
so they must stay below 127."""

TOPIC_NAME_BYTES_MAX: Final = 249
_TOPIC_ID_BYTES: Final = 16
_CLIENT_ID_AT: Final = 10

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
        self.records_at = self.result_bytes - len(self.encode_count(0) + self.no_tags)
        """Where the size of the records stands in such a result. Only the records and `no_tags` follow it."""
        self._offsets = Struct(">i2xqqq")
        """The beginning of a result: the partition, no error, and three offsets. Version 4 lacks the last of them."""
        self._offsets_bytes = self._offsets.size if version >= 5 else self._offsets.size - 8
        self._uncommitted_suffix = self._after_offsets(PartitionData(records=b"", aborted_transactions=None))
        self._committed_suffix = self._after_offsets(PartitionData(records=b"", aborted_transactions=()))
        """The two suffixes are the bytes of an empty result after its offsets, at each isolation level."""
        self._fetch_offset_at = 8 if version >= 9 else 4
        self._decode_position = nested_decoder(FetchRequest, FetchPartition, version)
        replica_id_bytes = 4 if version <= 14 else 0
        session_bytes = 8 if version >= 7 else 0
        self._settings_bytes = replica_id_bytes + 13 + session_bytes
        """The size of the fields before the entries of a request."""
        self._no_entries = self.encode_count(0)
        self._entries_at = 10 if version >= 7 else 4
        """The size of the fields before the entries of a response."""
        self._small_entry: re.Pattern[bytes] | None = None

    def _after_offsets(self, data: PartitionData) -> bytes:
        chunks: list[Any] = self.encode_result(data)[0]
        return b"".join(chunks)[self._offsets_bytes :]

    def encode_count(self, count: int) -> bytes:
        """Encode the length of an array, or the size of records."""
        return uvarint(count + 1) if self._is_flexible else count.to_bytes(4, "big")

    def split(self, frame: bytes, entries_max: int) -> tuple[bytes, list[Entry], int]:
        """Return the frame of the same request without entries, the entries, and where the last position ends.
        There must be from 1 to `entries_max` entries, and each must have a position. The result is valid only if
        `decode_position` accepts all positions."""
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
        return frame[:start] + self._no_entries + frame[at:], entries, at - len(self.no_tags)

    def _read_count(self, frame: bytes, at: int) -> tuple[int, int]:
        """Return the length of the array or compact string at byte `at`, and the byte at which its content begins."""
        if not self._is_flexible:
            return int.from_bytes(frame[at : at + 4], "big"), at + 4
        count, at = read_uvarint(frame, at)
        return count - 1, at

    def _read_entries(self, frame: bytes, at: int, entry_count: int) -> tuple[list[Entry], int]:
        """Return the entries that begin at byte `at`, and the byte after them."""
        entries: list[Entry] = []
        is_flexible = self._is_flexible
        while len(entries) < entry_count:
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
            if count <= SMALL_ENTRY_POSITIONS and entry_count - len(entries) > FEW_ENTRIES:
                small, at = self._read_small_entries(frame, at, entry_count - len(entries))
                entries += small
        if at > len(frame):
            raise WireError("the request is cut short")
        return entries, at

    def _read_small_entries(self, frame: bytes, at: int, count_max: int) -> tuple[list[Entry], int]:
        """Return the small entries that follow each other from byte `at`, if any, and the byte after them."""
        if self._small_entry is None:
            self._small_entry = self._compile_small_entry()
        entries: list[Entry] = self._small_entry.findall(frame, at)[:count_max]
        if entries and entries[-1] == (b"", b""):
            entries.pop()
        count_and_tags_bytes = len(self._no_entries) + len(self.no_tags)
        return entries, at + sum(map(len, chain.from_iterable(entries))) + len(entries) * count_and_tags_bytes

    def _compile_small_entry(self) -> re.Pattern[bytes]:
        """Return an expression whose groups are the topic field and the positions of a small entry. Where no such entry
        begins, it matches all the rest with empty groups, so a search never skips a byte."""
        if self.by_id:
            fields = [b".{%d}" % _TOPIC_ID_BYTES]
        else:
            fields = []
            for size in range(1, TOPIC_NAME_BYTES_MAX + 1):
                encoded_size = self.encode_count(size) if self._is_flexible else size.to_bytes(2, "big")
                fields.append(b"%b.{%d}" % (re.escape(encoded_size), size))
        arrays = [  # Each alternative looks back at the count, which belongs to neither group.
            b"(?<=%b).{%d}" % (re.escape(self.encode_count(count)), count * self.position_bytes)
            for count in range(1, SMALL_ENTRY_POSITIONS + 1)
        ]
        entry = b"(%b).{%d}(%b)%b" % (b"|".join(fields), len(self._no_entries), b"|".join(arrays), self.no_tags)
        return re.compile(entry + b"|.+", re.DOTALL)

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

    def with_offset(self, position: bytes, fetch_offset: Offset) -> bytes:
        """Return the same position with another fetch offset."""
        at = self._fetch_offset_at
        return position[:at] + fetch_offset.to_bytes(8, "big") + position[at + 8 :]

    def empty_result(
        self, partition: int, high_watermark: Offset, last_stable: Offset, start: Offset, reads_committed: bool
    ) -> bytes:
        """Return the result for a partition that has no error and no records."""
        offsets = self._offsets.pack(partition, high_watermark, last_stable, start)[: self._offsets_bytes]
        return offsets + (self._committed_suffix if reads_committed else self._uncommitted_suffix)

    def around_entries(self, fields: FetchResponse, count: int) -> tuple[bytes, bytes]:
        """Return the bytes of a response from its correlation id to its `count` entries, and those after the entries.
        `fields` has the other fields of the response, and no entries."""
        empty = encode_struct(fields, self.version)
        before = self.no_tags + empty[: self._entries_at] + self.encode_count(count)
        return before, empty[self._entries_at + len(self._no_entries) :]


@cache
def layout_of(version: int) -> FullFetchLayout:
    """Return the layout of one of the `FULL_VERSIONS`."""
    return FullFetchLayout(version)


def positions_by_topic(entries: list[Entry]) -> dict[bytes, bytes]:
    """Return the positions of each topic field, in the order of the response."""
    by_topic = dict(entries)
    if len(by_topic) == len(entries):
        return by_topic
    first_field, first_positions = entries[0]
    if len(by_topic) == len(entries) - 1 and first_field == entries[-1][0]:  # The request begins within a topic.
        by_topic[first_field] = first_positions + by_topic[first_field]
        return by_topic
    parts: dict[bytes, list[bytes]] = {}
    for field, positions in entries:
        parts.setdefault(field, []).append(positions)
    return dict(zip(parts, map(b"".join, parts.values()), strict=True))
