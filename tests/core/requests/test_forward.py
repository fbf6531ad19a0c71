"""Requests that only the controller can answer, sent to other nodes."""

from typing import Any

import pytest

from odradek.core.cluster.controllers import FORWARDING_LANE
from odradek.core.connections.session import Call
from odradek.core.errors import ErrorCode
from odradek.core.features.installed import CLIENT_APIS
from odradek.core.requests.forward import FORWARD_MS
from odradek.core.wire.envelope import DefaultPrincipalData, EnvelopeRequest
from odradek.core.wire.frames import decode_response, encode_request
from odradek.core.wire.metadata import MetadataRequest
from odradek.core.wire.registry import APIS
from odradek.core.wire.structs import encode_versioned
from odradek.core.wire.topics import CreateTopicsRequest, DeleteTopicsRequest
from odradek.core.wire.versions import ApiVersionsRequest
from tests.support.exchanges import creation
from tests.support.lab_cluster import LabCluster

DECIDED = [key for key, api in CLIENT_APIS.items() if api.answered_by.controller]
EVERY = [(key, version) for key in sorted(DECIDED) for version in range(APIS[key].lowest, APIS[key].settled + 1)]


@pytest.fixture(scope="module")
def cluster() -> LabCluster:
    cluster = LabCluster(3)
    assert cluster.run(10_000, lambda: cluster.ready)
    return cluster


def other(cluster: LabCluster) -> int:
    """A node that is not the active controller."""
    return next(node for node in cluster.labs if node != cluster.controller)


def served_among_nodes(cluster: LabCluster) -> Any:
    """What the controller serves to other nodes."""
    return cluster.labs[cluster.controller].node.broker.handlers_by_listener[1]


def frame_of(body: Any, version: int, correlation_id: int = 7) -> bytes:
    chunks = encode_request(type(body).__wire__.key, version, correlation_id, "someone", body)
    return b"".join(chunks)[4:]  # type: ignore[arg-type]


ANYONE = encode_versioned(DefaultPrincipalData(type="User", name="ANONYMOUS"), 0)


def enveloped(
    cluster: LabCluster, node: int, data: bytes, principal: bytes | None = ANYONE, address: bytes = bytes(4)
) -> Any:
    client = cluster.client(node, among_nodes=True)
    client.send(EnvelopeRequest(request_data=data, request_principal=principal, client_host_address=address))
    assert cluster.run(5_000, client.responses_waiting)
    return client.take()


def asked_raw(cluster: LabCluster, node: int, frame: bytes) -> bytes:
    """The bytes of an answer."""
    client = cluster.client(node)
    client.raw(frame)
    assert cluster.run(10_000, client.responses_waiting), client.is_closed
    return cluster.labs[node].sent[client.conn].popleft()


@pytest.mark.parametrize(("key", "version"), EVERY)
def test_every_node_gives_the_same_answer_byte_for_byte_in_every_version(
    cluster: LabCluster, key: int, version: int
) -> None:
    frame = frame_of(APIS[key].request(), version)
    assert asked_raw(cluster, other(cluster), frame) == asked_raw(cluster, cluster.controller, frame)


def test_a_client_of_an_old_version_deletes_topics_by_name_through_any_node(cluster: LabCluster) -> None:
    node = other(cluster)
    assert cluster.request(node, creation("old"), 2).topics[0].error_code == 0
    answer = cluster.request(node, DeleteTopicsRequest(topic_names=("old",), timeout_ms=1000), 1)
    assert [(response.name, response.error_code) for response in answer.responses] == [("old", 0)]
    assert "old" not in [topic.name for topic in cluster.request(node, MetadataRequest(topics=None)).topics]


