"""The command `odradek cluster health`.

Knows: its options, and its two forms of output.  Does not know: what is examined, the rules.
Invariant: the exit code is 0 only for a healthy cluster.
"""

from time import monotonic, sleep

from odradek.io.base.advice import recommended_commands
from odradek.io.base.text import shown
from odradek.io.cli.listings import output_option, show_result
from odradek.io.cli.progress import StatusLine
from odradek.io.cli.terminal import Parser, client, connection_options, positive, reaching
from odradek.io.tools.health.findings import KINDS, Health, Status
from odradek.io.tools.health.watch import HealthWatch

TIMEOUT_S = 10.0
WAIT_S = 300.0
PAUSE_S = 0.5


def health(argv: list[str]) -> int:
    """`cluster health`."""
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
        help=f"examine again until the cluster is healthy, for at most so many seconds ({WAIT_S:g})",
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
    reaching(parser, controllers=True, timeout_s=TIMEOUT_S)
    chosen = parser.parse_args(argv)
    watch = HealthWatch(client(chosen), chosen.timeout, connection_options(chosen))
    found = _awaited(watch, chosen.wait, chosen.ignore)
    show_result(chosen.output, _text(found), **_object(found))
    return found.status.value


def _awaited(watch: HealthWatch, wait_s: float, ignored: list[str]) -> Health:
    by = monotonic() + wait_s
    with StatusLine() as status:
        while True:
            found = watch.examined()
            found = found._replace(findings=[one for one in found.findings if one.kind.name not in ignored])
            if found.status is Status.HEALTHY or monotonic() + PAUSE_S > by:
                return found
            status.show(shown(f"waiting: {found.findings[0].text if found.findings else found.summary}"))
            sleep(PAUSE_S)


def _text(found: Health) -> str:
    lines = [f"{found.status.name}: {found.summary}"]
    for one in found.findings:
        lines += ["", f"{one.kind.severity} {one.kind.name}: {one.text}", f"  {one.advice}"]
        lines.append(f"  See docs/operating/{one.kind.page}")
    if found.gaps:
        lines += ["", *(f"not checked: {gap.what}: {gap.why}" for gap in found.gaps)]
    if not found.nodes:
        lines.append("  A broker that starts without a quorum serves no clients: try --bootstrap-controller HOST:PORT.")
    return "\n".join(map(shown, lines))


def _object(found: Health) -> dict[str, object]:
    return {
        "status": str(found.status),
        "cluster_id": found.cluster_id,
        "timestamp": int(found.at * 1000),
        "findings": [
            {
                "finding": one.kind.name,
                "severity": str(one.kind.severity),
                "text": one.text,
                "advice": one.advice,
                "commands": recommended_commands(one.advice),
                "page": f"docs/operating/{one.kind.page}",
                "nodes": list(one.nodes),
                "count": one.amount,
            }
            for one in found.findings
        ],
        "not_checked": [gap._asdict() for gap in found.gaps],
        "nodes": [
            {
                "node": one.id,
                "address": one.address and str(one.address),
                "answered": not one.failure,
                "release": one.release,
            }
            for one in found.nodes
        ],
    }
