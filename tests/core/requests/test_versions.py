"""ApiVersions: what is advertised, and the answer that must work for any client."""

import struct
from typing import Any

import pytest

from odradek.core.cluster.controllers import LANE
from odradek.core.cluster.links import LinkKey
from odradek.core.controller.state import level
from odradek.core.errors import ErrorCode
from odradek.core.features.installed import CLIENT_APIS
from odradek.core.requests.versions import served_range
from odradek.core.wire.frames import decode_response
from odradek.core.wire.registry import APIS, OWN_KEYS
from odradek.core.wire.versions import ApiVersionsRequest
from tests.support.exchanges import booted
from tests.support.lab import Client
from tests.support.lab_cluster import LabCluster

KAFKAS_KEYS = {key for key in CLIENT_APIS if key < OWN_KEYS}
PEOPLE = ("librdkafka", "2.16.0")


def ask(client: Client, version: int, name: str = PEOPLE[0], software: str = PEOPLE[1]) -> Any:
    request = ApiVersionsRequest()
    if version >= 3:
        request.client_software_name, request.client_software_version = name, software
    return client.request(request, version)


@pytest.mark.parametrize("version", range(5))
def test_every_version_lists_the_served_apis_of_kafka(version: int) -> None:
    _, client = booted()
    answer = ask(client, version)
    assert answer.error_code == 0
    assert [api.api_key for api in answer.api_keys] == sorted(KAFKAS_KEYS - {71, 72})


@pytest.mark.parametrize("software", ["odradek", "odradek-cli"])
def test_our_own_nodes_and_commands_get_our_own_apis_too(software: str) -> None:
    _, client = booted()
    assert [api.api_key for api in ask(client, 3, software).api_keys] == sorted(CLIENT_APIS.keys() - {71, 72})


def test_what_is_advertised_is_served_and_declared() -> None:
    _, client = booted()
    for api in ask(client, 4).api_keys:
        low, high = served_range(api.api_key)
        assert api.max_version == high <= APIS[api.api_key].highest
        assert api.min_version == (0 if api.api_key == 0 else low)


def test_the_levels_of_features_are_told_the_quorums_own_too() -> None:
    _, client = booted()
    answer = ask(client, 4)
    levels = {feature.name: feature.max_version_level for feature in answer.finalized_features}
    assert levels == {
        "group.version": 1,
        "share.version": 2,
        "streams.version": 1,
        "transaction.version": 2,
        "eligible.leader.replicas.version": 1,
        "kraft.version": 1,
        "metadata.version": 25,
        level.FEATURE: level.NEWEST,
    }
    assert set(levels) == {feature.name for feature in answer.supported_features}


def test_what_is_passed_on_is_advertised_as_the_controller_has_it() -> None:
    """It may be older in the middle of a rolling upgrade."""
    cluster = LabCluster(3)
    assert cluster.run(10_000, lambda: cluster.ready)
    other = next(node for node in cluster.labs if node != cluster.controller)
    where = cluster.labs[other].node.broker.metadata.controller_address
    link = cluster.labs[other].node.broker.links.links[LinkKey(LANE, where.host, where.port)]
    del link.api_versions[57]
    link.api_versions |= {1: (4, 5), 19: (3, 6)}

    told = {
        api.api_key: (api.min_version, api.max_version)
        for api in cluster.request(other, ApiVersionsRequest(), 0).api_keys
    }
    assert (told[1][1], told[19]) == (served_range(1)[1], (3, 6))
    assert sorted(KAFKAS_KEYS) == sorted([*told, 57, 71, 72])
    among = cluster.request(other, ApiVersionsRequest(), 0, among_nodes=True).api_keys
    assert {api.api_key: api.max_version for api in among}[19] == served_range(19)[1]


@pytest.mark.parametrize("version", [6, 99, 32767])
def test_an_unknown_version_is_answered_in_the_shape_of_version_0(version: int) -> None:
    """Hard requirement 1, KIP-511."""
    lab, client = booted()
    client.raw(struct.pack(">hhih", 18, version, 7, -1) + b"whatever the future holds")
    frame = lab.sent[client.conn].popleft()
    correlation, body = decode_response(18, 0, memoryview(frame)[4:])
    assert (correlation, body.error_code) == (7, ErrorCode.UNSUPPORTED_VERSION)
    assert [(api.api_key, api.min_version, api.max_version) for api in body.api_keys] == [(18, 0, 5)]
    assert not client.is_closed
    assert ask(client, 0).error_code == 0


@pytest.mark.parametrize("version", range(5))
def test_the_response_header_never_has_tags(version: int) -> None:
    """Hard requirement 1: also the flexible versions answer with header version 0."""
    lab, client = booted()
    request = ApiVersionsRequest()
    if version >= 3:
        request.client_software_name, request.client_software_version = PEOPLE
    client.send(request, version)
    frame = lab.sent[client.conn].popleft()
    # Behind the size and the correlation id there is the error code at once.
    assert frame[8:10] == b"\0\0"


@pytest.mark.parametrize(
    ("name", "software"), [("", "1"), ("x", ""), ("a b", "1"), ("-x", "1"), ("x", "1-"), ("ä", "1"), ("aäa", "1")]
)
def test_an_impossible_client_name_is_refused(name: str, software: str) -> None:
    _, client = booted()
    assert ask(client, 3, name, software).error_code == ErrorCode.INVALID_REQUEST


@pytest.mark.parametrize(("name", "software"), [("x", "1"), ("kafka-python", "3.0.12"), ("a.b-c", "1.0-SNAPSHOT")])
def test_a_possible_client_name_is_served(name: str, software: str) -> None:
    _, client = booted()
    assert ask(client, 4, name, software).error_code == 0


@pytest.mark.parametrize(
    ("cluster_id", "node_id", "code"),
    [
        (None, -1, ErrorCode.NONE),
        ("lab", 0, ErrorCode.NONE),
        ("lab", 1, ErrorCode.REBOOTSTRAP_REQUIRED),
        ("other", 0, ErrorCode.REBOOTSTRAP_REQUIRED),
        ("lab", -1, ErrorCode.INVALID_REQUEST),
        (None, 0, ErrorCode.INVALID_REQUEST),
    ],
)
def test_a_client_that_expects_another_broker_begins_again(cluster_id: str | None, node_id: int, code: int) -> None:
    _, client = booted()
    client.send(
        ApiVersionsRequest(
            client_software_name="java", client_software_version="4.4.0", cluster_id=cluster_id, node_id=node_id
        ),
        5,
    )
    answer = client.take()
    assert (answer.error_code, bool(answer.api_keys)) == (code, not code)


def test_a_controller_listener_does_not_compare_the_expected_node() -> None:
    cluster = LabCluster(1)
    assert cluster.run(10_000, lambda: cluster.ready)
    cluster_id = cluster.labs[1].node.broker.metadata.image.cluster_id
    request = ApiVersionsRequest(
        client_software_name="a", client_software_version="1", cluster_id=cluster_id, node_id=2
    )
    assert cluster.request(1, request, 5, among_nodes=True).error_code == 0


def test_unstable_versions_are_not_advertised() -> None:
    _, client = booted()
    assert {api.api_key: api.max_version for api in ask(client, 4).api_keys}[22] == 5
