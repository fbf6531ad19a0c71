"""A follower of one partition: what it asks for, what it accepts, and how it drops what its leader does not have."""

import pytest

from odradek.core.base.machine import Out
from odradek.core.effects import Note, Read
from odradek.core.errors import ErrorCode
from odradek.core.log.config import Durability
from odradek.core.records.batch import place
from odradek.core.replica.context import ReplicaContext
from odradek.core.replica.follower import Follower
from odradek.core.replica.throttle import Throttle
from odradek.core.types import MS, Now, Offset, TopicPartition
from odradek.core.wire.fetch import EpochEndOffset, PartitionData
from tests.core.log.log_world import CONFIG as LOG_CONFIG
from tests.core.log.log_world import World, batch
from tests.core.replica.replica_bench import CONFIG, HERE, ME


def records(at: Offset, epoch: int = 4, count: int = 2, fill: int = 0) -> bytearray:
    """A batch as a leader of `epoch` wrote it."""
    data = batch(count, fill=fill)
    place(memoryview(data), at, epoch, 0)
    return data


class Place:
    """A follower of epoch 4 over a log on a modelled disk."""

    def __init__(self, durability: Durability = Durability.SYNC, epochs: tuple[int, ...] = ()) -> None:
        self.world = World(3).boot()
        self.log = self.world.create("t", LOG_CONFIG, durability=durability)
        for epoch in epochs:
            self.world.follow("t", records(self.log.end, epoch, fill=epoch))
            self.world.run()
        self.world.rest()
        self.member = ReplicaContext(ME, {}, CONFIG)
        self.follower = Follower(HERE, "t", self.log, 4, self.member, self)
        self.follower.start(self.now, Out(), self.log.end)
        self.reads = 0
        self.poked = 0

    @property
    def now(self) -> Now:
        return self.world.now

    @property
    def at(self) -> tuple[int, int] | None:
        asked = self.follower.position(self.now.mono)
        return None if asked is None else (asked.fetch_offset, asked.last_fetched_epoch)

    def answer(self, **data: object) -> Out:
        """The leader's answer to the present position; everything that follows from it is done."""
        asked = self.follower.position(self.now.mono)
        assert asked is not None
        out = Out()
        data.setdefault("high_watermark", 0)
        self.follower.on_response(asked, PartitionData(partition_index=3, **data), self.now, out)
        self.do(out)
        return out

    def do(self, out: Out) -> None:
        reads = [effect for effect in out.effects if isinstance(effect, Read) and effect.then == "mine"]
        out.effects = [effect for effect in out.effects if effect not in reads]
        self.world.take(out)
        for read in reads:
            self.reads += 1
            more = Out()
            self.follower.read_done(0, self.world.disk.read(read.file, read.at, read.size), self.now, more)
            self.do(more)

    def run(self) -> None:
        self.world.run()
        self.follower.moved(Out())

    def expect_read(self, reader: object) -> str:
        return "mine"

    def poke(self, partition: TopicPartition, out: Out) -> None:
        self.poked += 1


def unknown() -> tuple[Place, Offset]:
    """A long log, and an offset in it of which the log does not remember where it lies."""
    place = Place(epochs=(1,) * 20)
    return place, next(to for to in range(2, 40, 2) if place.log.locate(to) is not None)


def test_it_asks_on_from_its_end_and_only_once_that_is_safe() -> None:
    place = Place()
    assert place.at == (0, -1)
    place.answer(records=records(0), high_watermark=0)
    assert place.at is None
    place.world.run()
    assert place.at == (2, 4)


def test_what_it_reads_out_is_committed_and_written_here() -> None:
    place = Place(Durability.REPLICATED)
    place.follower.listen(place)
    place.answer(records=records(0), high_watermark=9)
    assert (place.follower.high_watermark, place.poked) == (0, 0)
    place.run()
    assert (place.follower.high_watermark, place.poked) == (2, 1)
    place.follower.unlisten(place)
    place.answer(records=records(2), high_watermark=3)
    place.run()
    assert (place.follower.high_watermark, place.poked) == (3, 1)
    place.answer(high_watermark=1)
    assert place.follower.high_watermark == 3


