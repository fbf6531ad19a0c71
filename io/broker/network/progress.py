"""This module judges connections by the bytes that they move, and chooses those that the node closes.

A connection is *watched* while it has an unfinished request, or responses that its socket has not taken. All watched
connections are checked together, once a second. Time is counted in these checks, so a node that was suspended or
overloaded does not blame its peers. Nor does a check count while the node itself refuses to read a request, or
waits for its disk to read a response.

A connection is closed for one of two reasons: it has moved no byte in either direction for too long, or it is slow and
others need its memory. A slow connection that delays no other one stays open, and one that the node does not read is
never slow.

Invariant: a request that waits for memory is delayed only by requests that keep arriving at a useful pace.
"""

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Final, NamedTuple

from odradek.core.events import TrafficMeasured
from odradek.core.limits import Limits
from odradek.core.types import MS, ConnId, Instant
from odradek.io.base.system import system
from odradek.io.broker.network.inbox import UNREAD_BYTES_MIN, Inbox, Receiver

if TYPE_CHECKING:
    from odradek.io.broker.network.net import Connection

CHECK_MS_MAX: Final = 1000

TRAFFIC_BYTES_MIN: Final = 64 << 10
"""Traffic is reported to the node once it adds up to this, so that an idle node takes no steps for it."""

PATIENCE_CHECKS: Final = 30
"""A request is slow if, at its present pace, it takes more than this many checks in all. A client with
Kafka's default `request.timeout.ms` gives such a request up anyway."""


class Progress:
    """What the checks have seen of one watched connection."""

    __slots__ = ("checks", "frame_bytes", "frame_started", "kernel_unsent", "pace", "sending_checks", "silent_checks")

    def __init__(self) -> None:
        self.checks = 0
        """For how many checks the connection has been watched."""
        self.silent_checks = 0
        """For how many checks it has moved no byte, although it was its peer's turn."""
        self.sending_checks = 0
        """For how many checks it has had unsent responses."""
        self.kernel_unsent = 0
        """The bytes in the kernel's send queue at the last check."""
        self.frame_started: Instant = 0
        """The `Inbox.started` of the frame that was being read at the last check; 0 if none was, or if the reading was
        interrupted since."""
        self.frame_bytes = 0
        """The received bytes of that frame at the last check."""
        self.pace: int | None = None
        """The bytes of the unfinished frame that arrived between the last two checks; None unless the node was ready
        to read that frame all the time."""


class CheckResult(NamedTuple):
    """The result of one check of all watched connections."""

    stalled: list[tuple[Connection, str]]
    """The connections that were silent for too long, each with a description for the log."""
    transferring: list[ConnId]
    """The clients that are in the middle of a long request or response, and are not silent."""


