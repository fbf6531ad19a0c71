"""Transactions per second, and the time from begin to commit, beside the same batches of idempotent producers."""

import os
import tempfile
import time
from itertools import product
from statistics import median

from tests.bench import clients, sides
from tests.bench.plan import Plan, progress
from tests.bench.table import Tally
from tests.bench.transact import TOPIC

PRODUCERS, RECORDS = (1, 8, 64), (1, 100)
LARGE = ("--records", 900, "--record-bytes", 1024, "--batches", 32)


def fdatasync_ms(directory: str) -> float:
    """The median time of a sync after a small append."""
    took = []
    with tempfile.NamedTemporaryFile(dir=directory, buffering=0) as file:
        for _ in range(200):
            file.write(bytes(200))
            began = time.perf_counter()
            os.fdatasync(file.fileno())
            took.append(time.perf_counter() - began)
    return 1000 * median(took)


def measure(plan: Plan, tally: Tally) -> None:
    for trial in range(plan.trials):
        for side in plan.rotated(trial, ("odradek",)):
            with sides.running(side, plan.place, {TOPIC: max(PRODUCERS)}) as broker:
                _measure_side(plan, tally, side, broker)
        progress(f"transactions: trial {trial + 1}/{plan.trials}")


def _measure_side(plan: Plan, tally: Tally, side: sides.Side, broker: sides.Broker) -> None:
    def run(*words: object) -> dict[str, float]:
        return clients.run("transact", broker, "--seconds", plan.load_s / 5, *words)

    sync_ms = fdatasync_ms(plan.place.directory)
    tally.add("transactions: one fdatasync", "ms", side, sync_ms)
    for name, pause_ms in (("back to back", 0), ("2 ms apart", 2)):
        beyond = run("--pause-ms", pause_ms)["p50_ms"] - 3 * sync_ms
        tally.add(f"transactions {name}: p50 beyond 3 fdatasyncs", "ms", side, beyond)
    for records, producers, kind in product(RECORDS, PRODUCERS, ("transactions", "idempotent batches")):
        figures = run("--records", records, "--producers", producers, *(() if kind == "transactions" else ("--plain",)))
        name = f"{kind} of {records}, {producers} producers"
        tally.add(f"{name}: rate", "1/s", side, figures["rate"])
        tally.add(f"{name}: p50", "ms", side, figures["p50_ms"])
        tally.add(f"{name}: p99", "ms", side, figures["p99_ms"])
        if (records, producers) == (1, 64):
            tally.add(f"{name}: broker CPU for one", "µs", side, figures["cpu_us"])
    run(*LARGE, "--plain")  # The first large batches are slower, of either kind.
    before, transacted, after = (run(*LARGE, *kind)["p50_ms"] for kind in (["--plain"], [], ["--plain"]))
    ratio = (before + after) / 2 / transacted
    tally.add("transactions of 30 MB: rate / plain rate", "ratio", side, ratio)