def test_where_the_logs_part_it_is_cut_before_the_high_watermark_is_believed() -> None:
    place = Place(epochs=(1, 1, 3))
    assert place.at == (6, 3)
    place.answer(diverging_epoch=EpochEndOffset(epoch=2, end_offset=4), high_watermark=9)
    assert (place.log.end, place.follower.high_watermark) == (4, 4)
    place.run()
    assert (place.at, place.follower.high_watermark) == ((4, 1), 4)
    place.answer(diverging_epoch=EpochEndOffset(epoch=1, end_offset=2))
    place.run()
    assert place.at == (2, 1)


def test_a_cut_looks_first_where_the_offset_lies() -> None:
    place, to = unknown()
    place.answer(diverging_epoch=EpochEndOffset(epoch=1, end_offset=to))
    place.run()
    assert (place.log.end, place.reads > 0) == (to, True)


def test_an_epoch_without_records_is_given_up_when_the_leader_does_not_know_it() -> None:
    place = Place(epochs=(1,))
    place.log.begin_epoch(3)
    assert place.at == (2, 3)
    place.answer(diverging_epoch=EpochEndOffset(epoch=1, end_offset=5))
    assert place.at == (2, 1)


def test_an_answer_that_was_asked_for_with_another_log_changes_nothing() -> None:
    place = Place()
    asked = place.follower.position(0)
    assert asked is not None
    place.answer(records=records(0))
    place.run()
    out = Out()
    place.follower.on_response(asked, PartitionData(records=records(0, fill=1), high_watermark=2), place.now, out)
    assert (place.log.end, place.follower.high_watermark) == (2, 0)


@pytest.mark.parametrize("start", [0, 20])
def test_a_log_that_the_leaders_does_not_follow_begins_anew(start: Offset) -> None:
    place = Place(epochs=(1, 1) if start else ())
    if not start:
        place.log.reset(9, place.now, Out())
        place.run()
    place.answer(error_code=ErrorCode.OFFSET_OUT_OF_RANGE, log_start_offset=start)
    place.run()
    assert (place.at, place.log.start, place.follower.high_watermark) == ((start, -1), start, start)


def test_the_start_follows_the_leaders() -> None:
    place = Place(epochs=(1, 1))
    place.answer(log_start_offset=3, high_watermark=4)
    assert place.log.start == 3


def test_a_batch_in_whose_middle_the_leaders_log_begins_is_taken_whole() -> None:
    place = Place()
    place.log.reset(5, place.now, Out())
    place.run()
    place.answer(records=records(4), log_start_offset=5, high_watermark=6)
    place.run()
    assert (place.log.start, place.log.end, place.follower.high_watermark) == (5, 6, 6)


def test_an_empty_log_keeps_its_start_and_takes_the_batch_around_it_from_a_leader_that_starts_earlier() -> None:
    replica = Place()
    replica.log.reset(5, replica.now, Out())
    replica.run()

    replica.answer(records=records(4), log_start_offset=0, high_watermark=6)
    replica.run()

    assert (replica.log.start, replica.log.end, replica.follower.high_watermark) == (5, 6, 6)


def test_a_log_that_was_emptied_for_a_batch_that_is_refused_stands_where_it_stood() -> None:
    place = Place()
    place.log.reset(5, place.now, Out())
    place.run()
    place.answer(log_start_offset=5, high_watermark=5)
    place.answer(records=records(4)[:-1], log_start_offset=5, high_watermark=6)
    place.run()
    assert (place.log.start, place.log.end, place.follower.high_watermark) == (5, 5, 5)


