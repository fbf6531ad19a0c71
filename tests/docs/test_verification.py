"""The table of modules in `specs/README.md` agrees with that folder, and with the comparisons that runs make."""

import re
from functools import cache
from pathlib import Path
from typing import NamedTuple

import pytest

from odradek import specs
from odradek.sim.plans.draw import draw_fixed, with_changing_voters
from odradek.sim.plans.plan import configured
from odradek.sim.report.unchecked import COMPARABLE
from odradek.sim.run import Run
from odradek.sim.workloads.table import extended
from odradek.specs.checker.config import read_config

SPECS = Path(specs.__path__[0])
ROOT = Path(__file__).parent.parent.parent
SECTION = (ROOT / "specs/README.md").read_text().partition("## Each module")[2].partition("\n## ")[0]
COMPARISONS = "".join(path.read_text() for path in (ROOT / "sim/checkers/refinement").rglob("*.py"))


class Row(NamedTuple):
    proved: str
    model_checked: str
    runs: str


ROWS = [line.strip("| ").split(" | ") for line in SECTION.splitlines() if line[:3] == "| `"]
TABLE = {module: Row(*cells) for modules, *cells in ROWS for module in re.findall(r"`(\w+)`", modules)}


def plans_of(runs):
    """Return a plan of each kind that a phrase of the table's last column stands for."""
    fixed = draw_fixed("1", 10_000, within=True, nodes=3)
    if runs.startswith("workload"):
        return [extended(fixed, (runs.split("`")[1],))]
    return {
        "one node": [draw_fixed("1", 10_000, within=True, nodes=1)],
        "clusters": [fixed, with_changing_voters(fixed)],
        "fixed voters": [fixed],
        "fixed voters with snapshots": [configured(fixed, {}, {"metadata_snapshot_bytes": 500})],
        "changing voters": [with_changing_voters(fixed)],
    }[runs]


@cache
def compared_in(runs):
    """Return the modules with which all such runs are compared."""
    return set.intersection(*[{name for tie in Run(plan).ties for name in tie.compared()} for plan in plans_of(runs)])


def test_the_table_names_every_module():
    modules = {path.stem for path in SPECS.glob("*.tla") if "Trace" not in path.stem}

    assert set(TABLE) == modules - {"Elections"}


def test_a_run_knows_every_module_that_it_might_have_been_compared_with():
    assert set(COMPARABLE) == {module for module, row in TABLE.items() if row.runs != "none"}


def test_only_the_module_of_the_proof_counts_as_proved():
    proved = re.findall(r'with_name\("(\w+)\.tla"\)', (SPECS / "main.py").read_text())

    assert [module for module, row in TABLE.items() if row.proved == "yes"] == proved


@pytest.mark.parametrize("module", TABLE)
def test_a_module_is_model_checked_as_the_table_says(module):
    """Our checker cannot judge fairness, which needs TLC."""
    read_config(SPECS / f"{module}.cfg")
    has_fairness = re.search(r"\b[WS]F_", (SPECS / f"{module}.tla").read_text())

    assert TABLE[module].model_checked == ("only by TLC" if has_fairness else "yes")


@pytest.mark.parametrize("module", TABLE)
def test_a_module_is_compared_with_the_runs_that_the_table_names(module):
    if TABLE[module].runs == "none":
        assert not re.search(rf'"{module}(\.tla)?"', COMPARISONS)
    else:
        assert all(module in compared_in(runs) for runs in TABLE[module].runs.split("; "))
