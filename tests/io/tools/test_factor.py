"""Another number of replicas for a topic: the plan, and the command on three real nodes."""

from collections import Counter

import pytest

from odradek.core.cluster.internal_topics import ReplicaShortfall
from odradek.io.client import Client
from odradek.io.client.admin.topics import create_topics
from odradek.io.testing import Cluster
from odradek.io.tools.balance.factor import with_factor
from odradek.io.tools.balance.model import Impossible, Load, Site
from tests.support.waiting import wait_until

SITES = [Site(node, f"rack-{node % 3}") for node in range(6)]


def test_new_replicas_go_to_other_racks_evenly_and_leaders_stay() -> None:
    loads = [*(Load("t", n, (n % 6,)) for n in range(12)), Load("other", 0, (0,))]
    changes = with_factor(SITES, loads, "t", 3)
    assert [change.replicas[0] for change in changes] == [n % 6 for n in range(12)]
    assert all(len({node % 3 for node in change.replicas}) == 3 for change in changes)
    assert set(Counter(node for change in changes for node in change.replicas).values()) == {6}


def test_replicas_that_are_down_or_share_a_rack_are_removed_first() -> None:
    loads = [Load("t", 0, (0, 9, 1)), Load("t", 1, (0, 1, 3)), Load("t", 2, (0, 1))]
    assert [change.replicas for change in with_factor(SITES, loads, "t", 2)] == [(0, 1), (0, 1)]


def test_two_replicas_never_share_a_machine() -> None:
    with pytest.raises(Impossible, match="cannot have 3 replicas: only 2 brokers"):
        with_factor([Site(0, machine="a"), Site(1, machine="a"), Site(2)], [Load("t", 0, (0,))], "t", 3)


def test_the_command_of_the_warning_gives_the_offsets_their_replicas(odradek, monkeypatch) -> None:
    name = "__consumer_offsets"
    with Cluster() as cluster, Client(cluster.bootstrap_servers) as client:
        monkeypatch.setenv("ODRADEK_BROKERS", cluster.bootstrap_servers)
        assert create_topics(client, [name], configs={}, assignment=[(1,), (1,)]) == {name: None}
        assert "has 3 replicas now" in odradek.ok(*ReplicaShortfall(name, 1, 3).command.split()[1:]).out
        wait_until(
            lambda: all(len(partition.isr) == 3 for partition in client.topics([name])[name].partitions), "full ISRs"
        )
        for topic, count, why in ((name, "4", "start more brokers"), ("none", "2", "does not exist")):
            refused = odradek("topic", "alter", topic, "-r", count)
            assert (refused.code, why in refused.err) == (1, True)
