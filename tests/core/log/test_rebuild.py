"""I1: after any cut the producers are those of the log that is left."""

import attrs
import pytest

from odradek.core.base.machine import Out
from odradek.core.effects import Read
from odradek.core.errors import ErrorCode, Refused
from odradek.core.log.files.tokens import ProducersRead
from odradek.core.log.partition.log import AppendInfo, Duplicate
from odradek.core.log.producers.producers import Producers
from tests.core.log.log_world import TINY, World, batch, filled

FORGETFUL = attrs.evolve(TINY, producer_undos=0)


def left(world: World) -> Producers:
    producers = Producers(0)
    for header in world.headers("t"):
        if header.producer_id >= 0:
            producers.replay(header)
    return producers


@pytest.mark.parametrize("to", [0, 2, 8, 30, 38])
def test_any_depth_gives_what_replay_gives(to: int) -> None:
    world = filled(20, limits=FORGETFUL, producer=9)
    out = world.cut("t", to)
    log = world.log("t")
    assert any(isinstance(effect, Read) for effect in out.effects) == (to not in (0, 38))
    world.rest()
    assert log.steady
    assert log.producers.by_id == left(world).by_id
    if to:
        last = to - 2
        assert isinstance(world.append("t", batch(2, producer=(9, 0, last))), Duplicate)
    assert isinstance(world.append("t", batch(2, producer=(9, 0, to))), AppendInfo)


def test_a_crash_in_the_middle_loses_nothing_of_it() -> None:
    for steps in range(1, 40):
        world = filled(12, limits=FORGETFUL, producer=9)
        world.cut("t", 8)
        for _ in range(steps):
            world.step()
            world.settle()
        again = world.power()
        assert 8 <= again.log("t").end <= 24
        assert again.log("t").producers.by_id == left(again).by_id


def test_a_second_cut_begins_anew_and_the_first_reads_are_stale() -> None:
    world = filled(20, limits=FORGETFUL, producer=9)
    world.cut("t", 30)
    first = world.log("t").rebuild
    world.cut("t", 10)
    assert world.log("t").rebuild is not first
    world.rest()
    assert world.log("t").end == 10
    assert world.log("t").producers.by_id == left(world).by_id


def test_a_checkpoint_waits_for_a_log_that_reads_its_producers() -> None:
    world = filled(20, limits=FORGETFUL, producer=9)
    world.cut("t", 20)
    out = Out()
    committer = world.store.committer
    committer.begin_journal([committer.recorder.file], out)
    world.take(out)
    assert committer.checkpoint is not None
    assert not committer.checkpoint.described
    world.rest()
    assert committer.checkpoint is None
    assert sum(name.startswith("journal/") for name in world.disk.names()) == 1
    again = world.power()
    assert again.log("t").producers.by_id == left(again).by_id


def test_a_segment_that_retention_took_is_no_loss() -> None:
    world = filled(20, limits=FORGETFUL, producer=9)
    world.cut("t", 30)
    log = world.log("t")
    out = Out()
    log.advance_start(log.segments[1].base, log.end, world.now, out)
    log.producers_unreadable(ProducersRead("t", log.generation, 0, 0), "ENOENT", world.now, out)
    world.take(out)
    world.rest()
    assert (log.quarantined, log.steady) == ("", True)
    assert log.producers.by_id == left(world).by_id


def test_nothing_is_appended_meanwhile_and_a_stop_waits_for_it() -> None:
    world = filled(20, limits=FORGETFUL, producer=9)
    world.cut("t", 20)
    log = world.log("t")
    world.settle()
    while log.cutting and world.step("journal"):
        pass
    assert not log.cutting
    assert log.rebuild is not None
    with pytest.raises(Refused) as refused:
        world.append("t", batch())
    assert refused.value.code is ErrorCode.KAFKA_STORAGE_ERROR
    again = world.stop()
    assert again.log("t").producers.by_id == left(again).by_id
    assert again.log("t").producers.by_id


def test_a_failed_read_for_an_earlier_truncation_does_not_quarantine_the_log() -> None:
    world = filled(20, limits=FORGETFUL, producer=9)
    [read] = [effect for effect in world.cut("t", 30).effects if isinstance(effect, Read)]
    world.disk.queues[read.file].remove(read)
    world.cut("t", 8)

    world.store.failed(read.then, "EIO", world.now, Out())
    world.rest()

    assert isinstance(world.append("t", batch(2, producer=(9, 0, 6))), Duplicate)
