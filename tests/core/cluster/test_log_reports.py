"""Brokers report the ends of their logs, so that a power cut of the last leader costs fewer records."""

from copy import deepcopy

import pytest

from odradek.core.base.notes import UNCLEAN_ELECTION
from odradek.core.controller.state.image import NO_LEADER
from odradek.core.controller.state.log_ends import REPORTED_LOGS_MAX
from odradek.core.wire.topics import (
    CreatableReplicaAssignment,
    CreatableTopic,
    CreatableTopicConfig,
    CreateTopicsRequest,
)
from tests.core.trash.test_losses import kill, partition, start
from tests.support.exchanges import batch, production
from tests.support.lab_cluster import LabCluster


def after_the_power_cut(kept, partitions=1):
    """Broker 3 copies two of three records.  The power cut leaves the leader, broker 2, with `kept` of them."""
    cluster = LabCluster(3, {1: "controller", 2: "broker", 3: "broker"})
    assert cluster.run(20_000, lambda: cluster.ready)
    replicas = tuple(
        CreatableReplicaAssignment(partition_index=index, broker_ids=(2, 3)) for index in range(partitions)
    )
    configs = (CreatableTopicConfig(name="durability", value="replicated"),)
    topic = CreatableTopic(name="t", num_partitions=-1, replication_factor=-1, assignments=replicas, configs=configs)
    cluster.request(2, CreateTopicsRequest(topics=(topic,), timeout_ms=5_000))
    disks = [deepcopy(cluster.files[2])]
    for offset in range(3):
        if offset == 2:
            kill(cluster, 3)
        cluster.request(2, production("t", batch(b"record")), 9)
        disks.append(deepcopy(cluster.files[2]))
    kill(cluster, 2)
    cluster.files[2] = disks[kept]
    return cluster


@pytest.mark.parametrize(
    ("kept", "partitions", "leader", "end"),
    [
        (0, 1, 3, 2),
        (1, 1, 3, 2),
        (2, 1, 2, 2),
        (3, 1, 2, 3),
        (1, REPORTED_LOGS_MAX + 1, 3, 2),
    ],
)
def test_the_longer_log_leads_after_the_last_leader_has_lost_power(kept, partitions, leader, end):
    cluster = after_the_power_cut(kept, partitions)

    start(cluster, 3)
    start(cluster, 2)

    assert (partition(cluster).leader, sorted(partition(cluster).isr)) == (leader, [2, 3])
    for node in (2, 3):
        assert sum(replica.log.end for replica in cluster.labs[node].node.broker.replicas.by_log.values()) == end
    elections = [note.fields for note in cluster.labs[1].notes if note.text == UNCLEAN_ELECTION]
    assert (elections[0]["leader"], elections[0]["waited_for"]) == (leader, [2])
    states = cluster.labs[1].node.broker.metadata.image.topics["t"].partitions
    assert all(state.leader != NO_LEADER for state in states)


def with_a_starting_broker():
    """Broker 3 has the longer log. It has registered, and was killed before it was ready. Broker 2 is ready."""
    cluster = after_the_power_cut(kept=1)
    image = cluster.labs[1].node.broker.metadata.image
    cluster.up(3)
    assert cluster.run(5_000, lambda: 3 in image.last_served_epochs)
    cluster.kill(3)
    cluster.up(2)
    assert cluster.run(5_000, lambda: cluster.ready)
    assert partition(cluster).leader == NO_LEADER
    return cluster


def test_the_election_waits_for_the_longer_log_of_a_broker_that_is_starting():
    cluster = with_a_starting_broker()

    start(cluster, 3)

    assert partition(cluster).leader == 3


@pytest.mark.parametrize("controller_restarts", [False, True])
def test_the_wait_for_a_starting_broker_ends_within_the_session_timeout(controller_restarts):
    cluster = with_a_starting_broker()
    if controller_restarts:
        cluster.kill(1)
        cluster.up(1)

    cluster.run(cluster.labs[1].node.broker.config.broker_session_timeout_ms)

    assert partition(cluster).leader == 2
