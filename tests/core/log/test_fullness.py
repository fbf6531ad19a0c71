"""The reserve is released when the disk is full; restoring it proves that there is space again."""

from odradek.core.base.machine import Out
from odradek.core.effects import Append
from odradek.core.limits import Limits
from odradek.core.log.commit.fullness import Fullness
from odradek.core.types import Now

LIMITS = Limits(disk_reserve_bytes=3 << 20, full_retry_ms=100)


def test_the_space_of_a_removed_reserve_is_not_reported_as_free() -> None:
    fullness = Fullness(LIMITS)
    assert fullness.usable_bytes(4 << 20) == 4 << 20
    fullness.begin(Now(0, 0), Out())
    assert (fullness.usable_bytes(4 << 20), fullness.usable_bytes(1 << 20)) == (1 << 20, 0)


def test_no_reserve_takes_no_bytes() -> None:
    fullness, out = Fullness(Limits(disk_reserve_bytes=0)), Out()
    fullness.write_reserve(out)
    assert isinstance(out.effects[1], Append)
    assert out.effects[1].chunks == ()
