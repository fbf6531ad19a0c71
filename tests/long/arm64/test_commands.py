"""`sim service`, a node and `sim run` work on Linux on Arm64. `guest.py` describes the emulated machine.

This file and `test_scenarios.py` take about equally long, and each keeps one core busy. `-s` shows the consoles.
"""

import re
import shutil

import pytest

from odradek.sim.testing.running.simulation import UNREPEATABLE
from tests.long.arm64.guest import PROGRAMS, RUN_S_MAX, Guest, on_host
from tests.support import go, npm
from tests.support.peers import run

pytestmark = pytest.mark.timeout(RUN_S_MAX + 600)

SMALL_SEARCH = """SIM_LATE_SECONDS=0 python3 -m odradek.sim.main service --topic orders --records orders.jsonl \
    --count 6 --partitions 1 --seconds 2 --quiet-seconds 2 --faults kill --minutes 0 --seed 1000000"""
"""The seed is that of the first aimed kill. As in the other tests, no run waits a simulated hour for late effects."""


@pytest.fixture
def guest(tmp_path):
    return Guest(tmp_path)


def assert_loss_is_explained(report, target):
    assert re.search(f"Data was lost: .*never reached {target}.*committed past it", report, re.DOTALL)
    assert re.search(r"seed \d+ failed, after \d+ that passed \(traced on Arm64\)", report)
    assert UNREPEATABLE not in report


def test_the_planted_bug_of_a_go_service_with_postgresql_is_found(guest):
    shutil.copy(go.built("ledger", "arm64"), guest.work / "ledger")

    report = guest.run(f"{SMALL_SEARCH} --postgres postgres://shop@db/shop --schema orders.sql -- ./ledger", 2)

    assert_loss_is_explained(report, "the table orders")


def test_the_planted_bug_of_a_node_service_with_redis_is_found(guest):
    """A bundle starts with far fewer system calls. kafkajs is older than 2.2.4, which wakes up each millisecond."""
    modules = npm.installed("arm64", PROGRAMS)
    options = ("--bundle", "--minify", "--platform=node", f"--outfile={guest.work}/cache.js")
    run(["env", f"NODE_PATH={modules}", modules / ".bin/esbuild", PROGRAMS / "cache.js", *options], RUN_S_MAX)

    report = guest.run(f"{SMALL_SEARCH} --redis redis://redis -- node cache.js", 2)

    assert_loss_is_explained(report, ".*orders:")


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
