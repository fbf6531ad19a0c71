"""An impaired node also gives way while another node is stopping, stopped or starting, if the rest can do better."""

import pytest

from odradek.core import effects as ef
from odradek.core.events import Closed, DiskMeasured
from odradek.core.limits import Limits
from odradek.core.watchdog.watchdog import GIVES_WAY
from odradek.core.wire.keys import ApiKey
from tests.support.bad_machines import MTU_BYTES, PROMISED_MS, SYNCS, YEAR_MS, BadMachines
from tests.support.lab_cluster import BROKERS, CONTROLLERS

WRITES = (*SYNCS, ef.Append)
REGISTRATION_KEY = ApiKey.BROKER_REGISTRATION.to_bytes(2, "big")


class Cluster(BadMachines):
    """A cluster whose brokers refuse connections until they are ready, as real ones do."""

    def _connect(self, node, lab, dial):
        target = self.labs.get(dial.port % 10)
        if dial.port < CONTROLLERS and target is not None and not target.noted("ready"):
            lab.feed(Closed(dial.conn, was_refused=True))
        else:
            super()._connect(node, lab, dial)

    def restart(self, *nodes):
        for node in nodes:
            self.kill(node)
        for node in nodes:
            self.up(node)

    def voters_beside_the_controller(self):
        return [node for node, roles in self.roles.items() if "controller" in roles and node != self.controller]

    def serves_without(self, bad):
        """Run until another node is the active controller and all are ready. Return whether that happens in time."""
        return self.run(PROMISED_MS, lambda: self.controller not in (0, bad) and self.ready)


def hang_disk(cluster, node):
    cluster.slow_disk(node, None, WRITES)


def accept_no_connections(cluster, node):
    cluster.firewall(node, inbound=True, resets=False)


def lose_large_messages(cluster, node):
    cluster.loses_large = lambda source, target: node in (source, target)


def set_clock_ahead(cluster, node):
    cluster.labs[node].wall += YEAR_MS


@pytest.mark.parametrize("strike", [hang_disk, accept_no_connections, lose_large_messages, set_clock_ahead])
def test_a_faulty_controller_gives_way_to_a_voter_that_cannot_start_without_it(strike):
    cluster = Cluster()
    bad, others = cluster.controller, cluster.voters_beside_the_controller()
    cluster.create("led", [bad, *others])
    cluster.run(20_000)

    strike(cluster, bad)
    cluster.restart(others[0])

    assert cluster.run(PROMISED_MS, lambda: sorted(cluster.partition("led").isr) == others)
    assert cluster.controller in others
    assert cluster.write("led", size=2 * MTU_BYTES)
    assert not any(cluster.labs[node].noted(GIVES_WAY) for node in others)


def restart_both_other_voters(cluster):
    cluster.restart(*cluster.voters_beside_the_controller())


def replace_the_disk_of_a_voter(cluster):
    node = cluster.voters_beside_the_controller()[0]
    cluster.kill(node)
    cluster.files[node] = {}
    former_id = cluster.directory_id
    cluster.directory_id = lambda of: b"a new directory." if of == node else former_id(of)
    cluster.up(node)


MAINTENANCE = [restart_both_other_voters, replace_the_disk_of_a_voter]


@pytest.mark.parametrize("maintain", MAINTENANCE)
def test_a_controller_that_accepts_no_connections_gives_way_during_maintenance(maintain):
    cluster = Cluster()
    bad = cluster.controller
    cluster.run(20_000)

    accept_no_connections(cluster, bad)
    maintain(cluster)

    assert cluster.serves_without(bad)


@pytest.mark.parametrize("maintain", MAINTENANCE)
def test_a_controller_that_accepts_no_connections_for_a_moment_stays_during_maintenance(maintain):
    cluster = Cluster()
    controller = cluster.controller
    cluster.run(20_000)

    accept_no_connections(cluster, controller)
    maintain(cluster)
    cluster.run(1000)
    cluster.heal()

    assert not cluster.run(PROMISED_MS, lambda: cluster.controller != controller)
    assert cluster.ready
    assert not any(lab.noted(GIVES_WAY) for lab in cluster.labs.values())


@pytest.mark.parametrize("has_new_disk", [False, True])
def test_a_controller_stays_if_only_one_starting_voter_cannot_connect_to_it(has_new_disk):
    cluster = Cluster()
    controller, starting = cluster.controller, cluster.voters_beside_the_controller()[0]
    cluster.run(20_000)

    cluster.is_blocked = lambda source, target, port: (source, target) == (starting, controller)
    if has_new_disk:
        replace_the_disk_of_a_voter(cluster)
    else:
        cluster.restart(starting)

    assert not cluster.run(2 * PROMISED_MS, lambda: cluster.controller != controller)
    assert not any(lab.noted(GIVES_WAY) for lab in cluster.labs.values())


def test_a_controller_with_a_hung_disk_gives_way_to_a_voter_that_it_has_fenced():
    cluster = Cluster()
    bad, others = cluster.controller, cluster.voters_beside_the_controller()
    cluster.kill(others[0])
    assert cluster.run(PROMISED_MS, lambda: cluster.image.brokers[others[0]].fenced)

    hang_disk(cluster, bad)
    cluster.up(others[0])

    assert cluster.serves_without(bad)


