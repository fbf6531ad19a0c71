"""A cluster whose partitions are many times the bounds of a step carries them, and changes them in portions."""

import pytest

from odradek.core.base.notes import BROKER_FENCED, HAND_OVER_FORCED
from odradek.core.controller.state.records import PartitionChangeRecord
from odradek.core.limits import Limits
from odradek.core.metadata.metadata_log import MetadataLog
from odradek.core.wire.brokers import BrokerHeartbeatRequest
from odradek.core.wire.placement import ElectLeadersRequest
from tests.support.bad_machines import BadMachines
from tests.support.exchanges import batch, creation, produced, production

PORTION = 2
LIMITS = Limits(
    partitions_per_step=PORTION, elections_per_balance=PORTION, fetch_partitions_max=2, fetch_session_partitions=2
)


@pytest.fixture
def cluster(monkeypatch):
    """Three nodes with the topics "wide" and "single", of three replicas and of one. No decision exceeds a portion."""
    propose = MetadataLog.propose

    def bounded(metadata, records, *more):
        assert sum(isinstance(record, PartitionChangeRecord) for record in records) <= PORTION
        propose(metadata, records, *more)

    monkeypatch.setattr(MetadataLog, "propose", bounded)
    cluster = BadMachines(limits=LIMITS, durability="replicated")
    for name, replicas in (("wide", 3), ("single", 1)):
        request = creation(name, 15)
        request.topics[0].replication_factor = replicas
        assert not cluster.request(1, request).topics[0].error_code
    write_all(cluster, acks=1)
    cluster.run(1000)
    return cluster


def write_all(cluster, acks=-1):
    """Write a record to each partition of "wide", and return the set of their offsets."""
    requests = [
        (state.leader, production("wide", batch(b"v"), index, acks))
        for index, state in enumerate(cluster.image.topics["wide"].partitions)
    ]
    return {produced(cluster.request(leader, request, 12)).base_offset for leader, request in requests}


def is_whole(cluster):
    return cluster.ready and all(len(state.isr) == len(state.replicas) for _, _, state in cluster.image.partitions())


def other_node(cluster):
    return next(node for node in cluster.labs if node != cluster.controller)


@pytest.mark.parametrize("is_controller", [False, True])
@pytest.mark.parametrize("end", ["kill", "stop"])
def test_a_broker_leaves_and_returns_in_portions(cluster, end, is_controller):
    node = cluster.controller if is_controller else other_node(cluster)
    if end == "stop":
        cluster.stop(node)
        assert cluster.run(1000, lambda: cluster.labs[node].node.life.halted)
        assert not cluster.labs[node].noted(HAND_OVER_FORCED)
    cluster.kill(node)
    assert cluster.run(5000, lambda: cluster.controller and cluster.image.brokers[node].fenced)
    assert write_all(cluster) == {1}

    cluster.up(node)
    assert cluster.run(5000, lambda: is_whole(cluster))
    cluster.request(node, ElectLeadersRequest(topic_partitions=None), ms=500)
    assert all(state.leader == state.replicas[0] for _, _, state in cluster.image.partitions())


def test_leaders_do_not_request_a_dead_follower_back_during_its_withdrawal(cluster):
    cluster.kill(other_node(cluster))
    cluster.run(3000)

    assert not any(lab.noted("isr change requested") for lab in cluster.labs.values())


@pytest.mark.parametrize("loses_disk", [False, True])
def test_a_broker_registers_again_before_it_was_fenced(cluster, loses_disk):
    node = other_node(cluster)
    cluster.kill(node)
    if loses_disk:
        cluster.files[node] = {}
    cluster.up(node)

    assert cluster.run(8000, lambda: is_whole(cluster))
    assert write_all(cluster) == {1}


def test_the_whole_cluster_returns_after_a_power_cut(cluster):
    for node in (1, 2, 3):
        cluster.kill(node)
    for node in (1, 2, 3):
        cluster.up(node)

    assert cluster.run(15_000, lambda: is_whole(cluster))
    assert write_all(cluster) == {1}


def test_another_controller_completes_a_withdrawal(cluster):
    node, controller = other_node(cluster), cluster.controller
    cluster.stop(node)
    assert cluster.run(1000, lambda: any(len(state.isr) == 2 for _, _, state in cluster.image.partitions()))
    cluster.kill(controller)
    cluster.up(controller)

    assert cluster.run(20_000, lambda: cluster.labs[node].node.life.halted)
    cluster.kill(node)
    cluster.up(node)
    assert cluster.run(20_000, lambda: is_whole(cluster))
    assert write_all(cluster) == {1}


def test_a_broker_whose_heartbeat_arrives_during_its_withdrawal_is_not_fenced(cluster):
    node, controller = other_node(cluster), cluster.controller
    cluster.cut = {(node, controller)}
    assert cluster.run(10_000, lambda: not is_whole(cluster))
    epoch = cluster.image.brokers[node].epoch
    cluster.request(
        controller,
        BrokerHeartbeatRequest(broker_id=node, broker_epoch=epoch, current_metadata_offset=epoch),
        among_nodes=True,
    )
    cluster.heal()

    assert cluster.run(20_000, lambda: is_whole(cluster))
    assert not cluster.labs[controller].noted(BROKER_FENCED)
