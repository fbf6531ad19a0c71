"""This module runs the suite with each client on each side, and prints the time of each step."""

import time
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from tests.bench import gauge
from tests.bench.command_line import progress
from tests.bench.suite import brokers, cases, clients
from tests.bench.table import figure, markdown
from tests.bench.versus import builds

TESTS = 30
QUICK_TESTS = 3
"""One of each kind."""
SIDES = ("odradek", builds.RELEASE, "kafka", "kfake")


class Trial(NamedTuple):
    """One suite on one broker."""

    tests_s: float
    """The time of all tests, without the starts of the broker and of the client's process."""
    start_ms: float
    """The time until the broker was ready."""
    memory_mb: float
    """The broker's resident memory after the last test."""
    steps_s: Mapping[str, float]


def trial(library: clients.Library, start_broker: brokers.Starter, tests: int) -> Trial:
    began = time.perf_counter()
    with start_broker() as broker:
        start_ms = 1000 * (time.perf_counter() - began)
        with clients.running(library, broker.servers) as client:
            steps_s = cases.run_tests(client, tests)
        return Trial(steps_s.total(), start_ms, gauge.memory_mb(broker.pid), steps_s)


def measure(names: Iterable[str], sides: Iterable[str], tests: int) -> dict[str, dict[str, Trial]]:
    """Return the trial of each of these clients on each side."""
    starters = {side: brokers.starter(side) for side in sides}
    found: dict[str, dict[str, Trial]] = {name: {} for name in names}
    for name, by_side in found.items():
        for side, start_broker in starters.items():
            by_side[side] = trial(clients.LIBRARIES[name], start_broker, tests)
            progress(f"{name}, {side}: {by_side[side].tests_s:.1f} s")
    return found


def table(found: Mapping[str, Mapping[str, Trial]]) -> str:
    rows = [["client", "broker", "start, ms", "memory, MB", "all tests, s", *cases.STEPS]]
    for name, by_side in found.items():
        for side, result in by_side.items():
            seconds = (result.tests_s, *(result.steps_s.get(step, 0) for step in cases.STEPS))
            rows.append([name, side, figure(result.start_ms), figure(result.memory_mb), *map("{:.2f}".format, seconds)])
    return markdown(rows)
