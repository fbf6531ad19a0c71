"""Only evidence of death shortens the session of a broker."""

import pytest

from odradek.core import events as ev
from odradek.core.base.notes import BROKER_FENCED
from odradek.core.metadata.process_probe import PAUSE_MS
from tests.support.bad_machines import BadMachines
from tests.support.lab_cluster import BROKERS

SESSION_MS = 9000
HEARTBEAT_MS = 2000


class Cluster(BadMachines):
    """The nodes 1 and 2 are brokers, and the others dedicated controllers."""

    def __init__(self, controllers=1, **more):
        self.refuses = lambda port: False
        self.hung = {}
        roles = {1: "broker", 2: "broker"} | dict.fromkeys(range(3, 3 + controllers), "controller")
        super().__init__(len(roles), roles=roles, **more)

    def _connect(self, node, lab, dial):
        if self.refuses(dial.port):
            lab.feed(ev.Closed(dial.conn, was_refused=True))
        elif dial.port % 10 not in self.hung:
            super()._connect(node, lab, dial)

    def hang(self, node):
        self.hung[node] = self.labs.pop(node)

    def isolate(self, node):
        """Close all connections of a node, and let its new ones fail without a refusal."""
        self.is_blocked = lambda source, target, port: node in (source, target)
        self.disconnect(node)

    def fenced(self):
        return [note.fields["broker"] for lab in self.labs.values() for note in lab.notes if note.text == BROKER_FENCED]


TWO_LISTENERS = {
    node: {
        "listeners": f"OUTSIDE://127.0.0.1:{9290 + node},INSIDE://127.0.0.1:{BROKERS + node}",
        "listener.security.protocol.map": "OUTSIDE:PLAINTEXT,INSIDE:PLAINTEXT,CONTROLLER:PLAINTEXT",
        "inter.broker.listener.name": "INSIDE",
    }
    for node in (1, 2)
}


@pytest.mark.parametrize("own", [{}, TWO_LISTENERS], ids=["one listener", "two listeners"])
def test_a_killed_broker_is_fenced_at_once(own):
    cluster = Cluster(own=own)
    cluster.kill(1)
    cluster.run(2 * PAUSE_MS)

    assert cluster.fenced() == [1]


def test_a_new_controller_fences_a_killed_broker_at_once():
    cluster = Cluster(controllers=3, own=TWO_LISTENERS)
    cluster.kill(cluster.controller)
    cluster.kill(1)
    assert cluster.run(5000, lambda: cluster.controller)
    cluster.run(2 * PAUSE_MS)

    assert cluster.fenced() == [1]


def test_closed_connections_without_a_refusal_get_the_whole_session():
    cluster = Cluster()
    cluster.isolate(1)

    assert not cluster.run(SESSION_MS - HEARTBEAT_MS - 1, cluster.fenced)
    assert cluster.run(HEARTBEAT_MS + 2, cluster.fenced)


def test_a_listener_for_clients_that_refuses_the_controller_is_no_evidence():
    cluster = Cluster(own=TWO_LISTENERS)
    cluster.refuses = lambda port: port == 9291
    cluster.isolate(1)

    assert not cluster.run(5000, cluster.fenced)


def test_a_broker_that_dies_while_it_is_disconnected_is_still_found():
    cluster = Cluster()
    cluster.isolate(1)
    cluster.run(2000)
    cluster.kill(1)
    cluster.heal()

    assert cluster.run(1000, cluster.fenced)


def test_one_refusal_is_no_evidence():
    cluster = Cluster()
    cluster.isolate(1)
    for _ in range(3):
        cluster.refuses = lambda port: port == BROKERS + 1
        cluster.run(PAUSE_MS - 1)
        cluster.refuses = lambda port: False
        cluster.run(2 * PAUSE_MS)

    assert not cluster.fenced()


@pytest.mark.parametrize("lane", ["control", "peer"])
def test_any_open_connection_outweighs_refusals(lane):
    cluster = Cluster()
    cluster.refuses = lambda port: True
    kept = {link.conn for key, link in cluster.labs[1].node.broker.links.links.items() if key.lane == lane}
    for end, other in list(cluster.pairs.items()):
        if end[0] == 1 and end[1] not in kept:
            cluster._disconnect(end, other)

    assert not cluster.run(5000, cluster.fenced)


@pytest.mark.parametrize("offset_ms", [0, 170, 340])
def test_brokers_find_the_successor_of_a_hung_controller_at_once(offset_ms):
    cluster = Cluster(controllers=3)
    cluster.run(offset_ms)
    cluster.hang(cluster.controller)
    assert cluster.run(SESSION_MS, lambda: cluster.controller)
    cluster.run(600)

    assert [cluster.labs[node].node.broker.metadata.raft.leader for node in (1, 2)] == [cluster.controller] * 2
    assert not cluster.run(SESSION_MS, cluster.fenced)


def test_a_pause_of_the_only_controller_costs_only_a_silent_broker_its_session():
    cluster = Cluster()
    cluster.isolate(1)
    cluster.hang(3)
    cluster.run(2 * SESSION_MS)
    cluster.labs[3] = cluster.hung.pop(3)
    cluster.advance_to(cluster.mono)
    cluster.labs[3].feed(ev.Woke())
    for link in list(cluster.labs[2].node.broker.links.links.values()):  # The attempts to connect time out.
        cluster.labs[2].feed(ev.Closed(link.conn))
    cluster.run(SESSION_MS)

    assert cluster.fenced() == [1]
