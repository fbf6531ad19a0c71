"""This bench measures the CPU time of the first round of `sim service`, beside an earlier release.

    python -m tests.bench.services [--loads guide,readme] [--earlier COMMIT] [--trials N]

The time is that of the command with all processes for which it has waited. The caches of compiled code are filled
beforehand. `go` is a service to which the simulator was not tuned.
"""

import argparse
import os
import subprocess
import tempfile
from collections.abc import Callable
from functools import partial
from pathlib import Path
from statistics import median
from typing import NamedTuple

from tests.bench.command_line import listed, progress
from tests.bench.table import figure, markdown, ratio_with_range
from tests.bench.versus import builds
from tests.long.systems import test_three_systems
from tests.sim.testing.languages.examples import EXAMPLES, SERVICES
from tests.sim.testing.languages.samples import ROOT, block
from tests.support.releases import Command

RELEASE_0_11 = "34615d968"
SIM = ("-m", "odradek.sim.main", "service")
INPUT = ("--topic", "orders", "--records", "orders.jsonl")
RUN_S_MAX = 7200


class Load(NamedTuple):
    folder: Path
    words: list[str]
    exit_code: int = 0
    variables: dict[str, str] = {}  # noqa: RUF012 - it is never changed


def from_page(page: str, sample: str, exit_code: int, scratch: Path) -> Load:
    (scratch / "invoicing.py").write_text(block(page, "file=invoicing.py"))
    (scratch / "orders.jsonl").write_text(sample)
    return Load(scratch, ["invoicing.py", *INPUT], exit_code)


def in_go(scratch: Path) -> Load:
    return Load(SERVICES, [*INPUT, *EXAMPLES["go"].options.split(), "--", *EXAMPLES["go"].command()])


LOADS: dict[str, Callable[[Path], Load]] = {
    "guide": partial(from_page, "docs/using/simulation.md", '{"id": "order-{n}", "item": "tea"}', 0),
    "readme": partial(from_page, "README.md", '{"id": "order-{n}"}', 2),
    "system": lambda _: Load(ROOT / "tests/long/systems/spring", ["system.yaml"], 0, test_three_systems.spring()),
    "checkout": lambda _: Load(ROOT / "tests/long/samples/checkout", ["shop.yaml"]),
    "go": in_go,
}


def processor_s(python: Command, load: Load, *options: str) -> float:
    """Run a load, and return its CPU time. It must end with its usual verdict."""
    command = [*python, *SIM, "--minutes", "0", *options, *load.words]
    environment = os.environ | load.variables
    before = os.times()
    done = subprocess.run(
        command, cwd=load.folder, env=environment, capture_output=True, text=True, timeout=RUN_S_MAX, check=False
    )
    after = os.times()
    assert done.returncode == load.exit_code, done.stdout + done.stderr
    return after.children_user + after.children_system - before.children_user - before.children_system


def measure(name: str, sides: dict[str, Command], trials: int, *options: str) -> list[list[float]]:
    """Return the times of each side. The sides take turns."""
    times: list[list[float]] = [[] for _ in sides]
    with tempfile.TemporaryDirectory() as scratch:
        load = LOADS[name](Path(scratch))
        for python in sides.values():
            # With a group that no service uses, the command ends after the first start, which fills the caches.
            processor_s(python, load._replace(exit_code=3), "--group", "unused")
        for _ in range(trials):
            for own, (side, python) in zip(times, sides.items(), strict=True):
                own.append(processor_s(python, load, *options))
                progress(name, side, f"{own[-1]:.1f} s")
    return times


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--loads", type=listed(tuple(LOADS)), default=list(LOADS))
    parser.add_argument("--earlier", default=RELEASE_0_11, metavar="COMMIT", help="the other side (release 0.11.0)")
    parser.add_argument("--trials", type=int, default=3)
    options = parser.parse_args()
    sides = {"present": builds.present(), options.earlier: builds.earlier(options.earlier)}
    rows = [["load", *(f"{side}, CPU s" for side in sides), "ratio"]]
    for name in options.loads:
        present, earlier = measure(name, sides, options.trials)
        rows.append([name, figure(median(present)), figure(median(earlier)), ratio_with_range(present, earlier)])
    print(markdown(rows))


if __name__ == "__main__":
    main()