def test_the_controller_knows_which_client_sent_a_request(cluster: LabCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    calls: list[Call] = []
    served = served_among_nodes(cluster)[19, 7]
    known = served.handler

    def look(broker: Any, call: Call, now: Any, out: Any) -> None:
        calls.append(call)
        known(broker, call, now, out)

    monkeypatch.setattr(served, "handler", look)
    client = cluster.client(other(cluster))
    client.send(CreateTopicsRequest(), client_id="someone")
    assert cluster.run(5_000, client.responses_waiting)

    (call,) = calls
    assert (call.client_id, call.session.peer[0]) == ("someone", "127.0.0.1")
    assert call.session.principal == "User:ANONYMOUS"


def test_an_answer_comes_back_with_its_header(cluster: LabCluster) -> None:
    answer = enveloped(cluster, cluster.controller, frame_of(creation("with header"), 7, 99))
    correlation_id, body = decode_response(19, 7, memoryview(answer.response_data))
    assert (correlation_id, body.topics[0].error_code) == (99, ErrorCode.INVALID_TOPIC_EXCEPTION)


@pytest.mark.parametrize(
    ("data", "code"),
    [
        (b"", ErrorCode.UNSUPPORTED_VERSION),
        (b"\0\x13\0\7" + bytes(6), ErrorCode.UNSUPPORTED_VERSION),
        (b"\0\x13\0\x63" + bytes(20), ErrorCode.UNSUPPORTED_VERSION),
        (frame_of(MetadataRequest(), 12), ErrorCode.INVALID_REQUEST),
        (frame_of(EnvelopeRequest(), 0), ErrorCode.INVALID_REQUEST),
    ],
    ids=["empty", "cut short", "unknown version", "not for the controller", "an envelope"],
)
def test_what_may_not_be_in_an_envelope_is_refused(cluster: LabCluster, data: bytes, code: ErrorCode) -> None:
    assert enveloped(cluster, cluster.controller, data).error_code == code


def test_envelopes_are_served_to_nodes_only(cluster: LabCluster) -> None:
    served = [
        api.api_key
        for api in cluster.request(
            1, ApiVersionsRequest(client_software_name="a", client_software_version="1")
        ).api_keys
    ]
    assert 58 not in served
    client = cluster.client(1)
    client.send(EnvelopeRequest())
    assert client.is_closed


def test_a_request_outlives_the_controller_that_had_it() -> None:
    cluster = LabCluster(3)
    assert cluster.run(10_000, lambda: cluster.ready)
    first, node = cluster.controller, other(cluster)
    client = cluster.client(node)
    cluster.cut.add((first, node))  # It gets the request, and its answer goes nowhere.
    client.send(creation("t"))
    cluster.run(50)
    assert not client.responses_waiting()
    cluster.kill(first)

    assert cluster.run(60_000, client.responses_waiting)

    assert client.take().topics[0].error_code in (0, ErrorCode.TOPIC_ALREADY_EXISTS)
    assert cluster.labs[node].noted("request to the controller lost")


@pytest.mark.parametrize("becomes_controller", [False, True])
def test_a_request_at_a_hung_controller_goes_to_its_successor_at_once(becomes_controller: bool) -> None:
    cluster = LabCluster(4, roles={4: "broker"})
    assert cluster.run(10_000, lambda: cluster.ready)
    hung = cluster.controller
    clients = {node: cluster.client(node) for node in cluster.labs if node != hung}
    for node in clients:
        cluster.request(node, creation(f"before-{node}"))
    del cluster.labs[hung]  # Its connections stay open.
    for node, client in clients.items():
        client.send(creation(f"during-{node}"))
    assert cluster.run(10_000, lambda: cluster.controller)

    node = cluster.controller if becomes_controller else 4
    assert cluster.run(500, lambda: f"during-{node}" in cluster.labs[node].node.broker.topics)
    assert cluster.run(9000, clients[node].responses_waiting)  # The hung node is a live broker for one more session.
    assert clients[node].take().topics[0].error_code == ErrorCode.NONE


def test_a_request_outlives_the_lead_of_the_very_node_it_came_to() -> None:
    cluster = LabCluster(3)
    assert cluster.run(10_000, lambda: cluster.ready)
    first = cluster.controller
    metadata = cluster.labs[first].node.broker.metadata
    others = [node for node in cluster.labs if node != first]
    cluster.cut |= {pair for node in others for pair in ((first, node), (node, first))}
    client = cluster.client(first)
    client.send(creation("t"))
    assert cluster.run(60_000, lambda: metadata.controller is None)
    assert not client.responses_waiting()
    cluster.cut.clear()

    assert cluster.run(60_000, client.responses_waiting)

    assert client.take().topics[0].error_code == 0
    assert cluster.labs[first].noted("request to the controller lost")


@pytest.mark.interpreted
def test_a_lost_request_is_retried_after_growing_pauses_and_noted_once(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = LabCluster(3)
    assert cluster.run(10_000, lambda: cluster.ready)
    node = other(cluster)
    lab = cluster.labs[node]
    links, tries = lab.node.broker.links, []
    ask = links.send_request
    monkeypatch.setattr(links, "send_request", lambda lane, *more: (tries.append(lane), ask(lane, *more)))
    cluster.cut |= {(node, lab) for lab in cluster.labs}
    cluster.client(node).send(creation("t"))
    cluster.run(3_000)
    assert 3 < tries.count(FORWARDING_LANE) < 12
    assert len([note for note in lab.notes if note.text == "request to the controller lost"]) == 1


def test_a_client_is_cut_off_when_the_controller_cannot_read_what_it_asks(monkeypatch: pytest.MonkeyPatch) -> None:
    """Its next connection learns what is served then."""
    cluster = LabCluster(3)
    assert cluster.run(10_000, lambda: cluster.ready)
    monkeypatch.delitem(served_among_nodes(cluster), (19, 6))
    client = cluster.client(other(cluster))
    client.send(creation("t"), 6)
    cluster.run(1_000)
    assert client.is_closed and not client.responses_waiting()


@pytest.fixture
def leaderless() -> LabCluster:
    """The controller of three nodes, after the others stopped: there is no active controller."""
    cluster = LabCluster(3)
    assert cluster.run(10_000, lambda: cluster.ready)
    last = cluster.controller
    for node in [node for node in cluster.labs if node != last]:
        cluster.kill(node)
    cluster.run(5_000)
    return cluster


def test_a_call_that_waited_too_long_for_a_controller_is_refused(leaderless: LabCluster) -> None:
    (last,) = leaderless.labs
    client = leaderless.client(last)
    client.send(creation("t"))
    assert not leaderless.run(FORWARD_MS - 1, client.responses_waiting)
    assert leaderless.run(1, client.responses_waiting)
    assert client.take().topics[0].error_code == ErrorCode.NOT_CONTROLLER


def test_a_connection_that_closes_before_there_is_a_controller_leaves_nothing_behind(leaderless: LabCluster) -> None:
    (last,) = leaderless.labs
    broker = leaderless.labs[last].node.broker
    client = leaderless.client(last)
    client.send(creation("t"))
    assert (len(broker.parked), len(broker.metadata.waiting.calls)) == (1, 1)
    client.close()
    assert (broker.parked, broker.metadata.waiting.calls) == ({}, {})


@pytest.mark.parametrize("controller_dies", [False, True])
def test_a_creation_whose_response_was_lost_between_the_nodes_succeeds(controller_dies: bool) -> None:
    cluster = LabCluster(3)
    assert cluster.run(10_000, lambda: cluster.ready)
    node, controller = other(cluster), cluster.controller
    client = cluster.client(node)
    cluster.request(node, creation("opens-the-connection"))
    cluster.cut.add((controller, node))
    client.send(creation("orders"))
    metadata = cluster.labs[controller].node.broker.metadata
    assert cluster.run(1000, lambda: "orders" in metadata.image.topics)

    (cluster.kill if controller_dies else cluster.disconnect)(controller)
    cluster.cut.clear()

    assert cluster.run(20_000, client.responses_waiting)
    (result,) = client.take().topics
    assert (result.error_code, result.topic_id) == (0, metadata.image.topics["orders"].topic_id)


def test_a_second_creation_by_the_client_is_still_rejected(cluster: LabCluster) -> None:
    codes = [cluster.request(other(cluster), creation("twice")).topics[0].error_code for _ in range(2)]

    assert codes == [0, ErrorCode.TOPIC_ALREADY_EXISTS]
