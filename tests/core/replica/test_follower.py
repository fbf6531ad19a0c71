"""A follower of one partition: what it asks for, what it accepts, and how it drops what its leader does not have."""

import pytest

from odradek.core.base.facts import LeaderDisputed
from odradek.core.base.machine import Out
from odradek.core.effects import Read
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


class FollowerBench:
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


def unknown() -> tuple[FollowerBench, Offset]:
    """A long log, and an offset in it of which the log does not remember where it lies."""
    bench = FollowerBench(epochs=(1,) * 20)
    return bench, next(to for to in range(2, 40, 2) if bench.log.locate(to) is not None)


def test_what_it_reads_out_is_committed_and_written_here() -> None:
    bench = FollowerBench(Durability.REPLICATED)
    bench.follower.listen(bench)
    bench.answer(records=records(0), high_watermark=9)
    assert (bench.follower.high_watermark, bench.poked) == (0, 0)
    bench.run()
    assert (bench.follower.high_watermark, bench.poked) == (2, 1)
    bench.follower.unlisten(bench)
    bench.answer(records=records(2), high_watermark=3)
    bench.run()
    assert (bench.follower.high_watermark, bench.poked) == (3, 1)
    bench.answer(high_watermark=1)
    assert bench.follower.high_watermark == 3


def test_where_the_logs_part_it_is_cut_before_the_high_watermark_is_believed() -> None:
    bench = FollowerBench(epochs=(1, 1, 3))
    assert bench.at == (6, 3)
    bench.answer(diverging_epoch=EpochEndOffset(epoch=2, end_offset=4), high_watermark=9)
    assert (bench.log.end, bench.follower.high_watermark) == (4, 4)
    bench.run()
    assert (bench.at, bench.follower.high_watermark) == ((4, 1), 4)
    bench.answer(diverging_epoch=EpochEndOffset(epoch=1, end_offset=2))
    bench.run()
    assert bench.at == (2, 1)


def test_a_cut_looks_first_where_the_offset_lies() -> None:
    bench, to = unknown()
    bench.answer(diverging_epoch=EpochEndOffset(epoch=1, end_offset=to))
    bench.run()
    assert (bench.log.end, bench.reads > 0) == (to, True)


def test_an_epoch_without_records_is_given_up_when_the_leader_does_not_know_it() -> None:
    bench = FollowerBench(epochs=(1,))
    bench.log.begin_epoch(3)
    assert bench.at == (2, 3)
    bench.answer(diverging_epoch=EpochEndOffset(epoch=1, end_offset=5))
    assert bench.at == (2, 1)


def test_an_answer_that_was_asked_for_with_another_log_changes_nothing() -> None:
    bench = FollowerBench()
    asked = bench.follower.position(0)
    assert asked is not None
    bench.answer(records=records(0))
    bench.run()
    out = Out()
    bench.follower.on_response(asked, PartitionData(records=records(0, fill=1), high_watermark=2), bench.now, out)
    assert (bench.log.end, bench.follower.high_watermark) == (2, 0)


@pytest.mark.parametrize("start", [0, 20])
def test_a_log_that_the_leaders_does_not_follow_begins_anew(start: Offset) -> None:
    bench = FollowerBench(epochs=(1, 1) if start else ())
    if not start:
        bench.log.reset(9, bench.now, Out())
        bench.run()
    bench.answer(error_code=ErrorCode.OFFSET_OUT_OF_RANGE, log_start_offset=start)
    bench.run()
    assert (bench.at, bench.log.start, bench.follower.high_watermark) == ((start, -1), start, start)


def test_a_batch_in_whose_middle_the_leaders_log_begins_is_taken_whole() -> None:
    bench = FollowerBench()
    bench.log.reset(5, bench.now, Out())
    bench.run()
    bench.answer(records=records(4), log_start_offset=5, high_watermark=6)
    bench.run()
    assert (bench.log.start, bench.log.end, bench.follower.high_watermark) == (5, 6, 6)


def test_the_acknowledged_batch_around_the_log_start_survives_a_power_cut() -> None:
    bench = FollowerBench()
    bench.answer(error_code=ErrorCode.OFFSET_OUT_OF_RANGE, log_start_offset=5)
    bench.run()
    bench.answer(records=records(4), log_start_offset=5, high_watermark=6)
    bench.run()
    assert bench.at == (6, 4)

    recovered = bench.world.power().log("t")

    assert (recovered.start, recovered.end, recovered.quarantined) == (5, 6, "")


def test_an_empty_log_keeps_its_start_and_takes_the_batch_around_it_from_a_leader_that_starts_earlier() -> None:
    replica = FollowerBench()
    replica.log.reset(5, replica.now, Out())
    replica.run()

    replica.answer(records=records(4), log_start_offset=0, high_watermark=6)
    replica.run()

    assert (replica.log.start, replica.log.end, replica.follower.high_watermark) == (5, 6, 6)


