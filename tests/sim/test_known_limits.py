"""A failure is named as a known limit of the broker only if the run has met that very limit.  `test_traces.py` checks
that the plans of `traces/open/` get their names."""

from pathlib import Path

import attrs
import pytest

from odradek.core.controller.partitions import comparison
from odradek.sim.checkers.account import accounting
from odradek.sim.checkers.model import Payload
from odradek.sim.checkers.trial_recoveries import TrialRecoveries
from odradek.sim.clients import messages
from odradek.sim.plans.plan import from_json
from odradek.sim.report.box import box
from odradek.sim.run import perform
from odradek.sim.world import Violation
from odradek.sim.world.damage import has_only_plausible_epochs
from odradek.sim.world.disk import Disk
from odradek.sim.world.known_limits import KnownLimit

OPEN = Path(__file__).parent.parent.parent / "traces" / "open"


def plan_of(limit):
    return from_json((OPEN / f"{limit.value}.json").read_text())


def test_the_box_names_the_plan_of_the_limit():
    outcome = perform(plan_of(KnownLimit.LATE_BATCH))

    assert "traces/open/late-batch-of-version-1.json" in box(outcome, "1", "sim run --seed 1")


def test_an_election_that_does_not_wait_is_news(monkeypatch):
    monkeypatch.setattr(comparison, "WAIT_DIVISOR", 1000)

    outcome = perform(attrs.evolve(plan_of(KnownLimit.ONLY_COPY_DOWN), tied=False), hashed=False)

    assert (outcome.rule, outcome.known_limit) == ("AckedSurvives", None)


def test_one_record_that_is_missing_for_another_reason_is_news(monkeypatch):
    recognise = accounting.limit_met
    monkeypatch.setattr(accounting, "limit_met", lambda *facts: None if facts[2].offset == 5 else recognise(*facts))

    outcome = perform(plan_of(KnownLimit.ONLY_COPY_DOWN), hashed=False)

    assert outcome.known_limit is None
    assert "offset 5 of firm-0" in outcome.what


def test_a_limit_does_not_hide_a_trial_that_has_failed(monkeypatch):
    def fail(*_):
        raise Violation("FlushedPrefixSurvives", "it is gone")

    monkeypatch.setattr(TrialRecoveries, "_recover_copy", fail)

    outcome = perform(plan_of(KnownLimit.LATE_BATCH), hashed=False)

    assert (outcome.rule, outcome.known_limit) == ("FlushedPrefixSurvives", None)


@pytest.mark.parametrize(
    ("batch", "byte", "is_plausible"), [(1, 15, True), (0, 15, False), (1, 7, False), (1, 30, False)]
)
def test_only_damage_that_keeps_the_epochs_in_order_is_the_known_one(batch, byte, is_plausible):
    data = bytearray(messages.batch([Payload("a", 0)], [0], b"key"))
    data[12:16] = bytes(4)
    disk = Disk(None)
    disk.replace("log/0.log", bytes(data) * 2)

    disk.flip("log/0.log", batch * len(data) + byte, 0)

    assert has_only_plausible_epochs(disk.files["log/0.log"]) == is_plausible
