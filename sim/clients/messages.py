"""This module builds the common requests of simulated clients, and extracts what they need from the responses.

Invariant: records are returned only from a batch that was complete, had a correct CRC, and was decoded entirely.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import lru_cache
from typing import Any, Final, NamedTuple

from odradek.core.errors import Refused
from odradek.core.log.partition.compacted_read import UNKNOWN_CONTROL_KEY
from odradek.core.records.batch import Header, parse, scan
from odradek.core.records.build import Record, build
from odradek.core.types import Buffer, made
from odradek.core.wire.commits import (
    OffsetCommitRequest,
    OffsetCommitRequestPartition,
    OffsetCommitRequestTopic,
    OffsetFetchRequest,
    OffsetFetchRequestGroup,
    OffsetFetchRequestTopics,
)
from odradek.core.wire.fetch import FetchPartition, FetchRequest, FetchTopic, ForgottenTopic
from odradek.core.wire.offsets import (
    DeleteRecordsPartition,
    DeleteRecordsRequest,
    DeleteRecordsTopic,
    ListOffsetsPartition,
    ListOffsetsRequest,
    ListOffsetsTopic,
)
from odradek.core.wire.produce import PartitionProduceData, ProduceRequest, TopicProduceData
from odradek.core.wire.schema import maker
from odradek.sim.checkers.model import NamedPartition, Payload, text_of
from odradek.sim.checkers.unpacked import unpack, unpacked

LATEST, EARLIEST = -1, -2
BY_NAME = 12
"""The highest version of Produce and Fetch that names topics by their names."""

PRODUCE_TIMEOUT_MS: Final = 5000


NO_ID: Final = bytes(16)
NO_IDS: Final[Mapping[str, bytes]] = {}

_produce_part = maker(PartitionProduceData)
_produce_topic = maker(TopicProduceData)
_produce = maker(ProduceRequest)
_fetch_part = maker(FetchPartition)
_fetch_topic = maker(FetchTopic)
_fetch = maker(FetchRequest)


def records(payloads: Sequence[Payload], times: Sequence[int], key: bytes) -> list[Record]:
    """Build the records of one batch, with these timestamps in ms. Each has the text of its payload in a header."""
    return [
        made(Record, (n, time_ms, key, payload.bytes, ((b"n", payload.text.encode()),)))
        for n, (payload, time_ms) in enumerate(zip(payloads, times, strict=True))
    ]


def text_in_header(record: Record) -> str:
    """Return the unique text that a record has in its first header."""
    return (record.headers[0][1] or b"").decode()


def batch(payloads: Sequence[Payload], times: Sequence[int], key: bytes, **more: Any) -> bytes:
    """Build a batch of `records`. `more` is passed to `build`."""
    return bytes(build(records(payloads, times, key), **more))


def produce(
    partition: NamedPartition, data: bytes, acks: int, topic_id: bytes = NO_ID, timeout_ms: int = PRODUCE_TIMEOUT_MS
) -> ProduceRequest:
    """Build a Produce request with one batch for one partition. Versions that name topics by id use `topic_id`."""
    part = _produce_part(index=partition[1], records=data)
    topic = _produce_topic(name=partition[0], topic_id=topic_id, partition_data=(part,))
    return _produce(acks=acks, timeout_ms=timeout_ms, topic_data=(topic,))


def produce_all(batches: Mapping[NamedPartition, bytes], acks: int, ids: Mapping[str, bytes]) -> ProduceRequest:
    """Build a Produce request with one batch for each of these partitions. `ids` has the ids of their topics."""
    topics = []
    for topic, of_topic in by_topic(batches).items():
        parts = tuple([_produce_part(index=index, records=data) for index, data in of_topic.items()])
        topics.append(_produce_topic(name=topic, topic_id=ids.get(topic, NO_ID), partition_data=parts))
    return _produce(acks=acks, timeout_ms=PRODUCE_TIMEOUT_MS, topic_data=tuple(topics))


def by_topic[Value](values: Mapping[NamedPartition, Value]) -> dict[str, dict[int, Value]]:
    """Arrange values as a request does: by their topic, and then by the index of their partition."""
    topics: dict[str, dict[int, Value]] = {}
    for (topic, index), value in values.items():
        topics.setdefault(topic, {})[index] = value
    return topics


def topic_entries[Value](
    values: Mapping[NamedPartition, Value], *, grouped: bool
) -> list[tuple[str, dict[int, Value]]]:
    """Return the name and the partitions of each entry in a request's list of topics. Real clients have one entry for
    each topic, so its partitions are `grouped`. The protocol also allows an entry for each partition."""
    if grouped:
        return list(by_topic(values).items())
    return [(topic, {index: value}) for (topic, index), value in values.items()]


def produced(response: Any) -> Any:
    """Return the only partition of a Produce response."""
    return response.responses[0].partition_responses[0]


class FetchPosition(NamedTuple):
    """This is the position of a consumer in a partition, as a fetch request states it."""

    offset: int
    """The next offset to read."""
    leader_epoch: int = -1
    """The current leader epoch as the consumer knows it, or -1."""
    last_epoch: int = -1
    """The leader epoch of the last record read, or -1."""


class FetchLimits(NamedTuple):
    """These are the limits of a fetch request. `part_bytes` is the maximum size for each partition."""

    max_wait_ms: int
    min_bytes: int
    part_bytes: int
    max_bytes: int = 1 << 20
    isolation_level: int = 0


def fetch(
    positions: Iterable[tuple[NamedPartition, FetchPosition]],
    limits: FetchLimits,
    session: tuple[int, int] = (0, -1),
    forgotten_partitions: Iterable[NamedPartition] = (),
    ids: Mapping[str, bytes] = NO_IDS,
) -> FetchRequest:
    """Build a Fetch request. `session` is the id and the epoch of its fetch session, by default none;
    `forgotten_partitions` leave the session."""
    parts_by_topic: dict[str, list[FetchPartition]] = {}
    for (topic, index), position in positions:
        part = _fetch_part(
            partition=index,
            fetch_offset=position.offset,
            current_leader_epoch=position.leader_epoch,
            last_fetched_epoch=position.last_epoch,
            partition_max_bytes=limits.part_bytes,
        )
        parts_by_topic.setdefault(topic, []).append(part)
    topics, forgotten = [], []
    for topic, parts in parts_by_topic.items():
        topics.append(_fetch_topic(topic=topic, topic_id=ids.get(topic, NO_ID), partitions=tuple(parts)))
    for topic, index in forgotten_partitions:
        forgotten.append(ForgottenTopic(topic=topic, topic_id=ids.get(topic, NO_ID), partitions=(index,)))
    return _fetch(
        max_wait_ms=limits.max_wait_ms,
        min_bytes=limits.min_bytes,
        max_bytes=limits.max_bytes,
        isolation_level=limits.isolation_level,
        session_id=session[0],
        session_epoch=session[1],
        topics=tuple(topics),
        forgotten_topics_data=tuple(forgotten),
    )


class CorruptBatch(Exception):
    """A fetched batch is incomplete or has a wrong CRC."""


def fetched(data: Buffer | None, offset: int) -> list[tuple[Record, int]]:
    """Return the fetched records from `offset` on, each with its leader epoch. A batch that is cut off at the end is
    left out. Raises `CorruptBatch` for a damaged batch."""
    if not data:
        return []
    data = bytes(data)
    records: list[tuple[Record, int]] = []
    for at, header in scan(data):
        held = _held(data[at : at + header.size], header, unpacked)
        records += [(record, header.leader_epoch) for record in held if record.offset >= offset]
    return records


Text = tuple[int, int, int, str | None]
"""A fetched record as (offset, timestamp, leader epoch, text of its payload). The text is None if the record is not one
that the function `batch` could have built, and `MARKER` for a transaction marker."""
MARKER: Final = "a transaction marker"


def texts(data: Buffer, offset: int) -> list[Text]:
    """Return (offset, timestamp, leader epoch, text of the payload) for each fetched record from `offset` on. This is a
    variant of `fetched` for the records that simulated producers build with `batch`."""
    data = bytes(data)
    records: list[Text] = []
    for at, header in scan(data):
        records += _texts(data[at : at + header.size])
    return [record for record in records if record[0] >= offset]


@lru_cache(maxsize=2048)
def _texts(whole: bytes) -> tuple[Text, ...]:
    """Return a `Text` for each record of a batch. The result is cached by the batch's bytes, because many consumers
    read it."""
    header, records = parse(whole), []
    for offset, time_ms, _, value, headers in _held(whole, header, unpack):
        text = MARKER if header.is_control else text_of(value)
        sent = header.is_control or (text is not None and headers == ((b"n", text.encode()),))
        records.append((offset, time_ms, header.leader_epoch, text if sent else None))
    return tuple(records)


def _held(whole: bytes, header: Header, read: Callable[[bytes], tuple[Record, ...] | None]) -> tuple[Record, ...]:
    try:
        held = read(whole)
    except Refused as refused:
        raise CorruptBatch(f"batch at offset {header.base_offset}: {refused}") from None
    if held is None:
        raise CorruptBatch(f"CRC of the batch at offset {header.base_offset}")
    # Such a control record only takes the place of an empty batch.
    return () if header.is_control and held and held[0].key == UNKNOWN_CONTROL_KEY else held


def list_offsets(partitions: Iterable[NamedPartition], timestamp: int) -> ListOffsetsRequest:
    topics = tuple(
        ListOffsetsTopic(name=topic, partitions=(ListOffsetsPartition(partition_index=index, timestamp=timestamp),))
        for topic, index in partitions
    )
    return ListOffsetsRequest(replica_id=-1, topics=topics)


def list_offsets_at(timestamps: Mapping[NamedPartition, int]) -> ListOffsetsRequest:
    """Build a ListOffsets request with a timestamp for each partition, and one entry for each topic."""
    topics = []
    for topic, of_topic in by_topic(timestamps).items():
        parts = tuple(ListOffsetsPartition(partition_index=index, timestamp=at) for index, at in of_topic.items())
        topics.append(ListOffsetsTopic(name=topic, partitions=parts))
    return ListOffsetsRequest(replica_id=-1, topics=tuple(topics))


def delete_records(partition: NamedPartition, before: int) -> DeleteRecordsRequest:
    """Build the request that deletes the records of a partition before an offset."""
    return delete_records_of({partition: before})


def delete_records_of(offsets: Mapping[NamedPartition, int]) -> DeleteRecordsRequest:
    """Build the request that deletes the records of each partition before its offset."""
    topics = []
    for topic, of_topic in by_topic(offsets).items():
        parts = tuple(
            DeleteRecordsPartition(partition_index=index, offset=before) for index, before in of_topic.items()
        )
        topics.append(DeleteRecordsTopic(name=topic, partitions=parts))
    return DeleteRecordsRequest(topics=tuple(topics), timeout_ms=5000)


def listed(response: Any) -> list[tuple[NamedPartition, int, int]]:
    """Return (partition, error code, offset) for each partition in a ListOffsets response."""
    return [
        ((topic.name, part.partition_index), part.error_code, part.offset)
        for topic in response.topics
        for part in topic.partitions
    ]


class Membership(NamedTuple):
    """The identity of a member in its group."""

    group: str
    member: str
    generation: int
    instance: str | None = None


def commit(membership: Membership, offsets: dict[NamedPartition, int], *, grouped: bool = False) -> OffsetCommitRequest:
    """Build an OffsetCommit request. `topic_entries` explains `grouped`."""
    topics = tuple(
        OffsetCommitRequestTopic(
            name=topic,
            partitions=tuple(
                OffsetCommitRequestPartition(partition_index=index, committed_offset=offset, committed_metadata="")
                for index, offset in of_topic.items()
            ),
        )
        for topic, of_topic in topic_entries(offsets, grouped=grouped)
    )
    return OffsetCommitRequest(
        group_id=membership.group,
        generation_id_or_member_epoch=membership.generation,
        member_id=membership.member,
        group_instance_id=membership.instance,
        topics=topics,
    )


def fetch_offsets(group: str, partitions: Iterable[NamedPartition], *, grouped: bool = False) -> OffsetFetchRequest:
    """Build an OffsetFetch request for one group. `topic_entries` explains `grouped`."""
    entries = topic_entries(dict.fromkeys(partitions), grouped=grouped)
    topics = tuple(OffsetFetchRequestTopics(name=topic, partition_indexes=tuple(indexes)) for topic, indexes in entries)
    return OffsetFetchRequest(groups=(OffsetFetchRequestGroup(group_id=group, topics=topics),))


def offsets_fetched(response: Any) -> tuple[int, dict[NamedPartition, tuple[int, int]]]:
    """Return the group's error code, and (error code, offset) by partition, from an OffsetFetch response for one
    group."""
    group = response.groups[0]
    offsets = {
        (topic.name, part.partition_index): (part.error_code, part.committed_offset)
        for topic in group.topics
        for part in topic.partitions
    }
    return group.error_code, offsets
