"""Compares the last batch of each copy with the batch that its source has at that offset.

Equal offsets do not prove that two logs are the same: a topic without an id may have been deleted and created again,
and a cluster may have been restored from an older backup.  One batch of each side shows that, however long the logs
are.  Batches are unpacked only if their checksums differ, which compaction alone can cause.
"""

from collections.abc import Callable, Mapping
from typing import NamedTuple

from odradek.core.errors import ErrorCode, Refused
from odradek.core.features.mirroring.client.clusters import ClusterMetadata, NamedPartition, per_topic
from odradek.core.features.mirroring.client.feed import BY_NAME, WAIT_MS
from odradek.core.features.mirroring.client.interface import Script, error_text, send_request
from odradek.core.records.batch import parse, scan
from odradek.core.records.read import records
from odradek.core.types import Offset
from odradek.core.wire.fetch import FetchPartition, FetchRequest, FetchTopic

PARTITIONS_PER_FETCH = 100
PARTITION_BYTES = 32 << 10
"""The fetch size for each partition. A larger batch arrives when its partition is the first of a request."""

EMPTY_RESPONSES_MAX = 20
"""How many fetches in a row may return nothing. A broker responds without records while it reads them from a bucket."""


class ComparedEnds(NamedTuple):
    """The result of `compare_ends`."""

    differing: list[NamedPartition]
    unreadable: dict[NamedPartition, str]
    """The partitions that could not be compared this time, each with the error."""


def compare_ends(
    source: ClusterMetadata, target: ClusterMetadata, lane: str, ends: Mapping[NamedPartition, Offset]
) -> Script[ComparedEnds]:
    """Find the partitions whose last batch before the given end differs between source and target. Raises
    `RetriableMirrorError` if a broker does not respond."""
    unreadable: dict[NamedPartition, str] = {}
    originals = yield from _read(source, lane, ends, lambda batch: parse(batch).crc, unreadable)
    copies = yield from _read(target, lane, ends, lambda batch: parse(batch).crc, unreadable)
    found = []
    for partition, end in ends.items():
        if partition in originals and partition in copies and originals[partition] != copies[partition]:
            original = yield from _read(source, lane, {partition: end}, bytes, unreadable)
            copy = yield from _read(target, lane, {partition: end}, bytes, unreadable)
            try:
                if original and copy and _differ(original[partition], copy[partition]):
                    found.append(partition)
            except Refused as refused:
                why = "has another checksum than the source's, and its records cannot be compared"
                unreadable[partition] = f"the last batch of {partition} {why}: {refused.message}"
    return ComparedEnds(found, unreadable)


def _differ(original: bytes, copy: bytes) -> bool:
    """Whether two batches have different records. Each side compacts at its own time, so only the offsets that both
    have are compared. Raises `Refused` if the records cannot be read."""
    headers = parse(original), parse(copy)
    if not (headers[0].count and headers[1].count):
        return False
    if headers[0].base_offset >= headers[1].next_offset:
        return False  # Kafka has compacted the whole batch away, and has returned a later one.
    if headers[0].producer_id != headers[1].producer_id or headers[0].is_control != headers[1].is_control:
        return True
    by_offset = {record.offset: record for record in records(original)}
    return any(by_offset.get(record.offset, record) != record for record in records(copy))


def _read[T](
    cluster: ClusterMetadata,
    lane: str,
    ends: Mapping[NamedPartition, Offset],
    keep: Callable[[memoryview], T],
    unreadable: dict[NamedPartition, str],
) -> Script[dict[NamedPartition, T]]:
    """Fetch the batch before each end offset, and return what `keep` extracts from it. A partition that no longer has
    this offset is left out, and one that cannot be read is added to `unreadable`."""
    found: dict[NamedPartition, T] = {}
    for node, pending in cluster.by_leader(ends).items():
        empty_responses = 0
        while pending:
            request = _request({partition: ends[partition] - 1 for partition in pending[:PARTITIONS_PER_FETCH]})
            response = yield from send_request(cluster.at(node, lane, request, highest=BY_NAME))
            finished = set()
            for topic in response.responses:
                for entry in topic.partitions:
                    partition = NamedPartition(topic.topic, entry.partition_index)
                    if entry.error_code not in (ErrorCode.NONE, ErrorCode.OFFSET_OUT_OF_RANGE):
                        error = error_text(entry.error_code)
                        unreadable[partition] = f"{partition} at the {cluster.side.value}: {error}"
                    data = memoryview(entry.records or b"")
                    for at, header in scan(data):
                        if header.next_offset >= ends[partition]:
                            found[partition] = keep(data[at : at + header.size])
                            break
                    if entry.error_code or partition in found or entry.high_watermark < ends[partition]:
                        finished.add(partition)
            pending = [partition for partition in pending if partition not in finished]
            empty_responses = 0 if finished else empty_responses + 1
            if empty_responses > EMPTY_RESPONSES_MAX:
                for partition in pending:
                    unreadable[partition] = f"the {cluster.side.value} does not return the last batch of {partition}"
                break
    return found


def _request(offsets: Mapping[NamedPartition, Offset]) -> FetchRequest:
    entries = per_topic(
        (name, FetchPartition(partition=number, fetch_offset=offset, partition_max_bytes=PARTITION_BYTES))
        for (name, number), offset in offsets.items()
    )
    topics = tuple([FetchTopic(topic=name, partitions=partitions) for name, partitions in entries])
    return FetchRequest(max_wait_ms=WAIT_MS, min_bytes=1, max_bytes=4 << 20, session_epoch=-1, topics=topics)
