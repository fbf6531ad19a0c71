"""A node that works worse than the others gives way, and no other node does."""

import pytest

from odradek.core import effects as ef
from odradek.core.base.observations import FAULT_OBSERVED, FAULT_OVER
from odradek.core.errors import ErrorCode
from odradek.core.types import MS
from odradek.core.watchdog.watchdog import GIVES_WAY, IMPAIRED_MS_MIN, RECOVERED
from odradek.core.wire.metadata import MetadataRequest
from odradek.core.wire.peers import CheckPeerRequest, PeerStatus
from tests.support.bad_machines import PROMISED_MS, SYNCS, YEAR_MS, BadMachines, state_of
from tests.support.exchanges import batch, booted, coordinating, create, produced, production
from tests.support.lab_cluster import CONTROLLERS


def set_clock_ahead(cluster, node):
    cluster.labs[node].wall += YEAR_MS


FAULTS = {
    "hung syncs": ("slow-disk", lambda cluster, node: cluster.slow_disk(node, None)),
    "hung writes": ("slow-disk", lambda cluster, node: cluster.slow_disk(node, None, (*SYNCS, ef.Append))),
    "slow syncs": ("slow-disk", lambda cluster, node: cluster.slow_disk(node, 5000)),
    "inbound": ("unreachable", lambda cluster, node: cluster.firewall(node, inbound=True, resets=True)),
    "new inbound": ("unreachable", lambda cluster, node: cluster.firewall(node, inbound=True, resets=False)),
    "outbound": ("cut-off", lambda cluster, node: cluster.firewall(node, inbound=False, resets=True)),
    "new outbound": ("cut-off", lambda cluster, node: cluster.firewall(node, inbound=False, resets=False)),
    "clock": ("wrong-clock", set_clock_ahead),
}


def with_topic(is_controller=False, **settings):
    """Return a cluster, the leader of its topic "led", and the other nodes."""
    cluster = BadMachines(**settings)
    leader, *others = sorted(cluster.labs, key=lambda node: (node == cluster.controller) != is_controller)
    cluster.create("led", [leader, *others])
    return cluster, leader, others


# Each fault occurs, and each kind of fault strikes both the controller and another node.
@pytest.mark.parametrize(
    ("fault", "is_controller"),
    [(fault, True) for fault in ("hung writes", "slow syncs", "inbound", "outbound", "clock")]
    + [(fault, False) for fault in ("hung syncs", "new inbound", "outbound", "clock")],
)
def test_a_faulty_node_gives_up_every_role_for_as_long_as_the_fault_lasts(fault, is_controller):
    cluster, bad, others = with_topic(is_controller, leader_imbalance_check_interval_seconds="5")
    cluster.create("followed", [*others, bad])
    cluster.request(bad, coordinating("group", 3), 3)
    kind, strike = FAULTS[fault]

    def has_given_way():
        return all(sorted(state.isr) == sorted(others) for _, _, state in cluster.image.partitions())

    strike(cluster, bad)
    deadline = cluster.mono + (PROMISED_MS - 10_000) * MS
    while not (cluster.labs[bad].noted(GIVES_WAY) and has_given_way()):
        assert cluster.mono < deadline
        cluster.write("led", 1)
        cluster.run(1000)
    epoch = cluster.partition("led").leader_epoch
    cluster.run(5000)
    assert cluster.controller in others
    cluster.create("new", [bad, *others])
    cluster.run(22_000)

    assert has_given_way()
    assert all(cluster.write(topic) for topic in ("led", "followed", "new"))
    assert [cluster.partition(topic).leader_epoch for topic in ("led", "followed", "new")] == [epoch, 0, 0]
    assert cluster.faults(*(others if kind == "unreachable" else cluster.labs)) == {(bad, kind)}

    cluster.heal()
    assert cluster.run(PROMISED_MS, lambda: cluster.partition("led").leader == bad)
    cluster.run(5000)
    assert cluster.write("led")
    assert not cluster.faults(*cluster.labs)


@pytest.mark.parametrize("fault", ["hung syncs", "slow syncs"])
def test_an_idle_leader_notices_its_disk(fault):
    cluster, bad, others = with_topic()
    FAULTS[fault][1](cluster, bad)

    assert cluster.run(35_000, lambda: cluster.partition("led").leader in others)


