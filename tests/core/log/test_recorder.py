"""Every entry reaches a durable frame, in order, even if frames are refused."""

from random import Random

import pytest

from odradek.core.base.machine import Out
from odradek.core.effects import Append, Sync
from odradek.core.limits import Limits
from odradek.core.log.journal import journal
from odradek.core.log.journal.recorder import Recorder, described
from odradek.core.log.journal.rounds import FrameSynced, FrameWritten
from odradek.core.log.partition.log import Log
from odradek.core.types import Now
from tests.core.log.log_world import World, batch, filled

NOW = Now(0, 0)


def begun() -> Recorder:
    recorder = Recorder(Limits(certificate_ms=5), Random(1), {})
    recorder.begin()
    return recorder


def journal_entries(out: Out, recorder: Recorder) -> list[tuple[int, str]]:
    frames = [b"".join(effect.chunks) for effect in out.effects if isinstance(effect, Append)]
    return [(entry.kind, entry.name) for data in frames for entry in journal.parse(data, recorder.salt).entries]


def ended(recorder: Recorder, sequence: int) -> list[str] | None:
    recorder.frame_written(FrameWritten(recorder.journal_id, 0, sequence, 0))
    return recorder.frame_synced(FrameSynced(recorder.journal_id, sequence, 0))


def test_a_frame_is_appended_and_synced_behind_unless_a_round_waits() -> None:
    recorder, out = begun(), Out()
    recorder.put([], 0, out)
    recorder.put([], 7, out)
    appends = [effect for effect in out.effects if isinstance(effect, Append)]
    assert [effect.then.at for effect in appends] == [0, recorder.size // 2]
    assert [effect.behind for effect in out.effects if isinstance(effect, Sync)] == [True, False]
    assert recorder.sequence == 2


def test_what_is_pending_goes_first_and_once() -> None:
    recorder, out = begun(), Out()
    recorder.drop("gone", (), NOW)
    assert recorder.lazy_due == 5_000_000
    recorder.put([], 0, out, journal.encode_ranges("t", 0, [(0, 1, b"x")]))
    assert journal_entries(out, recorder) == [(journal.DROP, "gone"), (journal.RANGE, "t")]
    assert recorder.lazy_due is None
    again = Out()
    recorder.put([], 0, again)
    assert journal_entries(again, recorder) == []


def test_a_refused_frame_is_said_again_without_its_bytes() -> None:
    recorder, out = begun(), Out()
    recorder.drop("a", (), NOW)
    sequence = recorder.put([], 0, out, journal.encode_ranges("t", 0, [(0, 1, b"x")]))
    recorder.drop("b", (), NOW)
    recorder.take_back_frames(FrameWritten(recorder.journal_id, 0, sequence, 0), NOW)
    assert (recorder.size, recorder.all_durable) == (0, False)
    assert recorder.frame_synced(FrameSynced(recorder.journal_id, sequence, 0)) is None
    assert (recorder.synced, recorder.settled) == (0, sequence)
    again = Out()
    recorder.put([], 0, again)
    assert journal_entries(again, recorder) == [(journal.DROP, "a"), (journal.DROP, "b")]
    assert ended(recorder, sequence + 1) == []
    assert recorder.all_durable


def test_frames_that_are_refused_together_are_said_again_once_and_in_order() -> None:
    """The next frame may be written before the node learns of the second refusal: it must not be truncated then."""
    recorder, out = begun(), Out()
    recorder.drop("a", (), NOW)
    first = recorder.put([], 0, out)
    second_at = recorder.size
    recorder.drop("b", (), NOW)
    second = recorder.put([], 0, out)
    recorder.drop("c", (), NOW)

    assert recorder.take_back_frames(FrameWritten(recorder.journal_id, 0, first, 0), NOW)
    again = Out()
    third = recorder.put([], 0, again)
    size = recorder.size
    assert not recorder.take_back_frames(FrameWritten(recorder.journal_id, second_at, second, 0), NOW)

    assert journal_entries(again, recorder) == [(journal.DROP, "a"), (journal.DROP, "b"), (journal.DROP, "c")]
    assert recorder.size == size > second_at
    for sequence in (first, second):
        assert recorder.frame_synced(FrameSynced(recorder.journal_id, sequence, 0)) is None
    assert ended(recorder, third) == []
    assert recorder.all_durable


def frame_bytes_after(world: World, refused: int) -> int:
    """The size of the frame that is tried after so many more appends have failed."""
    for _ in range(refused):
        world.append("t", batch(2))
        world.run()
        world.rest()
    world.store.committer.recorder.schedule_frame(world.now)
    world.rest()
    frames = [
        effect for effect in world.disk.performed if isinstance(effect, Append) and type(effect.then) is FrameWritten
    ]
    return sum(map(len, frames[-1].chunks))


@pytest.mark.parametrize("batches", [4, 6])
def test_the_next_frame_does_not_grow_while_the_disk_stays_full(batches: int) -> None:
    """With six batches the segment is full, so each refused append begins another."""
    world = filled(batches, system=True, producer=5, segment_bytes=6 * len(batch(2)))
    world.disk.capacity = 0

    assert frame_bytes_after(world, 3) == frame_bytes_after(world, 30)

    world.disk.capacity = 1 << 40
    world.append("t", batch(2))
    world.run()
    world.rest()
    again = world.power().log("t")
    assert (again.end, again.quarantined) == (2 * batches + 2, "")
    assert again.producers.get(5) is not None


def test_a_segment_that_is_lost_again_and_again_is_recorded_once() -> None:
    world = filled(4)
    log, recorder, out = world.log("t"), world.store.committer.recorder, Out()
    for base in (8, 8, 8, 6, 8):
        recorder.gone(log, base)

    recorder.put([], 0, out)

    assert journal_entries(out, recorder) == [*[(journal.GONE, "t")] * 3, (journal.STATE, "t")]


def test_the_description_and_the_synced_entries_of_a_refused_frame_are_in_the_next() -> None:
    world = filled(20)
    log, recorder, first, again = world.log("t"), world.store.committer.recorder, Out(), Out()
    log.sync_recorded_base = 0
    recorder.newly_synced["t"] = log
    recorder.describe_again(log, NOW)
    sequence = recorder.put([], 0, first)

    recorder.take_back_frames(FrameWritten(recorder.journal_id, 0, sequence, 0), NOW)
    recorder.put([], 0, again)

    assert len(log.segments) > 2
    assert journal_entries(first, recorder) == [(journal.STATE, "t"), *[(journal.SYNCED, "t")] * len(log.segments)]
    assert journal_entries(again, recorder) == journal_entries(first, recorder)


def test_files_are_removed_when_their_frame_is_durable() -> None:
    recorder = begun()
    recorder.drop("a", ("a/0",), NOW)
    sequence = recorder.put([], 0, Out())
    assert recorder.deferred.deadline is None
    ended(recorder, sequence)
    assert recorder.deferred.deadline == 0


def test_a_cut_is_on_record_with_its_own_frame_only() -> None:
    world = filled(4)
    log, recorder = world.log("t"), world.store.committer.recorder
    before = recorder.put([], 0, Out())
    recorder.cut(log, 0, 10)
    sequence = recorder.put([], 0, Out())
    assert recorder.pending_cuts == {"t": sequence}
    assert ended(recorder, before) == []
    assert ended(recorder, sequence) == ["t"]
    assert recorder.pending_cuts == {}


def test_a_cut_is_followed_by_what_the_log_is_now() -> None:
    world = filled(4)
    recorder, out = world.store.committer.recorder, Out()
    recorder.cut(world.log("t"), 0, 10)
    recorder.put([], 0, out)
    assert journal_entries(out, recorder) == [(journal.CUT, "t"), (journal.STATE, "t")]


def test_a_quarantine_does_not_wait_and_stands_for_the_log() -> None:
    world: World = filled(4)
    log: Log = world.log("t")
    out = Out()
    assert described(log).kind == journal.STATE
    log.quarantine("rot", out)
    assert world.store.committer.recorder.urgent
    assert bytes(described(log).data) == b"rot"
    recorder, out = world.store.committer.recorder, Out()
    recorder.put([], 0, out)
    assert journal_entries(out, recorder) == [(journal.QUARANTINED, "t")]


def test_a_log_start_is_certain_when_the_last_entry_about_it_is_durable() -> None:
    log = filled(2).log("t")
    recorder = begun()
    log.start = 1
    recorder.started(log)
    first = recorder.put([], 0, Out())
    recorder.take_back_frames(FrameWritten(recorder.journal_id, 0, first, 0), NOW)
    recorder.frame_synced(FrameSynced(recorder.journal_id, first, 0))
    assert recorder.take_durable_starts() == {}
    second = recorder.put([], 0, Out())
    log.start = 2
    recorder.started(log)
    ended(recorder, second)
    assert recorder.take_durable_starts() == {"t": 1}
    ended(recorder, recorder.put([], 0, Out()))
    assert recorder.take_durable_starts() == {"t": 2}
    assert recorder.take_durable_starts() == {}


def test_a_log_that_is_dropped_begins_nowhere() -> None:
    log = filled(2).log("t")
    recorder = begun()
    recorder.started(log)
    sequence = recorder.put([], 0, Out())
    recorder.drop("t", (), NOW)
    ended(recorder, sequence)
    assert recorder.take_durable_starts() == {}
