"""This bench compares small tests, each with a fresh broker, on Odradek, Spring's embedded Kafka and kfake.

    python -m tests.bench.fresh [--tests 50] [--runs 3]

A test starts one broker with one topic, writes ten records, reads them in a group, commits, and ends the broker. The
tests of a *suite* run one after another in one process. Embedded Kafka runs only in a JVM and kfake only in Go, so each
is compared with Odradek's library for its language, with the same client and the same code. The four suites take turns.

The times of a suite include the start of its process. Its processor time includes all brokers, and needs Linux.
"""

import argparse
import ctypes
import os
import resource
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path
from statistics import median
from typing import NamedTuple

from tests.bench import go_programs
from tests.support import jvm

HERE = Path(__file__).parent
LIBRARIES = HERE.parents[2] / "io/libraries"
PR_SET_CHILD_SUBREAPER = 36
TEST_TIMEOUT_S = 120


class Trial(NamedTuple):
    """One run of a suite."""

    elapsed_s: float
    processor_s: float
    tests_s: list[float]


def suites() -> dict[tuple[str, str], list[str]]:
    """Build the two programs, and return the command of each suite by its language and broker. It lacks the count."""
    class_path = jvm.compiled(HERE / "FreshBrokers.java", *sorted(LIBRARIES.rglob("*.java")), using="embedded_kafka")
    program = str(go_programs.built(HERE))
    return {
        ("Java", "Odradek"): jvm.java(class_path, "FreshBrokers", "odradek", quick=False),
        ("Java", "embedded Kafka"): jvm.java(class_path, "FreshBrokers", "embedded", quick=False),
        ("Go", "Odradek"): [program, "odradek"],
        ("Go", "kfake"): [program, "kfake"],
    }


def trial(command: list[str], count: int) -> Trial:
    """Run a suite, and wait for the processes that outlive it. This process adopts them, as a subreaper."""
    variables = os.environ | {"ODRADEK_EXECUTABLE": str(Path(sys.executable).with_name("odradek"))}
    variables.pop("ODRADEK_PLAIN_START", None)
    processor_before_s = _processor_s_of_children()
    began = time.monotonic()
    output = subprocess.check_output([*command, str(count)], env=variables, text=True, timeout=TEST_TIMEOUT_S * count)
    elapsed_s = time.monotonic() - began
    with suppress(ChildProcessError):
        while True:
            os.wait()
    tests_s = [float(line.split()[1]) for line in output.splitlines() if line.startswith("passed ")]
    assert len(tests_s) == count, output
    return Trial(elapsed_s, _processor_s_of_children() - processor_before_s, tests_s)


def _processor_s_of_children() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def row(language: str, broker: str, trials: list[Trial]) -> str:
    elapsed_s = [timed_trial.elapsed_s for timed_trial in trials]
    cells = (
        f"{median(elapsed_s):.2f} ({min(elapsed_s):.2f} to {max(elapsed_s):.2f})",
        f"{median(timed_trial.processor_s for timed_trial in trials):.2f}",
        f"{1000 * median(timed_trial.tests_s[0] for timed_trial in trials):,.0f}",
        f"{1000 * median(seconds for timed_trial in trials for seconds in timed_trial.tests_s[1:]):,.0f}",
    )
    return f"| {' | '.join((language, broker, *cells))} |"


def main() -> None:
    parser = argparse.ArgumentParser("python -m tests.bench.fresh", description=__doc__.partition("\n")[0])
    parser.add_argument("--tests", type=int, default=50, help="the tests of a suite, at least 2 (50)")
    parser.add_argument("--runs", type=int, default=3, help="how often each suite runs (3)")
    args = parser.parse_args()
    if args.tests < 2 or args.runs < 1:
        parser.error("a suite needs at least two tests and one run")
    commands = suites()
    ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, ctypes.c_ulong(1))
    trials: dict[tuple[str, str], list[Trial]] = {suite: [] for suite in commands}
    for _ in range(args.runs):
        for suite, command in commands.items():
            trials[suite].append(trial(command, args.tests))
    print(f"| client | broker | {args.tests} tests, s | processor time, s | first test, ms | each further test, ms |")
    print("|---|---|---|---|---|---|")
    for (language, broker), results in trials.items():
        print(row(language, broker, results))


if __name__ == "__main__":
    main()
