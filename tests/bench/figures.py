"""The tables that the manual and the README publish, and how they follow from the trials of separate runs.

A *side* is one of the compared brokers with its settings, and a *trial* measures one load on one side. The sides take
turns, so the trials of two sides in the same turn form a *pair*. Each *run* starts the brokers anew, and gives one
value for a cell: the median of its trials. For a ratio, that is the median of the ratios within its pairs of trials.

Invariant: a cell has the median of the runs' values, and in brackets the lowest and the highest of them. The trials of
one run use the same JVM and follow each other closely, so their range would be too narrow. A run in which Kafka was not
fit for a comparison (`versus/fairness.py`) gives neither a figure of Kafka nor a ratio to it.
"""

from collections.abc import Callable, Iterator
from statistics import median
from typing import NamedTuple

from tests.bench.suite.clients import LIBRARIES
from tests.bench.suite.trials import TESTS
from tests.bench.table import figure, markdown
from tests.bench.versus.builds import RELEASE
from tests.bench.versus.fairness import objection
from tests.bench.versus.published import COMPILED, LAST_RELEASE, SUITE, Result

Run = dict[str, Result]
"""The result of each load in one run."""

NOT_MEASURED = "not measured"
NO_CLEAR_CHANGE = "no clear change"
"""The cell of a compiled figure that was above the interpreted one in one run, and below it in another."""
RATES = ("records_per_s", "per_s")
"""The names that the kinds of trials have for their records per second. Higher is better only for these."""


class Row(NamedTuple):
    """The source of a row of a table: a key of `Result.trials`, and the field of these trials."""

    key: str
    field: str

    @property
    def load(self) -> str:
        """The last word of the key: the load `1k` has the keys `produce 1k` and `consume 1k`."""
        return self.key.split()[-1]

    def values(self, run: Run, side: str) -> list[float]:
        """Return the value of each trial of a side, or none if this load has no such side."""
        return [getattr(trial, self.field) for trial in run[self.load].trials[self.key].get(side, ())]

    def medians(self, runs: list[Run], side: str) -> list[float]:
        """Return each run's value for one side."""
        return [median(values) for run in runs if (values := self.values(run, side))]

    def ratios(self, runs: list[Run], side: str, baseline: str) -> list[float]:
        """Return each run's ratio of one side to another."""
        pairs = (zip(self.values(run, side), self.values(run, baseline), strict=True) for run in runs)
        return [median(own / other for own, other in of_run) for of_run in pairs]

    def cell(self, runs: list[Run], side: str, baseline: str = "") -> str:
        """Return the figure of a side or, with a `baseline`, its ratio to that. A range needs two fair runs."""
        judged = baseline or side
        objections = [objection(judged, run[self.load].trials[self.key].get(judged, ())) for run in runs]
        fair = [run for run, why_not in zip(runs, objections, strict=True) if not why_not]
        if len(fair) < min(2, len(runs)):
            return next(filter(None, objections))
        if baseline:
            return _cell(self.ratios(fair, side, baseline), "{:.2f}".format)
        return _cell(self.medians(fair, side), _three_digits)


def _rate_and_time(title: str, key: str, rate: str = "per_s") -> dict[str, Row]:
    return {f"{title}: records/s": Row(key, rate), f"{title}: µs for a record": Row(key, "cpu_us")}


def _delays(title: str, key: str) -> dict[str, Row]:
    return {f"{title}: median delay, ms": Row(key, "p50_ms"), f"{title}: p99, ms": Row(key, "p99_ms")}


SIDES = {
    "Odradek, `replicated`": "replicated",
    "Kafka": "kafka",
    "Odradek, `sync`": "sync",
    "Kafka that syncs": "kafka-flush",
}
COMPILED_COLUMN = "`sync`, compiled"
"""The column with the compiled request path. A table has it only if that changes one of its figures."""
RELEASE_COLUMN = f"`sync` / release {RELEASE}"
"""The last column of each of `TABLES`. It has a ratio, because the speed of a machine changes more between two runs
than a release changes it."""

