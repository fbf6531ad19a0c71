"""The command `odradek mirror`: its verbs, and the options and output of `status`, `verify` and `promote`."""

import argparse
import sys
from collections.abc import Iterator
from contextlib import nullcontext
from typing import TYPE_CHECKING

from odradek.core.features.mirroring.client.comparison import Difference, DifferenceKind, Verification
from odradek.core.features.mirroring.client.promotion import Promotion, PromotionPlan, abbreviated_list
from odradek.core.wire.mirrors import MIRRORING
from odradek.io.base.errors import Failed, Usage
from odradek.io.base.runtime import monotonic, time
from odradek.io.base.text import plural, shown
from odradek.io.cli.recover import mirror_options as options
from odradek.io.cli.shared.choices import choice_options, groups_of
from odradek.io.cli.shared.destructive import announce
from odradek.io.cli.shared.listings import output_option, show_errors, show_result, show_rows
from odradek.io.cli.shared.progress import Progress, StatusLine
from odradek.io.cli.shared.registry_options import registry_client
from odradek.io.cli.shared.terminal import Parser, add_cluster_options, positive, run, verbs, warn_harmless
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.mirrors import MirroredTopic, describe_mirrors, refused_topics
from odradek.io.client.coverage import Coverage, Vanished
from odradek.io.client.errors import ClientError
from odradek.io.client.tasks import sleep
from odradek.io.tools.destructive.steps import DestructiveStep, named
from odradek.io.tools.mirror import status as states
from odradek.io.tools.mirror.driver import drive
from odradek.io.tools.mirror.rounds import RoundReport, run_round

if TYPE_CHECKING:
    from odradek.io.tools.mirror.verify import ComparedPartition
    from odradek.io.tools.values.schema_ids import TopicScan

POLL_S = 0.25
NEAR_S = 3.0
FAILING = (states.STOPPED, states.UNKNOWN)
FORECAST_S_MAX = 15.0


def main(argv: list[str]) -> int:
    """Run `odradek mirror`; returns the exit code."""
    return run(
        lambda words: verbs("odradek mirror", "Copy another cluster, with the same offsets.", VERBS, words), argv
    )


def run_mirror(argv: list[str]) -> int:
    """Run `odradek mirror run`. Its module is imported only at this call, so that the other verbs start faster."""
    from odradek.io.cli.recover import mirror_run  # noqa: PLC0415 - start-up time

    return mirror_run.run_mirror(argv)


def _mirrored(target: Client, args: argparse.Namespace, partitions: bool = True) -> dict[str, MirroredTopic]:
    choice = options.topics_of(args)
    return {name: topic for name, topic in describe_mirrors(target, partitions=partitions).items() if choice.has(name)}


def status(argv: list[str]) -> int:
    """Run `odradek mirror status`, which shows the lag or the problem of each mirrored partition."""
    parser = Parser(
        "odradek mirror status",
        "Show how far each mirrored partition is behind, or why it is stalled; the exit code is then 1.",
        "examples:\n  odradek mirror status\n  odradek mirror status --by-topic --wait 600",
    )
    choice_options(parser, "topic")
    parser.add_argument("--by-topic", action="store_true", help="one row for each topic")
    parser.add_argument("--wait", type=positive, metavar="S", help="wait this long for all to catch up, or exit with 1")
    output_option(parser)
    add_cluster_options(parser, streams=True)
    args = parser.parse_args(argv)
    with options.target_client(args) as target:
        rows, late, refused = _wait_until_caught_up(target, args)
    if args.by_topic:
        cells = [(t.name, len(t.partitions), t.state, t.lag, t.lag_s, t.problem) for t in states.by_topic(rows)]
        cells += [(name, 0, states.STOPPED, None, None, problem) for name, problem in refused.items()]
        show_rows(args.output, "TOPIC PARTITIONS STATE LAG LAG-SECONDS PROBLEM", cells)
    else:
        head = "TOPIC PARTITION STATE END SOURCE-END LAG LAG-SECONDS PROBLEM"
        missing = [(name, None, states.STOPPED, None, None, None, None, problem) for name, problem in refused.items()]
        show_rows(args.output, head, [*((*row.place, *row[1:]) for row in rows), *missing])
    if unmatched := options.unmatched_topics(args, [*(row.place.topic for row in rows), *refused]):
        raise Failed(unmatched)
    if args.wait and refused:
        raise Failed(f"the mirror could not create {shown(abbreviated_list(list(refused)))} within {args.wait:g} s")
    if args.wait and (late or not rows):
        what = f"{len(late):,} partitions have not caught up" if late else "no topic is mirrored"
        raise Failed(f"{what} after {args.wait:g} s")
    if not rows and not refused:
        warn_harmless(
            ["no topic is mirrored: a mirror skips each topic that exists here and is no copy, as after a restore"]
        )
    return int(bool(refused) or any(row.state in FAILING for row in rows))