class ProgressWatch:
    """The progress of all connections of a node."""

    def __init__(self, limits: Limits) -> None:
        self._limits = limits
        shortest_ms = min(limits.partial_grace_ms, limits.send_timeout_ms)
        self._interval_ns = min(CHECK_MS_MAX * MS, shortest_ms * MS // PATIENCE_CHECKS)
        self.next_check: Instant = 0
        self.moved: dict[Connection, None] = {}
        """The connections that have moved bytes since the last check, and had more to move. The network adds them."""
        self.watched: dict[Connection, Progress] = {}
        self.sent_bytes = 0
        """The bytes that all sockets have ever taken, which the network adds. A full socket takes nothing for long
        while its queue in the kernel drains, so the checks add that too, and those bytes count twice."""
        self._reported_bytes = 0
        """The total of sent and received bytes when the traffic was last reported."""

    def reading_resumed(self, conn: Connection) -> None:
        """Record that the node reads a connection again, so that the pause does not count as a slow pace."""
        progress = self.watched.get(conn)
        if progress is not None:
            progress.frame_started = 0

    def forget(self, conn: Connection) -> None:
        """Stop watching a connection that has closed."""
        self.moved.pop(conn, None)
        self.watched.pop(conn, None)

    def check(self, now: Instant) -> CheckResult:
        """Measure what each connection has moved since the last check."""
        self.next_check = now + self._interval_ns
        moved, self.moved = self.moved, {}
        self.watched = {
            conn: self.watched.get(conn) or Progress()
            for conn in self.watched | moved
            if conn.inbox.started or conn.outbox.queue
        }
        result = CheckResult([], [])
        for conn, progress in self.watched.items():
            kernel_unsent = progress.kernel_unsent
            _measure(conn, progress, has_moved=conn in moved or conn.outbox.is_loading)
            self.sent_bytes += max(0, kernel_unsent - progress.kernel_unsent)
            if why := self._why_stalled(conn, progress):
                result.stalled.append((conn, why))
            elif conn.id > 0 and progress.checks > 1 and not progress.silent_checks:
                result.transferring.append(conn.id)
        return result

    def traffic(self, receivers: Iterable[Receiver]) -> TrafficMeasured | None:
        """Return the event that reports the traffic, or None if there was little. Call this once after each check."""
        total = self.sent_bytes + sum(receiver.shared_bytes + receiver.filled_bytes for receiver in receivers)
        moved_bytes = total - self._reported_bytes
        arriving = {conn.id: progress.pace for conn, progress in self.watched.items() if conn.id < 0 and progress.pace}
        if not arriving and moved_bytes < TRAFFIC_BYTES_MIN:
            return None
        self._reported_bytes = total
        return TrafficMeasured(moved_bytes, arriving)

    def _why_stalled(self, conn: Connection, progress: Progress) -> str:
        silent_ms = progress.silent_checks * self._interval_ns // MS
        if conn.outbox.queue:
            return "the peer has stopped reading its responses" if silent_ms >= self._limits.send_timeout_ms else ""
        if conn.id > 0 and silent_ms >= self._limits.partial_grace_ms:
            return "the peer has stopped sending in the middle of a request"
        return ""

    def slowest_senders(self, receiver: Receiver) -> Iterator[Connection]:
        """Yield the slow connections that hold memory for which other frames of `receiver` wait, the slowest first,
        until those frames fit. Call this once after each check, and close each connection before taking the next."""
        if not receiver.budget.is_short():
            return
        slowness = {
            conn: (conn.inbox.size // (progress.pace + 1), progress.silent_checks)
            for conn, progress in self.watched.items()
            if conn.receiver is receiver and progress.pace is not None and self._is_slow_holder(conn, progress.pace)
        }
        for conn in sorted(slowness, key=slowness.__getitem__, reverse=True):
            if not receiver.budget.is_short():
                return
            yield conn

    def lasting_frames(self, receiver: Receiver) -> list[Inbox]:
        """Return the frames of `receiver` that have a buffer, have been arriving for a whole interval between two
        checks, and are not slow."""
        return [
            conn.inbox
            for conn, progress in self.watched.items()
            if conn.receiver is receiver and conn.inbox.buffer_bytes
            if progress.pace and not self._is_slow_holder(conn, progress.pace)
        ]

    def _is_slow_holder(self, conn: Connection, pace: int) -> bool:
        """Whether a connection's frame has a buffer, and `pace` bytes for each check are too few to justify that."""
        pace_min = self._limits.partial_bytes_per_s_min * self._interval_ns // (1000 * MS)
        is_slow = pace < max(pace_min, conn.inbox.size // PATIENCE_CHECKS)
        return is_slow and conn.inbox.body is not None and system.unread_bytes(conn.sock) < UNREAD_BYTES_MIN

    def slowest_readers(self) -> list[Connection]:
        """Return the connections that have unsent responses in memory, in the order in which to close them: those that
        were silent for longest, then those that have been behind for longest, then the largest. Connections
        between nodes come after all those of clients."""
        unchecked = Progress()

        def slowness(conn: Connection) -> tuple[bool, int, int, int]:
            progress = self.watched.get(conn, unchecked)
            return not conn.is_between_nodes, progress.silent_checks, progress.sending_checks, conn.counted

        return sorted((conn for conn in self.watched | self.moved if conn.counted), key=slowness, reverse=True)


def _measure(conn: Connection, progress: Progress, has_moved: bool) -> None:
    """Bring the progress of one connection up to date."""
    inbox = conn.inbox
    is_sending = bool(conn.outbox.queue)
    is_receiving = bool(inbox.started and conn.interest & system.READ)
    if is_sending:
        # A socket becomes writable only when a third of its send buffer is free, which can be more than a megabyte.
        # A slow reader shows much earlier in the length of the kernel's queue.
        kernel_unsent = system.unsent_bytes(conn.sock)
        has_moved = has_moved or kernel_unsent != progress.kernel_unsent
        progress.kernel_unsent = kernel_unsent

    progress.checks += 1
    progress.sending_checks = progress.sending_checks + 1 if is_sending else 0
    progress.silent_checks = progress.silent_checks + 1 if (is_sending or is_receiving) and not has_moved else 0
    is_same_frame = is_receiving and progress.frame_started == inbox.started
    progress.pace = inbox.came - progress.frame_bytes if is_same_frame else None
    progress.frame_started = inbox.started if is_receiving else 0
    progress.frame_bytes = inbox.came
