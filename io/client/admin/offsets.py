"""This module reads the start and end offsets of logs, and the offset of a timestamp, with ListOffsets.

Invariant: the result has every requested partition, unless its topic has vanished from a `Coverage`.
"""

from collections.abc import Mapping

from odradek.core.wire.offsets import (
    ListOffsetsPartition,
    ListOffsetsPartitionResponse,
    ListOffsetsRequest,
    ListOffsetsTopic,
)
from odradek.io.client import Client, TopicPartition
from odradek.io.client.errors import ClientError, ServerError
from odradek.io.client.link import Link
from odradek.io.client.retries import Results

EARLIEST = -2
LATEST = -1


def list_offsets(
    client: Client, wanted: Mapping[TopicPartition, int], *, committed: bool = False
) -> Results[TopicPartition, int]:
    """Return the offset of each partition for a timestamp in milliseconds, or for EARLIEST or LATEST. The offset is -1
    if no record is as late as the timestamp.

    With `committed`, LATEST gives the last stable offset, where the oldest open transaction begins.
    """

    def attempt(link: Link, places: list[TopicPartition]) -> dict[TopicPartition, int | ClientError]:
        offsets, errors = offsets_on(link, {partition: wanted[partition] for partition in places}, committed)
        return {
            **offsets,
            **{partition: ServerError(code, f"offsets of {partition}") for partition, code in errors.items()},
        }

    return client.each_leader(wanted, attempt)


def offsets_at(
    client: Client, wanted: Mapping[TopicPartition, int], *, committed: bool = False
) -> dict[TopicPartition, int]:
    """Read offsets like `list_offsets`, but raise the first error."""
    return list_offsets(client, wanted, committed=committed).checked()


def offsets_on(
    link: Link, wanted: Mapping[TopicPartition, int], committed: bool = False
) -> tuple[dict[TopicPartition, int], dict[TopicPartition, int]]:
    """Send one ListOffsets request to one broker, without retries. Returns the offsets, and the error codes of the
    partitions that failed."""
    offsets, errors = {}, {}
    for partition, result in offset_results(link, wanted, committed).items():
        if result.error_code:
            errors[partition] = result.error_code
        else:
            offsets[partition] = result.old_style_offsets[0] if result.old_style_offsets else result.offset
    return offsets, errors


def offset_results(
    link: Link, wanted: Mapping[TopicPartition, int], committed: bool = False
) -> dict[TopicPartition, ListOffsetsPartitionResponse]:
    """Send one ListOffsets request to one broker, and return each partition's entry of the response."""
    topics: dict[str, list[ListOffsetsPartition]] = {}
    for partition, timestamp in wanted.items():
        query = ListOffsetsPartition(partition_index=partition.partition, timestamp=timestamp)
        topics.setdefault(partition.topic, []).append(query)
    isolated = committed and link.version(ListOffsetsRequest) >= 2
    request = ListOffsetsRequest(
        replica_id=-1,
        isolation_level=1 if isolated else 0,
        topics=tuple([ListOffsetsTopic(name=name, partitions=tuple(queries)) for name, queries in topics.items()]),
        timeout_ms=30_000,
    )
    return {
        TopicPartition(topic.name, result.partition_index): result
        for topic in link.ask(request).topics
        for result in topic.partitions
    }
