"""This module encodes and decodes structures outside frames: keys and values of internal topics, and embedded bytes.

Their classes are declared with `@record` (or `@body_of`).

Invariant: decoding ends at the last byte, or the bytes are rejected. The exceptions are `decode_embedded`, and versions
above the highest declared one.
"""

from struct import Struct

from odradek.core.limits import Limits
from odradek.core.types import Buffer
from odradek.core.wire.compile import decoder, encoder
from odradek.core.wire.primitives import EncodeError, WireError, budget_of
from odradek.core.wire.schema import shape

_DEFAULT_LIMITS = Limits()
_pack_version = Struct(">h").pack


def encode_struct(value: object, version: int) -> bytes:
    """Encode an instance of a declared class in `version`. Raises `EncodeError` if the version is not declared, or
    cannot represent one of the fields."""
    cls = type(value)
    if not declares(cls, version):
        raise EncodeError(f"{cls.__name__} has no version {version}")
    chunks, _ = encoder(cls, version)(value)
    return b"".join(chunks)  # type: ignore[arg-type]


def decode_struct[T](cls: type[T], version: int, buf: Buffer, limits: Limits | None = None) -> T:
    """Decode an instance of the declared class `cls`. Raises `WireError` for invalid bytes, and for a version that is
    not declared."""
    return _decode(cls, version, memoryview(buf), 0, limits)


def encode_versioned(value: object, version: int) -> bytes:
    """Encode an instance of a declared class, preceded by its version as an int16."""
    return _pack_version(version) + encode_struct(value, version)


def decode_versioned[T](cls: type[T], buf: Buffer, limits: Limits | None = None) -> tuple[T, int]:
    """(instance, version) from bytes that begin with their version.

    A version above the highest declared one is read as the highest, as in Kafka's consumers: later versions only add
    fields at the end.  Raises `WireError`, also for versions below the lowest.
    """
    version = peek_version(buf)
    highest = shape(cls).versions[1]
    return _decode(cls, min(version, highest), memoryview(buf), 2, limits, whole=version <= highest), version


def decode_embedded[T](cls: type[T], buf: Buffer) -> T:
    """Decode a consumer's subscription or assignment. This is like `decode_versioned`, but ignores bytes after the last
    field in every version, as Kafka's `ConsumerProtocol` does. Raises `WireError`."""
    version = min(peek_version(buf), shape(cls).versions[1])
    return _decode(cls, version, memoryview(buf), 2, None, whole=False)


def peek_version(buf: Buffer) -> int:
    """The int16 that versioned bytes begin with.  Raises `WireError` when there is none."""
    if len(buf) < 2:
        raise WireError("bytes are too short for a version")
    return int.from_bytes(buf[:2], "big", signed=True)


def declares(cls: type, version: int) -> bool:
    """Whether the class declares this version."""
    lowest, highest = shape(cls).versions
    return lowest <= version <= highest


def _decode[T](cls: type[T], version: int, buf: memoryview, pos: int, limits: Limits | None, whole: bool = True) -> T:
    if not declares(cls, version):
        raise WireError(f"{cls.__name__} has no version {version}")
    end = len(buf)
    found, pos = decoder(cls, version)(buf, pos, end, budget_of(limits or _DEFAULT_LIMITS, end))
    if whole and pos != end:
        raise WireError(f"{end - pos} bytes are left over after {cls.__name__} v{version}")
    assert isinstance(found, cls)
    return found