def test_a_log_that_was_emptied_for_a_batch_that_is_refused_stands_where_it_stood() -> None:
    bench = FollowerBench()
    bench.log.reset(5, bench.now, Out())
    bench.run()
    bench.answer(log_start_offset=5, high_watermark=5)
    bench.answer(records=records(4)[:-1], log_start_offset=5, high_watermark=6)
    bench.run()
    assert (bench.log.start, bench.log.end, bench.follower.high_watermark) == (5, 5, 5)


def test_a_log_that_was_emptied_for_a_batch_that_a_full_disk_undoes_stands_where_it_stood() -> None:
    bench = FollowerBench()
    bench.log.reset(5, bench.now, Out())
    bench.run()
    bench.answer(log_start_offset=5, high_watermark=5)
    bench.log.reset(4, bench.now, Out())
    bench.run()
    bench.follower.undone(bench.now, Out())
    bench.run()
    assert (bench.log.start, bench.log.end, bench.follower.high_watermark) == (5, 5, 5)


def test_what_the_leader_has_deleted_goes_before_the_batch_in_whose_middle_it_begins() -> None:
    bench = FollowerBench(epochs=(1, 1))
    bench.answer(records=records(3), log_start_offset=4, high_watermark=5)
    assert (bench.log.end, bench.follower.high_watermark) == (4, 4)
    bench.run()
    assert bench.at == (4, -1)
    bench.answer(records=records(3), log_start_offset=4, high_watermark=5)
    bench.run()
    assert (bench.log.start, bench.log.end, bench.follower.high_watermark) == (4, 5, 5)


def test_a_follower_that_fails_tells_its_readers_and_takes_no_answer() -> None:
    bench = FollowerBench()
    asked = bench.follower.position(0)
    assert asked is not None
    bench.follower.listen(bench)
    bench.follower.fail(ErrorCode.KAFKA_STORAGE_ERROR, Out())
    bench.follower.on_response(asked, PartitionData(records=records(0), high_watermark=0), bench.now, Out())
    assert (bench.poked, bench.log.end, bench.at) == (1, 0, None)


def test_a_log_that_cannot_be_read_where_it_is_to_be_cut_is_quarantined() -> None:
    bench, to = unknown()
    asked = bench.follower.position(0)
    assert asked is not None
    parted = PartitionData(diverging_epoch=EpochEndOffset(epoch=1, end_offset=to), high_watermark=0)
    bench.follower.on_response(asked, parted, bench.now, Out())
    assert bench.at is None
    bench.follower.read_failed(0, "EIO", bench.now, Out())
    assert "EIO" in bench.log.quarantined


def begin_truncation(bench: FollowerBench, to: Offset) -> Read:
    """Report a divergence at `to`, and return the read with which the follower looks for that offset."""
    requested = bench.follower.position(0)
    assert requested is not None
    out = Out()
    diverged = PartitionData(diverging_epoch=EpochEndOffset(epoch=1, end_offset=to), high_watermark=0)
    bench.follower.on_response(requested, diverged, bench.now, out)
    (read,) = [effect for effect in out.effects if isinstance(effect, Read)]
    return read


def test_a_truncation_goes_on_without_an_unreadable_index() -> None:
    bench, to = unknown()
    segment = bench.log.segment_of(to)
    assert segment is not None
    segment.index_loaded = False
    assert begin_truncation(bench, to).file == segment.index_file
    out = Out()
    bench.follower.read_failed(0, "EIO", bench.now, out)
    bench.do(out)
    bench.run()
    assert bench.at == (to, 1)


def test_a_read_for_a_truncation_is_ignored_once_the_log_is_copied_again() -> None:
    bench, to = unknown()
    read = begin_truncation(bench, to)
    data = bench.world.disk.read(read.file, read.at, read.size)
    bench.log.quarantine("rot", Out())
    bench.follower.recopy(bench.now, Out())
    out = Out()
    bench.follower.read_done(0, data, bench.now, out)
    assert (out.effects, bench.log.end) == ([], 0)


def test_a_follower_with_a_damaged_log_says_that_it_has_nothing_until_it_may_begin_anew() -> None:
    bench = FollowerBench(epochs=(1, 1))
    bench.log.quarantine("rot", Out())
    bench.follower.fail(ErrorCode.KAFKA_STORAGE_ERROR, Out())
    assert (bench.at, bench.follower.failure) == ((0, -1), ErrorCode.KAFKA_STORAGE_ERROR)
    bench.answer(records=records(2), log_start_offset=2, high_watermark=4)
    assert (bench.at, bench.log.end, bench.follower.high_watermark) == (None, 4, 4)
    bench.world.pass_time(20)
    assert bench.at == (2, -1)
    out = Out()
    bench.follower.recopy(bench.now, out)
    bench.do(out)
    bench.world.run()
    assert (bench.at, bench.log.quarantined, bench.follower.failure, bench.follower.high_watermark) == (
        (2, -1),
        "",
        None,
        2,
    )
    bench.answer(records=records(2), log_start_offset=2, high_watermark=4)
    bench.run()
    assert (bench.log.end, bench.follower.high_watermark) == (4, 4)


