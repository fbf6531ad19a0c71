"""The requests of nodes need only CLUSTER_ACTION and pay no quota. The nearest requests of clients get no such help."""

from collections import deque

import pytest

from odradek.core.cluster.links import versions_request
from odradek.core.controller.state.image import TOPIC_RESOURCE
from odradek.core.errors import ErrorCode
from odradek.core.events import Spent
from odradek.core.types import MS
from odradek.core.wire.metadata import MetadataRequest
from odradek.core.wire.registry import NAMES
from odradek.sim.clients.contents import codes, filled
from tests.support.exchanges import (
    alter,
    batch,
    booted,
    create,
    creation,
    fetching,
    listing,
    production,
    read_all,
)
from tests.support.lab_cluster import LabCluster
from tests.support.secured import SETTINGS, as_user, grant, granting, limit, revoking, secured

NODE_RIGHT = "CLUSTER_ACTION CLUSTER"
DENIALS = {29, 30, 31, 53}


def example(api, **values):
    return filled(NAMES[api].request, NAMES[api].settled, **values), NAMES[api].settled


def to_both_topics():
    request = production("dlq.t", batch(b"letter"))
    request.topic_data += production("t", batch(b"record")).topic_data
    return request


OF_NODES = {
    "confirmation": (fetching("t", (0, -1), max_bytes=0, min_bytes=0), 12),
    "dead letter": (production("dlq.t", batch(b"letter")), 12),
    "end offset": (listing("t", -1), 10),
    "marker": example("WriteTxnMarkers"),
    "transaction state": example("DescribeTransactions"),
    "transaction states in sub-requests": example(
        "DescribeTransactions", transactional_ids=tuple(map(str, range(800)))
    ),
}
OF_CLIENTS = {
    "produce": (production("t", batch(b"record")), 12),
    "produce beside a dead letter": (to_both_topics(), 12),
    "fetch": (fetching("t", (0, 0)), 12),
    "fetch of one batch": (fetching("t", (0, 0), max_bytes=0), 12),
    "fetch beside a confirmation": (fetching("t", (1, -1), (0, 0), max_bytes=0), 12),
    "fetch session": (fetching("t", (0, -1), max_bytes=0, session=(0, 0)), 12),
    "topic creation": (creation("new"), 7),
}


def prepared(*rights, has_acls=True):
    """Return a node on which the user `app` has these rights and is over its quotas, and a super user."""
    lab, root = secured()[:2] if has_acls else booted()
    create(root, "t", 2)
    create(root, "dlq.t", errors_deadletterqueue_group_enable="true")
    if rights:
        grant(root, *rights)
    limit(root, {"user": "app"}, request_percentage=1, producer_byte_rate=1, consumer_byte_rate=1)
    greedy = as_user(lab.connect())
    greedy.request(MetadataRequest(topics=()))
    lab.feed(Spent(greedy.conn, 500 * MS))
    return lab, root


def like_a_node(lab):
    client = as_user(lab.connect())
    client.request(versions_request(b""), 4)
    return client


def treatment(client, request, version):
    """Send a request with a node's client id, and return what has happened to it."""
    broker = client.lab.node.broker
    broker.backlog.timed_started = timed = deque()  # A call that is timed shows here.
    for served in broker.sessions[client.conn].handlers.values():
        served.calls_until_timed = 1
    client.send(request, version, client_id="node-2")
    seen = {
        "denied": codes(client.take()) & DENIALS,
        "throttled": client.conn in client.lab.paused,
        "from a node": timed[0].call.is_node_traffic,
    }
    return {name for name, holds in seen.items() if holds}


@pytest.mark.parametrize("name", OF_NODES)
@pytest.mark.parametrize("has_acls", [False, True])
def test_a_request_of_a_node_is_neither_denied_nor_throttled_however_often_it_is_repeated(name, has_acls):
    lab, _ = prepared(NODE_RIGHT) if has_acls else prepared(has_acls=False)
    node = like_a_node(lab)

    assert [treatment(node, *OF_NODES[name]) for _ in range(3)] == [{"from a node"}] * 3


