"""This module handles DeleteRecords (KIP-107). The response is sent when no live broker has the records any more, even
after a power cut.

The client's timeout applies to other replicas, as in Kafka, and may be 0.  The call waits for this node's own disk even
then, up to `COMMIT_WAIT_MS`.

Invariant: after a success no client can read the deleted records, except on a broker that was fenced meanwhile.
"""

from __future__ import annotations

from functools import partial
from typing import NamedTuple

from odradek.core.base.machine import Out
from odradek.core.connections.session import Call
from odradek.core.errors import ErrorCode, Refused
from odradek.core.kernel.broker import Broker
from odradek.core.replica.leader import Leader, Wait
from odradek.core.requests.committing import COMMIT_WAIT_MS, MARKER_WAIT_MS, when_committed, when_stable
from odradek.core.types import MS, NO_OFFSET, Instant, Now, Offset
from odradek.core.wire.offsets import (
    DeleteRecordsPartition,
    DeleteRecordsPartitionResult,
    DeleteRecordsRequest,
    DeleteRecordsResponse,
    DeleteRecordsTopicResult,
)
from odradek.core.wire.tiers import KEEP_LOCAL

HIGH_WATERMARK = -1
"""The requested offset that stands for the last stable offset: records of open transactions cannot be deleted."""


class AwaitedDeletion(NamedTuple):
    """A partition whose log does not yet start at `upto` on every live broker, with its result for the client."""

    leader: Leader
    upto: Offset
    result: DeleteRecordsPartitionResult


class DeleteRecordsCall:
    """This is one DeleteRecords request in progress. The log start offset on this node moves at once or, with tiered
    storage, when the change is committed in the metadata log. The response then waits until the deletion is durable on
    every live replica."""

    __slots__ = ("awaited", "began", "broker", "call", "count", "response")

    def __init__(self, broker: Broker, call: Call[DeleteRecordsRequest], began: Instant) -> None:
        self.broker = broker
        self.began = began
        """The time at which the request was first served. Its timeouts count from then."""
        self.call = call
        self.response = DeleteRecordsResponse()
        self.awaited: dict[int, AwaitedDeletion] = {}
        """The partitions whose new log start offset is not yet confirmed by the other replicas, or not yet durable in
        this node's journal. The key identifies the wait at the partition's leader."""
        self.count = 0
        """The last key used in `awaited`."""

    def delete(self, name: str, requested: DeleteRecordsPartition, now: Now, out: Out) -> DeleteRecordsPartitionResult:
        """Delete records from one partition, and return its result. The result may still be updated while the call
        waits for the partition's low watermark."""
        result = DeleteRecordsPartitionResult(partition_index=requested.partition_index, low_watermark=NO_OFFSET)
        try:
            if requested.offset == KEEP_LOCAL and self._keep_local(name, requested.partition_index, now):
                result.low_watermark = self.broker.leader_of(name, requested.partition_index).low_watermark
                return result
            leader = self._leader(name, requested.partition_index)
            if leader.log.mirrored:  # Its log start follows the source until the promotion.
                raise Refused(*leader.log.mirrored)
            stable = leader.log.last_stable_offset(leader.high_watermark)
            if self.broker.metadata.image.emulation.deletes_open_transactions and not leader.log.config.tiered:
                stable = leader.high_watermark
            upto = stable if requested.offset == HIGH_WATERMARK else requested.offset
            start = leader.log.earliest
            if leader.log.config.tiered:
                self.broker.features.remote_storage().delete_before(leader, upto, stable, now)
            else:
                leader.log.advance_start(upto, stable, now, out)
        except Refused as refused:
            result.error_code = refused.code
            return result
        if upto > start:
            out.note(
                "records deleted on request", topic=name, partition=requested.partition_index, start=start, before=upto
            )
        leader.poke(out)
        self.count += 1
        self.awaited[self.count] = AwaitedDeletion(leader, upto, result)
        leader.wait_deleted(Wait(upto, self, self.count), out)
        return result

    def _keep_local(self, name: str, index: int, now: Now) -> bool:
        """Carry out `odradek topic keep-local`, and return whether the partition was held. Raises `Refused`."""
        broker = self.broker
        partition = broker.leader_of(name, index).partition
        released = [hooks.keep_local(broker, partition, now) for hooks in broker.features.replica_hooks]
        return any(released)

    def _leader(self, name: str, index: int) -> Leader:
        topic = self.broker.topics.get(name)
        if topic is not None and 0 <= index < len(topic.leaders):
            if topic.internal:
                raise Refused(ErrorCode.INVALID_TOPIC_EXCEPTION)
            if "compact" in topic.config.cleanup_policy and "delete" not in topic.config.cleanup_policy:
                raise Refused(ErrorCode.POLICY_VIOLATION)
        return self.broker.leader_of(name, index)

    def reached(self, index: int, out: Out) -> None:
        """Record that one partition's records are deleted on every live broker, and respond if it was the last."""
        leader, _, result = self.awaited.pop(index)
        result.low_watermark = leader.low_watermark
        self._respond_if_done(out)

    def lost(self, index: int, code: ErrorCode, out: Out) -> None:
        """Fail the partition with the key `index` with the error `code`, because this node can no longer confirm its
        deletion. Whether the records stay deleted depends on the next leader."""
        self.awaited.pop(index).result.error_code = code
        self._respond_if_done(out)

    def _respond_if_done(self, out: Out) -> None:
        if self.response.topics and not self.awaited:
            self.respond(out)

    def expire(self, now: Now, out: Out) -> None:
        """Respond with REQUEST_TIMED_OUT for the partitions that are still awaited; their brokers will delete the
        records anyway.

        If only this node's own disk is awaited, the call first waits up to `COMMIT_WAIT_MS`.
        """
        disk_until = self.began + COMMIT_WAIT_MS * MS
        if now.mono < disk_until and all(
            deletion.leader.others_have_deleted(deletion.upto) for deletion in self.awaited.values()
        ):
            self.broker.timers.set(self.call, disk_until)
            return
        self.time_out(out)

    def time_out(self, out: Out) -> None:
        """Respond now, with REQUEST_TIMED_OUT for the partitions that are still awaited."""
        for leader, _, result in self.awaited.values():
            result.error_code = ErrorCode.REQUEST_TIMED_OUT
            result.low_watermark = leader.low_watermark
        out.note("deletion of records timed out", partitions=len(self.awaited))
        self.abandon(out)
        self.respond(out)

    def abandon(self, out: Out) -> None:
        """Stop waiting, because the connection has closed. The deletion stays in force."""
        for deletion in self.awaited.values():
            deletion.leader.cancel_waits(self)
        self.awaited.clear()

    def respond(self, out: Out) -> None:
        """All results are known: send the response."""
        self.broker.unpark(self.call)
        self.broker.reply(self.call, self.response, out)


