"""What one file's bookkeeping says after batches were added."""

import pytest

from odradek.core.log.segments.segment import Mark, Segment


def test_a_batch_moves_size_next_and_times() -> None:
    segment = Segment("d", 5, 77)
    segment.add(7, 100, 1000, 5, 4096, 64)
    segment.add(9, 50, 900, 7, 4096, 64)
    segment.add(10, 50, 1000, 9, 4096, 64)
    assert (segment.size, segment.next) == (200, 10)
    assert (segment.first_time, segment.max_time, segment.max_time_offset) == (1000, 1000, 6)
    assert segment.summary == (5, 200, 10, 1000, 1000, 6, 77)


def test_a_restored_segment_knows_its_end_and_no_index() -> None:
    made = Segment("d", 0, 0)
    for i in range(9):
        made.add(i + 1, 60, i, i, 100, 64)
    again = Segment("d", 0, 99)
    again.restore(made.summary)
    assert again.summary == made.summary
    assert not again.index_loaded
    assert again.index.entry(len(again.index) - 1) == (9, 540, 8)


def test_settling_makes_all_of_it_durable() -> None:
    segment = Segment("d", 0, 0)
    segment.add(3, 60, 1, 0, 100, 64)
    mark = Mark(60, 3, 0, 1234)
    segment.set_durable(mark)
    assert (segment.written, segment.durable, segment.covered) == (mark, mark, 60)
    with pytest.raises(AssertionError):
        segment.set_durable(Mark(59, 3, 0, 1))


def test_an_index_is_forgotten_only_when_a_file_has_it() -> None:
    segment = Segment("d", 0, 0)
    with pytest.raises(AssertionError):
        segment.forget_index()
    segment.index.add(1, 10, 1)
    segment.index_stored = True
    segment.forget_index()
    assert (len(segment.index), segment.index_loaded) == (1, False)
