"""Truncation applies to everything: files, marks, epochs, producers."""

import pytest

from odradek.core.base.machine import Out
from odradek.core.effects import Remove, Truncate
from odradek.core.errors import ErrorCode, Refused
from odradek.core.log.facts import LogMoved
from tests.core.log.log_world import World, batch, filled


def test_what_was_durable_is_cut_only_after_the_journal_says_so() -> None:
    world = filled(8)
    out = world.cut("t", 4)
    assert not any(isinstance(effect, Truncate | Remove) for effect in out.effects)
    with pytest.raises(Refused) as refused:
        world.append("t", batch())
    assert refused.value.code is ErrorCode.KAFKA_STORAGE_ERROR
    assert not world.log("t").steady
    world.facts.clear()
    world.run()
    assert world.log("t").steady
    assert LogMoved("t") in world.facts
    world.append("t", batch())
    world.run()
    assert world.log("t").durable == 5


def test_what_was_never_durable_is_cut_at_once() -> None:
    world = World(7).boot()
    log = world.create("t")
    world.append("t", batch(2))
    assert world.step("t/")
    world.append("t", batch(2, size=200))
    assert world.step("t/")
    out = world.cut("t", 2)
    assert any(isinstance(effect, Truncate | Remove) for effect in out.effects)
    assert log.cutting == 0
    world.append("t", batch(2))
    world.run()
    assert (log.end, log.durable, log.steady) == (4, 4, True)


def test_a_cut_at_the_end_only_drops_an_epoch_without_records() -> None:
    world = filled(2)
    log = world.log("t")
    log.begin_epoch(9)
    generation = log.generation
    world.cut("t", 4)
    assert (log.epochs.entries, log.generation, log.end) == (((0, 0),), generation, 4)


def test_a_cut_everything_begins_anew_where_it_is_told_and_ends_a_quarantine() -> None:
    world = filled(8, producer=3)
    log = world.log("t")
    out = Out()
    log.quarantine("rot", out)
    log.reset(50, world.now, out)
    world.take(out)
    world.run()
    assert (log.start, log.end, log.durable, log.size, log.quarantined) == (50, 50, 50, 0, "")
    assert (log.segments, log.epochs.entries, log.producers.by_id) == ([], (), {})
    world.append("t", batch(2))
    world.run()
    world.rest()
    again = world.power().log("t")
    assert (again.start, again.end, again.quarantined) == (50, 52, "")


def test_an_empty_log_that_begins_elsewhere_is_steady_once_a_power_cut_leaves_it_there() -> None:
    world = World(7).boot()
    log, out = world.create("t"), Out()
    world.run()
    log.reset(50, world.now, out)
    world.take(out)
    assert not log.steady
    world.run()
    assert log.steady
    assert LogMoved("t") in world.facts
    again = world.power().log("t")
    assert (again.start, again.end) == (50, 50)


def test_an_empty_log_that_goes_back_is_steady_once_a_power_cut_leaves_it_there() -> None:
    world = World(7).boot()
    log = world.create("t")
    for start in (50, 20):
        world.run()
        out = Out()
        log.reset(start, world.now, out)
        world.take(out)
    assert not log.steady
    world.run()
    assert log.steady
    again = world.power().log("t")
    assert (again.start, again.end) == (20, 20)


def test_a_log_that_is_quarantined_during_a_truncation_finishes_it_and_loses_nothing_else() -> None:
    world = filled(8)
    log = world.log("t")
    world.cut("t", 4)
    out = Out()
    log.quarantine("rot", out)
    world.take(out)

    world.run()

    assert (log.cutting, log.start, log.end, log.quarantined) == (0, 0, 4, "rot")
    assert [len(world.disk.files[segment.file].cache) for segment in log.segments] == [
        segment.size for segment in log.segments
    ]
