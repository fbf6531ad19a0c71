"""This module has the table of all checks, runs them, and applies the user's waivers.

Invariant: a check passes only if it was made for every resource that is not waived.
"""

from collections.abc import Callable, Sequence
from enum import StrEnum
from fnmatch import fnmatchcase
from itertools import chain
from typing import NamedTuple

from odradek.io.base.advice import Option
from odradek.io.base.text import plural
from odradek.io.base.words import suggestion
from odradek.io.client.coverage import Vanished
from odradek.io.client.errors import ClientError
from odradek.io.tools.check import applications, defaults, failover, security, storage
from odradek.io.tools.check.evidence import Evidence
from odradek.io.tools.check.findings import CLUSTER, Findings, Gap, Unchecked, unchecked

REPLICAS_PER_BROKER_MAX = 4000
RESOURCES_SHOWN = 5


class Check(NamedTuple):
    name: str
    requirement: str
    parts: Sequence[Callable[[Evidence], Findings]]


CHECKS = (
    Check(
        "replication-factor",
        "every partition has at least 3 replicas",
        [storage.replication_factor, defaults.replication_factor, failover.voters],
    ),
    Check(
        "min-insync-replicas",
        "a write needs at least 2 replicas, but not all",
        [storage.min_insync_replicas, defaults.min_insync_replicas],
    ),
    Check(
        "unclean-election",
        "only a replica that is in sync becomes the leader",
        [storage.unclean_election, defaults.unclean_election],
    ),
    Check("failover", "a failed node is replaced before producers give up", [failover.timeouts]),
    Check("emulation", "no broker has the setting emulate.kafka, which is for tests", [defaults.emulation]),
    Check("racks", "no partition has all its replicas in one rack", [storage.racks]),
    Check("retention", "every topic sets its own retention", [storage.retention]),
    Check("partitions-per-broker", "no broker holds too many partitions", [storage.partitions_per_broker]),
    Check("tls", "every listener uses TLS", [security.tls]),
    Check("authentication", "every listener requires a login", [security.authentication]),
    Check("acls", "ACLs control the access to every topic", [security.acls]),
    Check("idle-members", "every member of a group has a partition", [applications.idle_members]),
    Check("schemas", "every topic with consumers has a schema", [applications.schemas]),
    Check("idempotence", "producers are idempotent", [applications.idempotence]),
    Check("compression", "batches are compressed", [applications.compression]),
)
"""The checks that sample records come last, so that they cannot use up the time of the others."""


class Waiver(NamedTuple):
    """A `Waiver` exempts the resources that match a shell pattern from one check."""

    check: str
    pattern: str = "*"


def parse_waivers(text: str) -> list[Waiver]:
    """Parse `CHECK[:PATTERN],…`.  Raises ValueError."""
    names = [check.name for check in CHECKS]
    waivers = []
    for entry in text.split(","):
        name, colon, pattern = entry.strip().partition(":")
        if name not in names:
            raise ValueError(f"{name[:80]!r} is not a check: use one of {', '.join(names)}{suggestion(name, names)}")
        if colon and not pattern:
            raise ValueError(f"a name or a pattern must follow '{name}:'")
        waivers.append(Waiver(name, pattern or "*"))
    return waivers


class Status(StrEnum):
    PASSED = "passed"
    FAILED = "failed"
    NOT_CHECKED = "not checked"
    WAIVED = "waived"


class Result(NamedTuple):
    """This is the result of one check.  A check that has failed may also have resources that it could not check."""

    check: Check
    status: Status
    gaps: Sequence[Gap] = ()
    unchecked: Sequence[Unchecked] = ()
    waived: Sequence[str] = ()
    """The resources whose findings a waiver with a pattern has removed."""

    def gaps_by_advice(self, limit: int | None = None) -> dict[str, list[Gap]]:
        """Group the first `limit` gaps, so that each advice is shown once."""
        groups: dict[str, list[Gap]] = {}
        for gap in self.gaps[:limit]:
            groups.setdefault(gap.advice, []).append(gap)
        return groups

    def remarks(self) -> list[str]:
        """Return a line for each reason why resources were not checked, and one for the waived resources."""
        by_reason: dict[str, list[str]] = {}
        for resource, reason in self.unchecked:
            by_reason.setdefault(reason, []).append(resource)
        lines = [f"Not checked ({_abridged(resources)}): {reason}" for reason, resources in by_reason.items()]
        return [*lines, f"Waived: {_abridged(self.waived)}"] if self.waived else lines


