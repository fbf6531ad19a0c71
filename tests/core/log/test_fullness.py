"""The reserve is released when the disk is full; restoring it proves that there is space again."""

from odradek.core.base.machine import Out
from odradek.core.effects import Append, Note, Remove, Truncate
from odradek.core.limits import Limits
from odradek.core.log.fullness import FULL, RESERVE, SPACE_AVAILABLE, Fullness
from odradek.core.log.rounds import ReserveTaken
from odradek.core.types import MS, Now

LIMITS = Limits(disk_reserve_bytes=3 << 20, full_retry_ms=100)


def test_a_full_disk_gives_the_reserve_up_once() -> None:
    fullness, out = Fullness(LIMITS), Out()
    fullness.has_reserve = True
    fullness.begin(Now(5 * MS, 0), out)
    fullness.begin(Now(50 * MS, 0), out)
    assert (fullness.full, fullness.has_reserve, fullness.retry_due) == (True, False, 105 * MS)
    assert [effect.file for effect in out.effects if isinstance(effect, Remove)] == [RESERVE]
    assert sum(isinstance(effect, Note) for effect in out.effects) == 1


def test_the_reserve_is_tried_again_when_it_is_time_and_not_before() -> None:
    fullness = Fullness(LIMITS)
    fullness.begin(Now(0, 0), Out())
    early, late = Out(), Out()
    fullness.wake(Now(100 * MS - 1, 0), early)
    fullness.wake(Now(100 * MS, 0), late)
    assert early.effects == []
    cut, filled = late.effects
    assert isinstance(cut, Truncate)
    assert isinstance(filled, Append)
    assert sum(len(chunk) for chunk in filled.chunks) == LIMITS.disk_reserve_bytes * 5 // 4
    assert filled.then == ReserveTaken()
    assert (fullness.full, fullness.retry_due) == (True, None)


def test_a_reserve_that_fits_ends_the_emergency() -> None:
    fullness, out = Fullness(LIMITS), Out()
    fullness.begin(Now(0, 0), Out())
    fullness.reserve_written(out)
    assert (fullness.full, fullness.has_reserve) == (False, True)
    assert [effect[:2] for effect in out.effects] == [(RESERVE, LIMITS.disk_reserve_bytes)], "the headroom is cut off"


def test_the_space_of_a_removed_reserve_is_not_reported_as_free() -> None:
    fullness = Fullness(LIMITS)
    assert fullness.usable_bytes(4 << 20) == 4 << 20
    fullness.begin(Now(0, 0), Out())
    assert (fullness.usable_bytes(4 << 20), fullness.usable_bytes(1 << 20)) == (1 << 20, 0)


def test_a_disk_that_fills_up_again_and_again_is_told_of_once() -> None:
    fullness, out = Fullness(LIMITS), Out()
    for tries in range(5):
        fullness.begin(Now(tries * 110 * MS, 0), out)
        fullness.wake(Now((tries * 110 + 100) * MS, 0), out)
        fullness.reserve_written(out)
    assert [effect.text for effect in out.effects if isinstance(effect, Note)] == [FULL]
    fullness.wake(Now((540 + 400) * MS - 1, 0), out)
    fullness.wake(Now((540 + 400) * MS, 0), out)
    assert [effect.text for effect in out.effects if isinstance(effect, Note)] == [FULL, SPACE_AVAILABLE]
    assert fullness.retry_due is None


def test_a_reserve_that_does_not_fit_is_removed_and_tried_later() -> None:
    fullness, out = Fullness(LIMITS), Out()
    fullness.refused(Now(7 * MS, 0), out)
    assert (fullness.full, fullness.has_reserve, fullness.retry_due) == (True, False, 107 * MS)
    assert [type(effect) for effect in out.effects if not isinstance(effect, Note)] == [Truncate, Remove]


def test_no_reserve_takes_no_bytes() -> None:
    fullness, out = Fullness(Limits(disk_reserve_bytes=0)), Out()
    fullness.write_reserve(out)
    assert isinstance(out.effects[1], Append)
    assert out.effects[1].chunks == ()
