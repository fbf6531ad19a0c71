"""This module decides whether a peer that closes its connection during a TLS handshake deserves a warning.

A peer that is stopping closes the connections that it has at that moment, and that is no fault. A peer that does not
speak TLS, or that refuses a certificate without an alert, closes every connection, for as long as it is tried.

Invariant: the table has at most `PEERS_MAX` entries.
"""

from typing import NamedTuple

from odradek.core.types import MS, Instant

PERSISTENT_MS = 3000
"""A peer is reported when it has closed its connections for this long, without completing a handshake."""
FORGOTTEN_MS = 60_000
"""After this long without a closed connection, the next one begins a new series."""
PEERS_MAX = 1000


class Series(NamedTuple):
    """The times of the first and the last connection that one peer has closed in a row."""

    first: Instant
    last: Instant


class Closings:
    """The peers whose latest handshake has ended because they closed the connection."""

    def __init__(self) -> None:
        self._series: dict[tuple[str, str], Series] = {}
        """The series by listener and peer, the least recently continued first."""

    def record(self, listener: str, peer: str, now: Instant) -> bool:
        """Record that the peer has closed a connection, and return whether it does so persistently."""
        series = self._series.pop((listener, peer), None)
        first = now if series is None or now - series.last > FORGOTTEN_MS * MS else series.first
        self._series[listener, peer] = Series(first, now)
        if len(self._series) > PEERS_MAX:
            del self._series[next(iter(self._series))]
        return now - first >= PERSISTENT_MS * MS

    def forget(self, listener: str, peer: str) -> None:
        """End the series of a peer that has completed a handshake."""
        self._series.pop((listener, peer), None)
