"""This module describes changes of topics and of their partitions to the audit log (see `changes.ChangeReader`)."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from functools import partial
from typing import TYPE_CHECKING, Final

from odradek.core.controller.partitions.leaders import UNCLEAN
from odradek.core.controller.state.identity import id_text
from odradek.core.controller.state.image import NO_LEADER, TOPIC_RESOURCE, Image, PartitionImage, TopicImage
from odradek.core.errors import ErrorCode
from odradek.core.features.audit.changes import (
    Change,
    ChangeReader,
    Results,
    by_partition,
    newest_image,
    partition_name,
)
from odradek.core.features.audit.lines import LINES_PER_SOURCE, Value
from odradek.core.features.audit.ports import AuditServices
from odradek.core.features.audit.setting_changes import Settings, without_secrets
from odradek.core.types import NO_TOPIC_ID
from odradek.core.wire.erasure import EraseRecordsRequest, EraseRecordsResponse
from odradek.core.wire.keys import ApiKey
from odradek.core.wire.mirrors import ATTACH, PROMOTE, RESET, AlterMirrorsRequest, MirrorChange, MirrorChangeResult
from odradek.core.wire.offsets import DeleteRecordsPartitionResult, DeleteRecordsRequest
from odradek.core.wire.placement import AlterPartitionReassignmentsRequest, ElectLeadersRequest, ElectLeadersResponse
from odradek.core.wire.topics import (
    CreatableTopic,
    CreatableTopicResult,
    CreatePartitionsRequest,
    CreatePartitionsTopicResult,
    CreateTopicsRequest,
    DeleteTopicsRequest,
    DeleteTopicsResponse,
)

if TYPE_CHECKING:
    from odradek.core.wire.transactions import WriteTxnMarkersRequest, WriteTxnMarkersResponse

MIRROR_OPERATIONS: Final = {ATTACH: "attach", RESET: "reset", PROMOTE: "promote"}


# Topics --------------------------------------------------------------------------------------------------------------


def _topic_value(partitions: int, factor: int, settings: Settings) -> dict[str, Value]:
    return {
        "partitions": partitions,
        "replication_factor": factor,
        "configs": without_secrets(TOPIC_RESOURCE, settings),
    }


def _existing_topic(image: Image, topic: TopicImage | None) -> Value:
    if topic is None:
        return None
    settings = image.settings(TOPIC_RESOURCE, topic.name)
    return _topic_value(len(topic.partitions), topic.partitions[0].replication_factor, settings)


def _requested_topic(entry: CreatableTopic | MirrorChange) -> dict[str, Value]:
    settings = {setting.name: setting.value for setting in entry.configs}
    return _topic_value(entry.num_partitions, entry.replication_factor, settings)


def _by_name(results: Iterable[CreatableTopicResult | CreatePartitionsTopicResult | MirrorChangeResult]) -> Results:
    return [(result.name, result) for result in results]


def _create_topics(node: AuditServices, request: CreateTopicsRequest) -> Iterator[Change]:
    """A creation that a broker forwards a second time succeeds again. Its old value shows that it creates nothing."""
    image = newest_image(node)
    for entry in request.topics:
        old = _existing_topic(image, image.topics.get(entry.name))
        yield Change("topic", entry.name, old, _requested_topic(entry), key=entry.name)


def _topic_created(change: Change, result: CreatableTopicResult) -> Iterator[Change]:
    """Replace the requested numbers, which are -1 for a default, with those that the topic has got."""
    assert isinstance(change.new, Mapping)
    numbers = {"partitions": result.num_partitions, "replication_factor": result.replication_factor}
    yield change._replace(new={**change.new, **numbers})


def _delete_topics(node: AuditServices, request: DeleteTopicsRequest) -> Iterator[Change]:
    image = newest_image(node)
    entries = [(entry.name, bytes(entry.topic_id)) for entry in request.topics]
    entries += [(name, NO_TOPIC_ID) for name in request.topic_names]
    for name, topic_id in dict.fromkeys(entries):
        topic = image.topics_by_id.get(topic_id) if name is None else image.topics.get(name)
        resource = name or (id_text(topic_id) if topic is None else topic.name)
        yield Change("topic", resource, _existing_topic(image, topic), None, key=(name, topic_id))


def _deletion_results(response: DeleteTopicsResponse) -> Results:
    """An error repeats the name or the id that the request had.  A success has both, so it is yielded under each.  The
    errors come first, so that an entry which has one does not get the success of another."""
    for result in response.responses:
        if result.error_code:
            yield (result.name, bytes(result.topic_id)), result
    for result in response.responses:
        if not result.error_code:
            yield (result.name, NO_TOPIC_ID), result
            yield (None, bytes(result.topic_id)), result


def _create_partitions(node: AuditServices, request: CreatePartitionsRequest) -> Iterator[Change]:
    for entry in request.topics:
        topic = newest_image(node).topics.get(entry.name)
        old = None if topic is None else {"partitions": len(topic.partitions)}
        yield Change("topic", entry.name, old, {"partitions": entry.count}, key=entry.name)


def _alter_mirrors(node: AuditServices, request: AlterMirrorsRequest) -> Iterator[Change]:
    for entry in request.topics:
        new: dict[str, Value] = {"mirror": MIRROR_OPERATIONS.get(entry.operation, entry.operation)}
        if entry.operation == RESET:
            new["start_offsets"] = {str(start.partition_index): start.start_offset for start in entry.partitions}
        if entry.operation == ATTACH:
            new["source_cluster_id"] = entry.source_cluster_id
            if entry.name not in newest_image(node).topics:
                new |= _requested_topic(entry)
        yield Change("topic", entry.name, None, new, key=entry.name)


# Partitions ----------------------------------------------------------------------------------------------------------


def _of_partition(name: str, number: int, old: Value, new: Value) -> Change:
    return Change("partition", partition_name(name, number), old, new, key=(name, number))


def _partition(image: Image, name: str, number: int) -> PartitionImage | None:
    topic = image.topics.get(name)
    return topic.partitions[number] if topic is not None and 0 <= number < len(topic.partitions) else None


def _worth_logging(image: Image, partitions: Iterable[tuple[str, int]]) -> Iterator[tuple[str, int]]:
    """Yield each partition once, but only a few that do not exist.  A small request can list very many numbers."""
    missing = 0
    for name, number in dict.fromkeys(partitions):
        exists = _partition(image, name, number) is not None
        missing += not exists
        if exists or missing <= LINES_PER_SOURCE:
            yield name, number


def _replicas(image: Image, name: str, number: int) -> Value:
    """Return the replicas of a partition; during a reassignment, those that it will have."""
    partition = _partition(image, name, number)
    if partition is None:
        return None
    return {"replicas": [replica for replica in partition.replicas if replica not in partition.removing]}


def _alter_reassignments(node: AuditServices, request: AlterPartitionReassignmentsRequest) -> Iterator[Change]:
    for topic in request.topics:
        for entry in topic.partitions:
            read = partial(_replicas, newest_image(node), topic.name, entry.partition_index)
            change = _of_partition(topic.name, entry.partition_index, read(), {"replicas": entry.replicas})
            is_cancellation = entry.replicas is None
            yield change._replace(read_new=read) if is_cancellation else change


def _leader(image: Image, name: str, number: int, **more: Value) -> Value:
    partition = _partition(image, name, number)
    return None if partition is None else {"leader": partition.leader, **more}


def _preferred_leader(image: Image, name: str, number: int, **more: Value) -> Value:
    """Return the leader after a preferred election. The image shows it only later, when the hand-over is complete."""
    partition = _partition(image, name, number)
    return None if partition is None else {"leader": partition.replicas[0], **more}


def _elect_leaders(node: AuditServices, request: ElectLeadersRequest) -> Iterator[Change]:
    image = newest_image(node)
    unclean = request.election_type == UNCLEAN
    if request.topic_partitions is None:
        partitions = [
            (topic.name, number)
            for topic, number, partition in image.partitions()
            if (partition.leader == NO_LEADER if unclean else partition.leader != partition.replicas[0])
        ]
    else:
        partitions = [(entry.topic, number) for entry in request.topic_partitions for number in entry.partitions]
    election = "unclean" if unclean else "preferred"
    for name, number in _worth_logging(image, partitions):
        change = _of_partition(name, number, _leader(image, name, number), {"election": election})
        new_leader = _leader if unclean else _preferred_leader
        yield change._replace(read_new=partial(new_leader, image, name, number, election=election))


def _election_results(response: ElectLeadersResponse) -> Results:
    for topic in response.replica_election_results:
        for result in topic.partition_result:
            if result.error_code != ErrorCode.ELECTION_NOT_NEEDED:
                yield (topic.topic, result.partition_id), result


def _delete_records(node: AuditServices, request: DeleteRecordsRequest) -> Iterator[Change]:
    for topic in request.topics:
        for entry in topic.partitions:
            leader = node.local_leader(topic.name, entry.partition_index)
            old = None if leader is None else {"log_start_offset": leader.log.earliest}
            yield _of_partition(topic.name, entry.partition_index, old, {"log_start_offset": entry.offset})


def _records_deleted(change: Change, result: DeleteRecordsPartitionResult) -> Iterator[Change]:
    """Leave out a request that deleted nothing.  Kafka Streams repeats such requests for its repartition topics."""
    new = {"log_start_offset": result.low_watermark}
    if new != change.old:
        yield change._replace(new=new)


def _erase_records(node: AuditServices, request: EraseRecordsRequest) -> Iterator[Change]:
    """Describe an erasure by its extent. The request has no key, and so the line has none."""
    new: dict[str, Value] = {"purges": request.purges}
    if request.ranges:
        new["ranges"] = len(request.ranges)
        new["offsets"] = sum(span.end - span.first for span in request.ranges)
        new["first_offset"] = min(span.first for span in request.ranges)
        new["last_offset"] = max(span.end for span in request.ranges) - 1
    if request.tombstone_offset >= 0:
        new["tombstone_offset"] = request.tombstone_offset
    yield Change("partition", partition_name(request.topic, request.partition_index), None, new)


def _records_erased(change: Change, response: EraseRecordsResponse) -> Iterator[Change]:
    assert isinstance(change.new, Mapping)
    yield change._replace(new={"erasure": response.number, **change.new})


def _write_markers(node: AuditServices, request: WriteTxnMarkersRequest) -> Iterator[Change]:
    for marker in request.markers:
        new = {"producer_id": marker.producer_id, "transaction": "commit" if marker.transaction_result else "abort"}
        partitions = [(topic.name, number) for topic in marker.topics for number in topic.partition_indexes]
        for name, number in _worth_logging(node.metadata.image, partitions):
            yield _of_partition(name, number, None, new)


def _marker_results(response: WriteTxnMarkersResponse) -> Results:
    return by_partition(topic for marker in response.markers for topic in marker.topics)


CHANGE_READERS: Final[dict[int, ChangeReader]] = {
    ApiKey.CREATE_TOPICS: ChangeReader(_create_topics, lambda response: _by_name(response.topics), _topic_created),
    ApiKey.DELETE_TOPICS: ChangeReader(_delete_topics, _deletion_results),
    ApiKey.CREATE_PARTITIONS: ChangeReader(_create_partitions, lambda response: _by_name(response.results)),
    ApiKey.ALTER_MIRRORS: ChangeReader(_alter_mirrors, lambda response: _by_name(response.topics)),
    ApiKey.ALTER_PARTITION_REASSIGNMENTS: ChangeReader(
        _alter_reassignments, lambda response: by_partition(response.responses)
    ),
    ApiKey.ELECT_LEADERS: ChangeReader(_elect_leaders, _election_results),
    ApiKey.DELETE_RECORDS: ChangeReader(
        _delete_records, lambda response: by_partition(response.topics), _records_deleted
    ),
    ApiKey.ERASE_RECORDS: ChangeReader(_erase_records, completed=_records_erased),
    ApiKey.WRITE_TXN_MARKERS: ChangeReader(_write_markers, _marker_results),
}
