"""This module delays requests that depend on the end of a partition until everything written before them is committed.

A record that was acknowledged with acks=1 stays uncommitted for some milliseconds, until the disk or the other replicas
have it.  Its producer expects the end offset to be after that record, as it is in Kafka.  In the same way, the end of a
transaction is acknowledged before its markers are committed, and in a cluster before they have reached the other
brokers.  `CommitWait` covers the first case, and `StableOffsetWait` the second.

Invariant: a call does not wait for records written after it arrived, and each wait takes at most `COMMIT_WAIT_MS`.
"""

from collections.abc import Iterable, Mapping
from functools import partial
from typing import Final

from odradek.core.base.machine import Out
from odradek.core.connections.session import Call, CallUnblocked
from odradek.core.errors import ErrorCode
from odradek.core.kernel.broker import Broker, Handler
from odradek.core.replica.leader import Leader, Wait
from odradek.core.types import MS, Now, Offset, TopicPartition

COMMIT_WAIT_MS: Final = 1_000
"""The longest wait for a commit, so that a slow replica does not hold up a client that only requests the end offset."""

MARKER_WAIT_MS: Final = 250
"""The longest wait for transaction markers. A broker cannot distinguish a transaction whose marker is on its way from
one that stays open. So while a transaction stays open, each request for the last stable offset waits this long."""


class CommitWait:
    """This object holds back a request until its partitions have committed the records that were written before the
    request arrived."""

    __slots__ = ("awaited", "broker", "call", "then")

    def __init__(self, broker: Broker, call: Call, then: Handler) -> None:
        self.broker = broker
        self.call = call
        self.then = then
        """The handler that serves the call after the wait."""
        self.awaited: dict[int, Leader] = {}
        """The leaders that have not committed yet, by the index under which they call `reached` or `lost`."""

    def reached(self, index: int, out: Out) -> None:
        """Record that one partition has committed the awaited offset, and serve the call if it was the last."""
        if self.awaited.pop(index, None) is not None and not self.awaited:
            self._serve(out)

    def lost(self, index: int, code: ErrorCode, out: Out) -> None:
        """Stop waiting for a partition that will not commit the awaited offset under this leader. The response uses
        what the partition has."""
        self.reached(index, out)

    def _serve(self, out: Out) -> None:
        self.broker.unpark(self.call)
        out.emit(CallUnblocked(self.call, self.then))

    def expire(self, now: Now, out: Out) -> None:
        """Serve the request although some partitions have not committed in time. Their leaders are removed from
        `ReplicaContext.acked_uncommitted`, so that later fetches do not wait for them too, until they acknowledge
        another uncommitted record."""
        for leader in self.awaited.values():
            leader.context.acked_uncommitted.pop(leader, None)
        self.abandon(out)
        self._serve(out)

    def abandon(self, out: Out) -> None:
        """Stop waiting."""
        for leader in self.awaited.values():
            leader.cancel_waits(self)
        self.awaited.clear()


def when_committed(
    broker: Broker, call: Call, leaders: Iterable[Leader | None], timeout_ms: int, then: Handler, now: Now, out: Out
) -> None:
    """Run the handler `then` for the request once these leaders have committed everything written so far. None stands
    for a partition that this node does not lead, and is skipped.

    The client's `timeout_ms` limits only the wait for other replicas, and may be 0. Even then, the request waits for
    this node's own disk.
    """
    ends = {leader: leader.log.end for leader in leaders if leader is not None and leader.is_committing}
    when_reached(broker, call, ends, timeout_ms, then, now, out)


def when_reached(
    broker: Broker, call: Call, ends: Mapping[Leader, Offset], timeout_ms: int, then: Handler, now: Now, out: Out
) -> None:
    """Run the handler `then` for the request once each leader in `ends` has committed its log up to the given offset,
    which must be above its high watermark. `timeout_ms` applies as in `when_committed`."""
    behind = [leader for leader in ends if len(leader.isr) == 1 or timeout_ms > 0]
    alone = all(len(leader.isr) == 1 for leader in behind)
    wait_ms = COMMIT_WAIT_MS if alone else min(timeout_ms, COMMIT_WAIT_MS)
    waiting = CommitWait(broker, call, then)
    if not behind or not broker.park(call, waiting, now.mono + wait_ms * MS):
        then(broker, call, now, out)
        return
    waiting.awaited = dict(enumerate(behind))
    for index, leader in enumerate(behind):
        leader.wait(-1, Wait(ends[leader], waiting, index), out)


class StableOffsetWait:
    """This object holds back a request until the last stable offset of each of its partitions has reached a given
    offset."""

    __slots__ = ("awaited", "broker", "call", "then")

    def __init__(self, broker: Broker, call: Call, ends: Mapping[Leader, Offset], then: Handler) -> None:
        self.broker = broker
        self.call = call
        self.then = then
        """The handler that serves the call after the wait."""
        self.awaited = {leader.partition: (leader, end) for leader, end in ends.items() if _is_open(leader, end)}
        """The leader and the awaited offset of each partition that still has an open transaction below that offset."""

    def poke(self, partition: TopicPartition, out: Out) -> None:
        """Check a partition whose high watermark has moved or whose leader has failed, and serve the call if no
        transaction is awaited any more (see `ReadListener`)."""
        if partition in self.awaited and not _is_open(*self.awaited[partition]):
            self.awaited.pop(partition)[0].unlisten(self)
            if not self.awaited:
                self._serve(out)

    def _serve(self, out: Out) -> None:
        self.broker.unpark(self.call)
        out.emit(CallUnblocked(self.call, self.then))

    def expire(self, now: Now, out: Out) -> None:
        """Serve the call although a transaction is still open."""
        self.abandon(out)
        self._serve(out)

    def abandon(self, out: Out) -> None:
        """Stop waiting."""
        for leader, _ in self.awaited.values():
            leader.unlisten(self)
        self.awaited.clear()


def _is_open(leader: Leader, end: Offset) -> bool:
    return (
        leader.failure is None
        and not leader.under_min_isr
        and leader.log.last_stable_offset(leader.high_watermark) < min(end, leader.high_watermark)
    )


def after_markers(leaders: Iterable[Leader | None], wait_ms: int, then: Handler) -> Handler:
    """Return a handler that serves a call with `then` when the transactions that are now open in these partitions have
    ended, or after `wait_ms`."""
    ends = {
        leader: leader.log.end
        for leader in leaders
        if leader is not None and leader.log.last_stable_offset(leader.high_watermark) < leader.log.end
    }
    return partial(when_stable, ends, wait_ms, then)


def when_stable(
    ends: Mapping[Leader, Offset], wait_ms: int, then: Handler, broker: Broker, call: Call, now: Now, out: Out
) -> None:
    """Run the handler `then` for the request once the transactions that begin below the offsets in `ends` have ended,
    or after `wait_ms`.

    The only broker of a cluster does not wait, because it writes a transaction's markers at the same moment as it
    acknowledges the transaction's end.
    """
    if ends and wait_ms > 0 and len(broker.metadata.image.brokers) > 1:
        waiting = StableOffsetWait(broker, call, ends, then)
        if waiting.awaited and broker.park(call, waiting, now.mono + wait_ms * MS):
            for leader, _ in waiting.awaited.values():
                leader.listen(waiting)
            return
    then(broker, call, now, out)
