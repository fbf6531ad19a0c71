"""Reading and writing the files of a pass."""

from tests.support.compacting import Passes, keyed


def test_damage_in_any_byte_is_found_and_not_copied() -> None:
    for at in range(2 * len(keyed("a=1 b=1"))):
        log = Passes([keyed("a=1 b=1"), keyed("a=2 c=1")])
        log.files[log.segments[0].file][at] ^= 4
        assert log.run(epochs=((0, 0),)).damage, at


def test_a_batch_before_the_log_start_may_have_an_earlier_epoch() -> None:
    assert not Passes([keyed("a=1"), keyed("b=1", leader_epoch=3)]).run(start=1, epochs=((3, 1),)).damage
