"""This module reads which records of tiered topics are in the bucket, with DescribeTiers."""

from typing import NamedTuple

from odradek.core.wire.tiers import DescribeTiersRequest
from odradek.io.client import Client, TopicPartition
from odradek.io.client.errors import check


class RemotePart(NamedTuple):
    """A `RemotePart` is the part of a partition that is in the bucket: the offsets from `start` up to, but not
    including, `end`."""

    start: int
    end: int
    bytes: int
    segments: int


def remote_logs(client: Client) -> dict[TopicPartition, RemotePart]:
    """Return, for each partition with tiered storage, the range of offsets that is in the object store. The result is
    empty if the broker does not support DescribeTiers. Raises `ClientError`."""

    def attempt() -> dict[TopicPartition, RemotePart]:
        link = client.any()
        if not link.has(DescribeTiersRequest):
            return {}
        response = link.ask(DescribeTiersRequest())
        check(response.error_code, "tiered topics")
        return {
            TopicPartition(topic.name, tier.partition_index): RemotePart(tier.start, tier.end, tier.size, tier.segments)
            for topic in response.topics
            for tier in topic.partitions
        }

    return client.retry(attempt)
