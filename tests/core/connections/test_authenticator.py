"""Principals from certificates, and nodes that log in to one another."""

from functools import partial
from random import Random

import pytest

from odradek.core import events as ev
from odradek.core.config.authentication import MECHANISMS
from odradek.core.config.values import parse_broker
from odradek.core.controller.state.identity import Identity
from odradek.core.limits import Limits
from odradek.core.node import Node
from odradek.core.watchdog import peers
from odradek.core.wire.sasl import SaslAuthenticateRequest, SaslHandshakeRequest
from tests.support import lab_cluster as towns
from tests.support.default_log import default_log
from tests.support.exchanges import creation
from tests.support.lab import ADDRESS, IDENTITY, Lab
from tests.support.lab_cluster import LabCluster
from tests.support.logins import PLAIN_USERS, SASL, SCRAM, USERS, log_in

AMONG_NODES = {
    "listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
    "sasl.jaas.config": PLAIN_USERS[:-1] + " unsecuredLoginStringClaim_sub=alice;",
    "sasl.username": "alice",
    "sasl.password": "alice-secret",
    "sasl.oauthbearer.unsigned.tokens.for.tests": "true",
    "connections.max.reauth.ms": "3000",
}


@pytest.fixture(autouse=True)
def _formatted_with_users(monkeypatch):
    monkeypatch.setattr(towns, "Identity", partial(Identity, users=USERS))


def test_a_certificate_names_the_principal_and_one_without_a_rule_is_refused():
    lab = Lab(config={"listeners": "SSL://:9092", "ssl.principal.mapping.rules": "RULE:CN=(.*)/$1/L"}).boot()
    lab.feed(*(ev.Opened(n, ADDRESS, ADDRESS, subject) for n, subject in enumerate(("CN=Alice", None, "O=x"), 1)))
    lab.feed(ev.Opened(4, ADDRESS, ("127.0.0.1", 1)))
    assert [session.principal for session in lab.node.broker.sessions.values()] == ["User:alice", "User:ANONYMOUS"]


def test_nonces_come_from_the_secret_and_not_from_the_random_stream():
    def challenge(seed, secret):
        lab = Lab()
        lab.node = Node(parse_broker(SASL), Limits(), Random(seed), IDENTITY, secret)
        client = lab.boot().connect()
        client.request(SaslHandshakeRequest(mechanism=SCRAM))
        return client.request(SaslAuthenticateRequest(auth_bytes=b"n,,n=a,r=x")).auth_bytes

    assert challenge(1, b"a" * 32) == challenge(2, b"a" * 32) != challenge(2, b"b" * 32)


@pytest.mark.parametrize("mechanism", MECHANISMS)
def test_nodes_log_in_to_one_another_and_renew_their_sessions_in_time(mechanism):
    town = LabCluster(4, roles={4: "broker"}, **AMONG_NODES, sasl_enabled_mechanisms=mechanism)
    assert town.run(20_000, lambda: town.ready)
    request, client = creation("t", 4), log_in(town.client(4), mechanism)
    request.topics[0].replication_factor = 3
    client.send(request)
    assert town.run(2000, client.responses_waiting)
    town.run(1000)
    before = {
        (node, conn)
        for node, lab in town.labs.items()
        for conn, link in lab.node.broker.links._by_conn.items()
        if link.address.lane != peers.LANE  # The checks of peers open new connections on purpose.
    }

    town.run(12_000)

    assert client.take().topics[0].error_code == 0
    assert before and before <= set(town.pairs)
    assert all(lab.noted("logged in again") for lab in town.labs.values())


def test_with_scram_a_whole_cluster_starts_again_from_its_logs():
    town = LabCluster(**AMONG_NODES)
    assert town.run(20_000, lambda: town.ready)
    for act in (town.kill, town.up):
        for node in (1, 2, 3):
            act(node)
    assert town.run(20_000, lambda: town.ready)


def test_a_node_whose_new_logins_are_refused_is_reported_for_that_and_keeps_its_roles():
    cluster = LabCluster(**AMONG_NODES | {"connections.max.reauth.ms": "0"})
    assert cluster.run(20_000, lambda: cluster.ready)
    cluster.run(3000)
    controller = cluster.controller
    credentials = cluster.labs[controller].node.broker.links._credentials

    def faults():
        return {key for lab in cluster.labs.values() for key in lab.node.broker.observations.current}

    stranger = LabCluster(**AMONG_NODES | {"sasl.password": "wrong"}).labs[1].node.broker.links
    cluster.labs[controller].node.broker.links._credentials = stranger._credentials
    cluster.run(35_000)
    assert (cluster.controller, faults()) == (controller, {(controller, "login-refused")})

    cluster.labs[controller].node.broker.links._credentials = credentials
    assert cluster.run(15_000, lambda: not faults())


def test_nodes_with_a_wrong_password_elect_no_controller_and_are_reported_once():
    town = LabCluster(**AMONG_NODES | {"sasl.password": "wrong"})
    assert not town.run(10_000, lambda: town.controller)
    notes = [note.fields for note in town.labs[1].notes if note.text == "login failed"]
    assert len(default_log(town.labs[1], "login failed")) == 1 < len(notes)