def delete_records(broker: Broker, call: Call[DeleteRecordsRequest], now: Now, out: Out) -> None:
    """Handle a DeleteRecords request (key 21).  If it reaches beyond the last stable offset, it is served when the
    records and markers that are on their way are committed."""
    body = call.body
    ends: dict[Leader, Offset] = {}
    wait_ms = MARKER_WAIT_MS
    for topic in body.topics:
        for requested in topic.partitions:
            leader = broker.local_leader(topic.name, requested.partition_index)
            if leader is not None and requested.offset == HIGH_WATERMARK:
                ends[leader] = leader.log.end
            elif (
                leader is not None
                and leader.log.last_stable_offset(leader.high_watermark) < requested.offset <= leader.log.end
            ):
                ends[leader] = requested.offset
                wait_ms = COMMIT_WAIT_MS  # The alternative is an error that clients do not retry.
    then = partial(when_stable, ends, min(wait_ms, body.timeout_ms), partial(_delete, now.mono))
    when_committed(broker, call, ends, body.timeout_ms, then, now, out)


def _delete(began: Instant, broker: Broker, call: Call[DeleteRecordsRequest], now: Now, out: Out) -> None:
    body = call.body
    deleting = DeleteRecordsCall(broker, call, began)
    deleting.response.topics = tuple(
        [
            DeleteRecordsTopicResult(
                name=topic.name,
                partitions=tuple([deleting.delete(topic.name, requested, now, out) for requested in topic.partitions]),
            )
            for topic in body.topics
        ]
    )
    if not deleting.awaited:
        deleting.respond(out)
    elif not broker.park(call, deleting, began + max(0, body.timeout_ms) * MS):
        deleting.time_out(out)
