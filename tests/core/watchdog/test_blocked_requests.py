"""A node that can open no connections gives way when its clients wait for one. Nodes with other troubles stay."""

import pytest

from odradek.core.controller.state.names import OFFSETS_TOPIC, TRANSACTIONS_TOPIC
from odradek.core.errors import ErrorCode
from odradek.core.metadata.leader_reports import LEADERS_DEPOSED
from odradek.core.types import MS
from odradek.core.watchdog import network
from odradek.core.watchdog.blame import LinkState
from odradek.core.watchdog.watchdog import GIVES_WAY
from odradek.sim.clients import txn_messages
from odradek.sim.clients.scripted import requests
from odradek.sim.clients.txn_messages import ProducerIdentity
from tests.support.bad_machines import PROMISED_MS, BadMachines
from tests.support.exchanges import committing, coordinating

RETRY_MS = 1000
TRANSACTION_KEY = 1


class Cluster(BadMachines):
    """Three brokers, of which `coordinator` leads the only partition of `__consumer_offsets`."""

    def __init__(self, is_controller=False, count=3, **settings):
        super().__init__(count, transaction_state_log_num_partitions="1", **settings)
        brokers = [node for node in self.labs if "broker" in self.roles[node]]
        replicas = sorted(brokers[-3:], key=lambda node: (node == self.controller) != is_controller)
        self.coordinator, *self.followers = replicas
        self.create("t", replicas)
        self.create(OFFSETS_TOPIC, replicas, **{"cleanup.policy": "compact"})
        self.run(1000)

    def commit(self):
        """Commit an offset at the current coordinator, and return whether that has succeeded within `RETRY_MS`.
        The group is new, because the steady commits of a group need no confirmation."""
        leader = self.partition(OFFSETS_TOPIC).leader
        if leader not in self.labs:
            return self.run(RETRY_MS)
        client = self.client(leader)
        client.send(committing(f"group-{self.mono}", "t", 0), 9)
        self.run(RETRY_MS)
        return bool(client.responses_waiting()) and not client.take().topics[0].partitions[0].error_code

    def commits_within(self, ms):
        deadline = self.mono + ms * MS
        while self.mono < deadline:
            if self.commit():
                return True
        return False

    def keep_committing(self, ms):
        for _ in range(ms // RETRY_MS):
            self.commit()

    def restart(self, node):
        self.kill(node)
        self.up(node)

    @property
    def blamed(self):
        """The nodes that have given way or were deposed."""
        notes = [note for lab in self.labs.values() for note in lab.notes if note.text == LEADERS_DEPOSED]
        deposed = {node for note in notes for node in note.fields["brokers"]}
        return deposed | {node for node, lab in self.labs.items() if lab.noted(GIVES_WAY)}


@pytest.mark.parametrize("restarts_follower", [False, True], ids=["no connection", "one old connection"])
@pytest.mark.parametrize("is_controller", [False, True])
def test_a_coordinator_that_cannot_confirm_itself_gives_way_in_time(is_controller, restarts_follower):
    cluster = Cluster(is_controller)
    bad = cluster.coordinator
    if restarts_follower:
        assert cluster.commit()
    cluster.firewall(bad, inbound=False, resets=False)
    if restarts_follower:
        cluster.restart(next(node for node in cluster.followers if node != cluster.controller))
        cluster.run(2000)
    assert not cluster.commit()

    assert cluster.commits_within(PROMISED_MS - 10_000)
    assert cluster.blamed == {bad}
    assert (bad, "cut-off") in cluster.faults(*cluster.labs)


def test_it_stays_aside_without_any_request_and_returns_after_the_repair():
    cluster = Cluster(leader_imbalance_check_interval_seconds="5")
    bad = cluster.coordinator
    cluster.firewall(bad, inbound=False, resets=False)
    assert cluster.commits_within(PROMISED_MS)

    assert not cluster.run(2 * PROMISED_MS, lambda: cluster.partition(OFFSETS_TOPIC).leader == bad)
    cluster.heal()
    assert cluster.run(PROMISED_MS, lambda: cluster.partition(OFFSETS_TOPIC).leader == bad)
    assert cluster.commits_within(2 * RETRY_MS)


def test_a_broker_that_is_no_voter_is_found_in_a_larger_cluster():
    cluster = Cluster(count=8, roles={1: "controller"} | dict.fromkeys(range(2, 9), "broker"))
    cluster.run(20_000)
    cluster.firewall(cluster.coordinator, inbound=False, resets=False)

    assert cluster.commits_within(PROMISED_MS - 10_000)
    assert cluster.blamed == {cluster.coordinator}


def test_a_transaction_coordinator_whose_markers_get_no_connection_gives_way():
    cluster = Cluster()
    cluster.request(1, coordinating("txn", 3, TRANSACTION_KEY), 3)
    cluster.run(1000)
    bad = cluster.partition(TRANSACTIONS_TOPIC).leader
    cluster.create("elsewhere", sorted(cluster.labs, key=lambda node: node == bad))
    granted = cluster.request(bad, requests.init_request(ProducerIdentity("txn")), 4)
    producer = ProducerIdentity("txn", granted.producer_id, granted.producer_epoch)
    cluster.request(bad, txn_messages.add_partitions(producer, [("elsewhere", 0)]), 3)
    cluster.firewall(bad, inbound=False, resets=False)
    assert cluster.request(bad, requests.end_request(producer), 3).error_code == ErrorCode.NONE

    def has_marker():
        leader = cluster.labs[cluster.partition("elsewhere").leader].node.broker.topics["elsewhere"].leaders[0]
        return leader is not None and leader.high_watermark > 0

    assert not cluster.run(5000, has_marker)
    assert cluster.run(PROMISED_MS - 10_000, has_marker)
    assert cluster.blamed == {bad}


def test_a_coordinator_whose_open_connections_suffice_stays():
    cluster = Cluster()
    assert cluster.commit()
    cluster.firewall(cluster.coordinator, inbound=False, resets=False)

    assert all(cluster.commit() for _ in range(PROMISED_MS // RETRY_MS))
    assert not cluster.blamed


def test_one_broken_link_blames_no_node_although_commits_wait():
    cluster = Cluster()
    cluster.is_blocked = lambda source, target, port: (source, target) == (cluster.coordinator, cluster.followers[0])

    assert not cluster.commits_within(PROMISED_MS)
    assert not cluster.blamed
    assert cluster.faults(*cluster.labs) == {(cluster.coordinator, "broken-link")}


@pytest.mark.parametrize("full_count", [1, 2])
def test_followers_that_are_full_blame_neither_their_coordinator_nor_themselves(full_count):
    cluster = Cluster()
    full = cluster.followers[:full_count]

    def turn_away(source, target, port):
        cluster.labs[target].node.broker.connections_turned_away += target in full
        return target in full

    cluster.is_blocked = turn_away
    cluster.keep_committing(PROMISED_MS)

    assert not cluster.blamed
    assert cluster.faults(*cluster.labs) == {(node, "connections-full") for node in full}


@pytest.mark.parametrize("away_ms", [3000, 8000, 20_000])
@pytest.mark.parametrize("restarts", [False, True], ids=["standing still", "restarting"])
def test_followers_that_are_away_together_do_not_blame_their_coordinator(restarts, away_ms):
    cluster = Cluster(count=4, roles={1: "controller"} | dict.fromkeys((2, 3, 4), "broker"))
    cluster.run(20_000)
    labs = {node: cluster.labs[node] for node in cluster.followers}
    for node in labs:
        if restarts:
            cluster.disconnect(node)
        del cluster.labs[node]
    cluster.keep_committing(away_ms)
    for node, lab in labs.items():
        cluster.labs[node] = cluster.up(node) if restarts else lab
    cluster.keep_committing(30_000)

    assert cluster.commit()
    assert not cluster.blamed


def test_a_voter_gives_way_by_its_own_verdict_if_the_others_do_not_know_the_state(monkeypatch):
    """A voter takes a state that it does not know, as one of a later release, for a pending test."""
    monkeypatch.delitem(network.STATES, LinkState.BLOCKED_REQUESTS.value)
    cluster = Cluster()
    cluster.firewall(cluster.coordinator, inbound=False, resets=False)

    assert cluster.commits_within(PROMISED_MS)
    assert cluster.blamed == {cluster.coordinator}
