"""The response to Metadata, as a function of the values that it shows.

Knows: the fields of the response.  Does not know: the broker, or what a client may see (`metadata`).
Invariant: a response depends only on the immutable arguments of its function, so one that is kept is never outdated.
"""

from functools import lru_cache
from typing import Final, NamedTuple

from odradek.core.errors import ErrorCode
from odradek.core.quorum.image import NO_LEADER, PartitionImage
from odradek.core.types import NodeId, TopicId
from odradek.core.wire.frames import encode_response, payload
from odradek.core.wire.metadata import (
    MetadataResponse,
    MetadataResponseBroker,
    MetadataResponsePartition,
    MetadataResponseTopic,
)
from odradek.core.wire.schema import maker

METADATA: Final = 3

NOT_ASKED: Final = -(2**31)
"""The authorized operations, if the client did not ask for them."""

RESPONSES_KEPT: Final = 16
KEPT_PARTITIONS_MAX: Final = 128
KEPT_REQUEST_BYTES_MAX: Final = 4096
"""Of a decoded request.  It bounds the names of unknown topics, which the response repeats."""

_topic, _partition = maker(MetadataResponseTopic), maker(MetadataResponsePartition)


class ShownTopic(NamedTuple):
    """`failed`: the partitions that this node leads and cannot serve."""

    code: int
    name: str | None
    id: TopicId
    internal: bool = False
    partitions: tuple[PartitionImage, ...] = ()
    failed: frozenset[int] = frozenset()
    operations: int = NOT_ASKED


class ShownCluster(NamedTuple):
    """`brokers`: see `Broker.reachable`.  `online`: all brokers that are not fenced."""

    id: str
    controller: int
    brokers: tuple[tuple[NodeId, str, int, str | None], ...]
    online: tuple[NodeId, ...]
    topics: tuple[ShownTopic, ...]
    operations: int


@lru_cache(RESPONSES_KEPT)
def encoded(cluster: ShownCluster, version: int) -> bytes:
    """The `payload` of a response within the bounds above.  Clients repeat their request while they wait for a leader,
    and the members of a group send the same one."""
    return payload(encode_response(METADATA, version, 0, response(cluster)))


def response(cluster: ShownCluster) -> MetadataResponse:
    """A new object, which the caller may change."""
    return MetadataResponse(
        brokers=tuple(
            MetadataResponseBroker(node_id=node, host=host, port=port, rack=rack)
            for node, host, port, rack in cluster.brokers
        ),
        cluster_id=cluster.id,
        controller_id=cluster.controller,
        topics=tuple([_whole(topic, cluster.online) for topic in cluster.topics]),
        cluster_authorized_operations=cluster.operations,
    )


def _whole(topic: ShownTopic, online: tuple[NodeId, ...]) -> MetadataResponseTopic:
    parts = [partition(index, state, index in topic.failed, online) for index, state in enumerate(topic.partitions)]
    return _topic(
        error_code=topic.code,
        name=topic.name,
        topic_id=topic.id,
        is_internal=topic.internal,
        partitions=tuple(parts),
        topic_authorized_operations=topic.operations,
    )


def partition(index: int, state: PartitionImage, failed: bool, online: tuple[NodeId, ...]) -> MetadataResponsePartition:
    """One that has `failed` is shown without a leader, and with all replicas offline."""
    leader = NO_LEADER if failed else state.leader
    return _partition(
        error_code=ErrorCode.LEADER_NOT_AVAILABLE if leader == NO_LEADER else ErrorCode.NONE,
        partition_index=index,
        leader_id=leader,
        leader_epoch=state.leader_epoch,
        replica_nodes=state.replicas,
        isr_nodes=state.isr,
        offline_replicas=tuple([node for node in state.replicas if failed or node not in online]),
    )