def test_a_damaged_follower_of_an_old_epoch_asks_for_nothing_more() -> None:
    bench = FollowerBench(epochs=(1, 1))
    bench.log.quarantine("rot", Out())
    bench.answer(error_code=ErrorCode.FENCED_LEADER_EPOCH)
    bench.world.pass_time(CONFIG.backoff_ms)
    assert bench.at is None


def test_a_throttled_follower_waits_for_its_turn_while_it_misses_something() -> None:
    bench = FollowerBench()
    bench.follower.throttle = throttle = Throttle()
    throttle.limit(100)
    bench.answer(records=records(0), high_watermark=9)
    bench.run()
    assert bench.at is None
    bench.world.pass_time((throttle.free_at - bench.now.mono) // MS + 1)
    assert bench.at == (2, 4)
    bench.answer(records=records(2), high_watermark=4)
    bench.run()
    assert bench.at == (4, 4), "a follower that has all committed records is not throttled"
    assert throttle.is_over(bench.now.mono)


def test_an_answer_changes_nothing_once_the_directory_is_being_closed() -> None:
    bench = FollowerBench()
    bench.answer(records=records(0), high_watermark=2)
    bench.run()
    log = bench.follower.log
    before = log.end, log.start, log.generation
    log.committer.refusal = "the node is stopping"
    for data in ({"diverging_epoch": EpochEndOffset(epoch=0, end_offset=0)}, {"log_start_offset": 1}):
        out = bench.answer(**data)
        assert (log.end, log.start, log.generation, out.effects) == (*before, [])


def test_a_batch_of_an_epoch_that_has_not_begun_is_refused() -> None:
    bench = FollowerBench()
    bad = records(0)
    bad[13] ^= 1
    bench.answer(records=bad)
    assert bench.log.end == 0


def test_the_batches_of_a_leader_that_has_compacted_less_are_taken_only_when_that_is_durable() -> None:
    bench = FollowerBench()
    bench.answer(records=records(0), clean_end=100)
    bench.run()

    bench.answer(records=records(2), clean_end=50)
    assert (bench.log.end, bench.at) == (2, None)
    bench.run()
    bench.world.pass_time(CONFIG.backoff_ms)
    bench.answer(records=records(2), clean_end=50)
    bench.run()

    recovered = bench.world.power().log("t")
    assert (recovered.end, recovered.copy.clean_end) == (4, 50)


def test_committed_records_stay_however_often_the_leader_lacks_them_and_it_is_reported_once() -> None:
    bench = FollowerBench(epochs=(1, 1))
    bench.log.commit(4)
    facts = []
    for _ in range(3):
        facts += bench.answer(diverging_epoch=EpochEndOffset(epoch=1, end_offset=2)).facts
        bench.world.pass_time(CONFIG.backoff_ms)

    assert (bench.log.end, facts) == (4, [LeaderDisputed(HERE, 4)])


def test_a_truncation_that_has_waited_for_a_read_changes_no_file_after_a_shutdown() -> None:
    bench, to = unknown()
    read = begin_truncation(bench, to)
    bench.world.close()
    out = Out()
    bench.follower.read_done(0, bench.world.disk.read(read.file, read.at, read.size), bench.now, out)
    assert (out.effects, bench.log.end) == ([], 40)


def test_a_failed_read_for_a_truncation_is_ignored_in_a_later_leader_epoch() -> None:
    bench, to = unknown()
    begin_truncation(bench, to)
    bench.follower.fail(ErrorCode.NOT_LEADER_OR_FOLLOWER, Out())
    bench.follower.read_failed(0, "EIO", bench.now, Out())
    assert (bench.log.quarantined, bench.log.end) == ("", 40)


def truncated_to_its_start(unclean_epoch: int) -> FollowerBench:
    """Return a follower whose only segment has a deleted batch of epoch 3, and whose other batch has diverged."""
    bench = FollowerBench()
    bench.follower.unclean_epoch = unclean_epoch
    bench.answer(records=records(0, epoch=3) + records(2, epoch=3), log_start_offset=2)
    bench.run()
    bench.answer(diverging_epoch=EpochEndOffset(epoch=1, end_offset=6))
    bench.run()
    assert (bench.at, bench.log.size > 0) == ((2, -1), True)
    return bench


def test_after_an_unclean_election_a_batch_of_an_earlier_epoch_than_a_deleted_one_survives_a_restart() -> None:
    bench = truncated_to_its_start(unclean_epoch=4)

    for _ in range(2):  # The first response only empties the files.
        bench.answer(records=records(2, epoch=1), log_start_offset=2)
        bench.run()

    again = bench.world.kill().log("t")
    assert (again.start, again.end, again.quarantined) == (2, 4, "")


def test_without_an_unclean_election_a_log_that_is_truncated_to_its_start_keeps_its_files() -> None:
    bench = truncated_to_its_start(unclean_epoch=-1)

    bench.answer(records=records(2, epoch=4), log_start_offset=2)

    assert (bench.log.end, bench.log.segments[0].base) == (4, 0)
