"""Whole clusters find the machine whose links fail, and leave all others alone."""

import pytest

from odradek.core.limits import KIB
from odradek.core.metadata.leader_reports import LEADERS_DEPOSED
from odradek.core.types import MS
from odradek.core.watchdog.link_observer import REPORTED_MAX
from odradek.core.watchdog.network import NAMED_MAX, RACK_CHARS_MAX, RESUMPTIONS_MIN
from odradek.core.watchdog.watchdog import GIVES_WAY
from odradek.core.wire.frames import encode_request
from odradek.core.wire.keys import ApiKey
from odradek.core.wire.peers import CheckPeerRequest, LinkReport, PeerStatus, ReportedLink
from tests.support.bad_machines import MTU_BYTES, PROMISED_MS, BadMachines, state_of
from tests.support.exchanges import creation

LARGE = 2 * MTU_BYTES
FOUND_MS = 30_000


def lose_large_messages(cluster, *bad):
    cluster.loses_large = lambda source, target: (source in bad) != (target in bad)


def lose_large_inbound_messages(cluster, *bad):
    cluster.loses_large = lambda source, target: source not in bad and target in bad


def reject_new_connections(cluster, *bad):
    cluster.is_blocked = lambda source, target, port: (source in bad) != (target in bad)


def brokers_only(*nodes):
    return dict.fromkeys(nodes, "broker")


def has_blamed(cluster):
    return any(lab.noted(GIVES_WAY) or lab.noted(LEADERS_DEPOSED) for lab in cluster.labs.values())


@pytest.mark.parametrize("is_controller", [False, True])
@pytest.mark.parametrize("strike", [lose_large_messages, lose_large_inbound_messages, reject_new_connections])
def test_an_idle_leader_with_bad_links_stays_aside_until_it_passes_its_test(strike, is_controller):
    cluster = BadMachines(leader_imbalance_check_interval_seconds="5")
    bad, *others = sorted(cluster.labs, key=lambda node: (node == cluster.controller) != is_controller)
    cluster.create("led", [bad, *others])
    strike(cluster, bad)

    assert cluster.run(FOUND_MS, lambda: cluster.partition("led").leader in others)
    assert not cluster.run(70_000, lambda: cluster.partition("led").leader == bad)
    assert cluster.controller in others
    assert {node for node, _ in cluster.faults(*cluster.labs)} == {bad}

    cluster.heal()
    assert cluster.run(PROMISED_MS, lambda: cluster.partition("led").leader == bad)


