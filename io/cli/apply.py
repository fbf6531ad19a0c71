"""The command `odradek apply` shows how a cluster differs from a file, and with `--execute` makes it match.

Each declaration is compared just before it is applied, so it sees the effects of those before it.

Invariant: nothing changes if the file has an invalid line. After that, an error ends only its own change.
"""

import argparse
import sys
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from enum import StrEnum
from functools import partial

from odradek.io.base.errors import Failed
from odradek.io.base.text import shown
from odradek.io.cli.apply_schemas import schema_changes
from odradek.io.cli.listings import output_option, show_errors, show_result
from odradek.io.cli.registry_options import REGISTRY_VARIABLE, add_registry_options, registry_client
from odradek.io.cli.replicas import set_replicas
from odradek.io.cli.terminal import Parser, add_cluster_options, client, run, warn
from odradek.io.client import Client
from odradek.io.client.errors import ClientError, Unreachable
from odradek.io.tools.apply.changes import Change, Consent, Difference
from odradek.io.tools.apply.resources import acl_changes, resource_changes
from odradek.io.tools.apply.topics import topic_changes
from odradek.io.tools.declared import Declared, DeclaredSchema, read_declared
from odradek.io.web.registry.errors import RegistryError

DRIFT_EXIT_CODE = 3
CONSEQUENCES = {
    Consent.SHORTER_RETENTION: "let brokers delete records that they keep now",
    Consent.FEWER_REPLICAS: "remove replicas",
}


class Result(StrEnum):
    """What has become of a difference."""

    DIFFERS = "differs"
    UNKNOWN = "unknown"
    CHANGED = "changed"
    FAILED = "failed"


def main(argv: list[str]) -> int:
    """Run `odradek apply`; returns the exit code."""
    return run(_apply, argv)


def _parser() -> Parser:
    parser = Parser(
        "odradek apply",
        "Make a cluster match a file of topics, settings, users, ACLs, quotas and schemas.  Nothing is deleted.\n"
        f"The exit code is 0 if the cluster matches, {DRIFT_EXIT_CODE} if it differs, and 1 after an error.",
        "examples:\n  odradek apply cluster.jsonl\n  odradek apply cluster.jsonl --execute",
    )
    parser.add_argument("file", metavar="FILE", help="one JSON object on each line, as for --init")
    parser.add_argument("--execute", action="store_true", help="make the changes; without this, only show them")
    for consent, consequence in CONSEQUENCES.items():
        about = f"also make changes that {consequence}"
        parser.add_argument(consent.value, dest="allowed", action="append_const", const=consent, default=[], help=about)
    output_option(parser, "one object for each difference")
    add_registry_options(parser)
    add_cluster_options(parser, streams=True)
    return parser


def _apply(argv: list[str]) -> int:
    args = _parser().parse_args(argv)
    if not args.file:
        raise Failed("the name of the file is empty")
    declared = read_declared(args.file, {}, registry=True)
    if declared.records:
        warn([f"{declared.records[0][0]}: records are skipped, because only --init writes them"])
    with client(args) as connected:
        application = Application(args, connected)
        for origin, changes in _comparisons(args, connected, declared):
            application.process(origin, changes)
    return application.finish()


def _comparisons(
    args: argparse.Namespace, connected: Client, declared: Declared
) -> Iterator[tuple[str, Iterator[Change]]]:
    """Yield the origin of each declaration, with a generator that compares it.

    Topics get their own retention before the brokers' default changes. ACLs are last, as they may restrict this client.
    """
    for schema in declared.schemas:
        yield schema.origin, _schema_changes(args, schema)
    for name, topic in declared.topics.items():
        yield topic.origin, topic_changes(connected, name, topic, partial(set_replicas, connected, throttle=None))
    for resource in declared.resources.values():
        yield resource.origin, resource_changes(connected, resource)
    if declared.acls:
        yield args.file, acl_changes(connected, list(declared.acls))


def _schema_changes(args: argparse.Namespace, schema: DeclaredSchema) -> Iterator[Change]:
    if not args.registry:
        raise Failed(f"a schema needs a registry: name it with --registry or {REGISTRY_VARIABLE}")
    yield from schema_changes(registry_client(args), schema)


class Application:
    """One run of the command: it validates or executes changes, prints them, and counts their results."""

    def __init__(self, args: argparse.Namespace, connected: Client) -> None:
        self._args = args
        self._client = connected
        self._results: Counter[Result] = Counter()
        self._errors = 0

    def process(self, origin: str, changes: Iterator[Change]) -> None:
        """Handle the changes of one declaration."""
        with self._reporting_errors(origin):
            for change in changes:
                result = Result.FAILED
                with self._reporting_errors(origin):
                    result = self._attempt(origin, change)
                for difference in change.differences:
                    is_unknown = result is Result.DIFFERS and not difference.is_certain
                    self._show(difference, Result.UNKNOWN if is_unknown else result)

    def _attempt(self, origin: str, change: Change) -> Result:
        if change.warning:
            warn([change.warning])
        if change.needs is not None and change.needs not in self._args.allowed:
            resource = change.differences[0].resource
            refusal = f"the change of {resource} would {CONSEQUENCES[change.needs]}: it needs {change.needs.value}"
            if self._args.execute:
                raise Failed(refusal)
            warn([f"{origin}: {refusal}"])
        if self._args.execute:
            change.execute()
            return Result.CHANGED
        if change.validate is not None:
            change.validate()
        return Result.DIFFERS

    @contextmanager
    def _reporting_errors(self, origin: str) -> Iterator[None]:
        """Print an error and go on, unless no broker can be used, so that each further line would fail or wait too."""
        try:
            yield
        except (ClientError, Failed, RegistryError) as error:
            if isinstance(error, ClientError) and not self._client.has_connected:
                raise
            if isinstance(error, Unreachable):
                self._client.cluster(())
            self._errors += 1
            show_errors([f"{origin}: {error}"])

    def _show(self, difference: Difference, result: Result) -> None:
        self._results[result] += 1
        resource, name, current, declared, _ = difference
        text = shown(f"{result:<8} {resource}: {name}: {'(none)' if current is None else current} -> {declared}")
        fields = {"resource": resource, "property": name, "current": current, "declared": declared}
        show_result(self._args.output, text, **fields, result=result.value)

    def finish(self) -> int:
        """Print the summary, and return the exit code."""
        if self._errors:
            print(f"Errors: {self._errors}. Changes made: {self._results[Result.CHANGED]}.", file=sys.stderr)
            return 1
        if self._results[Result.DIFFERS]:
            summary = "Nothing was changed: add --execute."
        elif self._results[Result.UNKNOWN]:
            summary = "The cluster matches the file, but some secrets cannot be compared: --execute writes them."
        else:
            summary = "The cluster matches the file."
        if self._args.output == "text":
            print(summary)
        return DRIFT_EXIT_CODE if self._results[Result.DIFFERS] else 0
