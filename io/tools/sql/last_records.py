"""This module checks that a topic continues an export: it must have the last exported records at their offsets.

The id of the topic cannot decide that. A restore or a move gives the same records a new id, and a broker that has lost
records can give their offsets to others under the old id.
"""

from typing import NamedTuple
from zlib import crc32

from odradek.io.client import Client, TopicPartition
from odradek.io.tools.sql.arrays import RecordArrays
from odradek.io.tools.sql.scan import Spans, chunks


class LastRecord(NamedTuple):
    """The last exported record of a partition."""

    offset: int
    timestamp_ms: int
    checksum: int | None = None
    """The CRC of its key and value. It is None if only the record's row is known, in which they may be decoded."""

    @classmethod
    def of(cls, records: RecordArrays, index: int) -> LastRecord:
        key, value = (blobs[index : index + 1].as_list()[0] or b"" for blobs in (records.keys, records.values))
        return cls(int(records.offsets[index]), int(records.timestamps[index]), crc32(value, crc32(key)))


class Comparison(NamedTuple):
    """Numbers of partitions. One whose last exported record was deleted or compacted is not equal and not different."""

    equal: set[int]
    different: set[int]
    """Another record has the offset of the last exported one, or the partition ends before it."""
    skipping: set[int]
    """The export would skip records: they lie after the last exported one, and before the offset where it continues."""


def compare(client: Client, spans: Spans, last: dict[int, LastRecord], offsets: dict[int, int]) -> Comparison:
    """Compare `last` with the topic, which has the offsets `spans`. The export would continue at `offsets`."""
    ends = {at.partition: span.stop for at, span in spans.items()}
    found = Comparison(set(), {number for number in last if last[number].offset >= ends.get(number, 0)}, set())
    wanted = {}
    for at, span in spans.items():
        start = last[at.partition].offset if at.partition in last else 0
        wanted[at] = range(max(start, span.start), min(offsets.get(at.partition, 0), span.stop))
    for at, records in chunks(client, wanted, lambda warning: None):
        expected = last.get(at.partition)
        first = LastRecord.of(records, 0)
        if expected is not None and first.offset == expected.offset:
            is_equal = expected in (first, first._replace(checksum=None))
            (found.equal if is_equal else found.different).add(at.partition)
        if expected is None or records.offsets[-1] > expected.offset:
            found.skipping.add(at.partition)
    return found


def newest_records(client: Client, spans: Spans) -> dict[TopicPartition, LastRecord]:
    """Return the newest committed record of each span that has one. The search goes back from the end in growing steps,
    because compaction and transactions leave offsets without a record."""
    found = {}
    step = 2  # A record, and the marker of its transaction.
    while spans:
        tails = {partition: span[-step:] for partition, span in spans.items()}
        for partition, records in chunks(client, tails, lambda warning: None):
            found[partition] = LastRecord.of(records, len(records.offsets) - 1)
        spans = {at: span[:-step] for at, span in spans.items() if at not in found and len(span) > step}
        step *= 8
    return found
