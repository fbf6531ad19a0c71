"""This module packs and unpacks the plain fetches of readers that keep up with their partitions, without building
message objects.

A *plain* request is a Fetch of one of the `PLAIN_VERSIONS` in a fetch session, which only names new positions: it
removes no partition from the session, and its partitions have no tagged fields. A plain response has no errors, no
aborted transactions, no preferred read replica and no tagged fields. In both, each array has fewer than `COUNT_MAX`
elements, so that its length takes one byte. All other fetches are left to the general codecs, and so is the unpacking
of a response with a throttle time, for read_committed, with null records, or with 2 MiB of records for one partition.

Invariant: a frame that is packed here has the bytes that the general encoder gives, and a frame that is unpacked here
has the values that the general decoder gives.
"""

from struct import Struct
from struct import error as struct_error
from typing import Any, Final, NamedTuple

from odradek.core.effects import Chunks, FileSlice
from odradek.core.types import Offset, made
from odradek.core.wire.fetch import FetchRequest
from odradek.core.wire.frames import decode_response
from odradek.core.wire.primitives import uvarint
from odradek.core.wire.schema import INT64_MAX
from odradek.core.wire.structs import encode_struct

FETCH: Final = 1
PLAIN_VERSIONS: Final = (15, 16, 17, 18)
"""The versions in which plain requests and responses have the layout of this module. A new version takes the general
path until it is added here."""

PLAIN_VERSION: Final = PLAIN_VERSIONS[-1]
"""The version in which followers pack their fetches, if it is the highest that both nodes support."""

COUNT_MAX: Final = 127
"""A compact array stores its length plus one, and a number below 128 takes one byte. The loops over such an array
therefore count from 1."""

_NO_TAGS: Final = b"\0"
_SETTINGS_BYTES: Final = 17
"""The size of the fields before the session epoch in a request: from `max_wait_ms` to the session id."""

_NO_ERROR: Final = bytes(7)
"""In a response, the bytes before the session id: no tagged fields in the header, no throttle time, and no error."""

_NOTHING_SPECIAL: Final = b"\0\xff\xff\xff\xff"
"""In a partition of a response, the null array of aborted transactions, and the preferred read replica -1."""

_NOTHING_ABORTED: Final = b"\1\xff\xff\xff\xff"
"""In a partition of a response to a consumer with read_committed, the empty array of aborted transactions, and the
preferred read replica -1."""

_EPOCH_AND_COUNT: Final = Struct(">iB")
_TOPIC: Final = Struct(">16sB")
_POSITION: Final = Struct(">iiqiqiB")
_RESPONSE: Final = Struct(">i7siB")
_FRAMED_RESPONSE: Final = Struct(">iixi2xiB")
_RESULT: Final = Struct(">i2xqqq5s")
_READ_RESULT: Final = Struct(">ihq8xq5sBBB")
"""A partition of a response, and the three bytes at which the length of its records begins."""


class FetchPosition(NamedTuple):
    """The fields of `FetchPartition` that a follower sends, as a value that is cheap to make and to compare."""

    partition: int
    current_leader_epoch: int
    fetch_offset: Offset
    last_fetched_epoch: int
    log_start_offset: Offset
    partition_max_bytes: int
    high_watermark: Offset = INT64_MAX
    """This is a tagged field, so a request is plain only while it has its default."""


class PlainResult(NamedTuple):
    """The fields of `PartitionData` that a follower reads, for one partition of a plain response."""

    high_watermark: Offset
    log_start_offset: Offset
    records: memoryview
    error_code: int
    diverging_epoch: None
    """This and `error_code`, which is 0, let a follower read the result like a `PartitionData`."""

    @property
    def clean_end(self) -> Offset:
        """A plain response has no tagged fields, so this one has its default."""
        return 0


PartitionKey = tuple[bytes, int]
"""A topic id and a partition. As a key, it equals the `TopicPartition` of the same values."""


class PlainResponse(NamedTuple):
    """The content of a plain response."""

    error_code: int
    session_id: int
    results: list[tuple[PartitionKey, PlainResult]]


SentResult = tuple[int, Offset, Offset, Offset, FileSlice | None]
"""What a leader sends for a partition: its index, high watermark, last stable offset, log start offset and records."""


def without_partitions(request: FetchRequest, session_id: int) -> FetchRequest:
    """Return a request with the reader and the settings of `request`, in this session, that names no partitions."""
    return FetchRequest(
        replica_state=request.replica_state,
        max_wait_ms=request.max_wait_ms,
        min_bytes=request.min_bytes,
        max_bytes=request.max_bytes,
        isolation_level=request.isolation_level,
        session_id=session_id,
        rack_id=request.rack_id,
    )


