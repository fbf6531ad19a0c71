"""The common requests of the scripted client, sent to the node of a `Lab`, and the parts of their responses that
matter."""

from collections.abc import Iterable
from typing import Any

from odradek.core.records.build import Record, build
from odradek.core.requests.committing import COMMIT_WAIT_MS
from odradek.core.requests.decisions import SPREAD_MS
from odradek.core.types import NO_TOPIC_ID
from odradek.core.wire.commits import (
    OffsetCommitRequest,
    OffsetFetchRequest,
    OffsetFetchRequestGroup,
    OffsetFetchRequestTopics,
)
from odradek.core.wire.configs import (
    IncrementalAlterConfigsRequest,
)
from odradek.core.wire.fetch import FetchPartition, FetchRequest, FetchTopic, ForgottenTopic
from odradek.core.wire.membership import (
    FindCoordinatorRequest,
    JoinGroupRequest,
)
from odradek.core.wire.metadata import MetadataRequest, MetadataRequestTopic
from odradek.core.wire.offsets import (
    ListOffsetsPartition,
    ListOffsetsRequest,
    ListOffsetsTopic,
)
from odradek.core.wire.produce import ProduceRequest
from odradek.core.wire.producers import InitProducerIdRequest
from odradek.core.wire.topics import (
    CreateTopicsRequest,
    DeleteTopicsRequest,
)
from odradek.core.wire.versions import ApiVersionsRequest
from odradek.sim.clients import messages
from odradek.sim.clients.messages import produced
from odradek.sim.clients.operators import alteration
from odradek.sim.clients.scripted import requests
from tests.support.lab import Client, Lab

TS = 1_700_000_000_000
LATEST, EARLIEST, MAX_TIMESTAMP = -1, -2, -3
TOPIC, BROKER = 2, 4
SET, DELETE = 0, 1


def batch(*values: bytes | None, ts: int | Iterable[int] = TS, key: bytes | None = b"k", **more: Any) -> bytes:
    """One record batch."""
    times = [ts] * len(values) if isinstance(ts, int) else list(ts)
    return bytes(build([Record(i, times[i], key, value) for i, value in enumerate(values)], **more))


def greeting(client):
    """Send the first request of an ordinary client without waiting for its response, and return the client."""
    client.send(ApiVersionsRequest(), 0)
    return client


def booted(**more: Any) -> tuple[Lab, Client]:
    """A node that serves, and a client."""
    lab = Lab(**more).boot()
    return lab, lab.connect()


def dotted(settings: dict[str, Any]) -> dict[str, Any]:
    """Convert keyword arguments to settings, whose names have dots in place of the underscores."""
    return {name.replace("_", "."): value for name, value in settings.items()}


def creation(name: str, partitions: int = 1, **settings: str) -> CreateTopicsRequest:
    """The request that creates one topic; settings with underscores in place of dots."""
    return requests.topic_creation(name, partitions, dotted(settings), replicas=1)


def create(client: Client, name: str, partitions: int = 1, **settings: str) -> bytes:
    """Create a topic, and return its id."""
    result = client.request(creation(name, partitions, **settings)).topics[0]
    assert result.error_code == 0, result
    return result.topic_id  # type: ignore[no-any-return]


def deletion(name: str) -> DeleteTopicsRequest:
    return requests.topic_deletion(name, timeout_ms=0)


def production(
    name: str, data: bytes | None, index: int = 0, acks: int = -1, topic_id: bytes = NO_TOPIC_ID, timeout_ms: int = 1000
) -> ProduceRequest:
    return messages.produce((name, index), data, acks, topic_id, timeout_ms)


def produce(client: Client, name: str, data: bytes | None, index: int = 0, version: int = 12, **more: Any) -> Any:
    """Produce one batch, and return the partition's part of the response."""
    return produced(client.request(production(name, data, index, **more), version))


def fetching(
    name: str,
    *wanted: tuple[int, int],
    wait_ms: int = 0,
    min_bytes: int = 1,
    max_bytes: int = 1 << 20,
    part_bytes: int = 1 << 20,
    topic_id: bytes = NO_TOPIC_ID,
    session: tuple[int, int] = (0, -1),
    forget: tuple[int, ...] = (),
    isolation: int = 0,
    **more: Any,
) -> FetchRequest:
    """A fetch of (partition, offset) pairs of one topic; `more` are fields of each partition."""
    parts = tuple(
        FetchPartition(partition=index, fetch_offset=offset, partition_max_bytes=part_bytes, **more)
        for index, offset in wanted
    )
    gone = (ForgottenTopic(topic=name, topic_id=topic_id, partitions=forget),) if forget else ()
    return FetchRequest(
        max_wait_ms=wait_ms,
        min_bytes=min_bytes,
        max_bytes=max_bytes,
        isolation_level=isolation,
        session_id=session[0],
        session_epoch=session[1],
        topics=(FetchTopic(topic=name, topic_id=topic_id, partitions=parts),) if parts else (),
        forgotten_topics_data=gone,
    )


def fetched(response: Any) -> Any:
    """The only partition of a Fetch response."""
    assert len(response.responses) == 1, response
    assert len(response.responses[0].partitions) == 1, response
    return response.responses[0].partitions[0]


