"""This module applies retention and compaction to one topic of a node at once, as if some time had passed.

Only the decisions get the later time. Whatever the log stores gets the real one, such as the creation of a segment or
the delete horizon of a tombstone, so records that arrive later are treated as usual.

Invariant: nothing is removed that the topic's settings would keep for that long.
"""

from collections.abc import Iterator
from itertools import takewhile

from odradek.core.base.machine import Out
from odradek.core.errors import Refused
from odradek.core.log.partition.retention import retained_start
from odradek.core.maintenance.compaction.choice import cleanable
from odradek.core.node import Node
from odradek.core.replica.follower import Follower
from odradek.core.replica.leader import Leader
from odradek.core.types import MS, Now, Offset

POLL_NS = 2 * MS
DURATION_NS_MAX = 600_000 * MS

type Waits = Iterator[str]
"""Steps that yield whenever they must wait, and say for what."""


class Cleaning:
    """A timer that cleans the node's replicas of a topic, one after the other."""

    def __init__(self, node: Node, topic: str, after_ms: int, now: Now) -> None:
        self.waits_for: str | None = "its start"
        """None once the cleaning has ended."""
        self.failure = ""
        self._node = node
        self._after_ms = after_ms
        self._until = now.mono + DURATION_NS_MAX
        replicas = [replica for replica in node.broker.replicas.by_partition.values() if replica.name == topic]
        for log in (replica.log for replica in replicas):
            if log.config.system or log.config.tiered or log.tier is not None:
                raise ValueError(f"the topic {topic} is internal or tiered, and such a topic cannot be cleaned at once")
            if log.config.compaction is not None and not node.broker.compaction_enabled:
                raise ValueError(f"the topic {topic} is compacted, but log.cleaner.enable is false")
        self._steps = (wait for replica in replicas for wait in self._clean(replica))
        self._now: Now
        self._out: Out
        """`_now` and `_out` belong to the node's current step."""
        node.broker.timers.set(self, now.mono)

    def expire(self, now: Now, out: Out) -> None:
        self._now, self._out = now, out
        try:
            self.waits_for = next(self._steps, None)
            if self.waits_for is not None and now.mono >= self._until:
                raise ValueError(f"the cleaning has given up waiting for {self.waits_for}")
        except (ValueError, Refused) as error:
            self.waits_for, self.failure = None, str(error)
        if self.waits_for is not None:
            self._node.broker.timers.set(self, now.mono + POLL_NS)

    def _wait(self, replica: Leader | Follower, reason: str) -> Waits:
        yield f"{reason} of {replica.name}-{replica.partition.partition}"
        self._check(replica)

    def _check(self, replica: Leader | Follower) -> None:
        is_current = self._node.broker.replicas.by_partition.get(replica.partition) is replica
        if not is_current or replica.failure is not None or replica.log.closed or replica.log.quarantined:
            raise ValueError(f"{replica.name}-{replica.partition.partition} has failed or moved: clean it again")

    def _clean(self, replica: Leader | Follower) -> Waits:
        self._check(replica)
        log = replica.log
        end = log.end
        while not log.steady:
            yield from self._wait(replica, "the disk")
        log.roll(self._now, self._out)
        closed_end = max(end, log.end)
        while replica.high_watermark < closed_end or any(at.written.position < at.size for at in log.segments[:-1]):
            yield from self._wait(replica, "the replication")
        if (compaction := log.config.compaction) is not None:
            yield from self._compact(replica, closed_end, purge_after_ms=None)
            # A tombstone gets its horizon in one pass, and is removed in a later one.
            yield from self._compact(replica, closed_end, max(0, self._after_ms - compaction.lag_ms_min))
        while log.cleaning:
            yield from self._wait(replica, "the compaction")
        later = Now(self._now.mono, self._now.wall + self._after_ms)
        start = min(closed_end, retained_start(log, later, replica.high_watermark))
        log.advance_start(start, replica.high_watermark, self._now, self._out)
        replica.poke(self._out)

    def _compact(self, replica: Leader | Follower, end: Offset, purge_after_ms: int | None) -> Waits:
        """Run passes until the records before `end` are compacted. With `purge_after_ms`, run one over them even if
        they are, which removes the tombstones that expire by then."""
        log, covered = replica.log, None
        while (config := log.config.compaction) is not None:
            aged = cleanable(replica, config, self._now.wall + self._after_ms)
            segments = list(takewhile(lambda segment: segment.base < end, aged))
            if not segments or segments[-1].next < log.cleaned.end:
                return
            has_run = covered is not None and covered not in log.segments
            if segments[-1].next == log.cleaned.end and (purge_after_ms is None or has_run):
                return
            cleaner = self._node.broker.cleaner
            if cleaner is not None and covered is not None and log.name in cleaner.backoffs:
                raise ValueError(f"the compaction of {replica.name} has failed: the node's log says why")
            if cleaner is not None and cleaner.force_pass(replica, segments, purge_after_ms or 0, self._now, self._out):
                covered = segments[0]
            yield from self._wait(replica, "the compaction")
            while log.cleaning:
                yield from self._wait(replica, "the compaction")