def test_a_dedicated_controller_that_accepts_no_connections_gives_way_to_a_voter_that_restarts():
    cluster = Cluster(4, roles={1: "controller", 2: "controller", 3: "controller", 4: "broker"})
    bad = cluster.controller
    cluster.run(20_000)

    accept_no_connections(cluster, bad)
    cluster.restart(cluster.voters_beside_the_controller()[0])

    assert cluster.serves_without(bad)


@pytest.mark.parametrize("role", ["controller", "broker,controller"])
def test_a_controller_with_a_hung_disk_gives_way_although_all_other_brokers_wait_for_it(role):
    cluster = Cluster(5, roles={1: role, 2: role, 3: role, 4: "broker", 5: "broker"})
    bad = cluster.controller

    hang_disk(cluster, bad)
    cluster.restart(cluster.voters_beside_the_controller()[0], 4, 5)

    assert cluster.serves_without(bad)


def test_voters_reach_each_other_although_their_brokers_do_not():
    cluster = Cluster()
    bad, others = cluster.controller, cluster.voters_beside_the_controller()
    cluster.is_blocked = lambda source, target, port: source in others and port == BROKERS + others[0]
    cluster.disconnect(others[0])
    cluster.run(10_000)
    assert cluster.controller == bad

    hang_disk(cluster, bad)

    assert cluster.serves_without(bad)


def test_a_controller_gives_way_to_a_majority_although_a_further_voter_reaches_none_of_them():
    cluster = Cluster(5)
    bad = cluster.controller
    isolated, *majority = cluster.voters_beside_the_controller()
    cluster.cut |= {pair for node in majority for pair in ((node, isolated), (isolated, node))}

    hang_disk(cluster, bad)

    assert cluster.run(PROMISED_MS, lambda: cluster.controller in majority)


def test_a_leader_whose_disk_hangs_gives_way_although_its_metadata_shows_a_dead_broker_as_live():
    cluster = Cluster(4, roles={1: "broker", 2: "broker", 3: "broker", 4: "controller"})
    cluster.create("led", [1, 2, 3])
    hang_disk(cluster, 1)

    cluster.kill(3)

    assert cluster.run(PROMISED_MS, lambda: cluster.partition("led").leader == 2)


def test_a_leader_whose_reads_hang_does_not_wait_for_a_follower_that_only_it_could_bring_into_sync():
    cluster = Cluster(limits=Limits(fetch_trust_ms=1))
    successor, (bad, restarted) = cluster.controller, cluster.voters_beside_the_controller()
    cluster.create("led", [bad, restarted, successor])
    cluster.kill(restarted)
    assert cluster.write("led", PROMISED_MS)
    cluster.run(1000)

    cluster.slow_disk(bad, None, (ef.Read,))
    cluster.up(restarted)
    for wait_s in range(1, 30):
        cluster.labs[bad].feed(DiskMeasured(1000 * wait_s, "read", "segment"))
        cluster.run(1000)

    assert cluster.labs[bad].held
    assert set(cluster.partition("led").isr) == {restarted, successor}
    assert cluster.write("led")


def test_a_busy_controller_stays_while_a_voter_restarts():
    cluster = Cluster()
    busy, others = cluster.controller, cluster.voters_beside_the_controller()
    cluster.create("led", [busy, *others])
    epoch = cluster.labs[busy].node.broker.metadata.raft.epoch
    cluster.slow_disk(busy, 400)

    for _ in range(4):
        cluster.restart(others[0])
        assert all(cluster.write("led", 20_000) for _ in range(20))

    assert (cluster.controller, cluster.labs[busy].node.broker.metadata.raft.epoch) == (busy, epoch)
    assert not cluster.labs[busy].noted(GIVES_WAY)


@pytest.mark.parametrize("third_node", ["dead", "cut off from the second"])
def test_a_controller_stays_if_its_resignation_would_leave_no_majority(third_node):
    cluster = Cluster()
    slow, (second, third) = cluster.controller, cluster.voters_beside_the_controller()
    if third_node == "dead":
        cluster.kill(third)
    else:
        cluster.cut |= {(second, third), (third, second)}

    cluster.slow_disk(slow, 5000)

    assert not cluster.run(PROMISED_MS, lambda: cluster.controller != slow)
    assert cluster.labs[slow].noted(GIVES_WAY)


def test_a_voter_that_takes_long_to_start_is_not_blamed_for_its_closed_listener():
    cluster = Cluster(broker_session_timeout_ms="120000")
    starting = cluster.voters_beside_the_controller()[0]
    cluster.create("led", [1, 2, 3])
    cluster.carries = lambda source, conn, target, frame: conn > 0 or frame[4:6] != REGISTRATION_KEY
    cluster.restart(starting)

    cluster.run(2 * PROMISED_MS)

    assert not cluster.labs[starting].noted("ready")
    assert starting in cluster.labs[cluster.controller].node.broker.watchdog.network.judged_nodes
    assert not cluster.faults(*cluster.labs.keys() - {starting})