def test_a_busy_node_does_not_give_way_to_idle_ones_whose_disks_are_as_slow():
    cluster, busy, _ = with_topic()
    cluster.create("single", [busy])
    cluster.run(4000)
    for node in cluster.labs:
        cluster.slow_disk(node, 5000)

    assert all(cluster.write("single", 20_000) for _ in range(6))

    assert not any(lab.noted(GIVES_WAY) for lab in cluster.labs.values())


def test_an_idle_leader_that_reaches_only_the_controller_gives_way():
    cluster = BadMachines(4, roles={1: "broker", 2: "broker", 3: "broker", 4: "controller"})
    cluster.create("led", [1, 2, 3])

    cluster.cut |= {(1, 2), (2, 1), (1, 3), (3, 1)}

    assert cluster.run(25_000, lambda: cluster.partition("led").isr == (2, 3))


def test_a_leader_whose_isr_has_shrunk_to_itself_does_not_stay():
    cluster, bad, others = with_topic(replica_lag_time_max_ms="2000")
    cluster.firewall(bad, inbound=True, resets=True)
    cluster.write("led")
    assert cluster.run(5000, lambda: cluster.partition("led").isr == (bad,))

    assert cluster.run(30_000, lambda: sorted(cluster.partition("led").isr) == sorted(others))
    assert cluster.write("led")


def test_an_impaired_node_serves_where_it_is_needed():
    cluster, bad, others = with_topic(leader_imbalance_check_interval_seconds="5")
    cluster.create("single", [bad])
    cluster.create("pair", [bad, others[0]])
    set_clock_ahead(cluster, bad)
    cluster.run(15_000)
    assert (cluster.partition("pair").leader, cluster.partition("pair").leader_epoch) == (others[0], 1)

    cluster.kill(others[1])
    cluster.run(25_000)

    assert all(cluster.write(topic) for topic in ("led", "single", "pair"))


def test_a_node_does_not_return_as_soon_as_its_peers_are_as_slow():
    cluster, bad, others = with_topic()
    cluster.slow_disk(bad, 5000)
    assert cluster.run(35_000, lambda: cluster.labs[bad].noted(GIVES_WAY))

    for node in others:
        cluster.slow_disk(node, 5000)

    assert not cluster.run(IMPAIRED_MS_MIN - 1, lambda: cluster.labs[bad].noted(RECOVERED))
    assert cluster.run(4000, lambda: cluster.labs[bad].noted(RECOVERED))


def test_a_node_whose_checks_all_come_late_logs_once_that_it_is_paused_and_never_blames_its_disk():
    cluster, slow, _ = with_topic()
    lab = cluster.labs[slow]

    def logged():
        texts = [note.text for note in lab.notes if note.fields.get("fault") == "paused"]
        return [text for text in texts if text in (FAULT_OBSERVED, FAULT_OVER)]

    for _ in range(15):
        del cluster.labs[slow]  # Its process stands still.
        cluster.run(3500)
        cluster.labs[slow] = lab
        cluster.run(0)
    assert logged() == [FAULT_OBSERVED]

    cluster.run(25_000)

    assert logged() == [FAULT_OBSERVED, FAULT_OVER]
    assert not any(note.fields.get("fault") == "slow-disk" for note in lab.notes)


def test_no_node_gives_way_when_all_disks_are_slow():
    cluster, _, _ = with_topic()
    for node in cluster.labs:
        cluster.slow_disk(node, 3000 + 1000 * node)

    assert all(cluster.write("led", 20_000) for _ in range(15))

    assert cluster.partition("led").partition_epoch == 0
    assert not any(lab.noted(GIVES_WAY) for lab in cluster.labs.values())
    assert cluster.faults(*cluster.labs) == {(node, "slow-disk") for node in cluster.labs}


@pytest.mark.parametrize("ports_below", [CONTROLLERS, 2 * CONTROLLERS], ids=["of brokers", "all"])
def test_leadership_does_not_circle_when_no_listener_takes_new_connections(ports_below):
    cluster, _, _ = with_topic()
    cluster.is_blocked = lambda source, target, port: port < ports_below
    cluster.run(PROMISED_MS)

    assert cluster.partition("led").leader_epoch == 0
    assert cluster.write("led")


