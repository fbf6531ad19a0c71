"""A pass of an erasure removes the named records, and keeps everything else in its segment."""

from hypothesis import given
from hypothesis import strategies as st

from odradek.core.controller.state.erasure_records import ErasedRange, joined
from odradek.core.features.erasure.rewriting import ErasureJob, erase
from odradek.core.log.segments.segment import Segment, log_file
from odradek.core.records.batch import HEADER_BYTES, parse, scan, seal
from odradek.core.records.build import Record, build
from odradek.core.records.read import records
from tests.support.lab import MemoryFiles


def batch(first, count, epoch=0, **more):
    rows = [Record(offset, 1000 + offset, b"key", b"value %d" % offset) for offset in range(first, first + count)]
    return build(rows, base_offset=first, leader_epoch=epoch, **more)


def erased(batches, ranges, purged_before=0):
    """Return the result of a pass over a segment with these batches, and the segment's content after it."""
    segment, epochs = Segment("t", 0, 0), {}
    for header in map(parse, batches):
        segment.add(header.next_offset, header.size, header.max_timestamp, header.base_offset, 100, 1)
        epochs.setdefault(header.leader_epoch, header.base_offset)
    files = {segment.file: bytearray(b"".join(batches))}
    inputs = ((segment.file, segment.summary),)
    job = ErasureJob(
        "t", 7, inputs, purged_before, tuple(epochs.items()), 100, 200, 1e9, 1 << 20, ranges, purged_before
    )
    result = erase(job, MemoryFiles(files))
    return result, files[log_file("t", 0, 7 if result.outputs else 0)]


def contents(data):
    return [(header, list(records(data[at : at + header.size]))) for at, header in scan(data)]


def identity(header):
    return header.base_offset, header.next_offset, header.leader_epoch, header.producer_id, header.base_sequence


RANGES = st.lists(st.tuples(st.integers(0, 20), st.integers(1, 6), st.integers(0, 2)), max_size=5)


@given(st.lists(st.tuples(st.integers(1, 5), st.integers(0, 4)), min_size=1, max_size=6), RANGES, st.integers(0, 3))
def test_exactly_the_named_records_go_and_every_batch_stays(shapes, spans, purged_before):
    batches, first = [], 0
    for position, (count, codec) in enumerate(shapes):
        producer = {"producer_id": 5, "producer_epoch": 0, "base_sequence": first}
        batches.append(batch(first, count, position // 2, compression=codec, **producer))
        first += count
    ranges = joined(ErasedRange(first, first + count, epoch) for first, count, epoch in spans)

    def stays(record, epoch):
        is_named = any(span.first <= record.offset < span.end and span.leader_epoch == epoch for span in ranges)
        return record.offset >= purged_before and not is_named

    result, after = erased(batches, ranges, purged_before)

    before = contents(b"".join(batches))
    expected = [(identity(head), [row for row in rows if stays(row, head.leader_epoch)]) for head, rows in before]
    assert [(identity(header), rows) for header, rows in contents(after)] == expected
    assert bool(result.outputs) == bool(result.removed)


def test_a_marker_in_a_range_stays():
    marker = batch(1, 1, control=True, transactional=True, producer_id=5, producer_epoch=0)

    _, after = erased([batch(0, 1), marker], (ErasedRange(0, 2, 0),))

    assert (parse(after).count, after[HEADER_BYTES:]) == (0, marker)


def test_an_unreadable_batch_can_only_be_erased_as_a_whole():
    unreadable = batch(0, 3)
    unreadable[HEADER_BYTES] = 0x7F
    seal(unreadable)

    partly, _ = erased([unreadable], (ErasedRange(1, 2, 0),))
    wholly, after = erased([unreadable], (ErasedRange(0, 3, 0),))

    assert (partly.outputs, partly.first_unreadable) == ((), (0, 3))
    assert (wholly.first_unreadable, len(after)) == (None, HEADER_BYTES)


def test_damage_is_reported_and_not_copied():
    damaged = batch(0, 2)
    damaged[-2] ^= 1

    result, _ = erased([damaged], (ErasedRange(0, 1, 0),))

    assert (result.outputs, "damaged batch" in result.damage) == ((), True)