class Readiness(StrEnum):
    READY = "ready"
    NOT_READY = "not ready"
    UNKNOWN = "unknown"


class Report(NamedTuple):
    """A `Report` has the results of all checks for one cluster, in the order of `CHECKS`."""

    cluster_id: str | None
    results: list[Result]
    vanished: Sequence[Vanished] = ()
    """The topics and groups that are left out, because they were deleted during the checks."""

    @property
    def verdict(self) -> Readiness:
        if any(result.gaps for result in self.results):
            return Readiness.NOT_READY
        is_all_waived = all(result.status is Status.WAIVED for result in self.results)
        return (
            Readiness.UNKNOWN if is_all_waived or any(result.unchecked for result in self.results) else Readiness.READY
        )

    @property
    def summary(self) -> str:
        statuses = [result.status for result in self.results]
        counts = ", ".join(f"{statuses.count(status)} {status}" for status in Status if status in statuses)
        gap_count = sum(len(result.gaps) for result in self.results)
        return f"{plural(gap_count, 'gap')}; of {len(statuses)} checks, {counts}"


class Connection(NamedTuple):
    """These are the options with which a recommended command reaches the user's cluster, or its schema registry."""

    cluster: Sequence[Option]
    registry: Sequence[Option] = ()

    def command_lines(self, *gaps: Gap) -> list[str]:
        """Return the commands that close these gaps, ready to paste, each only once."""
        lines = [
            command.line(self.registry if command.verb.startswith("schema ") else self.cluster)
            for gap in gaps
            for command in gap.commands
        ]
        return list(dict.fromkeys(lines))


def run_checks(evidence: Evidence, waivers: Sequence[Waiver] = ()) -> Report:
    """Run all checks that are not waived.  A request that fails affects only the checks that need it."""
    with evidence.coverage:
        results = _results(evidence, waivers)
        if evidence.drop_vanished_topics():
            results = _results(evidence, waivers)  # The evidence is cached, so the cluster is not read again.
    return Report(evidence.cluster_id, results, evidence.vanished)


def _results(evidence: Evidence, waivers: Sequence[Waiver]) -> list[Result]:
    results = []
    for check in CHECKS:
        patterns = [waiver.pattern for waiver in waivers if waiver.check == check.name]
        results.append(Result(check, Status.WAIVED) if "*" in patterns else _run_check(check, evidence, patterns))
    return results


def _run_check(check: Check, evidence: Evidence, waived_patterns: list[str]) -> Result:
    gaps: list[Gap] = []
    not_checked: list[Unchecked] = []
    waived: set[str] = set()
    try:
        for finding in chain.from_iterable(part(evidence) for part in check.parts):
            if any(_matches(finding.resource, pattern) for pattern in waived_patterns):
                waived.add(finding.resource)
            elif isinstance(finding, Gap):
                gaps.append(finding)
            else:
                not_checked.append(finding)
    except ClientError as error:
        not_checked.append(unchecked(CLUSTER, error, "that this check needs"))
    status = Status.FAILED if gaps else Status.NOT_CHECKED if not_checked else Status.PASSED
    return Result(check, status, gaps, list(dict.fromkeys(not_checked)), sorted(waived))


def _matches(resource: str, pattern: str) -> bool:
    """A pattern for topics, such as `c*`, must not waive a finding about the whole cluster."""
    return resource == pattern or (resource != CLUSTER and fnmatchcase(resource, pattern))


def _abridged(resources: Sequence[str]) -> str:
    shown = ", ".join(resources[:RESOURCES_SHOWN])
    return f"{shown} and {len(resources) - RESOURCES_SHOWN:,} more" if len(resources) > RESOURCES_SHOWN else shown
