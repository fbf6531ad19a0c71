"""This module reads and writes keys and values as the serializers of Kafka's Java client do: `LongSerializer`,
`UUIDSerializer` and the others. Numbers are big-endian.

Invariant: `scalar_bytes` of the text of `scalar_value` gives the same value, and no number is rounded in silence.
"""

import math
import re
from base64 import b64decode, b64encode
from decimal import Decimal
from struct import Struct
from struct import error as struct_error
from typing import Any
from uuid import UUID

from odradek.io.tools.values.floats import NOT_FINITE, is_rounded_as, shortest_float32
from odradek.io.tools.values.model import Loss, Undecodable, Unencodable

LAYOUTS = {"short": Struct(">h"), "int": Struct(">i"), "long": Struct(">q"), "float": Struct(">f")}
LAYOUTS |= {"double": Struct(">d")}
BOOLEANS = {b"\0": False, b"\1": True}
UUID_TEXT = re.compile(r"[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}")
INTEGER = re.compile(r"[-+]?[0-9]{1,30}(\.0+)?")
FRACTION = re.compile(r"[-+]?([0-9]{1,400}(\.[0-9]{0,400})?|\.[0-9]{1,400})([eE][-+]?[0-9]{1,4})?")


def scalar_value(name: str, data: bytes) -> Any:
    """Decode data with one of `names.SCALARS`. Raises `Undecodable`."""
    if name in LAYOUTS:
        return _number(name, data)
    if name == "boolean":
        if data not in BOOLEANS:
            raise Undecodable("a boolean is one byte, 0 or 1")
        return BOOLEANS[data]
    if name in ("uuid", "uuid-bytes"):
        if len(data) == 16:
            return str(UUID(bytes=data))
        if name == "uuid" and UUID_TEXT.fullmatch(text := data.decode("latin-1")):
            return text
        raise Undecodable("a UUID has 16 bytes" + ", or 36 characters" * (name == "uuid"))
    if name == "string":
        try:
            return data.decode()
        except UnicodeDecodeError:
            raise Undecodable("it is not text in UTF-8") from None
    return data.hex() if name == "hex" else b64encode(data).decode()


def _number(name: str, data: bytes) -> int | float | str:
    layout = LAYOUTS[name]
    if len(data) != layout.size:
        raise Undecodable(f"it has {len(data)} bytes, and the decoder {name} reads {layout.size}")
    number: int | float = layout.unpack(data)[0]
    if not math.isfinite(number):
        return str(number)
    return shortest_float32(number) if name == "float" else number


def scalar_bytes(name: str, text: str, losses: list[Loss]) -> bytes:
    """Encode text with one of `names.SCALARS`. A rounded number is added to `losses`. Raises `Unencodable`."""
    try:
        return text.encode() if name == "string" else _parsed(name, text.strip(), losses)
    except OverflowError, struct_error:
        raise Unencodable(f"{text[:40]!r} is out of the range of the type {name}") from None
    except ValueError:
        raise Unencodable(f"{text[:40]!r} is not of the type {name}") from None


def _parsed(name: str, text: str, losses: list[Loss]) -> bytes:
    if name in ("float", "double") and text in NOT_FINITE:
        return LAYOUTS[name].pack(float(text))
    if name in ("float", "double") and FRACTION.fullmatch(text):
        if math.isinf(float(text)):
            raise OverflowError
        if is_rounded_as(Decimal(text), 8 * LAYOUTS[name].size):
            losses.append(Loss((), f"is rounded to a {name}"))
        return LAYOUTS[name].pack(float(text))
    if name in LAYOUTS and INTEGER.fullmatch(text):
        return LAYOUTS[name].pack(int(text.partition(".")[0]))
    if name == "boolean" and text in ("true", "false"):
        return bytes([text == "true"])
    if name in ("uuid", "uuid-bytes") and UUID_TEXT.fullmatch(text):
        return text.encode() if name == "uuid" else UUID(text).bytes
    if name == "hex":
        return bytes.fromhex(text)
    if name == "base64":
        return b64decode(text, validate=True)
    raise ValueError(text)
