"""This module says what the brokers saw during a test. It asks them only after the test has failed.

Invariant: nothing is shown that was over before the test began, and no error leaves this module.
"""

import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from difflib import get_close_matches

from odradek.io.base.text import shown
from odradek.io.client import Client, missing
from odradek.io.client.admin.notes import ClientNote, NoteKind, describe_notes
from odradek.io.client.errors import ClientError
from odradek.io.faults.fault import CONTROL_CLIENT
from odradek.io.testing.groups import causes, obstacle
from odradek.io.tools.causes.note_sentences import (
    fenced_producers,
    is_own_client,
    merged,
    observations_of,
    topic_created,
)
from odradek.io.tools.lag.monitor import Monitor
from odradek.io.tools.lag.reading import Reading

DEADLINE_S = 5.0
PATIENCE_S = 0.5
GROUPS_MAX = 20
LINES_MAX = 40
LOG_BYTES_MAX = 64 << 10
SIMILARITY_MIN = 0.8


def sentences(connect: Callable[..., Client], log_files: Sequence[str], since_ms: int) -> list[str]:
    """Return the lines of the report. If the brokers do not answer, or want a login, their logs stand in."""
    logged = [line for path in log_files for line in _logged(path, since_ms)]  # Our own attempt may add to them.
    lines: list[str] = []
    try:
        with missing.ignored(), connect(CONTROL_CLIENT, patience_s=PATIENCE_S, deadline_s=DEADLINE_S) as client:
            for line in _observed(client, since_ms):
                lines.append(line)
    except (ClientError, ValueError) as error:
        lines += [f"The brokers cannot be asked what they saw: {error}", *logged[-LINES_MAX // 2 :]]
    lines = list(dict.fromkeys(lines))
    return lines if len(lines) <= LINES_MAX else [*lines[:LINES_MAX], f"{len(lines) - LINES_MAX} lines are left out."]


def _observed(client: Client, since_ms: int) -> Iterator[str]:
    report = Monitor(seconds=False).poll(client)
    reading = report.reading
    groups = [name for name in reading.groups if _was_active(reading, name, since_ms)][:GROUPS_MAX]
    notes = [
        # A note counts its repeats, and those from before the test cannot be told from the later ones.
        note if note.first_at >= since_ms else note._replace(count=1, first_at=note.last_at)
        for note in describe_notes(client, groups=["*"]).notes
        if note.last_at >= since_ms
    ]
    for note, observation in observations_of(notes):
        yield f"{_subject(note)}{observation.text}"
    for _, observation in fenced_producers(notes):
        yield observation.text
    for noted in merged(note for note in notes if note.kind is NoteKind.TOPIC_CREATED):
        others = [name for name in reading.cluster.topics if name != noted.note.topic]
        similar = get_close_matches(noted.note.topic, others, cutoff=SIMILARITY_MIN)
        if similar or not is_own_client(noted.note):
            yield f"{_subject(noted.note)}{topic_created(noted, similar).text}"
    for group in groups:
        if found := obstacle(client, reading, group):
            yield f"group {shown(group)}: it {found}"
            yield from causes(client, report, group)


def _was_active(reading: Reading, group: str, since_ms: int) -> bool:
    """Whether a group of consumers has members, or has rebalanced or committed since then."""
    members = reading.groups[group].members
    if members:
        return any(member.assigned is not None for member in members) or reading.groups[group].state != "Stable"
    activity = reading.activity.get(group)
    times = [*activity.changes_at, *(at.moved_at for at in activity.partitions.values())] if activity else []
    return max(times, default=-1) >= since_ms


def _subject(note: ClientNote) -> str:
    return f"group {shown(note.group)}: " if note.group else f"topic {shown(note.topic)}: " if note.topic else ""


def _logged(path: str, since_ms: int) -> list[str]:
    """Return the last lines of a node's log from that time on. Each begins with its time in UTC."""
    since = f"{time.strftime('%Y-%m-%dT%H:%M:%S', time.gmtime(since_ms // 1000))}.{since_ms % 1000:03}Z"
    with suppress(OSError), open(path, "rb") as file:
        file.seek(max(0, file.seek(0, 2) - LOG_BYTES_MAX))
        lines = file.read().decode(errors="replace").splitlines()
        return [line for line in lines if line[:4].isdecimal() and line >= since]
    return []
