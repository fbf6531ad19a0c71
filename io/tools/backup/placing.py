"""This module writes stored batches into new topics at their original offsets, and then opens the topics to producers.
It uses the APIs of mirrored topics.

Invariant: no producer can write to a topic before all its batches are committed. A run that was interrupted continues
where the logs end, if it has the same `origin`.
"""

import hashlib
import os
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from odradek.core.errors import ErrorCode
from odradek.core.records.batch import Header, scan
from odradek.core.types import NO_EPOCH, Buffer
from odradek.core.wire import mirrors as w
from odradek.io.base.errors import Failed
from odradek.io.base.reporting import Tally
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.mirrors import alter_mirrors, append_mirrors, describe_mirrors, promote_mirrors

REQUEST_BYTES = 4 << 20
EPOCH = slice(12, 16)
NO_EPOCH_BYTES = NO_EPOCH.to_bytes(4, signed=True)

TRIES_MAX = 20
"""The restore fails after more consecutive attempts than this in which a log has not grown."""


class LogToPlace(NamedTuple):
    """A stored log that is to be written at its original offsets, from `start` up to but not including `end`.

    `batches(offset)` yields whole batches in order, one or several at a time, and begins no later than the batch that
    holds `offset`. The batches may have gaps between their offsets, and may include transaction markers.
    """

    start: int
    end: int
    batches: Callable[[int], Iterable[Buffer]]


class NewTopic(NamedTuple):
    """A topic to be created and filled. `logs` has one item for each partition."""

    name: str
    replicas: int
    configs: Mapping[str, str]
    logs: Sequence[LogToPlace]


def place_topic(client: Client, topic: NewTopic, origin: str, progress: Tally) -> list[int]:
    """Create a topic, or continue with one of this `origin`; fill it, abort its open transactions, and open it.
    Returns for each partition the offset up to which earlier runs had filled it.  Raises `ClientError` or `Failed`."""
    known = describe_mirrors(client, [topic.name], partitions=False).get(topic.name)
    if known is not None and known.state != w.MIRRORING and known.source_topic_id == id_of(origin):
        promote_mirrors(client, {topic.name: None}).checked()
        return [log.end for log in topic.logs]
    generations = {topic.name: alter_mirrors(client, [_attaching(topic, origin)]).checked()[topic.name].generation}
    partitions = [TopicPartition(topic.name, number) for number in range(len(topic.logs))]
    probes = {probed: w.MirrorAppend(partition_index=probed.partition) for probed in partitions}
    positions = append_mirrors(client, generations, probes).checked()
    for partition, position in positions.items():
        _fill(client, generations, partition, topic.logs[partition.partition], position, progress)
    promote_mirrors(client, generations).checked()
    return [positions[filled].end_offset for filled in partitions]


def id_of(origin: str) -> bytes:
    """Return the `source_topic_id` that marks a topic as restored from this origin."""
    return hashlib.sha256(origin.encode()).digest()[:16]


def _attaching(topic: NewTopic, origin: str) -> w.MirrorChange:
    """Build the ATTACH change that creates the topic as a mirrored topic, so that batches can be written at their
    original offsets. Each partition starts at the base offset of its first batch, even if the saved log start offset
    lies inside that batch."""
    starts = []
    for number, log in enumerate(topic.logs):
        first = next((header.base_offset for header, _ in batches_from(log, log.start)), log.start)
        starts.append(w.MirrorStart(partition_index=number, start_offset=min(first, log.start)))
    return w.MirrorChange(
        name=topic.name,
        operation=w.ATTACH,
        owner=os.urandom(16),
        source_cluster_id=origin[: w.TEXT_MAX],
        source_topic_id=id_of(origin),
        num_partitions=len(topic.logs),
        replication_factor=topic.replicas,
        configs=tuple(w.MirrorSetting(name=name, value=value) for name, value in topic.configs.items()),
        partitions=tuple(starts),
    )


def _fill(
    client: Client,
    generations: Mapping[str, int],
    partition: TopicPartition,
    log: LogToPlace,
    position: w.MirrorPosition,
    progress: Tally,
) -> None:
    """Append batches until the partition is committed up to the end of `log`. If the partition ends at an unexpected
    offset, after a retry or a leader election, the batches are read again from that offset."""
    counted = max(log.start, position.end_offset)
    furthest, tries = position.end_offset, 0
    while position.error_code or position.high_watermark < log.end or position.log_start_offset < log.start:
        for records, headers in _requests(log, position.end_offset):
            request = w.MirrorAppend(
                partition_index=partition.partition,
                resets=position.resets,
                expected_end=position.end_offset,
                fill_to=-1 if headers else log.end,
                source_start=min(log.start, position.end_offset),
                source_end=log.end,
                records=records,
            )
            position = append_mirrors(client, generations, {partition: request}).checked()[partition]
            if position.error_code == ErrorCode.OFFSET_OUT_OF_RANGE:
                raise Failed(f"{partition} cannot be restored with its offsets: {position.error_message}")
            for header in headers:
                if counted < header.next_offset <= position.end_offset:
                    progress.add(
                        0 if header.is_control else min(header.count, header.next_offset - counted), header.size
                    )
                    counted = header.next_offset
            if position.error_code or (headers and position.end_offset != headers[-1].next_offset):
                break
        furthest, tries = max(furthest, position.end_offset), 0 if position.end_offset > furthest else tries + 1
        if tries > TRIES_MAX:
            raise Failed(f"{partition} does not grow beyond offset {furthest}: {position.error_message}")


def _requests(log: LogToPlace, offset: int) -> Iterator[tuple[bytearray, list[Header]]]:
    """Yield the batches from `offset` on, with their headers, grouped into one request at a time. The last request has
    no batches. The leader epochs are removed, because they have no meaning in the target cluster."""
    records, headers = bytearray(), list[Header]()
    for header, batch in batches_from(log, offset):
        if records and len(records) + len(batch) > REQUEST_BYTES:
            yield records, headers
            records, headers = bytearray(), []
        records += batch[: EPOCH.start]
        records += NO_EPOCH_BYTES
        records += batch[EPOCH.stop :]
        headers.append(header)
    if headers:
        yield records, headers
    yield bytearray(), []


def batches_from(log: LogToPlace, offset: int) -> Iterator[tuple[Header, memoryview]]:
    """The batches that have offsets from `offset` to before the end of the log."""
    for chunk in log.batches(offset) if offset < log.end else ():
        view, scanned = memoryview(chunk), scan(chunk)
        for at, header in scanned:
            if header.base_offset >= log.end:
                return
            if header.next_offset > offset:
                offset = header.next_offset
                yield header, view[at : at + header.size]
        if scanned.torn is not None:
            raise Failed(f"the batches after offset {offset} are damaged: {scanned.torn}")
