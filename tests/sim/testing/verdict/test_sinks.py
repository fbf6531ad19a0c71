"""`sim service` finds the bug of each sink in `services/sinks.py`, and passes its corrected twin.

The second tier runs only a few small cases. `tests/long/services` has all of them, in their usual size.
"""

import re
import shlex

import pytest

from odradek.sim.main import main
from odradek.sim.testing.traced.probe import why_impossible
from tests.sim.testing.verdict.table import SERVICES
from tests.support.peers import unavailable

pytestmark = pytest.mark.usefixtures("one_core")

SMALL = "--count 12 --partitions 1 --seconds 2 --quiet-seconds 3"
PRICES = """--http 'http://prices/tea={"cents": 250}' --aim 'the status 503 for HTTP call (GET prices:80/tea)'"""
LEDGER = "--http http://ledger/invoices"
SINKS = {
    "posts_arrays": (
        f"--untraced --strict {PRICES} {LEDGER}",
        (2, r"Data was lost: .* with cents=0, not"),
        "checked: +POST ledger:80/invoices, for each",
    ),
    "posts_lines": (
        f"--untraced --strict {LEDGER} --faults kill,call-refused",
        (2, "Data was lost: .* never reached POST ledger"),
        "checked: +POST ledger:80/invoices, for each",
    ),
    "retries_a_generator": (
        f"--untraced {LEDGER} --faults call-refused-once",
        (2, "Data was lost: .* never reached POST ledger.*--aim 'a single (status 503 for|refusal of) HTTP call"),
        r"refused once\n.*invoices\)( +not tried){5} +ok\n",
    ),
    "counts": (
        "--untraced --faults kill --env DATABASE={home}/db",
        (2, "Data was duplicated: the table totals ends with total=.*run the command with --approve"),
        "checked: +the table totals",
    ),
    "nests_its_amount": (f"--untraced {PRICES}", (2, "Data was lost: .* with cents=0, not"), "checked: +invoices"),
    "waits_for_fifty": ("--untraced --faults kill", (2, "Data was lost: .* never reached"), "for each of 200 inputs"),
    "buffers": (
        "--untraced --faults kill,bad-input",
        (2, "Data was lost: .*--aim 'an input that cannot be parsed, with a kill'"),
        "bad input: +ok, .*; (ok|duplicates), with a kill too",
    ),
    "copies": (
        "--untraced --faults kill,node-outage",
        (2, "A partition stalls.*--aim 'an outage of the cluster, with a kill'"),
        "outage: .*; (ok|duplicates), with a kill too",
    ),
    "wakes_itself": ("--aim 'a kill at commit sent'", (3, "would be stopped by SIGTTOU"), "checked: +invoices"),
}
"""For each sink: its options, the exit code and the report for its bug, and a part of the verdict on its twin."""


def sim(sink, options, capsys):
    if "--untraced" not in options and (reason := why_impossible()):
        unavailable(reason)
    command = ["service", str(SERVICES / "sinks.py"), "--topic=orders", f"--records={SERVICES}/quantities.jsonl"]
    code = main([*command, "--minutes=0", f"--env=SINK={sink}", *shlex.split(options)])
    return code, capsys.readouterr().out


def check_sink(sink, has_bug, capsys, size=""):
    options, of_bug, of_twin = SINKS[sink]
    expected_code, pattern = of_bug if has_bug else (0, of_twin)

    code, text = sim(sink, f"{options} {size}" + " --env BUG=1" * has_bug, capsys)

    assert (code, bool(re.search(pattern, text, re.DOTALL))) == (expected_code, True), text
    assert has_bug or not re.search("not checked|new outcome", text), text


def check_file(name, options, expected_code, line, capsys):
    code, text = sim("appends", f"{SMALL} --aim 'a kill at delivery' --env FILE={{home}}/{name} {options}", capsys)

    assert (code, f"not checked: the file {{home}}/{name}: {line}" in text) == (expected_code, True), text
    assert not re.search("only reads|nothing reaches it", text), text


@pytest.mark.parametrize("sink", ["buffers", "copies"])
def test_a_bug_that_needs_a_kill_beside_another_fault_is_found(sink, capsys):
    aim = re.search("--aim .*", SINKS[sink][1][1])[0]

    check_sink(sink, True, capsys, f"{SMALL} {aim}")


@pytest.mark.parametrize(("fault", "has_bug"), [("status 503 for", True), ("refusal of", True), ("refusal of", False)])
def test_a_call_that_fails_once_finds_a_retry_that_loses_its_batch(fault, has_bug, capsys):
    aim = f"--aim 'a single {fault} HTTP call (POST ledger:80/invoices)'"

    code, text = sim("retries_a_generator", f"--untraced {LEDGER} {SMALL} {aim}" + " --env BUG=1" * has_bug, capsys)

    assert (code, text.startswith("Data was lost")) == (2 * has_bug, has_bug), text


def test_a_total_that_counts_an_input_twice_fails_until_it_is_approved(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    size = f"{SMALL} --aim 'a kill at database commit (insert into orders in db)'"
    options = f"{SINKS['counts'][0]} {size} --env BUG=1"

    check_sink("counts", True, capsys, size)
    codes = [sim("counts", f"{options} {more}", capsys) for more in ("--approve", "")]

    assert [code for code, _ in codes] == [0, 0], codes
    assert "allowed: wrong total in row totals" in (tmp_path / "sinks.outcomes").read_text()


def test_a_service_whose_only_output_is_called_a_log_gets_no_verdict(capsys):
    check_file("orders.log", "--untraced", 3, "the test cannot read it", capsys)
