"""This module handles the requests between the nodes of the metadata quorum, and the requests that describe the quorum.

Most handlers only pass their request to a method of `Raft`.

Invariant: the quorum responds to each call exactly once, at once or later, by emitting a fact.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from odradek.core.base.machine import Out
from odradek.core.connections.session import Call
from odradek.core.errors import ErrorCode
from odradek.core.kernel.broker import Broker, Handler
from odradek.core.raft.describe import describe
from odradek.core.raft.raft import Raft
from odradek.core.types import NodeId, Now
from odradek.core.wire.cluster import DescribeClusterBroker, DescribeClusterRequest, DescribeClusterResponse
from odradek.core.wire.fetch import FetchRequest
from odradek.core.wire.narrowing import narrowed
from odradek.core.wire.quorum import DescribeQuorumRequest, DescribeQuorumResponse
from odradek.core.wire.schema import Body

ENDPOINT_BROKERS, ENDPOINT_CONTROLLERS = 1, 2

DESCRIBED_MAX: Final = 200
"""A DescribeQuorum request that names this many topics and partitions together, or more, is rejected."""


def _raft(broker: Broker) -> Raft:
    """The quorum's state machine.  It exists before any connection is accepted."""
    raft = broker.metadata.raft
    assert raft is not None
    return raft


def _handler_for(method: Callable[[Raft, Body, Call, Now, Out], None]) -> Handler:
    """A handler that passes a request to this method."""

    def serve(broker: Broker, call: Call[Body], now: Now, out: Out) -> None:
        method(_raft(broker), call.body, call, now, out)

    return serve


vote = _handler_for(Raft.vote)
begin_epoch = _handler_for(Raft.begin_epoch)
end_epoch = _handler_for(Raft.end_epoch)
fetch_snapshot = _handler_for(Raft.fetch_snapshot)
add_voter = _handler_for(Raft.add_voter)
remove_voter = _handler_for(Raft.remove_voter)
update_voter = _handler_for(Raft.update_voter)


def fetch(broker: Broker, call: Call[FetchRequest], now: Now, out: Out) -> None:
    """Handle a Fetch (key 1) of the metadata log."""
    body = call.body
    node = body.replica_id if body.replica_state is None else body.replica_state.replica_id
    _raft(broker).fetch(body, call, now, out)
    broker.metadata.fetched(call, NodeId(node), now, out)


def describe_quorum(broker: Broker, call: Call[DescribeQuorumRequest], now: Now, out: Out) -> None:
    """Handle a DescribeQuorum request (key 55). There is only one quorum, so a request with a long list of partitions
    is rejected unread."""
    if sum([1 + len(topic.partitions) for topic in call.body.topics[:DESCRIBED_MAX]]) >= DESCRIBED_MAX:
        broker.reply(call, DescribeQuorumResponse(error_code=ErrorCode.INVALID_REQUEST), out)
        return
    broker.reply(call, narrowed(describe(_raft(broker), call.body, now), call.version), out)


def describe_controllers(broker: Broker, call: Call[DescribeClusterRequest], now: Now, out: Out) -> None:
    """Handle a DescribeCluster request (key 60) on a controller's listener: the voters, with their addresses on the
    listener of the same name (KIP-919)."""
    body = call.body
    response = DescribeClusterResponse(endpoint_type=body.endpoint_type, cluster_id=broker.cluster_id)
    if body.endpoint_type != ENDPOINT_CONTROLLERS:
        response.error_code = endpoint_error(body.endpoint_type)
        response.error_message = f"a controller serves endpoint type {ENDPOINT_CONTROLLERS}, not {body.endpoint_type}"
    else:
        raft = _raft(broker)
        response.controller_id = raft.leader
        response.brokers = tuple(
            DescribeClusterBroker(broker_id=voter.key.id, host=end.host, port=end.port)
            for voter in raft.voters.voters
            for end in voter.endpoints
            if end.name == call.session.listener
        )
    broker.reply(call, response, out)


def endpoint_error(endpoint_type: int) -> ErrorCode:
    """The error of a DescribeCluster for a type of endpoint that its listener does not serve."""
    known = endpoint_type in (ENDPOINT_BROKERS, ENDPOINT_CONTROLLERS)
    return ErrorCode.MISMATCHED_ENDPOINT_TYPE if known else ErrorCode.UNSUPPORTED_ENDPOINT_TYPE
