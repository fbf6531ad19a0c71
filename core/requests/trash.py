"""This module handles DescribeTrash, RestoreTopics and EmptyTrash.

A right on the cluster does not include the names of topics. A topic that the client may not describe is listed under a
placeholder name.
"""

from __future__ import annotations

import re
from heapq import nsmallest

from odradek.core.base.machine import Out
from odradek.core.cluster.log_reports import describe_log
from odradek.core.connections.session import Call
from odradek.core.controller.state.image import DeletedTopic
from odradek.core.controller.state.records import EraseTopicRecord
from odradek.core.controller.state.view import Decision, View
from odradek.core.controller.topics.restore import restore
from odradek.core.errors import ErrorCode
from odradek.core.kernel.broker import Broker
from odradek.core.log.files.trash_names import SET_ASIDE_FOLDER
from odradek.core.log.store import partition_of
from odradek.core.requests.decisions import SPREAD_MS, respond
from odradek.core.requests.node_state import visible_topic_name
from odradek.core.trash.entries import Entry
from odradek.core.trash.trash import REQUESTED
from odradek.core.types import Now
from odradek.core.wire.schema import INT64_MAX
from odradek.core.wire.trash import (
    ITEMS_MAX,
    DescribeTrashRequest,
    DescribeTrashResponse,
    EmptyTrashRequest,
    EmptyTrashResponse,
    RestoreTopicsRequest,
    TrashEntry,
    TrashTopic,
)


def describe_trash(broker: Broker, call: Call[DescribeTrashRequest], now: Now, out: Out) -> None:
    """Handle a DescribeTrash request (key 20040). The pages are in the order of the paths and the topic ids."""
    if call.body.readers_of:
        broker.feature_handlers[call.api_key](broker, call, now, out)
        return
    entries = broker.open_trash().entries
    topics = {topic_id.hex(): topic for topic_id, topic in broker.metadata.image.trash.items()}
    keys = [key for key in (*topics, *entries) if key > call.body.cursor and _is_visible(broker, call, key)]
    page = nsmallest(ITEMS_MAX, keys)
    response = DescribeTrashResponse(
        broker_epoch=broker.epoch if broker.ready else -1,
        topics=tuple(_topic(broker, call, topics[key]) for key in page if key in topics),
        entries=tuple(_entry(broker, call, entries[key]) for key in page if key in entries),
        next_cursor=page[-1] if len(keys) > len(page) else "",
    )
    broker.reply(call, response, out)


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
    respond(broker, call, lambda controller: controller.decide(restore, call.body), now, out, SPREAD_MS)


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
