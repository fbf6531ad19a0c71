"""DeleteRecords: answered when no live broker has the records any more, even after a power cut (KIP-107).

Knows: which partitions of a request still have to confirm.  Does not know: how replicas learn of it (`replica`).
Invariant: after a success no client can read the deleted records, except on a broker that was fenced meanwhile.

The client's timeout applies to other replicas, as in Kafka, and may be 0.  The call waits for this node's own disk even
then, up to `COMMIT_WAIT_MS`.
"""

from functools import partial
from typing import NamedTuple

from odradek.core.broker import Broker
from odradek.core.connections.session import Call
from odradek.core.errors import ErrorCode, Refused
from odradek.core.machine import Out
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

HIGH_WATERMARK = -1
"""Stands for everything below the last stable offset: records of open transactions cannot be deleted."""


class AwaitedDeletion(NamedTuple):
    """A partition that does not begin at `upto` yet on every live broker, and its result for the client."""

    leader: Leader
    upto: Offset
    result: DeleteRecordsPartitionResult


class DeleteRecordsCall:
    """One request.  The log start on this node moves at once, or in a tiered topic when the quorum has decided it.
    `awaited` are the partitions whose other replicas, or whose journal, have not confirmed it yet.
    `began` is when the request was first served."""

    __slots__ = ("awaited", "began", "broker", "call", "count", "response")

    def __init__(self, broker: Broker, call: Call, began: Instant) -> None:
        self.broker = broker
        self.began = began
        self.call = call
        self.response = DeleteRecordsResponse()
        self.awaited: dict[int, AwaitedDeletion] = {}
        self.count = 0

    def delete(self, name: str, asked: DeleteRecordsPartition, now: Now, out: Out) -> DeleteRecordsPartitionResult:
        """Delete from one partition.  Returns its result, which may change while the partition is awaited."""
        result = DeleteRecordsPartitionResult(partition_index=asked.partition_index, low_watermark=NO_OFFSET)
        try:
            leader = self._leader(name, asked.partition_index)
            if leader.log.mirrored:  # Its log start follows the source until the promotion.
                raise Refused(*leader.log.mirrored)
            stable = leader.log.stable(leader.high)
            upto = stable if asked.offset == HIGH_WATERMARK else asked.offset
            start = leader.log.earliest
            if leader.log.config.tiered:
                self.broker.use_tiering().delete_before(leader, upto, stable, now)
            else:
                leader.log.advance_start(upto, stable, now, out)
        except Refused as refused:
            result.error_code = refused.code
            return result
        if upto > start:
            out.note(
                "records deleted on request", topic=name, partition=asked.partition_index, start=start, before=upto
            )
        leader.poke(out)
        self.count += 1
        self.awaited[self.count] = AwaitedDeletion(leader, upto, result)
        leader.wait_deleted(Wait(upto, self, self.count), out)
        return result

    def _leader(self, name: str, index: int) -> Leader:
        known = self.broker.topics.get(name)
        if known is not None and 0 <= index < len(known.leaders):
            if known.internal:
                raise Refused(ErrorCode.INVALID_TOPIC_EXCEPTION)
            if "delete" not in known.config.cleanup_policy:
                raise Refused(ErrorCode.POLICY_VIOLATION)
        return self.broker.leader_of(name, index)

    def reached(self, index: int, out: Out) -> None:
        """The records of one partition are deleted on every live broker."""
        leader, _, result = self.awaited.pop(index)
        result.low_watermark = leader.low
        self._go_on(out)

    def lost(self, index: int, code: ErrorCode, out: Out) -> None:
        """This node can no longer tell whether they will be: another leader decides that."""
        self.awaited.pop(index).result.error_code = code
        self._go_on(out)

    def _go_on(self, out: Out) -> None:
        if self.response.topics and not self.awaited:
            self.answer(out)

    def expire(self, now: Now, out: Out) -> None:
        """A live broker has not confirmed the deletion in time.  It will still delete the records."""
        disk_until = self.began + COMMIT_WAIT_MS * MS
        if now.mono < disk_until and all(one.leader.others_begin_at(one.upto) for one in self.awaited.values()):
            self.broker.timers.set(self.call, disk_until)
            return
        for leader, _, result in self.awaited.values():
            result.error_code = ErrorCode.REQUEST_TIMED_OUT
            result.low_watermark = leader.low
        out.note("deletion of records timed out", partitions=len(self.awaited))
        self.abandon(out)
        self.answer(out)

    def abandon(self, out: Out) -> None:
        """The connection closed.  The deletion stays in force."""
        for one in self.awaited.values():
            one.leader.unwait(self)
        self.awaited.clear()

    def answer(self, out: Out) -> None:
        """All results are known: send the response."""
        self.broker.unpark(self.call)
        self.broker.reply(self.call, self.response, out)


def delete_records(broker: Broker, call: Call, now: Now, out: Out) -> None:
    """Answer a DeleteRecords request (key 21).  If it reaches beyond the last stable offset, it is served when the
    records and markers that are on their way are committed."""
    body: DeleteRecordsRequest = call.body
    ends: dict[Leader, Offset] = {}
    wait_ms = MARKER_WAIT_MS
    for topic in body.topics:
        for asked in topic.partitions:
            leader = broker.led(topic.name, asked.partition_index)
            if leader is not None and asked.offset == HIGH_WATERMARK:
                ends[leader] = leader.log.end
            elif leader is not None and leader.log.stable(leader.high) < asked.offset <= leader.log.end:
                ends[leader] = asked.offset
                wait_ms = COMMIT_WAIT_MS  # The alternative is an error that clients do not retry.
    then = partial(when_stable, ends, min(wait_ms, body.timeout_ms), partial(_delete, now.mono))
    when_committed(broker, call, ends, body.timeout_ms, then, now, out)


def _delete(began: Instant, broker: Broker, call: Call, now: Now, out: Out) -> None:
    body: DeleteRecordsRequest = call.body
    deleting = DeleteRecordsCall(broker, call, began)
    deleting.response.topics = tuple(
        [
            DeleteRecordsTopicResult(
                name=topic.name,
                partitions=tuple([deleting.delete(topic.name, asked, now, out) for asked in topic.partitions]),
            )
            for topic in body.topics
        ]
    )
    if not deleting.awaited:
        deleting.answer(out)
    elif not broker.park(call, deleting, began + max(0, body.timeout_ms) * MS):
        deleting.expire(now, out)