def _wait_until_caught_up(
    target: Client, args: argparse.Namespace
) -> tuple[list[states.Standing], list[states.Standing], dict[str, str]]:
    """Poll the mirror's status until it has caught up, or `--wait` is over. Returns the status of all partitions, the
    status of those that have not caught up, and for each topic that cannot be created the reason.

    Under load some partition is always behind the source. So the source's end offsets are noted anew every `NEAR_S`
    seconds, and the mirror counts as caught up once every partition has reached the noted offset.
    """
    choice = options.topics_of(args)
    by, since = monotonic() + (args.wait or 0), monotonic()
    goals: dict[TopicPartition, int | None] = {}
    with StatusLine() as line:
        while True:
            rows = states.standings(_mirrored(target, args))
            if monotonic() - since > NEAR_S:
                goals, since = {}, monotonic()
            goals |= {row.place: row.source_end for row in rows if goals.get(row.place) is None}
            late = [
                row
                for row in rows
                if row.state in FAILING or (row.state == states.BEHIND and _is_below_goal(row, goals))
            ]
            refused = {name: problem for name, problem in refused_topics(target).items() if choice.has(name)}
            is_complete = rows and not choice.unmatched(row.place.topic for row in rows)
            if (is_complete and not late and not refused) or monotonic() >= by:
                return rows, late, refused
            line.show(f"{len(late):,} of {len(rows):,} partitions have not caught up")
            sleep(POLL_S)


def _is_below_goal(row: states.Standing, goals: dict[TopicPartition, int | None]) -> bool:
    goal = goals[row.place]
    return goal is None or row.end is None or row.end < goal


def verify(argv: list[str]) -> int:
    """Run `odradek mirror verify`, which reads both clusters and reports their differences."""
    from odradek.io.tools.mirror.access import AccessCopier  # noqa: PLC0415 - start-up time
    from odradek.io.tools.mirror.forecast import Forecast  # noqa: PLC0415 - start-up time
    from odradek.io.tools.mirror.verify import verify as compared  # noqa: PLC0415 - start-up time

    parser = Parser(
        "odradek mirror verify",
        "Read both clusters, and compare all that promote compares, and every record.  The mirror can keep running.",
        "examples:\n  odradek mirror verify --from old:9092 -b new:9092 --topic orders",
    )
    options.source_options(parser)
    choice_options(parser, "topic", "group")
    options.registry_options(parser, "compare")
    _waiver_options(parser)
    output_option(parser, "one object")
    add_cluster_options(parser, streams=True)
    args = parser.parse_args(argv)
    progress = Progress("compared", quiet=not sys.stderr.isatty())
    with options.target_client(args) as target, options.source_client(args) as source:
        options.require_two(source, target)
        originals, copies = Coverage(source), Coverage(target)
        topics = _copies_to_verify(args, source, target, originals.listing.id or "")
        for coverage in (originals, copies):
            coverage.limit_to(name for name in topics if name not in args.topic)
        options.require_visible(args, source)
        verification = Verification(options.topics_of(args), groups_of(args), int(args.timeout * 1000))
        drive(verification, source, target)
        if verification.failure:
            raise Failed(shown(verification.failure))
        access = AccessCopier(source, target)
        warnings = access.differences()
        warnings += options.schema_copier(args).differences() if args.from_registry else []
        with originals, copies:
            forecast = Forecast(source, target, topics)
            try:
                comparisons = list(compared(source, target, topics, progress, forecast))
            finally:
                progress.end()
        problems = [*access.lockouts(will_copy_acls=False), *forecast.problems()]
        warnings += [*forecast.warnings, *(problems if args.accept_problems else ())]
        vanished = _vanished(originals, copies)
        scans = {name: scan for name, scan in forecast.scans.items() if name not in vanished}
        schemas = _schema_problem(args, source, target, scans, will_copy=False)
    if topics.keys() <= vanished.keys():
        raise Failed(f"nothing was compared: {'; '.join(map(str, list(vanished.values())[:5]))}")
    failures = {"the schemas": [schemas] if schemas else [], "not checked": forecast.gaps}
    failures["after the move"] = [] if args.accept_problems else problems
    return _show_comparisons(args, comparisons, verification.differences, vanished, warnings, failures)


