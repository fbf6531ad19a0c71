"""This module enforces the quota on the partitions that a client creates and deletes (KIP-599).

The active controller charges each API that declares a `PartitionQuota`, before it decides the request.  Topics that
fail are refunded when the response is sent.

Invariant: only partitions that were changed stay charged; one topic may overdraw the allowance.
"""

from __future__ import annotations

from copy import copy
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from odradek.core.base.machine import Out
from odradek.core.connections.session import Call
from odradek.core.connections.throttling import Allowance, delay_ms
from odradek.core.errors import ErrorCode
from odradek.core.kernel.broker import Broker, Handler
from odradek.core.requests.declaration import PartitionQuota
from odradek.core.requests.forward import DecidedSession, EnvelopeSession
from odradek.core.security.quota import MUTATION_RATE
from odradek.core.types import Now
from odradek.core.wire.refusal import ListPair, add_refused, lists_of
from odradek.core.wire.topics import (
    CreatableTopic,
    CreatePartitionsResponse,
    CreatePartitionsTopic,
    CreateTopicsResponse,
    DeleteTopicsResponse,
    DeleteTopicState,
)

if TYPE_CHECKING:
    from odradek.core.wire.trash import RestorableTopic, RestoreTopicsResponse

EXCEEDED: Final = f"The quota {MUTATION_RATE} is used up: try again after the throttle time."


def metered(quota: PartitionQuota, handler: Handler) -> Handler:
    """Wrap a handler of the controller in the quota. Requests that brokers send on their own behalf are not charged."""

    def serve(broker: Broker, call: Call, now: Now, out: Out) -> None:
        if broker.access.quotas and isinstance(call.session, DecidedSession | EnvelopeSession):
            allowance = broker.throttler.allowance_of(MUTATION_RATE, call.session, call.client_id, now.mono)
            if allowance is not None and not getattr(call.body, "validate_only", False):
                _charge(broker, call, quota, allowance, now)
        handler(broker, call, now, out)

    return serve


def _charge(broker: Broker, call: Call, quota: PartitionQuota, allowance: Allowance, now: Now) -> None:
    (list_fields,) = lists_of(call.body, call.version)
    served, refused = [], []
    charged: dict[str, int] = {}
    for entry in getattr(call.body, list_fields.request_list):
        name, count = changed_partitions(broker, quota, entry)
        if count and allowance.paid_until > now.mono and call.version >= quota.rejects_since:
            refused.append(entry)
            continue
        served.append(entry)
        if count:
            allowance.charge(count, now.mono)
            charged[name] = charged.get(name, 0) + count
    call.body = copy(call.body)  # The request may be forwarded later, if this node does not stay the controller.
    setattr(call.body, list_fields.request_list, tuple(served))
    call.response_hooks += (partial(_settle, allowance, list_fields, charged, refused),)


def changed_partitions(broker: Broker, quota: PartitionQuota, entry: Any) -> tuple[str, int]:
    """The topic of an entry, and the number of partitions that the entry would create or delete."""
    image = broker.metadata.image
    name = entry if isinstance(entry, str) else entry.name
    topic = image.topics_by_id.get(bytes(entry.topic_id)) if name is None else image.topics.get(name)
    if topic is None:
        return name or "", quota.partitions(broker, entry, None)
    return topic.name, quota.partitions(broker, entry, len(topic.partitions))


def created_by_topic(broker: Broker, entry: CreatableTopic, existing: int | None) -> int:
    """The partitions that an entry of CreateTopics creates."""
    return 0 if existing is not None else of_new_topic(broker, len(entry.assignments) or entry.num_partitions)


def deleted_with_topic(broker: Broker, entry: DeleteTopicState | str, existing: int | None) -> int:
    """The partitions that an entry of DeleteTopics deletes."""
    return existing or 0


def restored_with_topic(broker: Broker, entry: RestorableTopic, existing: int | None) -> int:
    """The partitions that an entry of RestoreTopics brings back."""
    deleted = broker.metadata.image.trash.get(bytes(entry.deleted_id))
    if deleted is not None:
        return len(deleted.partitions)
    numbers = [copy.partition_index for report in entry.brokers for copy in report.copies]
    return _if_valid(broker, 1 + max(numbers, default=0))


def added_to_topic(broker: Broker, entry: CreatePartitionsTopic, existing: int | None) -> int:
    """The partitions that an entry of CreatePartitions creates."""
    return 0 if existing is None else _if_valid(broker, entry.count - existing)


def of_new_topic(broker: Broker, num_partitions: int) -> int:
    """The partitions of a topic that is requested with this number, where -1 stands for the broker's default."""
    return _if_valid(broker, broker.config.num_partitions if num_partitions == -1 else num_partitions)


def _if_valid(broker: Broker, count: int) -> int:
    """Return `count`, or 0 if the controller will reject that number of partitions, so that it costs no quota."""
    return count if 0 < count <= broker.limits.partitions_per_request else 0


def _settle(
    allowance: Allowance,
    list_fields: ListPair,
    charged: dict[str, int],
    refused: list[object],
    call: Call,
    response: CreateTopicsResponse | CreatePartitionsResponse | DeleteTopicsResponse | RestoreTopicsResponse,
    out: Out,
) -> None:
    """Refund the topics that failed, and add the throttled topics and the throttle time to the response."""
    failed = sum(
        charged.pop(result.name, 0) for result in getattr(response, list_fields.response_list) if result.error_code
    )
    allowance.paid_until -= int(failed * allowance.price)
    add_refused(response, list_fields, refused, call.version, ErrorCode.THROTTLING_QUOTA_EXCEEDED, EXCEEDED)
    response.throttle_time_ms = delay_ms(allowance.paid_until, call.received)