START = {"start, ms": Row("start", "took_ms"), "idle memory, MB": Row("start", "memory_mb")}
TABLES = {
    "Start and memory": START,
    "Three nodes at a steady rate": _delays("5,000 records a second", "steady"),
    "Small traffic": {
        "µs for a record": Row("fixed", "cpu_us"),
        "median delay, ms": Row("fixed", "p50_ms"),
        "p99, ms": Row("fixed", "p99_ms"),
    },
    "Beside Apache Kafka": _rate_and_time("producing 100 bytes", "produce 100b")
    | _rate_and_time("producing 1 kB", "produce 1k")
    | _rate_and_time("producing 1 kB in large batches", "produce large-batches")
    | _rate_and_time("consuming 1 kB", "consume 1k")
    | _rate_and_time("waiting for each acknowledgement", "produce one-by-one"),
    "Many clients": _delays("50 readers", "readers")
    | _delays("50 readers with the real librdkafka", "real-readers")
    | _delays("1,000 partitions", "partitions"),
    "The ceiling of one node": _rate_and_time("200 producers, one batch in a request", "requests", "records_per_s")
    | _rate_and_time("50 producers, twelve batches in a request", "batches", "records_per_s"),
    "Listings of many topics": {
        "Metadata, ms": Row("metadata", "cpu_ms"),
        "ListOffsets for the end offsets, ms": Row("offsets", "cpu_ms"),
        "DescribeConfigs for all settings, ms": Row("configs", "cpu_ms"),
    },
}
"""The rows of each table of absolute figures, by the heading of its section. Its columns are the measured `SIDES`,
`COMPILED_COLUMN` and `RELEASE_COLUMN`. The loads `steady` and `fixed` run at fixed rates."""
UNPUBLISHED = ("Beside Apache Kafka", "Many clients")
"""These tables are only printed, because the page has their ratios."""

RATIOS_HEADING = "Ratios to Apache Kafka"
RATIO_COLUMNS = {
    "`replicated` / Kafka": ("replicated", "kafka"),
    "`sync` / Kafka that syncs": ("sync", "kafka-flush"),
    "`sync` / Kafka": ("sync", "kafka"),
    "`sync`, compiled / Kafka": (COMPILED, "kafka"),
}
RATIO_ROWS = {
    "producing records of 100 bytes": Row("produce 100b", "per_s"),
    "producing records of 1 kB": Row("produce 1k", "per_s"),
    "the same with `batch.size=500000` and `linger.ms=10`": Row("produce large-batches", "per_s"),
    "consuming records of 1 kB": Row("consume 1k", "per_s"),
    "producing, and waiting for each acknowledgement": Row("produce one-by-one", "per_s"),
    "50 producers, twelve small batches in a request: CPU time (lower is better)": Row("batches", "cpu_us"),
    "50 readers, 100 records a second: median delay (lower is better)": Row("readers", "p50_ms"),
    "1,000 partitions, 3,000 records a second: median delay (lower is better)": Row("partitions", "p50_ms"),
}

SUITE_HEADING = "Test suites"
SUITE_SIDES = {"Odradek": "odradek", "Kafka": "kafka", "kfake": "kfake"}
SUITE_ROWS = {
    f"{TESTS} tests with {library.title}, s": Row(f"{name} {SUITE}", "tests_s") for name, library in LIBRARIES.items()
} | {"start, ms": Row(SUITE, "start_ms"), "memory after the tests, MB": Row(SUITE, "memory_mb")}

FULL_HEADING = "Three nodes under full load"
FULL_SIDES = {"Odradek": "sync", "Odradek, `replicated`": "replicated", "Kafka": "kafka"}
FULL_ROWS = {
    "records/s that reach the consumers": Row("full", "records_per_s"),
    "µs for a record": Row("full", "cpu_us"),
    "median delay, ms": Row("full", "p50_ms"),
}
TO_KAFKA = "Odradek / Kafka"
README_RATIOS = dict(
    zip(
        FULL_ROWS,
        (
            "three nodes under full load: rate, relative to Kafka",
            "their CPU time for a record",
            "their median delay",
        ),
        strict=True,
    )
)
"""The README's title for each of `FULL_ROWS`. It shows ratios, because the speed of a machine varies."""


