"""This module encodes and decodes whole frames: the header and the body of a request or a response.

Flexible headers have two exceptions.  The client id stays an old-style nullable string even in the flexible request
header (KIP-482).  The response to ApiVersions has the old header in every version, because the client does not know the
broker's versions yet (KIP-511).

Invariant: a frame is decoded whole or rejected.  Bytes after a request are ignored, as in Kafka: librdkafka 2.16 sends
three with Metadata 13.  Bytes after a response are an error.
"""

from functools import cache
from struct import Struct
from typing import Any, Final, NamedTuple

from odradek.core.effects import Chunks
from odradek.core.limits import Limits
from odradek.core.types import Buffer, made
from odradek.core.wire.compile import Decode, Encode, decoder, encoder
from odradek.core.wire.primitives import Budget, EncodeError, WireError, budget_of, read_text
from odradek.core.wire.reading import skip_tags
from odradek.core.wire.registry import APIS, ApiSchema

API_VERSIONS: Final = 18
PRODUCE_FLEXIBLE_SINCE: Final = 9
FRAME_BYTES_MAX: Final = 0x7FFFFF00
"""The maximum size of a frame's body when encoding: the largest value of the four-byte size prefix, less a margin for
the header."""

DEFAULT_LIMITS: Final = Limits()
RESPONSE_LIMITS: Final = Limits(decoded_bytes_factor=64)
"""The limits for decoding responses. Responses come from trusted nodes of the same cluster, but their decoded size is
still bounded."""

_peek: Final = Struct(">hhi").unpack_from
_head: Final = Struct(">hhih").unpack_from
_pack_head: Final = Struct(">ihhih").pack
_pack_size_and_id: Final = Struct(">ii").pack
_pack_flexible: Final = Struct(">iix").pack
_id_and_tags: Final = Struct(">iB").unpack_from


class UnsupportedApi(Exception):
    """A valid header names an API or version that is not declared. Respond with UNSUPPORTED_VERSION, or close the
    connection."""

    def __init__(self, api_key: int, api_version: int, correlation_id: int) -> None:
        super().__init__(f"API {api_key} has no version {api_version} here")
        self.api_key = api_key
        self.api_version = api_version
        self.correlation_id = correlation_id


class Request(NamedTuple):
    """One decoded request: the fields of its header, and its body."""

    api_key: int
    api_version: int
    correlation_id: int
    client_id: str | None
    body: Any
    """An instance of the API's request class. Records in it are slices of the frame."""
    size: int
    """The memory that the request takes while it is served: the bytes of its frame and of the decoded objects."""


def _declared(key: int, version: int) -> ApiSchema:
    api = APIS.get(key)
    if api is None or not api.has(version):
        raise UnsupportedApi(key, version, -1)
    return api


# The function for a body, and whether its header is flexible.  Most APIs need only two of the four in one process.


@cache
def _request_decoder(key: int, version: int) -> tuple[Decode, bool]:
    api = _declared(key, version)
    return decoder(api.request, version), api.is_flexible(version)


@cache
def _request_encoder(key: int, version: int) -> tuple[Encode, bool]:
    api = _declared(key, version)
    return encoder(api.request, version), api.is_flexible(version)


@cache
def _response_decoder(key: int, version: int) -> tuple[Decode, bool]:
    api = _declared(key, version)
    return decoder(api.response, version), api.is_flexible(version) and key != API_VERSIONS


@cache
def _response_encoder(key: int, version: int) -> tuple[Encode, bool]:
    api = _declared(key, version)
    return encoder(api.response, version), api.is_flexible(version) and key != API_VERSIONS


def peek(frame: Buffer) -> tuple[int, int, int]:
    """Return (API key, version, correlation id) from a request frame without its size prefix. Raises `WireError` if the
    frame has fewer than 8 bytes."""
    if len(frame) < 8:
        raise WireError(f"frame of {len(frame)} bytes is too short for a request header")
    key, version, correlation_id = _peek(frame)
    return key, version, correlation_id


def peek_client_id(frame: Buffer) -> str:
    """Return the client id of a request frame that cannot be decoded; it is empty if the header has none."""
    size = _head(frame)[3] if len(frame) >= 10 else 0
    return str(frame[10 : 10 + size], "utf-8", "replace") if 0 < size <= len(frame) - 10 else ""


def is_transactional_produce(head: bytes) -> bool:
    """Return whether the Produce request that begins with these bytes may have a transactional id. It does unless the
    bytes show that the id, which is the first field of the body, is null."""
    version = int.from_bytes(head[2:4], "big")
    body_at = 10 + max(0, int.from_bytes(head[8:10], "big", signed=True))
    # A flexible header ends with the number of its tagged fields, and a compact string is null if its length is 0.
    null_id = b"\0\0" if version >= PRODUCE_FLEXIBLE_SINCE else b"\xff\xff"
    return head[body_at : body_at + 2] != null_id


