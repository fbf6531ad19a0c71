"""This module makes the HTTP pages of a node: /metrics, /healthz and /readyz.

Invariant: a scrape shares its thread with the hub.  So only one scrape runs at a time, in slices between which the hub
can run.
"""

import socket
from time import monotonic_ns

import trio

from odradek.core.features import metric_tables
from odradek.core.metrics.readiness import why_not_ready
from odradek.core.node import Node
from odradek.io.base.host_header import HostCheck
from odradek.io.broker.driver import Hub
from odradek.io.broker.logs.notes import Notes
from odradek.io.broker.metrics import meter, process
from odradek.io.broker.metrics.exposition import CONTENT_TYPE, Exposition
from odradek.io.broker.metrics.server import Page, Server, line

TABLES = (*metric_tables.TABLES, *meter.TABLES, *process.TABLES)

SLICE_NS = 400_000
"""How long the rendering of a page runs before it yields to other tasks. The step in progress is finished first.

Trio runs ready tasks in any order, so the hub may have to wait for two such slices in a row.
"""

CHUNK_BYTES = 128 * 1024


class Pages:
    """`Pages` serves the metrics and the probes of the node that `hub` runs."""

    def __init__(self, node: Node, hub: Hub, notes: Notes) -> None:
        self.meter = meter.Meter(node, hub, notes.counts)
        self.exposition = Exposition(TABLES, flat=node.broker.config.http_metrics_names == "flat")
        self.server = Server({"/metrics": self.metrics, "/healthz": self.health, "/readyz": self.readiness}, notes.tell)
        self._scraping = trio.Lock()

    async def run(self, sock: socket.socket) -> None:
        """Serve on a listening socket until the task is cancelled."""
        host_check = HostCheck(sock, self.meter.node.broker.config.http_allowed_hosts, "the setting http.allowed.hosts")
        async with trio.open_nursery() as tasks:
            tasks.start_soon(self.meter.run)
            tasks.start_soon(self.server.run, sock, host_check)

    async def health(self) -> Page:
        """Respond to /healthz with 200. This runs in the thread of the node's event loop, so any response shows that
        the loop does not hang."""
        return line(200, "ok")

    async def readiness(self) -> Page:
        """Respond with 200 if the node is ready, and otherwise with 503 and the reason."""
        why = why_not_ready(self.meter.node)
        return line(503, f"not ready: {why}") if why else line(200, "ready")

    async def metrics(self) -> Page:
        """Make the metrics page. It is complete before it is sent, so that a slow reader delays no other scrape."""
        async with self._scraping:
            return Page(200, await self._scrape(), CONTENT_TYPE)

    async def _scrape(self) -> list[bytes]:
        chunks: list[bytes] = []
        chunk = bytearray()
        began = self.meter.mark()
        for piece in self.exposition.pieces(self.meter, began):
            if piece:
                chunk += piece.encode(errors="replace")
            if len(chunk) >= CHUNK_BYTES:
                chunks.append(bytes(chunk))
                chunk.clear()
            if (spent := monotonic_ns() - began) >= SLICE_NS:
                self.meter.slices.add(spent)
                await trio.lowlevel.checkpoint()
                began = monotonic_ns()
        self.meter.slices.add(monotonic_ns() - began)
        return [*chunks, bytes(chunk)]
