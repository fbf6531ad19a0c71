"""Figures of the node itself, the controller and the quorum."""

from odradek.core import events as ev
from odradek.core.metrics.cluster import TABLES
from odradek.core.types import Now
from tests.support.lab import Lab
from tests.support.lab_cluster import LabCluster
from tests.support.readings import readings

STATE = "kafka_server_kafkaserver_brokerstate"


def test_a_node_can_be_surveyed_at_any_moment_of_its_life() -> None:
    lab = Lab()
    states = [readings(lab, TABLES)[STATE]]
    lab.queue.append(ev.Started())
    while lab.queue:
        for effect in lab.node.step(lab.queue.popleft(), Now(lab.mono, lab.wall)):
            lab.perform(effect)
        states.append(readings(lab, TABLES)[STATE])
    lab.stop()
    states.append(readings(lab, TABLES)[STATE])
    assert list(dict.fromkeys(states)) == [1, 2, 3, 0]


def test_the_nodes_agree_on_the_quorum(cluster: LabCluster) -> None:
    found = [readings(lab, TABLES) for lab in cluster.labs.values()]
    for name in ("current_leader", "current_epoch", "high_watermark", "log_end_offset"):
        assert len({sample[f"kafka_server_raftmetrics_{name}"] for sample in found}) == 1, name
    roles = sorted(
        key.partition("current_state=")[2][:-1] for sample in found for key in sample if "current_state=" in key
    )
    assert roles == ["follower", "follower", "leader"]
