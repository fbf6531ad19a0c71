"""This module decides whether a group is settled, and says why it is not.

Invariant: a group's commits are read before the ends of its logs, so a settled group has committed every record that
was there when the check began.
"""

import time
from collections.abc import Sequence

from odradek.io.base.text import shown
from odradek.io.client import Client, TopicPartition, missing
from odradek.io.client.admin.offsets import EARLIEST, LATEST, offsets_at
from odradek.io.client.committed import committed_batches
from odradek.io.tools.causes.watch import observe_group, observe_missing_groups
from odradek.io.tools.causes.wording import first_few
from odradek.io.tools.lag.monitor import Monitor
from odradek.io.tools.lag.reading import Reading
from odradek.io.tools.lag.report import Report

POLL_S = 0.02


def wait_until_settled(client: Client, group: str, topics: Sequence[str], timeout: float) -> None:
    """Return when `obstacle` finds none, and raise AssertionError with the causes if the timeout passes first."""
    __tracebackhide__ = True
    deadline = time.monotonic() + timeout
    monitor = Monitor(only=[group], seconds=False)
    with missing.ignored():
        while found := obstacle(client, (report := monitor.poll(client)).reading, group, topics):
            if time.monotonic() >= deadline:
                headline = f"the group {shown(group)} is not settled after {timeout:g} s: it {found}"
                raise AssertionError("\n".join([headline, *causes(client, report, group)]))
            time.sleep(POLL_S)


def obstacle(client: Client, reading: Reading, group: str, topics: Sequence[str] = ()) -> str:
    """Return what keeps a group from being settled, as the predicate of a sentence; an empty text if it is."""
    if group in reading.unreadable:
        return f"cannot be read: {reading.unreadable[group]}"
    if group not in reading.groups:
        return "does not exist: no consumer has joined it, or has committed for it"
    described = reading.groups[group]
    # A member that is still joining may bring further topics.
    if not topics and described.members and reading.subscribed(group) is None:
        return f"has not finished joining, and is in the state {described.state}"
    names = topics or sorted({at.topic for at in reading.expected(group)} | (reading.subscribed(group) or set()))
    if not names:
        return "subscribes to no topic that exists" if described.members else "has no member, and has committed nothing"
    found = client.find_topics(names)
    if found.errors:
        return f"waits for the topic {first_few(list(found.errors))}, which does not exist"
    partitions = [TopicPartition(name, at.number) for name, topic in found.checked().items() for at in topic.partitions]
    starts = offsets_at(client, dict.fromkeys(partitions, EARLIEST))
    ends = offsets_at(client, dict.fromkeys(partitions, LATEST))
    commits = reading.commits[group]
    spans = {at: range(max(starts[at], commits.get(at, 0)), ends[at]) for at in partitions}
    spans = {at: span for at, span in spans.items() if span}
    stable = offsets_at(client, dict.fromkeys(spans, LATEST), committed=True)
    # A share group finishes records in any order, so any record from its start offset on may be the unfinished one.
    for at, start in reading.shares.get(group, {}).items():
        if at in spans:
            spans[at] = range(max(starts[at], start), ends[at])
    # Markers and aborted records have offsets too, and most consumers never commit past them.
    if left := [
        f"{at} (offsets {span.start} to {span.stop - 1})"
        for at, span in spans.items()
        if next(committed_batches(client, at, span), None) is not None
    ]:
        return f"has records left in {first_few(left)}"
    if undecided := [at for at, span in spans.items() if stable[at] < span.stop]:
        return f"waits for an open transaction in {first_few(undecided)}"
    return ""


def causes(client: Client, report: Report, group: str) -> list[str]:
    """Return the verdict on a group and its causes, as `odradek group describe --status` has them."""
    if group not in report.groups:
        return [f"  Cause: {found.text}" for found in observe_missing_groups(client, [group]).get(group, ())]
    lag = observe_group(client, report, group)
    verdict = [f"  Verdict: {lag.symptom}"] if lag.symptom else []
    return [*verdict, *(f"  Cause: {found.text}" for found in lag.observations)]
