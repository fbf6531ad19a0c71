"""While one of three brokers is stopping, stopped or starting, the cluster does all that it does after a crash."""

import pytest

from odradek.core.base.notes import ISR_SHRUNK, NODE_GONE
from odradek.core.controller.state.names import OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC
from odradek.core.errors import ErrorCode
from odradek.core.wire.placement import AlterPartitionReassignmentsRequest
from odradek.core.wire.topics import CreatePartitionsRequest, CreatePartitionsTopic
from odradek.sim.clients.contents import filled
from tests.support.bad_machines import BadMachines
from tests.support.exchanges import coordinating, creation

SETTLE_MS = 30_000
COORDINATOR_KEYS = {OFFSETS_TOPIC: "group", TRANSACTIONS_TOPIC: "id", SHARE_STATE_TOPIC: f"group:{'A' * 22}:0"}
"""A key for each internal topic, in the order of the key types of FindCoordinator."""


def stop(cluster, node):
    cluster.stop(node)
    assert cluster.run(SETTLE_MS, lambda: cluster.labs[node].node.life.halted)
    cluster.kill(node)


def begin_to_stop(cluster, node):
    """Let the node stand still in the middle of its controlled shutdown."""
    cluster.carries = lambda source, conn, target, frame: source != node or not is_stopping()

    def is_stopping():
        return cluster.image.brokers[node].in_controlled_shutdown

    cluster.stop(node)
    assert cluster.run(SETTLE_MS, is_stopping)
    assert not cluster.image.brokers[node].fenced
    del cluster.labs[node]


def begin_to_start(cluster, node):
    """Let the next process of the node stand still before it is unfenced."""
    stop(cluster, node)
    old_epoch = cluster.image.brokers[node].epoch
    cluster.up(node)
    assert cluster.run(SETTLE_MS, lambda: cluster.image.brokers[node].epoch > old_epoch)
    assert cluster.image.brokers[node].fenced
    del cluster.labs[node]


@pytest.mark.parametrize("make_absent", [begin_to_stop, stop, begin_to_start])
def test_an_absent_broker_gets_new_replicas_and_copies_them_when_it_is_back(make_absent):
    cluster = BadMachines(
        default_replication_factor="3",
        transaction_state_log_num_partitions="1",
        share_coordinator_state_topic_num_partitions="1",
    )
    running = cluster.controller
    absent, third = (node for node in cluster.labs if node != running)
    cluster.create("grown", [absent, running, third])
    cluster.create("moved", [running, third])
    make_absent(cluster, absent)

    new_topic = creation("new")
    new_topic.topics[0].replication_factor = 3
    assert cluster.request(running, new_topic).topics[0].error_code == ErrorCode.NONE
    growth = CreatePartitionsTopic(name="grown", count=2, assignments=None)
    assert (
        not cluster.request(running, CreatePartitionsRequest(topics=(growth,), timeout_ms=5000)).results[0].error_code
    )
    move = filled(
        AlterPartitionReassignmentsRequest, 0, name="moved", replicas=(running, third, absent), timeout_ms=5000
    )
    assert not cluster.request(running, move).responses[0].partitions[0].error_code
    for key_type, key in enumerate(COORDINATOR_KEYS.values()):
        cluster.request(running, coordinating(key, 6, key_type), 6)
    assert cluster.image.topics.keys() >= COORDINATOR_KEYS.keys()
    assert cluster.write("new")

    cluster.disconnect(absent)
    cluster.carries = lambda source, conn, target, frame: True
    cluster.up(absent)
    assert cluster.run(SETTLE_MS, lambda: all(len(state.isr) == 3 for _, _, state in cluster.image.partitions()))


@pytest.mark.parametrize("leads", [True, False])
@pytest.mark.parametrize(("end", "severity"), [(stop, "info"), (BadMachines.kill, "warning")], ids=["stop", "kill"])
def test_an_isr_that_shrinks_is_a_warning_unless_a_clean_stop_is_the_cause(end, severity, leads):
    cluster = BadMachines()
    first, second, third = sorted(cluster.labs, key=lambda node: node == cluster.controller)
    cluster.create("single", [first])  # A broker that leads nothing is fenced without a controlled shutdown.
    cluster.create("t", [first, second, third] if leads else [second, first, third])
    cluster.run(1000)

    end(cluster, first)
    cluster.run(SETTLE_MS)

    notes = [note for lab in cluster.labs.values() for note in lab.notes if note.text == ISR_SHRUNK]
    assert [(note.fields["removed"], note.fields["level"]) for note in notes] == [([first], severity)]


@pytest.mark.parametrize("leads", [True, False])
@pytest.mark.parametrize(("end", "severity"), [(stop, "info"), (BadMachines.kill, "warning")], ids=["stop", "kill"])
def test_the_end_of_a_process_is_a_warning_unless_it_has_stopped_cleanly(end, severity, leads):
    cluster = BadMachines()
    broker = next(node for node in cluster.labs if node != cluster.controller)
    cluster.create("t", [broker, cluster.controller] if leads else [cluster.controller, broker])

    end(cluster, broker)
    cluster.run(SETTLE_MS)

    notes = [note for lab in cluster.labs.values() for note in lab.notes if note.text == NODE_GONE]
    assert [(note.fields["node"], note.fields["level"]) for note in notes] == [(broker, severity)]
