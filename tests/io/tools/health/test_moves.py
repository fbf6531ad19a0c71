"""A replica that a reassignment adds is not missing, also if the reassignment ends during the health check."""

import pytest

from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.partitions import reassign, reassignments
from odradek.io.client.admin.topics import create_topics
from odradek.io.testing import Cluster
from odradek.io.tools.health import examination
from tests.support.waiting import wait_until

MOVED = TopicPartition("t", 0)


@pytest.mark.parametrize("ends_meanwhile", [False, True])
def test_a_replica_that_is_being_added_is_not_missing(odradek, monkeypatch, ends_meanwhile):
    with Cluster() as cluster:
        address = cluster.nodes[0].bootstrap_servers
        cluster.nodes[2].stop()  # The reassignment then waits for node 3.
        with Client(address) as client:
            create_topics(client, ["t"], configs={}, assignment=[[1, 2]])
            reassign(client, {MOVED: [1, 3]})
            wait_until(lambda: 3 in client.topics(["t"])["t"].partitions[0].replicas, "the start of the move")

            def list_after_the_end(*arguments):
                reassign(client, {MOVED: None})
                wait_until(
                    lambda: not client.topics(["t"])["t"].partitions[0].is_under_replicated(), "the end of the move"
                )
                return reassignments(*arguments)

            if ends_meanwhile:
                monkeypatch.setattr(examination, "reassignments", list_after_the_end)
            report = odradek("cluster", "health", "-b", address).out

            assert bool(reassignments(client)) != ends_meanwhile

    assert "broker 3 is down" in report
    assert "under-replicated" not in report
    assert "min.insync.replicas" not in report
