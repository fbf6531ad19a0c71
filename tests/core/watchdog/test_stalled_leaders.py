"""The controller replaces a leader from which two brokers cannot replicate, and no other leader."""

import pytest

from odradek.core.errors import ErrorCode, Refused
from odradek.core.replica.config import STALL_MS
from odradek.core.requests.fetch.replica_view import ReplicaView
from odradek.core.wire.brokers import BrokerHeartbeatRequest
from tests.support.bad_machines import MTU_BYTES, PROMISED_MS, BadMachines, state_of
from tests.support.exchanges import creation

LARGE = 2 * MTU_BYTES
MOVED_MS = STALL_MS + 10_000
LASTING_MS = 45_000
"""Long enough for several checks of the leaders' balance, and for a blame that is not renewed to end."""


def with_topic(is_controller=False, **settings):
    """Return a cluster, the leader of its topic "led", and the other nodes. Leaders are balanced every 5 s."""
    cluster = BadMachines(leader_imbalance_check_interval_seconds="5", **settings)
    leader, *others = sorted(cluster.labs, key=lambda node: (node == cluster.controller) != is_controller)
    cluster.create("led", [leader, *others])
    assert cluster.write("led", size=LARGE)
    return cluster, leader, others


def blamed(cluster):
    return {node for node, kind in cluster.faults(*cluster.labs) if kind != "broken-link"}


def lose_large_messages(cluster, *sources):
    """Let these nodes lose their large messages, and give the leader of "led" one to send."""
    cluster.loses_large = lambda source, target: source in sources
    assert not cluster.write("led", size=LARGE)


def is_led_by(cluster, nodes):
    state = cluster.partition("led")
    return state.leader in nodes and set(nodes) <= set(state.isr)


def committed(cluster):
    """Return the high watermark of "led" at its leader."""
    return cluster.labs[cluster.partition("led").leader].node.broker.topics["led"].leaders[0].high_watermark


def refuse_followers(monkeypatch, *leaders):
    """Let these nodes respond to each fetch of "led" with an error."""
    find = ReplicaView.find

    def refuse(view, broker, key, requested):
        leader = find(view, broker, key, requested)
        if broker.config.node_id in leaders and leader.name == "led":
            raise Refused(ErrorCode.UNKNOWN_SERVER_ERROR)
        return leader

    monkeypatch.setattr(ReplicaView, "find", refuse)


@pytest.mark.parametrize("is_controller", [False, True])
@pytest.mark.parametrize("lag_ms", ["30000", "2000"], ids=["in sync", "ISR shrunk"])
def test_a_leader_that_loses_large_messages_is_replaced_for_as_long_as_that_lasts(is_controller, lag_ms):
    cluster, bad, others = with_topic(is_controller, replica_lag_time_max_ms=lag_ms)
    lose_large_messages(cluster, bad)
    cluster.run(10_000)
    assert (cluster.partition("led").isr == (bad,)) == (lag_ms == "2000")
    assert [state_of(cluster.client(node)).stalled_leaders for node in others] == [[bad], [bad]]

    assert cluster.run(MOVED_MS - 10_000, lambda: is_led_by(cluster, others))
    assert cluster.write("led", size=LARGE)
    assert committed(cluster) == 2
    epoch = cluster.partition("led").leader_epoch
    cluster.run(LASTING_MS)
    assert (cluster.partition("led").leader_epoch, cluster.partition("led").unclean_epoch) == (epoch, -1)
    assert cluster.controller in others
    assert cluster.faults(*cluster.labs) == {(bad, "stalled-leader")}

    cluster.heal()
    assert cluster.run(PROMISED_MS, lambda: cluster.partition("led").leader == bad)
    cluster.run(10_000)
    assert cluster.write("led", size=LARGE)
    assert not cluster.faults(*cluster.labs)


