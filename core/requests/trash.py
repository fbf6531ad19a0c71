"""This module handles DescribeTrash, RestoreTopics and EmptyTrash.

A right on the cluster does not include the names of topics. A topic that the client may not describe is listed under a
placeholder name.

A client without a right on the cluster sees and restores only the deleted topics that it owns: those that it may read
and delete under their old names. Read keeps it from getting records under a new name that it could not read before.
The same holds for the records that retention has removed from a topic.
"""

from __future__ import annotations

import re
from collections.abc import Container
from heapq import nsmallest
from typing import Final

from odradek.core.base.machine import Out
from odradek.core.cluster.log_reports import describe_log
from odradek.core.connections.session import Call
from odradek.core.controller.state.image import DeletedTopic
from odradek.core.controller.state.records import EraseTopicRecord
from odradek.core.controller.state.view import Decision, View
from odradek.core.controller.topics.restore import restore
from odradek.core.effects import Read
from odradek.core.errors import ErrorCode, Refused
from odradek.core.kernel.broker import Broker
from odradek.core.log.files.trash_names import SET_ASIDE_FOLDER, Reason
from odradek.core.log.store import partition_of
from odradek.core.requests.decisions import SPREAD_MS, respond
from odradek.core.requests.node_state import visible_topic_name
from odradek.core.security.acl import CLUSTER_NAME, Operation, ResourceType
from odradek.core.security.authorizer import right
from odradek.core.trash.entries import Entry
from odradek.core.trash.trash import REQUESTED
from odradek.core.types import Now
from odradek.core.wire.refusal import refusal
from odradek.core.wire.schema import INT64_MAX
from odradek.core.wire.trash import (
    ITEMS_MAX,
    READ_BYTES_MAX,
    DescribeTrashRequest,
    DescribeTrashResponse,
    EmptyTrashRequest,
    EmptyTrashResponse,
    RestoreTopicsRequest,
    RestoreTopicsResponse,
    TrashEntry,
    TrashTopic,
)

OF_OWNER: Final = (Operation.READ, Operation.DELETE)
NOT_OWNER: Final = "This needs READ and DELETE on the deleted TOPIC, or ALTER on CLUSTER."


def describe_trash(broker: Broker, call: Call[DescribeTrashRequest], now: Now, out: Out) -> None:
    """Handle a DescribeTrash request (key 20040). The pages are in the order of the paths and the topic ids."""
    sees_all = _may_on_cluster(broker, call, Operation.DESCRIBE)
    if name := call.body.readers_of:
        may_restore = _may_on_cluster(broker, call, Operation.CREATE)
        if sees_all or may_restore or broker.authorizer.admits(call, Operation.CREATE, ResourceType.TOPIC, name, out):
            broker.feature_handlers[call.api_key](broker, call, now, out)
        else:
            why = f"This needs {right(Operation.CREATE, ResourceType.TOPIC)} for the name that the topic is to get."
            broker.reply(call, refusal(call.body, call.version, ErrorCode.TOPIC_AUTHORIZATION_FAILED, why), out)
        return
    if call.body.read_path:
        _read_entry(broker, call, out)
        return
    entries = broker.open_trash().entries
    topics = {topic_id.hex(): topic for topic_id, topic in broker.metadata.image.trash.items()}
    if not sees_all:
        topics = {key: topic for key, topic in topics.items() if _owns(broker, call, topic.name)}
        entries = {
            path: entry
            for path, entry in entries.items()
            if _is_log_of(entry, topics) or _owns_expired(broker, call, entry)
        }
    keys = [key for key in (*topics, *entries) if key > call.body.cursor and _is_visible(broker, call, key)]
    page = nsmallest(ITEMS_MAX, keys)
    response = DescribeTrashResponse(
        broker_epoch=broker.epoch if broker.ready else -1,
        topics=tuple(_topic(broker, call, topics[key]) for key in page if key in topics),
        entries=tuple(_entry(broker, call, entries[key]) for key in page if key in entries),
        next_cursor=page[-1] if len(keys) > len(page) else "",
    )
    broker.reply(call, response, out)


