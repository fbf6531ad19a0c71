"""The command `odradek lag` reads the lag of consumer groups at intervals, and serves the reports over HTTP.

Invariant: a cluster that hangs delays no page; while no broker responds, pages report that instead of showing old
values.
"""

import argparse
import json
import sys
from collections.abc import Awaitable, Callable
from functools import partial
from threading import Thread

import trio

from odradek.core.config.operating import FORMATS
from odradek.io.base.host_header import HostCheck
from odradek.io.base.runtime import monotonic
from odradek.io.broker.logs.notes import Notes
from odradek.io.broker.metrics.exposition import CONTENT_TYPE
from odradek.io.broker.metrics.server import Page, Server, line
from odradek.io.broker.startup.addresses import shown
from odradek.io.cli.shared.listening import add_allow_host_option, listening
from odradek.io.cli.shared.terminal import Parser, add_cluster_options, client, positive, run
from odradek.io.client import missing
from odradek.io.client.errors import ClientError
from odradek.io.client.tasks import sleep
from odradek.io.tools.causes.watch import CauseWatch
from odradek.io.tools.health import metrics as health_metrics
from odradek.io.tools.health.watch import HealthWatch
from odradek.io.tools.lag import burrow
from odradek.io.tools.lag.metrics import exposition
from odradek.io.tools.lag.monitor import Monitor
from odradek.io.tools.lag.report import GroupLag, Report
from odradek.io.tools.lag.verdict import MEANING, Status

GROUPS_PER_POLL = 100
CAUSES_S = 2.0


def main(argv: list[str]) -> int:
    """Run `odradek lag`; returns the exit code."""
    return run(lag, argv)


def lag(argv: list[str]) -> int:
    """Parse the options of `odradek lag`, then poll the cluster and serve the reports until a signal arrives."""
    args = _options(argv)
    sock = listening(args.listen)
    monitor = Monitor(
        only=args.group, seconds=not args.no_seconds, stable=args.read_committed, interval_s=args.interval
    )
    causes = CauseWatch(GROUPS_PER_POLL, CAUSES_S, reads_records=False)
    with client(args) as connected, missing.ignored():  # Each report has its own problems.

        def read_report() -> Report:
            return causes.poll(connected, monitor.poll(connected))

        pages = LagPages(read_report(), args.name, args.interval, HealthWatch(connected))
        notes = Notes(sys.stderr, "info", args.log_format)
        changes = ChangeLog(notes)
        address = shown(sock)
        Thread(
            target=trio.run, args=(pages.server(notes).run, sock, HostCheck(sock, args.allow_host)), daemon=True
        ).start()
        try:
            print(f"lag monitor ready on http://{address}, pages /metrics and {burrow.PREFIX}", flush=True)
            changes.log(pages.report)
            spent = 0.0
            while True:
                sleep(max(args.interval - spent, args.interval / 2))
                began = monotonic()
                _poll(read_report, pages, changes)
                spent = monotonic() - began
        except KeyboardInterrupt, SystemExit:
            return 0


class LagPages:
    """These are the HTTP pages that serve the newest report."""

    def __init__(self, report: Report, name: str, interval_s: float, health: HealthWatch) -> None:
        self.health = health
        self.report = report
        self.name = name
        self.interval_s = interval_s
        self.failure = ""
        """Why the cluster cannot be read now; empty if it can be read."""

    def server(self, notes: Notes) -> Server:
        pages: dict[str, Callable[[], Awaitable[Page]]] = {
            "/metrics": self._metrics,
            health_metrics.PATH: self._health,
            "/healthz": partial(self._alive, "ok"),
            "/readyz": partial(self._ready, "ready"),
            "/burrow/admin": partial(self._alive, "GOOD"),
            "/burrow/admin/ready": partial(self._ready, "READY"),
        }
        return Server(pages, notes.tell, trees={burrow.PREFIX: self._burrow})

    def _failed(self) -> Page | None:
        return line(503, f"the cluster cannot be read: {self.failure}") if self.failure else None

    async def _alive(self, word: str) -> Page:
        return Page(200, (word.encode(),))

    async def _ready(self, word: str) -> Page:
        return self._failed() or await self._alive(word)

    async def _metrics(self) -> Page:
        return self._failed() or Page(200, (exposition(self.report, self.name).encode(errors="replace"),), CONTENT_TYPE)

    async def _health(self) -> Page:
        health = await trio.to_thread.run_sync(self.health.current)
        return Page(200, (health_metrics.exposition(health).encode(),), CONTENT_TYPE)

    async def _burrow(self, path: str) -> Page:
        code, body = burrow.answer(self.report, path, self.name, self.interval_s)
        return self._failed() or Page(code, (json.dumps(body).encode(),), "application/json")


