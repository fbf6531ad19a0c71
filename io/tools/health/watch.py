"""This module caches the health of a cluster for a server, so that many requests share one examination.

Invariant: a result that is too old is never returned.
"""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from threading import Event, Lock, Thread

from odradek.core.config.address import Address
from odradek.io.base.advice import Option, with_connection_options
from odradek.io.base.runtime import monotonic
from odradek.io.client import Client
from odradek.io.tools.health.examination import examine
from odradek.io.tools.health.findings import Health
from odradek.io.tools.health.judgement import judge

TIMEOUT_S = 4.0
"""The time limit of one examination. It is well within the 10 s after which Prometheus gives up a scrape."""

KEEP_S_MIN = 1.0
REST = 3
"""The result of a health check is cached for this many times the duration of that check, so that large clusters are
checked less often."""


class HealthWatch:
    """A cache of a cluster's health. `client` gives the addresses and the credentials. The commands that findings
    recommend get the `connection_options`. Any thread may call the methods."""

    def __init__(self, client: Client, timeout_s: float = TIMEOUT_S, connection_options: Sequence[Option] = ()) -> None:
        self._client = client
        self._connection_options = connection_options
        self._timeout_s = timeout_s
        self._lock = Lock()
        self._last: Health | None = None
        self._brokers: list[Address] = []
        self._until = 0.0
        self._interval_s = 0.0

    def examined(self) -> Health:
        """Run a new health check of the cluster, and return its result. The brokers that earlier checks found serve as
        further bootstrap servers, so it works even if the configured ones are down."""
        health = judge(examine(self._client, self._timeout_s, also=self._brokers))
        self._brokers = [node.address for node in health.nodes if node.broker and node.address] or self._brokers
        findings = [
            finding._replace(advice=with_connection_options(finding.advice, self._connection_options))
            for finding in health.findings
        ]
        return health._replace(findings=findings)

    def current(self) -> Health:
        """The last result if it is only seconds old, or else a new one."""
        with self._lock:
            began = monotonic()
            if self._last is None or began >= self._until:
                self._last = self.examined()
                self._until = monotonic() + max(KEEP_S_MIN, REST * (monotonic() - began))
            return self._last

    @property
    def latest(self) -> Health | None:
        """Return the last result without contacting the cluster, or None if the next examination of `repeating` is
        overdue."""
        return self._last if monotonic() < self._until + self._interval_s + self._timeout_s else None

    @contextmanager
    def repeating(self, interval_s: float) -> Iterator[HealthWatch]:
        """Examine at this interval while the block runs."""
        self._interval_s, stopped = interval_s, Event()

        def repeat() -> None:
            while not stopped.is_set():
                self.current()
                stopped.wait(interval_s)

        Thread(target=repeat, name="health watch", daemon=True).start()
        try:
            yield self
        finally:
            stopped.set()