class FetchForm:
    """A form is a template of the bytes that all plain requests of one fetch session have in common. They are taken
    from what the general encoder makes of `empty`, which is a request of that session without partitions."""

    __slots__ = ("_settings", "_suffix")

    def __init__(self, empty: FetchRequest, version: int = PLAIN_VERSION) -> None:
        encoded = encode_struct(empty, version)
        self._settings = encoded[:_SETTINGS_BYTES]
        self._suffix = encoded[_SETTINGS_BYTES + _EPOCH_AND_COUNT.size :]
        """The bytes after the topics, which name the follower or the rack of the consumer."""

    def pack(self, session_epoch: int, topics: dict[bytes, list[FetchPosition]]) -> bytes | None:
        """Return the body of a request with these positions, by topic id; None if that request is not plain."""
        if len(topics) >= COUNT_MAX:
            return None
        parts = [self._settings, _EPOCH_AND_COUNT.pack(session_epoch, len(topics) + 1)]
        for topic_id, positions in topics.items():
            if len(positions) >= COUNT_MAX:
                return None
            parts.append(_TOPIC.pack(topic_id, len(positions) + 1))
            for position in positions:
                if position.high_watermark != INT64_MAX:
                    return None
                parts.append(_POSITION.pack(*position[:6], 0))
            parts.append(_NO_TAGS)
        parts.append(self._suffix)
        return b"".join(parts)

    def unpack(self, frame: memoryview, at: int) -> tuple[int, list[tuple[bytes, tuple[int, ...]]]] | None:
        """Return the session epoch and the positions of the request whose body begins at byte `at` of `frame`, or None
        if it is not a plain request of this form. Each position is a topic id, and a tuple that begins with the first
        six fields of `FetchPosition`."""
        if frame[at : at + _SETTINGS_BYTES] != self._settings:
            return None
        positions = []
        try:
            session_epoch, topics = _EPOCH_AND_COUNT.unpack_from(frame, at + _SETTINGS_BYTES)
            at += _SETTINGS_BYTES + _EPOCH_AND_COUNT.size
            if not 0 < topics <= COUNT_MAX:
                return None
            for _ in range(1, topics):
                topic_id, count = _TOPIC.unpack_from(frame, at)
                at += _TOPIC.size
                if not 0 < count <= COUNT_MAX:
                    return None
                for _ in range(1, count):
                    position = _POSITION.unpack_from(frame, at)
                    at += _POSITION.size
                    if position[-1]:  # It has tagged fields.
                        return None
                    positions.append((topic_id, position))
                if frame[at]:
                    return None
                at += 1
        except struct_error, IndexError:
            return None
        return (session_epoch, positions) if frame[at:] == self._suffix else None


def pack_response(
    correlation_id: int,
    session_id: int,
    topics: dict[bytes, list[SentResult]],
    reads_committed: bool = False,
    throttle_time_ms: int = 0,
) -> Chunks:
    """Return the whole frame of a plain response with these results, by topic id. There must be fewer than `COUNT_MAX`
    topics, and fewer results for each."""
    chunks: list[Any] = []
    constant_fields = _NOTHING_ABORTED if reads_committed else _NOTHING_SPECIAL
    pending = b""  # The bytes since the last records.
    size = 17  # The header, the fields before the topics, and the tagged fields at the end.
    for topic_id, results in topics.items():
        pending += _TOPIC.pack(topic_id, len(results) + 1)
        for index, high_watermark, last_stable_offset, start, records in results:
            pending += _RESULT.pack(index, high_watermark, last_stable_offset, start, constant_fields)
            if records is None:
                pending += b"\1\0"  # No records, and no tagged fields.
            else:
                pending += uvarint(records.size + 1)
                size += len(pending) + records.size
                chunks += (pending, records)
                pending = _NO_TAGS
        pending += _NO_TAGS
    chunks.append(pending + _NO_TAGS)
    head = _FRAMED_RESPONSE.pack(size + len(pending), correlation_id, throttle_time_ms, session_id, len(topics) + 1)
    chunks[0] = head + chunks[0]
    return tuple(chunks)


def unpack_response(api_key: int, version: int, frame: memoryview) -> tuple[int, Any]:
    """Return the correlation id and the body of a Fetch response of `PLAIN_VERSION`, like `frames.decode_response`. The
    body is a `PlainResponse` if the response is plain, and otherwise a `FetchResponse`."""
    try:
        unpacked = _unpack_plain(frame)
    except struct_error, IndexError:
        unpacked = None
    return unpacked or decode_response(api_key, version, frame)


def _unpack_plain(frame: memoryview) -> tuple[int, PlainResponse] | None:
    correlation_id, flags, session_id, topics = _RESPONSE.unpack_from(frame)
    if flags != _NO_ERROR or not 0 < topics <= COUNT_MAX:
        return None
    at = _RESPONSE.size
    results = []
    for _ in range(1, topics):
        topic_id, count = _TOPIC.unpack_from(frame, at)
        at += _TOPIC.size
        if not 0 < count <= COUNT_MAX:
            return None
        for _ in range(1, count):
            index, error, high_watermark, start, replica, low, middle, high = _READ_RESULT.unpack_from(frame, at)
            # The length of the records plus one is a varint, which begins 35 bytes into the partition.
            if 0 < low < 0x80:
                first = at + 36
                at = first + low - 1
            elif low and 0 < middle < 0x80:
                first = at + 37
                at = first + low - 0x81 + (middle << 7)
            elif low and middle and 0 < high < 0x80:
                first = at + 38
                at = first + low - 0x81 + ((middle - 0x80) << 7) + (high << 14)
            else:
                return None
            if error or replica != _NOTHING_SPECIAL or frame[at]:
                return None
            results.append(((topic_id, index), made(PlainResult, (high_watermark, start, frame[first:at], 0, None))))
            at += 1
        if frame[at]:
            return None
        at += 1
    if frame[at] or at + 1 != len(frame):
        return None
    return correlation_id, made(PlainResponse, (0, session_id, results))
