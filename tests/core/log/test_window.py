"""Exact boundaries of a stretch."""

from odradek.core.log.segments.window import BatchWindow


def window() -> BatchWindow:
    """Batches [100, 150) to offset 12, [150, 170) to 15, [170, 200) to 20; the stretch begins at offset 10."""
    made = BatchWindow(10, 100)
    for end, size in ((12, 50), (15, 20), (20, 30)):
        made.add(end, size, 64)
    return made


def test_an_offset_is_found_in_its_batch_and_nowhere_else() -> None:
    assert [window().find(offset) for offset in (9, 10, 11, 12, 14, 15, 19, 20)] == [
        *(None, 100, 100, 150, 150, 170, 170, None)
    ]


def test_the_floor_of_a_position_is_a_boundary_that_holds_nothing_above_the_offset() -> None:
    made = window()
    assert made.floor(149, 99) == (100, 10)
    assert made.floor(150, 99) == (150, 12)
    assert made.floor(999, 99) == (200, 20)
    assert made.floor(999, 19) == (170, 15)
    assert made.floor(99, 99) is None
    assert made.floor(999, 9) is None


def test_a_batch_is_known_by_its_exact_position() -> None:
    made = window()
    assert [made.batch_at(position) for position in (100, 170, 120, 200)] == [(150, 12), (200, 20), None, None]


def test_only_the_newest_are_remembered() -> None:
    made = BatchWindow(0, 0)
    for i in range(1, 9):
        made.add(i, 10, 3)
    assert len(made.ends) < 6
    assert made.base == made.ends[0] - 1
    assert made.find(made.base) == made.positions[0]
    assert made.find(made.base - 1) is None
    assert made.end_position == 80


def test_a_cut_forgets_what_lies_behind() -> None:
    made = window()
    made.cut(150)
    assert (list(made.ends), made.end_position) == ([12], 150)
    made.cut(100)
    assert (list(made.ends), made.end_position) == ([], 100)
    assert made.find(10) is None
