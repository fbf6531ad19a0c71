"""This module encodes, in several steps, a response whose last untagged field is a long array.

A "row" is an element of that array.  A flexible version ends with the count of the array, its elements, and the
tag section, so elements that were encoded separately can be spliced into an empty response.

Invariant: the frame has the same bytes as if the response were encoded at once.
"""

from collections.abc import Sequence
from typing import Final

from odradek.core.effects import Chunks
from odradek.core.wire.primitives import uvarint
from odradek.core.wire.schema import shape
from odradek.core.wire.structs import encode_struct

_NO_TAGS: Final = b"\0"
_END: Final = uvarint(1) + _NO_TAGS
"""The last bytes of a flexible response whose final array is empty: the array's length, and an empty section of tagged
fields."""


def encode_rows(response: type, entries: Sequence[object], version: int) -> bytes:
    """Encode some elements of the array that is the last untagged field of the class `response`, without the rest of
    the message."""
    empty = encode_struct(response(), version)
    assert empty.endswith(_END)
    *_, array = [field for field in shape(response).fields if field.tag is None]
    whole = encode_struct(response(**{array.name: entries}), version)
    return whole[len(empty) - len(_END) + len(uvarint(len(entries) + 1)) : -len(_NO_TAGS)]


def encode_tags(response: object, version: int) -> bytes:
    """Encode the tag section of a response in which only tagged fields are set."""
    return encode_struct(response, version)[len(encode_struct(type(response)(), version)) - len(_NO_TAGS) :]


def with_rows(frame: Chunks, chunks: Sequence[bytes], count: int, tags: bytes) -> Chunks:
    """Splice `chunks`, which hold `count` elements from `encode_rows`, and `tags` from `encode_tags` into the frame of
    a response that has neither."""
    (empty,) = frame
    assert isinstance(empty, bytes)
    assert empty.endswith(_END)
    head = empty[4 : -len(_END)] + uvarint(count + 1)
    size = len(head) + sum(map(len, chunks)) + len(tags)
    return (size.to_bytes(4, "big") + head, *chunks, tags)
