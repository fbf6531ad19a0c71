"""A broker that is refused as a second process stops leading, unless it still follows the quorum."""

import pytest

from odradek.core.cluster.introduction import AdmissionResult, Introduction
from odradek.core.cluster.links import LinkKey
from odradek.core.controller.state.era import EraRecord
from odradek.core.errors import ErrorCode
from odradek.core.metrics.readiness import why_not_ready
from odradek.core.wire.structs import encode_struct
from odradek.core.wire.versions import ApiVersionsResponse
from tests.core.controller.test_topic_policy import new_topic
from tests.core.metadata.test_joined_nodes import act, node_of
from tests.support.exchanges import batch, produced, production
from tests.support.lab_cluster import with_dedicated_controller

CONTROLLER, BROKER = 1, 2
LONG_SESSION = {"broker.session.timeout.ms": "60000"}
"""The controller does not fence the broker while it is cut off, so its partitions keep their leader epochs."""


@pytest.fixture
def cluster():
    cluster = with_dedicated_controller(1, LONG_SESSION, LONG_SESSION)
    for name in ("t", "__consumer_offsets"):
        assert cluster.request(BROKER, new_topic(name, 1)).topics[0].error_code == 0
    cluster.run(1_000)
    return cluster


def refuse(cluster, by=CONTROLLER):
    admission = node_of(cluster, BROKER).broker.metadata.admission
    verdict = int(AdmissionResult.SECOND_PROCESS)
    refusal = encode_struct(Introduction(cluster_id="town", node_id=by, era=EraRecord(), verdict=verdict), 0)
    response = ApiVersionsResponse(introduction=refusal)
    act(cluster, BROKER, lambda now, out: admission.accepts(LinkKey("quorum", "127.0.0.1", 1), response, now, out))


def lose_quorum(cluster):
    cluster.cut = {(BROKER, CONTROLLER), (CONTROLLER, BROKER)}
    assert cluster.run(10_000, lambda: not node_of(cluster, BROKER).broker.metadata.has_quorum_leader)


def roles(cluster):
    """Return whether the broker acknowledges a record, coordinates groups, and is ready."""
    node = node_of(cluster, BROKER)
    code = produced(cluster.request(BROKER, production("t", batch(b"record"), acks=1), 9)).error_code
    assert code in (ErrorCode.NONE, ErrorCode.NOT_LEADER_OR_FOLLOWER)
    return {not code, bool(node.broker.coordinators["__consumer_offsets"].hosts), not why_not_ready(node)}


def test_a_replaced_broker_ends_its_roles_at_once_and_keeps_running(cluster):
    lose_quorum(cluster)

    refuse(cluster)

    assert roles(cluster) == {False}
    cluster.run(120_000)
    assert roles(cluster) == {False}
    assert cluster.labs[BROKER].halted is None


def test_a_broker_that_follows_the_quorum_keeps_its_roles_also_in_a_later_outage(cluster):
    refuse(cluster)
    assert roles(cluster) == {True}

    cluster.run(10_000)
    lose_quorum(cluster)
    cluster.run(20_000)

    assert roles(cluster) == {True}


def test_the_refusal_by_its_own_clone_proves_nothing(cluster):
    lose_quorum(cluster)

    refuse(cluster, by=BROKER)
    cluster.run(10_000)

    assert roles(cluster) == {True}


def test_a_broker_that_is_admitted_again_before_it_was_fenced_resumes_its_roles(cluster):
    before = node_of(cluster, CONTROLLER).broker.metadata.image.topics["t"].partitions[:]
    lose_quorum(cluster)
    refuse(cluster)

    cluster.cut = set()
    cluster.disconnect(BROKER)
    cluster.run(20_000)

    assert roles(cluster) == {True}
    assert node_of(cluster, CONTROLLER).broker.metadata.image.topics["t"].partitions == before
