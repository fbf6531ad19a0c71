"""The stages of a log's batches are kept up to date, not computed again."""

from random import Random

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
        pieces = [one for one in pieces if one.next <= end and one.segment in marks] + [new]

        stages.keep(end, marks)
        stages.move(marks)
        stages.add(new)

        assert stages.mem == tuple(one.batch for one in pieces)
        assert stages.cache == {one.batch for one in pieces if one.ends_at <= marks[one.segment][0]}
        assert stages.disk == {one.batch for one in pieces if one.ends_at <= marks[one.segment][1]}
