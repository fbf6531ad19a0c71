"""A campaign ends within its budget, can be divided into shards, and says what it has left out."""

import os
import re
import sys
from xml.etree import ElementTree

import pytest

from odradek.sim.main import BAD_COMMAND, main
from odradek.sim.testing.command import status_line
from odradek.sim.testing.command.budget import Budget, BudgetSpent
from odradek.sim.testing.command.campaign import Plan
from odradek.sim.testing.command.main import _Printer
from odradek.sim.testing.command.verdict.agenda import Agenda
from odradek.sim.testing.command.verdict.coverage import Coverage
from odradek.sim.testing.running.search import Findings
from tests.sim.testing.languages.examples import digests
from tests.sim.testing.verdict.table import SERVICES

pytestmark = pytest.mark.usefixtures("one_core")

SMALL = "--untraced --nodes 1 --instances 1 --count 12 --partitions 1 --seconds 1 --quiet-seconds 2 --junit ci.xml"


@pytest.fixture
def sim(tmp_path, monkeypatch, capsys):
    """This function returns the exit code and the verdict for one of the table's services."""
    monkeypatch.chdir(tmp_path)

    def run(options, service="shutdown.py"):
        inputs = ["--topic", "orders", "--records", str(SERVICES / "orders.jsonl")]
        code = main(["service", str(SERVICES / service), *inputs, *SMALL.split(), *options.split()])
        return code, capsys.readouterr().out

    return run


@pytest.fixture
def spend_budget(monkeypatch):
    """This function ends the budget with the first findings for which a condition holds."""
    note = _Printer.interim

    def when(condition):
        def interim(printer, findings):
            note(printer, findings)
            if condition(findings):
                raise BudgetSpent

        monkeypatch.setattr(_Printer, "interim", interim)

    return when


def cases(result):
    return [case.get("name") for case in ElementTree.parse("ci.xml").iter("testcase") if case.find(result) is not None]


def test_faults_beyond_the_budget_are_listed_and_not_survived(sim, spend_budget):
    spend_budget(lambda findings: findings.passed)

    code, verdict = sim("--faults kill,call-slow --minutes 0 --budget 1h")

    untried = ["a slow reply to commit sent", "a slow reply to send (invoices)"]
    assert (code, verdict.splitlines()[0]) == (3, "There is no verdict: 2 of 6 aimed faults were not tried."), verdict
    assert re.findall(r"(?m)^not tried: +(.*)", verdict) == untried
    assert re.search(r"commit sent +ok( +not tried){5}\n", verdict), verdict
    assert (cases("skipped"), cases("error")) == ([*untried, "further runs"], ["verdict"])


def test_a_budget_that_ends_only_the_random_seeds_gives_a_pass(sim, spend_budget):
    spend_budget(lambda findings: findings.summary.agenda.is_complete)

    code, verdict = sim("--faults kill --budget 1h")

    assert (code, "no proven loss" in verdict, cases("error")) == (0, True, []), verdict
    assert verdict.endswith("The budget of 1h is spent. It has ended the random seeds.\n")


@pytest.mark.parametrize(
    ("stage", "expected", "beginning"), [("suspicion", 3, "There is no verdict"), ("failure", 2, "Data was lost")]
)
def test_a_failure_counts_once_it_is_confirmed_within_the_budget(sim, spend_budget, stage, expected, beginning):
    spend_budget(lambda findings: getattr(findings, stage))

    code, verdict = sim("--faults stop --minutes 0 --env BUG=1 --budget 1h --shard 1/2")

    assert (code, verdict.startswith(beginning), "Data was lost" in verdict) == (expected, True, True), verdict
    assert not re.search("repeat:.*--(budget|shard)", verdict)


def test_the_budget_also_ends_the_runs_without_faults(sim):
    code, verdict = sim("--budget 1ms")

    assert (code, "No run with faults had ended" in verdict, cases("error")) == (3, True, ["verdict"]), verdict


def test_the_shards_together_perform_the_runs_of_the_whole_test(sim):
    def runs_of(shard):
        code, verdict = sim(f"--faults kill,call-slow --seeds 1 {shard}")
        assert code == 0, verdict
        return list(digests("ci.xml")), verdict

    whole, _ = runs_of("")
    (first, _), (second, verdict), (third, nothing) = (runs_of(f"--shard {number}/3") for number in (1, 2, 3))

    assert (sorted(first + second), third) == (sorted(whole), [])
    assert "2/3 has 2 aimed faults, and leaves 4 to the other shards" in verdict
    assert nothing.startswith("This shard has no run with faults")


def test_a_shard_follows_up_the_error_path_that_it_reveals(sim):
    options = "--http http://pay --env HANDLING=commits_last --env BUG=1 --faults call-refused --shard 1/2"

    code, report = sim(options, "error_handling.py")

    assert (code, "It has a refusal of send (orders.DLT), after" in report) == (2, True), report


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ("--budget 2m --approve", "leave out --budget"),
        ("--shard 1/2 --approve", "leave out --shard"),
        ("--shard 1/2 --real", "leave out --shard"),
        ("--shard 3/2", "is not K/N"),
        ("--shard 0/2", "is not K/N"),
        ("--budget 120", "--budget: '120' is not a duration"),
        ("--budget 0s", "leaves no time"),
    ],
)
def test_options_that_cannot_work_are_refused(sim, capsys, options, message):
    with pytest.raises(SystemExit) as ending:
        sim(options)

    assert (ending.value.code, message in (error := capsys.readouterr().err)) == (BAD_COMMAND, True), error


def show_round(monkeypatch, budget=None):
    """Show a round of 100 faults, each of which takes three seconds, with two updates a second."""
    clock = [0.0]
    monkeypatch.setattr(status_line.time, "monotonic", lambda: clock[0])
    status = status_line.StatusLine(Plan(None, None, (), (), None, 0), Budget(budget, is_real=False))
    agenda = Agenda(planned=dict.fromkeys(range(100), ""), is_complete=False)
    with status:
        status.note(Findings([], summary=Coverage(None, {}, agenda=agenda)))
        for tick in range(1, 595):
            clock[0] = tick / 2
            status.update(tick // 6)


def test_a_log_gets_few_lines_of_progress(monkeypatch, capsys):
    show_round(monkeypatch, "4m")

    assert capsys.readouterr().err.splitlines() == [
        "aimed faults: 0 of 100 done; the budget ends in 4 min",
        "aimed faults: 10 of 100 done, about 4 min left; the budget ends in 3 min",
        "aimed faults: 20 of 100 done, about 4 min left; the budget ends in 3 min",
        "aimed faults: 40 of 100 done, about 3 min left; the budget ends in 2 min",
        "aimed faults: 60 of 100 done, about 2 min left; the budget ends in 48 s",
        "aimed faults: 80 of 100 done, about 60 s left; the budget ends in 1 s",
    ]


def test_a_terminal_gets_one_line_that_fits_and_is_erased(monkeypatch, capsys):
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.setattr(sys.stderr, "isatty", lambda: True)
    monkeypatch.setattr(sys.stderr, "fileno", lambda: 2)
    monkeypatch.setattr(os, "get_terminal_size", lambda descriptor: os.terminal_size((41, 24)))

    show_round(monkeypatch)

    *_, last, erased = (text := capsys.readouterr().err).split(status_line.ERASE_LINE)
    assert ("\n" in text, last, erased) == (False, "aimed faults: 99 of 100 done, about 3 s ", "")
