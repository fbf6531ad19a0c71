"""A campaign plans its aimed runs, keeps the options that the user gave, and can be interrupted."""

import argparse
import re
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from odradek.sim.main import main
from odradek.sim.service_options import add_service_options
from odradek.sim.testing.command.main import _Printer
from odradek.sim.testing.command.profile.aiming import AIMED_KINDS, aims_of, kinds_chosen
from odradek.sim.testing.command.profile.profile import Profile, Site
from odradek.sim.testing.command.setup.sizes import sizes_of
from odradek.sim.testing.command.setup.system import system_of
from tests.sim.testing.verdict.table import SERVICES

SITES = {
    "delivery": Site("shop", "delivery", "", "", True, True),
    "send (invoices)": Site("shop", "send", "invoices", "", True, True),
    "commit sent": Site("shop", "commit sent", "", "", True, True),
}
PROFILE = Profile(moments=dict.fromkeys(SITES, 5000), sites=SITES)
COMMAND = [str(SERVICES / "shutdown.py"), "--topic", "orders", "--records", str(SERVICES / "orders.jsonl")]


def sizes(options=""):
    parser = argparse.ArgumentParser()
    add_service_options(parser)
    return sizes_of(system_of(parser.parse_args([*COMMAND, *options.split()])))


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ("", [(1, 1, 60), (3, 2, 200)]),
        ("--nodes 3 --instances 2 --count 200", [(3, 2, 200), (3, 2, 200)]),
        ("--nodes 5 --count 10", [(5, 1, 10), (5, 2, 10)]),
    ],
)
def test_the_first_round_is_small_unless_the_options_say_otherwise(options, expected):
    assert [(nodes, test.services[0].instances, len(test.inputs)) for test, nodes in sizes(options)] == expected


def test_three_sweeps_and_three_single_runs_strike_all_cells_and_the_kills_keep_their_seeds():
    aims = aims_of(PROFILE, sizes()[0].test, tuple(AIMED_KINDS), overwrites=False, is_real=False)

    endings, calls, single_failures, *singles = aims.first_seeds()
    assert (endings, calls, single_failures) == (2_000_000, 2_000_001, 2_150_000)
    assert [aims.names()[seed] for seed in singles] == [
        "an outage of the cluster",
        "an input that cannot be parsed, with a kill",
        "an outage of the cluster, with a kill",
    ]
    assert {seed for cells in aims.sweeps.values() for seed in cells} == aims.singles.keys() - set(singles)
    kills = [aims.singles[seed].trigger for seed in range(1_000_000, 1_000_004)]
    assert kills == ["commit sent", "send (invoices)", "delivery", "delayed sends"]


def test_the_likeliest_faults_of_all_services_come_first():
    services = ("orders", "payments", "shipping", "billing")
    sites = {f"{moment} in {name}": site._replace(service=name) for name in services for moment, site in SITES.items()}
    sites = {
        f"send (audit-{n}) in orders": Site("orders", "send", f"audit-{n}", "", True, True) for n in range(3)
    } | sites
    profile = Profile(moments=dict.fromkeys(sites, 5000), sites=sites)
    aims = aims_of(profile, sizes("--count 12")[0].test, tuple(AIMED_KINDS), overwrites=False, is_real=False)

    runs = [aims.cell_names()[seed] for seed in aims.first_seeds()]

    assert runs[0] == [f"a kill at commit sent in {name}" for name in services]
    assert runs[1] == [
        "a refusal of send (audit-0) in orders",
        *(f"a refusal of send (invoices) in {name}" for name in services[1:]),
    ]
    assert sorted(name for run in runs for name in run) == sorted(map(aims.name_of, aims.singles.values()))


@pytest.mark.parametrize(
    ("faults", "with_kill"),
    [
        ("nodes,bad-input", []),
        ("kill", []),
        ("kill,bad-input", ["bad-input-and-kill"]),
        ("services,nodes", ["node-outage-and-kill"]),
    ],
)
def test_a_fault_meets_a_kill_only_if_both_are_chosen(faults, with_kill):
    assert [kind for kind in kinds_chosen(faults)[1] if kind.endswith("-and-kill")] == with_kill


@pytest.mark.parametrize("faults", ["kill", "services", "calls", "call-slow,bad-input", "nodes"])
def test_the_seed_of_a_cell_does_not_depend_on_the_chosen_faults(faults):
    test = sizes()[0].test
    kinds = kinds_chosen(faults)[1]
    every = aims_of(PROFILE, test, tuple(AIMED_KINDS), overwrites=False, is_real=False).singles

    chosen = aims_of(PROFILE, test, kinds, overwrites=False, is_real=False).singles

    assert chosen == {seed: cell for seed, cell in every.items() if cell.kind in kinds}


@pytest.mark.usefixtures("one_core")
def test_ctrl_c_prints_the_verdict_so_far():
    options = "--untraced --nodes 1 --instances 1 --count 6 --seconds 1 --quiet-seconds 2 --faults none --seeds 10"
    words = [Path(sys.executable).with_name("sim"), "service", *COMMAND, *options.split()]
    with subprocess.Popen(
        words,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL),  # noqa: PLW1509 - a background job ignores it
    ) as process:
        for line in process.stderr:
            if re.match("random seeds: [1-9]", line):
                process.send_signal(signal.SIGINT)
                break
        verdict, errors = process.communicate(timeout=120)

    assert (process.returncode, "Traceback" in errors) == (130, False), errors
    assert "verdict so far" in verdict
    assert "invoices, for each of 6 inputs" in verdict


@pytest.mark.usefixtures("one_core")
def test_ctrl_c_during_the_check_of_a_failure_names_it_and_claims_no_pass(monkeypatch, capsys):
    note = _Printer.interim

    def interrupt_at_a_suspicion(printer, findings):
        note(printer, findings)
        if findings.suspicion:
            raise KeyboardInterrupt

    monkeypatch.setattr(_Printer, "interim", interrupt_at_a_suspicion)
    options = "--untraced --count 12 --seconds 1 --quiet-seconds 2 --faults stop --minutes 0 --env BUG=1"

    code = main(["service", *COMMAND, *options.split()])

    verdict = capsys.readouterr().out
    assert code == 130
    assert re.search(r"still being checked:\nseed \d+, .*: Data was lost", verdict), verdict
    assert "no proven loss" not in verdict
