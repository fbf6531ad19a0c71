"""Idle services are suspended for most of the hour before an accusation, and their scheduled jobs still run."""

import re

from odradek.sim.main import main
from tests.sim.testing.verdict.table import SERVICES

COMMAND = "service reconciling.py --topic orders --records orders.jsonl --count 12 --quiet-seconds 3 --seed 1000000"


def test_a_job_that_reads_the_input_again_brings_late_effects(monkeypatch, capsys):
    monkeypatch.delenv("SIM_LATE_SECONDS")
    monkeypatch.chdir(SERVICES)

    code = main(COMMAND.split())

    verdict = capsys.readouterr().out
    assert (code, bool(re.search("late: +invoices got an effect only after", verdict))) == (0, True), verdict
