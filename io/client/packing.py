"""This module encodes a producer's batch from records in columns.

Invariant: the bytes are those that `core.records.build` gives for the same records, numbered from 0.
"""

from odradek.core.records.batch import MAGIC, Header
from odradek.core.records.build import packed_again
from odradek.core.records.fields import encode
from odradek.core.types import NO_EPOCH, NO_TIMESTAMP
from odradek.io.client.columns import RecordColumns


def packed(records: RecordColumns, compression: int, identity: tuple[int, int], sequence: int) -> bytearray:
    """Encode one or more records as a record batch. `identity` is the producer's id and epoch, and `sequence` is the
    batch's base sequence."""
    count, first = len(records), records.timestamps[0]
    rows = zip(range(count), records.timestamps, records.keys, records.values, records.headers, strict=True)
    latest = max(NO_TIMESTAMP, *records.timestamps)
    header = Header(0, 0, NO_EPOCH, MAGIC, 0, 0, count - 1, first, latest, *identity, sequence, count)
    return packed_again(header, encode(rows, 0, first), compression)
