"""This module reads where the logs of the source begin and end, and checks that they still have what was copied.

It uses ListOffsets and OffsetForLeaderEpoch as a consumer does to detect truncation (KIP-320).
"""

from collections.abc import Mapping
from typing import NamedTuple

from odradek.core.features.mirroring.client.clusters import NamedPartition, SeenCluster, per_topic
from odradek.core.features.mirroring.client.interface import Ask, NoResponse, Script, error_text, trouble
from odradek.core.types import NO_EPOCH, NO_OFFSET, Offset
from odradek.core.wire import offsets as wire

EARLIEST, LATEST = -2, -1
CONSUMER = -1


class SourceLog(NamedTuple):
    """The offsets of one partition at the source."""

    start: Offset
    stable: Offset
    """The last stable offset."""
    high: Offset
    """The high watermark."""
    parted: Offset
    """The offset from which the source has other records than the copy, or -1."""


def read_logs(
    source: SeenCluster, node: int, lane: str, ends: Mapping[NamedPartition, tuple[Offset, int]]
) -> Script[dict[NamedPartition, SourceLog | str]]:
    """Read the offsets of partitions from one leader.

    `ends` has the end of each copy, and the source's leader epoch of its last batch. For a partition that cannot be
    read, the result has an error text.
    """
    epochs = {place: source.leader(place)[1] for place in ends}
    asks = [_listing(source, node, lane, epochs, *how) for how in ((EARLIEST, 0), (LATEST, 1), (LATEST, 0))]
    checked = per_topic(
        (
            at.topic,
            wire.OffsetForLeaderPartition(partition=at.partition, current_leader_epoch=epochs[at], leader_epoch=it),
        )
        for at, (_, it) in ends.items()
        if NO_EPOCH not in (it, epochs[at])
    )
    if checked:
        topics = tuple([wire.OffsetForLeaderTopic(topic=name, partitions=some) for name, some in checked])
        request = wire.OffsetForLeaderEpochRequest(replica_id=CONSUMER, topics=topics)
        asks.append(source.at(node, lane, request, lowest=3))
    responses = yield asks
    if checked and isinstance(responses[3], NoResponse) and responses[3].unsupported:
        del responses[3]
    if why := next(filter(None, map(trouble, responses)), ""):
        return dict.fromkeys(ends, f"the source: {why}")

    listed = [{(t.name, it.partition_index): it for t in body.topics for it in t.partitions} for body in responses[:3]]
    parts = {(t.topic, it.partition): it for body in responses[3:] for t in body.topics for it in t.partitions}
    logs: dict[NamedPartition, SourceLog | str] = {}
    for place, (end, epoch) in ends.items():
        rows, part = [some[place] for some in listed if place in some], parts.get(place)
        code = next((row.error_code for row in (*rows, part) if row is not None and row.error_code), 0)
        if code or len(rows) < len(listed):
            logs[place] = f"the source: {error_text(code) if code else 'its response does not name the partition'}"
        elif epoch > epochs[place] != NO_EPOCH:
            logs[place] = f"the copy has records of leader epoch {epoch}, and the source is at {epochs[place]}"
        else:
            start, stable, high = (row.offset for row in rows)
            logs[place] = SourceLog(start, stable, high, _parted(part, end, epoch, start))
    return logs


def _parted(part: wire.EpochEndOffset | None, end: Offset, epoch: int, start: Offset) -> Offset:
    """The offset at which source and copy diverge, or -1. Nothing is known about an epoch that ended before the log
    start."""
    if part is None or part.end_offset < 0 or end <= start:
        return NO_OFFSET
    return min(part.end_offset, end - 1) if part.end_offset < end or part.leader_epoch < epoch else NO_OFFSET


def _listing(
    source: SeenCluster, node: int, lane: str, epochs: Mapping[NamedPartition, int], timestamp: int, isolation: int
) -> Ask:
    row = wire.ListOffsetsPartition
    rows = per_topic(
        (at.topic, row(partition_index=at.partition, current_leader_epoch=epoch, timestamp=timestamp))
        for at, epoch in epochs.items()
    )
    topics = tuple([wire.ListOffsetsTopic(name=name, partitions=some) for name, some in rows])
    request = wire.ListOffsetsRequest(replica_id=CONSUMER, isolation_level=isolation, topics=topics, timeout_ms=10_000)
    return source.at(node, lane, request, lowest=2)
