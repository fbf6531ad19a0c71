"""This module implements `--status` of `odradek group list` and `group describe`: it watches the lag for a short time,
and then builds a table of the verdicts of `tools.lag`, with the reasons that `tools.causes` finds.

Invariant: it waits only while a partition has had a lag at every reading, or cannot be read.
"""

import sys
from collections.abc import Collection
from time import monotonic, sleep

from odradek.io.cli.shared.listings import show_vanished
from odradek.io.cli.shared.observations import show_observations
from odradek.io.cli.shared.progress import StatusLine
from odradek.io.cli.shared.terminal import with_connection
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.lag import lag_of
from odradek.io.client.coverage import Vanished
from odradek.io.tools.causes.watch import CauseWatch, observe_missing_groups
from odradek.io.tools.lag.monitor import GroupLag, Monitor, PartitionLag, Report
from odradek.io.tools.lag.reading import Reading
from odradek.io.tools.lag.verdict import WINDOW, Status

UNREAD = "the end of the log cannot be read"

Table = tuple[str, list[tuple[object, ...]]]
"""Columns and rows, for `show_rows`."""


def watched(client: Client, only: Collection[str] | None, seconds: float, stable: bool = False) -> Report:
    """Read the lag up to `WINDOW` times within about `seconds`, and return the last report. It stops early when no
    partition has been behind at every reading."""
    monitor = Monitor(only=only, stable=stable)
    report = monitor.poll(client)
    first, first_read_at = report.reading, monotonic()
    open_cases = _behind(report)
    with StatusLine() as status:
        for done in range(1, WINDOW):
            if not open_cases and report.reading.all_groups:
                break
            status.show(f"watching {len(open_cases)} partitions with a lag: reading {done} of {WINDOW}")
            # With thousands of groups, the readings themselves fill the time.
            sleep(max(0.0, first_read_at + seconds * done / (WINDOW - 1) - monotonic()))
            complete, report = report.reading.all_groups, monitor.poll(client)
            open_cases = _behind(report) & open_cases if complete else _behind(report)
    for problem in report.reading.problems:
        print(f"Warning: {problem}", file=sys.stderr)
    for vanished in _vanished(first, report.reading, are_all_topics_listed=only is None):
        show_vanished(vanished)
    return report


def _vanished(first: Reading, last: Reading, are_all_topics_listed: bool) -> list[Vanished]:
    """Return the groups of the first reading, and the topics with their offsets, that the last reading lacks."""
    groups = [*first.groups, *(vanished.name for vanished in first.vanished)] if last.all_groups else []
    topics = {partition.topic for commits in first.commits.values() for partition in commits}
    listed = topics & first.cluster.topics.keys() if are_all_topics_listed else set()
    return [
        *(Vanished("group", name) for name in groups if name not in last.groups),
        *(Vanished("topic", name) for name in sorted(listed - last.cluster.topics.keys())),
    ]


def _behind(report: Report) -> set[tuple[str, object]]:
    return {
        (name, partition)
        for name, group in report.groups.items()
        for partition in (
            *_unread(report, name),
            *(lag.place for lag in group.partitions.values() if lag.window.waiting),
        )
    }


def _unread(report: Report, name: str) -> dict[TopicPartition, int | None]:
    """Return the partitions of a group whose log end offset could not be read, with their committed offsets."""
    group, topics = report.groups[name], report.reading.cluster.topics
    known = lag_of(group.group, report.reading.commits.get(name, {}), {}).partitions
    missing = [at for at in known if at not in group.partitions and at not in report.reading.ends]
    return {at: known[at].offset for at in missing if at.topic in topics}


def with_causes(client: Client, report: Report) -> Report:
    """Add the observations to the report. The number of groups that are examined and the time for it are limited, so
    groups with members are examined first."""
    return CauseWatch(groups_per_poll=1000, seconds_per_poll=5.0).poll(client, report)


def show_causes(report: Report) -> None:
    """Print the observations of the groups in full, with their advice."""
    for name, group in report.groups.items():
        show_observations("group", name, group.observations)


def show_causes_of_missing(client: Client, names: Collection[str]) -> None:
    """Print what the nodes know of groups that do not exist."""
    for name, observations in observe_missing_groups(client, names).items():
        show_observations("group", name, observations)


def of_groups(report: Report) -> Table:
    """Build the status table with one row for each group."""
    rows: list[tuple[object, ...]] = []
    for name, group in report.groups.items():
        worst = group.worst
        where = f"{worst.place} {worst.status.name}: " if worst and worst.status is not Status.OK else ""
        why = where + with_connection(group.reason) or None
        verdict: tuple[object, ...] = group.lag, group.seconds, group.overall_status.name, why
        if group.overall_status is Status.OK and (unread := _unread(report, name)):
            verdict = None, None, None, f"{min(unread)}: {UNREAD}"
        rows.append((name, group.group.state, len(group.group.members), *verdict))
    return "GROUP STATE MEMBERS LAG LAG-SECONDS STATUS WHY", rows


def of_partitions(report: Report) -> Table:
    """Build the status table with one row for each partition of each group."""
    rows: list[tuple[object, ...]] = [
        (
            name,
            *partition.place,
            _committed(partition),
            partition.end,
            partition.lag,
            partition.seconds,
            group.status_of(partition).name,
            _why(group, partition),
        )
        for name, group in report.groups.items()
        for partition in group.partitions.values()
    ]
    for name in report.groups:
        rows += [(name, *at, offset, None, None, None, None, UNREAD) for at, offset in _unread(report, name).items()]
    return "GROUP TOPIC PARTITION CURRENT-OFFSET LOG-END-OFFSET LAG LAG-SECONDS STATUS WHY", rows


def _committed(partition: PartitionLag) -> int | None:
    return partition.offset if partition.committed else None


def _why(group: GroupLag, partition: PartitionLag) -> str | None:
    return None if group.status_of(partition) is Status.OK else with_connection(group.meaning_of(partition))
