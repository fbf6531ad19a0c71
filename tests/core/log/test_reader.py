"""Slices of whole batches, and what must be read first."""

import attrs
import pytest

from odradek.core.base.machine import Out
from odradek.core.errors import Refused
from odradek.core.log.partition.reader import WINDOWS_KEPT, Probe, Slice, locate
from odradek.core.records.batch import parse, scan
from tests.core.log.log_world import TINY, World, batch, filled


def test_a_slice_holds_whole_batches_of_one_segment_from_the_one_that_holds_the_offset() -> None:
    world = filled(20)
    first = world.log("t").segments[0]
    data, after = world.read("t", 1, max_bytes=10_000)
    assert (after, len(data)) == (first.next, first.size)
    data, after = world.read("t", 1, max_bytes=first.size - 1)
    assert len(data) < first.size
    assert [header.header.next_offset for header in scan(data)][-1] == after < first.next


def test_nothing_at_or_above_the_bound_is_read() -> None:
    world = filled(6)
    assert world.read("t", 0, upto=5)[1] == 4
    assert world.read("t", 4, upto=4) == (b"", 4)
    assert world.read("t", 4, upto=5) == (b"", 4)


def test_what_is_not_written_is_not_read() -> None:
    world = filled(1)
    world.append("t", batch(2))
    assert world.log("t").read(2, 100, 4) == Slice((), 0, 2, 2)


def test_one_batch_comes_whatever_its_size_when_it_is_wanted() -> None:
    world = filled(6)
    assert world.read("t", 0, max_bytes=1)[1] == 2
    found = world.log("t").read(10, 1, 12, at_least_one=False)
    assert isinstance(found, Slice)
    assert found.size == 0


def far() -> tuple[World, Probe]:
    """A log that does not remember its first batches exactly, and what must be read to find offset 2."""
    world = filled(40, index_interval_bytes=300, segment_bytes=100_000)
    found = world.log("t").read(2, 200, 80)
    assert isinstance(found, Probe)
    return world, found


def test_only_the_last_probed_stretches_are_kept() -> None:
    world, _ = far()
    for offset in range(2, 70, 6):
        world.read("t", offset)
    assert len(world.log("t").windows) <= WINDOWS_KEPT


def test_two_reads_whose_indexes_evict_each_other_both_get_on() -> None:
    """As in one fetch of two partitions: both logs are asked, and then both probes are answered."""
    world = World(7, attrs.evolve(TINY, index_bytes_total=1)).boot()
    for name in "ab":
        world.create(name, segment_bytes=2000, index_interval_bytes=1000)
        for _ in range(30):
            world.append(name, batch(2))
            world.run()
    world = world.stop()

    for _ in range(50):
        found = {name: world.log(name).read(16, 100, 60) for name in "ab"}
        for name, result in found.items():
            if isinstance(result, Probe):
                world.learn(name, result)

    assert [(type(read_result), read_result[-1]) for read_result in found.values()] == [(Slice, 18)] * 2


def test_a_stale_probe_teaches_nothing() -> None:
    world, probe = far()
    world.cut("t", 78)
    before = list(world.log("t").windows)
    world.log("t").learn(probe, bytes(200), world.now, Out())
    assert (world.log("t").windows, world.log("t").quarantined) == (before, "")


def test_bytes_that_are_no_batch_quarantine_the_log() -> None:
    for data in (bytes(200), b"short"):
        world, probe = far()
        world.log("t").learn(probe, data, world.now, Out())
        assert world.log("t").quarantined
        with pytest.raises(Refused):
            world.log("t").read(2, 100, 80)


def test_an_intact_batch_from_later_in_the_log_quarantines_it() -> None:
    world, probe = far()
    data = world.disk.read(probe.file, probe.at, probe.size)
    world.log("t").learn(probe, data[parse(data).size :], world.now, Out())
    assert "no batch" in world.log("t").quarantined


def test_a_reader_marks_the_index_it_used() -> None:
    world, _ = far()
    segment = world.log("t").segments[0]
    assert segment.index_used
    segment.index_used = False
    world.read("t", 78)
    assert not segment.index_used


def test_a_boundary_that_is_not_remembered_must_be_located() -> None:
    world, _ = far()
    log = world.log("t")
    assert isinstance(locate(log, 12), Probe)
    assert locate(log, 0) is None
    assert locate(log, 80) is None
    assert locate(log, 78) is None


def test_many_readers_that_pause_after_each_read_all_find_their_batches() -> None:
    """They evict each other's indexes and probed ranges before any of them is used."""
    world = World(7, attrs.evolve(TINY, index_bytes_total=1)).boot()
    for name in "ab":
        world.create(name, segment_bytes=2000, index_interval_bytes=300)
        for _ in range(100):
            world.append(name, batch(2))
            world.run()
    world = world.stop()
    readers = [(name, offset) for offset in range(3, 190, 13) for name in "ab"]

    for _ in range(20):
        found = {(name, offset): world.log(name).read(offset, 1, 200) for name, offset in readers}
        for (name, _), probe in found.items():
            if isinstance(probe, Probe):
                world.learn(name, probe)

    assert [(type(result), result[-1]) for result in found.values()] == [
        (Slice, offset // 2 * 2 + 2) for _, offset in readers
    ]
