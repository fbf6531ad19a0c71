"""No request or response stops a node that has joined its cluster. `tests/fuzz/test_peers.py` draws further ones."""

import pytest

from odradek.core.cluster.introduction import AdmissionResult, Introduction
from odradek.core.cluster.links import LinkKey
from odradek.core.controller.state.era import EraRecord
from odradek.core.errors import ErrorCode
from odradek.core.raft import messages
from odradek.core.raft.voters import ReplicaKey
from odradek.core.raft.voting import EPOCH_LEAP_MAX, LAST_EPOCH
from odradek.core.wire.brokers import BrokerHeartbeatResponse, UnregisterBrokerRequest
from odradek.core.wire.fetch import FetchRequest, ReplicaState
from odradek.core.wire.structs import encode_struct
from odradek.core.wire.versions import ApiVersionsResponse
from tests.support import exchanges as x
from tests.support.copies import CopyingCluster
from tests.support.lab_cluster import LabCluster

BROKER = 4


def with_a_broker():
    return CopyingCluster(count=4, roles={BROKER: "broker"})


def node_of(cluster, node):
    return cluster.labs[node].node


def act(cluster, node, action):
    """Call `action(now, out)` within a step of a node."""
    timer = type("Timer", (), {"expire": staticmethod(action)})()
    node_of(cluster, node).broker.timers.set(timer, cluster.mono)
    cluster.run(1)


def test_a_running_broker_whose_new_registration_is_refused_keeps_trying_and_a_starting_one_stops():
    cluster = with_a_broker()
    registration = node_of(cluster, BROKER).life._broker_registration
    own_directories = registration.request.log_dirs
    registration.request.log_dirs = (cluster.directory_id(1),)
    cluster.cut = {(BROKER, node) for node in (1, 2, 3)}
    assert cluster.run(20_000, lambda: BROKER not in cluster.image(1).live_brokers())
    assert cluster.request(1, UnregisterBrokerRequest(broker_id=BROKER)).error_code == 0
    cluster.cut = set()

    cluster.run(20_000)
    assert cluster.labs[BROKER].halted is None
    assert (BROKER, "registration-refused") in cluster.observed(BROKER)

    registration.request.log_dirs = own_directories
    assert cluster.run(20_000, lambda: BROKER in cluster.image(1).live_brokers() and not cluster.observed(BROKER))

    cluster.kill(BROKER)
    cluster.identity = lambda node: CopyingCluster.identity(cluster, 1)
    starting = cluster.up(BROKER)
    assert cluster.run(20_000, lambda: starting.halted)
    assert "INVALID_REGISTRATION" in starting.halted


def test_a_controller_whose_registration_has_gone_is_not_taken_for_a_starting_one():
    cluster = LabCluster(4, dict.fromkeys((1, 2, 3), "controller") | {BROKER: "broker"})
    assert cluster.run(20_000, lambda: cluster.ready)
    cluster.run(3_000)
    standby = next(node for node in (1, 2, 3) if node != cluster.controller)
    metadata = node_of(cluster, standby).broker.metadata
    del metadata.image.controllers[standby]
    refusal = Introduction(cluster_id="town", node_id=BROKER, era=EraRecord(), verdict=int(AdmissionResult.CLONE))

    link = LinkKey("quorum", "127.0.0.1", 1)
    response = ApiVersionsResponse(introduction=encode_struct(refusal, 0))

    act(cluster, standby, lambda now, out: metadata.admission.accepts(link, response, now, out))

    assert cluster.labs[standby].halted is None
    assert (standby, "second-process") in node_of(cluster, standby).broker.observations.current


def test_an_error_code_of_a_later_release_is_retried():
    cluster = with_a_broker()
    registration = node_of(cluster, BROKER).life._broker_registration
    response = BrokerHeartbeatResponse(error_code=max(ErrorCode) + 1)

    act(cluster, BROKER, lambda now, out: registration.on_response(response, now, out))

    cluster.run(20_000)
    assert BROKER in cluster.image(1).live_brokers()


@pytest.mark.parametrize(("epoch", "is_taken"), [(EPOCH_LEAP_MAX, True), (LAST_EPOCH, False)])
def test_the_epoch_of_a_request_leaves_room_for_further_elections(epoch, is_taken):
    cluster = CopyingCluster()
    request = messages.vote_request("town", ReplicaKey(2), ReplicaKey(1), epoch, (0, 0), False)

    cluster.request(1, request, among_nodes=True)

    cluster.run(15_000)
    assert (node_of(cluster, 1).broker.metadata.raft.epoch > epoch) == is_taken
    cluster.kill(cluster.controller)
    assert cluster.run(15_000, lambda: cluster.controller)


def test_voters_that_have_learned_the_last_epoch_keep_running():
    cluster = CopyingCluster()
    raft = node_of(cluster, 1).broker.metadata.raft

    act(cluster, 1, lambda now, out: raft.become_unattached(LAST_EPOCH, now, out))

    cluster.run(15_000)
    assert [lab.halted for lab in cluster.labs.values()] == [None] * 3


def test_a_fetch_cannot_continue_the_session_of_another_follower():
    cluster = with_a_broker()
    cluster.write()
    leader = cluster.partition(1).leader
    session = next(iter(node_of(cluster, leader).broker.replica_sessions._by_use.values()))
    stranger = next(node for node in cluster.labs if node not in cluster.partition(1).replicas)
    state = ReplicaState(replica_id=stranger, replica_epoch=cluster.image(1).brokers[stranger].epoch)
    request = FetchRequest(replica_state=state, session_id=session.id, session_epoch=session.epoch, max_wait_ms=500)

    assert cluster.request(leader, request, 17).error_code == ErrorCode.FETCH_SESSION_ID_NOT_FOUND

    cluster.write()


def test_a_broker_keeps_the_metadata_that_the_quorum_has_lost_and_is_fenced_until_its_restart():
    cluster = with_a_broker()
    earlier_disks = {node: {name: data[:] for name, data in cluster.files[node].items()} for node in (1, 2, 3)}
    cluster.request(1, x.creation("lost"))
    cluster.run(1_000)
    cluster.cut = {(BROKER, node) for node in (1, 2, 3)}
    for node in (1, 2, 3):
        cluster.kill(node)
    for node in (1, 2, 3):
        cluster.files[node] = earlier_disks[node]
        cluster.up(node)
    assert cluster.run(30_000, lambda: cluster.ready)
    cluster.cut = set()

    cluster.run(30_000)
    assert cluster.labs[BROKER].halted is None
    assert (BROKER, "conflicting-metadata") in cluster.observed(BROKER)
    assert "lost" in cluster.image(BROKER).topics
    assert BROKER not in cluster.image(1).live_brokers()

    cluster.kill(BROKER)
    cluster.up(BROKER)
    assert cluster.run(30_000, lambda: cluster.ready)
    assert "lost" not in cluster.image(BROKER).topics
