"""This module adds the current leaders to a response that rejects partitions, so that the client can retry at the right
broker without a Metadata request (KIP-951).

Invariant: a leader is named only with an address that this client can reach.
"""

from collections.abc import Callable, Iterable
from typing import Any

from odradek.core.connections.session import Session
from odradek.core.errors import ErrorCode
from odradek.core.kernel.broker import Broker
from odradek.core.replica.topic import Topic


def name_leaders[NodeEntry](
    broker: Broker,
    session: Session,
    refused: Iterable[tuple[Topic | None, int, Any]],
    leader: Callable[..., object],
    endpoint: Callable[..., NodeEntry],
) -> tuple[NodeEntry, ...]:
    """Put the current leader into the result of each partition that was rejected with NOT_LEADER_OR_FOLLOWER or
    FENCED_LEADER_EPOCH, and return the endpoints of those leaders.

    `refused` holds (topic, partition index, result).  `leader` and `endpoint` are the response's classes for a current
    leader and for a node endpoint.  This node names itself only to a client that has an older leader epoch, never
    together with NOT_LEADER_OR_FOLLOWER.
    """
    nodes = {address[0]: address for address in broker.broker_addresses(session)}
    named = {}
    for topic, index, result in refused:
        is_fenced = result.error_code == ErrorCode.FENCED_LEADER_EPOCH
        if not is_fenced and result.error_code != ErrorCode.NOT_LEADER_OR_FOLLOWER:
            continue
        topic_image = None if topic is None else broker.metadata.image.topics_by_id.get(topic.id)
        if topic_image is None or not 0 <= index < len(topic_image.partitions):
            continue
        state = topic_image.partitions[index]
        if state.leader in nodes and (is_fenced or state.leader != broker.config.node_id):
            result.current_leader = leader(leader_id=state.leader, leader_epoch=state.leader_epoch)
            named[state.leader] = nodes[state.leader]
    return tuple(
        endpoint(node_id=node, host=host, port=port, rack=rack) for _, (node, host, port, rack) in sorted(named.items())
    )
