"""From frames to handlers: every API in every version, and invalid bytes."""

import struct
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from odradek.core.effects import Sync
from odradek.core.features.installed import CLIENT_APIS
from odradek.core.requests.versions import served_range
from odradek.core.wire.brokers import UnregisterBrokerRequest, UnregisterControllerRequest
from odradek.core.wire.cluster import DescribeClusterRequest
from odradek.core.wire.commits import OffsetCommitRequest, OffsetDeleteRequest, OffsetFetchRequest
from odradek.core.wire.configs import (
    AlterConfigsRequest,
    DescribeConfigsRequest,
    DescribeConfigsResource,
    IncrementalAlterConfigsRequest,
    ListConfigResourcesRequest,
)
from odradek.core.wire.consumer_groups import ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest
from odradek.core.wire.features import UpdateFeaturesRequest
from odradek.core.wire.fetch import FetchRequest
from odradek.core.wire.groups import DeleteGroupsRequest, DescribeGroupsRequest, ListGroupsRequest
from odradek.core.wire.log_dirs import AlterReplicaLogDirsRequest, DescribeLogDirsRequest
from odradek.core.wire.membership import (
    FindCoordinatorRequest,
    HeartbeatRequest,
    JoinGroupRequest,
    LeaveGroupRequest,
    MemberIdentity,
    SyncGroupRequest,
)
from odradek.core.wire.metadata import DescribeTopicPartitionsRequest, MetadataRequest
from odradek.core.wire.offsets import DeleteRecordsRequest, ListOffsetsRequest, OffsetForLeaderEpochRequest
from odradek.core.wire.placement import (
    AlterPartitionReassignmentsRequest,
    ElectLeadersRequest,
    ListPartitionReassignmentsRequest,
)
from odradek.core.wire.produce import ProduceRequest
from odradek.core.wire.producers import DescribeProducersRequest, InitProducerIdRequest
from odradek.core.wire.quorum import AddRaftVoterRequest, DescribeQuorumRequest, RemoveRaftVoterRequest
from odradek.core.wire.registry import APIS
from odradek.core.wire.streams import StreamsGroupDescribeRequest, StreamsGroupHeartbeatRequest
from odradek.core.wire.telemetry import GetTelemetrySubscriptionsRequest, PushTelemetryRequest
from odradek.core.wire.topics import CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest
from odradek.core.wire.trash import DescribeTrashRequest, EmptyTrashRequest, RestoreTopicsRequest
from odradek.core.wire.versions import ApiVersionsRequest
from tests.support.exchanges import (
    LATEST,
    batch,
    booted,
    create,
    creation,
    fetched,
    fetching,
    find,
    join_alone,
    joining,
    listing,
    produced,
    production,
    values,
)
from tests.support.lab import Client, Lab

PLAIN: dict[int, Any] = {
    0: ProduceRequest(acks=1, timeout_ms=1),
    1: FetchRequest(),
    2: ListOffsetsRequest(replica_id=-1),
    3: MetadataRequest(topics=()),
    8: OffsetCommitRequest(group_id="g"),
    9: OffsetFetchRequest(),
    10: FindCoordinatorRequest(),
    11: JoinGroupRequest(group_id="g", session_timeout_ms=10_000),
    12: HeartbeatRequest(group_id="g"),
    13: LeaveGroupRequest(group_id="g"),
    14: SyncGroupRequest(group_id="g"),
    15: DescribeGroupsRequest(),
    16: ListGroupsRequest(),
    **{key: APIS[key].request() for key in (17, 36, 38, 39, 40, 41, 50, 51)},
    18: ApiVersionsRequest(),
    19: CreateTopicsRequest(),
    20: DeleteTopicsRequest(),
    21: DeleteRecordsRequest(),
    22: InitProducerIdRequest(transactional_id=None, transaction_timeout_ms=1),
    23: OffsetForLeaderEpochRequest(),
    **{key: APIS[key].request() for key in (24, 25, 26, 27, 28, 65, 66)},
    32: DescribeConfigsRequest(),
    33: AlterConfigsRequest(),
    34: AlterReplicaLogDirsRequest(),
    35: DescribeLogDirsRequest(topics=None),
    37: CreatePartitionsRequest(),
    42: DeleteGroupsRequest(),
    43: ElectLeadersRequest(topic_partitions=()),
    44: IncrementalAlterConfigsRequest(),
    45: AlterPartitionReassignmentsRequest(),
    46: ListPartitionReassignmentsRequest(),
    47: OffsetDeleteRequest(group_id="g"),
    55: DescribeQuorumRequest(),
    57: UpdateFeaturesRequest(),
    60: DescribeClusterRequest(),
    61: DescribeProducersRequest(),
    64: UnregisterBrokerRequest(broker_id=9),
    94: UnregisterControllerRequest(controller_id=9),
    68: ConsumerGroupHeartbeatRequest(),
    88: StreamsGroupHeartbeatRequest(),
    89: StreamsGroupDescribeRequest(),
    69: ConsumerGroupDescribeRequest(),
    71: GetTelemetrySubscriptionsRequest(),
    72: PushTelemetryRequest(),
    74: ListConfigResourcesRequest(),
    75: DescribeTopicPartitionsRequest(),
    **{key: APIS[key].request() for key in (76, 77, 78, 79, 83, 84, 85, 86, 87, 90, 91, 92)},
    20032: APIS[20032].request(),
    80: AddRaftVoterRequest(),
    81: RemoveRaftVoterRequest(),
    **{
        key: APIS[key].request() for key in (29, 30, 31, 48, 49, 20000, 20001, 20002, 20011, 20020, 20021, 20030, 20031)
    },
    20040: DescribeTrashRequest(),
    20041: RestoreTopicsRequest(),
    20042: EmptyTrashRequest(),
    **{key: APIS[key].request() for key in (20060, 20070, 20071)},
}
EVERY = [(key, version) for key in CLIENT_APIS for version in range(served_range(key)[0], served_range(key)[1] + 1)]


