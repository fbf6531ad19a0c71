"""This module has the faults of a long run.  None of them ends node 1, because a restart would hide its leaks.

Invariant: when a fault returns, every node runs and can reach every other.
"""

import time
from collections.abc import Callable
from random import Random

from odradek.io.client import Client, TopicPartition
from tests.soak import cluster_faults, faults
from tests.soak.long.deployment import PARTITIONS, TOPICS
from tests.soak.network import WiredCluster

REPLICA_AWAY_S = 5


def kill(cluster: WiredCluster, randomness: Random) -> None:
    faults.kill(randomness.choice(cluster.nodes[1:]), randomness)


def restart(cluster: WiredCluster, randomness: Random) -> None:
    faults.restart(randomness.choice(cluster.nodes[1:]), randomness)


def pause(cluster: WiredCluster, randomness: Random) -> None:
    faults.pause(randomness.choice(cluster.nodes), randomness)


def reassign(cluster: WiredCluster, randomness: Random) -> None:
    """Take one replica from a partition of each topic, and add it again, so that it is copied anew."""
    partitions = [TopicPartition(topic, randomness.randrange(PARTITIONS)) for topic in TOPICS]
    replicas = randomness.sample(cluster.network.nodes, len(cluster.nodes))
    with Client(cluster.bootstrap_servers, patience_s=120) as admin:
        admin.reassign(dict.fromkeys(partitions, replicas[:-1])).checked()
        time.sleep(REPLICA_AWAY_S)
        admin.reassign(dict.fromkeys(partitions, replicas)).checked()


FAULTS: tuple[Callable[[WiredCluster, Random], object], ...] = (
    kill,
    cluster_faults.cut,
    reassign,
    pause,
    restart,
    cluster_faults.one_way,
    cluster_faults.slow,
)
"""The faults are injected in this order, again and again."""
