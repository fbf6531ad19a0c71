"""The approved outcomes of the manual's shop are what `--approve` writes, and further seeds find no others."""

import shutil
from pathlib import Path

import pytest

from odradek.sim.main import main
from odradek.sim.testing.command.setup.approvals import THIS_RELEASE, WRITTEN_BY

pytestmark = pytest.mark.timeout(1500)

EXAMPLE = Path(__file__).with_name("checkout")


def test_approve_writes_the_committed_file(tmp_path):
    copy = shutil.copytree(EXAMPLE, tmp_path / "shop", ignore=shutil.ignore_patterns("*.outcomes"))

    assert main(["service", str(copy / "shop.yaml"), "--approve", "--minutes", "0"]) == 0
    assert (copy / "shop.outcomes").read_text() == WRITTEN_BY.sub(THIS_RELEASE, (EXAMPLE / "shop.outcomes").read_text())


def test_twenty_further_seeds_have_only_the_approved_outcomes():
    assert main(["service", str(EXAMPLE / "shop.yaml"), *(f"--seed={seed}" for seed in range(100, 120))]) == 0
