"""This module handles AlterMirrors, AppendMirrors, DescribeMirrors and CheckpointMirrors.

`wire.mirrors` has their contract. The rules of an append are in `mirrored`, and those of the controller in
`controller.py`.

Invariant: an append succeeds only when the log is committed up to the end offset in its result.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import deque
from functools import partial
from typing import Any, Final

from odradek.core.base.backoff import ExponentialBackoff
from odradek.core.base.machine import Out
from odradek.core.base.work import Sliced
from odradek.core.connections.session import Call
from odradek.core.errors import ErrorCode
from odradek.core.features.mirroring.broker import controller as mirrors
from odradek.core.features.mirroring.broker.appending import AppendStep, PartitionAppend
from odradek.core.features.mirroring.key import MIRRORING
from odradek.core.kernel.broker import Broker
from odradek.core.replica.leader import Wait
from odradek.core.replica.topic import Topic
from odradek.core.requests.decisions import SPREAD_MS, respond
from odradek.core.security.acl import Operation, ResourceType
from odradek.core.types import MS, Now
from odradek.core.wire import mirrors as w
from odradek.core.wire.refusal import refusal

BACKOFF: Final = ExponentialBackoff(first_ms=2, max_ms=100)


def alter(broker: Broker, call: Call[w.AlterMirrorsRequest], now: Now, out: Out) -> None:
    """Handle an AlterMirrors request."""
    respond(broker, call, lambda controller: controller.decide(mirrors.alter, call.body), now, out, SPREAD_MS)


def checkpoint(broker: Broker, call: Call[w.CheckpointMirrorsRequest], now: Now, out: Out) -> None:
    """Handle a CheckpointMirrors request."""
    respond(broker, call, lambda controller: controller.decide(mirrors.checkpoint, call.body), now, out)


def append(broker: Broker, call: Call[w.AppendMirrorsRequest], now: Now, out: Out) -> None:
    """Handle an AppendMirrors request."""
    topics = call.body.topics
    if len(topics) > w.PARTITIONS_MAX or sum(len(topic.partitions) for topic in topics) > w.PARTITIONS_MAX:
        why = f"a request names at most {w.PARTITIONS_MAX} partitions"
        broker.reply(call, refusal(call.body, call.version, ErrorCode.INVALID_REQUEST, why), out)
        return
    for topic in topics:
        if topic.generation == w.NOT_CREATED and topic.partitions and topic.partitions[0].problem:
            MIRRORING.of(broker).refused_topics.add(topic.name, topic.partitions[0].problem, now.mono)
    appending = MirrorAppendCall(broker, call, now)
    if broker.park(call, appending, None):
        broker.scheduler.run(call.session.conn, appending, now, out)
    else:
        broker.reply(call, refusal(call.body, call.version, ErrorCode.REQUEST_TIMED_OUT), out)


def _may_delete(broker: Broker, call: Call, topic: str, out: Out) -> bool:
    """As for a RESET, only a DENY keeps a mirror from deleting records.  `admits` logs the denial."""
    right = (Operation.DELETE, ResourceType.TOPIC, topic)
    return not broker.authorizer.forbids(call.session, *right) or broker.authorizer.admits(call, *right, out)


class MirrorAppendCall:
    """An AppendMirrors request in progress, which runs as a task (see `work.Task`).

    Each of its partitions is in `ready`, `blocked` or `awaited`, or is finished.
    """

    __slots__ = ("awaited", "blocked", "broker", "call", "partial", "pause_ms", "ready", "response", "until", "waits")

    def __init__(self, broker: Broker, call: Call[w.AppendMirrorsRequest], now: Now) -> None:
        self.broker = broker
        self.call = call
        self.until = now.mono + max(0, call.body.timeout_ms) * MS
        self.ready: deque[PartitionAppend] = deque()
        """The appends that can take a step now."""
        self.blocked: list[PartitionAppend] = []
        """The appends that are tried again after a pause."""
        self.awaited: dict[int, PartitionAppend] = {}
        """The appends that wait for their commit, by the number of their wait."""
        self.waits = 0
        self.pause_ms = BACKOFF.first_ms
        self.partial: Sliced[Any] | None = None
        topics = []
        for topic in call.body.topics:
            may_delete = partial(_may_delete, broker, call, topic.name)
            appends = [PartitionAppend(broker, topic, partition, may_delete) for partition in topic.partitions]
            topics.append(w.MirrorPositionTopic(name=topic.name, partitions=tuple([item.result for item in appends])))
            self.ready += appends
        self.response = w.AppendMirrorsResponse(topics=tuple(topics))

    def advance(self, now: Now, out: Out) -> bool:
        """Append the request's batches until the work budget of the turn is used up. Returns whether the task is
        done."""
        while self.ready:
            if self.broker.scheduler.left <= 0:
                return False
            pending, at = self.ready[0], self.ready[0].at
            step = pending.step(now, out)
            if pending.at > at:
                self.pause_ms = BACKOFF.first_ms
                if self.broker.topic_audit is not None and pending.leader is not None:
                    self.broker.topic_audit.wrote(self.call, pending.leader.name, out)
            if step is AppendStep.TURN_OVER:
                return False
            if step is AppendStep.BLOCKED:
                self.blocked.append(pending)
            elif not pending.result.error_code and pending.request.expected_end != w.ANY:
                assert pending.leader is not None
                self.waits += 1
                self.awaited[self.waits] = pending
                pending.leader.wait(-1, Wait(pending.end, self, self.waits), out)
            self.ready.popleft()
        if self.blocked or self.awaited:
            soon = now.mono + self.pause_ms * MS if self.blocked else self.until
            self.broker.timers.set(self.call, min(soon, self.until))
        else:
            self._respond(out)
        return True

    def reached(self, index: int, out: Out) -> None:
        """Record that one partition's append is committed."""
        self.lost(index, ErrorCode.NONE, out)

    def lost(self, index: int, code: ErrorCode, out: Out) -> None:
        """End the wait number `index`, in which one partition's append waited for its commit, with the error `code`.
        `reached` calls this too, with NONE for success. If no other partition is unfinished, send the response."""
        pending = self.awaited.pop(index, None)
        if pending is None:
            return
        pending.result.error_code = code
        if not code:
            pending.result.high_watermark = pending.end
        if not (self.ready or self.blocked or self.awaited):
            self._respond(out)

    def expire(self, now: Now, out: Out) -> None:
        """Retry the blocked appends after their pause, or respond if the client's timeout has passed. What is appended
        stays, and may still be committed."""
        if now.mono < self.until:
            self.ready, self.blocked = deque(self.blocked), []
            self.pause_ms = BACKOFF.after(self.pause_ms)
            self.broker.scheduler.run(self.call.session.conn, self, now, out)
            return
        for pending in (*self.blocked, *self.awaited.values()):
            pending.result.error_code = ErrorCode.REQUEST_TIMED_OUT
        self.abandon(out)
        self._respond(out)

    def abandon(self, out: Out) -> None:
        """Stop appending and waiting, because the connection has closed."""
        self.broker.scheduler.cancel(self.call.session.conn, self)
        for pending in self.awaited.values():
            assert pending.leader is not None
            pending.leader.cancel_waits(self)
        self.awaited.clear()

    def _respond(self, out: Out) -> None:
        self.broker.unpark(self.call)
        self.broker.reply(self.call, self.response, out)