def headline_tables(runs: list[Run]) -> dict[str, str]:
    """Return the tables of the loads that the README shows, by the headings of their sections."""
    suites = [["", *SUITE_SIDES, "Odradek / the better peer", f"Odradek / release {RELEASE}"]]
    for title, row in SUITE_ROWS.items():
        better_peer = min(("kafka", "kfake"), key=lambda side: median(row.medians(runs, side)))
        ratios = [row.cell(runs, "odradek", baseline) for baseline in (better_peer, RELEASE)]
        suites.append([title, *(row.cell(runs, side) for side in SUITE_SIDES.values()), *ratios])
    full = [["", *FULL_SIDES, TO_KAFKA, f"Odradek / release {RELEASE}"]]
    for title, row in FULL_ROWS.items():
        ratios = [row.cell(runs, "sync", baseline) for baseline in ("kafka", LAST_RELEASE)]
        full.append([title, *(row.cell(runs, side) for side in FULL_SIDES.values()), *ratios])
    return {SUITE_HEADING: markdown(suites), FULL_HEADING: markdown(full)}


def tables(runs: list[Run]) -> dict[str, str]:
    """Return each other table of the page of benchmarks, by the heading of its section."""
    ratios = [["load: median (range)", *RATIO_COLUMNS]]
    for title, row in RATIO_ROWS.items():
        ratios.append([title, *(row.cell(runs, *sides) for sides in RATIO_COLUMNS.values())])
    return {RATIOS_HEADING: markdown(ratios)} | {heading: _absolute(runs, rows) for heading, rows in TABLES.items()}


def _absolute(runs: list[Run], rows: dict[str, Row]) -> str:
    sides = {title: side for title, side in SIDES.items() if any(row.values(runs[0], side) for row in rows.values())}
    compiled = {title: _compiled_cell(runs, row) for title, row in rows.items()}
    has_compiled = bool(set(compiled.values()) - {NOT_MEASURED, NO_CLEAR_CHANGE})
    lines = [["", *sides, *([COMPILED_COLUMN] if has_compiled else []), RELEASE_COLUMN]]
    for title, row in rows.items():
        cells = [row.cell(runs, side) for side in sides.values()]
        if has_compiled:
            cells.append(compiled[title])
        lines.append([title, *cells, row.cell(runs, "sync", LAST_RELEASE)])
    return markdown(lines)


def _compiled_cell(runs: list[Run], row: Row) -> str:
    if not (medians := row.medians(runs, COMPILED)):
        return NOT_MEASURED
    ratios = row.ratios(runs, COMPILED, "sync")
    return NO_CLEAR_CHANGE if min(ratios) <= 1 <= max(ratios) else _cell(medians, _three_digits)


def _three_digits(value: float) -> str:
    return figure(float(f"{value:.3g}"))


def _cell(of_runs: list[float], format_value: Callable[[float], str]) -> str:
    if not of_runs:
        return NOT_MEASURED
    lowest, middle, highest = map(format_value, (min(of_runs), median(of_runs), max(of_runs)))
    return middle if lowest == highest else f"{middle} ({lowest} to {highest})"


def readme_table(suite_table: str, full_table: str) -> str:
    """Return the README's table, which has the medians of the two `headline_tables`."""
    rows = [["", *SUITE_SIDES]]
    rows += [[title, *(cells[side] for side in SUITE_SIDES)] for title, cells in _medians(suite_table).items()]
    rows += [[README_RATIOS[title], cells[TO_KAFKA], "1", ""] for title, cells in _medians(full_table).items()]
    return markdown(rows)


def _medians(table: str) -> dict[str, dict[str, str]]:
    """Return the cells of a table without their ranges, by row and column."""
    head, _, *rows = (line[2:-2].split(" | ") for line in table.splitlines())
    return {row[0]: {name: cell.partition(" (")[0] for name, cell in zip(head, row, strict=True)} for row in rows}


def regressions(runs: list[Run]) -> Iterator[str]:
    """Yield a line for each figure of the default durability that has become worse than that of the last release.

    Each run gives a ratio of the two figures. A figure is worse if the median of these ratios differs from 1, in the
    bad direction, by more than the highest ratio differs from the lowest.
    """
    for heading, rows in ({SUITE_HEADING: SUITE_ROWS, FULL_HEADING: FULL_ROWS} | TABLES).items():
        for title, row in rows.items():
            if any(row.load not in run for run in runs):
                continue
            ratios = row.ratios(runs, *(("odradek", RELEASE) if row.load == SUITE else ("sync", LAST_RELEASE)))
            worse_by = 1 - median(ratios) if row.field in RATES else median(ratios) - 1
            if worse_by > max(ratios) - min(ratios):
                yield f"{heading}, {title}: {_cell(ratios, '{:.2f}'.format)} times that of {RELEASE}"