def test_a_controller_that_cannot_replicate_its_own_decision_is_replaced_too():
    cluster, bad, others = with_topic(is_controller=True)
    wide = creation("wide", 120)
    wide.topics[0].replication_factor = 3
    assert not cluster.request(bad, wide).topics[0].error_code
    lose_large_messages(cluster, bad)

    assert cluster.run(PROMISED_MS - 10_000, lambda: cluster.controller in others and is_led_by(cluster, others))
    assert cluster.run(5000, lambda: all(bad not in state.isr for _, _, state in cluster.image.partitions()))
    assert cluster.write("led", size=LARGE)


def test_a_deposed_broker_holds_up_no_partition_that_it_follows_and_leads_no_new_one():
    cluster, bad, others = with_topic()
    cluster.create("followed", [*others, bad])
    cluster.create("single", [bad])
    lose_large_messages(cluster, bad)

    assert cluster.run(MOVED_MS, lambda: bad not in cluster.partition("followed").isr)
    cluster.create("new", [bad, *others])
    assert [cluster.partition(topic).leader for topic in ("new", "single")] == [others[0], bad]


def test_a_leader_that_has_committed_records_alone_stays_and_is_named():
    cluster, bad, _ = with_topic(min_insync_replicas="1", replica_lag_time_max_ms="2000")
    cluster.create("unclean", cluster.partition("led").replicas, **{"unclean.leader.election.enable": "true"})
    lose_large_messages(cluster, bad)
    cluster.write("unclean", size=LARGE)
    cluster.run(PROMISED_MS)

    assert [cluster.partition(topic).leader_epoch for topic in ("led", "unclean")] == [0, 0]
    assert committed(cluster) == 2
    assert cluster.faults(*cluster.labs) == {(bad, "stalled-leader")}


@pytest.mark.parametrize("paths", ["all", "to both followers", "to one follower"])
def test_a_leader_stays_and_is_not_blamed_if_the_fault_is_not_its_own(paths):
    cluster, leader, others = with_topic()
    targets = {"all": [leader, *others], "to both followers": others, "to one follower": others[:1]}[paths]
    cluster.loses_large = lambda source, target: target in targets
    assert not cluster.write("led", size=LARGE)
    cluster.run(PROMISED_MS)

    assert cluster.partition("led").leader_epoch == 0
    assert blamed(cluster) <= set(targets if len(targets) == 1 else ())


def test_connections_that_a_short_fault_has_left_stuck_are_replaced_and_not_their_leader():
    cluster, leader, _ = with_topic()
    lose_large_messages(cluster, leader)
    cluster.heal()

    assert cluster.run(MOVED_MS - 4000, lambda: committed(cluster) == 2)
    cluster.run(10_000)
    assert cluster.partition("led").partition_epoch == 0


def test_a_leader_that_responds_only_with_errors_is_replaced_and_kept_away_longer(monkeypatch):
    cluster, bad, others = with_topic()
    refuse_followers(monkeypatch, bad)
    cluster.write("led")

    assert cluster.run(MOVED_MS, lambda: is_led_by(cluster, others))
    assert cluster.write("led")
    cluster.run(4000)
    assert not cluster.run(LASTING_MS, lambda: bad not in cluster.labs[others[0]].node.broker.replicas.context.impaired)


def test_leadership_does_not_circle_if_every_leader_responds_with_errors(monkeypatch):
    cluster, _, _ = with_topic()
    refuse_followers(monkeypatch, *cluster.labs)
    cluster.write("led")
    cluster.run(3 * MOVED_MS)

    assert cluster.partition("led").leader_epoch == 1


def test_heartbeats_confirm_no_leadership_until_the_deposed_broker_has_read_the_decision():
    cluster, bad, others = with_topic(replica_lag_time_max_ms="2000")
    lose_large_messages(cluster, bad)
    cluster.run(10_000)
    broker = cluster.labs[bad].node.broker
    before = broker.metadata.applied - 1
    assert cluster.run(MOVED_MS, lambda: is_led_by(cluster, others))

    def is_confirmed(offset):
        heartbeat = BrokerHeartbeatRequest(broker_id=bad, broker_epoch=broker.epoch, current_metadata_offset=offset)
        return cluster.request(cluster.controller, heartbeat, among_nodes=True).is_caught_up

    assert not is_confirmed(before)
    assert is_confirmed(broker.metadata.applied - 1)
