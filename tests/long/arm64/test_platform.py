"""The traced cases, the runtimes, the stores, a node and `sim run` work in the Arm64 guest of `guest.py`."""

import json
import re
import shutil
from pathlib import Path

import pytest

from odradek.sim.testing.traced.life import REAL_COUNTER
from odradek.sim.testing.traced.processors import x86_64
from tests.long.arm64.guest import PROGRAMS, RUN_S_MAX, Guest, on_host
from tests.long.arm64.system import JAVA_VERSION, OLD_KERNEL
from tests.sim.testing.traced import probes, program
from tests.sim.testing.traced.test_calls import parsed, with_users_files
from tests.sim.testing.traced.test_machine import SPINNING
from tests.support import jvm
from tests.support.peers import run

pytestmark = pytest.mark.timeout(RUN_S_MAX + 600)

RESULTS = {
    "counter": r"counter: slept 300 ms from \d+",
    "processor": r"addresses: 0x6e\w+ 0x6e\w+\nexclusive: counted 100000000\nrestart: read x",
    "spinning": r"counting ended at \d+\nlocking ended at \d+\nplain ended at \d+",
    "java": r".*wrote offset 0: [-\w]{36} at \d+",
    "redis": r"stored .*tea.* at .*",
    "mariadb": r"stored .*items.*tea.*",
}
"""A pattern for the result of each scenario of `programs/scenarios.py`."""
DIFFERING_CASES = {
    "time_randomness_ids_and_addresses_come_from_the_seed",
    "scripts_get_time_and_randomness_from_the_seed",
}
"""The traced cases whose results have times or addresses, which depend on the processor."""


def runs_of(name, output):
    return [json.loads(line) for line in output.splitlines() if line.startswith(f'{{"name": "{name}"')]


def add_traced_cases(directory):
    with_users_files(directory / "users")
    (directory / "traced").mkdir()
    for module in (program, probes, x86_64):
        shutil.copy(module.__file__, directory / "traced")


@pytest.fixture(scope="module")
def scenarios(request, tmp_path_factory):
    """The output of the scenarios that the selected tests name, which share one guest."""
    names = [test.callspec.params["name"] for test in request.session.items if "scenarios" in test.fixturenames]
    guest = Guest(tmp_path_factory.mktemp("scenarios"))
    guest.compile("processor", (PROGRAMS / "processor.c").read_text())
    guest.compile("spinning", SPINNING)
    add_traced_cases(guest.work)
    if "mariadb" in names:
        on_host(guest.work, "scenarios.py", "mariadb")
    if "java" in names:
        jars = jvm.jars()
        options = (f"--release={JAVA_VERSION}", "-proc:none", "-cp", jars, "-d", guest.work / "java")
        run(["javac", *options, PROGRAMS / "Greeting.java"], jvm.COMPILE_TIMEOUT_S)
        for library in ("kafka-clients", "slf4j-api"):
            shutil.copy(next(Path(jars).parent.glob(f"{library}-*.jar")), guest.work / "java")
    return guest.run(f"python3 scenarios.py {' '.join(names)}")


@pytest.mark.parametrize("name", RESULTS)
def test_a_scenario_works_and_repeats(scenarios, name):
    first, second = runs_of(name, scenarios)

    assert re.fullmatch(RESULTS[name], first["result"], re.DOTALL), first["result"]
    assert second == first
    assert REAL_COUNTER not in first["warnings"]


@pytest.mark.parametrize("name", ["python"])
def test_the_traced_cases_repeat_and_have_the_results_of_x86_64(scenarios, name, tmp_path):
    add_traced_cases(tmp_path)
    expected = parsed(runs_of(name, on_host(tmp_path, PROGRAMS / "scenarios.py", name))[0]["result"])

    first, second = runs_of(name, scenarios)

    outcomes = parsed(first["result"])
    assert len(outcomes) == len(program.CASES) + len(program.SIMULATED_CASES) + len(probes.PROBES)
    assert {case for case in expected if outcomes[case]["result"] != expected[case]["result"]} <= DIFFERING_CASES
    assert second == first


def test_a_kernel_without_the_trap_causes_a_warning(guest):
    guest.compile("processor", (PROGRAMS / "processor.c").read_text())

    first, second = runs_of("counter", guest.run("python3 scenarios.py counter", kernel=OLD_KERNEL))

    assert first["result"] != second["result"]
    assert first["warnings"] == [REAL_COUNTER]


def test_a_node_with_the_compiled_kernel_opens_data_of_x86_64_and_serves_real_clients(guest):
    on_host(guest.work, "records.py", guest.work / "node")

    output = guest.run("python3 -m odradek.io.main version; cp -r node /tmp; python3 records.py /tmp/node")

    assert re.search(r"kernel\W+compiled", output)
    written = [f"{machine} {codec}" for machine in ("x86_64", "aarch64") for codec in ("none", "gzip", "lz4", "zstd")]
    assert re.findall(r"(?m)^read (.+)", output) == written


def test_a_seed_of_the_cluster_has_the_hash_of_x86_64(guest):
    command = "-m odradek.sim.main run --seed 7 --safety-ms 4000 --workload none"
    (expected,) = re.findall(r"hash \w+", on_host(guest.work, *command.split()))

    assert expected in guest.run(f"python3 {command}")
