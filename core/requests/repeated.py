"""The short way for a Produce that repeats the form of an earlier one of its connection: one partition of one topic.

Knows: when nothing is special about such a request.  Does not know: errors.  A request that would be refused takes the
general way (`produce`), and so does a response that is no plain success.
Invariant: a client and the disk get the same bytes on both ways.  Only the form is kept: topic, leader, rights and
quotas are looked up for each request.
"""

from typing import Final

from odradek.core.broker import Broker
from odradek.core.connections.served import ServedApi
from odradek.core.connections.session import Call, Session
from odradek.core.errors import ErrorCode, Refused
from odradek.core.machine import Out
from odradek.core.records.batch import TRANSACTIONAL_BIT
from odradek.core.records.validate import accept
from odradek.core.replica.leader import Wait
from odradek.core.requests.produce import TOPIC_IDS_SINCE, ProduceCall
from odradek.core.security.acl import Operation, ResourceType
from odradek.core.types import MS, Now, Offset, made
from odradek.core.wire.produce import PartitionProduceResponse, ProduceRequest, TopicProduceResponse
from odradek.core.wire.produce_form import FORM_SINCE, PRODUCE, ProduceForm

LEARN_EVERY: Final = 64
"""A connection takes a new form at its first produce, and then after this many that took the general way."""

NAME_CHARS_MAX: Final = 512
"""Topic and client id together, in a form."""

_WRITE: Final = int(Operation.WRITE)
_TOPIC: Final = int(ResourceType.TOPIC)


def learn(broker: Broker, call: Call, served: ServedApi, frame_bytes: int) -> None:
    """A Produce takes the general way: from time to time, expect more of its form."""
    session, body = call.session, call.body
    session.unlike += 1
    if session.unlike % LEARN_EVERY != 1 or call.version < FORM_SINCE or len(body.topic_data) != 1:
        return
    if served.handler is not served.original:
        return
    short = len(body.topic_data[0].name) + len(call.client_id or "") <= NAME_CHARS_MAX
    if short and body.transactional_id is None and body.acks in (-1, 1) and len(body.topic_data[0].partition_data) == 1:
        session.expected = ExpectedProduce(broker, call, served, frame_bytes)


class ExpectedProduce:
    """What a connection keeps of one request."""

    __slots__ = ("body", "broker", "client_id", "decoded_bytes", "form", "name", "served", "timeout", "topic_id")

    def __init__(self, broker: Broker, call: Call, served: ServedApi, frame_bytes: int) -> None:
        body: ProduceRequest = call.body
        self.broker = broker
        self.served = served
        self.client_id = call.client_id
        self.form = ProduceForm(body, call.version, call.client_id)
        self.body = ProduceRequest(acks=body.acks, timeout_ms=body.timeout_ms)
        self.name = body.topic_data[0].name
        self.topic_id = bytes(body.topic_data[0].topic_id)
        self.timeout = max(0, body.timeout_ms) * MS
        self.decoded_bytes = call.size - frame_bytes

    def serve(self, session: Session, frame: memoryview, now: Now, out: Out) -> bool:
        """Serve a frame.  Returns False, and has changed nothing, if it must take the general way."""
        served, calls = self.served, session.calls
        found = self.form.read(frame)
        if found is None or (calls and (calls[-1].api_key != PRODUCE or session.held)):
            return False
        correlation_id, index, records = found
        broker, acks, version = self.broker, self.body.acks, served.version
        topic = broker.topics.get(self.name) if version < TOPIC_IDS_SINCE else broker.topics_by_id.get(self.topic_id)
        if topic is None or topic.internal or topic.log_append_time or broker.crowded:
            return False
        if broker.authorizer.enabled and not broker.authorizer.allows(session, _WRITE, _TOPIC, topic.name):
            return False
        mono = now.mono
        try:
            leader = broker.leader_at(topic, index)
            header, buffer = accept(records, topic.rules, now.wall)
            if leader.short or header[5] & TRANSACTIONAL_BIT:
                return False
            info = leader.log.append(buffer, header, leader.epoch, now, out)
        except Refused:
            return False

        topic.traffic.produces += 1
        size = len(frame)
        call = RepeatedProduce(
            session, PRODUCE, version, correlation_id, self.client_id, self.body, size + self.decoded_bytes, mono
        )
        call.expected = self
        call.result = (index, info.first, leader.log.start)
        session.begin(call, out)
        if broker.access.quotas and not broker.throttler.covers(call, size, mono):
            broker.throttler.charge(call, size, out)
        served.left -= 1
        if not served.left:
            session.time(served, call, "Produce")
        broker.parked[call] = call
        if acks == -1:
            broker.timers.set(call, mono + self.timeout)
        leader.wait(acks, made(Wait, (info.last + 1, call, 0)), out)
        return True


class RepeatedProduce(Call):
    """A call whose records are appended.  It is its own `Waiter`, and its own `Parked`."""

    __slots__ = ("expected", "result")

    expected: ExpectedProduce
    result: tuple[int, Offset, Offset] | None
    """Partition, base offset and log start; None when the call no longer waits."""

    def reached(self, index: int, out: Out) -> None:
        """The records are as safe as the client asked."""
        if self.result is None:
            return
        if self.amends:
            self._general().reached(index, out)
            return
        (partition, base_offset, start), self.result = self.result, None
        self.expected.broker.unpark(self)
        self.session.finish(
            self, (self.expected.form.success(self.correlation_id, partition, base_offset, start),), out
        )

    def lost(self, index: int, code: ErrorCode, out: Out) -> None:
        """The records will not be kept."""
        if self.result is not None:
            self._general().lost(index, code, out)

    def expire(self, now: Now, out: Out) -> None:
        """The client's timeout has passed."""
        self._general().expire(now, out)

    def abandon(self, out: Out) -> None:
        """The connection closed.  Its records stay."""
        self.result = None

    def _general(self) -> ProduceCall:
        """Hand this call over to the general way."""
        assert self.result is not None
        (partition, base_offset, start), self.result = self.result, None
        expected = self.expected
        result = PartitionProduceResponse(index=partition, base_offset=base_offset, log_start_offset=start)
        topic = TopicProduceResponse(name=expected.name, topic_id=expected.topic_id, partition_responses=(result,))
        pending = ProduceCall(expected.broker, self, expected.body.acks)
        pending.topics.append(topic)
        pending.await_one(result)
        pending.open = False
        return pending
