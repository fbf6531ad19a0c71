"""Trials of clients that stay connected, and the tables of their results. `production.py` and `crowd.py` use them.

A trial has a lead-in, in which the broker resumes and the queues fill, then the measured *window*, and then the time
until the consumers have every record.

Invariant: the sides take turns, and a ratio is the median of the ratios within each turn.
"""

import os
import time
from argparse import Namespace
from collections.abc import Callable, Iterable, Mapping
from statistics import median
from typing import NamedTuple

from tests.bench import gauge
from tests.bench.command_line import progress
from tests.bench.table import figure, markdown, ratio_with_range
from tests.bench.versus.brokers import Running, comparisons, compilers_first
from tests.bench.versus.fairness import WARM_PERCENT, objection
from tests.bench.versus.rates import turns

SHORT_TRIAL_S = 0.5


class Trial(NamedTuple):
    """The figures of a trial's measured window."""

    records_per_s: float
    """The records that reached the consumers, or were acknowledged if the load has no consumers."""
    cpu_us: float
    """The processor time of all nodes for one record, without that of a JVM's compilers."""
    p50_ms: float
    p99_ms: float
    sent_per_received: float
    """It is 1 in a steady state. Above 1, unread records were still piling up."""
    client_percent: float
    """The share of the machine's cores that the clients used."""
    idle_percent: float
    """The share of the machine's cores that nothing used."""
    others_percent: float
    """The share of the machine's cores that neither the nodes nor the clients used, and that was not idle."""
    system_percent: float
    """The share of the nodes' processor time that they spent in the operating system."""
    jit_percent: float
    """The share of the nodes' processor time that a JVM's compilers took."""
    client_jit_percent: float
    counts: Mapping[str, float] = {}
    """The counts of `counts.py` for 1,000 records, over the whole trial."""


COMPARED = {"records_per_s": "records/s", "cpu_us": "µs/record", "p50_ms": "p50 ms", "p99_ms": "p99 ms"}
CONDITIONS = {
    "sent_per_received": "sent / received",
    "client_percent": "clients %",
    "idle_percent": "idle %",
    "others_percent": "other programs %",
    "system_percent": "system %",
    "jit_percent": "JIT %",
    "client_jit_percent": "client's JIT %",
}
"""These two tables give the heading for each field of `Trial` that is printed."""

Trials = dict[str, list[Trial]]
"""The trials of one load on each side."""


class Clocks(NamedTuple):
    """Readings of the clocks that a trial needs, in seconds."""

    all_cores: float
    idle: float
    nodes: float
    nodes_system: float
    nodes_jit: float
    client: float
    client_jit: float


def read_clocks(broker: Running, client_pid: int) -> Clocks:
    return Clocks(
        all_cores=time.monotonic() * os.cpu_count(),
        idle=gauge.idle_s(),
        nodes=broker.cpu_s(),
        nodes_system=sum(map(gauge.system_s, broker.pids)),
        nodes_jit=sum(map(gauge.jit_s, broker.pids)),
        client=gauge.cpu_s(client_pid),
        client_jit=gauge.jit_s(client_pid),
    )


def measure(broker: Running, client_pid: int, mark: Callable[[], list[float]], seconds: float) -> Trial:
    """Measure a window of running clients.

    `mark` ends one window and begins the next. It returns the seconds of the ended window, the records that were sent
    and received in it, and the median and the 99th percentile of their delays in milliseconds.
    """
    mark()
    before = read_clocks(broker, client_pid)
    time.sleep(seconds)
    took_s, sent, received, p50_ms, p99_ms = mark()
    spent = Clocks(*(end - begin for begin, end in zip(before, read_clocks(broker, client_pid), strict=True)))
    return Trial(
        records_per_s=received / took_s,
        cpu_us=(spent.nodes - spent.nodes_jit) / received * 1e6,
        p50_ms=p50_ms,
        p99_ms=p99_ms,
        sent_per_received=sent / received,
        client_percent=100 * spent.client / spent.all_cores,
        idle_percent=100 * spent.idle / spent.all_cores,
        others_percent=100 * max(0, 1 - (spent.idle + spent.nodes + spent.client) / spent.all_cores),
        system_percent=100 * spent.nodes_system / spent.nodes,
        jit_percent=100 * spent.nodes_jit / spent.nodes,
        client_jit_percent=100 * spent.client_jit / spent.client,
    )


def warm(pids: Iterable[int], run_trial: Callable[[], Trial], seconds: float) -> None:
    """Run trials until the JVMs among these processes are warm, or until so many seconds have passed."""
    end = time.monotonic() + seconds
    with compilers_first(pids):
        while time.monotonic() < end:
            trial = run_trial()
            shares = f"JIT {trial.jit_percent:.1f} %, client's JIT {trial.client_jit_percent:.1f} %"
            progress(f"warming: {_summary(trial)}, {shares}")
            if max(trial.jit_percent, trial.client_jit_percent) < WARM_PERCENT:
                return


def alternate(
    row: str, run_trial: Callable[[str, float], Trial], warm_on: Callable[[str, float], None], options: Namespace
) -> Trials:
    """Warm Kafka, or else the first side, and then let the sides take turns. Both functions get a side and seconds.

    A JVM compiles again when its code takes a new branch. So the warming has two halves, and before each of them every
    side has a short trial.
    """
    names = options.sides
    for _ in range(2 if options.warm_s else 1):
        for side in names:
            run_trial(side, min(SHORT_TRIAL_S, options.seconds))
        warm_on(next((side for side in ("kafka", "kafka-flush") if side in names), names[0]), options.warm_s / 2)
    trials: Trials = {side: [] for side in names}
    for number in range(options.trials):
        for side in turns(names, number):
            trials[side].append(run_trial(side, options.seconds))
            progress(f"{row}, {side}: {_summary(trials[side][-1])}")
    return trials


def _summary(trial: Trial) -> str:
    return ", ".join(f"{figure(getattr(trial, field))} {heading}" for field, heading in COMPARED.items())


def column(trials: list[Trial], field: str) -> list[float]:
    return [getattr(trial, field) for trial in trials]


def tables(row: str, trials: Trials) -> str:
    """Return a table of each side's medians and, if any sides are compared, a table of their ratios."""
    headings = COMPARED | CONDITIONS
    medians = [[f"{row}: medians", *headings.values()]]
    for side, of_side in trials.items():
        medians.append([side, *(figure(median(column(of_side, field))) for field in headings)])
    ratios = [[f"{row}: median ratio (range)", *COMPARED.values()]]
    for side, baseline in comparisons(list(trials)):
        cells = [ratio_with_range(column(trials[side], field), column(trials[baseline], field)) for field in COMPARED]
        if why_not := objection(baseline, trials[baseline]):
            cells = [why_not] * len(COMPARED)
        ratios.append([f"{side} / {baseline}", *cells])
    return "\n\n".join(markdown(rows) for rows in (medians, ratios) if len(rows) > 1)
