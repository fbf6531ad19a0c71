"""Verdicts for `odradek group list --status` and `group describe --status`: a short watch, then a table.

Knows: for how long to watch, and the columns.  Does not know: the rules of verdicts.
Invariant: it waits only while a partition has had a lag at every reading.
"""

import sys
from collections.abc import Collection
from time import sleep

from odradek.io.cli.progress import StatusLine
from odradek.io.client import Client
from odradek.io.lag.monitor import Monitor, PartitionLag, Report
from odradek.io.lag.verdict import MEANING, WINDOW, Status

Table = tuple[str, list[tuple[object, ...]]]
"""Columns and rows, for `show_rows`."""


def watched(client: Client, only: Collection[str] | None, seconds: float, stable: bool = False) -> Report:
    """The report after a window of readings within about `seconds`."""
    monitor = Monitor(only=only, stable=stable)
    report = monitor.poll(client)
    open_cases = _behind(report)
    with StatusLine() as status:
        for done in range(1, WINDOW):
            if not open_cases:
                break
            status.show(f"watching {len(open_cases)} partitions with a lag: reading {done} of {WINDOW}")
            sleep(seconds / (WINDOW - 1))
            report = monitor.poll(client)
            open_cases &= _behind(report)
    for problem in report.reading.problems:
        print(f"Warning: {problem}", file=sys.stderr)
    return report


def _behind(report: Report) -> set[tuple[str, object]]:
    groups = report.groups.items()
    return {(name, place) for name, group in groups for place, one in group.partitions.items() if one.window.waiting}


def of_groups(report: Report) -> Table:
    """A row for each group."""
    rows: list[tuple[object, ...]] = []
    for name, one in report.groups.items():
        worst = one.worst
        why = f"{worst.place} {worst.status.name}: {_why(worst)}" if worst and _why(worst) else None
        rows.append((name, one.group.state, len(one.group.members), one.lag, one.seconds, one.status.name, why))
    return "GROUP STATE MEMBERS LAG LAG-SECONDS STATUS WHY", rows


def of_partitions(report: Report) -> Table:
    """A row for each partition of each group."""
    rows: list[tuple[object, ...]] = [
        (name, *one.place, one.offset, one.end, one.lag, one.seconds, one.status.name, _why(one))
        for name, group in report.groups.items()
        for one in group.partitions.values()
    ]
    return "GROUP TOPIC PARTITION CURRENT-OFFSET LOG-END-OFFSET LAG LAG-SECONDS STATUS WHY", rows


def _why(one: PartitionLag) -> str | None:
    parts = [] if one.status is Status.OK else [MEANING[one.status]]
    if one.lost:
        parts.append(f"{one.lost} records were deleted before they were read")
    return "; ".join(parts) or None
