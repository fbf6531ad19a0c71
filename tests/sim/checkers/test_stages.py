"""The stages of a log's batches are kept up to date, not computed again."""

from random import Random
from types import SimpleNamespace

import pytest

from odradek.sim.checkers.refinement.logs import LogWalk
from odradek.sim.checkers.refinement.stages import Piece, Stages


def test_the_stages_follow_marks_that_advance_recede_and_vanish():
    chance, stages, pieces = Random(1), Stages(), []
    marks = {}
    for number in range(2000):
        end = max(0, (pieces[-1].next if pieces else 0) - chance.choice([0] * 9 + [3]))
        segment = end - end % 5
        marks = {
            base: tuple(max(0, at + chance.choice([0, 1] * 20 + [-2])) for at in mark)
            for base, mark in ({segment: (0, 0)} | marks).items()
            if base >= segment - 10
        }
        new = Piece(number, end, end + 1, segment, end % 5 + 1, None)
        pieces = [stage for stage in pieces if stage.next <= end and stage.segment in marks] + [new]

        stages.keep(end, marks)
        stages.move(marks)
        stages.add(new)

        assert stages.mem == tuple(stage.batch for stage in pieces)
        assert stages.cache == {stage.batch for stage in pieces if stage.ends_at <= marks[stage.segment][0]}
        assert stages.disk == {stage.batch for stage in pieces if stage.ends_at <= marks[stage.segment][1]}


@pytest.mark.parametrize(("start", "expected"), [(2, 1), (1, 2)], ids=["before the start", "after the start"])
def test_a_log_claims_nothing_about_an_unsynced_batch_before_its_start(start, expected):
    """A kill can lose the proof that the second batch was synced. The node calls it durable if it is deleted."""
    walk = LogWalk("log", "log", lambda name: None)
    walk.stages = Stages([Piece(offset, offset, offset + 1, 0, offset + 1, None) for offset in range(3)])
    walk.stages.move({0: (3, 1)})

    assert walk._durable(SimpleNamespace(start=start, durable=2)) == expected
