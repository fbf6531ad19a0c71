"""This module encodes the text of a key or value with the encoder that the user chose. It is the inverse of
`decoders.py`."""

from collections.abc import Callable
from typing import Any

from odradek.io.tools.values.model import Loss, Unencodable, json_text, parse_json
from odradek.io.tools.values.names import RAW, SCALARS, SCHEMA, window_parts
from odradek.io.tools.values.scalars import scalar_bytes
from odradek.io.tools.values.windows import window_bytes

SchemaEncode = Callable[[bytes, list[Loss]], bytes]
"""Encodes JSON text with a schema, and adds what it rounds to the list. Raises `Unencodable`."""


def encode(name: str, text: bytes, by_schema: SchemaEncode, losses: list[Loss]) -> bytes:
    """Encode text that has the form of `Decoded.text`. What is rounded is added to `losses`. Raises `Unencodable`."""
    if name == RAW:
        return text
    if name in SCALARS:
        try:
            return scalar_bytes(name, text.decode(), losses)
        except UnicodeDecodeError:
            raise Unencodable("it is not text in UTF-8") from None
    if name == SCHEMA or (window := window_parts(name)) is None:  # Any other name is that of a schema file.
        return by_schema(text, losses)
    kind, inner = window

    def encode_key(key: Any) -> bytes:
        key_text = key if isinstance(key, str) and inner in SCALARS else json_text(key)
        return encode(inner, key_text.encode(errors="surrogatepass"), by_schema, losses)

    try:
        value = parse_json(text)
    except ValueError, RecursionError:
        value = None
    return window_bytes(kind, value, encode_key)
