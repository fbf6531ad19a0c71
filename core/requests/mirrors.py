"""AlterMirrors, AppendMirrors, DescribeMirrors, CheckpointMirrors.  `wire.mirrors` has their contract.

Knows: which partitions of a request are not appended or not committed yet.  Does not know: the rules of an append
(`mirrored`), or those of the controller (`quorum.mirrors`).
Invariant: an append succeeds only when the log is committed up to the end that the result names.
"""

from bisect import bisect_left
from collections import deque
from typing import Any, Final

from odradek.core.broker import Broker, Topic
from odradek.core.connections.session import Call
from odradek.core.errors import ErrorCode
from odradek.core.machine import Out
from odradek.core.mirrored.appending import AppendStep, PartitionAppend
from odradek.core.quorum import mirrors
from odradek.core.replica.leader import Wait
from odradek.core.requests.decisions import SPREAD_MS, respond
from odradek.core.security.acl import Operation, ResourceType
from odradek.core.types import MS, Now
from odradek.core.wire import mirrors as w
from odradek.core.wire.refusal import refusal
from odradek.core.work import Sliced

PAUSE_MS_FIRST: Final = 2
PAUSE_MS_MAX: Final = 100


def alter(broker: Broker, call: Call, now: Now, out: Out) -> None:
    """Answer an AlterMirrors request."""
    respond(broker, call, lambda controller: controller.decide(mirrors.alter, call.body), now, out, SPREAD_MS)


def checkpoint(broker: Broker, call: Call, now: Now, out: Out) -> None:
    """Answer a CheckpointMirrors request."""
    respond(broker, call, lambda controller: controller.decide(mirrors.checkpoint, call.body), now, out)


def append(broker: Broker, call: Call, now: Now, out: Out) -> None:
    """Answer an AppendMirrors request."""
    topics = call.body.topics
    if len(topics) > w.PARTITIONS_MAX or sum(len(topic.partitions) for topic in topics) > w.PARTITIONS_MAX:
        why = f"a request names at most {w.PARTITIONS_MAX} partitions"
        broker.reply(call, refusal(call.body, call.version, ErrorCode.INVALID_REQUEST, why), out)
        return
    for topic in topics:
        if topic.generation == w.NOT_CREATED and topic.partitions and topic.partitions[0].problem:
            broker.mirrored.refused_topics.add(topic.name, topic.partitions[0].problem, now.mono)
    appending = MirrorAppendCall(broker, call, now)
    if broker.park(call, appending, None):
        broker.turns.run(call.session.conn, appending, now, out)
    else:
        broker.reply(call, refusal(call.body, call.version, ErrorCode.REQUEST_TIMED_OUT), out)


