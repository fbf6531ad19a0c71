"""This module says how a group gets back to the offsets that it had before they were reset, were deleted or expired.

Invariant: the advice never leads to an offset that the log is known not to have.
"""

from collections.abc import Iterable, Mapping
from types import MappingProxyType
from typing import NamedTuple

from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.notes import ClientNote, OffsetChange
from odradek.io.client.admin.offsets import EARLIEST, LATEST, list_offsets
from odradek.io.client.tasks import both
from odradek.io.tools.causes.requests import answered, briefly
from odradek.io.tools.causes.wording import argument

LOOKUP_S = 1.0


class LogBounds(NamedTuple):
    """The start offsets and the end offsets of the partitions, as far as they are known."""

    starts: Mapping[TopicPartition, int] = MappingProxyType({})
    ends: Mapping[TopicPartition, int] = MappingProxyType({})


NO_BOUNDS = LogBounds()


def log_bounds(client: Client, notes: Iterable[ClientNote], known: LogBounds = NO_BOUNDS) -> LogBounds:
    """Add to `known` the partitions for which these notes have former offsets. A known end before a former offset is
    read again, because it may be old, or be the start of an open transaction. Raises no `ClientError`."""
    former = [
        (TopicPartition(note.topic, change.partition), change.old)
        for note in notes
        for change in _with_former_offset(note)
    ]
    if missing := {partition: None for partition, old in former if old > known.ends.get(partition, -1)}:
        with briefly(client, LOOKUP_S):
            starts, ends = both(
                lambda: answered(list_offsets(client, dict.fromkeys(missing, EARLIEST))),
                lambda: answered(list_offsets(client, dict.fromkeys(missing, LATEST))),
            )
            return LogBounds({**known.starts, **starts}, {**known.ends, **ends})
    return known


def way_back(note: ClientNote, bounds: LogBounds) -> str:
    """Return the advice for a note about offsets; it is empty if the note has no former ones."""
    former = _with_former_offset(note)
    if not former:
        return ""
    advice = f"the former offsets by partition were {_listing(former)}"
    if (unlisted := note.numbers.get("partitions", 0) - len(note.offsets)) > 0:
        advice += f" (those of {unlisted:,} more partitions are not kept)"

    outside: list[OffsetChange] = []
    targets: dict[int, str] = {}
    for change in former:
        partition = TopicPartition(note.topic, change.partition)
        start, end = bounds.starts.get(partition, 0), bounds.ends.get(partition, change.old)
        if start <= change.old <= end:
            targets[change.partition] = str(change.old)
            continue
        outside.append(change)
        if change.old < start and not 0 <= change.new <= start:  # Some records that the group may have missed are left.
            targets[change.partition] = "earliest"
    if outside:
        advice += f", but the log does not have {_listing(outside)} now"
    if not targets:
        return advice

    index, target = next(iter(targets.items()))
    group, topic = argument(note.group, "GROUP"), argument(f"{note.topic}:{index}", "TOPIC:N")
    return (
        f"{advice}. To go back {'as far as possible' if outside else 'to them'}, stop the group and reset each "
        f"partition, as `odradek group reset-offsets {group} --topic {topic} --to {target}` shows for one; the group "
        "then gets all records from there on, also those that it has processed since"
    )


def _with_former_offset(note: ClientNote) -> list[OffsetChange]:
    return [change for change in note.offsets if change.old >= 0]


def _listing(changes: Iterable[OffsetChange]) -> str:
    return ", ".join(f"{change.partition}:{change.old}" for change in changes)
