"""The command `odradek cluster health` prints the findings of `tools.health`, as text or JSON.

Invariant: the exit code is 0 only for a healthy cluster.
"""

import sys

from odradek.io.base.advice import recommended_commands
from odradek.io.base.runtime import monotonic
from odradek.io.base.text import shown
from odradek.io.cli.shared.listings import output_option, show_result
from odradek.io.cli.shared.observations import observation_fields, show_observations
from odradek.io.cli.shared.progress import StatusLine
from odradek.io.cli.shared.terminal import (
    Parser,
    add_cluster_options,
    client,
    connection_options,
    positive,
    warn_harmless,
)
from odradek.io.client import Client
from odradek.io.client.tasks import sleep
from odradek.io.tools.causes.topics import observe_cluster
from odradek.io.tools.health.findings import DEFAULTS_DIFFER, INVALID_DEFAULTS, KINDS, Health, Status
from odradek.io.tools.health.watch import HealthWatch
from odradek.io.tools.lag.observation import Observation

TIMEOUT_S = 10.0
WAIT_S = 300.0
PAUSE_S = 0.5
APPLICATIONS_SHARE = 0.25
"""The part of `--timeout` that the observations about applications may take."""
OBSERVATIONS_MAX = 25

NOT_WAITED_FOR = (DEFAULTS_DIFFER, INVALID_DEFAULTS)
"""With `--wait`, these findings are only warnings on stderr. They end with a rolling restart that corrects the nodes'
files, and such a restart waits for health between its steps."""


def health(argv: list[str]) -> int:
    """Run `odradek cluster health`, which examines the cluster and prints the findings. The exit code gives the
    status."""
    parser = Parser(
        "odradek cluster health",
        "Ask every node, and say what is wrong and what to do.  The exit code is 0 for healthy, 3 for a warning, "
        "4 for critical, and 1 if too little could be learnt.",
        "examples:\n  odradek cluster health\n  odradek cluster health --wait 120     # between two restarts\n"
        "  odradek cluster health -o json | jq -r '.findings[].text'",
    )
    parser.add_argument(
        "--wait",
        metavar="S",
        type=positive,
        nargs="?",
        const=WAIT_S,
        default=0.0,
        help=f"repeat until the cluster is healthy, for at most this many seconds ({WAIT_S:g})",
    )
    parser.add_argument(
        "--ignore",
        metavar="FINDING",
        action="append",
        default=[],
        choices=[kind.name for kind in KINDS],
        help="leave out this kind of finding, such as upgrade-unfinished; may be repeated",
    )
    output_option(parser, "one object")
    add_cluster_options(parser, controllers=True, timeout_s=TIMEOUT_S)
    args = parser.parse_args(argv)
    connected = client(args)
    report = _wait_until_healthy(HealthWatch(connected, args.timeout, connection_options(args)), args.wait, args.ignore)
    troubles = _troubles_of_applications(connected, report, args.timeout * APPLICATIONS_SHARE)
    observations = [{"topic": topic or None, **observation_fields(observation)} for topic, observation in troubles]
    show_result(args.output, _text(report), **_object(report), observations=observations)
    if args.output == "text":
        for topic, observation in troubles[:OBSERVATIONS_MAX]:
            show_observations("topic", topic, [observation])
        if more := len(troubles[OBSERVATIONS_MAX:]):
            print(f"Observed: {more} more, which -o json lists.", file=sys.stderr)
    return report.status.value


def _troubles_of_applications(connected: Client, report: Health, seconds: float) -> list[tuple[str, Observation]]:
    """What clients suffer from. It does not change the status, so that rolling restarts go on. It is left out while
    the cluster itself has a more urgent problem, for which the requests would only wait."""
    if report.status in (Status.CRITICAL, Status.UNKNOWN) or any(node.broker and node.failure for node in report.nodes):
        return []
    with connected.twin(seconds, 0) as own:
        return observe_cluster(own, seconds)


def _wait_until_healthy(watch: HealthWatch, wait_s: float, ignored: list[str]) -> Health:
    deadline = monotonic() + wait_s
    with StatusLine() as status:
        while True:
            report = watch.examined()
            findings = [finding for finding in report.findings if finding.kind.name not in ignored]
            passed_over = [finding for finding in findings if wait_s and finding.kind in NOT_WAITED_FOR]
            report = report._replace(findings=[finding for finding in findings if finding not in passed_over])
            if report.status is Status.HEALTHY or monotonic() + PAUSE_S > deadline:
                break
            status.show(shown(f"waiting: {report.findings[0].text if report.findings else report.summary}"))
            sleep(PAUSE_S)
    warn_harmless(f"{finding.kind.name}: {finding.text}" for finding in passed_over)
    return report


def _text(report: Health) -> str:
    lines = [f"{report.status.name}: {report.summary}"]
    for finding in report.findings:
        lines += ["", f"{finding.kind.severity} {finding.kind.name}: {finding.text}", f"  {finding.advice}"]
        lines.append(f"  See docs/operating/{finding.kind.page}")
    if report.gaps:
        lines += ["", *(f"not checked: {gap.what}: {gap.why}" for gap in report.gaps)]
    if not report.nodes:
        lines.append("  A broker that starts without a quorum serves no clients: try --bootstrap-controller HOST:PORT.")
    if report.findings:
        lines += ["", f"To read a page of the manual: odradek manual docs/operating/{report.findings[0].kind.page}"]
    return "\n".join(map(shown, lines))


def _object(report: Health) -> dict[str, object]:
    return {
        "status": str(report.status),
        "cluster_id": report.cluster_id,
        "timestamp": int(report.at * 1000),
        "findings": [
            {
                "finding": finding.kind.name,
                "severity": str(finding.kind.severity),
                "text": finding.text,
                "advice": finding.advice,
                "commands": recommended_commands(finding.advice),
                "page": f"docs/operating/{finding.kind.page}",
                "nodes": list(finding.nodes),
                "count": finding.amount,
            }
            for finding in report.findings
        ],
        "not_checked": [gap._asdict() for gap in report.gaps],
        "nodes": [
            {
                "node": node.id,
                "address": node.address and str(node.address),
                "answered": not node.failure,
                "release": node.release,
            }
            for node in report.nodes
        ],
    }
