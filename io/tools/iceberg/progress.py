"""This module decides at which offsets an export continues its Iceberg table.

Two things can make the stored offsets wrong. The table may have been rolled back, and the topic may have been replaced
by another of the same name. The export continues only where the evidence shows that no record is skipped or repeated.
Otherwise it stops, and the user decides.
"""

from typing import NamedTuple

from odradek.io.base.errors import Failed
from odradek.io.client import Client
from odradek.io.tools.iceberg.destination import Destination, Progress, Source
from odradek.io.tools.sql.last_records import compare
from odradek.io.tools.sql.scan import Spans

KEEP = "--keep-offsets"
RESUME = "--resume-at"


class Decision(NamedTuple):
    """The user's options for an export that would stop. They have no effect otherwise."""

    keep_offsets: bool = False
    resume_at: dict[int, int] | None = None


def progress_of(destination: Destination, client: Client, source: Source, spans: Spans, decision: Decision) -> Progress:
    """Where the export continues in the topic `source`, which has the offsets `spans`. Raises `Failed`."""
    stored = destination.stored_progress()
    offsets = destination.offsets_of_ancestor()
    if offsets is None:
        offsets = _without_ancestor(destination, client, spans, stored, decision)
    last = {number: record for number, record in stored.last.items() if offsets.get(number) == stored.offsets[number]}
    return _in_topic(destination, client, source, spans, Progress(offsets, last), decision)


def _without_ancestor(
    destination: Destination, client: Client, spans: Spans, stored: Progress, decision: Decision
) -> dict[int, int]:
    """The offsets of a table whose history no longer shows a commit of the export."""
    if not any(stored.offsets.values()):
        return stored.offsets
    found = destination.last_rows()
    rows = found or {}
    after_rows = {number: rows[number].offset + 1 if number in rows else 0 for number in stored.offsets}
    if found is not None and destination.is_rolled_back():
        return after_rows
    has_last_commit = any(after_rows.get(number, 0) > start for number, start in destination.last_starts().items())
    if has_last_commit or decision.keep_offsets or not compare(client, spans, rows, stored.offsets).followed:
        return stored.offsets
    if decision.resume_at is not None:
        return stored.offsets | decision.resume_at
    example = "PARTITION:OFFSET" if found is None else _listed(after_rows)
    raise Failed(
        f"the table {destination.name} lacks the last records that were exported, and its history has expired. If they "
        f"were deleted on purpose, run once with {KEEP}; after a rollback, with {RESUME} {example}"
    )


def _in_topic(
    destination: Destination, client: Client, source: Source, spans: Spans, progress: Progress, decision: Decision
) -> Progress:
    """Check that the topic has the table's last records at their offsets."""
    former = destination.source() or source
    is_decided = decision != Decision()
    if former.topic != source.topic and not is_decided:
        raise Failed(
            f"the table {destination.name} has the export of the topic {former.topic}: use a new table or, if "
            f"{source.topic} is a copy with the same offsets, run once with {KEEP}"
        )
    offsets = dict(progress.offsets)
    ends = {at.partition: span.stop for at, span in spans.items()}
    is_moved = former != source and any(offsets.values())
    last = {
        number: record for number, record in progress.last.items() if is_moved or offsets[number] != ends.get(number)
    }
    if is_moved and any(offset and number not in last for number, offset in offsets.items()):
        last = (destination.last_rows() or {}) | last
    found = compare(client, spans, last, {number: offsets.get(number, 0) for number in last})
    # A copy of a topic may lack the transaction markers after the last record, and give their offsets to new records.
    for number in found.equal:
        is_followed = number in found.followed
        if (is_followed and number in progress.last) or (not is_followed and offsets[number] > ends[number]):
            offsets[number] = last[number].offset + 1
    diverged = sorted(found.different | {number for number, offset in offsets.items() if offset > ends.get(number, 0)})
    is_unproven = is_moved and (not found.equal or bool(found.followed - progress.last.keys()))
    if decision.resume_at is not None and (diverged or is_unproven):
        return _resumed(Progress(offsets, progress.last), decision.resume_at, ends, diverged)
    what = f"the table {destination.name} has the export of a topic {former.topic} that "
    what += "was deleted and created again, or is in another cluster" if is_moved else "has lost records"
    if differing := {number: offsets.get(number, 0) for number in diverged}:
        raise Failed(
            f"{what}. The table's records before PARTITION:OFFSET {_listed(differing)} are not "
            f"those of the present topic: use a new table, or name the first offsets that the table lacks with {RESUME}"
        )
    if is_unproven and not decision.keep_offsets:
        raise Failed(
            f"{what}, and its last rows do not show whether the present topic continues it. If the topic was restored "
            f"or moved with its offsets, run once with {KEEP}; otherwise use a new table"
        )
    return Progress(offsets, progress.last)


def _resumed(progress: Progress, chosen: dict[int, int], ends: dict[int, int], diverged: list[int]) -> Progress:
    for number in (*diverged, *chosen):
        if number not in chosen or chosen[number] > ends.get(number, 0):
            raise Failed(f"{RESUME} needs an offset of at most {ends.get(number, 0)} for partition {number}")
    last = {number: record for number, record in progress.last.items() if number not in chosen}
    return Progress(progress.offsets | chosen, last)


def _listed(offsets: dict[int, int]) -> str:
    return ",".join(f"{partition}:{offset}" for partition, offset in sorted(offsets.items()))
