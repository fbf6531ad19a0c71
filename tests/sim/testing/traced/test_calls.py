"""The system calls of a traced program work as on Linux, on simulated time, and repeat. `program.py` has the cases."""

import json
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from odradek.sim.testing.traced.processors import x86_64
from tests.docs.markdown import ROOT
from tests.sim.testing.traced import probes, program
from tests.sim.testing.traced.confined import LIKE_DOCKER, confined
from tests.support.peers import need, unavailable

ACCEPTED_DIFFERENCES = {
    "Computing takes no time": "computing",
    "Watches on files report nothing": "watching_a_file",
    "SIGIO never comes": "signals_for_input",
    "`poll` reports a failed connection without POLLERR": "polling_a_failed_connection",
    "A backlog of connections never overflows": "overflowing_a_backlog",
    "The reader of a named pipe waits at its first read, and not at `open`": "opening_a_named_pipe",
    "Priorities have no effect": "priorities",
    "`splice` and the calls that older kernels or containers lack return an error": "optional_calls",
    "`/proc/self` has the real id of the process": "the_real_id",
    "A private copy is no longer a hard link of your file": "a_users_file_with_two_names",
    "`pread` and `mmap` still read your file if it was open before it got a private copy": (
        "a_users_file_that_is_open_during_its_first_change"
    ),
}
"""The manual's list, with the probe that shows each difference. All other probes must have the results of Linux."""
NAMESPACES = ("unshare", "--map-root-user", "--net", "--pid", "--fork", "--kill-child", "--mount-proc")

SCENARIO = f"""
import os, sys
from functools import partial
from odradek.sim.testing import simulate
from odradek.sim.testing.traced.processors import x86_64

async def scenario(users_files, world):
    world.expose_cluster("kafka-1.example:9092")
    world.refuse_connections("kafka-1.example:9")
    results = os.path.join(world.home, "results")
    service = world.spawn({program.__file__!r}, results, x86_64.__file__, cwd=users_files, private_files=True)
    await world.eventually(lambda: not service.running, 200)
    world.result = open(results).read()

if __name__ == "__main__":
    print(simulate(partial(scenario, sys.argv[1]), [0], faults="none", nodes=1, shrink=False)[0].result, end="")
"""


def with_users_files(folder: Path):
    (folder / "logs").mkdir(parents=True)
    (folder / "logs" / "log").touch()
    (folder / "open-early").touch()
    (folder / "first-name").touch()
    (folder / "second-name").hardlink_to(folder / "first-name")
    return folder


def outcomes_of(command, temporary: Path):
    temporary.mkdir()
    environment = os.environ | {"TMPDIR": str(temporary)}
    done = subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, text=True, timeout=300, check=False)
    assert done.returncode == 0, done.stderr
    return parsed(done.stdout)


def parsed(lines: str):
    outcomes = dict(map(json.loads, lines.splitlines()))
    if errors := [outcome["error"] for outcome in outcomes.values() if "error" in outcome]:
        pytest.fail("\n".join(errors))
    return outcomes


@pytest.fixture(scope="module")
def command(tmp_path_factory):
    need("setpriv")
    folder = tmp_path_factory.mktemp("traced")
    (folder / "scenario.py").write_text(SCENARIO)
    return [sys.executable, str(folder / "scenario.py"), str(with_users_files(folder / "users"))]


@pytest.fixture(scope="module")
def traced(command, tmp_path_factory):
    return outcomes_of(command, tmp_path_factory.mktemp("traced") / ("a" * 120))


def test_all_cases_pass_and_repeat_as_in_docker_with_a_long_temporary_directory(command, traced, tmp_path):
    assert list(traced) == [case.__name__ for case in (*program.CASES, *probes.PROBES, *program.SIMULATED_CASES)]
    assert outcomes_of(confined(LIKE_DOCKER, *command), tmp_path / ("b" * 120)) == traced


def test_the_results_are_those_of_linux_except_for_the_accepted_differences(traced, tmp_path):
    need("unshare")
    if refusal := subprocess.run([*NAMESPACES, "true"], capture_output=True, text=True, check=False).stderr:
        unavailable(f"needs user namespaces: {refusal}")
    words = [sys.executable, program.__file__, tmp_path / "results", x86_64.__file__, "native"]
    first_process = ["sh", "-c", 'setsid "$@" & wait $!', "sh"]  # It adopts the orphans, as the simulator does.
    subprocess.run(
        [*NAMESPACES, *first_process, *words], cwd=with_users_files(tmp_path / "users"), check=True, timeout=300
    )

    linux = parsed((tmp_path / "results").read_text())
    assert len(linux) == len(program.CASES) + len(probes.PROBES)
    differing = {name for name in linux if linux[name]["result"] != traced[name]["result"]}
    unexpected = sorted(differing ^ set(ACCEPTED_DIFFERENCES.values()))
    assert not unexpected, "\n".join(f"{name}:\n{linux[name]} on Linux\n{traced[name]} traced" for name in unexpected)


def test_the_manual_lists_the_accepted_differences():
    page = (ROOT / "docs/reference/sim-service.md").read_text()
    section = page.partition("### Differences from Linux")[2].partition("\n#")[0]
    assert re.findall(r"^\* (.+)\.$", section, re.MULTILINE) == list(ACCEPTED_DIFFERENCES)


def test_where_ptrace_is_forbidden_the_error_gives_the_cause_and_names_real_time(command):
    done = subprocess.run(confined("ptrace", *command), capture_output=True, text=True, timeout=300, check=False)
    assert "does not let a process trace its child (ptrace: Operation not permitted)" in done.stderr
    assert "sim service --real" in done.stderr
