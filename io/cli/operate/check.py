"""The command `odradek cluster check` prints the report of `tools.check`, as text or JSON.

Invariant: the exit code is 0 only if every check has passed or is waived, and not all are waived.
"""

import argparse
from collections.abc import Iterator

from odradek.io.base.advice import Option
from odradek.io.base.text import shown
from odradek.io.cli.shared.listings import output_option, show_result
from odradek.io.cli.shared.registry_options import add_registry_options, registry_client
from odradek.io.cli.shared.terminal import (
    Parser,
    add_cluster_options,
    client,
    connection_options,
    int_range,
    reusable_path,
    warn_harmless,
)
from odradek.io.client import missing
from odradek.io.tools.check.envelope import beyond_envelope
from odradek.io.tools.check.evidence import Evidence
from odradek.io.tools.check.report import (
    CHECKS,
    REPLICAS_PER_BROKER_MAX,
    Connection,
    Readiness,
    Report,
    Waiver,
    parse_waivers,
    run_checks,
)
from odradek.io.web.registry.topic_schemas import TopicSchemas

EXIT_CODES = {Readiness.READY: 0, Readiness.UNKNOWN: 1, Readiness.NOT_READY: 3}
RETRY_S = 3.0
"""One failing request is retried for this long, so that it leaves time for the other checks."""


def check(argv: list[str]) -> int:
    """Run `odradek cluster check`, and return the exit code for its verdict."""
    args = _parser().parse_args(argv)
    registry = registry_client(args) if args.registry else None
    with client(args) as connected, missing.ignored():  # The report says what was not checked.
        connected.patience_s = min(args.timeout, RETRY_S)
        has_schema = TopicSchemas(registry).has_schema if registry else None
        evidence = Evidence(connected, args.max_partitions_per_broker, has_schema)
        report = run_checks(evidence, args.waive)
        warnings = beyond_envelope(connected, evidence)
    connection = Connection(connection_options(args), _registry_options(args, registry.url) if registry else ())
    show_result(args.output, "\n".join(map(shown, _lines(report, connection))), **_object(report, connection))
    warn_harmless([*(shown(str(vanished)) for vanished in report.vanished), *warnings])
    return EXIT_CODES[report.verdict]


def _parser() -> Parser:
    parser = Parser(
        "odradek cluster check",
        "Check whether a cluster is ready for production, and show how to close each gap.  It changes nothing.  The "
        "exit code is 0 for ready, 3 if there are gaps, and otherwise 1 if a check could not be made.",
        "checks:\n"
        + "".join(f"  {entry.name:<23}{entry.requirement}\n" for entry in CHECKS)
        + "\nexamples:\n  odradek cluster check --registry http://localhost:8081\n"
        "  odradek cluster check --waive racks --waive 'retention:test-*'\n"
        "  odradek cluster check -o json | jq -r '.gaps[].commands[]'",
    )
    parser.add_argument(
        "--waive",
        "--ignore",
        metavar="CHECK[:PATTERN],…",
        type=_waivers,
        action="extend",
        default=[],
        help="leave out this check, or only for the topics, groups, settings and so on that match; may be repeated",
    )
    parser.add_argument(
        "--max-partitions-per-broker",
        metavar="N",
        type=int_range(1, 2**31 - 1),
        default=REPLICAS_PER_BROKER_MAX,
        help=f"how many replicas one broker may hold ({REPLICAS_PER_BROKER_MAX})",
    )
    output_option(parser, "one object")
    add_registry_options(parser)
    add_cluster_options(parser)
    return parser


def _waivers(text: str) -> list[Waiver]:
    try:
        return parse_waivers(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None


def _registry_options(args: argparse.Namespace, url_without_password: str) -> list[Option]:
    options = [("--registry", url_without_password)] if args.registry_named else []
    return [*options, ("--registry-ca", reusable_path(args.registry_ca))] if args.registry_ca else options


def _lines(report: Report, connection: Connection) -> Iterator[str]:
    """Yield the details first, so that the overview and the verdict stay on the screen."""
    for result in report.results:
        if not result.gaps and not result.remarks():
            continue
        yield f"{result.check.name}:"
        for advice, gaps in result.gaps_by_advice().items():
            yield from (f"  * {gap.text}" for gap in gaps)
            yield f"  {advice}"
            yield from (f"    {line}" for line in connection.command_lines(*gaps))
        yield from (f"  {remark}" for remark in result.remarks())
        yield ""
    for result in report.results:
        yield f"{result.status:<13}{result.check.name:<23}{result.check.requirement}"
    yield ""
    yield f"{report.verdict.upper()}: {report.summary}"


def _object(report: Report, connection: Connection) -> dict[str, object]:
    return {
        "status": str(report.verdict),
        "cluster_id": report.cluster_id,
        "checks": [
            {"check": result.check.name, "status": str(result.status), "waived": list(result.waived)}
            for result in report.results
        ],
        "gaps": [
            {"check": result.check.name, **gap._asdict(), "commands": connection.command_lines(gap)}
            for result in report.results
            for gap in result.gaps
        ],
        "not_checked": [
            {"check": result.check.name, **entry._asdict()} for result in report.results for entry in result.unchecked
        ],
        "left_out": [vanished.subject for vanished in report.vanished],
    }
