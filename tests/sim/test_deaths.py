"""Nodes die, and nothing else happens: producers go on soon."""

import pytest

from odradek.core.metadata.controller_tasks import ControllerTasks
from odradek.sim.checkers.waits import LONGEST
from odradek.sim.plans.draw import draw_deaths
from odradek.sim.report.box import box
from odradek.sim.run import OK, WRONG, perform

SHORT_MS = 16_000
"""Two deaths."""


@pytest.mark.parametrize("seed", ["1", "2"])
def test_after_a_death_every_partition_takes_the_next_record_soon(seed):
    outcome = perform(draw_deaths(seed, SHORT_MS))

    assert outcome.code == OK, "\n" + box(
        outcome, seed, f"sim run --seed {seed} --safety-ms {SHORT_MS} --nodes 3 --deaths"
    )
    assert outcome.tallies["waits after a death"] > 3
    assert outcome.tallies[LONGEST] > 50


def test_a_controller_that_waits_for_the_end_of_a_session_is_too_slow(monkeypatch):
    monkeypatch.setattr(ControllerTasks, "_probe", lambda *_: None)

    outcome = perform(draw_deaths("1", SHORT_MS))

    assert (outcome.code, outcome.rule) == (WRONG, "NextAckInTime")