@pytest.mark.parametrize("count", [3, 5])
def test_only_the_controller_is_blamed_if_a_broker_that_gets_no_metadata_from_it_refuses_fetches(count):
    cluster = BadMachines(count)
    bad = cluster.controller
    lagging, *others = (node for node in cluster.labs if node != bad)
    cluster.loses_large = lambda source, target: (source, target) == (bad, lagging)
    # One decision, too large for that link, makes the lagging broker the leader of partitions on all other brokers.
    request = creation("new", MTU_BYTES // 40)  # The record of a partition has more than 40 bytes.
    request.topics[0].replication_factor = count
    cluster.client(others[0]).send(request)
    assert cluster.run(FOUND_MS, lambda: "new" in cluster.image.topics)
    lose_large_messages(cluster, bad)

    assert cluster.run(PROMISED_MS, lambda: has_blamed(cluster))
    cluster.run(FOUND_MS)
    assert cluster.controller != bad
    assert {node for node, _ in cluster.faults(*cluster.labs)} == {bad}


@pytest.mark.parametrize("is_controller", [False, True])
def test_a_node_that_opens_no_new_connections_but_replicates_is_only_reported(is_controller):
    cluster = BadMachines()
    bad, *others = sorted(cluster.labs, key=lambda node: (node == cluster.controller) != is_controller)
    cluster.create("led", [bad, *others])
    cluster.create("followed", [*others, bad])
    cluster.run(1000)
    cluster.firewall(bad, inbound=False, resets=False)
    cluster.run(PROMISED_MS)

    assert not has_blamed(cluster)
    assert all(cluster.write(topic) for topic in ("led", "followed"))
    assert cluster.faults(*cluster.labs) == {(bad, "broken-link")}


@pytest.mark.parametrize("stops_replication", [False, True])
def test_a_full_node_is_reported_as_full_and_gives_way_only_if_no_follower_can_replicate(stops_replication):
    cluster = BadMachines()
    full, *others = sorted(cluster.labs, key=lambda node: node == cluster.controller)
    cluster.create("led", [full, *others])
    cluster.run(1000)

    def turn_away(source, target, port):
        cluster.labs[full].node.broker.connections_turned_away += target == full
        return target == full

    cluster.firewall(full, inbound=True, resets=stops_replication)
    cluster.is_blocked = turn_away
    cluster.run(PROMISED_MS)

    assert (cluster.partition("led").leader != full) == stops_replication
    (seen,) = state_of(cluster.client(cluster.controller)).observations
    assert (seen.node, seen.kind) == (full, "stalled-leader" if stops_replication else "connections-full")
    assert "max.connections" in seen.advice
    assert "firewall" not in seen.advice


def test_a_blamed_node_is_elected_last_but_still_elected():
    cluster = BadMachines(4, roles=brokers_only(4), min_insync_replicas="3")
    cluster.create("triple", [4, 1, 2])
    cluster.create("pair", [4, 1])
    lose_large_messages(cluster, 1)
    cluster.run(FOUND_MS)
    assert 1 in cluster.partition("triple").isr
    cluster.kill(4)
    cluster.run(15_000)

    assert (cluster.partition("triple").leader, cluster.partition("triple").leader_epoch) == (2, 1)
    assert cluster.partition("pair").leader == 1


def test_a_restart_does_not_clear_a_blamed_node():
    cluster = BadMachines(leader_imbalance_check_interval_seconds="5")
    cluster.create("led", [1, 2, 3])
    lose_large_messages(cluster, 1)
    cluster.run(2 * FOUND_MS)
    cluster.kill(1)
    cluster.stuck = {end for end in cluster.stuck if end[0] != 1}
    cluster.up(1)

    assert not cluster.run(PROMISED_MS, lambda: cluster.partition("led").leader == 1)
    assert cluster.labs[1].noted("ready")


@pytest.mark.parametrize("setting", ["broker.machine", "broker.rack"])
def test_two_nodes_that_share_their_fault_depose_no_healthy_leader(setting):
    own = {node: {setting: str(min(node, 3))} for node in (1, 2, 3, 4)}
    cluster = BadMachines(4, roles=brokers_only(4), own=own)
    topics = {"first": [1, 3, 2], "second": [1, 4, 2]}
    for topic, replicas in topics.items():
        cluster.create(topic, replicas)
    lose_large_messages(cluster, 3, 4)
    assert not any(cluster.write(topic, size=LARGE) for topic in topics)
    cluster.run(35_000)

    assert [cluster.partition(topic).leader_epoch for topic in topics] == [0, 0]
    assert all(cluster.write(topic, size=LARGE) for topic in topics)
    assert {node for node, _ in cluster.faults(*cluster.labs)} == {3, 4}


@pytest.mark.parametrize("roles", [{}, brokers_only(1, 2) | {3: "controller"}], ids=["broker", "controller"])
def test_with_two_replicas_a_node_without_the_partition_is_the_second_witness(roles):
    cluster = BadMachines(roles=roles, min_insync_replicas="1")
    cluster.create("pair", [1, 2])
    cluster.loses_large = lambda source, target: source == 1
    assert not cluster.write("pair", size=LARGE)
    cluster.run(FOUND_MS)

    assert cluster.partition("pair").leader == 2
    assert cluster.write("pair", size=LARGE)
    assert cluster.faults(*cluster.labs) == {(1, "stalled-leader")}


def test_a_dedicated_controller_with_bad_links_resigns():
    cluster = BadMachines(4, roles=dict.fromkeys((1, 2, 3), "controller") | brokers_only(4))
    bad = cluster.controller
    lose_large_messages(cluster, bad)

    assert cluster.run(FOUND_MS, lambda: cluster.controller not in (0, bad))


def test_a_broker_is_found_whose_partners_are_no_voters():
    cluster = BadMachines(8, roles=brokers_only(4, 5, 6, 7, 8))
    cluster.create("led", [6, 1, 2])
    cluster.run(20_000)
    cluster.firewall(6, inbound=True, resets=False)
    cluster.run(FOUND_MS)

    assert cluster.partition("led").leader != 6
    assert [node for node, lab in cluster.labs.items() if lab.noted(GIVES_WAY)] == [6]


def test_one_broken_link_is_named_and_delays_writes_only_for_the_lag_time():
    cluster = BadMachines()
    leader, follower = (node for node in cluster.labs if node != cluster.controller)
    cluster.create("led", [leader, follower, cluster.controller])
    cluster.run(2000)
    cluster.cut |= {(leader, follower), (follower, leader)}
    cluster.write("led")

    assert cluster.run(31_000, lambda: follower not in cluster.partition("led").isr)
    assert not has_blamed(cluster)
    details = {seen.node: seen.detail for seen in state_of(cluster.client(cluster.controller)).observations}
    assert details[follower] == f"has no working link to node {leader}: no new connection"


def test_a_pause_of_all_nodes_counts_against_none():
    cluster = BadMachines()
    cluster.create("led", [1, 2, 3])
    cluster.run(20_000)
    for _ in range(3):
        cluster.mono += 23_000 * MS
        cluster.run(1000)
    cluster.run(10_000)

    assert not has_blamed(cluster)
    assert not cluster.faults(*cluster.labs)


@pytest.mark.parametrize(("away_ms", "back_ms"), [(6000, 2500), (8000, 1000), (7000, 7000)])
def test_a_node_that_is_away_again_and_again_is_not_blamed_for_its_working_links(away_ms, back_ms):
    cluster = BadMachines(broker_session_timeout_ms="60000")
    cluster.create("led", [1, 2, 3])
    cluster.run(20_000)
    for _ in range(6):
        lab = cluster.labs.pop(1)
        cluster.run(away_ms)
        cluster.labs[1] = lab
        cluster.run(back_ms)

    assert not any(lab.noted(LEADERS_DEPOSED) for lab in cluster.labs.values())


def test_a_node_whose_reports_stall_again_and_again_is_blamed_for_its_failed_links():
    """On a link that carries only a trickle, the reports of a node never arrive for long without a gap."""
    cluster = BadMachines(4, roles=brokers_only(4), broker_session_timeout_ms="60000")
    cluster.create("led", [4, 1, 2])
    cluster.run(12_000)
    lose_large_messages(cluster, 4)
    for _ in range(2 * RESUMPTIONS_MIN):
        cluster.cut = {pair for other in (1, 2, 3) for pair in ((4, other), (other, 4))}
        cluster.run(7000)
        cluster.cut = set()
        cluster.disconnect(4)
        cluster.run(2000)  # This is less than `SETTLED_CHECKS`.

    assert has_blamed(cluster)


@pytest.mark.parametrize("away_ms", [5000, 13_000, 30_000])
def test_a_node_that_returns_is_not_blamed_for_the_time_in_which_it_was_away(away_ms):
    cluster = BadMachines(broker_session_timeout_ms="60000")
    cluster.create("led", [1, 2, 3])
    cluster.run(20_000)
    lab = cluster.labs.pop(1)
    cluster.run(away_ms)
    cluster.labs[1] = lab
    cluster.run(FOUND_MS)

    assert not has_blamed(cluster)


@pytest.mark.parametrize("count", [3, 8])
def test_an_idle_node_sends_little_whatever_the_size_of_the_cluster(count):
    cluster = BadMachines(count, roles=brokers_only(*range(4, count + 1)))
    cluster.run(10_000)
    sizes = []
    cluster.carries = lambda source, conn, target, frame: sizes.append(len(frame)) or True
    cluster.run(20_000)

    assert sum(size > MTU_BYTES for size in sizes) == count * 8
    assert sum(sizes) / count / 20 < 6 * KIB


def test_the_largest_report_fits_into_one_packet():
    nodes = tuple(range(NAMED_MAX))
    links = (ReportedLink(),) * REPORTED_MAX
    report = LinkReport(rack="r" * RACK_CHARS_MAX, links=links, suspects=nodes, slow_leaders=nodes)
    request = CheckPeerRequest(status=PeerStatus(cluster_id="c" * 22, link_report=report))

    assert sum(map(len, encode_request(ApiKey.CHECK_PEER, 0, 1, "node-100", request))) < 1100
