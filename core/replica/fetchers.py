"""This module assigns each partition that this node follows to the fetcher for its leader.

Invariant: a partition is followed on one leader at a time.
"""

from collections.abc import Callable

from odradek.core.base.machine import Out
from odradek.core.replica.context import ReplicaContext
from odradek.core.replica.fetcher import Fetcher, FetchLink
from odradek.core.replica.follower import Follower
from odradek.core.types import MS, Instant, NodeId, Now, TopicPartition


class Fetchers:
    """This class holds one fetcher for each node that this node has followed a partition on.

    `link_to` returns the link to a node; it is called once, when the first partition is followed on that node. A
    fetcher is kept when it has no partitions left: a new one would have to wait for the response to the last fetch of
    the old one.
    """

    __slots__ = ("_context", "_fetch_due", "_fetchers", "_link_to", "by_partition", "resumed_at")

    def __init__(self, context: ReplicaContext, link_to: Callable[[NodeId], FetchLink]) -> None:
        self.by_partition: dict[TopicPartition, tuple[NodeId, Follower]] = {}
        self.resumed_at: Instant = 0
        """When the last pause of this process ended. The time before it counts against no leader."""
        self._context = context
        self._link_to = link_to
        self._fetchers: dict[NodeId, Fetcher] = {}
        self._fetch_due: dict[NodeId, None] = {}
        """The leaders whose fetchers got a new partition since the last call of `send_due_fetches`, which sends their
        fetches."""

    def follow(self, follower: Follower, leader: NodeId) -> None:
        """Follow this partition on `leader`, and on no other node.  Call `send_due_fetches` at the end of the step."""
        self.leave(follower.partition)
        fetcher = self._fetchers.get(leader)
        if fetcher is None:
            fetcher = self._fetchers[leader] = Fetcher(self._context, self._link_to(leader))
        fetcher.follow(follower)
        self.by_partition[follower.partition] = (leader, follower)
        self._fetch_due[leader] = None

    def leave(self, partition: TopicPartition) -> None:
        """Stop following a partition; one that was not followed is ignored."""
        known = self.by_partition.pop(partition, None)
        if known is None:
            return
        self._fetchers[known[0]].leave(partition)

    def moved(self, follower: Follower, now: Now, out: Out) -> None:
        """Notify a follower and its fetcher that the follower's log was written, synced or truncated, or accepts
        appends again."""
        follower.moved(out)
        known = self.by_partition.get(follower.partition)
        if known is not None and known[1] is follower:
            self._fetchers[known[0]].moved(follower, now, out)

    def send_due_fetches(self, now: Now, out: Out) -> None:
        """Send the fetches for newly followed partitions. Call it once after a series of `follow` calls, so that the
        partitions of one leader share a fetch."""
        for leader in self._fetch_due:
            self._fetchers[leader].expect_response(now.mono)  # An older fetch may still hold up the next one.
            self._fetchers[leader].fetch_if_due(now, out)
        self._fetch_due.clear()

    def stalled_leaders(self, duration_ms: int, now: Instant) -> list[NodeId]:
        """Return the leaders from which this node has been unable to replicate for `duration_ms`."""
        since = now - duration_ms * MS
        if since < self.resumed_at:
            return []
        return [leader for leader, fetcher in self._fetchers.items() if fetcher.is_stalled(since)]

    def slow_leaders(self, duration_ms: int, now: Instant) -> dict[NodeId, int]:
        """Return the leaders of which one response has been arriving for `duration_ms`, with its bytes per second."""
        since = now - duration_ms * MS
        if since < self.resumed_at:
            return {}
        rates = {leader: fetcher.slow_response_rate(since, now) for leader, fetcher in self._fetchers.items()}
        return {leader: rate for leader, rate in rates.items() if rate is not None}

    def earliest_deadline(self, due: Instant | None) -> Instant | None:
        """The earlier of `due` and the time at which `wake` must be called next; None for never."""
        for fetcher in self._fetchers.values():
            other = fetcher.deadline
            if other is not None and (due is None or other < due):
                due = other
        return due

    def wake(self, now: Now, out: Out) -> None:
        """Wake every fetcher whose deadline has passed."""
        for fetcher in self._fetchers.values():
            deadline = fetcher.deadline
            if deadline is not None and deadline <= now.mono:
                fetcher.wake(now, out)