def _waiver_options(parser: Parser) -> None:
    about = "clients keep the source's schema registry, so the target needs no schemas"
    parser.add_argument("--same-registry", action="store_true", help=about)
    about = "only warn of batches, broker settings, ACLs and logins that will fail after the move"
    parser.add_argument("--accept-problems", action="store_true", help=about)


def _schema_problem(
    args: argparse.Namespace, source: Client, target: Client, scans: dict[str, TopicScan], will_copy: bool
) -> str:
    if args.same_registry or not any(any(scan.schemas()) for scan in scans.values()):
        return ""
    from odradek.io.cli.recover.mirror_schemas import schema_problem  # noqa: PLC0415 - start-up time

    return shown(schema_problem(args, source, target, scans, will_copy))


def _copies_to_verify(
    args: argparse.Namespace, source: Client, target: Client, origin: str
) -> dict[str, MirroredTopic]:
    """Return the chosen topics that are copies from the cluster with the id `origin`. Raises `Failed` if there are
    none, or if a value of `--topic` or `--group` matches nothing."""
    mirrored = _mirrored(target, args, partitions=False)
    topics = {name: topic for name, topic in mirrored.items() if topic.source_cluster_id == origin}
    if not topics:
        raise Failed(f"no topic{' that matches' * bool(args.topic)} is a copy from this source")
    if unmatched := options.unmatched_topics(args, topics) or options.unmatched_groups(args, source):
        raise Failed(unmatched)
    return topics


def _vanished(*coverages: Coverage) -> dict[str, Vanished]:
    """Return the topics that have vanished from any of the clusters."""
    for coverage in coverages:
        coverage.remaining()
    return {name: vanished for coverage in coverages for name, vanished in coverage.vanished.items()}


def _show_comparisons(
    args: argparse.Namespace,
    comparisons: list[ComparedPartition],
    others: list[Difference],
    vanished: dict[str, Vanished],
    warnings: list[str],
    failures: dict[str, list[str]],
) -> int:
    """Print the result of `verify`, and return its exit code. `comparisons` are about the records, and `others` are the
    other differences. Those about `vanished` topics are left out. `failures` has further errors by subject."""
    comparisons = [comparison for comparison in comparisons if comparison.place.topic not in vanished]
    warnings = [*warnings, *map(str, vanished.values())]
    differences = {str(comparison.place): comparison.difference for comparison in comparisons if comparison.difference}
    errors = [f"{partition}: {why}" for partition, why in differences.items()]
    for difference in [difference for difference in others if difference.topic not in vanished]:
        if difference.kind in (DifferenceKind.BEHIND, DifferenceKind.NOT_COPIED):
            warnings += (
                [difference.text] if difference.kind is DifferenceKind.NOT_COPIED or " " in difference.subject else []
            )
        else:
            differences.setdefault(difference.subject, difference.text)
            errors.append(shown(difference.text))
    differences |= {subject: "; ".join(texts) for subject, texts in failures.items() if texts}
    errors += [shown(text) for texts in failures.values() for text in texts]
    counts = {"partitions": len(comparisons), "records": sum(comparison.records for comparison in comparisons)}
    behind = sum(comparison.behind for comparison in comparisons)
    text = f"Compared {plural(counts['records'], 'record')} in {plural(len(comparisons), 'partition')}: "
    text += f"{plural(len(errors), 'difference')}." if differences else "no difference."
    text += f" {behind:,} offsets of the source are not copied yet." if behind else ""
    result = "different" if differences else "same"
    show_result(args.output, text, **counts, behind=behind, differences=differences, warnings=warnings, result=result)
    warn_harmless(map(shown, warnings))
    return show_errors(errors)


