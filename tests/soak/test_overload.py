"""A real cluster does itself no harm when its links are full."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.peers import need


@pytest.mark.timeout(600)
def test_an_overloaded_cluster_moves_no_leader_and_loses_no_record():
    need("unshare")
    need("tc")

    run = subprocess.run(
        [sys.executable, "-m", "tests.soak.overload"],
        cwd=Path(__file__).parents[2],
        capture_output=True,
        text=True,
        check=False,
    )

    assert run.returncode == 0, run.stdout + run.stderr
