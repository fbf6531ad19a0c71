"""Odradek deposes no node that Apache Kafka keeps, on days with a fault that should harm no other machine.

The same code takes a cluster of each product through each day. A day asserts that its fault has struck. Every write
during it must be acknowledged, and is read afterwards. The products elect different nodes, so the deposed nodes are
compared by the roles that they had when the day began.
"""

import signal
import time
from collections import Counter
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

import pytest

from odradek.io.client import Client, ClientError
from tests.jvm.days.cluster import BROKERS, MAX_CONNECTIONS, PAUSE_S, Cluster
from tests.jvm.days.crowd import Crowd
from tests.jvm.days.nodes import KafkaNode, Node, OdradekNode
from tests.support.waiting import wait_until

DEDICATED_VOTERS = (7, 8, 9)
HANGS = 3
"""How often a controller hangs. Whether a broker looks for the successor at the hung voter is a matter of chance."""
HANG_S = 7
PROXY_RESTART_S = 2.5
LASTING_FAULT_S = 45
"""A node that gives way for a fault does so within this time (`docs/reference/limits.md`)."""
AFTERMATH_S = 10
"""This is longer than a broker's session."""

CONTROLLER = "the active controller"
CONTROLLERS_BROKER = "the broker in the active controller's process"
OTHER_BROKER = "another broker"

Day = Callable[[Cluster], None]


def proxy_restart(cluster: Cluster) -> None:
    """The proxies between the brokers and the controllers restart."""
    active = cluster.controller().node
    with ExitStack() as stack:
        for proxy in cluster.proxies.values():
            stack.enter_context(proxy.down_for(BROKERS))
        time.sleep(PROXY_RESTART_S)
    assert cluster.proxies[active].disconnected_nodes == set(BROKERS)


def hung_controller(cluster: Cluster) -> None:
    """The active controller hangs, and is replaced meanwhile."""
    for _ in range(HANGS):
        hung = cluster.controller()
        cluster.nodes[hung.node].process.send_signal(signal.SIGSTOP)
        cluster.write(HANG_S)
        assert cluster.controller(hung.node).epoch > hung.epoch
        cluster.nodes[hung.node].process.send_signal(signal.SIGCONT)
        cluster.write(HANG_S)


def failed_resolver(cluster: Cluster) -> None:
    """The machine of the active controller resolves no names, but keeps its connections."""
    node = cluster.nodes[cluster.controller().node]
    with Client(cluster.servers) as client:
        assert not node.has_failed_look_up(client)
        with node.without_resolver():
            wait_until(lambda: node.has_failed_look_up(client), "a failed look-up", PAUSE_S, ignoring=ClientError)
            cluster.write(LASTING_FAULT_S)


def full_connections(cluster: Cluster) -> None:
    """Idle clients fill `max.connections` of one broker, and later of all. Then the active controller is killed."""
    active = cluster.controller().node
    first, second = (broker for broker in BROKERS if broker != active)
    with ExitStack() as stack:

        def fill(broker: int) -> None:
            crowd = stack.enter_context(Crowd(cluster.ports["CLIENTS"][broker], MAX_CONNECTIONS))
            wait_until(lambda: crowd.was_refused, f"the limit of broker {broker}", PAUSE_S, ignoring=ClientError)

        fill(first)
        cluster.write(LASTING_FAULT_S)
        fill(second)
        fill(active)
        cluster.nodes[active].kill()
        cluster.write(AFTERMATH_S)


VICTIMS = {hung_controller: [CONTROLLER], full_connections: [CONTROLLER, CONTROLLERS_BROKER]}
"""The roles that each product must depose on a day."""


def deposed_on(day: Day, cluster: Cluster) -> Counter[str]:
    """Take the cluster through a day, and count the nodes that have lost a leadership, by their roles."""
    leaders_before = cluster.leaders()
    controller = cluster.controller()

    day(cluster)
    cluster.write(AFTERMATH_S)

    leaders_after = cluster.leaders()
    brokers = {leader.node for partition, leader in leaders_before.items() if leaders_after[partition] != leader}
    roles = Counter(CONTROLLERS_BROKER if broker == controller.node else OTHER_BROKER for broker in brokers)
    if cluster.controller() != controller:
        roles[CONTROLLER] = 1
    cluster.assert_nothing_is_lost()
    assert roles >= Counter(VICTIMS.get(day, []))
    return roles


def deposed_by(product: type[Node], voters: tuple[int, ...], days: list[Day], home: Path) -> dict[str, Counter[str]]:
    with ExitStack() as stack:
        cluster = Cluster(stack, product, voters, home)
        cluster.write(AFTERMATH_S)
        deposed = {day.__name__: deposed_on(day, cluster) for day in days}
    print(f"{home.name} has deposed: {deposed}")
    return deposed


@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    ("voters", "days"),
    [(DEDICATED_VOTERS, [proxy_restart, hung_controller]), (BROKERS, [failed_resolver, full_connections])],
    ids=["dedicated", "combined"],
)
def test_odradek_deposes_no_node_that_kafka_keeps(tmp_path: Path, voters: tuple[int, ...], days: list[Day]) -> None:
    by_kafka = deposed_by(KafkaNode, voters, days, tmp_path / "kafka")
    for day, roles in by_kafka.items():
        assert roles[CONTROLLERS_BROKER] + roles[OTHER_BROKER] < len(BROKERS), f"{day} leaves nothing to compare"

    by_odradek = deposed_by(OdradekNode, voters, days, tmp_path / "odradek")

    assert {day: excess for day in by_kafka if (excess := by_odradek[day] - by_kafka[day])} == {}
