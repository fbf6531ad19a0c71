"""This module injects faults into a cluster while clients work: network faults, failures of several nodes, and rolling
restarts.

Invariant: when a fault returns, every node runs, and can reach every other.
"""

import subprocess
import sys
import time
from collections.abc import Callable
from random import Random

from odradek.core.controller.state import level
from odradek.io.testing import BrokerFailed
from tests.soak.faults import MOODS, started
from tests.soak.moves import move
from tests.soak.network import WiredCluster
from tests.soak.power import PoweredBroker
from tests.support.releases import PRESENT

DISTURBED_S = (0.3, 2.0, 12.0)
"""How long a network fault lasts: hardly noticed, long enough for another quorum's leader, longer than a session."""

DELAYS_MS = (5, 50, 400)
IN_SYNC_S = 60.0
COMMAND_TIMEOUT_S = 60

Orders = list[tuple[int, int, str]]
"""From this node, to that one: what (see wires.py)."""


def kill_all(cluster: WiredCluster, chance: Random) -> None:
    """SIGKILL of every node, almost at once, and a start of all."""
    for node in chance.sample(cluster.nodes, len(cluster.nodes)):
        node.kill()
        time.sleep(chance.choice([0.0, 0.0, 0.3]))
    started(*cluster.nodes)


def power_all(cluster: WiredCluster, chance: Random) -> None:
    """All machines lose their power at once, as when a house does.  Only `sync` promises anything then."""
    for node in cluster.nodes:
        node.kill()
    for node in cluster.nodes:
        assert isinstance(node, PoweredBroker)
        node.cut(chance.choice(MOODS))
    started(*cluster.nodes)


def roll(cluster: WiredCluster, chance: Random) -> None:
    """A rolling restart, as operators do it: the next node stops when all replicas are in sync again."""
    for node in chance.sample(cluster.nodes, len(cluster.nodes)):
        wait_until_in_sync(cluster)
        node.stop()
        started(node)
    wait_until_in_sync(cluster)


def upgrade(cluster: WiredCluster, chance: Random) -> None:
    """A rolling upgrade, the way back, the upgrade again, and what ends it: the cluster uses what this release can do.
    One node of the earlier release forbids that."""
    earlier = cluster.nodes[0].command
    for release in (PRESENT,) if earlier == PRESENT else (PRESENT, earlier, PRESENT):
        for node in chance.sample(cluster.nodes, len(cluster.nodes)):
            wait_until_in_sync(cluster)
            if any(world_node.command != PRESENT for world_node in cluster.nodes):
                assert_level_refused(cluster)
            node.command = release
            node.stop()
            started(node)
    wait_until_in_sync(cluster)
    code, output = odradek("cluster", "upgrade", "-b", cluster.bootstrap_servers)
    if code != 0 or (earlier != PRESENT and level.FEATURE not in output):
        raise BrokerFailed(f"'odradek cluster upgrade' raised nothing, and ended with {code}: {output}")


def assert_level_refused(cluster: WiredCluster) -> None:
    """The newest level cannot be had yet, whichever node is asked.  Raises BrokerFailed."""
    newest = f"{level.FEATURE}={level.NEWEST}"
    code, output = odradek("cluster", "upgrade", newest, "-b", cluster.bootstrap_servers)
    if code != 1 or "INVALID_UPDATE_VERSION" not in output:
        raise BrokerFailed(f"{newest} was not refused while a node did not know it, but ended with {code}: {output}")


def odradek(*arguments: str) -> tuple[int, str]:
    """Run a command of this release: its exit code, and all that it said."""
    command = [sys.executable, "-P", "-m", "odradek.io.main", *arguments]
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=COMMAND_TIMEOUT_S)
    return done.returncode, done.stdout + done.stderr


def slow(cluster: WiredCluster, chance: Random) -> Orders:
    """Every message takes longer."""
    delay = chance.choice(DELAYS_MS)
    return disturb(cluster, chance, [(here, there, str(delay)) for here, there in cluster.network.pairs()])


def cut(cluster: WiredCluster, chance: Random) -> Orders:
    """A node loses one other, or all, and they lose it."""
    lost = a_few_around(cluster, chance)
    return disturb(cluster, chance, [(*pair, "cut") for fault in lost for pair in (fault, fault[::-1])])


def one_way(cluster: WiredCluster, chance: Random) -> Orders:
    """What a node says to one other, or to all, does not arrive; or what it is told does not."""
    step = chance.choice([1, -1])
    return disturb(cluster, chance, [(*fault[::step], "hold") for fault in a_few_around(cluster, chance)])


def a_few_around(cluster: WiredCluster, chance: Random) -> list[tuple[int, int]]:
    """Pairs of a drawn node with one other, or with every other."""
    node = chance.choice(cluster.network.nodes)
    pairs = [pair for pair in cluster.network.pairs() if pair[0] == node]
    return chance.choice([pairs, [chance.choice(pairs)]])


def disturb(cluster: WiredCluster, chance: Random, orders: Orders) -> Orders:
    """Have it so for a while.  Gives back what was done, for the history."""
    for order in orders:
        cluster.network.order(*order)
    time.sleep(chance.uniform(0.5, 1.0) * chance.choice(DISTURBED_S))
    cluster.network.heal()
    return orders


def wait_until_in_sync(cluster: WiredCluster) -> None:
    """Return when every replica of every partition is.  Raises BrokerFailed when that takes too long."""
    from confluent_kafka import KafkaException  # noqa: PLC0415 (only a run needs it)
    from confluent_kafka.admin import AdminClient  # noqa: PLC0415

    admin = AdminClient({"bootstrap.servers": cluster.bootstrap_servers, "log_level": 0, "error_cb": lambda _: None})
    by = time.monotonic() + IN_SYNC_S
    behind = ["nobody answered"]
    while behind:
        if time.monotonic() > by:
            raise BrokerFailed(f"not in sync after {IN_SYNC_S:.0f} s: {', '.join(behind)}")
        time.sleep(0.1)
        try:
            topics = admin.list_topics(timeout=5).topics.values()
        except KafkaException:
            continue
        behind = [
            f"{topic.topic}-{partition.id} {partition.isrs} of {partition.replicas}"
            for topic in topics
            for partition in topic.partitions.values()
            if len(partition.isrs) < len(partition.replicas)
        ]


CLUSTER_FAULTS: dict[str, Callable[[WiredCluster, Random], object]] = {
    "kill-all": kill_all,
    "power-all": power_all,
    "roll": roll,
    "upgrade": upgrade,
    "slow": slow,
    "cut": cut,
    "one-way": one_way,
    "reassign": move,
}
OF_NETWORK = ("slow", "cut", "one-way")
OF_REPLICAS = ("reassign",)

DEPOSING = ("pause", *OF_NETWORK)
"""Faults after which a leader may not know that it is none any more."""
