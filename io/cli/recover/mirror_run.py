"""The command `odradek mirror run`: its options, its log, its line of progress and its metrics.

Invariant: nothing needs an orderly end: the next run goes on from what the target has.
"""

import argparse
import os
import sys
from collections.abc import Iterable
from threading import Thread

from odradek.core.config.operating import FORMATS
from odradek.core.features.mirroring.client.machine import Mirror
from odradek.core.features.mirroring.client.promotion import abbreviated_list
from odradek.core.features.mirroring.client.state import MirrorPlan
from odradek.io.base.errors import Failed
from odradek.io.base.runtime import monotonic
from odradek.io.base.text import shown, sized
from odradek.io.broker.logs.notes import Notes
from odradek.io.cli.recover import mirror_options as options
from odradek.io.cli.shared.choices import choice_options, groups_of
from odradek.io.cli.shared.listening import add_allow_host_option, listening
from odradek.io.cli.shared.progress import StatusLine
from odradek.io.cli.shared.terminal import Parser, add_cluster_options, int_range, positive
from odradek.io.client import Client
from odradek.io.client.tasks import sleep
from odradek.io.tools.mirror.access import AccessCopier
from odradek.io.tools.mirror.driver import drive
from odradek.io.tools.mirror.metrics import Figures, exposition, figures
from odradek.io.tools.mirror.rounds import RoundReport, run_round

METRICS_S = 1.0
LOG_S = 60.0
ONCE = "leftovers"
"""The name of the round that copies nothing, and runs only once."""


def run_mirror(argv: list[str]) -> int:
    """Run `odradek mirror run`, which copies until ^C or until all topics are promoted."""
    args = _options(argv)
    plan = MirrorPlan(
        os.urandom(16),
        options.topics_of(args),
        groups_of(args),
        args.replicas,
        int(args.interval * 1000) or 1,
        args.buffer << 20,
    )
    with options.target_client(args) as target, options.source_client(args) as source, StatusLine() as line:
        options.require_two(source, target)
        options.require_visible(args, source)
        mirror = Mirror(plan)
        watch = _Watch(mirror, line, Notes(sys.stderr, "info", args.log_format))
        rounds = options.extra_rounds(args, source, target) | {ONCE: lambda: _early_notice(args, source, target)}
        where = f", metrics on http://{_serve(args.listen, args.allow_host, watch)}/metrics" if args.listen else ""
        Thread(target=watch.repeat, args=(rounds, args.interval), name="extras", daemon=True).start()
        print(f"mirror ready from {source.addresses[0]} to {target.addresses[0]}{where}", flush=True)
        try:
            drive(mirror, source, target, watch.tick)
        except KeyboardInterrupt, SystemExit:
            return 0
    if mirror.failure:
        raise Failed(mirror.failure)
    print("All mirrored topics are promoted.")
    return 0


def _early_notice(args: argparse.Namespace, source: Client, target: Client) -> RoundReport:
    """Name what `promote` will object to, while there is still time to correct it."""
    access = AccessCopier(source, target)
    forecast = options.sampled_forecast(args, source, target, source.metadata().topics)
    problems = [*access.lockouts(will_copy_acls=args.acls), *forecast.problems()]
    return RoundReport([*problems, *access.differences(), *forecast.warnings, *forecast.gaps])


