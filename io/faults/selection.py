"""This module finds the topics and partitions of a request that a fault applies to, and rejects them.

Invariant: a part that is rejected is not served.
"""

from __future__ import annotations

from copy import copy
from functools import partial
from typing import Any

from odradek.core.base.machine import Out
from odradek.core.connections.session import Call
from odradek.core.errors import ErrorCode
from odradek.core.kernel.broker import Broker
from odradek.core.wire.commits import (
    OffsetFetchRequestGroup,
    OffsetFetchResponseGroup,
    OffsetFetchResponsePartitions,
    OffsetFetchResponseTopics,
)
from odradek.core.wire.refusal import ListPair, add_refused, entries, lists_of, refusal
from odradek.io.faults.fault import WITH_PARTITIONS, WITH_TOPICS, Fault

PRODUCE, FETCH, METADATA, OFFSET_FETCH, OFFSET_DELETE = 0, 1, 3, 9, 47
DIVISIBLE = (PRODUCE, FETCH, 2, METADATA, 8, 21, 23, 28, 61)
"""The APIs whose requests can be rejected in part, while their other topics and partitions are served. A request of any
other API is rejected as a whole."""

OF_PARTITIONS = (
    *(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.UNKNOWN_TOPIC_ID, ErrorCode.TOPIC_AUTHORIZATION_FAILED),
    *(ErrorCode.UNSTABLE_OFFSET_COMMIT, ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC),
)
"""The error codes that a coordinator reports on individual partitions of a response, rather than once for the whole
group."""

MESSAGE = "a fault that a test asked for"


def concerns(broker: Broker, call: Call, fault: Fault) -> bool:
    """Whether the request names the topic and the partition of the fault."""
    if fault.topic is None:
        return True
    if call.api_key not in (WITH_TOPICS if fault.partition is None else WITH_PARTITIONS):
        return False
    return any(_split_entries(broker, call.body, layout, fault)[0] for layout in lists_of(call.body, call.version))


def reject(broker: Broker, call: Call[Any], fault: Fault, out: Out) -> bool:
    """Reject those topics and partitions of the request that the injected fault applies to. Returns whether the request
    has others left that must still be served."""
    assert fault.error is not None
    code, body = ErrorCode[fault.error], call.body
    if call.api_key == PRODUCE and body.acks == 0:  # Nothing else can inform such a client.
        call.session.close_at_once(out)
        return False
    if call.api_key not in DIVISIBLE or call.version == 0:
        broker.reply(call, _refusal(call, code), out)
        return False
    (layout,) = lists_of(body, call.version)
    affected, rest = _split_entries(broker, body, layout, fault)
    if not affected:  # It names no topic, so no entry can carry the error.
        return True
    setattr(body, layout.request_list, tuple(rest))
    if call.api_key == FETCH:
        body.max_wait_ms = 0
    call.response_hooks += (partial(_add_rejected, layout, affected, code),)
    return True


def _refusal(call: Call[Any], code: ErrorCode) -> Any:
    """The response that rejects a whole request. A coordinator reports an error of the group once, with no partitions,
    and an error of partitions only on the partitions. A client that reads the wrong field must fail here as it would
    with a real coordinator."""
    body, version = call.body, call.version
    if call.api_key == OFFSET_FETCH:
        from odradek.core.features.groups.shard.commits import (  # noqa: PLC0415 - start-up
            fetch_response,
            requested_groups,
        )

        return fetch_response(
            body, version, tuple(_group_refused(group, code) for group in requested_groups(body, version))
        )
    response = refusal(body, version, code, MESSAGE)
    if call.api_key == OFFSET_DELETE and code in OF_PARTITIONS:
        response.error_code = ErrorCode.NONE
    elif call.api_key == OFFSET_DELETE:
        response.topics = ()
    return response


def _group_refused(group: OffsetFetchRequestGroup, code: ErrorCode) -> OffsetFetchResponseGroup:
    if code not in OF_PARTITIONS or not group.topics:
        return OffsetFetchResponseGroup(group_id=group.group_id, error_code=code)
    refused = partial(OffsetFetchResponsePartitions, committed_offset=-1, error_code=code)
    topics = tuple(
        OffsetFetchResponseTopics(
            name=topic.name,
            topic_id=topic.topic_id,
            partitions=tuple(refused(partition_index=index) for index in topic.partition_indexes),
        )
        for topic in group.topics
    )
    return OffsetFetchResponseGroup(group_id=group.group_id, topics=topics)


def _split_entries(broker: Broker, body: Any, layout: ListPair, fault: Fault) -> tuple[list[Any], list[Any]]:
    """Split the topic entries of a request into those that the fault applies to, and the others."""
    affected: list[Any] = []
    rest: list[Any] = []
    for entry in entries(body, layout.request_list):
        if fault.topic not in (None, _name(broker, entry)):
            rest.append(entry)
        elif fault.partition is None or layout.inner is None:
            affected.append(entry)
        else:
            inner = layout.inner
            field = inner.keys.partition(">")[0]
            for side in (affected, rest):
                partitions = entries(entry, inner.request_list)
                if partitions := [
                    partition
                    for partition in partitions
                    if (getattr(partition, field, partition) == fault.partition) == (side is affected)
                ]:
                    side.append(copy(entry))
                    setattr(side[-1], inner.request_list, tuple(partitions))
    return affected, rest


def _name(broker: Broker, entry: Any) -> str:
    if isinstance(entry, str):
        return entry
    by_id = broker.topics_by_id.get(getattr(entry, "topic_id", None))  # type: ignore[arg-type]
    return by_id.name if by_id else str(getattr(entry, "name", None) or getattr(entry, "topic", ""))


def _add_rejected(layout: ListPair, affected: list[Any], code: ErrorCode, call: Call, response: Any, out: Out) -> None:
    """Add the rejected entries to the response, and merge entries of the same topic: clients expect each topic once."""
    add_refused(response, layout, affected, call.version, code, MESSAGE)
    if layout.inner is None:
        return
    inner = layout.inner.response_list
    topics: dict[object, Any] = {}
    for entry in getattr(response, layout.response_list):
        name, *ids = (getattr(entry, key) for key in layout.keys.split())
        first = topics.setdefault(ids[0] if ids and any(ids[0]) else name, entry)
        if first is not entry:
            setattr(first, inner, (*getattr(first, inner), *getattr(entry, inner)))
    setattr(response, layout.response_list, tuple(topics.values()))
