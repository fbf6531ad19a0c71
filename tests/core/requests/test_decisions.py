"""When the result of a decision is answered."""

import pytest

from odradek.core import effects as ef
from odradek.core.errors import ErrorCode
from odradek.core.metadata.metadata_log import METADATA_LOG
from odradek.core.requests.decisions import SPREAD_MS
from odradek.core.wire.brokers import UnregisterBrokerRequest
from odradek.core.wire.placement import ElectLeadersRequest
from odradek.core.wire.producers import AllocateProducerIdsRequest
from tests.support.exchanges import TOPIC, altering, booted, create, creation
from tests.support.lab_cluster import LabCluster


def test_a_success_is_answered_when_it_is_committed_and_not_before() -> None:
    lab, client = booted()
    lab.hold = lambda effect: isinstance(effect, ef.Sync)
    client.send(creation("t"))
    assert client.responses_waiting() == 0
    lab.hold = lambda effect: False
    lab.release()
    assert client.take().topics[0].error_code == 0


def test_what_changes_nothing_waits_for_what_was_decided_before() -> None:
    lab, client = booted()
    create(client, "t")
    other = lab.connect()
    lab.hold = lambda effect: isinstance(effect, ef.Sync)
    client.send(creation("u"))
    other.send(ElectLeadersRequest(election_type=0, topic_partitions=None))
    assert other.responses_waiting() == 0
    lab.hold = lambda effect: False
    lab.release()
    assert other.take().error_code == 0


def test_a_refusal_says_why() -> None:
    _, client = booted()
    answer = client.request(UnregisterBrokerRequest(broker_id=7))
    assert answer.error_code == ErrorCode.BROKER_ID_NOT_REGISTERED
    assert "7" in answer.error_message


@pytest.fixture(scope="module")
def cluster() -> LabCluster:
    cluster = LabCluster(3)
    assert cluster.run(10_000, lambda: cluster.ready)
    return cluster


def test_a_node_that_is_not_the_controller_answers_not_controller_to_other_nodes(cluster: LabCluster) -> None:
    other = next(node for node in cluster.labs if node != cluster.controller)
    answer = cluster.request(other, UnregisterBrokerRequest(broker_id=7), among_nodes=True)
    assert answer.error_code == ErrorCode.NOT_CONTROLLER
    assert cluster.request(other, creation("t"), among_nodes=True).topics[0].error_code == ErrorCode.NOT_CONTROLLER


def test_a_decision_that_found_no_room_is_answered_with_that() -> None:
    cluster = LabCluster(1)
    assert cluster.run(10_000, lambda: cluster.ready)
    lab = cluster.labs[1]
    body = AllocateProducerIdsRequest(broker_id=1, broker_epoch=lab.node.broker.epoch)
    lab.fail = lambda effect: "ENOSPC" if isinstance(effect, ef.Append) and METADATA_LOG in effect.file else None
    assert cluster.request(1, body, among_nodes=True).error_code == ErrorCode.KAFKA_STORAGE_ERROR
    lab.fail = lambda effect: None
    assert cluster.request(1, body, among_nodes=True).error_code == 0


def test_a_refusal_need_not_be_known_everywhere() -> None:
    cluster = LabCluster(3)
    assert cluster.run(10_000, lambda: cluster.ready)
    cluster.request(cluster.controller, creation("t"))
    deaf = next(node for node in cluster.labs if node != cluster.controller)
    cluster.cut.add((deaf, cluster.controller))
    assert (
        cluster.request(cluster.controller, creation("t"), ms=100).topics[0].error_code
        == ErrorCode.TOPIC_ALREADY_EXISTS
    )


def test_a_change_of_settings_waits_a_second_at_most_for_a_broker_that_does_not_know() -> None:
    cluster = LabCluster(3)
    assert cluster.run(10_000, lambda: cluster.ready)
    cluster.request(cluster.controller, creation("t"))
    deaf = next(node for node in cluster.labs if node != cluster.controller)
    client = cluster.client(cluster.controller)
    cluster.cut = {(deaf, cluster.controller), (cluster.controller, deaf)}
    client.send(altering(TOPIC, "t", retention_ms="7"))
    cluster.run(SPREAD_MS // 2)
    assert client.responses_waiting() == 0
    cluster.run(SPREAD_MS)
    assert client.take().responses[0].error_code == 0
