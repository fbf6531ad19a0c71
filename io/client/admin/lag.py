"""This module defines and reads the lag of a group: how far the ends of its logs are beyond its committed offsets.

Invariant: `lag_of` is pure.  A lag is never negative, and None if the offset or the end is not known.
"""

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from odradek.core.errors import ErrorCode
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.group_kinds import Group, Member
from odradek.io.client.admin.groups import Position, group_state
from odradek.io.client.admin.offsets import LATEST, list_offsets
from odradek.io.client.coverage import Coverage, ReportVanished, without_vanished
from odradek.io.client.errors import ServerError
from odradek.io.client.retries import Results
from odradek.io.client.tasks import together


class OffsetLag(NamedTuple):
    """An `OffsetLag` has a group's committed offset in one partition, the end of that log, and the member that reads
    it."""

    offset: int | None
    end: int | None
    owner: Member | None

    @property
    def lag(self) -> int | None:
        return None if self.offset is None or self.end is None else max(0, self.end - self.offset)


class ConsumerLag(NamedTuple):
    """A `ConsumerLag` is the lag of one group in each partition that is assigned or has a committed offset, in
    order."""

    group: Group
    partitions: dict[TopicPartition, OffsetLag]

    @property
    def total(self) -> int:
        """The sum of the lags that are known."""
        return sum(entry.lag or 0 for entry in self.partitions.values())

    @property
    def idle(self) -> list[Member]:
        """The members without a partition."""
        return [member for member in self.group.members if not member.assigned]


def lag_of(group: Group, committed: Mapping[TopicPartition, int], ends: Mapping[TopicPartition, int]) -> ConsumerLag:
    """The lag of a group with these committed offsets, in logs with these ends."""
    owners = {partition: member for member in group.members for partition in member.assigned or ()}
    partitions = sorted({*owners, *committed})
    return ConsumerLag(group, {at: OffsetLag(committed.get(at), ends.get(at), owners.get(at)) for at in partitions})


def offsets_in(
    positions: Mapping[TopicPartition, Position], ends: Mapping[TopicPartition, int]
) -> dict[TopicPartition, int]:
    """Return the offset from which a group's lag is counted in each partition: normally its committed offset. A share
    group finishes records in any order, and its stored start offset trails behind. So for it the result is the log end
    offset minus the number of unfinished records."""
    return {
        at: position.offset
        if position.unfinished is None or at not in ends
        else max(position.offset, ends[at] - position.unfinished)
        for at, position in positions.items()
    }


def group_lags(client: Client, names: Iterable[str], stable: bool = False) -> Results[str, ConsumerLag]:
    """Return the current lag of each group. A group's committed offsets are read before the log end offsets. With
    `stable`, lag is measured to the last stable offset.

    If the end of a log cannot be read, its group gets that error."""

    def read_lag(name: str) -> ConsumerLag:
        group, _, positions, _ = group_state(client, name)
        ends = log_ends(client, group, positions, stable).checked()
        return lag_of(group, offsets_in(positions, ends), ends)

    return together(names, read_lag)


def log_ends(
    client: Client,
    group: Group,
    committed: Iterable[TopicPartition],
    stable: bool = False,
    report: ReportVanished = lambda vanished: None,
) -> Results[TopicPartition, int]:
    """Return the end offsets of the partitions that a group reads, or their last stable offsets if `stable` is true.

    Partitions of deleted topics are left out; `report` gets the topics that are deleted during the call. The call does
    not wait for a partition that has no leader.
    """
    partitions = sorted({*committed, *(partition for member in group.members for partition in member.assigned or ())})
    if not partitions:
        return Results()
    coverage = Coverage(client, (partition.topic for partition in partitions), report)
    topics = coverage.listing.topics
    leaders = {
        TopicPartition(name, info.number): info.leader for name, topic in topics.items() for info in topic.partitions
    }
    with coverage:
        led = {at: LATEST for at in partitions if leaders.get(at, -1) >= 0}
        ends = without_vanished(client, list_offsets(client, led, committed=stable))
    for topic_partition in partitions:
        if leaders.get(topic_partition, 0) < 0:
            ends[topic_partition] = ServerError(ErrorCode.LEADER_NOT_AVAILABLE, str(topic_partition))
        elif (
            topic_partition.topic in topics
            and topics[topic_partition.topic].error == ErrorCode.TOPIC_AUTHORIZATION_FAILED
        ):
            ends[topic_partition] = ServerError(ErrorCode.TOPIC_AUTHORIZATION_FAILED, f"topic {topic_partition.topic}")
    return ends
