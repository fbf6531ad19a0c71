"""This module handles EraseRecords at a partition's leader, DescribeErasures at any broker, and AlterErasures at the
active controller."""

from __future__ import annotations

from typing import Final

from odradek.core.base.machine import Out
from odradek.core.cluster.links import RequestFailure
from odradek.core.connections.session import Call
from odradek.core.controller.state import level
from odradek.core.controller.state.erasure_records import NO_ERASURES
from odradek.core.errors import ErrorCode, Refused
from odradek.core.features.erasure.admission import checked_goal, is_unreachable
from odradek.core.features.erasure.controller import check_era, decide_erasures, era_of, unreported_brokers
from odradek.core.features.erasure.key import ERASURE
from odradek.core.features.erasure.remains import trash_entries
from odradek.core.kernel.broker import Broker
from odradek.core.requests.decisions import respond
from odradek.core.security.acl import Operation, ResourceType
from odradek.core.types import Now, TopicPartition
from odradek.core.wire.erasure import (
    AddedErasure,
    AlterErasuresRequest,
    AlterErasuresResponse,
    DescribedErasures,
    DescribeErasuresRequest,
    DescribeErasuresResponse,
    EraseRecordsRequest,
    EraseRecordsResponse,
)

CONTROLLER_TIMEOUT_MS: Final = 10_000

NOT_DECIDED: Final = EraseRecordsResponse(
    error_code=ErrorCode.REQUEST_TIMED_OUT, error_message="The controller has not decided the erasure."
)


def erase_records(broker: Broker, call: Call[EraseRecordsRequest], now: Now, out: Out) -> None:
    """Handle an EraseRecords request (key 20070): check it against the leader's log, and pass it to the controller."""
    try:
        added = _checked(broker, call.body)
    except Refused as refused:
        broker.reply(call, EraseRecordsResponse(error_code=refused.code, error_message=refused.message or None), out)
        return
    erasing = EraseRecordsCall(broker, call)
    if broker.park(call, erasing, None):
        request = AlterErasuresRequest(broker_id=broker.config.node_id, broker_epoch=broker.epoch, added=(added,))
        broker.controllers.send_request(request, CONTROLLER_TIMEOUT_MS, erasing, now, out)
    else:
        broker.reply(call, NOT_DECIDED, out)


def _checked(broker: Broker, request: EraseRecordsRequest) -> AddedErasure:
    image = broker.metadata.image
    level.require(image, level.ERASURES, "erasing records")  # A controller of the earlier release lacks the API.
    leader = broker.leader_of(request.topic, request.partition_index)
    partition = leader.partition
    if partition.topic_id != request.topic_id:
        raise Refused(ErrorCode.INVALID_REQUEST, f"Topic '{request.topic}' was created again. Search again.")
    check_era(image, partition, bytes(request.era))
    if is_unreachable(leader.log, image.erasures.get(partition, NO_ERASURES).pending):
        # Otherwise a new tombstone would replace the lost one in the metadata, and the earlier erasure would be
        # confirmed although its key was never deleted.
        raise Refused(ErrorCode.LEADER_NOT_AVAILABLE, "The leader must first give up an earlier erasure.")
    goal = checked_goal(leader, request)
    if not broker.compaction_enabled:  # The erasure would stay pending, and hold up all later ones.
        raise Refused(
            ErrorCode.POLICY_VIOLATION,
            f"Broker {broker.config.node_id} runs no log cleaner, so it cannot rewrite segments. That needs "
            "log.cleaner.enable=true, and a broker that is not on simulated time.",
        )
    return AddedErasure(
        topic_id=partition.topic_id,
        partition_index=partition.partition,
        leader_epoch=leader.epoch,
        era=bytes(request.era),
        goal=goal,
    )


class EraseRecordsCall:
    """An EraseRecords request that waits for the controller."""

    def __init__(self, broker: Broker, call: Call[EraseRecordsRequest]) -> None:
        self._broker = broker
        self._call = call

    def on_response(self, body: AlterErasuresResponse, now: Now, out: Out) -> None:
        """Pass the controller's decision on. An error between this broker and the controller means nothing to the
        client, which gets a retriable one instead."""
        if body.error_code in (ErrorCode.NOT_CONTROLLER, ErrorCode.STALE_BROKER_EPOCH):
            self._respond(NOT_DECIDED, out)
        else:
            code, message = body.error_code, body.error_message or None
            self._respond(EraseRecordsResponse(error_code=code, error_message=message, number=body.number), out)

    def on_no_response(self, why: RequestFailure, now: Now, out: Out) -> None:
        """Have the client repeat its request, which the controller may have accepted."""
        self._respond(NOT_DECIDED, out)

    def expire(self, now: Now, out: Out) -> None:
        """Give up the wait."""
        self._respond(NOT_DECIDED, out)

    def abandon(self, out: Out) -> None:
        """Do nothing: when the controller responds, `_respond` finds that the call is no longer parked."""

    def _respond(self, response: EraseRecordsResponse, out: Out) -> None:
        if self._call in self._broker.parked:
            self._broker.unpark(self._call)
            self._broker.reply(self._call, response, out)


def describe_erasures(broker: Broker, call: Call[DescribeErasuresRequest], now: Now, out: Out) -> None:
    """Handle a DescribeErasures request (key 20071)."""
    image, name = broker.metadata.image, call.body.topic
    response = DescribeErasuresResponse()
    partitions: list[TopicPartition] = []
    if not name:
        partitions = [
            partition
            for partition in image.erasures
            if (topic := image.topics_by_id.get(partition.topic_id)) is not None
            and broker.authorizer.allows(call.session, Operation.DESCRIBE, ResourceType.TOPIC, topic.name)
        ]
    elif not broker.authorizer.admits(call, Operation.DESCRIBE, ResourceType.TOPIC, name, out):
        response.error_code = ErrorCode.TOPIC_AUTHORIZATION_FAILED
    elif (topic := image.topics.get(name)) is None:
        response.error_code = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    else:
        partitions = [TopicPartition(topic.topic_id, number) for number in range(len(topic.partitions))]
    response.partitions = tuple([_described(broker, partition) for partition in partitions])
    broker.reply(call, response, out)


def _described(broker: Broker, partition: TopicPartition) -> DescribedErasures:
    image = broker.metadata.image
    erasures = image.erasures.get(partition, NO_ERASURES)
    described = DescribedErasures(
        topic=image.topics_by_id[partition.topic_id].name,
        topic_id=partition.topic_id,
        partition_index=partition.partition,
        era=era_of(image, partition),
        number=erasures.number,
        confirmed=erasures.confirmed.number,
        abandoned=erasures.abandoned,
        is_pending=erasures.is_pending,
        pending_ranges=len(erasures.pending.ranges),
        unreported_brokers=tuple(unreported_brokers(image, partition)) if erasures.is_pending else (),
        trash_entries=tuple(trash_entries(broker, partition)),
    )
    service = ERASURE.if_loaded(broker)
    watch = None if service is None else service.watches.get(partition)
    if watch is not None and watch.obstacle is not None:
        described.obstacle, described.explanation = watch.obstacle
    return described


def alter_erasures(broker: Broker, call: Call[AlterErasuresRequest], now: Now, out: Out) -> None:
    """Handle an AlterErasures request (key 20072)."""
    respond(broker, call, lambda controller: controller.decide(decide_erasures, call.body), now, out)
