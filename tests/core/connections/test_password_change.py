"""The content of `sasl.password.file` changes, on one node after the other."""

from collections import deque

import pytest

from odradek.core.base.notes import NODE_LOGIN_FAILED
from odradek.core.connections import authenticator
from odradek.core.events import Opened, Provided
from odradek.core.security.sasl.exchange import LoginFailed
from odradek.core.watchdog.watchdog import GIVES_WAY
from tests.support.lab import ADDRESS, Client
from tests.support.lab_cluster import BROKERS, LabCluster
from tests.support.logins import SCRAM, log_in

SETTINGS = {
    "listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
    "sasl.enabled.mechanisms": SCRAM,
    "sasl.username": "alice",
    "sasl.password.file": "/password",
    "connections.max.reauth.ms": "5000",
}


class Cluster(LabCluster):
    """Three nodes, which start with the password in `password`."""

    password = "old"

    def __init__(self):
        super().__init__(**SETTINGS)
        assert self.run(20_000, lambda: self.ready)

    def up(self, node):
        lab = super().up(node)
        lab.feed(Provided("", password=self.password))
        return lab

    def logs_in(self, node, password):
        lab = self.labs[node]
        lab.conns += 1
        lab.sent[lab.conns] = deque()
        lab.feed(Opened(lab.conns, ADDRESS, ("127.0.0.1", BROKERS + node)))
        try:
            log_in(Client(lab, lab.conns), password=password)
        except LoginFailed:
            return False
        return True

    def refusals(self):
        return sum(note.text == NODE_LOGIN_FAILED for lab in self.labs.values() for note in lab.notes)


@pytest.mark.parametrize("controller_is_first", [False, True])
def test_nodes_whose_files_differ_log_in_to_each_other(controller_is_first):
    cluster = Cluster()
    for node in sorted(cluster.labs, key=lambda node: (node == cluster.controller) != controller_is_first)[:2]:
        cluster.labs[node].feed(Provided("", password="new"))
        cluster.run(15_000)
        refusals = cluster.refusals()
        cluster.run(15_000)
        assert cluster.refusals() == refusals

    assert len(cluster.labs[cluster.controller].node.broker.metadata.image.live_brokers()) == 3
    assert not any(lab.noted(GIVES_WAY) or lab.node.broker.observations.current for lab in cluster.labs.values())


def test_a_node_returns_to_the_new_password_for_a_peer_that_has_restarted_with_it():
    cluster = Cluster()
    cluster.password = "new"
    for node in (1, 2):
        cluster.labs[node].feed(Provided("", password="new"))
    cluster.run(15_000)

    cluster.kill(3)
    cluster.up(3)
    cluster.run(25_000)
    refusals = cluster.refusals()
    cluster.run(15_000)

    assert cluster.ready
    assert cluster.refusals() == refusals


def test_only_the_previous_password_is_accepted_too_and_only_for_a_while(monkeypatch):
    monkeypatch.setattr(authenticator, "PREVIOUS_PASSWORD_MS", 3000)
    cluster = Cluster()
    cluster.labs[1].feed(Provided("", password="new"), Provided("", password="newest"))
    assert [cluster.logs_in(1, password) for password in ("old", "new", "newest")] == [False, True, True]

    cluster.run(4000)

    assert [cluster.logs_in(1, password) for password in ("new", "newest")] == [False, True]
