"""This module computes the offsets to which a group is reset, by the rules of Kafka's tool.

Invariant: a new offset is never outside of its log.
"""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import NamedTuple

from odradek.core.errors import ErrorCode
from odradek.io.base.errors import Failed
from odradek.io.client import Client, TopicPartition, missing
from odradek.io.client.admin.activity import activity_at
from odradek.io.client.admin.group_kinds import SHARE
from odradek.io.client.admin.groups import EMPTY, group_state
from odradek.io.client.admin.notes import hides_topics
from odradek.io.client.admin.offsets import EARLIEST, LATEST, offsets_at
from odradek.io.client.coverage import Coverage, ReportVanished, without_vanished
from odradek.io.client.errors import ClientError, ServerError
from odradek.io.tools.formats.moments import AT, START, TIME, Moment

CURRENT = "current"
SHIFT = "shift"


class NewOffsets(NamedTuple):
    """The offsets to which a group would be reset."""

    offsets: dict[TopicPartition, int]
    warnings: list[str]
    """A sentence for each requested offset that was outside of its log."""


class IdleGroup(NamedTuple):
    """A group without members.  `offsets` are the committed ones, or the start offsets of a share group."""

    name: str
    share: bool
    offsets: dict[TopicPartition, int]

    def move(self, connected: Client, offsets: Mapping[TopicPartition, int]) -> dict[TopicPartition, int]:
        """Set offsets; this creates the group if it does not exist. Returns the offsets that were set, which are all
        but those of topics that have vanished from a `Coverage`."""
        write = connected.set_share_offsets if self.share else connected.commit
        while True:
            try:
                write(self.name, offsets)
            except ServerError:
                remaining = without_vanished(connected, offsets).checked()
                if len(remaining) == len(offsets):
                    raise
                offsets = remaining
            else:
                return dict(offsets)


def require_empty(connected: Client, name: str, share: bool | None = False, *, must_exist: bool = False) -> IdleGroup:
    """Return the state of a group that has no members; without `must_exist`, a group that does not exist counts as
    empty. `share` says whether it must be a share group (True), must not be one (False), or may have any type (None).
    Raises `Failed` if the group has members or the wrong type."""
    try:
        group, kind, positions, _ = group_state(connected, name)
    except ServerError as error:
        if must_exist or error.code != ErrorCode.GROUP_ID_NOT_FOUND:
            raise
        return IdleGroup(name, bool(share), {})
    if share and kind != SHARE:
        raise Failed(f"Group {name} is not a share group: its type is {kind}")
    if share is False and kind == SHARE:
        raise Failed(f"group {name} is a share group, and has no committed offsets: use kafka-share-groups.sh")
    if group.state != EMPTY or group.members:
        raise Failed(
            f"Assignments can only be reset if the group '{name}' is inactive, but the current state is {group.state}: "
            "stop its consumers first"
        )
    return IdleGroup(name, kind == SHARE, {partition: position.offset for partition, position in positions.items()})


@contextmanager
def covering_all_topics(connected: Client, group: IdleGroup, report: ReportVanished) -> Iterator[IdleGroup]:
    """Let the topics in which a group has offsets vanish during the block. Yields the group with its offsets read
    again, so that none belongs to an earlier topic of the same name."""
    if hides_topics(connected) and _may_have_hidden_topics(connected, group.name):
        missing.note_hidden("topics")
    with Coverage(connected, (partition.topic for partition in group.offsets), report) as coverage:
        again = require_empty(connected, group.name, group.share, must_exist=bool(group.offsets))
        yield again._replace(offsets={at: offset for at, offset in again.offsets.items() if coverage.covers(at.topic)})
        coverage.remaining()


def _may_have_hidden_topics(connected: Client, group: str) -> bool:
    """Most teams see only their own topics, and need no warning if their group reads no other."""
    try:
        activity = activity_at(connected.coordinator(group), [group]).get(group)
    except ClientError:
        return True
    return activity is None or activity.hidden_topics > 0


def new_offsets(
    connected: Client, target: Moment, partitions: list[TopicPartition], committed: Mapping[TopicPartition, int]
) -> NewOffsets:
    """The new offset of each partition, limited to its log as in Kafka's tool. Topics that have vanished from a
    `Coverage` are left out."""
    first = offsets_at(connected, dict.fromkeys(partitions, EARLIEST))
    last = offsets_at(connected, dict.fromkeys(partitions, LATEST))
    times = offsets_at(connected, dict.fromkeys(partitions, target.number)) if target.kind == TIME else {}
    offsets, warnings = {}, []
    existing = without_vanished(connected, last)
    for partition in [partition for partition in partitions if partition in existing]:
        wanted = _wanted(target, partition, committed.get(partition), times)
        if wanted is None:
            wanted = first[partition] if target.kind == START else last[partition]
        offsets[partition] = min(max(wanted, first[partition]), last[partition])
        if offsets[partition] != wanted:
            warnings.append(f"{partition} has no offset {wanted}: {offsets[partition]} is used instead.")
    return NewOffsets(offsets, warnings)


def _wanted(
    target: Moment, partition: TopicPartition, current: int | None, times: Mapping[TopicPartition, int]
) -> int | None:
    """Return the offset that `target` requests for a partition, before it is clamped to the log. `current` is the
    committed offset, and `times` has the offsets that were looked up by timestamp. None means that the caller must use
    the start or the end of the log."""
    if target.kind == AT:
        return target.number
    if target.kind == TIME:
        return times[partition] if times[partition] >= 0 else None
    if target.kind == CURRENT:
        return current
    if target.kind == SHIFT:
        if current is None:
            raise Failed(f"{partition} has no committed offset to shift: use --to, or name other partitions")
        return current + target.number
    return None
