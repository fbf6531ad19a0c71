"""This module compiles and caches the decode and encode functions of a declared class and version, on first use.

The generated source is registered with `linecache`, so that tracebacks show it.

Invariant: the same class and version always give the same functions.
"""

import linecache
import struct
from collections.abc import Callable
from typing import Any

from odradek.core.effects import Chunk
from odradek.core.wire import reading, writing
from odradek.core.wire.primitives import Budget, EncodeError, WireError
from odradek.core.wire.schema import shape

Decode = Callable[[memoryview, int, int, Budget], tuple[Any, int]]
"""The type of a generated decode function: `decode(buf, pos, end, budget) -> (object, position after it)`. Whatever the
input bytes, the only exception that it raises is `WireError`."""

Encode = Callable[[Any], tuple[list[Chunk], int]]
"""`encode(object) -> (chunks, their size in bytes)`; raises `EncodeError` for a value that the version cannot carry."""

_decoders: dict[tuple[type, int], Decode] = {}
_encoders: dict[tuple[type, int], Encode] = {}


def decoder(cls: type, version: int) -> Decode:
    """The decode function of a declared message or record.  The version must be one it declares."""
    cached = _decoders.get((cls, version))
    if cached is None:
        cached = _decoders[cls, version] = nested_decoder(cls, cls, version)
    return cached


def encoder(cls: type, version: int) -> Encode:
    """The encode function of a declared message or record.  The version must be one it declares."""
    cached = _encoders.get((cls, version))
    if cached is None:
        cached = _encoders[cls, version] = nested_encoder(cls, cls, version)
    return cached


def compiled() -> tuple[list[tuple[type, int]], list[tuple[type, int]]]:
    """Return the (class, version) pairs for which decoders have been compiled, and those for which encoders have."""
    return list(_decoders), list(_encoders)


def nested_decoder(message: type, cls: type, version: int) -> Decode:
    """Compile the decode function of `cls`, which is `message` or a structure in it. The result is not cached."""
    scope: dict[str, Any] = dict(reading.HELPERS)
    scope.update(struct_error=struct.error, unpack_from=struct.unpack_from, WireError=WireError)
    text = reading.DecoderSource(version, _flexible(message, version), scope).text(cls)
    function: Decode = _run(text, f"<wire decode {cls.__name__} v{version}>", scope)["decode"]
    return function


def nested_encoder(message: type, cls: type, version: int) -> Encode:
    """Compile the encode function of `cls`, which is `message` or a structure in it. The result is not cached."""
    scope: dict[str, Any] = dict(writing.HELPERS)
    scope.update(struct_error=struct.error, pack=struct.pack, EncodeError=EncodeError)
    text = writing.EncoderSource(version, _flexible(message, version), scope).text(cls)
    function: Encode = _run(text, f"<wire encode {cls.__name__} v{version}>", scope)["encode"]
    return function


def _flexible(cls: type, version: int) -> bool:
    declared = shape(cls)
    lowest, highest = declared.versions
    assert lowest <= version <= highest, f"{declared.name} has no version {version}"
    return declared.is_flexible(version)


def _run(text: str, filename: str, scope: dict[str, Any]) -> dict[str, Any]:
    """Execute generated source code in `scope`, and register the source with `linecache`, so that tracebacks can show
    its lines."""
    exec(compile(text, filename, "exec"), scope)
    linecache.cache[filename] = (len(text), None, text.splitlines(keepends=True), filename)
    return scope
