"""Replay: every record once, in order, or a clear end."""

import pytest

from odradek.core import effects as ef
from odradek.core.base.machine import Out
from odradek.core.coordinator.replay import Replay
from odradek.core.events import Failed
from odradek.core.limits import Limits
from odradek.core.records.batch import Header
from odradek.core.records.read import records
from odradek.core.types import Now, Offset
from tests.support.exchanges import batch, booted, create, delete_records, produce
from tests.support.lab import Lab


class Sink:
    """Remembers what it is told."""

    def __init__(self) -> None:
        self.values: list[bytes | None] = []
        self.ends: list[str] = []

    def replayed(self, batch: memoryview, header: Header, first: Offset, now: Now) -> None:
        assert header.next_offset > first
        self.values += [record.value for record in records(batch) if record.offset >= first]

    def finished(self, now: Now, out: Out) -> None:
        self.ends.append("finished")

    def replay_failed(self, why: str, now: Now, out: Out) -> None:
        self.ends.append("broke")


def bench(read_bytes: int = 1 << 20, count: int = 10, **settings: str) -> tuple[Lab, Replay, Sink]:
    lab, client = booted(limits=Limits(recovery_read_bytes=read_bytes, recent_batches=2))
    create(client, "t", **settings)
    for number in range(count):
        produce(client, "t", batch(b"%d" % number, b"x" * 100))
    if settings.get("durability") == "interval":
        delete_records(client, "t", 5)
    sink = Sink()
    return lab, Replay(lab.node.broker, lab.node.broker.topics["t"].leaders[0].log, sink), sink


def run(lab: Lab, replay: Replay) -> None:
    out = Out()
    replay.read_next(Now(lab.mono, lab.wall), out)
    for effect in out.effects:
        lab.perform(effect)
    lab.feed()


@pytest.mark.parametrize("read_bytes", [61, 200, 700, 1 << 20])
@pytest.mark.parametrize("segment", ["1024", "1000000"])
def test_every_record_is_handed_over_once_and_in_order(read_bytes: int, segment: str) -> None:
    lab, replay, sink = bench(read_bytes, segment_bytes=segment)
    run(lab, replay)
    assert sink.ends == ["finished"]
    assert sink.values[::2] == [b"%d" % number for number in range(10)]


def test_an_empty_log_is_finished_at_once() -> None:
    lab, replay, sink = bench(count=0)
    run(lab, replay)
    assert (sink.values, sink.ends) == ([], ["finished"])


def test_records_before_the_start_are_not_handed_over() -> None:
    lab, replay, sink = bench(durability="interval")
    run(lab, replay)
    assert sink.values[0] == b"x" * 100
    assert len(sink.values) == 15


def test_a_replay_that_was_stopped_says_nothing_more() -> None:
    lab, replay, sink = bench()
    lab.hold = lambda effect: isinstance(effect, ef.Read)
    run(lab, replay)
    replay.stop()
    lab.release()
    assert (sink.values, sink.ends) == ([], [])


def test_a_read_that_fails_breaks_the_replay() -> None:
    lab, replay, sink = bench()
    lab.fail = lambda effect: "EIO" if isinstance(effect, ef.Read) else None
    run(lab, replay)
    assert sink.ends == ["broke"]


def test_a_replay_goes_on_without_an_unreadable_index() -> None:
    lab, replay, sink = bench(200, segment_bytes="1024", index_interval_bytes="200")
    segment = lab.node.broker.topics["t"].leaders[0].log.segments[0]
    segment.forget_index()
    replay.next = 2
    lab.fail = lambda effect: "EIO" if isinstance(effect, ef.Read) and effect.file == segment.index_file else None
    run(lab, replay)
    assert lab.noted("index file unreadable, it is rebuilt when needed")
    assert (len(sink.values), sink.ends) == (18, ["finished"])


@pytest.mark.parametrize("at", [8, 16, 20, 65])
def test_rot_breaks_the_replay(at: int) -> None:
    lab, replay, sink = bench()
    name = lab.node.broker.topics["t"].leaders[0].log.name
    lab.files[f"{name}/{0:020d}.log"][at] ^= 0xFF
    run(lab, replay)
    assert (sink.values, sink.ends) == ([], ["broke"])


@pytest.mark.parametrize("other", [0, 1, 7])
def test_a_whole_batch_in_the_place_of_another_breaks_the_replay(other: int) -> None:
    lab, replay, sink = bench()
    name = lab.node.broker.topics["t"].leaders[0].log.name
    file = lab.files[f"{name}/{0:020d}.log"]
    size = len(file) // 10
    file[4 * size : 5 * size] = file[other * size : (other + 1) * size]
    run(lab, replay)
    assert (sink.values[::2], sink.ends) == ([b"0", b"1", b"2", b"3"], ["broke"])


def test_a_log_that_was_set_aside_breaks_the_replay() -> None:
    lab, replay, sink = bench()
    out = Out()
    lab.node.broker.topics["t"].leaders[0].log.quarantine("a test", out)
    run(lab, replay)
    assert sink.ends == ["broke"]


def test_a_replay_waits_for_records_that_are_appended_but_not_written_yet() -> None:
    lab, _, sink = bench(count=0)
    leader = lab.node.broker.topics["t"].leaders[0]
    lab.hold = lambda effect: isinstance(effect, ef.Append)
    lab.act(lambda now, out: leader.write([(b"key", b"late")], now, out))

    run(lab, Replay(lab.node.broker, leader.log, sink))
    lab.sleep(20)
    assert sink.ends == []

    lab.hold = lambda effect: False
    lab.release()
    lab.sleep(20)
    assert (sink.values, sink.ends) == ([b"late"], ["finished"])


def test_a_read_that_fails_after_the_stop_is_not_reported() -> None:
    lab, replay, sink = bench()
    out = Out()
    replay.read_next(Now(lab.mono, lab.wall), out)
    replay.stop()
    (read,) = out.effects
    lab.feed(Failed(read.then, "EIO"))
    assert sink.ends == []


def test_a_log_that_has_become_shorter_breaks_the_replay() -> None:
    lab, replay, sink = bench(count=2)
    leader = lab.node.broker.topics["t"].leaders[0]
    lab.checks.lower_high_watermark(leader, 2)
    lab.act(lambda now, out: leader.log.truncate(2, now, out))
    run(lab, replay)
    assert (sink.values[::2], sink.ends) == ([b"0"], ["broke"])