@pytest.mark.parametrize("name", OF_NODES)
def test_the_same_request_without_cluster_action_is_a_request_of_a_client(name):
    lab, _ = prepared()

    assert treatment(like_a_node(lab), *OF_NODES[name]) == {"denied", "throttled"}


@pytest.mark.parametrize("name", OF_CLIENTS)
def test_cluster_action_permits_no_request_of_a_client(name):
    lab, root = prepared(NODE_RIGHT)

    assert treatment(like_a_node(lab), *OF_CLIENTS[name]) == {"denied", "throttled"}
    assert read_all(root, "t") == read_all(root, "dlq.t") == []


@pytest.mark.parametrize("name", [*OF_CLIENTS, "dead letter", "end offset", "transaction state"])
def test_without_acls_an_application_with_the_client_id_of_a_node_is_throttled(name):
    lab, _ = prepared(has_acls=False)

    assert treatment(as_user(lab.connect()), *(OF_CLIENTS | OF_NODES)[name]) == {"throttled"}


def test_dead_letters_are_written_only_while_their_topic_takes_them():
    lab, root = prepared(NODE_RIGHT)
    node = like_a_node(lab)
    treatment(node, *OF_NODES["dead letter"])

    alter(root, TOPIC_RESOURCE, "dlq.t", errors_deadletterqueue_group_enable="false")

    assert "denied" in treatment(node, *OF_NODES["dead letter"])
    assert read_all(root, "dlq.t") == [b"letter"]


def test_a_dead_letter_for_a_topic_that_is_not_known_yet_is_not_throttled():
    lab, _ = prepared(NODE_RIGHT)
    request = production("", batch(b"letter"))
    request.topic_data[0].topic_id = b"u" * 16

    assert treatment(like_a_node(lab), request, 13) == {"from a node"}


def test_a_produce_that_waits_for_the_creation_of_an_ordinary_topic_is_denied():
    lab, root, _ = secured("t")
    grant(root, NODE_RIGHT, "READ TOPIC t", "CREATE TOPIC new")
    node = like_a_node(lab)
    node.send(fetching("t", (0, 0), wait_ms=5000), 12)
    node.send(creation("new"))
    node.send(production("new", batch(b"record")), 12, client_id="node-2")

    root.request(production("t", batch(b"ends the fetch")), 12)

    assert [codes(node.take()) for _ in range(3)][-1] == {ErrorCode.TOPIC_AUTHORIZATION_FAILED}
    assert read_all(root, "new") == []


@pytest.mark.parametrize("name", ["confirmation", "dead letter"])
def test_a_change_of_the_right_takes_effect_on_an_open_connection(name):
    lab, root, _ = secured("t")
    create(root, "dlq.t", errors_deadletterqueue_group_enable="true")
    node = like_a_node(lab)
    assert "denied" in treatment(node, *OF_NODES[name])
    grant(root, NODE_RIGHT)
    assert "denied" not in treatment(node, *OF_NODES[name])
    root.request(revoking())
    assert "denied" in treatment(node, *OF_NODES[name])


@pytest.mark.parametrize(
    ("body", "client_id", "is_denied"),
    [
        (creation("new"), "node-2", False),
        (creation("new"), "tool", True),
        *[
            (example(api, voter_id=voter)[0], "node-2", voter != 2)
            for api in ("AddRaftVoter", "RemoveRaftVoter")
            for voter in (2, 3)
        ],
    ],
)
def test_at_a_controller_a_node_may_create_topics_and_change_its_own_vote(body, client_id, is_denied):
    cluster = LabCluster(2, roles={2: "broker"}, **SETTINGS)
    assert cluster.run(20_000, lambda: cluster.ready)
    cluster.request(1, granting(NODE_RIGHT))
    node = as_user(cluster.client(1, among_nodes=True))

    node.send(body, client_id=client_id)

    assert cluster.run(10_000, node.responses_waiting)
    assert bool(codes(node.take()) & DENIALS) == is_denied
