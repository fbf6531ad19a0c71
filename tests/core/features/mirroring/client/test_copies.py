"""What the headers of fetched batches say."""

from random import Random

from odradek.core.features.mirroring.client.copies import span_of
from tests.support.mirrored import source_batch


def test_batches_before_the_offset_and_a_torn_one_are_left_out():
    old, wanted = source_batch(0, 1), source_batch(2, 3, epoch=7)

    span = span_of(memoryview(old + wanted + source_batch(4)[:-1]), 2)

    assert span == (len(old), len(old + wanted), 4, 7, -1, False, "")


def test_skipped_offsets_and_a_batch_around_the_offset_are_noticed():
    assert span_of(memoryview(source_batch(0, 2)), 0).skips_offsets
    assert span_of(memoryview(source_batch(1 << 33)), 0).skips_offsets
    assert span_of(memoryview(source_batch(3, 4)), 4).straddling_base == 3


def test_any_bytes_give_a_span_within_them():
    rng, whole = Random(1), b"".join(source_batch(at, at + 1) for at in range(0, 8, 2))
    for _ in range(3000):
        data = bytearray(whole[: rng.randrange(len(whole) + 1)])
        for _ in range(rng.randrange(4) if data else 0):
            data[rng.randrange(len(data))] = rng.choice((0, 1, 2, 127, 255))
        offset = rng.randrange(9)

        span = span_of(memoryview(data), offset)

        assert 0 <= span.begin <= span.end <= len(data)
        assert (span.after > offset) == (span.end > span.begin)
