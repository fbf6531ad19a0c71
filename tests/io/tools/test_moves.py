"""The throttles and the waits of `odradek partition reassign` and `odradek cluster rebalance`, on simulated time."""

import json

import pytest

from odradek.io.cli.operate import partition
from odradek.io.client import TopicPartition
from odradek.io.client.admin.configs import BROKER, TOPIC
from odradek.io.client.admin.throttles import FOLLOWER_THROTTLED_REPLICAS, LEADER_THROTTLED_REPLICAS, RATES
from odradek.io.shims import tools as shims
from odradek.io.tools.balance import watching
from tests.sim.commands.facts import cluster_facts, matching
from tests.sim.commands.row import SETTINGS, create_topic, produce
from tests.support.lab_cluster import LabCluster
from tests.support.lab_sockets import connect

REASSIGN = ("partition", "reassign")
SLOWLY = ("--throttle", "1000", "--wait")


@pytest.fixture
def cluster():
    return LabCluster(3, **SETTINGS)


@pytest.fixture
def client(monkeypatch, cluster):
    """At 1,000 bytes per second, the copy of each partition of the topic `events` takes about a minute."""
    client = connect(monkeypatch, cluster)
    create_topic(client, "events", [(1,), (1,)], min_insync_replicas="1", message_timestamp_type="LogAppendTime")
    for _ in range(6):
        produce(client, "events", range(2), template=b"%10000d")
    return client


@pytest.fixture
def throttles(cluster, client):
    def read():
        cluster.run(500)
        return matching(cluster_facts(client), "*.throttled.*")

    return read


@pytest.fixture
def rebalance(tmp_path):
    plan = tmp_path / "plan.json"
    plan.write_text(json.dumps({"partitions": [{"topic": "events", "partition": 0, "replicas": [2]}]}))
    return ("cluster", "rebalance", "--plan", plan, "--execute", "--throttle", "1000", "--timeout", "5")


def start_and_interrupt(odradek, monkeypatch, move):
    def interrupt(seconds):
        raise KeyboardInterrupt

    with monkeypatch.context() as patch:
        patch.setattr(partition, "sleep", interrupt)
        assert "the throttle stays" in odradek(*REASSIGN, move, *SLOWLY).err


def test_a_cancellation_removes_the_throttle_of_its_own_partitions(odradek, monkeypatch, throttles):
    start_and_interrupt(odradek, monkeypatch, "events:0=2")
    of_first_move = throttles()
    start_and_interrupt(odradek, monkeypatch, "events:1=3")
    assert throttles()[f"topic events setting {FOLLOWER_THROTTLED_REPLICAS}"] == "0:2,1:3"

    odradek.ok(*REASSIGN, "--cancel", "events:1")
    assert throttles() == of_first_move

    assert "The throttle was removed." in odradek.ok(*REASSIGN, "--cancel", "events:0").err
    assert throttles() == {}


def test_an_operators_throttle_is_back_after_a_move(odradek, client, throttles):
    client.change_configs(TOPIC, "events", {LEADER_THROTTLED_REPLICAS: "*"})
    client.change_configs(BROKER, "1", {RATES[0]: "777777"})
    before = throttles()

    assert "777777" in odradek.ok(*REASSIGN, "events:0=2", "--throttle", "9000000", "--wait").err

    assert throttles() == before


def test_a_move_that_another_command_cancels_is_not_called_completed(odradek, client, monkeypatch):
    monkeypatch.setattr(partition, "sleep", lambda seconds: client.reassign({TopicPartition("events", 0): None}))

    done = odradek(*REASSIGN, "events:0=2", *SLOWLY, "--timeout", "2")

    assert (done.code, "is completed" in done.out) == (1, False)
    assert "another command cancelled or changed the move of events-0" in done.err


def test_a_rebalance_names_a_copy_that_does_not_grow_and_ends(odradek, client, monkeypatch, rebalance):
    monkeypatch.setattr(watching, "replica_sizes", lambda directories: {TopicPartition("events", 0): {2: 0}})

    done = odradek(*rebalance)

    assert done.code == 1
    assert "the copy of events-0 on broker 2" in done.err.splitlines()[-1]


def test_a_rebalance_waits_for_a_slow_copy_and_reports_that(odradek, throttles, rebalance):
    assert "Waiting: 0 of 1 partitions done, 1 being copied" in odradek.ok(*rebalance).err
    assert throttles() == {}


@pytest.fixture
def stranded(odradek, cluster, client):
    """`orders-0` moves from node 1 to the nodes 2 and 3. Only node 2 is in sync, and only it has the last record.
    `spare-0` moves too, and its original replica is in sync."""
    create_topic(client, "spare", [(2,)], min_insync_replicas="1", message_timestamp_type="LogAppendTime")
    create_topic(
        client,
        "orders",
        [(1,)],
        min_insync_replicas="1",
        message_timestamp_type="LogAppendTime",
        unclean_leader_election_enable="true",
    )
    for name in ("orders", "spare"):
        client.change_configs(TOPIC, name, {FOLLOWER_THROTTLED_REPLICAS: "0:3"})
        for _ in range(6):
            produce(client, name, [0], template=b"%10000d")
    client.change_configs(BROKER, "3", dict.fromkeys(RATES, "1"))
    odradek.ok(*REASSIGN, "orders:0=2,3", "spare:0=3")
    cluster.run(5000)
    cluster.kill(1)
    cluster.run(30_000)
    client.forget()
    produce(client, "orders", [1])
    assert client.topics(["orders"])["orders"].partitions[0].isr == (2,)


@pytest.mark.parametrize("command", ["partition", "rebalance", "shim"])
def test_a_cancellation_leaves_out_a_partition_whose_only_complete_copy_is_new(
    odradek, client, stranded, tmp_path, command
):
    plan = tmp_path / "plan.json"
    rows = [{"topic": name, "partition": 0, "replicas": [3]} for name in ("orders", "spare")]
    plan.write_text(json.dumps({"version": 1, "partitions": rows}))
    if command == "shim":
        code = shims.main(["kafka-reassign-partitions", "--cancel", "--reassignment-json-file", str(plan)])
    else:
        words = (*REASSIGN, "orders:0", "spare:0") if command == "partition" else ("cluster", "rebalance")
        done = odradek(*words, "--cancel")
        code = done.code
        assert "partition orders-0: its reassignment goes on" in done.err

    assert code == 1
    assert list(client.reassignments()) == [TopicPartition("orders", 0)]


def test_the_records_that_an_explicit_cancellation_gives_up_are_set_aside(odradek, cluster, client, stranded):
    assert "gives up the records" in odradek.ok(*REASSIGN, "--cancel", "orders:0", "--allow-data-loss").err
    odradek.ok(*REASSIGN, "--cancel", "spare:0")
    cluster.up(1)
    cluster.run(30_000)

    (kept,) = [loss for loss in odradek("partition", "losses", "--json").objects if loss["file"]]
    assert (kept["topic"], kept["last_offset"]) == ("orders", 6)