class _Watch:
    """A `_Watch` logs what the mirror does, and shows its progress. `metrics` is replaced as a whole, because the
    thread of the HTTP server reads it."""

    def __init__(self, mirror: Mirror, line: StatusLine, notes: Notes) -> None:
        self.notes = notes
        self.metrics = Figures({}, {}, {})
        self._mirror = mirror
        self._line = line
        self._at = self._logged_at = monotonic()
        self._caught_up = False

    def tick(self) -> None:
        mirror, now = self._mirror, monotonic()
        while mirror.notices:
            text, warning = mirror.notices.popleft()
            self._log([text], "warning" if warning else "info")
        if now - self._at < METRICS_S:
            return
        old, new = self.metrics, figures(mirror)
        self._log(
            f"stopped: {abbreviated_list(partitions)}: {why}"
            for why, partitions in new.problems.items()
            if why not in old.problems
        )
        if old.problems and not new.problems:
            self._log(["no partition stands still any more"], "info")
        rate = (mirror.copied_bytes - old.totals.get("copied_bytes_total", 0)) / (now - self._at)
        count, stopped = int(new.totals["partitions"]), int(new.totals["stopped_partitions"])
        text = f"{count:,} partitions, {new.lag:,} offsets behind, {sized(mirror.copied_bytes)} copied"
        text += f" ({sized(int(rate))}/s){f', {stopped:,} stopped' if stopped else ''}"
        if not self._caught_up and count and all(copy.was_complete for copy in mirror.copies()):
            self._caught_up = True
            self._log([f"caught up: {text}"], "info")
        elif not self._line.visible and now - self._logged_at >= LOG_S:
            self._logged_at = now
            self._log([text], "info")
        self._line.show(text)
        self.metrics, self._at = new, now

    def _log(self, texts: Iterable[str], level: str = "warning") -> None:
        for text in texts:
            self._line.show("")
            self.notes.tell(shown(text), level=level)
            self.notes.counts.clear()  # They count by text, and these texts have no bound.

    def repeat(self, rounds: options.Rounds, interval_s: float) -> None:
        """Call the functions in `rounds`, which copy ACLs, quotas and schemas, every `interval_s` until the mirror
        ends. This runs in its own thread. Nothing is copied while this process mirrors no topic, as after a promotion
        or while another process mirrors the topics."""
        logged: dict[str, list[str]] = {}
        while not self._mirror.ended:
            if not self._mirror.topics:
                sleep(min(interval_s, 0.2))
                continue
            for name, copy in rounds.items():
                if name == ONCE and name in logged:
                    continue
                report = run_round(name, copy)
                texts = [*report.errors, *report.warnings]
                self._log(text for text in texts if text not in logged.get(name, ()))
                logged[name] = texts
            sleep(interval_s)


def _serve(address: str, allowed_hosts: list[str], watch: _Watch) -> str:
    """Serve /metrics and /healthz on `address` in a thread, and return the HOST:PORT that was bound."""
    import trio  # noqa: PLC0415 - memory

    from odradek.io.base.host_header import HostCheck  # noqa: PLC0415
    from odradek.io.broker.metrics.exposition import CONTENT_TYPE  # noqa: PLC0415
    from odradek.io.broker.metrics.server import Page, Server  # noqa: PLC0415
    from odradek.io.broker.startup import addresses  # noqa: PLC0415

    async def metrics() -> Page:
        return Page(200, (exposition(watch.metrics).encode(),), CONTENT_TYPE)

    async def alive() -> Page:
        return Page(200, (b"ok",))

    sock = listening(address)
    where, server = addresses.shown(sock), Server({"/metrics": metrics, "/healthz": alive}, watch.notes.tell)
    Thread(
        target=trio.run, args=(server.run, sock, HostCheck(sock, allowed_hosts)), name="metrics", daemon=True
    ).start()
    return where


def _options(argv: list[str]) -> argparse.Namespace:
    parser = Parser(
        "odradek mirror run",
        "Copy topics with their offsets, their settings and the offsets of groups, until ^C or their promotion.",
        "examples:\n"
        "  odradek mirror run --from old:9092 -b new:9092\n"
        "  odradek mirror run --from old:9093 --from-config old.properties --topic 'orders.*' --acls --listen 9309",
    )
    add = parser.add_argument
    options.source_options(parser)
    choice_options(parser, "topic", "group")
    options.extra_options(parser)
    add("-r", "--replicas", type=int_range(1, 32767), metavar="N", help="of new topics (as at the source, if possible)")
    add("--interval", type=positive, default=5.0, metavar="S", help="seconds between checks of topics and groups (5)")
    add("--buffer", type=int_range(1, 4096), default=32, metavar="MIB", help="memory for batches on their way (32)")
    add("--listen", metavar="[HOST:]PORT", help="serve /metrics and /healthz (nowhere)")
    add_allow_host_option(parser)
    add("--log-format", choices=FORMATS, default="text", help="the format of log lines (text)")
    add_cluster_options(parser, streams=True)
    return parser.parse_args(argv)