def fetch(client: Client, name: str, offset: int, index: int = 0, version: int = 12, **more: Any) -> Any:
    """Fetch from one partition, and return its part of the response."""
    return fetched(client.request(fetching(name, (index, offset), **more), version))


def fetched_records(data: Any) -> list[Record]:
    """Return the records in one partition of a Fetch response."""
    return [record for record, _ in messages.fetched(data.records, 0)]


def values(data: Any) -> list[bytes | None]:
    return [record.value for record in fetched_records(data)]


def read_all(client: Client, name: str, index: int = 0, start: int = 0) -> list[bytes | None]:
    """Every value from `start` on."""
    found: list[bytes | None] = []
    offset = start
    while True:
        data = fetch(client, name, offset, index)
        assert data.error_code == 0, data
        got = [record for record in fetched_records(data) if record.offset >= offset]
        if not got:
            return found
        found += [record.value for record in got]
        offset = got[-1].offset + 1


def listing(name: str, timestamp: int, index: int = 0, **more: Any) -> ListOffsetsRequest:
    part = ListOffsetsPartition(partition_index=index, timestamp=timestamp, **more)
    return ListOffsetsRequest(replica_id=-1, topics=(ListOffsetsTopic(name=name, partitions=(part,)),))


def listed(client: Client, name: str, timestamp: int, index: int = 0, version: int = 11, **more: Any) -> Any:
    """Send ListOffsets for one partition, and return its part of the response. If records are not committed yet, that
    takes a second."""
    client.send(listing(name, timestamp, index, **more), version)
    if not client.responses_waiting():
        client.lab.sleep(COMMIT_WAIT_MS)
    return client.take().topics[0].partitions[0]


def delete_records(client: Client, name: str, offset: int, index: int = 0) -> Any:
    return client.request(messages.delete_records((name, index), offset)).topics[0].partitions[0]


def request_metadata(client: Client, *names: str, version: int = 13, create_missing: bool = False) -> Any:
    wanted = tuple(MetadataRequestTopic(name=name) for name in names) if names else None
    request = MetadataRequest(topics=wanted)
    if version >= 4:
        request.allow_auto_topic_creation = create_missing
    return client.request(request, version)


def altering(kind: int, name: str, **settings: str | None) -> IncrementalAlterConfigsRequest:
    """Build the request that changes these settings of a resource. The value None deletes a setting."""
    return alteration(kind, name, dotted(settings))


def alter(client: Client, kind: int, name: str, **settings: str | None) -> Any:
    """Change the settings of a resource, and return its part of the response. That takes a second if a broker does not
    learn of the change."""
    client.send(altering(kind, name, **settings))
    if not client.responses_waiting():
        client.lab.sleep(SPREAD_MS)
    return client.take().responses[0]


def init_producer(client: Client) -> int:
    response = client.request(InitProducerIdRequest(transactional_id=None, transaction_timeout_ms=0), 5)
    assert response.error_code == 0, response
    return response.producer_id  # type: ignore[no-any-return]


def coordinating(key: str, version: int, kind: int = 0) -> FindCoordinatorRequest:
    request = FindCoordinatorRequest(coordinator_keys=(key,)) if version >= 4 else FindCoordinatorRequest(key=key)
    request.key_type = kind
    return request


def find(client: Client, group: str) -> None:
    """Find a group's coordinator, which creates `__consumer_offsets` where it is missing."""
    response = client.request(FindCoordinatorRequest(coordinator_keys=(group,)))
    assert response.coordinators[0].error_code == 0, response


def committing(
    group: str, name: str, offset: int, index: int = 0, generation: int = -1, member: str = "", metadata: str = ""
) -> OffsetCommitRequest:
    return requests.offset_commit(group, (name, index), offset, member, generation, metadata)


def commit(client: Client, group: str, name: str, offset: int, index: int = 0, **more: Any) -> int:
    """Commit one offset, and return the error code."""
    response = client.request(committing(group, name, offset, index, **more), 9)
    return response.topics[0].partitions[0].error_code  # type: ignore[no-any-return]


def offset_fetching(group: str, name: str, *indexes: int) -> OffsetFetchRequest:
    topics = (OffsetFetchRequestTopics(name=name, partition_indexes=indexes or (0,)),)
    return OffsetFetchRequest(groups=(OffsetFetchRequestGroup(group_id=group, topics=topics),))


def committed(client: Client, group: str, name: str, index: int = 0) -> Any:
    """Send OffsetFetch for one partition, and return its part of the response."""
    response = client.request(offset_fetching(group, name, index), 9)
    assert response.groups[0].error_code == 0, response
    return response.groups[0].topics[0].partitions[0]


def joining(group: str, member: str = "", instance: str | None = None) -> JoinGroupRequest:
    timeouts = {"session_timeout_ms": 10_000, "rebalance_timeout_ms": 20_000}
    return requests.group_join(group, {"range": bytes(10)}, member_id=member, group_instance_id=instance, **timeouts)


def join_alone(client: Client, group: str) -> tuple[str, int]:
    """Become the only member of a group, and return the member id and the generation."""
    first_response = client.request(joining(group), 5)
    joined = client.request(joining(group, first_response.member_id), 5)
    assert joined.error_code == 0, joined
    synced = client.request(requests.classic_sync(group, joined, b"mine"), 3)
    assert synced.error_code == 0, synced
    return joined.member_id, joined.generation_id
