"""`odradek cluster unregister` names the partitions that the broker still has."""

import shlex

import pytest

from odradek.io.base.advice import recommended_commands
from tests.support.lab_cluster import CONTROLLERS, LabCluster
from tests.support.lab_sockets import connect


@pytest.fixture
def stop_with(odradek, monkeypatch):
    """`stop_with(topic=replicas)` creates topics with one partition in a cluster of three, and stops broker 3."""
    cluster = LabCluster(3, {2: "broker", 3: "broker"})
    connect(monkeypatch, cluster)

    def stop(**topics):
        for name, replicas in topics.items():
            odradek.ok("topic", "create", name, "-r", 1)
            odradek.ok("partition", "reassign", f"{name}:0={replicas}", "--wait")
        cluster.kill(3)
        cluster.run(30_000)

    return stop


def test_the_only_copies_are_named_first_and_the_broker_is_unregistered_all_the_same(odradek, stop_with):
    stop_with(copied="3,1", elsewhere="1,2", **{f"lone{number}": "3" for number in range(7)})
    lone = [f"lone{number}-0" for number in range(7)]

    ran = odradek.ok("cluster", "unregister", 3, "-o", "json")

    assert ran.objects == [
        {"broker": 3, "result": "unregistered", "partitions": ["copied-0", *lone], "only_copies": lone}
    ]
    assert f"the only copy of 7 partitions ({', '.join(lone)})" in ran.err
    assert "It also has a replica of 1 partition (copied-0)." in ran.err


def test_the_recommended_command_replaces_the_replicas_of_the_unregistered_broker(odradek, stop_with):
    stop_with(copied="3,1")
    (command,) = recommended_commands(odradek.ok("cluster", "unregister", 3).err)

    odradek.ok(*shlex.split(command)[1:])

    assert sorted(odradek.ok("partition", "list", "copied", "-o", "json").objects[0]["isr"]) == [1, 2]


def test_an_empty_broker_gets_no_warning_about_partitions(odradek, stop_with):
    stop_with(elsewhere="1,2")

    ran = odradek.ok("cluster", "unregister", 3)

    assert ran.out == "Broker 3 is no longer registered.\n"
    assert "partition" not in ran.err


def test_a_controller_cannot_list_the_partitions_and_the_warning_says_so(odradek, stop_with):
    stop_with(lone="3")

    ran = odradek.ok("cluster", "unregister", 3, "--bootstrap-controller", f"127.0.0.1:{CONTROLLERS + 1}")

    assert "Its partitions could not be looked up" in ran.err