def describe(broker: Broker, call: Call[w.DescribeMirrorsRequest], now: Now, out: Out) -> None:
    """Handle a DescribeMirrors request."""
    body = call.body
    image, response = broker.metadata.image, w.DescribeMirrorsResponse(now_ms=now.wall)
    named = None if body.topics is None else set(body.topics)
    mirrored = (broker.topics_by_id.get(topic_id) for topic_id in image.mirrors.topics)
    names = sorted(known.name for known in mirrored if known is not None and (named is None or known.name in named))
    described, budget = [], w.PARTITIONS_MAX
    for name in names[bisect_left(names, body.first_topic) :]:
        if not broker.authorizer.allows(call.session, Operation.DESCRIBE, ResourceType.TOPIC, name):
            continue
        topic, first = broker.topics[name], max(0, body.first_partition) if name == body.first_topic else 0
        if budget > 1:
            end = min(len(topic.leaders), first + budget - 1) if body.with_partitions else first
            described.append(_described(broker, topic, range(first, end)))
            budget -= 1 + max(0, end - first)
            if not body.with_partitions or end == len(topic.leaders):
                continue
            first = end
        response.next_topic, response.next_partition = name, first
        break
    response.topics = tuple(described)
    if named is None and not body.first_topic:
        response.refused_topics = tuple(
            refused
            for refused in MIRRORING.of(broker).refused_topics.recent(now.mono)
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
        partitions=tuple([MIRRORING.of(broker).status(leader) for leader in leaders if leader is not None]),
    )
