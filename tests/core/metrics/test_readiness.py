"""When a node is ready."""

from odradek.core import events as ev
from odradek.core.features.metric_tables import TABLES
from odradek.core.metrics.readiness import why_not_ready
from odradek.core.types import Now
from tests.support.lab import Lab
from tests.support.lab_cluster import LabCluster
from tests.support.readings import readings


def test_every_step_of_a_life_has_figures_and_a_reason_unless_the_node_serves() -> None:
    lab, reasons = Lab(), []
    for event in (ev.Started(), ev.Stopping()):
        lab.queue.append(event)
        while lab.queue:
            for effect in lab.node.step(lab.queue.popleft(), Now(lab.mono, lab.wall)):
                lab.perform(effect)
            reasons.append(why_not_ready(lab.node))
            assert (readings(lab, TABLES)["kafka_server_kafkaserver_brokerstate"] == 3) == (not reasons[-1])
    last = ["no controller leads the cluster", "registering with the controller", "", "stopping", "halted"]
    assert list(dict.fromkeys(reasons))[-5:] == last


def test_without_a_quorum_a_broker_stays_ready_and_a_controller_does_not() -> None:
    cluster = LabCluster(3, roles={1: "controller", 2: "controller", 3: "broker"})
    assert cluster.run(20_000, lambda: not any(why_not_ready(lab.node) for lab in cluster.labs.values()))
    cluster.kill(1)
    cluster.run(10_000)
    assert [why_not_ready(cluster.labs[node].node) for node in (2, 3)] == ["no controller leads the cluster", ""]


def test_a_broker_is_not_ready_while_it_knows_that_it_is_fenced(cluster: LabCluster) -> None:
    lab = next(lab for node, lab in cluster.labs.items() if node != cluster.controller)
    reasons = []
    lab.fail = lambda effect: reasons.append(why_not_ready(lab.node))  # Called for every effect; none fails.
    lab.node.broker.timers.cancel(lab.node.life._broker_registration)  # It misses its heartbeats.
    cluster.run(15_000)
    assert "the controller has fenced this broker" in reasons
    assert why_not_ready(lab.node) == ""
