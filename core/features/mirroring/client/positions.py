"""This module reads where the logs of the source begin and end, and checks that they still have what was copied.

It uses ListOffsets and OffsetForLeaderEpoch as a consumer does to detect truncation (KIP-320).
"""

from collections.abc import Mapping
from typing import NamedTuple

from odradek.core.features.mirroring.client.clusters import ClusterMetadata, NamedPartition, per_topic
from odradek.core.features.mirroring.client.interface import (
    BROKER_WAIT_MS,
    NoResponse,
    Script,
    ScriptRequest,
    error_text,
    response_error,
)
from odradek.core.types import NO_EPOCH, NO_OFFSET, Offset
from odradek.core.wire import offsets as wire

EARLIEST, LATEST = -2, -1
CONSUMER = -1


class SourceLog(NamedTuple):
    """The offsets of one partition at the source."""

    start: Offset
    last_stable_offset: Offset
    """The last stable offset."""
    high_watermark: Offset
    """The high watermark."""
    diverges_at: Offset
    """The offset from which the source has other records than the copy, or -1."""


def read_logs(
    source: ClusterMetadata, node: int, lane: str, ends: Mapping[NamedPartition, tuple[Offset, int]]
) -> Script[dict[NamedPartition, SourceLog | str]]:
    """Read the offsets of partitions from one leader.

    `ends` has the end of each copy, and the source's leader epoch of its last batch. For a partition that cannot be
    read, the result has an error text.
    """
    epochs = {partition: source.leader(partition)[1] for partition in ends}
    requests = [
        _list_offsets_request(source, node, lane, epochs, *how) for how in ((EARLIEST, 0), (LATEST, 1), (LATEST, 0))
    ]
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
        requests.append(source.at(node, lane, request, lowest=3))
    responses = yield requests
    if checked and isinstance(responses[3], NoResponse) and responses[3].unsupported:
        del responses[3]
    if why := next(filter(None, map(response_error, responses)), ""):
        return dict.fromkeys(ends, f"the source: {why}")

    listed = [{(t.name, it.partition_index): it for t in body.topics for it in t.partitions} for body in responses[:3]]
    parts = {(t.topic, it.partition): it for body in responses[3:] for t in body.topics for it in t.partitions}
    logs: dict[NamedPartition, SourceLog | str] = {}
    for topic_partition, (end, epoch) in ends.items():
        results, part = (
            [some[topic_partition] for some in listed if topic_partition in some],
            parts.get(topic_partition),
        )
        code = next((result.error_code for result in (*results, part) if result is not None and result.error_code), 0)
        if code or len(results) < len(listed):
            logs[topic_partition] = (
                f"the source: {error_text(code) if code else 'its response does not name the partition'}"
            )
        elif epoch > epochs[topic_partition] != NO_EPOCH:
            logs[topic_partition] = (
                f"the copy has records of leader epoch {epoch}, and the source is at {epochs[topic_partition]}"
            )
        else:
            start, last_stable_offset, high_watermark = (result.offset for result in results)
            logs[topic_partition] = SourceLog(
                start, last_stable_offset, high_watermark, _divergence_offset(part, end, epoch, start)
            )
    return logs


def _divergence_offset(part: wire.EpochEndOffset | None, end: Offset, epoch: int, start: Offset) -> Offset:
    """Return the offset at which source and copy diverge, according to the source's OffsetForLeaderEpoch result `part`;
    -1 if no divergence is known.

    `end` and `epoch` are the copy's end offset and last leader epoch. If the copy ends at or before `start`, the
    source's log start, the source can no longer tell, and the result is -1.
    """
    if part is None or part.end_offset < 0 or end <= start:
        return NO_OFFSET
    return min(part.end_offset, end - 1) if part.end_offset < end or part.leader_epoch < epoch else NO_OFFSET


def _list_offsets_request(
    source: ClusterMetadata, node: int, lane: str, epochs: Mapping[NamedPartition, int], timestamp: int, isolation: int
) -> ScriptRequest:
    entry = wire.ListOffsetsPartition
    entries = per_topic(
        (at.topic, entry(partition_index=at.partition, current_leader_epoch=epoch, timestamp=timestamp))
        for at, epoch in epochs.items()
    )
    topics = tuple([wire.ListOffsetsTopic(name=name, partitions=some) for name, some in entries])
    request = wire.ListOffsetsRequest(
        replica_id=CONSUMER, isolation_level=isolation, topics=topics, timeout_ms=BROKER_WAIT_MS
    )
    return source.at(node, lane, request, lowest=2)
