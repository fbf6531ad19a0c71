"""Start-up time and idle memory, beside those of an earlier commit.

Invariant: both are built alike (see `builds.py`), are imported through `PYTHONPATH`, and start in turns.  The first
starts only fill the caches.
"""

import time
from argparse import Namespace
from collections.abc import Mapping
from pathlib import Path
from statistics import median
from typing import NamedTuple

from odradek.io.broker.compiled import ROOT
from odradek.io.testing import Broker
from tests.bench import gauge, sides
from tests.bench.table import figure, markdown, ratio_with_range
from tests.bench.versus import builds
from tests.support.releases import Command

STARTS_PER_TRIAL = 3
SETTLING_S = 0.2
HEADINGS = ("start-up, ms", "its processor time, ms", "idle memory, MB")


class Start(NamedTuple):
    took_ms: float
    cpu_ms: float
    memory_mb: float


def starts(pythons: Mapping[str, Command], trials: int) -> dict[str, list[Start]]:
    """Start a node with each of these commands in turn, and return the measured starts of each."""
    found: dict[str, list[Start]] = {name: [] for name in pythons}
    for _ in range(1 + STARTS_PER_TRIAL * trials):
        for name, python in pythons.items():
            began = time.perf_counter()
            with Broker(command=(*python, *builds.MAIN, "serve"), durability="sync") as broker:
                took_s, cpu_s = time.perf_counter() - began, gauge.cpu_s(broker.pid)
                time.sleep(SETTLING_S)
                found[name].append(Start(took_s * 1000, cpu_s * 1000, gauge.memory_mb(broker.pid)))
    return {name: measured for name, (_, *measured) in found.items()}


def beside(earlier: str, trials: int, compiled: Path | None = None) -> dict[str, list[Start]]:
    """Return the starts of the `present` installation, of a `compiled` build if one is given, and of an earlier
    commit, under its name."""
    with sides.scratch() as home:
        (home / "odradek").symlink_to(ROOT)
        present = {"present": builds.present(f"PYTHONPATH={home}")}
        if compiled:
            present["compiled"] = builds.compiled(compiled, f"PYTHONPATH={home}")
        return starts(present | {earlier: builds.earlier(earlier)}, trials)


def measure(options: Namespace) -> str:
    return table(beside(options.earlier, options.trials, options.compiled))


def table(found: dict[str, list[Start]]) -> str:
    """Return the medians of the result of `beside`, and their ratios to those of the earlier commit."""
    *present, earlier = found
    rows = [["", *found, *(f"{name} / {earlier}" for name in present)]]
    for heading, field in zip(HEADINGS, Start._fields, strict=True):
        values = {name: [getattr(start, field) for start in measured] for name, measured in found.items()}
        ratios = [ratio_with_range(values[name], values[earlier]) for name in present]
        rows.append([heading, *(figure(median(column)) for column in values.values()), *ratios])
    return markdown(rows)
