"""What brokers ask of the active controller, over the wire."""

from typing import Any

import pytest

from odradek.core.controller.state.image import RegisteredBroker
from odradek.core.errors import ErrorCode
from odradek.core.types import NodeId
from odradek.core.wire.brokers import (
    BrokerHeartbeatRequest,
    BrokerRegistrationRequest,
    BrokerRegistrationRequestFeature,
    BrokerRegistrationRequestListener,
    ControllerRegistrationRequest,
    ControllerRegistrationRequestFeature,
    UnregisterControllerRequest,
)
from tests.support.lab_cluster import LabCluster

NEW = 9


@pytest.fixture(scope="module")
def cluster() -> LabCluster:
    cluster = LabCluster(2)
    assert cluster.run(10_000, lambda: cluster.ready)
    return cluster


def ask(cluster: LabCluster, body: Any) -> Any:
    return cluster.request(cluster.controller, body, among_nodes=True)


def registered(cluster: LabCluster, node: int) -> RegisteredBroker:
    return cluster.labs[cluster.controller].node.broker.metadata.image.brokers[NodeId(node)]


def registration(cluster: LabCluster, node: int = NEW, cluster_id: str = "town", directory: int = 1000) -> Any:
    levels = cluster.labs[1].node.broker.metadata.image.features
    return BrokerRegistrationRequest(
        broker_id=node,
        cluster_id=cluster_id,
        incarnation_id=directory.to_bytes(16, "big"),
        listeners=(BrokerRegistrationRequestListener(name="PLAINTEXT", host="h", port=1),),
        features=tuple(
            BrokerRegistrationRequestFeature(name=name, min_supported_version=0, max_supported_version=level)
            for name, level in levels.items()
        ),
        log_dirs=(directory.to_bytes(16, "big"),),
    )


def test_a_broker_that_is_unfenced_again_is_not_caught_up_before_it_knows_that_it_was_fenced(
    cluster: LabCluster,
) -> None:
    epoch = ask(cluster, registration(cluster, node=6, directory=5000)).broker_epoch

    def beats(offset: int) -> Any:
        answer = ask(cluster, BrokerHeartbeatRequest(broker_id=6, broker_epoch=epoch, current_metadata_offset=offset))
        return answer.is_caught_up, answer.is_fenced

    assert beats(epoch) == (True, False)
    assert cluster.run(20_000, lambda: registered(cluster, 6).fenced)
    last = cluster.labs[cluster.controller].node.broker.metadata.applied - 1

    assert [beats(last - 1), beats(last - 1), beats(last)] == [(False, False), (False, False), (True, False)]
    assert cluster.labs[cluster.controller].noted("broker may not have read that it was fenced")


def test_its_id_is_taken_while_it_lives_and_free_again_afterwards(cluster: LabCluster) -> None:
    first = ask(cluster, registration(cluster, directory=1000)).broker_epoch
    rival = registration(cluster, directory=2000)
    assert ask(cluster, rival).error_code == ErrorCode.DUPLICATE_BROKER_REGISTRATION
    cluster.run(10_000)
    assert ask(cluster, rival).broker_epoch > first


def test_a_delayed_registration_does_not_replace_a_later_process(cluster: LabCluster) -> None:
    first, second, third = (registration(cluster, node=7, directory=4000) for _ in range(3))
    second.incarnation_id, third.incarnation_id = b"2" * 16, b"3" * 16
    delayed = cluster.client(cluster.controller, among_nodes=True)
    epoch = ask(cluster, second).broker_epoch

    assert delayed.request(first).error_code == ErrorCode.DUPLICATE_BROKER_REGISTRATION
    assert registered(cluster, 7).epoch == epoch
    assert ask(cluster, third).broker_epoch > epoch


def test_a_controller_that_is_no_voter_can_be_unregistered_through_any_broker(cluster: LabCluster) -> None:
    levels = cluster.labs[1].node.broker.metadata.image.features
    features = tuple(
        ControllerRegistrationRequestFeature(name=name, max_supported_version=level) for name, level in levels.items()
    )
    assert ask(cluster, ControllerRegistrationRequest(controller_id=7, features=features)).error_code == 0
    other = 3 - cluster.controller
    codes = [cluster.request(other, UnregisterControllerRequest(controller_id=node)).error_code for node in (1, 7, 7)]
    assert codes == [ErrorCode.INVALID_REQUEST, 0, ErrorCode.CONTROLLER_ID_NOT_REGISTERED]
    assert not cluster.labs[other].node.broker.metadata.image.controllers


def test_a_shutdown_waits_for_a_broker_whose_unfencing_is_not_committed() -> None:
    cluster = LabCluster(2)
    assert cluster.run(10_000, lambda: cluster.ready)
    epoch = ask(cluster, registration(cluster)).broker_epoch
    metadata = cluster.labs[cluster.controller].node.broker.metadata
    metadata.controller_tasks.begin_shutdown(1, 0, metadata.applied)
    assert cluster.run(1_000, lambda: metadata.controller_tasks.new_leaders_known(1, 0))

    beat = BrokerHeartbeatRequest(broker_id=NEW, broker_epoch=epoch, current_metadata_offset=epoch)
    cluster.client(cluster.controller, among_nodes=True).send(beat)

    assert registered(cluster, NEW).fenced
    assert not metadata.controller_tasks.new_leaders_known(1, 0)