class MirrorAppendCall:
    """One request (see `work.Task`).  Its partitions are `ready` for a step, `blocked` until after a pause, `awaited`
    until they are committed, or finished."""

    __slots__ = ("awaited", "blocked", "broker", "call", "partial", "pause_ms", "ready", "response", "until", "waits")

    def __init__(self, broker: Broker, call: Call, now: Now) -> None:
        self.broker = broker
        self.call = call
        self.until = now.mono + max(0, call.body.timeout_ms) * MS
        self.ready: deque[PartitionAppend] = deque()
        self.blocked: list[PartitionAppend] = []
        self.awaited: dict[int, PartitionAppend] = {}
        self.waits = 0
        self.pause_ms = PAUSE_MS_FIRST
        self.partial: Sliced[Any] | None = None
        topics = []
        for topic in call.body.topics:
            appends = [PartitionAppend(broker, topic, asked) for asked in topic.partitions]
            topics.append(w.MirrorPositionTopic(name=topic.name, partitions=tuple([one.result for one in appends])))
            self.ready += appends
        self.response = w.AppendMirrorsResponse(topics=tuple(topics))

    def advance(self, now: Now, out: Out) -> bool:
        """Append while the turn lasts."""
        while self.ready:
            if self.broker.turns.left <= 0:
                return False
            one, at = self.ready[0], self.ready[0].at
            step = one.step(now, out)
            self.pause_ms = PAUSE_MS_FIRST if one.at > at else self.pause_ms
            if step is AppendStep.TURN:
                return False
            if step is AppendStep.BLOCKED:
                self.blocked.append(one)
            elif not one.result.error_code and one.asked.expected_end != w.ANY:
                assert one.leader is not None
                self.waits += 1
                self.awaited[self.waits] = one
                one.leader.wait(-1, Wait(one.end, self, self.waits), out)
            self.ready.popleft()
        if self.blocked or self.awaited:
            soon = now.mono + self.pause_ms * MS if self.blocked else self.until
            self.broker.timers.set(self.call, min(soon, self.until))
        else:
            self._answer(out)
        return True

    def reached(self, index: int, out: Out) -> None:
        """One partition is committed."""
        self.lost(index, ErrorCode.NONE, out)

    def lost(self, index: int, code: ErrorCode, out: Out) -> None:
        """The result of one partition."""
        one = self.awaited.pop(index, None)
        if one is None:
            return
        one.result.error_code = code
        if not code:
            one.result.high_watermark = one.end
        if not (self.ready or self.blocked or self.awaited):
            self._answer(out)

    def expire(self, now: Now, out: Out) -> None:
        """The pause is over, or the client's timeout.  What is appended stays, and may still be committed."""
        if now.mono < self.until:
            self.ready, self.blocked = deque(self.blocked), []
            self.pause_ms = min(2 * self.pause_ms, PAUSE_MS_MAX)
            self.broker.turns.run(self.call.session.conn, self, now, out)
            return
        for one in (*self.blocked, *self.awaited.values()):
            one.result.error_code = ErrorCode.REQUEST_TIMED_OUT
        self.abandon(out)
        self._answer(out)

    def abandon(self, out: Out) -> None:
        """The connection closed."""
        self.broker.turns.cancel(self.call.session.conn, self)
        for one in self.awaited.values():
            assert one.leader is not None
            one.leader.unwait(self)
        self.awaited.clear()

    def _answer(self, out: Out) -> None:
        self.broker.unpark(self.call)
        self.broker.reply(self.call, self.response, out)


def describe(broker: Broker, call: Call, now: Now, out: Out) -> None:
    """Answer a DescribeMirrors request."""
    body: w.DescribeMirrorsRequest = call.body
    image, response = broker.metadata.image, w.DescribeMirrorsResponse(now_ms=now.wall)
    named = None if body.topics is None else set(body.topics)
    mirrored = (broker.topics_by_id.get(topic_id) for topic_id in image.mirrors.topics)
    names = sorted(one.name for one in mirrored if one is not None and (named is None or one.name in named))
    found, room = [], w.PARTITIONS_MAX
    for name in names[bisect_left(names, body.first_topic) :]:
        if not broker.authorizer.allows(call.session, Operation.DESCRIBE, ResourceType.TOPIC, name):
            continue
        topic, first = broker.topics[name], max(0, body.first_partition) if name == body.first_topic else 0
        if room > 1:
            end = min(len(topic.leaders), first + room - 1) if body.with_partitions else first
            found.append(_described(broker, topic, range(first, end)))
            room -= 1 + max(0, end - first)
            if not body.with_partitions or end == len(topic.leaders):
                continue
            first = end
        response.next_topic, response.next_partition = name, first
        break
    response.topics = tuple(found)
    if named is None and not body.first_topic:
        response.refused_topics = tuple(
            refused
            for refused in broker.mirrored.refused_topics.recent(now.mono)
            if refused.name not in broker.topics
            and broker.authorizer.allows(call.session, Operation.DESCRIBE, ResourceType.TOPIC, refused.name)
        )
    broker.reply(call, response, out)


def _described(broker: Broker, topic: Topic, indexes: range) -> w.DescribedMirror:
    known, leaders = broker.metadata.image.mirrors.topics[topic.id], [topic.leaders[index] for index in indexes]
    return w.DescribedMirror(
        name=topic.name,
        state=known.state,
        generation=known.generation,
        source_cluster_id=known.source_cluster_id,
        source_topic_id=known.source_topic_id,
        num_partitions=len(topic.leaders),
        partitions=tuple([broker.mirrored.status(leader) for leader in leaders if leader is not None]),
    )
