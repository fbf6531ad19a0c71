"""Figures of the node itself, the controller and the quorum."""

from odradek.core import events as ev
from odradek.core.metrics.cluster import TABLES
from odradek.core.types import Now
from tests.support.lab import Lab
from tests.support.lab_cluster import LabCluster
from tests.support.readings import readings

CONTROLLER = "kafka_controller_kafkacontroller_"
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


def test_one_controller_is_active_and_all_know_the_cluster(town: LabCluster) -> None:
    active = {node: readings(lab, TABLES)[f"{CONTROLLER}activecontrollercount"] for node, lab in town.labs.items()}
    assert active == {node: int(node == town.controller) for node in town.labs}
    for lab in town.labs.values():
        found = readings(lab, TABLES)
        known = [
            found[f"{CONTROLLER}{name}"] for name in ("globaltopiccount", "globalpartitioncount", "activebrokercount")
        ]
        assert known == [1, 1, 3]


def test_partitions_without_their_preferred_leader_are_counted(town: LabCluster, leader: int) -> None:
    town.kill(leader)
    assert town.run(30_000, lambda: town.controller)
    town.run(15_000)
    found = readings(town.labs[town.controller], TABLES)
    assert found[f"{CONTROLLER}fencedbrokercount"] == 1
    assert (found[f"{CONTROLLER}offlinepartitionscount"], found[f"{CONTROLLER}preferredreplicaimbalancecount"]) == (
        0,
        1,
    )


def test_the_nodes_agree_on_the_quorum(town: LabCluster) -> None:
    found = [readings(lab, TABLES) for lab in town.labs.values()]
    for name in ("current_leader", "current_epoch", "high_watermark", "log_end_offset"):
        assert len({one[f"kafka_server_raftmetrics_{name}"] for one in found}) == 1, name
    roles = sorted(key.partition("current_state=")[2][:-1] for one in found for key in one if "current_state=" in key)
    assert roles == ["follower", "follower", "leader"]


def test_a_node_that_is_no_controller_has_no_figures_of_one() -> None:
    town = LabCluster(2, roles={2: "broker"})
    assert town.run(10_000, lambda: town.ready)
    found = readings(town.labs[2], TABLES)
    assert [key for key in found if key.startswith(CONTROLLER) and found[key]] == []
    assert found["kafka_server_raftmetrics_current_state{current_state=observer}"] == 1
