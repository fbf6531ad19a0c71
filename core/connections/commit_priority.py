"""This module lets offset commits go ahead of bulk data while a cluster is saturated.

The problem. A consumer that waits for its offset commit after each poll reads one poll, 500 records by default, in the
time that the cluster needs to replicate a write. In the same time a producer writes all the requests that it has in
flight, which can be ten times as much. So under full load the consumer falls behind without bound. Kafka avoids this by
serving only one request of a connection at a time, always. Odradek serves the requests of a producer together, so that
they share syncs and fetches. In return, it must sometimes hold the producer back.

The rule. A *bulk request* is a Produce with acks=all of at least `Limits.bulk_request_bytes`, for a partition that is
replicated and has consumers that commit (`committers.py`). A request with several partitions is judged by its first
one. After the response to a bulk request, a *pause* of the node's producers begins, unless the node has measured that
pauses do not make those commits faster (`commit_gain.py`). During the pause, a new bulk request waits while the
consumers of its partition are *behind*, which means that none of them waits for new records, and while their group
keeps committing: no longer ago than the measured request took. Replication is then quick, and the consumers catch up.
The pause ends when the last waiting request goes on, or when none of these groups keeps committing. It lasts at most
`PAUSE_FACTOR` times as long as the measured request, and at most `produce.yield.max.ms`.

No duration counts as "slow", because a fast machine can be saturated with requests of a few milliseconds. Instead, the
pause is measured in units of the request: where requests are quick, it is over before the next one arrives.

Each node decides by itself. It sees the commits of the groups for whose partition of `__consumer_offsets` it has a
replica, and pauses no producer for other groups.

Invariant: a request waits for at most one pause, and later requests of its connection wait behind it.
"""

from typing import Any, Final, Protocol

from odradek.core.base.machine import Out
from odradek.core.base.work import Scheduler, Sliced
from odradek.core.connections.commit_gain import CommitGain
from odradek.core.connections.committers import RECENT_MS, Committers
from odradek.core.connections.session import Call, Session
from odradek.core.replica.leader import Leader
from odradek.core.services import NodeServices
from odradek.core.types import MS, ConnId, Instant, Now

PAUSE_FACTOR: Final = 3
"""A producer is served for at least a quarter of the time. With the usual five requests in flight, that is still more
than one request for each round trip of replication."""

CHECK_INTERVAL_MS: Final = 10
"""How often a pause checks whether it can end."""


class PriorityServices(NodeServices, Protocol):
    """This protocol lists the parts of a node that `CommitPriority` uses."""

    sessions: dict[ConnId, Session]


class Barrier:
    """A barrier is a task of the node's scheduler that holds back the later tasks of one connection until it is
    opened."""

    def __init__(self, scheduler: Scheduler, conn: ConnId, leader: Leader, made_at: Instant) -> None:
        self.made_at = made_at
        self.leader = leader
        """The partition whose consumers were behind when the barrier was made."""
        self.partial: Sliced[Any] | None = None
        """Always None, because a barrier computes nothing (see `work.Task`)."""
        self._scheduler = scheduler
        self._conn = conn
        self._is_open = False
        self._has_suspended = False

    def advance(self, now: Now, out: Out) -> bool:
        """Return True if the barrier is open, and otherwise suspend the tasks of the connection."""
        if not self._is_open:
            self._has_suspended = True
            self._scheduler.suspend(self._conn)
        return self._is_open

    def open(self) -> None:
        """Let the tasks of the connection continue."""
        self._is_open = True
        if self._has_suspended:
            self._scheduler.resume(self._conn)


class CommitPriority:
    """This machine measures the bulk requests of one node, and holds them back during a pause."""

    def __init__(self, broker: PriorityServices) -> None:
        self._broker = broker
        self.held_ns = 0
        """The total time for which connections have waited in pauses."""
        self._gain = CommitGain()
        self._committers = Committers()
        self._barriers: dict[ConnId, Barrier] = {}
        """The connections that wait for the end of the pause."""
        self._pause_until: Instant | None = None
        """The latest end of the pause; None while there is no pause."""
        self._pause_ended_at: Instant = 0
        """When the last pause has ended."""
        self._served_since: Instant = 0
        """When the node began to serve the bulk request that is measured next. A wait in a pause is left out."""
        self._request_ns = 0
        """The duration of the request that began the pause. A group that is silent for longer has no claim to it."""

    def concerns(self, leader: Leader, now: Now) -> bool:
        """Whether the bulk requests for this partition must be passed to `admit`: the partition is replicated, its
        last consumer is still connected, and its offsets are being committed."""
        since = now.mono - RECENT_MS * MS
        if leader.followers is None or leader.consumed_at <= since or leader.consumer not in self._broker.sessions:
            return False
        self._committers.watch(leader, now)
        return self._committers.committed_at(leader) > since

    @property
    def is_pausing(self) -> bool:
        """Whether a pause is going on. Only then does `admit` let a request wait."""
        return self._pause_until is not None

    def admit(self, call: Call, leader: Leader, now: Now, out: Out) -> None:
        """Begin to measure a bulk request, whose first partition is that of `leader`. If the request must wait, this
        puts a barrier into the scheduler, so call it before the task of the request is given to the scheduler."""
        call.response_hooks += (self._responding,)
        conn = call.session.conn
        if self._pause_until is not None and conn not in self._barriers and self._consumers_need_pause(leader, now):
            barrier = self._barriers[conn] = Barrier(self._broker.scheduler, conn, leader, now.mono)
            self._broker.scheduler.run(conn, barrier, now, out)
            out.note("a producer waits for offset commits", level="debug", conn=conn, topic=leader.name)

    def _responding(self, call: Call, response: object, out: Out) -> None:
        """Have the duration of a bulk request measured, unless the timer is set for a pause or an earlier response.
        This hook does not get the time, so it sets a timer that is already due."""
        if self not in self._broker.timers:
            self._served_since = max(call.received, self._pause_ended_at)
            self._broker.timers.set(self, call.received)

    def expire(self, now: Now, out: Out) -> None:
        """Handle the timer: begin a pause after the measured bulk request, or check whether the pause can end."""
        if self._pause_until is None:
            self._request_ns = now.mono - self._served_since
            if not self._gain.allows_pause(self._committers.commits, now):
                return
            longest_ns = self._broker.config.produce_yield_max_ms * MS
            self._pause_until = now.mono + min(PAUSE_FACTOR * self._request_ns, longest_ns)
        end = min(self._pause_until, self._committers.latest_at + self._request_ns)
        is_over = now.mono >= end
        released = [
            conn
            for conn, barrier in self._barriers.items()
            if is_over or not self._consumers_need_pause(barrier.leader, now)
        ]
        for conn in released:
            barrier = self._barriers.pop(conn)
            self.held_ns += now.mono - barrier.made_at
            barrier.open()
        if is_over or (released and not self._barriers):
            self._pause_until = None
            self._pause_ended_at = now.mono
        else:
            self._broker.timers.set(self, min(end, now.mono + CHECK_INTERVAL_MS * MS))

    def _consumers_need_pause(self, leader: Leader, now: Now) -> bool:
        """Whether no consumer waits for new records at the end of the partition, and its group keeps committing.
        `Leader.listeners` has the waiting fetches of consumers, and not those of followers."""
        return not leader.listeners and now.mono < self._committers.committed_at(leader) + self._request_ns
