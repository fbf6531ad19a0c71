"""A log is judged by the durability with which it was written."""

import pytest

from odradek.core.controller.brokers import unsynced
from odradek.core.controller.state.image import BROKER_RESOURCE, TOPIC_RESOURCE, Image
from odradek.core.effects import Sync
from odradek.sim.clients.operators import alteration
from tests.support.bad_machines import BadMachines
from tests.support.lab_cluster import BOTH

HEARTBEAT_MS = 2000


def with_topics(**more):
    """Return a cluster with the topics "changed" and "always" on the brokers 2 and 3. Only the latter has `sync`."""
    cluster = BadMachines(roles={1: BOTH, 2: "broker", 3: "broker"}, durability="replicated", **more)
    cluster.create("changed", [2, 3])
    cluster.create("always", [2, 3], durability="sync")
    cluster.run(1000)
    assert cluster.write("changed")
    return cluster


def set_durability(cluster, value, kind=TOPIC_RESOURCE, name="changed"):
    assert cluster.request(1, alteration(kind, name, {"durability": value})).responses[0].error_code == 0


def listed(cluster):
    return {node for node, broker in cluster.image.brokers.items() if broker.unsynced_topics}


def eligible_after_power_cut(cluster):
    """Return the topics in which broker 3 is still eligible when it has registered without proof of complete logs."""
    cluster.kill(2)
    epoch = cluster.image.brokers[3].epoch
    cluster.up(3)
    assert cluster.run(20_000, lambda: cluster.image.brokers[3].epoch != epoch)
    return {topic.name for topic, _, state in cluster.image.partitions() if 3 in state.elr}


@pytest.mark.parametrize("resource", [(TOPIC_RESOURCE, "changed"), (BROKER_RESOURCE, "")], ids=["topic", "default"])
def test_a_replica_that_was_down_during_the_change_is_not_eligible(resource):
    cluster = with_topics()
    cluster.kill(3)

    set_durability(cluster, "sync", *resource)
    cluster.run(2 * HEARTBEAT_MS)

    snapshot = Image(cluster.image.cluster_id)
    for record in cluster.image.records():
        snapshot.apply(record)
    assert snapshot.brokers == cluster.image.brokers
    assert listed(cluster) == {3}
    assert eligible_after_power_cut(cluster) == {"always"}


def test_a_replica_that_has_synced_its_log_stays_eligible():
    cluster = with_topics()

    set_durability(cluster, "sync")
    cluster.run(2 * HEARTBEAT_MS)
    cluster.kill(3)

    assert eligible_after_power_cut(cluster) == {"always", "changed"}


def test_a_broker_confirms_only_what_its_disk_has_synced():
    cluster = with_topics()
    lab = cluster.labs[3]
    folder = cluster.image.topics["changed"].topic_id.hex()
    lab.hold = lambda effect: isinstance(effect, Sync) and folder in effect.file

    set_durability(cluster, "sync")
    cluster.run(HEARTBEAT_MS + 500)
    assert listed(cluster) == {3}

    cluster.heal()
    cluster.run(2 * HEARTBEAT_MS)
    assert listed(cluster) == set()


def test_a_late_confirmation_does_not_count_for_a_later_change():
    cluster = with_topics()
    cluster.kill(3)
    set_durability(cluster, "sync")
    first_request = cluster.image.brokers[3].sync_request

    set_durability(cluster, "replicated")
    assert listed(cluster) == set()
    set_durability(cluster, "sync")

    assert unsynced.confirmed(cluster.image.brokers[3], first_request) == []


def test_the_broker_of_the_active_controller_confirms_too():
    cluster = BadMachines(1)
    cluster.create("changed", [1], durability="replicated")
    assert cluster.write("changed")

    set_durability(cluster, "sync")
    cluster.run(2 * HEARTBEAT_MS)

    assert (listed(cluster), cluster.image.brokers[1].sync_request) == (set(), 2)


def test_nothing_is_listed_while_a_node_of_the_previous_release_may_read_it():
    cluster = with_topics(older=[1])

    set_durability(cluster, "sync")

    assert [broker.sync_request for broker in cluster.image.brokers.values()] == [0, 0, 0]