def test_a_log_that_was_emptied_for_a_batch_that_a_full_disk_undoes_stands_where_it_stood() -> None:
    place = Place()
    place.log.reset(5, place.now, Out())
    place.run()
    place.answer(log_start_offset=5, high_watermark=5)
    place.log.reset(4, place.now, Out())
    place.run()
    place.follower.undone(place.now, Out())
    place.run()
    assert (place.log.start, place.log.end, place.follower.high_watermark) == (5, 5, 5)


def test_what_the_leader_has_deleted_goes_before_the_batch_in_whose_middle_it_begins() -> None:
    place = Place(epochs=(1, 1))
    place.answer(records=records(3), log_start_offset=4, high_watermark=5)
    assert (place.log.end, place.follower.high_watermark) == (4, 4)
    place.run()
    assert place.at == (4, -1)
    place.answer(records=records(3), log_start_offset=4, high_watermark=5)
    place.run()
    assert (place.log.start, place.log.end, place.follower.high_watermark) == (4, 5, 5)


def test_after_errors_it_rests_longer_and_longer() -> None:
    place = Place()
    rests = []
    for _ in range(4):
        place.answer(error_code=ErrorCode.NOT_LEADER_OR_FOLLOWER)
        assert place.at is None
        rests.append((place.follower.backoff_until - place.now.mono) // MS)
        place.world.pass_time(rests[-1])
    assert rests == [20, 40, 80, 160]
    place.answer(records=records(0)[:-1])
    assert place.log.end == 0
    place.world.pass_time(CONFIG.backoff_ms)
    place.answer()
    place.answer(error_code=ErrorCode.NOT_LEADER_OR_FOLLOWER)
    assert (place.follower.backoff_until - place.now.mono) // MS == 20


def test_a_fenced_follower_asks_for_nothing_more() -> None:
    place = Place()
    place.answer(error_code=ErrorCode.FENCED_LEADER_EPOCH)
    place.world.pass_time(10 * CONFIG.backoff_ms)
    assert place.at is None


def test_a_follower_that_fails_tells_its_readers_and_takes_no_answer() -> None:
    place = Place()
    asked = place.follower.position(0)
    assert asked is not None
    place.follower.listen(place)
    place.follower.fail(ErrorCode.KAFKA_STORAGE_ERROR, Out())
    place.follower.on_response(asked, PartitionData(records=records(0), high_watermark=0), place.now, Out())
    assert (place.poked, place.log.end, place.at) == (1, 0, None)


def test_a_log_that_cannot_be_read_where_it_is_to_be_cut_is_quarantined() -> None:
    place, to = unknown()
    asked = place.follower.position(0)
    assert asked is not None
    parted = PartitionData(diverging_epoch=EpochEndOffset(epoch=1, end_offset=to), high_watermark=0)
    place.follower.on_response(asked, parted, place.now, Out())
    assert place.at is None
    place.follower.read_failed(0, "EIO", place.now, Out())
    assert "EIO" in place.log.quarantined


def begin_truncation(place: Place, to: Offset) -> Read:
    """Report a divergence at `to`, and return the read with which the follower looks for that offset."""
    requested = place.follower.position(0)
    assert requested is not None
    out = Out()
    diverged = PartitionData(diverging_epoch=EpochEndOffset(epoch=1, end_offset=to), high_watermark=0)
    place.follower.on_response(requested, diverged, place.now, out)
    (read,) = [effect for effect in out.effects if isinstance(effect, Read)]
    return read


def test_a_truncation_goes_on_without_an_unreadable_index() -> None:
    place, to = unknown()
    segment = place.log.segment_of(to)
    assert segment is not None
    segment.index_loaded = False
    assert begin_truncation(place, to).file == segment.index_file
    out = Out()
    place.follower.read_failed(0, "EIO", place.now, out)
    place.do(out)
    place.run()
    assert place.at == (to, 1)


def test_a_read_for_a_truncation_is_ignored_once_the_log_is_copied_again() -> None:
    place, to = unknown()
    read = begin_truncation(place, to)
    data = place.world.disk.read(read.file, read.at, read.size)
    place.log.quarantine("rot", Out())
    place.follower.recopy(place.now, Out())
    out = Out()
    place.follower.read_done(0, data, place.now, out)
    assert (out.effects, place.log.end) == ([], 0)


def test_a_follower_with_a_damaged_log_says_that_it_has_nothing_until_it_may_begin_anew() -> None:
    place = Place(epochs=(1, 1))
    place.log.quarantine("rot", Out())
    place.follower.fail(ErrorCode.KAFKA_STORAGE_ERROR, Out())
    assert (place.at, place.follower.failure) == ((0, -1), ErrorCode.KAFKA_STORAGE_ERROR)
    place.answer(records=records(2), log_start_offset=2, high_watermark=4)
    assert (place.at, place.log.end, place.follower.high_watermark) == (None, 4, 4)
    place.world.pass_time(20)
    assert place.at == (2, -1)
    out = Out()
    place.follower.recopy(place.now, out)
    place.do(out)
    place.world.run()
    assert (place.at, place.log.quarantined, place.follower.failure, place.follower.high_watermark) == (
        (2, -1),
        "",
        None,
        2,
    )
    place.answer(records=records(2), log_start_offset=2, high_watermark=4)
    place.run()
    assert (place.log.end, place.follower.high_watermark) == (4, 4)


def test_a_damaged_follower_of_an_old_epoch_asks_for_nothing_more() -> None:
    place = Place(epochs=(1, 1))
    place.log.quarantine("rot", Out())
    place.answer(error_code=ErrorCode.FENCED_LEADER_EPOCH)
    place.world.pass_time(CONFIG.backoff_ms)
    assert place.at is None


def test_a_throttled_follower_waits_for_its_turn_while_it_misses_something() -> None:
    place = Place()
    place.follower.throttle = throttle = Throttle()
    throttle.limit(100)
    place.answer(records=records(0), high_watermark=9)
    place.run()
    assert place.at is None
    place.world.pass_time((throttle.free_at - place.now.mono) // MS + 1)
    assert place.at == (2, 4)
    place.answer(records=records(2), high_watermark=4)
    place.run()
    assert place.at == (4, 4), "who has all that is committed is not held up"
    assert throttle.is_over(place.now.mono)


def test_an_answer_changes_nothing_once_the_directory_is_being_closed() -> None:
    place = Place()
    place.answer(records=records(0), high_watermark=2)
    place.run()
    log = place.follower.log
    before = log.end, log.start, log.generation
    log.directory.refusal = "the node is stopping"
    for data in ({"diverging_epoch": EpochEndOffset(epoch=0, end_offset=0)}, {"log_start_offset": 1}):
        out = place.answer(**data)
        assert (log.end, log.start, log.generation, out.effects) == (*before, [])


def test_a_batch_of_an_epoch_that_has_not_begun_is_refused() -> None:
    place = Place()
    bad = records(0)
    bad[13] ^= 1
    place.answer(records=bad)
    assert place.log.end == 0


def test_damaged_records_are_noted_once_and_fetched_after_growing_pauses() -> None:
    place = Place()
    bad = records(0)
    bad[-1] ^= 1
    place.answer(error_code=ErrorCode.NOT_LEADER_OR_FOLLOWER)
    notes, rests = [], []
    for _ in range(3):
        place.world.pass_time(2_000)
        out = place.answer(records=bad)
        notes += [effect for effect in out.effects if isinstance(effect, Note)]
        rests.append(place.follower.backoff_until - place.now.mono)
    assert [note.text for note in notes] == ["records of the leader not appended"]
    assert rests == sorted(set(rests))
    place.world.pass_time(2_000)
    place.answer(records=records(0))
    place.run()
    assert place.at == (2, 4)
