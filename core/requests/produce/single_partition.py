"""This module is the fast path for a Produce to one partition that has the same form as an earlier one on its
connection.

The form of a request is the bytes that stay the same from one request to the next, such as the version, the client id,
`acks` and the topic (`ProduceForm`).  A frame that matches it is not decoded, and gets a prepared response.

The fast path handles no errors.  A request that would be rejected takes the general path (`general.py`).  So does a
request whose records cannot be checked within the current turn, a large request that may have to wait for offset
commits, and any response that is not a plain success.

Invariant: a client and the disk get the same bytes on both paths.  Only the form is cached: topic, leader, rights and
quotas are looked up in each step.
"""

from typing import Final

from odradek.core.base.machine import Out
from odradek.core.base.work import Interrupted
from odradek.core.connections.served import ServedApi
from odradek.core.connections.session import Call, Session
from odradek.core.effects import Taken
from odradek.core.errors import Refused
from odradek.core.kernel.broker import Broker
from odradek.core.records.batch import TRANSACTIONAL_BIT
from odradek.core.records.validate import UNDECIDED, accepting, quick_check
from odradek.core.replica.leader import Leader
from odradek.core.replica.topic import Topic
from odradek.core.requests.node_traffic import claims_to_be_node
from odradek.core.requests.produce.general import TOPIC_IDS_SINCE
from odradek.core.requests.produce.runs import ProduceRun
from odradek.core.security.acl import Operation, ResourceType
from odradek.core.types import ConnId, Now, made
from odradek.core.wire.produce import ProduceRequest
from odradek.core.wire.produce_form import FORM_VERSIONS, PRODUCE, ProduceForm

LEARN_EVERY: Final = 64
"""A connection builds a template of its Produce requests (`ProduceForm`) from its first one, so that later ones need
not be decoded. It builds the template again after every this many requests that were decoded in full."""

NAME_CHARS_MAX: Final = 512
"""The most characters in the topic name and client id together for which a connection keeps a template of its Produce
requests (`ProduceForm`)."""

_WRITE: Final = int(Operation.WRITE)
_TOPIC: Final = int(ResourceType.TOPIC)


def learn(broker: Broker, call: Call, served: ServedApi, frame_bytes: int) -> None:
    """Count a Produce request that was decoded in full, and from time to time keep a template of it (`ProduceForm`), so
    that similar requests on its connection need not be decoded."""
    session, body = call.session, call.body
    session.decoded_produces += 1
    if session.decoded_produces % LEARN_EVERY != 1 or call.version not in FORM_VERSIONS or len(body.topic_data) != 1:
        return
    if served.handler is not served.original:
        return
    if claims_to_be_node(broker, call):  # The fast path would give dead letters the rules of a client.
        return
    is_short = len(body.topic_data[0].name) + len(call.client_id or "") <= NAME_CHARS_MAX
    if (
        is_short
        and body.transactional_id is None
        and body.acks in (-1, 1)
        and len(body.topic_data[0].partition_data) == 1
    ):
        session.expected = ExpectedProduce(broker, call, served, frame_bytes)


def take(broker: Broker, offered: dict[ConnId, list[memoryview]], now: Now, out: Out) -> None:
    """Serve those request frames in `offered` that are Produce requests matching their connection's template, without
    decoding them. The effect `Taken` tells the I/O driver how many leading frames of each connection were served."""
    runs: dict[Leader, ProduceRun] = {}
    counts = []
    takes_none = broker.outdated or (not now.may_expire and broker.watchdog.clock.is_being_compared(now))
    for conn, frames in offered.items():
        session = None if takes_none else broker.sessions.get(conn)
        if session is None or session.paused or session.closing or session.gate is not None:
            counts.append(0)
        elif type(expected := session.expected) is ExpectedProduce:
            counts.append(expected.stage(session, frames, runs, now, out))
        else:
            counts.append(0)
    for run in runs.values():
        run.begin(now, out)
    out.effects.append(made(Taken, (counts,)))


