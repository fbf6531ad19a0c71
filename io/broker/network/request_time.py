"""This module measures how long the hub works for each connection, for the quota `request_percentage`.

Invariant: the time of a round, with its writes and sends, is shared among the connections that were read in it, in
proportion to the time that their requests took.
"""

from time import monotonic_ns

from odradek.core.events import Spent
from odradek.core.types import MS, ConnId, Instant

REPORT_MS = 10


class RequestTime:
    """`RequestTime` accumulates the hub's working time, and reports it to the node at most every `REPORT_MS`."""

    __slots__ = ("busy", "by_conn", "mark", "report_at")

    def __init__(self) -> None:
        self.by_conn: dict[ConnId, int] = {}
        """For each connection, the nanoseconds that its requests took since the last report."""
        self.busy = 0
        """The total duration, in nanoseconds, of the event loop's iterations that served a connection since the last
        report to the node."""
        self.mark: Instant = 0
        """When the hub last finished serving a connection."""
        self.report_at: Instant = 0

    def served(self, conn: ConnId, began: Instant) -> None:
        """Record that the requests of a connection were fed to the node, in the round that started at `began`."""
        since, self.mark = max(began, self.mark), monotonic_ns()
        self.by_conn[conn] = self.by_conn.get(conn, 0) + self.mark - since

    def round_ended(self, began: Instant) -> list[Spent]:
        """Add the duration of the event loop's iteration that started at `began` to the busy time. If a report to the
        node is due, returns a `Spent` event with the working time of each connection."""
        if self.mark >= began:
            self.busy += monotonic_ns() - began
        if began < self.report_at:
            return []
        fed = sum(self.by_conn.values()) or 1
        events = [Spent(conn, own * self.busy // fed) for conn, own in self.by_conn.items()]
        self.by_conn.clear()
        self.busy, self.report_at = 0, began + REPORT_MS * MS
        return events
