"""The command `odradek restore` writes the topics and groups of a backup into a cluster, or verifies the backup."""

import argparse
import sys
from pathlib import Path

from odradek.core.config.schemas import REGISTRY_TOPIC
from odradek.core.offline.restore.damage import DamageReport
from odradek.io.base.errors import Failed
from odradek.io.base.quantities import TIME_FORMS
from odradek.io.base.text import shown
from odradek.io.cli.recover.backup import topic_option
from odradek.io.cli.recover.restore_report import (
    WITH_DAMAGE,
    damage_lines,
    damage_summary,
    require_consistent,
    resumable,
)
from odradek.io.cli.shared.destructive import announce
from odradek.io.cli.shared.listings import output_option, show_errors, show_result
from odradek.io.cli.shared.progress import Progress, StatusLine
from odradek.io.cli.shared.registry_options import add_registry_options
from odradek.io.cli.shared.terminal import Parser, add_cluster_options, client, int_range, run, warn_harmless
from odradek.io.cli.shared.value_types import point_in_time, setting_pair
from odradek.io.client import TopicPartition
from odradek.io.tools.backup.applications import inconsistencies
from odradek.io.tools.backup.archive import Manifest, read_manifest
from odradek.io.tools.backup.backup_log import BackupLog
from odradek.io.tools.backup.expiry import check_expiry
from odradek.io.tools.backup.keeping import keepable
from odradek.io.tools.backup.restore import (
    Choice,
    check_files,
    dropped_dead_letters,
    end_at_time,
    load,
    timestamps_of,
    wanted,
    without_own_settings,
    without_topic,
)
from odradek.io.tools.backup.rules import SavedRules, omission_of
from odradek.io.tools.backup.target import Target


def main(argv: list[str]) -> int:
    """Run `odradek restore`; returns the exit code."""
    return run(restore, argv)


def restore(argv: list[str]) -> int:
    """Parse the options of `odradek restore`, and restore or verify a backup directory or a bucket."""
    args = _options(argv)
    choice = Choice(args.topic, args.prefix, args.replicas, dict(args.config), not args.no_groups)
    if args.from_bucket is not None:
        from odradek.io.cli.recover import restore_bucket  # noqa: PLC0415 - start-up time

        return restore_bucket.restore(args, choice)
    saved = read_manifest(args.home)
    manifest = wanted(saved, choice)
    warn_harmless(dropped_dead_letters(saved, manifest, choice))
    damage = DamageReport()
    with StatusLine(results=sys.stderr if args.output == "json" else None) as status:
        checked = check_files(args.home, manifest, damage, status)
    gaps = [f"the backup is not complete: {shown(gap)}" for gap in manifest.gaps]
    warn_harmless(
        f"the backup is not complete: {shown(omission)}" for omission in saved.omitted if omission not in saved.gaps
    )
    doubts = inconsistencies(manifest, "reset it, so that it processes its input again")
    if args.until is not None:
        manifest, doubts_of_time = end_at_time(manifest, checked, args.until)
        doubts += doubts_of_time
    if args.verify:
        warn_harmless(damage_lines(damage))
        text = f"The backup is {'damaged' if damage else 'intact'}: {_content(manifest)}."
        code = _conclude(args.output, text, _counts(manifest), "intact", damage)
        return show_errors([*gaps, *(() if args.allow_inconsistent else map(shown, doubts))]) or code
    require_consistent(doubts, allows_inconsistent=args.allow_inconsistent)
    return _write(args, saved, manifest, checked, damage, status) | show_errors(gaps)


def _write(
    args: argparse.Namespace,
    saved: Manifest,
    manifest: Manifest,
    checked: dict[TopicPartition, BackupLog],
    damage: DamageReport,
    status: StatusLine,
) -> int:
    """Restore `manifest`, which is the chosen part of the backup `saved`, and return the exit code."""
    for what in ["ACLs"] * args.acls + ["quotas"] * args.quotas:
        if any(omission.startswith(omission_of(what)) for omission in manifest.omitted):
            raise Failed(f"{omission_of(what)} in this backup: leave out --{what.lower()}. Nothing was changed")
    rules = SavedRules(manifest.rules.acls if args.acls else (), manifest.rules.quotas if args.quotas else {})
    with client(args) as connected:
        target = Target(connected, status, args.resume)
        schemas = None
        scans = {partition.topic.removeprefix(args.prefix): log.scan for partition, log in checked.items()}
        if not args.no_schemas and (REGISTRY_TOPIC in scans or any(any(scan.schemas()) for scan in scans.values())):
            from odradek.io.cli.recover.saved_schemas import SchemaRestore, saved_entries  # noqa: PLC0415 - start-up time

            schemas = SchemaRestore(args, connected, saved, saved_entries(args.home, saved, status), scans, status)
            if schemas.merges_topic:
                manifest = without_topic(manifest, REGISTRY_TOPIC)
                checked = {partition: log for partition, log in checked.items() if partition.topic != REGISTRY_TOPIC}
        manifest = target.accept(without_own_settings(connected, manifest, status))
        target.check_rules(rules)
        check_expiry(target, saved, manifest, timestamps_of(checked), allows_expired=args.allow_expired)
        kept = keepable(target, manifest, not args.new_offsets)
        announce(connected, target.replaced_quotas(rules))
        if schemas is not None:
            schemas.write()
        progress = Progress("restored", quiet=not sys.stderr.isatty())
        try:
            with resumable(progress):
                load(target, manifest, checked, progress, kept)
                rule_counts = target.write_rules(rules)
        finally:
            warn_harmless(damage_lines(damage))
    counts = _counts(manifest)
    text = f"Restored {_content(manifest)}; {progress.records} records were written."
    for flag, what, rules_of_kind in (
        ("acls", "ACLs", manifest.rules.acls),
        ("quotas", "quotas", manifest.rules.quotas),
    ):
        if getattr(args, flag):
            counts[flag] = rule_counts[flag]
            text += f" Restored {rule_counts[flag]} {what}."
        elif rules_of_kind:
            status.warn_harmless(f"The backup also has {len(rules_of_kind)} {what}: --{flag} restores them.")
    if manifest.gaps or target.errors:
        text += " The errors name the exceptions."
    code = _conclude(args.output, text, counts | {"records": progress.records}, "restored", damage)
    return show_errors(target.errors) or code