def _may_on_cluster(broker: Broker, call: Call, operation: Operation) -> bool:
    return broker.authorizer.allows(call.session, operation, ResourceType.CLUSTER, CLUSTER_NAME)


def _owns(broker: Broker, call: Call, topic: str) -> bool:
    return all(broker.authorizer.allows(call.session, needed, ResourceType.TOPIC, topic) for needed in OF_OWNER)


def _owns_expired(broker: Broker, call: Call, entry: Entry) -> bool:
    """Whether an entry has what retention has removed from a topic that the client owns."""
    topic_ids = entry.topic_ids if entry.origin.reason is Reason.RETENTION else []
    return any(_owns(broker, call, broker.open_trash().name_of(topic_id)) for topic_id in topic_ids)


def _is_log_of(entry: Entry, topics: Container[str]) -> bool:
    """Whether an entry is a log of one of the topics with these ids, in hexadecimal."""
    partition = partition_of(entry.origin.log)
    return entry.is_open_log and partition is not None and partition.topic_id.hex() in topics


def _read_entry(broker: Broker, call: Call[DescribeTrashRequest], out: Out) -> None:
    """Respond with the next bytes of an entry that retention has made."""
    trash, position = broker.open_trash(), call.body.read_position
    entry = trash.entries.get(call.body.read_path)
    if entry is None or entry.origin.reason is not Reason.RETENTION or not entry.topic_ids or position < 0:
        why = "The trash has no such entry with the reason retention, or the position is negative."
        broker.reply(call, DescribeTrashResponse(error_code=ErrorCode.INVALID_REQUEST, error_message=why), out)
        return
    if not broker.authorizer.admits(call, Operation.READ, ResourceType.TOPIC, trash.name_of(entry.topic_ids[0]), out):
        broker.reply(call, DescribeTrashResponse(error_code=ErrorCode.TOPIC_AUTHORIZATION_FAILED), out)
        return
    for file, size in sorted(entry.files.items()):
        if position < size:
            reading = EntryRead(broker, call)
            if broker.park(call, reading, None):
                if broker.topic_audit is not None:
                    broker.topic_audit.read(call, trash.name_of(entry.topic_ids[0]), out)
                out.do(Read(file, position, min(READ_BYTES_MAX, size - position), broker.expect_read(reading)))
            else:
                broker.reply(call, DescribeTrashResponse(error_code=ErrorCode.REQUEST_TIMED_OUT), out)
            return
        position -= size
    broker.reply(call, DescribeTrashResponse(), out)


class EntryRead:
    """A DescribeTrash request that waits for the disk."""

    __slots__ = ("_broker", "_call")

    def __init__(self, broker: Broker, call: Call[DescribeTrashRequest]) -> None:
        self._broker = broker
        self._call = call

    def read_done(self, ticket: int, data: bytes, now: Now, out: Out) -> None:
        """Respond with the bytes."""
        self._respond(DescribeTrashResponse(content=bytes(data)), out)

    def read_failed(self, ticket: int, why: str, now: Now, out: Out) -> None:
        """Respond with the error, so that the client uses the copy of another broker."""
        self._respond(DescribeTrashResponse(error_code=ErrorCode.KAFKA_STORAGE_ERROR, error_message=why), out)

    def expire(self, now: Now, out: Out) -> None:
        """Give up the wait."""
        self._respond(DescribeTrashResponse(error_code=ErrorCode.REQUEST_TIMED_OUT), out)

    def abandon(self, out: Out) -> None:
        """Do nothing: the read ends by itself, and then finds the call no longer parked."""

    def _respond(self, response: DescribeTrashResponse, out: Out) -> None:
        if self._call in self._broker.parked:
            self._broker.unpark(self._call)
            self._broker.reply(self._call, response, out)


def _topic_in_path(path: str) -> str:
    """Return the topic in the name of a file from an earlier release, NUMBER-TOPIC-PARTITION.log; otherwise ""."""
    if not path.startswith(SET_ASIDE_FOLDER):
        return ""
    return path.removeprefix(SET_ASIDE_FOLDER).partition("-")[2].rpartition("-")[0]