def promote(argv: list[str]) -> int:
    """Run `odradek mirror promote`, which opens mirrored topics to producers."""
    from odradek.io.tools.mirror.access import AccessCopier  # noqa: PLC0415 - start-up time

    args = _promote_options(argv)
    quiet_ms, timeout_ms = int(args.quiet * 1000), int(args.timeout * 1000)
    plan = PromotionPlan(options.topics_of(args), groups_of(args), args.force, quiet_ms, timeout_ms)
    promotion, warnings = Promotion(plan), list[str]()
    with (
        options.target_client(args) as target,
        nullcontext() if args.force else options.source_client(args) as source,
    ):
        _require_matches(args, source, target)
        if source is not None:
            options.require_visible(args, source, "nothing was promoted: the source")
        rounds = {} if source is None else options.extra_rounds(args, source, target)
        forecast, unchecked = ([], []) if source is None else _require_safe_move(args, source, target)
        warn_harmless(map(shown, forecast))
        with StatusLine() as line:
            drive(promotion, source, target, lambda: line.show(shown(promotion.waits_for)[:150]))
        if promotion.failure:
            outcome = (
                "the promotion may have begun: run this again" if promotion.may_have_begun else "nothing was promoted"
            )
            raise Failed(f"{shown(promotion.failure)}; {outcome}")
        if names := [name for name in promotion.topics if name not in promotion.earlier]:
            announce(target, DestructiveStep(f"This ends the copying of {named('topic', names)} from the source."))
        if promotion.earlier:
            announce(target, _copying_again(list(rounds)))
        try:
            reports = {name: run_round(name, copy) for name, copy in rounds.items()}
            warnings += [text for report in reports.values() for text in report.warnings]
            warnings += [] if source is None else AccessCopier(source, target).differences()
            if reports.get(options.SCHEMAS, RoundReport()).is_complete:  # Or new schemas could take the missing ids.
                warnings += _open_registry(args, target)
        except BaseException:
            print("The topics are promoted; run this again for the rest.", file=sys.stderr)
            raise
    warnings += [*promotion.warnings, *(_losses(promotion) if args.force else ())]
    text = f"Promoted {plural(len(names), 'topic')}"
    text += f", with the offsets of {plural(len(promotion.moved_groups), 'group')}." if promotion.moved_groups else "."
    text += f" Promoted before: {abbreviated_list(promotion.earlier)}." if promotion.earlier else ""
    fields = {"topics": names, "groups": promotion.moved_groups, "warnings": forecast + warnings}
    show_result(args.output, text, **fields, result="promoted")
    warn_harmless(map(shown, warnings))
    exit_code = show_errors(map(shown, [*unchecked, *(text for report in reports.values() for text in report.errors)]))
    if exit_code:
        print("The topics are promoted; remove the causes, and run this again for the rest.", file=sys.stderr)
    if promotion.grown:
        raise Failed(
            f"the source got more records in {abbreviated_list(promotion.grown)}, "
            "which are not here: stop its producers"
        )
    if promotion.is_unconfirmed:
        raise Failed("the topics are promoted, but the source may have got more records: run odradek mirror verify")
    return exit_code


def _require_matches(args: argparse.Namespace, source: Client | None, target: Client) -> None:
    """Refuse a promotion if a value of `--topic` or `--group` matches nothing, because it could not be undone."""
    unmatched = options.unmatched_topics(args, _mirrored(target, args, partitions=False)) if args.topic else ""
    if not unmatched and source is not None:
        unmatched = options.unmatched_groups(args, source)
    if unmatched:
        raise Failed(f"{unmatched}; nothing was promoted")


def _require_safe_move(args: argparse.Namespace, source: Client, target: Client) -> tuple[list[str], list[str]]:
    """Raise `Failed` if clients will fail after the move. Returns warnings, and the checks that have failed. Clients
    are stopped meanwhile, so a broker that does not respond must neither delay the promotion long nor prevent it."""
    from odradek.io.tools.mirror.access import AccessCopier  # noqa: PLC0415 - start-up time

    try:
        with source.deadline.within(FORECAST_S_MAX), target.deadline.within(FORECAST_S_MAX):
            problems = AccessCopier(source, target).lockouts(will_copy_acls=args.acls)
            forecast = options.sampled_forecast(args, source, target, _mirrored(target, args, partitions=False))
            problems += forecast.problems()
    except ClientError as error:
        return [], [f"it was not checked what will fail after the move: {error}"]
    if problem := _schema_problem(args, source, target, forecast.scans, will_copy=bool(args.from_registry)):
        raise Failed(f"nothing was promoted: {problem}")
    if problems and not args.accept_problems:
        show_errors(map(shown, problems))
        raise Failed("nothing was promoted: correct this, or pass --accept-problems")
    return [*problems, *forecast.warnings], forecast.gaps