def header(key: int, version: int, correlation: int = 1) -> bytes:
    return struct.pack(">hhih", key, version, correlation, -1)


@pytest.mark.parametrize(("key", "version"), EVERY)
def test_an_almost_empty_request_is_answered_in_every_version_of_every_api(key: int, version: int) -> None:
    assert key in PLAIN, f"add an almost empty {APIS[key].request.__name__} to PLAIN in this file"
    _, client = booted()
    answer = client.request(PLAIN[key], version)
    assert type(answer) is APIS[key].response
    assert not client.is_closed


@pytest.mark.parametrize(("key", "version"), [(0, 0), (0, 2), (0, 14), (1, 3), (1, 19), (3, 14), (22, 6), (23, 1)])
def test_a_version_that_is_not_served_closes_the_connection(key: int, version: int) -> None:
    lab, client = booted()
    client.raw(header(key, version) + bytes(50))
    assert client.is_closed
    assert client.responses_waiting() == 0
    assert lab.noted("request not served, connection closed")


@pytest.mark.parametrize("key", [4, 7, 69, 999, -1])
def test_an_api_that_is_not_served_closes_the_connection(key: int) -> None:
    _, client = booted()
    client.raw(header(key, 0) + bytes(50))
    assert client.is_closed


def test_frames_behind_a_bad_one_are_not_served() -> None:
    _, client = booted()
    client.raw(b"nonsense")
    client.raw(header(3, 1) + struct.pack(">i", -1))
    assert (client.is_closed, client.responses_waiting()) == (True, 0)


LAB = Lab()


@settings(max_examples=150, deadline=None)
@given(st.sampled_from(EVERY), st.binary(max_size=60))
def test_whatever_the_bytes_one_answer_or_the_end(api: tuple[int, int], body: bytes) -> None:
    lab = LAB if LAB.node.broker.ready else LAB.boot()
    client: Client = lab.connect()
    client.raw(header(*api) + body)
    assert client.is_closed or client.responses_waiting() <= 1
    assert lab.halted is None
    client.close()
    assert lab.node.broker.sessions == {}


def test_metadata_is_that_of_the_moment_when_the_response_is_sent() -> None:
    """A client that waits for an acknowledgement looks for the new leader on the same connection."""
    lab, client = booted()
    create(client, "old")
    client.send(fetching("old", (0, 0), wait_ms=1_000), 12)
    client.send(MetadataRequest(topics=None), 12)
    client.send(DescribeClusterRequest(), 0)
    create(lab.connect(), "new")
    assert client.responses_waiting() == 0

    lab.sleep(1_000)

    assert client.responses_waiting() == 3
    client.take()
    assert [topic.name for topic in client.take().topics] == ["new", "old"]
    assert client.take().cluster_id == "lab"
    assert client.request(MetadataRequest(topics=None), 12).topics


def asked_together(lab: Lab, client: Client, *requests: tuple[Any, int]) -> list[Any]:
    """The answers to requests that were all sent before the disk did anything."""
    lab.hold = lambda effect: isinstance(effect, Sync)
    for request, version in requests:
        client.send(request, version)
    assert client.responses_waiting() == 0
    while lab.held:
        lab.release()
    return [client.take() for _ in requests]


def test_a_request_sees_what_those_before_it_on_its_connection_did() -> None:
    lab, client = booted()
    topic = DescribeConfigsRequest(resources=(DescribeConfigsResource(resource_type=2, resource_name="t"),))
    created, written, seen, end, configs, sizes = asked_together(
        lab,
        client,
        (creation("t"), 7),
        (production("t", batch(b"a")), 12),
        (fetching("t", (0, 0)), 12),
        (listing("t", LATEST), 7),
        (topic, 4),
        (DescribeLogDirsRequest(topics=None), 4),
    )
    assert created.topics[0].error_code == 0
    assert produced(written).base_offset == 0
    assert values(fetched(seen)) == [b"a"]
    assert end.topics[0].partitions[0].offset == 1
    assert configs.results[0].error_code == 0
    assert [topic.name for topic in sizes.results[0].topics] == ["t"]


def test_records_behind_a_fetch_or_other_records_wait_for_neither() -> None:
    lab, client = booted()
    create(client, "t")
    client.send(fetching("t", (0, 0), wait_ms=1_000), 12)
    lab.hold = lambda effect: isinstance(effect, Sync)
    for _ in range(3):
        client.send(production("t", batch(b"a")), 12)

    assert lab.node.broker.topics["t"].leaders[0].log.end == 3

    while lab.held:
        lab.release()
    assert client.responses_waiting() == 4


def test_a_member_that_waits_for_the_others_can_leave() -> None:
    lab, client = booted()
    find(client, "g")
    join_alone(lab.connect(), "g")
    member = client.request(joining("g")).member_id
    client.send(joining("g", member))
    leaving = LeaveGroupRequest(group_id="g", members=(MemberIdentity(member_id=member),))
    client.send(leaving)

    assert client.responses_waiting() == 2


def test_what_a_lost_client_asked_behind_something_else_is_forgotten() -> None:
    lab, client = booted()
    create(client, "old")
    client.send(fetching("old", (0, 0), wait_ms=1_000), 12)
    client.send(MetadataRequest(topics=None), 12)
    (session,) = [session for session in lab.node.broker.sessions.values() if session.held]
    client.close()
    lab.sleep(2_000)
    assert (session.held, len(session.calls)) == ({}, 0)
