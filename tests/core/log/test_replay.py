"""Entries folded, in order, into what each file must hold."""

from odradek.core.log.journal import journal
from odradek.core.log.journal.journal import JournalEntry
from odradek.core.log.partition import state
from odradek.core.log.partition.state import LogState
from odradek.core.log.recovery.replay import ReplayedJournals, ReplayedLog, ReplayedSegment
from odradek.core.log.segments.index import Summary
from odradek.core.log.segments.segment import Mark
from tests.core.log.log_world import filled


def replayed(*entries: JournalEntry) -> ReplayedJournals:
    made = ReplayedJournals()
    made.fold(list(entries))
    return made


def ranged(at: int, data: bytes, base: int = 0, name: str = "t") -> JournalEntry:
    return JournalEntry(journal.RANGE, name, base, at, memoryview(data))


def synced(position: int, base: int = 0) -> JournalEntry:
    return journal.synced_entry("t", base, Mark(position, 9, position, 0), 0)


def cut(position: int, base: int = 0) -> JournalEntry:
    return JournalEntry(journal.CUT, "t", base, position, b"")


def described(*sizes: int, start: int = 0) -> JournalEntry:
    """A log with segments at 0, 10, 20, … of these sizes, none of it durable by itself."""
    bare = Mark(0, 0, 0, 0)
    found = tuple((Summary(10 * i, size, 10 * i + 5, 0, 0, 0, 0), bare) for i, size in enumerate(sizes))
    return JournalEntry(journal.STATE, "t", 0, 0, state.encode(LogState(start, 10 * len(sizes), found, (), b"")))


def put_back(file: ReplayedSegment) -> bytes:
    """The file when the runs were written over it, one after the other."""
    data = bytearray(file.synced.position)
    for at, run in file.unsynced_runs():
        data[at : at + len(run)] = run
    return bytes(data)


def test_adjoining_ranges_make_one_run_and_prove_their_bytes() -> None:
    file = replayed(ranged(0, b"abc"), ranged(3, b"de"), ranged(9, b"f")).logs["t"].files[0]
    assert [(run.at, bytes(run.data)) for run in file.unsynced_runs()] == [(0, b"abcde"), (9, b"f")]
    assert file.proven == 10


def test_what_a_synced_entry_covers_need_not_be_put_back() -> None:
    file = replayed(ranged(0, b"abcdef"), synced(4)).logs["t"].files[0]
    assert [(run.at, bytes(run.data)) for run in file.unsynced_runs()] == [(4, b"ef")]
    assert (file.synced.position, file.proven) == (4, 6)


def test_an_older_synced_entry_changes_nothing() -> None:
    file = replayed(synced(8), synced(4)).logs["t"].files[0]
    assert (file.synced.position, file.proven) == (8, 8)


def test_a_cut_undoes_what_lay_behind_it() -> None:
    file = replayed(ranged(0, b"abcdef"), synced(6), cut(2)).logs["t"].files[0]
    assert (file.proven, file.synced.position) == (2, 2)
    assert file.runs[0].data == b"ab"
    assert file.unsynced_runs() == []


def test_bytes_after_a_cut_count_again() -> None:
    file = replayed(ranged(0, b"abcdef"), cut(2), ranged(2, b"XY")).logs["t"].files[0]
    assert [(run.at, bytes(run.data)) for run in file.unsynced_runs()] == [(0, b"abXY")]


def test_a_removed_segment_is_gone_until_it_is_written_again() -> None:
    gone = JournalEntry(journal.GONE, "t", 10, 0, b"")
    log = replayed(ranged(0, b"a"), ranged(0, b"b", base=10), gone).logs["t"]
    assert (list(log.files), list(log.gone)) == ([0], [10])
    log = replayed(gone, ranged(0, b"c", base=10)).logs["t"]
    assert (list(log.files), list(log.gone)) == ([10], [])


def test_a_dropped_log_is_nothing_and_may_come_back() -> None:
    drop = JournalEntry(journal.DROP, "t", 0, 0, b"")
    assert (replayed(ranged(0, b"a"), drop).logs, list(replayed(drop).dropped)) == ({}, ["t"])
    again = replayed(ranged(0, b"abc"), drop, ranged(0, b"z"))
    assert again.logs["t"].files[0].proven == 1
    assert list(again.dropped) == []


def test_a_state_names_the_only_segments_there_are() -> None:
    log = replayed(ranged(0, b"a", base=30), ranged(0, b"abc"), described(3, start=2)).logs["t"]
    assert list(log.files) == [0]
    assert (log.start, len(log.states)) == (2, 1)


def test_a_cut_makes_states_void_that_counted_more() -> None:
    log = replayed(described(3, 5), described(3, 8), cut(6, base=10)).logs["t"]
    assert [known.segments[-1][0].size for known in log.states] == [5]
    assert replayed(described(3, 5), cut(2)).logs["t"].states == []


def test_the_boundary_is_the_last_proven_byte() -> None:
    assert replayed(ranged(0, b"abc"), ranged(0, b"de", base=10)).logs["t"].proven_end == (10, 2)
    assert replayed(described(3)).logs["t"].proven_end is None


def test_start_and_quarantine_are_remembered() -> None:
    log = replayed(
        JournalEntry(journal.START, "t", 0, 7, b""), JournalEntry(journal.QUARANTINED, "t", 0, 0, b"rot at 5")
    ).logs["t"]
    assert (log.start, log.quarantined) == (7, "rot at 5")


def test_folding_twice_gives_the_same_as_once() -> None:
    entries = [described(0), ranged(0, b"abcdef"), synced(3), cut(5), ranged(5, b"x"), cut(2, base=10)]
    once, twice = replayed(*entries).logs["t"], replayed(*entries, *entries).logs["t"]
    for base, file in once.files.items():
        other = twice.files[base]
        assert (file.proven, file.synced) == (other.proven, other.synced)
        assert put_back(file) == put_back(other)


def test_a_segment_in_a_state_is_not_gone_although_an_earlier_one_of_its_name_is() -> None:
    unsynced = tuple((Summary(base, 70, base + 5, 0, 0, 0, 0), Mark(0, base, 0, 0)) for base in (0, 5))
    described = JournalEntry(journal.STATE, "t", 0, 0, state.encode(LogState(0, 10, unsynced, (), b"")))
    replayed = ReplayedJournals()
    replayed.fold([JournalEntry(journal.GONE, "t", 5, 0, b""), described])
    assert not replayed.logs["t"].gone


def test_after_a_lost_swap_only_the_replaced_file_loses_its_proof() -> None:
    log = filled(20).log("t")
    replaced, kept = log.bases[:2]
    before = state.of(log)._replace(revisions=((replaced, 1), (kept, 1)))
    unproven = tuple((summary, mark._replace(position=0)) for summary, mark in before.segments)
    replayed_log = ReplayedLog()
    replayed_log.begin(before)

    replayed_log.begin(before._replace(revisions=((replaced, 2), (kept, 1)), segments=unproven))

    assert (replayed_log.files[replaced].proven, replayed_log.files[kept].proven) == (0, log.segment_at(kept).size)
