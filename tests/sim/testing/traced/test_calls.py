"""The system calls of a traced program work on simulated time, and repeat. `program.py` has the cases."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.docs.markdown import ROOT
from tests.sim.testing.traced import program
from tests.sim.testing.traced.confined import LIKE_DOCKER, confined

SCENARIO = f"""
import os
from odradek.sim.testing import simulate
from odradek.sim.testing.traced import x86_64

async def scenario(world):
    world.expose_cluster("kafka-1.example:9092")
    world.refuse_connections("kafka-1.example:9")
    service = world.spawn({program.__file__!r}, "results", x86_64.__file__, cwd=world.home, traced=True)
    await world.eventually(lambda: not service.running, 30)
    world.result = open(os.path.join(world.home, "results")).read()

if __name__ == "__main__":
    print(simulate(scenario, [0], faults="none", nodes=1, shrink=False)[0].result, end="")
"""


def outcomes_of(command, temporary: Path):
    temporary.mkdir()
    environment = os.environ | {"TMPDIR": str(temporary)}
    done = subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, text=True, timeout=300, check=False)
    assert done.returncode == 0, done.stderr
    return dict(map(json.loads, done.stdout.splitlines()))


def test_all_cases_pass_and_repeat_as_in_docker_with_a_long_temporary_directory(tmp_path):
    (tmp_path / "scenario.py").write_text(SCENARIO)
    command = [sys.executable, str(tmp_path / "scenario.py")]
    outcomes = outcomes_of(command, tmp_path / ("a" * 120))
    if errors := [outcome["error"] for outcome in outcomes.values() if "error" in outcome]:
        pytest.fail("\n".join(errors))
    assert list(outcomes) == [case.__name__ for case in program.CASES]
    assert outcomes_of(confined(LIKE_DOCKER, *command), tmp_path / ("b" * 120)) == outcomes


def test_where_ptrace_is_forbidden_the_error_gives_the_cause_and_names_real_time(tmp_path):
    (tmp_path / "scenario.py").write_text(SCENARIO)
    command = confined("ptrace", sys.executable, str(tmp_path / "scenario.py"))
    done = subprocess.run(command, capture_output=True, text=True, timeout=300, check=False)
    assert "does not let a process trace its child (ptrace: Operation not permitted)" in done.stderr
    assert "sim service --real" in done.stderr
