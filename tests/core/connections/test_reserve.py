"""Nodes and operators can connect while clients are at a limit, and further clients cannot."""

import pytest

from odradek.core.base.notes import NODE_CLAIMED
from odradek.core.connections.reserve import CLAIM_MS, PROOF_MS
from odradek.core.errors import ErrorCode
from odradek.core.limits import Limits
from odradek.core.types import CLI_SOFTWARE, NODE_SOFTWARE
from odradek.core.wire.metadata import MetadataRequest
from odradek.core.wire.peers import CheckPeerRequest
from odradek.core.wire.sasl import SaslAuthenticateRequest, SaslHandshakeRequest
from odradek.core.wire.versions import ApiVersionsRequest
from tests.support.exchanges import alter, booted, creation
from tests.support.lab_cluster import LabCluster
from tests.support.logins import PLAIN_USERS
from tests.support.secured import limit, limiting

LISTENER_MAX = "listener.name.plaintext.max.connections"
RATE = "max.connection.creation.rate"
SETTINGS = {
    "max.connections": "2",
    LISTENER_MAX: "2",
    "max.connections.per.ip": "2",
    "max.connections.per.ip.overrides": "127.0.0.1:2",
    RATE: "0",
    f"listener.name.plaintext.{RATE}": "0",
}
WITH_LOGINS = {
    "listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
    "sasl.enabled.mechanisms": "PLAIN",
    "sasl.mechanism.controller.protocol": "PLAIN",
    "sasl.mechanism.inter.broker.protocol": "PLAIN",
    "sasl.jaas.config": PLAIN_USERS[:-1] + " user_app=app-secret;",
    "sasl.username": "alice",
    "sasl.password": "alice-secret",
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:alice",
}
LINK_TEST = CheckPeerRequest(wants_padding=True)


def is_served(client, request):
    client.send(request)
    return bool(client.responses_waiting() and client.take())


def greets(client, software="library"):
    return is_served(client, ApiVersionsRequest(client_software_name=software, client_software_version="1"))


def proves_node(client):
    return greets(client, NODE_SOFTWARE) and is_served(client, LINK_TEST)


def log_in(client, user):
    client.request(SaslHandshakeRequest(mechanism="PLAIN"))
    assert not client.request(SaslAuthenticateRequest(auth_bytes=f"\0{user}\0{user}-secret".encode())).error_code


def started(settings, **limits):
    cluster = LabCluster(3, limits=Limits(**limits), **settings)
    assert cluster.run(20_000, lambda: cluster.ready)
    return cluster


def fill(cluster, node=1):
    """Connect thirty clients, and return how many of them are served."""
    return sum(greets(cluster.client(node)) for _ in range(30))


@pytest.fixture
def full():
    cluster = started({"max.connections": "2"}, reserved_connections=8, node_connections_max=40)
    assert fill(cluster) == 2
    return cluster


@pytest.mark.parametrize(
    ("settings", "limits"),
    [
        *(({name: value}, {}) for name, value in SETTINGS.items()),
        ({}, {"connections_max": 2}),
        ({}, {"connections_per_host": 2}),
    ],
)
def test_a_node_rejoins_peers_whose_clients_are_at_a_limit(settings, limits):
    cluster = started(settings, **limits)
    assert 0 < fill(cluster, 1) <= 2
    assert 0 < fill(cluster, 2) <= 2
    cluster.kill(3)
    cluster.up(3)
    assert cluster.run(20_000, lambda: cluster.ready)
    assert proves_node(cluster.client(1))
    assert not greets(cluster.client(1))


def test_nodes_neither_use_up_nor_wait_for_the_quota_of_their_address():
    cluster = started({})
    cluster.request(1, limiting({"ip": None}, connection_creation_rate=1))
    cluster.run(1000)
    assert all(proves_node(cluster.client(1)) for _ in range(30))
    assert fill(cluster) == 10
    node = cluster.client(1)
    assert proves_node(node)
    cluster.run(2000)
    assert not node.is_closed


def test_max_connections_spares_the_controller_listener_but_its_own_limit_does_not():
    cluster = started({"max.connections": "2", "listener.name.controller.max.connections": "5"})
    assert sum(greets(cluster.client(1, True)) for _ in range(9)) == 5
    assert fill(cluster) == 2


def test_a_reserved_connection_is_closed_unless_it_proves_itself_in_time(full):
    silent, claiming, node = (full.client(1) for _ in range(3))
    assert greets(claiming, NODE_SOFTWARE)
    assert proves_node(node)
    full.run(CLAIM_MS + 1)
    assert (silent.is_closed, claiming.is_closed) == (True, False)
    full.run(PROOF_MS)
    assert (claiming.is_closed, node.is_closed) == (True, False)


