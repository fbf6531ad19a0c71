"""What batches show of epochs and producers, by the checker's own arithmetic."""

from random import Random
from types import SimpleNamespace

from odradek.core.log.producers.producer_txns import ALL_PRODUCERS
from odradek.core.records.batch import parse
from odradek.core.records.build import Record, build
from odradek.sim.checkers.files import Shown, epochs_of, headers, producers_of
from odradek.sim.world.disk import Disk


def header(base: int, count: int = 1, epoch: int = 0, producer: int = -1, sequence: int = -1, producer_epoch: int = 0):
    records = [Record(number, 1, None, b"x", ()) for number in range(count)]
    data = build(records, producer_id=producer, producer_epoch=producer_epoch, base_sequence=sequence)
    return parse(bytes(data))._replace(base_offset=base, leader_epoch=epoch)


def test_a_file_that_was_read_before_is_seen_as_it_is_now():
    disk, log = Disk(Random(1)), SimpleNamespace(segments=[SimpleNamespace(file="a"), SimpleNamespace(file="b")])
    batches = [bytes(build([Record(at, 1, None, b"x", ())], base_offset=at)) for at in range(4)]

    def offsets(upto=9):
        return [batch_header.base_offset for batch_header in headers(log, disk, upto)]

    disk.append("a", batches[0] + batches[1][:30])
    assert offsets() == [0]
    disk.append("a", batches[1][30:])
    disk.append("b", batches[3])
    assert (offsets(), offsets(upto=1)) == ([0, 1, 3], [0])
    disk.flip("a", 2 * len(batches[0]) - 1, 0)
    assert offsets() == [0]
    disk.truncate("a", len(batches[0]))
    assert offsets() == [0, 3]
    disk.replace("a", batches[2])
    assert offsets() == [2, 3]


def test_the_seal_of_a_copy_ends_only_the_producers_before_it():
    batches = [header(0, producer=1, sequence=0), header(1, producer=ALL_PRODUCERS), header(2, producer=2, sequence=0)]

    assert list(producers_of(batches)) == [2]


def test_epoch_zero_counts_like_any_other():
    assert epochs_of([header(0), header(1), header(2, epoch=3), header(3, epoch=3)]) == ((0, 0), (3, 2))


def test_a_producer_is_its_last_five_batches():
    found = [header(n, producer=7, sequence=n) for n in range(8)]

    assert producers_of(found) == {7: (0, [Shown(n, n, n) for n in range(3, 8)])}


def test_a_new_epoch_forgets_the_batches_of_the_old():
    found = [header(0, producer=7, sequence=4), header(1, producer=7, sequence=0, producer_epoch=1)]

    assert producers_of(found) == {7: (1, [Shown(0, 0, 1)])}


def test_sequences_wrap_behind_the_largest_integer():
    (epoch, batches) = producers_of([header(0, count=3, producer=7, sequence=(1 << 31) - 2)])[7]

    assert (epoch, batches) == (0, [Shown((1 << 31) - 2, 0, 2)])


def test_batches_of_no_producer_show_none():
    assert producers_of([header(0)]) == {}
