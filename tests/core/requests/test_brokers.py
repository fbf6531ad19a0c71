"""What brokers ask of the active controller, over the wire."""

from typing import Any

import pytest

from odradek.core.errors import ErrorCode
from odradek.core.quorum.image import RegisteredBroker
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
def town() -> LabCluster:
    town = LabCluster(2)
    assert town.run(10_000, lambda: town.ready)
    return town


def ask(town: LabCluster, body: Any) -> Any:
    return town.request(town.controller, body, among_nodes=True)


def registered(town: LabCluster, node: int) -> RegisteredBroker:
    return town.labs[town.controller].node.broker.metadata.image.brokers[NodeId(node)]


def registration(town: LabCluster, node: int = NEW, cluster: str = "town", directory: int = 1000) -> Any:
    levels = town.labs[1].node.broker.metadata.image.features
    return BrokerRegistrationRequest(
        broker_id=node,
        cluster_id=cluster,
        incarnation_id=directory.to_bytes(16, "big"),
        listeners=(BrokerRegistrationRequestListener(name="PLAINTEXT", host="h", port=1),),
        features=tuple(
            BrokerRegistrationRequestFeature(name=name, min_supported_version=0, max_supported_version=level)
            for name, level in levels.items()
        ),
        log_dirs=(directory.to_bytes(16, "big"),),
    )


def test_a_broker_that_is_unfenced_again_is_not_caught_up_before_it_knows_that_it_was_fenced(town: LabCluster) -> None:
    epoch = ask(town, registration(town, node=6, directory=5000)).broker_epoch

    def beats(offset: int) -> Any:
        answer = ask(town, BrokerHeartbeatRequest(broker_id=6, broker_epoch=epoch, current_metadata_offset=offset))
        return answer.is_caught_up, answer.is_fenced

    assert beats(epoch) == (True, False)
    assert town.run(20_000, lambda: registered(town, 6).fenced)
    last = town.labs[town.controller].node.broker.metadata.applied - 1

    assert [beats(last - 1), beats(last - 1), beats(last)] == [(False, False), (False, False), (True, False)]
    assert town.labs[town.controller].noted("broker may not have read that it was fenced")


def test_its_id_is_taken_while_it_lives_and_free_again_afterwards(town: LabCluster) -> None:
    first = ask(town, registration(town, directory=1000)).broker_epoch
    rival = registration(town, directory=2000)
    assert ask(town, rival).error_code == ErrorCode.DUPLICATE_BROKER_REGISTRATION
    town.run(10_000)
    assert ask(town, rival).broker_epoch > first


def test_a_delayed_registration_does_not_replace_a_later_process(town: LabCluster) -> None:
    first, second, third = (registration(town, node=7, directory=4000) for _ in range(3))
    second.incarnation_id, third.incarnation_id = b"2" * 16, b"3" * 16
    delayed = town.client(town.controller, among_nodes=True)
    epoch = ask(town, second).broker_epoch

    assert delayed.request(first).error_code == ErrorCode.DUPLICATE_BROKER_REGISTRATION
    assert registered(town, 7).epoch == epoch
    assert ask(town, third).broker_epoch > epoch


def test_a_controller_that_is_no_voter_can_be_unregistered_through_any_broker(town: LabCluster) -> None:
    levels = town.labs[1].node.broker.metadata.image.features
    features = tuple(
        ControllerRegistrationRequestFeature(name=name, max_supported_version=level) for name, level in levels.items()
    )
    assert ask(town, ControllerRegistrationRequest(controller_id=7, features=features)).error_code == 0
    other = 3 - town.controller
    codes = [town.request(other, UnregisterControllerRequest(controller_id=node)).error_code for node in (1, 7, 7)]
    assert codes == [ErrorCode.INVALID_REQUEST, 0, ErrorCode.CONTROLLER_ID_NOT_REGISTERED]
    assert not town.labs[other].node.broker.metadata.image.controllers


def test_a_shutdown_waits_for_a_broker_whose_unfencing_is_not_committed() -> None:
    town = LabCluster(2)
    assert town.run(10_000, lambda: town.ready)
    epoch = ask(town, registration(town)).broker_epoch
    metadata = town.labs[town.controller].node.broker.metadata
    metadata.controller_tasks.begin_shutdown(1, 0, metadata.applied)
    assert town.run(1_000, lambda: metadata.controller_tasks.handover_known(1, 0))

    beat = BrokerHeartbeatRequest(broker_id=NEW, broker_epoch=epoch, current_metadata_offset=epoch)
    town.client(town.controller, among_nodes=True).send(beat)

    assert registered(town, NEW).fenced
    assert not metadata.controller_tasks.handover_known(1, 0)
