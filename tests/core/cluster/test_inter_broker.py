"""Requests to another broker, wherever it is."""

from typing import Any

from odradek.core.base.machine import Out
from odradek.core.cluster.inter_broker import InterBrokerClient
from odradek.core.cluster.links import RequestFailure
from odradek.core.types import NodeId, Now
from odradek.core.wire.metadata import MetadataRequest, MetadataResponse
from tests.support.lab_cluster import BROKERS, LabCluster


class Listening:
    """Sends a request, and keeps its answer."""

    def __init__(self) -> None:
        self.heard: list[Any] = []

    def on_response(self, body: Any, now: Now, out: Out) -> None:
        self.heard.append(body)

    def on_no_response(self, why: RequestFailure, now: Now, out: Out) -> None:
        self.heard.append(why)


def asked(cluster: LabCluster, node: int) -> Any:
    """The answer that the first node gets from another."""
    listening = Listening()
    lab = cluster.labs[1]
    neighbour = InterBrokerClient(lab.node.broker, NodeId(node), "test")
    lab.act(lambda now, out: neighbour.send_request(MetadataRequest(), 1_000, listening, now, out))
    assert cluster.run(2_000, lambda: listening.heard)
    return listening.heard[0]


def test_another_broker_answers_where_it_is_registered() -> None:
    cluster = LabCluster(2)
    assert cluster.run(10_000, lambda: cluster.ready)
    assert isinstance(asked(cluster, 2), MetadataResponse)
    where = InterBrokerClient(cluster.labs[1].node.broker, NodeId(2), "test").address
    assert where is not None
    assert where.port == BROKERS + 2


def test_one_that_is_not_registered_cannot_be_reached() -> None:
    cluster = LabCluster(2)
    assert cluster.run(10_000, lambda: cluster.ready)
    assert asked(cluster, 7) is RequestFailure.UNREACHABLE
