"""This module shows the records of a share group that wait for a retry or for their age, for `group describe`."""

import shlex
import sys
from collections.abc import Collection
from contextlib import suppress
from datetime import datetime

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
"""How long `mention_waiting` waits for the leaders of the partitions."""


def show_waiting(connected: Client, state: GroupState, output: str) -> int:
    """Print a row for each range of waiting records, and return the exit code."""
    name = state.group.name
    if state.type != SHARE:
        return show_errors([f"{shown(name)} is not a share group: --waiting shows the retries and delays of those"])
    starts = {partition: position.offset for partition, position in state.positions.items()}
    results = _waiting(connected, name, starts)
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


def mention_waiting(connected: Client, state: GroupState, reachable: Collection[TopicPartition]) -> None:
    """If records wait in the `reachable` partitions, say so on standard error, because they count as lag."""
    name = state.group.name
    starts = {partition: position.offset for partition, position in state.positions.items() if partition in reachable}
    with suppress(ClientError), connected.deadline.within(MENTION_WAIT_S):
        by_partition = _waiting(connected, name, starts).succeeded
        if ranges := [waiting for ranges in by_partition.values() for waiting in ranges]:
            count = plural(sum(waiting.records for waiting in ranges), "record")
            due = _local_time(min(waiting.until for waiting in ranges))
            command = shown(shlex.join(["odradek", "group", "describe", name, "--waiting"]))
            print(f"Waiting for a retry or a delay: {count}, the first until {due}. See: {command}", file=sys.stderr)


def _waiting(
    connected: Client, name: str, starts: dict[TopicPartition, int]
) -> Results[TopicPartition, list[WaitingRecords]]:
    """Return the waiting records, and name the partitions that have reached a limit on standard error."""
    limits: dict[TopicPartition, str] = {}
    results = waiting_records(connected, name, starts, limits)
    for _, sentence in sorted(limits.items()):
        print(shown(sentence), file=sys.stderr)
    return results


def _local_time(timestamp_ms: int) -> str:
    return datetime.fromtimestamp(timestamp_ms / 1000).astimezone().isoformat(timespec="seconds")
