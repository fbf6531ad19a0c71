"""Start-up time and idle memory, beside those of an earlier commit.

Invariant: both are built alike (see `builds.py`), are imported through `PYTHONPATH`, and start in turns.  The first
starts only fill the caches.
"""

import time
from argparse import Namespace
from statistics import median

from odradek.io.broker.compiled import ROOT
from odradek.io.testing import Broker
from tests.bench import gauge, sides
from tests.bench.table import figure, markdown, ratio, share
from tests.bench.versus import builds

STARTS_PER_TRIAL = 3
SETTLING_S = 0.2
MEASURES = ("start-up, ms", "its processor time, ms", "idle memory, MB")


def measure(options: Namespace) -> str:
    found: dict[str, list[tuple[float, ...]]] = {"present": [], options.earlier: []}
    with sides.scratch() as home:
        (home / "odradek").symlink_to(ROOT)
        pythons = {"present": builds.present(f"PYTHONPATH={home}"), options.earlier: builds.earlier(options.earlier)}
        for _ in range(1 + STARTS_PER_TRIAL * options.trials):
            for name, python in pythons.items():
                began = time.perf_counter()
                with Broker(command=(*python, *builds.MAIN, "serve"), durability="sync") as broker:
                    took_s, cpu_s = time.perf_counter() - began, gauge.cpu_s(broker.pid)
                    time.sleep(SETTLING_S)
                    found[name].append((took_s * 1000, cpu_s * 1000, gauge.memory_mb(broker.pid)))
    columns = zip(MEASURES, *(zip(*starts[1:], strict=True) for starts in found.values()), strict=True)
    rows = [[name, figure(median(now)), figure(median(then)), share(ratio(now, then))] for name, now, then in columns]
    return markdown([["", *found, "ratio"], *rows])
