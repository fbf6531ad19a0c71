"""A removal waits for the sync of the journal frame that records it, and for its delay."""

from odradek.core.effects import Remove
from odradek.core.log.journal.deferred_removals import DeferredRemovals


def names(deferred: DeferredRemovals, now: int) -> list[str]:
    return [doomed.name for doomed in deferred.take(now)]


def test_nothing_is_removed_before_its_frame_is_synced() -> None:
    deferred = DeferredRemovals()
    deferred.add(5, "a", (Remove("a/1", None),))
    assert (deferred.deadline, names(deferred, 100)) == (None, [])
    deferred.frame_written(1)
    assert (deferred.deadline, names(deferred, 100)) == (None, [])
    deferred.synced(1)
    assert deferred.deadline == 5
    assert names(deferred, 4) == []
    assert [doomed.effects for doomed in deferred.take(5)] == [(Remove("a/1", None),)]
    assert (deferred.deadline, len(deferred)) == (None, 0)


def test_what_is_due_first_goes_first_and_what_was_asked_first_among_equals() -> None:
    deferred = DeferredRemovals()
    for due, name in ((9, "late"), (3, "x"), (3, "b"), (1, "soon")):
        deferred.add(due, name, ())
    deferred.frame_written(1)
    deferred.synced(1)
    assert deferred.deadline == 1
    assert names(deferred, 9) == ["soon", "x", "b", "late"]


def test_a_refused_frame_told_nothing() -> None:
    deferred = DeferredRemovals()
    deferred.add(0, "a", ())
    deferred.frame_written(1)
    deferred.add(0, "b", ())
    deferred.frame_failed(1)
    deferred.synced(1)
    assert names(deferred, 9) == []
    deferred.frame_written(2)
    deferred.synced(2)
    assert names(deferred, 9) == ["a", "b"]


def test_a_sync_covers_the_frames_before_it_and_not_those_behind() -> None:
    deferred = DeferredRemovals()
    for sequence in (1, 2, 3):
        deferred.add(0, str(sequence), ())
        deferred.frame_written(sequence)
    deferred.synced(2)
    assert names(deferred, 0) == ["1", "2"]
    assert len(deferred) == 1


def test_only_a_cut_says_that_it_is_one() -> None:
    deferred = DeferredRemovals()
    deferred.add(0, "a", ())
    deferred.add(0, "a", (), cutting=True)
    deferred.frame_written(1)
    deferred.synced(1)
    assert [doomed.cutting for doomed in deferred.take(0)] == [False, True]


def test_what_is_withdrawn_is_not_returned_wherever_it_waited() -> None:
    deferred = DeferredRemovals()
    for number, name in enumerate(("a", "b", "a", "b", "a")):
        deferred.add(10 - number, name, (Remove(str(number), None),))
        if number in (1, 3):
            deferred.frame_written(number)
        if number == 1:
            deferred.synced(1)
    late = deferred.withdraw("a")
    assert [doomed.effects[0] for doomed in late] == [Remove("0", None), Remove("2", None), Remove("4", None)]
    assert (deferred.withdraw("a"), deferred.withdraw("c"), len(deferred)) == ([], [], 2)
    deferred.synced(3)
    assert names(deferred, 99) == ["b", "b"]
    assert deferred.withdraw("b") == []
