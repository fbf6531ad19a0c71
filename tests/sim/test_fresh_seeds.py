"""Seeds that no run has had before, drawn from the code under test: the same code meets the same ones everywhere.

A seed that fails on the parent commit, too, is an old fault that this change did not bring: a warning tells it, and the
test passes.
"""

import subprocess
import warnings
from hashlib import sha256
from pathlib import Path

import pytest

import odradek.core.types
from odradek.sim.fleets.fleet import quickly
from odradek.sim.plans.draw import draw_plan
from odradek.sim.report.box import box
from odradek.sim.run import OK
from odradek.sim.workloads.table import DRAWN
from tests.support.releases import running

ROOT = Path(__file__).parents[2]
RUN_TIMEOUT_S = 300
COUNTS = {1: 2, 3: 1}
"""How many seeds, by number of nodes."""


def drawn_from(code):
    """What the packages say, whatever the commit is called."""
    digest = sha256()
    for floor in ("core", "io", "sim", "specs"):
        for path in sorted((code / floor).rglob("*")):
            if path.suffix in (".py", ".tla"):
                digest.update(f"{path.relative_to(code)}\n".encode() + path.read_bytes())
    return digest.hexdigest()[:12]


CODE = drawn_from(Path(odradek.core.types.__file__).parents[1])
FRESH = [(f"{CODE}-{number}", nodes) for nodes, count in COUNTS.items() for number in range(1, count + 1)]


def parent():
    """The commit that the code under test is a change of; '' where there is no history."""
    asked = [["git", "-C", str(ROOT), *words] for words in (["status", "--porcelain"], ["rev-parse", "HEAD", "HEAD^"])]
    try:
        changed, commits = (
            subprocess.run(command, capture_output=True, text=True, check=True).stdout for command in asked
        )
    except OSError, subprocess.CalledProcessError:
        return ""
    return commits.split()[0 if changed else 1]


def fails_at(revision, seed, nodes, home, *options):
    """Whether a seed fails with the code of a commit.  `options` are further ones of `sim run`."""
    command = [*running(revision, home), "odradek.sim.main", "run", "--quiet", "--seed", seed, "--nodes", str(nodes)]
    command += options
    return subprocess.run(command, capture_output=True, check=False, timeout=RUN_TIMEOUT_S).returncode != OK


@pytest.mark.parametrize(("seed", "nodes"), FRESH)
def test_a_seed_that_nobody_has_seen_breaks_no_rule(seed, nodes, tmp_path):
    outcome = quickly(draw_plan(seed, nodes=nodes, workloads=(DRAWN,)))
    if outcome.code == OK or outcome.known_limit is not None:
        return
    found = "\n" + box(outcome, seed, f"sim run --seed {seed} --nodes {nodes}")
    revision = parent()

    assert revision, found
    assert fails_at(revision, seed, nodes, tmp_path), found
    warnings.warn(f"fails on {revision[:12]}, too:{found}", stacklevel=1)


def test_other_code_meets_other_seeds(tmp_path):
    (tmp_path / "core").mkdir()
    file = tmp_path / "core" / "node.py"
    file.write_text("a = 1\n")
    before = drawn_from(tmp_path)
    again = drawn_from(tmp_path)
    file.write_text("a = 2\n")

    assert again == before
    assert drawn_from(tmp_path) != before


def test_a_seed_is_run_with_the_code_of_a_commit(tmp_path):
    revision = parent()

    assert not revision or fails_at(revision, "1", 1, tmp_path, "--safety-ms", "4000", "--workload", "none") is False