def test_one_broken_path_deposes_no_leader():
    cluster, leader, others = with_topic()
    cluster.is_blocked = lambda source, target, port: (source, target) == (others[0], leader)
    cluster.run(PROMISED_MS)

    assert cluster.partition("led").partition_epoch == 0


def test_a_request_of_another_process_cannot_speak_for_a_broker():
    cluster, leader, others = with_topic()
    status = PeerStatus(cluster_id=cluster.image.cluster_id, node_id=others[0], is_impaired=True)

    cluster.request(leader, CheckPeerRequest(status=status))
    cluster.run(1000)

    assert cluster.partition("led").partition_epoch == 0


@pytest.mark.parametrize("fault", ["hung writes", "outbound"])
def test_a_replaced_leader_that_cannot_read_the_metadata_sends_its_clients_on(fault):
    cluster, bad, _ = with_topic()
    FAULTS[fault][1](cluster, bad)
    cluster.run(10_000 if fault == "outbound" else 3000)  # Followers replicate from it until its session has expired.
    client = cluster.client(bad)
    client.send(production("led", batch(b"x"), timeout_ms=60_000), 12)

    assert cluster.run(25_000, client.responses_waiting)
    assert produced(client.take()).error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
    client.send(MetadataRequest())
    assert client.is_closed


def test_a_produce_at_a_leader_that_hears_from_no_node_waits_for_its_timeout():
    cluster, bad, others = with_topic()
    cluster.cut |= {(bad, other) for other in others}
    producer = cluster.client(bad)
    producer.send(production("led", batch(b"x"), timeout_ms=30_000), 12)

    assert not cluster.run(29_999, producer.responses_waiting)
    assert cluster.run(1, producer.responses_waiting)
    assert produced(producer.take()).error_code == ErrorCode.REQUEST_TIMED_OUT
    assert not producer.is_closed


@pytest.mark.parametrize("is_isolated", [True, False], ids=["isolated", "only its followers are slow"])
def test_a_leader_that_is_isolated_for_long_closes_a_connection_after_its_produces_have_timed_out(is_isolated):
    cluster, leader, others = with_topic(replica_lag_time_max_ms="300000")
    cluster.create("synced", [leader, *others], durability="sync")
    cluster.run(1000)
    if is_isolated:
        cluster.cut |= {(leader, other) for other in others}
    else:
        for other in others:
            cluster.slow_disk(other, None)
    cluster.run(PROMISED_MS)
    producer = cluster.client(leader)
    for timeout_ms in (1000, 5000):
        producer.send(production("synced", batch(b"x"), timeout_ms=timeout_ms), 12)

    assert not cluster.run(4999, lambda: producer.is_closed)
    cluster.run(1)

    assert [produced(producer.take()).error_code for _ in range(2)] == [ErrorCode.REQUEST_TIMED_OUT] * 2
    assert producer.is_closed == is_isolated


def test_a_produce_is_acknowledged_when_the_other_nodes_return_from_a_stall():
    cluster, leader, others = with_topic()
    stalled = {node: cluster.labs.pop(node) for node in others}
    producer = cluster.client(leader)
    producer.send(production("led", batch(b"x"), timeout_ms=30_000), 12)
    cluster.run(20_000)
    cluster.labs.update(stalled)

    assert cluster.run(5000, producer.responses_waiting)
    assert produced(producer.take()).error_code == ErrorCode.NONE
    assert not producer.is_closed


def test_a_leader_reports_the_follower_that_it_cannot_do_without():
    cluster, leader, others = with_topic(min_insync_replicas="3")
    cluster.slow_disk(others[0], None)
    assert not cluster.write("led", 10_500)

    assert state_of(cluster.client(leader)).stalled == [(("led", 0), others[0])]


def test_a_single_node_reports_a_partition_that_waits_for_its_disk():
    lab, client = booted()
    create(client, "led")
    lab.hold = lambda effect: isinstance(effect, SYNCS)
    client.send(production("led", batch(b"x"), timeout_ms=60_000), 12)
    lab.sleep(9000)
    assert not state_of(lab.connect()).stalled

    lab.sleep(2000)

    assert state_of(lab.connect()).stalled == [(("led", 0), lab.node.broker.config.node_id)]
