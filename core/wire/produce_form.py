"""A form is a template of the bytes that a client's Produce requests for one topic, and their responses, have in
common.

Only the correlation id, the partition and the records vary.  The fixed bytes are made by the general encoder.

Invariant: a frame that fits the form decodes to the request that the form was made from, except for these three fields.
"""

from struct import Struct
from typing import Final

from odradek.core.wire.frames import encode_request, encode_response, payload
from odradek.core.wire.produce import (
    PartitionProduceData,
    PartitionProduceResponse,
    ProduceRequest,
    ProduceResponse,
    TopicProduceData,
    TopicProduceResponse,
)
from odradek.core.wire.registry import APIS

PRODUCE: Final = 0
FORM_VERSIONS: Final = (7, 8, 9, 10, 11, 12, 13)
"""The versions of Produce whose requests can be matched against a byte template (`ProduceForm`) instead of being
decoded. Older versions have other rules for batches, and other fields in the response. A new version takes the general
path until it is added here."""

_NO_TAGS: Final = bytes(3)
"""The last three bytes of a flexible Produce request in which the partition, the topic and the request have no tagged
fields."""

_RESULT: Final = Struct(">ihqqq")
"""The layout of a partition's result in the response: partition, error, base offset, append time, log start."""


class ProduceForm:
    """The template for non-transactional Produce requests with one partition, and for their successful responses."""

    __slots__ = (
        "_after",
        "_api",
        "_before",
        "_fixed",
        "_flexible",
        "_pack",
        "_records_at",
        "_size",
        "_unpack",
        "name",
        "topic_id",
    )

    def __init__(self, request: ProduceRequest, version: int, client_id: str | None) -> None:
        assert version in FORM_VERSIONS
        assert request.transactional_id is None
        self.name = name = request.topic_data[0].name
        self.topic_id = topic_id = bytes(request.topic_data[0].topic_id)
        topic = TopicProduceData(name=name, topic_id=topic_id, partition_data=(PartitionProduceData(records=b""),))
        empty = ProduceRequest(acks=request.acks, timeout_ms=request.timeout_ms, topic_data=(topic,))
        request_bytes = payload(encode_request(PRODUCE, version, 0, client_id, empty))
        # In all versions its last 8 bytes vary: the partition, then a length of 4 bytes, or one of 1 and the tags.
        self._api, self._fixed = request_bytes[:4], request_bytes[8:-8]
        self._flexible = APIS[PRODUCE].is_flexible(version)
        self._unpack = Struct(f">4si{len(self._fixed)}si{'4s' if self._flexible else 'i'}").unpack_from
        self._records_at = len(request_bytes)

        result = PartitionProduceResponse(index=1, base_offset=2, log_append_time_ms=3, log_start_offset=4)
        results = (TopicProduceResponse(name=name, topic_id=topic_id, partition_responses=(result,)),)
        response_bytes = payload(encode_response(PRODUCE, version, 0, ProduceResponse(responses=results)))
        self._size = len(response_bytes)
        self._before, _, self._after = response_bytes[4:].rpartition(_RESULT.pack(1, 0, 2, 3, 4))
        self._pack = Struct(f">ii{len(self._before)}s{_RESULT.format[1:]}{len(self._after)}s").pack

    def read(self, frame: memoryview) -> tuple[int, int, memoryview] | None:
        """Return the correlation id, partition and records of a request frame; None if the frame does not fit this
        template. In a flexible version, records of 2 MiB or more never fit."""
        at, end = self._records_at, len(frame)
        if end < at:
            return None
        api, correlation_id, fixed, partition, length = self._unpack(frame)
        if fixed != self._fixed or api != self._api:
            return None
        if self._flexible:
            low, middle, high, _ = length  # A varint of the length plus one.
            if low < 0x80:
                at, length = at - 3, low - 1
            elif middle < 0x80:
                at, length = at - 2, low - 0x81 + (middle << 7)
            elif high < 0x80:
                at, length = at - 1, low - 0x81 + (middle - 0x80 << 7) + (high << 14)
            else:
                return None
            end -= 3
            if length < 0 or frame[end:] != _NO_TAGS:
                return None
        return (correlation_id, partition, frame[at:end]) if at + length == end else None

    def success(self, correlation_id: int, partition: int, base_offset: int, log_start: int) -> bytes:
        """Build the whole frame of a successful response, without an append time."""
        return self._pack(
            self._size, correlation_id, self._before, partition, 0, base_offset, -1, log_start, self._after
        )
