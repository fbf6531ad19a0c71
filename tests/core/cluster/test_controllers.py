"""Requests to the active controller, wherever it is."""

from typing import Any

import pytest

from odradek.core.base.machine import Out
from odradek.core.cluster.links import RequestFailure
from odradek.core.types import Now
from odradek.core.wire.brokers import UnregisterBrokerRequest, UnregisterBrokerResponse
from tests.support.lab_cluster import LabCluster


@pytest.fixture(scope="module")
def cluster() -> LabCluster:
    cluster = LabCluster(3)
    assert cluster.run(10_000, lambda: cluster.ready)
    return cluster


class Listening:
    """Sends a request and takes its answer; `steps` tells whether its own step had ended by then."""

    def __init__(self) -> None:
        self.heard: list[Any] = []
        self.asking = False

    def ask(self, cluster: LabCluster, node: int) -> None:
        def ask(now: Now, out: Out) -> None:
            self.asking = True
            cluster.labs[node].node.broker.controllers.send_request(
                UnregisterBrokerRequest(broker_id=9), 1_000, self, now, out
            )
            self.asking = False

        cluster.labs[node].act(ask)

    def on_response(self, body: Any, now: Now, out: Out) -> None:
        assert not self.asking
        self.heard.append(body)

    def on_no_response(self, why: RequestFailure, now: Now, out: Out) -> None:
        assert not self.asking
        self.heard.append(why)


@pytest.mark.parametrize("decides", [True, False])
def test_the_controller_answers_its_own_node_like_any_other(cluster: LabCluster, decides: bool) -> None:
    node = next(node for node in cluster.labs if (node == cluster.controller) is decides)
    listening = Listening()
    listening.ask(cluster, node)
    assert cluster.run(1_000, lambda: listening.heard)
    assert isinstance(listening.heard[0], UnregisterBrokerResponse)
    assert "9" in (listening.heard[0].error_message or "")


def test_without_a_known_controller_no_request_is_sent() -> None:
    cluster = LabCluster(3)
    assert cluster.run(10_000, lambda: cluster.ready)
    last = next(node for node in cluster.labs if node != cluster.controller)
    for node in [node for node in cluster.labs if node != last]:
        cluster.kill(node)
    cluster.run(5_000)
    listening = Listening()
    listening.ask(cluster, last)
    assert listening.heard == [RequestFailure.UNREACHABLE]