def _counts(manifest: Manifest) -> dict[str, int]:
    return {"topics": len(manifest.topics), "groups": len(manifest.groups)}


def _content(manifest: Manifest) -> str:
    return f"{len(manifest.topics)} topics and {len(manifest.groups)} groups"


def _conclude(output: str, text: str, counts: dict[str, int], result: str, damage: DamageReport) -> int:
    """Print the result, and return the exit code."""
    if damage:
        text += f" {damage_summary(damage)}"
        result = WITH_DAMAGE[result]
    show_result(output, text, **counts, **damage.fields(), result=result)
    return 1 if damage else 0


def _options(argv: list[str]) -> argparse.Namespace:
    parser = Parser(
        "odradek restore",
        "Create the topics and groups of a backup, with their offsets.  Existing topics are never overwritten.",
        "examples:\n"
        "  odradek restore monday -b new:9092\n"
        "  odradek restore monday --topic orders --prefix old. -c retention.ms=-1    # beside the original\n"
        "  odradek restore monday --until 2024-05-01T12:00:00Z\n"
        "  odradek restore monday --verify\n"
        "  odradek restore --from-bucket s3://streams/production --store-config server.properties -b new:9092\n"
        f"\nTIME: {TIME_FORMS}.",
    )
    add = parser.add_argument
    add("home", type=Path, nargs="?", metavar="DIR", help="what odradek backup wrote")
    topic_option(parser)
    add("--prefix", default="", metavar="TEXT", help="put this before the names of topics and groups")
    add("-r", "--replicas", type=int_range(1, 32767), metavar="N", help="replicas of each partition (as they were)")
    add(
        "-c",
        "--config",
        type=setting_pair,
        action="append",
        default=[],
        metavar="KEY=VALUE",
        help="a setting for all topics",
    )
    add("--until", type=point_in_time, metavar="TIME", help="end each partition before its first record of this time")
    add("--allow-expired", action="store_true", help="also restore records that retention will delete immediately")
    add("--allow-inconsistent", action="store_true", help="also restore what may have only a part of a transaction")
    add("--no-groups", action="store_true", help="leave out the offsets of groups")
    add("--no-schemas", action="store_true", help="do not register the schemas of the records, or check their ids")
    add("--acls", action="store_true", help="also create the saved ACLs, with the names that they had")
    add("--quotas", action="store_true", help="also set the saved quotas")
    add("--new-offsets", action="store_true", help="number the records from 0, as in a broker that cannot keep offsets")
    add("--resume", action="store_true", help="continue an interrupted restore; it only adds what is missing")
    add("--verify", action="store_true", help="only check the files, or the objects; needs no cluster")
    add("--from-bucket", metavar="URL", help="in place of DIR: rebuild the cluster that had this remote.storage.url")
    add("--store-config", metavar="FILE", help="for a bucket: a node's file, with the endpoint and the keys")
    add("--incarnation", default="", metavar="ID", help="for a bucket that several clusters used: which one")
    add("--list", action="store_true", help="for a bucket: only show what it has, and how old; needs no cluster")
    add("--all-uploads", action="store_true", help="for a bucket: also the uploads that its backup lacks")
    add("--no-acls", action="store_true", help="for a bucket: leave out the ACLs, which are restored by default")
    add_registry_options(parser)
    output_option(parser, "one object")
    add_cluster_options(parser, streams=True)
    args = parser.parse_args(argv)
    if (args.home is None) == (args.from_bucket is None):
        parser.error("name either DIR or --from-bucket URL")
    if args.list and args.until is not None:
        parser.error("--list reads no records: use --until with --verify, or in a restore")
    if args.acls and args.no_acls:
        parser.error("use either --acls or --no-acls")
    for_bucket = ("store-config", "incarnation", "list", "all-uploads", "no-acls")
    for flag in for_bucket if args.home else ("quotas", "new-offsets"):
        if getattr(args, flag.replace("-", "_")):
            parser.error(f"--{flag} needs {'--from-bucket' if args.home else 'DIR'}")
    return args