def _copying_again(kinds: list[str]) -> DestructiveStep | None:
    """Describe the copy of ACLs, quotas or schemas into a cluster that may have been in use since a promotion."""
    if not kinds:
        return None
    return DestructiveStep(
        f"This copies the source's {' and '.join(kinds)}, also those that were changed or revoked here since the "
        "earlier promotion.",
        "Such a change can be made again.",
    )


def _open_registry(args: argparse.Namespace, target: Client) -> list[str]:
    """After the last topic, let the target's registry take new schemas again. Returns warnings."""
    from odradek.io.web.registry.import_marks import end_marked_imports  # noqa: PLC0415 - start-up time
    from odradek.io.web.registry.importing import open_registry  # noqa: PLC0415 - start-up time

    is_named = args.from_registry or args.registry_named
    if any(topic.state == MIRRORING for topic in describe_mirrors(target, partitions=False).values()):
        return ["the registry takes no new schemas until the last topic is promoted"] if is_named else []
    if is_named:
        open_registry(registry_client(args))
        return []
    advice = "run this again with --registry URL"
    try:
        is_importing = end_marked_imports(target)
    except ClientError as error:
        return [f"the registry may still be in the mode IMPORT ({error}): {advice}"]
    return [f"the registry is in the mode IMPORT, and takes no new schemas: {advice}"] if is_importing else []


def _losses(promotion: Promotion) -> Iterator[str]:
    """Yield warnings about what a forced promotion may have lost, judging by the mirror's last reports."""
    for name, topic in promotion.topics.items():
        partitions = [
            TopicPartition(name, number) for number in range(topic.num_partitions) if topic.state == MIRRORING
        ]
        statuses = [entry for (topic_name, _), entry in promotion.statuses.items() if topic_name == name]
        if not partitions:
            continue
        since_ms = min(entry.current_ms for entry in statuses) if len(statuses) == len(partitions) else -1
        lag = sum(max(0, entry.source_end - entry.end_offset) for entry in statuses)
        when = f"in the last {max(0, time() - since_ms / 1000):,.0f} s" if since_ms >= 0 else "at any time"
        lacks = f"lacks at least {lag:,} offsets, and " if lag else ""
        yield f"topic {name} {lacks}may lack what the source got {when}"
        if torn := [
            str(partitions[entry.partition_index])
            for entry in statuses
            if entry.last_stable_offset < entry.high_watermark
        ]:
            yield (
                f"open transactions were aborted in {abbreviated_list(torn)}: other partitions may have committed them"
            )


def _promote_options(argv: list[str]) -> argparse.Namespace:
    parser = Parser(
        "odradek mirror promote",
        "Open mirrored topics to producers, permanently.  It waits until the source is idle and fully copied.",
        "examples:\n"
        "  odradek mirror promote --from old:9092 -b new:9092     # after the clients of the source have stopped\n"
        "  odradek mirror promote --force -b new:9092             # the source is gone",
    )
    options.source_options(parser)
    add = parser.add_argument
    add("--force", action="store_true", help="do not ask the source; what was not copied is lost")
    add("--quiet", type=positive, default=2.0, metavar="S", help="how long the source must be idle (2)")
    choice_options(parser, "topic", "group")
    options.extra_options(parser)
    _waiver_options(parser)
    output_option(parser, "one object")
    add_cluster_options(parser, streams=True, timeout_s=60.0)
    args = parser.parse_args(argv)
    if args.force and (options.has_source(args) or args.acls or args.quotas or args.from_registry):
        raise Usage("--force asks no source: leave out --from…, --acls and --quotas, or --force")
    if not args.force and not options.has_source(args):
        raise Usage(
            "name the source with --from HOST:PORT; if it is gone, use --force, which loses what was not copied"
        )
    return args


VERBS = {
    "run": (run_mirror, "copy topics and groups from another cluster, until it is stopped"),
    "status": (status, "show the lag of each mirrored partition, or why it is stalled"),
    "verify": (verify, "read both clusters, and compare their records"),
    "promote": (promote, "open mirrored topics to producers"),
}
