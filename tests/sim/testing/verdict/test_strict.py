"""`--strict` fails a service that changes what it decides, whatever its approved file says, and passes its twin."""

import re
from pathlib import Path

import pytest

from odradek.sim.main import main
from tests.sim.testing.verdict.table import SERVICES

pytestmark = pytest.mark.usefixtures("one_core")

OPTIONS = """--topic orders --count 24 --partitions 2 --seconds 2 --quiet-seconds 3 --untraced --minutes 0 --strict
    --env DATABASE={home}/db --ignore bookings"""
LOOKUP = [
    '--http=http://directory/entry={"account":"DE89-3704","status":"accepted"}',
    "--aim=the status 503 for HTTP call (GET directory:80/entry)",
]


@pytest.fixture
def sim(tmp_path, monkeypatch, capsys):
    """This function returns the exit code and the verdict."""
    monkeypatch.chdir(tmp_path)

    def run(decision, has_bug, *options):
        words = ["service", str(SERVICES / "deciding.py"), *OPTIONS.split(), f"--records={SERVICES}/orders.jsonl"]
        code = main([*words, f"--env=DECISION={decision}", *options, *["--env=BUG=1"] * has_bug])
        return code, capsys.readouterr().out

    return run


def check(result, has_bug, report):
    code, text = result
    assert (code, bool(re.search(report if has_bug else "seeds passed", text))) == (2 * has_bug, True), text


@pytest.mark.parametrize("has_bug", [True, False])
def test_a_payout_to_a_fallback_account_fails(sim, has_bug):
    check(sim("payouts", has_bug, *LOOKUP), has_bug, "topic payouts {account: another}")


@pytest.mark.parametrize("has_bug", [True, False])
def test_a_file_without_details_spares_no_rejection(sim, has_bug):
    Path("deciding.outcomes").write_text("[topic orders]\nusual: topic decisions {status: accepted}\n")

    check(sim("decisions", has_bug, *LOOKUP), has_bug, "topic decisions {status: rejected}")


@pytest.mark.parametrize("has_bug", [True, False])
def test_seats_that_a_restart_sells_again_fail(sim, has_bug):
    check(sim("tickets", has_bug, "--aim=a kill at commit sent"), has_bug, "inputs instead of 8 have the outcome")


def test_approved_alerts_keep_their_content(sim):
    options = "--faults=node-outage", "--output=alerts"

    check(sim("alerts", False, *options, "--approve"), False, "")
    check(sim("alerts", True, *options), True, "no longer carries customer")
