"""This module shows the records of a share group that wait for a retry or for their age, for `group describe`."""

import shlex
import sys
from collections.abc import Collection
from contextlib import suppress
from datetime import datetime
from typing import NamedTuple

from odradek.io.base.text import plural, shown
from odradek.io.cli.shared.listings import show_errors, show_rows
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.group_kinds import SHARE
from odradek.io.client.admin.groups import GroupState
from odradek.io.client.admin.share_waits import WaitingRecords, waiting_records
from odradek.io.client.errors import ClientError
from odradek.io.client.retries import Results

COLUMNS = "GROUP TOPIC PARTITION FIRST-OFFSET LAST-OFFSET RECORDS REASON DELIVERIES UNTIL REMAINING-MS"

MENTION_WAIT_S = 3.0
"""How long `read_waiting_briefly` waits for the leaders of the partitions."""


class Waiting(NamedTuple):
    """The waiting records of one group. A group that is no share group has none."""

    records: Results[TopicPartition, list[WaitingRecords]]
    limits: dict[TopicPartition, str]
    """A sentence for each partition that has reached a limit."""


def read_waiting(connected: Client, state: GroupState, only: Collection[TopicPartition] | None = None) -> Waiting:
    """Read the waiting records of all partitions of a group, or of `only` these."""
    limits: dict[TopicPartition, str] = {}
    if state.type != SHARE:
        return Waiting(Results(), limits)
    starts = {at: position.offset for at, position in state.positions.items() if only is None or at in only}
    return Waiting(waiting_records(connected, state.group.name, starts, limits), limits)


def read_waiting_briefly(connected: Client, state: GroupState, reachable: Collection[TopicPartition]) -> Waiting:
    """Read the waiting records of the `reachable` partitions for `mention_waiting`, which can do without them."""
    with suppress(ClientError), connected.deadline.within(MENTION_WAIT_S):
        return read_waiting(connected, state, reachable)
    return Waiting(Results(), {})


def show_waiting(state: GroupState, found: Waiting, output: str) -> int:
    """Print a row for each range of waiting records, and return the exit code."""
    name = state.group.name
    if state.type != SHARE:
        return show_errors([f"{shown(name)} is not a share group: --waiting shows the retries and delays of those"])
    _show_limits(found)
    results = found.records
    rows = []
    for partition, ranges in sorted(results.succeeded.items()):
        for waiting in ranges:
            offsets = (waiting.first, waiting.last, waiting.records)
            until = waiting.until if output == "json" else _local_time(waiting.until)
            rows.append((name, *partition, *offsets, waiting.reason, waiting.deliveries, until, waiting.remaining_ms))
    if rows:
        show_rows(output, COLUMNS, rows)
    elif not results.errors:
        print(f"No record of share group '{shown(name)}' waits for a retry or a delay.", file=sys.stderr)
    return show_errors(results.errors.values())


def mention_waiting(state: GroupState, found: Waiting) -> None:
    """If records wait, say so on standard error, because they count as lag."""
    _show_limits(found)
    by_partition = found.records.ignoring_errors(because="this is only a hint, and --waiting shows the errors")
    if ranges := [waiting for ranges in by_partition.values() for waiting in ranges]:
        count = plural(sum(waiting.records for waiting in ranges), "record")
        due = _local_time(min(waiting.until for waiting in ranges))
        command = shown(shlex.join(["odradek", "group", "describe", state.group.name, "--waiting"]))
        print(f"Waiting for a retry or a delay: {count}, the first until {due}. See: {command}", file=sys.stderr)


def _show_limits(found: Waiting) -> None:
    for _, sentence in sorted(found.limits.items()):
        print(shown(sentence), file=sys.stderr)


def _local_time(timestamp_ms: int) -> str:
    return datetime.fromtimestamp(timestamp_ms / 1000).astimezone().isoformat(timespec="seconds")
