"""`sim service` finds planted bugs on Linux on Arm64. `guest.py` describes the emulated machine.

This file and `test_platform.py` take about equally long, and each keeps one core busy. `-s` shows the consoles.
"""

import re
import shutil

import pytest

from odradek.sim.testing.running.simulation import UNREPEATABLE
from tests.long.arm64.guest import PROGRAMS, RUN_S_MAX
from tests.support import go, npm
from tests.support.peers import run

pytestmark = pytest.mark.timeout(RUN_S_MAX + 600)

SMALL_SEARCH = """SIM_LATE_SECONDS=0 python3 -m odradek.sim.main service --topic orders --records orders.jsonl \
    --count 6 --partitions 1 --seconds 2 --quiet-seconds 2 --faults kill --minutes 0 --seed 1000000"""
"""The seed is that of the first aimed kill. As in the other tests, no run waits a simulated hour for late effects."""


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