@pytest.mark.parametrize("software", [NODE_SOFTWARE, CLI_SOFTWARE])
@pytest.mark.parametrize("body", [MetadataRequest(topics=None), creation("t")])
def test_a_claim_gets_no_ordinary_request_served(full, software, body):
    client = full.client(1)
    assert greets(client, software)
    assert not is_served(client, body)
    assert client.is_closed


def test_a_flood_stays_within_the_reserve_and_displaces_no_node(full):
    node = full.client(1)
    assert greets(node, NODE_SOFTWARE)
    flood = []
    for _ in range(50):
        flood += [full.client(1), full.client(1)]
        greets(flood[-1], CLI_SOFTWARE)
    assert sum(not client.is_closed for client in flood) <= 7
    assert is_served(node, LINK_TEST)


def test_a_node_counts_as_full_only_when_it_closes_connections_that_it_has_not_read(full):
    broker = full.labs[1].node.broker
    before = broker.connections_turned_away
    fill(full)
    assert broker.connections_turned_away == before
    for _ in range(9):
        full.client(1)
    assert broker.connections_turned_away > before


def test_the_connections_of_nodes_are_bounded(full):
    assert all(proves_node(full.client(1)) for _ in range(60))
    assert len(full.labs[1].node.broker.sessions) <= 2 + 8 + 40


@pytest.mark.parametrize(("user", "is_node"), [("alice", True), ("app", False)])
def test_the_proof_needs_cluster_action(user, is_node):
    cluster = started(WITH_LOGINS | {"max.connections": "2"})
    fill(cluster)
    client = cluster.client(1)
    assert greets(client, NODE_SOFTWARE)
    log_in(client, user)
    assert is_served(client, LINK_TEST) == is_node


def test_clients_that_do_not_log_in_displace_each_other_and_no_node():
    cluster = started(WITH_LOGINS, logins_max=20)
    node, client = cluster.client(1), cluster.client(1)
    assert greets(node, NODE_SOFTWARE)
    fill(cluster)
    assert (node.is_closed, client.is_closed) == (False, True)


def test_a_node_is_read_after_its_greeting_and_claims_its_own_memory_although_requests_fill_that_of_clients():
    cluster = started({})
    lab = cluster.labs[1]
    backlog = lab.node.broker.backlog
    backlog.add(backlog.small, backlog.bytes_max)
    node, client = cluster.client(1), cluster.client(1)
    assert greets(node, NODE_SOFTWARE)
    assert greets(client)
    assert node.conn not in lab.paused
    claimants = {note.fields["conn"] for note in lab.notes if note.text == NODE_CLAIMED}
    assert claimants & {node.conn, client.conn} == {node.conn}


@pytest.mark.parametrize("name", SETTINGS)
def test_an_operator_undoes_a_limit_on_a_single_node(name):
    lab, admin = booted()
    assert alter(admin, 4, "", **{name: SETTINGS[name]}).error_code == 0
    assert sum(greets(lab.connect()) for _ in range(250)) == 1
    operator = lab.connect()
    assert greets(operator, CLI_SOFTWARE)
    assert operator.request(MetadataRequest(topics=())).brokers
    assert alter(operator, 4, "", **{name: None}).error_code == 0
    lab.sleep(1100)
    assert greets(lab.connect())


def test_an_operator_undoes_the_quota_of_its_own_address():
    lab, admin = booted()
    limit(admin, {"ip": None}, connection_creation_rate=1)
    assert sum(greets(lab.connect()) for _ in range(30)) == 10
    operator = lab.connect()
    assert greets(operator, CLI_SOFTWARE)
    limit(operator, {"ip": None}, connection_creation_rate=None)
    assert greets(lab.connect())


def test_large_requests_that_wait_for_a_rate_are_bounded_and_served_later():
    lab, admin = booted(config={"socket.request.max.bytes": "10000"})
    alter(admin, 4, "", **{RATE: "0"})
    clients = [lab.connect() for _ in range(3)]
    assert [greets(client, "x" * 6000) for client in clients] == [True, False, False]
    assert [client.is_closed for client in clients] == [False, False, True]
    lab.sleep(1000)
    assert clients[1].take().api_keys


def test_the_dynamic_limit_of_a_listener_must_be_valid():
    _, admin = booted()
    assert alter(admin, 4, "", **{LISTENER_MAX: "0"}).error_code == ErrorCode.INVALID_REQUEST