class ExpectedProduce:
    """This is what a connection remembers of one Produce, in order to serve later requests of the same form."""

    __slots__ = ("body", "broker", "client_id", "decoded_bytes", "form", "served")

    def __init__(self, broker: Broker, call: Call, served: ServedApi, frame_bytes: int) -> None:
        body: ProduceRequest = call.body
        self.broker = broker
        self.served = served
        self.client_id = call.client_id
        self.form = ProduceForm(body, call.version, call.client_id)
        self.body = ProduceRequest(acks=body.acks, timeout_ms=body.timeout_ms)
        self.decoded_bytes = call.size - frame_bytes
        """The memory that a Produce request matching this template is charged while it is served, in addition to the
        size of its frame."""

    def serve(self, session: Session, frame: memoryview, now: Now, out: Out) -> bool:
        """Serve a request frame without decoding it, if it matches the connection's Produce template and needs no
        special handling. Otherwise return False, with nothing changed: the frame must then be decoded and handled in
        full."""
        runs: dict[Leader, ProduceRun] = {}
        if not self.stage(session, [frame], runs, now, out):
            return False
        runs.popitem()[1].begin(now, out)
        return True

    def stage(
        self, session: Session, frames: list[memoryview], runs: dict[Leader, ProduceRun], now: Now, out: Out
    ) -> int:
        """Pass the batches of consecutive Produce frames to their logs without decoding the frames, and add each
        request to its partition's group of waiting requests in `runs`. It stops at a frame that must be decoded in
        full, or when the connection is paused. Returns the number of frames taken."""
        broker, form, served, mono = self.broker, self.form, self.served, now.mono
        topic: Topic | None = None
        taken, free_slots = 0, broker.limits.parked_requests - len(broker.parked)
        scheduler = broker.scheduler
        scheduler.begin(now)
        for frame in frames:
            fields = form.read(frame)
            if fields is None or taken >= free_slots or (topic is None and (topic := self._topic(session)) is None):
                break
            correlation_id, index, records = fields
            rules = topic.rules
            try:
                leader = broker.leader_at(topic, index)
                if len(frame) >= broker.limits.bulk_request_bytes and broker.commit_priority.concerns(leader, now):
                    break
                header, work = quick_check(records, rules, now.wall, scheduler.left)
                if work == UNDECIDED:
                    header, records, _, unchecked = scheduler.compute(accepting(records, header, rules, now.wall))
                    if unchecked:
                        break
                else:
                    scheduler.left -= work
                if leader.under_min_isr or leader.is_paused or leader.defers_acks or header[5] & TRANSACTIONAL_BIT:
                    break
                first = leader.log.stage(records, header, leader.epoch, now, out)
            except (Refused, Interrupted):
                break

            taken += 1
            topic.traffic.produces += 1
            size = len(frame)
            held = size + self.decoded_bytes
            call = Call(session, PRODUCE, served.version, correlation_id, self.client_id, self.body, held, mono)
            call.pool = broker.backlog.released  # The call has no reference to its frame.
            session.begin(call, out)
            if broker.access.quotas and served.quota is not None and not broker.throttler.covers(call, size, mono):
                broker.throttler.charge(call, served.quota, size, out)
            served.calls_until_timed -= 1
            if not served.calls_until_timed:
                session.time(served, call, "Produce")
            run = runs.get(leader)
            if run is None or not run.try_add(call, form, first):
                if run is not None:
                    run.wait(now, out)
                runs[leader] = ProduceRun(broker, leader, call, form, first)
            if session.paused:
                break
        return taken

    def _topic(self, session: Session) -> Topic | None:
        """Return the topic of the connection's Produce template, or None if the next Produce must be decoded and
        handled in full. That is so if other requests of the connection are ahead of it, or if the topic is unknown,
        internal or not authorized, uses LogAppendTime, or validates schema ids."""
        broker, calls, form = self.broker, session.calls, self.form
        if calls and (calls[-1].api_key != PRODUCE or session.held or session.conn in broker.scheduler.lanes):
            return None
        if calls and session.conn in broker.scheduler.suspended:
            return None
        by_name = self.served.version < TOPIC_IDS_SINCE
        topic = broker.topics.get(form.name) if by_name else broker.topics_by_id.get(form.topic_id)
        if topic is None or topic.internal or topic.log_append_time or topic.rules.schema_prefixes:
            return None
        if broker.authorizer.enabled and not broker.authorizer.allows(session, _WRITE, _TOPIC, topic.name):
            return None
        return topic