class ChangeLog:
    """This logs the problems and the verdicts of a report that differ from those logged before."""

    def __init__(self, notes: Notes) -> None:
        self.notes = notes
        self._problems: tuple[str, ...] = ()
        self._statuses: dict[str, Status | None] = {}

    def log(self, report: Report) -> None:
        for problem in report.reading.problems:
            if problem not in self._problems:
                self.notes.tell("a part of the cluster cannot be read", level="warning", why=problem)
        self._problems = report.reading.problems
        self._statuses = {name: self._statuses.get(name, Status.OK) for name in report.groups}
        for name, group in report.groups.items():
            status = group.status
            # It is often too early for a verdict, so a group is logged as unknown only if it cannot be examined.
            if status is not self._statuses[name] and (status or group.unreadable or group.unexamined):
                self._statuses[name] = status
                fields = {"status": status.name if status else "unknown", "lag": group.total_lag, "why": _why(group)}
                level = "info" if status is Status.OK else "warning"
                self.notes.tell("verdict changed", level=level, group=name, **fields)


def _poll(read_report: Callable[[], Report], pages: LagPages, changes: ChangeLog) -> None:
    notes = changes.notes
    try:
        report = read_report()
    except ClientError as error:
        if not pages.failure:
            notes.tell("the cluster cannot be read", level="warning", why=str(error))
        pages.failure = str(error)
        return
    if pages.failure:
        notes.tell("the cluster can be read again")
    changes.log(report)
    pages.report, pages.failure = report, ""


def _why(group: GroupLag) -> str:
    """The reason for a group's status, without users, hosts or keys."""
    where = f"{culprit.place}: " if (culprit := group.culprit) else ""
    return where + (group.public().reason or MEANING[Status.OK])


def _options(argv: list[str]) -> argparse.Namespace:
    parser = Parser(
        "odradek lag",
        "Monitor the consumer groups of a cluster until ^C, with Burrow's HTTP API and kafka_exporter's metrics.",
        "examples:\n"
        "  odradek lag -b kafka:9092 --listen 0.0.0.0:9308\n"
        "  curl localhost:9308/v3/kafka/local/consumer/readers/lag\n"
        "  odradek group list --status       # one look, without a server",
    )
    add = parser.add_argument
    add("--listen", default="9308", metavar="[HOST:]PORT", help="where the pages are served (127.0.0.1:9308)")
    add_allow_host_option(parser)
    add("--interval", type=positive, default=10.0, metavar="S", help="seconds between two readings (10)")
    add("--name", default="local", help="the name of the cluster in Burrow's paths and labels (local)")
    add("-g", "--group", action="append", metavar="NAME", help="only this group and its topics; may be repeated")
    add("--no-seconds", action="store_true", help="fetch no records: the lag in seconds stays unknown")
    add("--read-committed", action="store_true", help="a log ends at its first open transaction")
    add("--log-format", choices=FORMATS, default="text", help="the format of log lines (text)")
    add_cluster_options(parser, streams=True)
    return parser.parse_args(argv)