def decode_request(frame: memoryview, limits: Limits = DEFAULT_LIMITS, decoded_bytes_max: int | None = None) -> Request:
    """Decode a request frame without its size prefix. `decoded_bytes_max` limits the memory of the decoded objects, and
    with it the decoding time.

    Raises `WireError` for invalid bytes, after which the connection must be closed, and `UnsupportedApi` for a key or
    version that is not declared. The body's records are slices of `frame`; everything else is copied.
    """
    end = len(frame)
    if end < 10:
        raise WireError(f"frame of {end} bytes is too short for a request header")
    key, version, correlation_id, size = _head(frame)
    try:
        decode, flexible = _request_decoder(key, version)
    except UnsupportedApi:
        raise UnsupportedApi(key, version, correlation_id) from None
    granted = limits.decoded_bytes_factor * end + limits.decoded_bytes_floor
    if decoded_bytes_max is not None and granted > decoded_bytes_max:
        granted = decoded_bytes_max
    budget = Budget(granted, limits.tags_per_field_set, limits.tag_bytes_max)
    client_id: str | None = None
    pos = 10
    if size != -1:
        pos = 10 + size
        if not 10 <= pos <= end:
            raise WireError(f"client id of {size} bytes, {end - 10} are left")
        try:
            client_id = str(frame[10:pos], "utf-8")
        except UnicodeDecodeError:
            client_id = read_text(frame[10:pos])
    if flexible:
        if pos >= end:
            raise WireError("request header is cut short")
        if frame[pos]:
            pos = _skip_header_tags(frame, pos, end, budget)
        else:
            pos += 1
    body, pos = decode(frame, pos, end, budget)
    return made(Request, (key, version, correlation_id, client_id, body, end + granted - budget.left))


def _skip_header_tags(frame: memoryview, pos: int, end: int, budget: Budget) -> int:
    try:
        return skip_tags(frame, pos, end, budget)
    except IndexError:
        raise WireError("header is cut short") from None


def encode_response(key: int, version: int, correlation_id: int, body: object) -> Chunks:
    """A whole response frame in chunks, the four bytes of its size first.

    Raises `EncodeError` when the version cannot carry the body, `UnsupportedApi` when it is not declared.
    """
    encode, flexible = _response_encoder(key, version)
    chunks, size = encode(body)
    if size > FRAME_BYTES_MAX:
        raise _too_large(size)
    if flexible:
        head = _pack_flexible(size + 5, correlation_id)
    else:
        head = _pack_size_and_id(size + 4, correlation_id)
    if len(chunks) == 1 and type(chunks[0]) is bytes:
        return (head + chunks[0],)
    return _framed(head, chunks)


def encode_request(key: int, version: int, correlation_id: int, client_id: str | None, body: object) -> Chunks:
    """A whole request frame in chunks, the four bytes of its size first; errors as in `encode_response`."""
    encode, flexible = _request_encoder(key, version)
    chunks, body_bytes = encode(body)
    name = b"" if client_id is None else client_id.encode()
    if len(name) > 0x7FFF:
        raise EncodeError(f"client id of {len(name)} bytes, at most 32767 are allowed")
    tail = name + (b"\0" if flexible else b"")
    size = 10 + len(tail) + body_bytes
    if size > FRAME_BYTES_MAX:
        raise _too_large(size)
    name_bytes = -1 if client_id is None else len(name)
    return _framed(_pack_head(size, key, version, correlation_id, name_bytes) + tail, chunks)


def frame_request(key: int, version: int, correlation_id: int, client_id: str, body: bytes) -> bytes:
    """Return the whole frame of a request of a flexible version, whose body is already encoded."""
    name = client_id.encode()
    return b"".join(
        (_pack_head(11 + len(name) + len(body), key, version, correlation_id, len(name)), name, b"\0", body)
    )


def _too_large(size: int) -> EncodeError:
    return EncodeError(f"frame of {size} bytes, at most {FRAME_BYTES_MAX} can be announced")


def _framed(head: bytes, chunks: list[Any]) -> Chunks:
    """Prepend the frame header to the body's chunks. The header is merged with the first chunk if that is a `bytes`
    object."""
    if chunks and type(chunks[0]) is bytes:
        chunks[0] = head + chunks[0]
        return tuple(chunks)
    return (head, *chunks)


def payload(frame: Chunks) -> bytes:
    """The content of a frame after its size, as one object.  All its chunks must be in memory."""
    return b"".join(frame)[4:]  # type: ignore[arg-type]


def decode_response(key: int, version: int, frame: memoryview, limits: Limits = RESPONSE_LIMITS) -> tuple[int, Any]:
    """(correlation id, body) of a response frame, without its size prefix, to a request of this key and version.

    Raises `WireError` for invalid bytes, and `UnsupportedApi` when the version is not declared.
    """
    end = len(frame)
    if end < 5:
        raise WireError(f"frame of {end} bytes is too short for a response")
    decode, flexible = _response_decoder(key, version)
    budget = budget_of(limits, end)
    correlation_id, tags = _id_and_tags(frame)
    pos = 4
    if flexible:
        pos = _skip_header_tags(frame, 4, end, budget) if tags else 5
    body, pos = decode(frame, pos, end, budget)
    if pos != end:
        raise WireError(f"{end - pos} bytes are left over after the response {APIS[key].name} v{version}")
    return correlation_id, body
