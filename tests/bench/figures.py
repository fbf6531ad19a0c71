"""The tables that the manual and the README publish, and how they follow from the trials of separate runs.

A *side* is one of the compared brokers with its settings, and a *trial* measures one load on one side. The sides take
turns, so the trials of two sides in the same turn form a *pair*. Each *run* starts the brokers anew, and gives one
value for a cell: the median of its trials. For a ratio, that is the median of the ratios within its pairs of trials.

Invariant: a cell has the median of the runs' values, and in brackets the lowest and the highest of them. The trials of
one run use the same JVM and follow each other closely, so their range would be too narrow.
"""

from collections.abc import Callable, Iterator
from statistics import median
from typing import NamedTuple

from tests.bench.table import figure, markdown
from tests.bench.versus.builds import RELEASE
from tests.bench.versus.published import COMPILED, LAST_RELEASE, Result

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
    "Three nodes as in production": {
        "records/s that reach the consumers": Row("full", "records_per_s"),
        "µs for a record": Row("full", "cpu_us"),
        "median delay, ms": Row("full", "p50_ms"),
    }
    | _delays("at 5,000 records a second", "steady"),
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
`COMPILED_COLUMN` and `RELEASE_COLUMN`. The load `full` runs at full speed, and `steady` and `fixed` at fixed rates."""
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
    "three nodes as in production": Row("full", "records_per_s"),
    "producing records of 100 bytes": Row("produce 100b", "per_s"),
    "producing records of 1 kB": Row("produce 1k", "per_s"),
    "the same with `batch.size=500000` and `linger.ms=10`": Row("produce large-batches", "per_s"),
    "consuming records of 1 kB": Row("consume 1k", "per_s"),
    "producing, and waiting for each acknowledgement": Row("produce one-by-one", "per_s"),
    "50 producers, twelve small batches in a request: CPU time (lower is better)": Row("batches", "cpu_us"),
    "50 readers, 100 records a second: median delay (lower is better)": Row("readers", "p50_ms"),
    "1,000 partitions, 3,000 records a second: median delay (lower is better)": Row("partitions", "p50_ms"),
}

HEADLINE_COLUMNS = {
    "without waiting for the disk, as Kafka does": "`replicated` / Kafka",
    "with Odradek's default, which survives a power cut": "`sync` / Kafka",
    "the same after [`odradek compile`](docs/operating/sizing.md#compiled-modules)": "`sync`, compiled / Kafka",
}
HEADLINE_ROWS = {
    "three nodes with TLS, ACLs and a consumer group": "three nodes as in production",
    "one node, producing records of 1 kB": "producing records of 1 kB",
    "one node, consuming records of 1 kB": "consuming records of 1 kB",
}
"""The columns and rows that the README shows: their titles there, and those in `RATIO_COLUMNS` and `RATIO_ROWS`."""


def tables(runs: list[Run]) -> dict[str, str]:
    """Return each table of the page of benchmarks, by the heading of its section."""
    ratios = [["load: median (range)", *RATIO_COLUMNS]]
    for title, row in RATIO_ROWS.items():
        ratios.append([title, *(_cell(row.ratios(runs, *sides), "{:.2f}".format) for sides in RATIO_COLUMNS.values())])
    return {RATIOS_HEADING: markdown(ratios)} | {heading: _absolute(runs, rows) for heading, rows in TABLES.items()}


def _absolute(runs: list[Run], rows: dict[str, Row]) -> str:
    sides = {title: side for title, side in SIDES.items() if any(row.values(runs[0], side) for row in rows.values())}
    compiled = {title: _compiled_cell(runs, row) for title, row in rows.items()}
    has_compiled = bool(set(compiled.values()) - {NOT_MEASURED, NO_CLEAR_CHANGE})
    lines = [["", *sides, *([COMPILED_COLUMN] if has_compiled else []), RELEASE_COLUMN]]
    for title, row in rows.items():
        cells = [_cell(row.medians(runs, side), _three_digits) for side in sides.values()]
        if has_compiled:
            cells.append(compiled[title])
        lines.append([title, *cells, _cell(row.ratios(runs, "sync", LAST_RELEASE), "{:.2f}".format)])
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


def headline_table(ratios_table: str) -> str:
    """Return the README's table, which has some medians of the table of ratios."""
    head, _, *rows = (line[2:-2].split(" | ") for line in ratios_table.splitlines())
    cells = {row[0]: dict(zip(head, row, strict=True)) for row in rows}
    chosen = [["load", *HEADLINE_COLUMNS]]
    for title, row in HEADLINE_ROWS.items():
        chosen.append([title, *(cells[row][column].split()[0] for column in HEADLINE_COLUMNS.values())])
    return markdown(chosen)


def regressions(runs: list[Run]) -> Iterator[str]:
    """Yield a line for each figure of the default durability that has become worse than that of the last release.

    Each run gives a ratio of the two figures. A figure is worse if the median of these ratios differs from 1, in the
    bad direction, by more than the highest ratio differs from the lowest.
    """
    for heading, rows in TABLES.items():
        for title, row in rows.items():
            ratios = row.ratios(runs, "sync", LAST_RELEASE)
            worse_by = 1 - median(ratios) if row.field in RATES else median(ratios) - 1
            if worse_by > max(ratios) - min(ratios):
                yield f"{heading}, {title}: {_cell(ratios, '{:.2f}'.format)} times that of {RELEASE}"
