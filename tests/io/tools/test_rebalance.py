"""`odradek cluster rebalance` with three real nodes."""

from collections import Counter

from odradek.io.client import Client
from odradek.io.client.admin.partitions import reassignments
from odradek.io.client.admin.throttles import throttled
from odradek.io.client.admin.topics import create_topics
from odradek.io.testing import Cluster
from odradek.io.tools.balance import survey
from tests.support.waiting import wait_until

REBALANCE = ("cluster", "rebalance", "--sample", "0", "--disk-percent", "100")


def test_a_node_is_filled_in_an_interrupted_run_and_another_is_emptied(odradek, spawned, monkeypatch, tmp_path):
    with Cluster() as cluster, Client(cluster.bootstrap_servers) as client:
        monkeypatch.setenv("ODRADEK_BROKERS", cluster.bootstrap_servers)
        create_topics(client, ["t"], configs={}, assignment=[(1, 2)] * 6)
        lines = [f"{n % 6} {n:0100000}" for n in range(180)]
        odradek.ok("produce", "t", "-f", "%p %v\\n", stdin="\n".join(lines).encode())

        def counts():
            partitions = client.topics(["t"])["t"].partitions
            return Counter(n for partition in partitions for n in partition.replicas), Counter(
                partition.leader for partition in partitions
            )

        def interrupted():
            process = spawned(*REBALANCE, "--add-broker", "3", "--execute", "--throttle", "250kB", "--parallel", "2")
            wait_until(lambda: reassignments(client) and all(throttled(client)), "a throttled copy")
            process.terminate()
            assert b"run the same command" in process.communicate(timeout=60)[1]

        assert "broker 3 is below its share" in odradek.ok(*REBALANCE).out
        assert counts()[0] == {1: 6, 2: 6}
        interrupted()
        odradek.ok(*REBALANCE, "--cancel")
        wait_until(lambda: counts()[0] == {1: 6, 2: 6} and not any(throttled(client)), "the old state")

        interrupted()
        assert "Waiting for" in odradek.ok(*REBALANCE, "--add-broker", 3, "--execute", "--throttle", "1GB").out
        wait_until(lambda: counts() == ({1: 4, 2: 4, 3: 4}, {1: 2, 2: 2, 3: 2}), "balance")
        wait_until(lambda: not any(throttled(client)), "the removal of the throttle")
        assert "nothing to move" in odradek.ok(*REBALANCE).out

        saved = tmp_path / "plan.json"
        saved.write_bytes(odradek.ok(*REBALANCE, "--remove-broker", 1, "-o", "json").bytes)
        odradek.ok(*REBALANCE, "--plan", saved, "--execute")
        wait_until(lambda: counts() == ({2: 6, 3: 6}, {2: 3, 3: 3}), "an empty node")
        assert sorted(odradek.ok("consume", "t", "-e", "-f", "%p %v\\n").lines) == sorted(lines)


def test_rates_come_from_what_is_written_and_read_during_the_sample(odradek, client, name, monkeypatch):
    def traffic(seconds):
        odradek.ok("produce", name, stdin=b"x" * 100_000)
        odradek.ok("consume", name, "-g", name, "-e")

    odradek.ok("topic", "create", name)
    monkeypatch.setattr(survey, "sleep", traffic)
    load = next(partition_load for partition_load in survey.survey(client, 1000)[1] if partition_load.topic == name)
    assert (load.bytes_in, load.bytes_out) == (100, 100)
