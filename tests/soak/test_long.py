"""A short slice of the long run: one node is killed, and the run goes on until every feature has been used."""

import subprocess
import sys
from pathlib import Path

import pytest


@pytest.mark.skipif(sys.platform != "linux", reason="the samples come from /proc")
def test_every_feature_is_used_and_every_workload_recovers_from_a_kill():
    command = [sys.executable, "-m", "tests.soak.long", "--minutes=0.1", "--interval=6", "--speed=4"]

    done = subprocess.run(
        command, cwd=Path(__file__).parents[2], capture_output=True, text=True, timeout=550, check=False
    )

    assert done.returncode == 0, done.stdout + done.stderr
    assert "after kill: " in done.stdout
