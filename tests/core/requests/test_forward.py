"""Requests that only the controller can answer, sent to other nodes."""

from typing import Any

import pytest

from odradek.core.connections.session import Call
from odradek.core.errors import ErrorCode
from odradek.core.features.installed import CLIENT_APIS
from odradek.core.requests.forward import FORWARD_MS, LANE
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
def town() -> LabCluster:
    town = LabCluster(3)
    assert town.run(10_000, lambda: town.ready)
    return town


def other(town: LabCluster) -> int:
    """A node that is not the active controller."""
    return next(node for node in town.labs if node != town.controller)


def served_among_nodes(town: LabCluster) -> Any:
    """What the controller serves to other nodes."""
    return town.labs[town.controller].node.broker.served[1]


def frame_of(body: Any, version: int, correlation_id: int = 7) -> bytes:
    chunks = encode_request(type(body).__wire__.key, version, correlation_id, "someone", body)
    return b"".join(chunks)[4:]  # type: ignore[arg-type]


ANYONE = encode_versioned(DefaultPrincipalData(type="User", name="ANONYMOUS"), 0)


def enveloped(
    town: LabCluster, node: int, data: bytes, principal: bytes | None = ANYONE, address: bytes = bytes(4)
) -> Any:
    client = town.client(node, among_nodes=True)
    client.send(EnvelopeRequest(request_data=data, request_principal=principal, client_host_address=address))
    assert town.run(5_000, client.responses_waiting)
    return client.take()


def asked_raw(town: LabCluster, node: int, frame: bytes) -> bytes:
    """The bytes of an answer."""
    client = town.client(node)
    client.raw(frame)
    assert town.run(10_000, client.responses_waiting), client.is_closed
    return town.labs[node].sent[client.conn].popleft()


@pytest.mark.parametrize(("key", "version"), EVERY)
def test_every_node_gives_the_same_answer_byte_for_byte_in_every_version(
    town: LabCluster, key: int, version: int
) -> None:
    frame = frame_of(APIS[key].request(), version)
    assert asked_raw(town, other(town), frame) == asked_raw(town, town.controller, frame)


def test_a_client_of_an_old_version_deletes_topics_by_name_through_any_node(town: LabCluster) -> None:
    node = other(town)
    assert town.request(node, creation("old"), 2).topics[0].error_code == 0
    answer = town.request(node, DeleteTopicsRequest(topic_names=("old",), timeout_ms=1000), 1)
    assert [(one.name, one.error_code) for one in answer.responses] == [("old", 0)]
    assert "old" not in [one.name for one in town.request(node, MetadataRequest(topics=None)).topics]


def test_the_controller_knows_which_client_sent_a_request(town: LabCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    calls: list[Call] = []
    served = served_among_nodes(town)[19, 7]
    known = served.handler

    def look(broker: Any, call: Call, now: Any, out: Any) -> None:
        calls.append(call)
        known(broker, call, now, out)

    monkeypatch.setattr(served, "handler", look)
    client = town.client(other(town))
    client.send(CreateTopicsRequest(), client_id="someone")
    assert town.run(5_000, client.responses_waiting)

    (call,) = calls
    assert (call.client_id, call.session.peer[0]) == ("someone", "127.0.0.1")
    assert call.session.principal == "User:ANONYMOUS"


def test_an_answer_comes_back_with_its_header(town: LabCluster) -> None:
    answer = enveloped(town, town.controller, frame_of(creation("with header"), 7, 99))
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
def test_what_may_not_be_in_an_envelope_is_refused(town: LabCluster, data: bytes, code: ErrorCode) -> None:
    assert enveloped(town, town.controller, data).error_code == code


def test_envelopes_are_served_to_nodes_only(town: LabCluster) -> None:
    served = [
        one.api_key
        for one in town.request(1, ApiVersionsRequest(client_software_name="a", client_software_version="1")).api_keys
    ]
    assert 58 not in served
    client = town.client(1)
    client.send(EnvelopeRequest())
    assert client.is_closed


def test_a_request_outlives_the_controller_that_had_it() -> None:
    town = LabCluster(3)
    assert town.run(10_000, lambda: town.ready)
    first, node = town.controller, other(town)
    client = town.client(node)
    town.cut.add((first, node))  # It gets the request, and its answer goes nowhere.
    client.send(creation("t"))
    town.run(50)
    assert not client.responses_waiting()
    town.kill(first)

    assert town.run(60_000, client.responses_waiting)

    assert client.take().topics[0].error_code in (0, ErrorCode.TOPIC_ALREADY_EXISTS)
    assert town.labs[node].noted("request to the controller lost")


def test_a_request_outlives_the_lead_of_the_very_node_it_came_to() -> None:
    town = LabCluster(3)
    assert town.run(10_000, lambda: town.ready)
    first = town.controller
    metadata = town.labs[first].node.broker.metadata
    others = [node for node in town.labs if node != first]
    town.cut |= {pair for node in others for pair in ((first, node), (node, first))}
    client = town.client(first)
    client.send(creation("t"))
    assert town.run(60_000, lambda: metadata.controller is None)
    assert not client.responses_waiting()
    town.cut.clear()

    assert town.run(60_000, client.responses_waiting)

    assert client.take().topics[0].error_code == 0
    assert town.labs[first].noted("request to the controller lost")


def test_a_lost_request_is_retried_after_growing_pauses_and_noted_once(monkeypatch: pytest.MonkeyPatch) -> None:
    town = LabCluster(3)
    assert town.run(10_000, lambda: town.ready)
    node = other(town)
    lab = town.labs[node]
    links, tries = lab.node.broker.links, []
    ask = links.send_request
    monkeypatch.setattr(links, "send_request", lambda lane, *more: (tries.append(lane), ask(lane, *more)))
    town.cut |= {(node, one) for one in town.labs}
    town.client(node).send(creation("t"))
    town.run(3_000)
    assert 3 < tries.count(LANE) < 12
    assert len([note for note in lab.notes if note.text == "request to the controller lost"]) == 1


def test_a_client_is_cut_off_when_the_controller_cannot_read_what_it_asks(monkeypatch: pytest.MonkeyPatch) -> None:
    """Its next connection learns what is served then."""
    town = LabCluster(3)
    assert town.run(10_000, lambda: town.ready)
    monkeypatch.delitem(served_among_nodes(town), (19, 6))
    client = town.client(other(town))
    client.send(creation("t"), 6)
    town.run(1_000)
    assert client.is_closed and not client.responses_waiting()


@pytest.fixture
def leaderless() -> LabCluster:
    """The controller of three nodes, after the others stopped: there is no active controller."""
    town = LabCluster(3)
    assert town.run(10_000, lambda: town.ready)
    last = town.controller
    for node in [node for node in town.labs if node != last]:
        town.kill(node)
    town.run(5_000)
    return town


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