def _is_visible(broker: Broker, call: Call, path: str) -> bool:
    name = _topic_in_path(path)
    return not name or visible_topic_name(broker, call.session, name) == name


def _topic(broker: Broker, call: Call, topic: DeletedTopic) -> TrashTopic:
    return TrashTopic(
        name=visible_topic_name(broker, call.session, topic.name),
        topic_id=topic.topic_id,
        num_partitions=len(topic.partitions),
        deleted_ms=topic.deleted_at,
        expires_ms=min(topic.deleted_at + broker.config.log_trash_ms, INT64_MAX),
    )


def _entry(broker: Broker, call: Call, entry: Entry) -> TrashEntry:
    origin = entry.origin
    expires_at = broker.open_trash().expires_at(origin)
    described = TrashEntry(
        path=entry.path,
        reason=origin.reason.value,
        topic=_topic_in_path(entry.path),
        first_offset=origin.first,
        end_offset=origin.end,
        size=entry.size,
        discarded_ms=origin.at,
        expires_ms=-1 if expires_at is None else min(expires_at, INT64_MAX),
    )
    partition = partition_of(origin.log)
    if partition is None:
        return described
    described.topic_id, described.partition_index = partition
    if name := broker.open_trash().name_of(partition.topic_id):
        described.topic = visible_topic_name(broker, call.session, name)
    if entry.is_open_log and not (log := broker.store.logs[origin.log]).quarantined:
        described.restorable = True
        described.last_epoch = describe_log(partition, log.latest_epoch, log).last_epoch
        described.end_offset = log.end
        described.high_watermark = log.committed
    return described


def restore_topics(broker: Broker, call: Call[RestoreTopicsRequest], now: Now, out: Out) -> None:
    """Handle a RestoreTopics request (key 20041)."""

    def decide(view: View, request: RestoreTopicsRequest) -> Decision[RestoreTopicsResponse]:
        for wanted in request.topics:
            topic = view.image.trash.get(bytes(wanted.deleted_id))
            if not _may_on_cluster(broker, call, Operation.ALTER) and not (topic and _owns(broker, call, topic.name)):
                # This logs the denial. It does not name the topic, which the client may not know.
                broker.authorizer.admits(call, Operation.ALTER, ResourceType.CLUSTER, CLUSTER_NAME, out)
                raise Refused(ErrorCode.TOPIC_AUTHORIZATION_FAILED, NOT_OWNER)
        return restore(view, request)

    respond(broker, call, lambda controller: controller.decide(decide, call.body), now, out, SPREAD_MS)


def empty_trash(broker: Broker, call: Call[EmptyTrashRequest], now: Now, out: Out) -> None:
    """Handle an EmptyTrash request (key 20042). A request with topics was forwarded to the active controller."""
    body = call.body
    if (body.topic_ids and body.paths) or len(body.topic_ids) + len(body.paths) > ITEMS_MAX:
        why = f"A request names either topics or paths, and at most {ITEMS_MAX}."
        broker.reply(call, EmptyTrashResponse(error_code=ErrorCode.INVALID_REQUEST, error_message=why), out)
    elif body.topic_ids:
        respond(broker, call, lambda controller: controller.decide(_erase_topics, body), now, out, SPREAD_MS)
    elif why := broker.store.committer.refusal:
        broker.reply(call, EmptyTrashResponse(error_code=ErrorCode.KAFKA_STORAGE_ERROR, error_message=why), out)
    else:
        trash = broker.open_trash()
        for path in body.paths:
            if path in trash.entries:
                trash.erase(trash.entries[path], REQUESTED, now, out)
            elif re.fullmatch("[0-9a-f]{32}", path):
                trash.erasure.request(bytes.fromhex(path), now, out)
        broker.reply(call, EmptyTrashResponse(), out)


def _erase_topics(view: View, request: EmptyTrashRequest) -> Decision[EmptyTrashResponse]:
    known = [topic_id for topic_id in dict.fromkeys(map(bytes, request.topic_ids)) if topic_id in view.image.trash]
    return Decision(tuple(EraseTopicRecord(topic_id=topic_id) for topic_id in known), EmptyTrashResponse())
