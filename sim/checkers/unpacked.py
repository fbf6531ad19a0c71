"""This module decodes the records of a batch, with a cache, because clients and checkers read the same batches many
times.

Invariant: the key of the cache is all bytes of the batch, so a batch that a fault or a bug has changed is decoded
again.
"""

from functools import lru_cache
from typing import Final

from odradek.core.records.batch import check_crc
from odradek.core.records.build import Record, records

ABORT_KEY: Final = bytes(4)
"""The key of an abort marker: version 0, type 0."""


def unpack(batch: bytes) -> tuple[Record, ...] | None:
    """Return the records of a batch, or None if its CRC is wrong. Raises Refused for a malformed batch."""
    return tuple(records(batch)) if check_crc(batch) else None


unpacked = lru_cache(maxsize=2048)(unpack)
