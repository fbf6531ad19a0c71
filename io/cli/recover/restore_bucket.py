"""The command `odradek restore --from-bucket` rebuilds a lost cluster from its bucket of remote storage."""

import argparse
import os
import sys
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from datetime import UTC, datetime
from typing import NamedTuple

from odradek.core.config.remote import KEYS, REMOTE, TIMEOUT, URL, bucket_address
from odradek.core.config.schemas import REGISTRY_TOPIC
from odradek.core.config.setting import ConfigError, read
from odradek.core.offline.restore.damage import OffsetRange
from odradek.core.offline.restore.lost_logs import NOTHING, LostLog
from odradek.core.offline.restore.without_backup import RECOVERED
from odradek.io.base.errors import Failed, Usage
from odradek.io.base.properties import BadProperties, read_properties
from odradek.io.base.runtime import time
from odradek.io.base.text import lasting, plural, shown, sized
from odradek.io.broker.objects.opening import open_store
from odradek.io.broker.objects.store import ObjectStore
from odradek.io.broker.startup.providers import PROVIDERS, resolved
from odradek.io.cli.recover.restore_report import (
    WITH_DAMAGE,
    damage_lines,
    damage_summary,
    require_consistent,
    resumable,
)
from odradek.io.cli.recover.saved_schemas import SchemaRestore
from odradek.io.cli.shared.destructive import announce
from odradek.io.cli.shared.listings import show_errors, show_result
from odradek.io.cli.shared.progress import Progress, StatusLine
from odradek.io.cli.shared.tables import table
from odradek.io.cli.shared.terminal import client, warn_harmless
from odradek.io.client import Client, TopicPartition
from odradek.io.client.unpack import unpacked
from odradek.io.tools.backup import from_bucket
from odradek.io.tools.backup.bucket import Bucket
from odradek.io.tools.backup.expiry import check_expiry
from odradek.io.tools.backup.from_bucket import Restoration
from odradek.io.tools.backup.lost_cluster import LostCluster
from odradek.io.tools.backup.restore import Choice
from odradek.io.tools.backup.schema_scan import batches_in, scan_bucket
from odradek.io.tools.backup.target import Target
from odradek.io.web.registry.rules.records import Entry


class Part(NamedTuple):
    """A part is one line of the report: the metadata, the group offsets, or one topic."""

    part: str
    name: str | None
    content: str
    as_of_ms: int | None
    """The time up to which this line's item (the metadata, the group offsets or a topic) is complete: the bucket has
    all that the lost cluster had then."""
    bytes: int | None = None
    lost_offsets: int | None = None
    """How many offsets are known to have been used, but have no intact records in the bucket."""


def restore(args: argparse.Namespace, choice: Choice) -> int:
    """Run `odradek restore --from-bucket URL`, which lists, verifies or restores the cluster in the bucket."""
    bucket = Bucket(*_store(args))
    progress = Progress("verified" if args.verify else "restored", quiet=not sys.stderr.isatty())
    errors: list[str] = []
    with ExitStack() as stack:
        status = stack.enter_context(StatusLine(results=sys.stderr))
        stack.callback(progress.end)
        connected = None if args.verify or args.list else stack.enter_context(client(args))
        lost = _select_cluster(bucket, args.incarnation.lower(), connected, args.all_uploads)
        try:
            plan = from_bucket.planned(lost, choice, not args.no_acls, status)
            if args.until is not None:
                plan, doubts = from_bucket.end_at_time(plan, args.until)
                require_consistent(doubts, allows_inconsistent=args.allow_inconsistent)
            if args.verify:
                from_bucket.verify(plan, progress)
            elif connected is None:
                from_bucket.check_sizes(plan)
            else:
                target = Target(connected, status, args.resume)
                plan = from_bucket.accepted(target, plan, args.acls)
                check_expiry(target, plan.saved, plan.manifest, plan.timestamps, allows_expired=args.allow_expired)
                schemas = None if args.no_schemas else _schemas(args, connected, plan, status)
                announce(connected, target.replaced_quotas(plan.rules))
                if schemas is not None:
                    schemas.write()
                with resumable(progress):
                    from_bucket.apply(target, plan, progress)
                errors = target.errors
        finally:
            progress.end()
            status.show("")
            warn_harmless(damage_lines(lost.remains.damage))
    if any(topic.folder.startswith(RECOVERED) for topic in plan.manifest.topics.values()) and plan.damage:
        warn_harmless([f"no intact backup names the topics {RECOVERED}ID: check their settings and replicas"])
    result = "intact" if args.verify else "listed" if args.list else "restored"
    _report(args.output, plan, result, progress.records)
    return show_errors(errors) or int(bool(plan.damage) and not args.list)


def _schemas(
    args: argparse.Namespace, connected: Client, plan: Restoration, status: StatusLine
) -> SchemaRestore | None:
    """Check the schemas of a restore that leaves out the bucket's `_schemas`. This reads all records in advance,
    because any of them may have an id for which the restore must be refused."""
    if REGISTRY_TOPIC in plan.logs or REGISTRY_TOPIC not in plan.saved.topics:
        return None
    scans = {}
    for name, logs in plan.logs.items():
        status.show(f"looking for schema ids in {name}")
        scans[name.removeprefix(args.prefix)] = scan_bucket(name, logs)
    status.show("")
    if not any(any(scan.schemas()) for scan in scans.values()):
        return None
    entries = [
        Entry(record.key or b"", record.value)
        for log in plan.lost.logs(REGISTRY_TOPIC)
        for batch in batches_in(log.batches(log.start))
        for record in unpacked(TopicPartition(REGISTRY_TOPIC, 0), batch)
    ]
    return SchemaRestore(args, connected, plan.saved, entries, scans, status)


def _store(args: argparse.Namespace) -> tuple[ObjectStore, float]:
    try:
        bucket_address(args.from_bucket)
    except ConfigError:
        raise Usage(
            "--from-bucket must be s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or file:///DIRECTORY, "
            "with letters, digits and _.=- in the names; keys belong in the file of --store-config"
        ) from None
    try:
        properties = read_properties(args.store_config) if args.store_config else {}
        properties = {key: text for key, text in properties.items() if key.startswith(("remote.storage.", PROVIDERS))}
        properties = resolved(properties, os.environ) | {URL: args.from_bucket}
        values = {
            setting.name: read(setting, properties.get(setting.name, setting.default or "")) for setting in REMOTE
        }
        return open_store(properties, int(str(values[TIMEOUT]))), args.timeout
    except OSError as error:
        raise Failed(f"cannot read {args.store_config}: {error.strerror}") from None
    except BadProperties as error:
        raise Failed(str(error)) from None
    except ConfigError as error:
        hint = "" if args.store_config or error.name not in KEYS else ", in the file of --store-config"
        raise Failed(f"{error.name}: {error.message}{hint}") from None


def _select_cluster(bucket: Bucket, beginning: str, connected: Client | None, all_uploads: bool) -> LostCluster:
    clusters = sorted(
        from_bucket.clusters_in(bucket, beginning, connected, all_uploads), key=lambda cluster: -cluster.at
    )
    if not clusters:
        which = (
            f"of an incarnation {shown(beginning)}"
            if beginning
            else "of another cluster"
            if connected
            else "of a cluster"
        )
        raise Failed(f"the bucket has no backup {which}: name the URL that was its {URL}")
    if len(clusters) > 1:
        rows = [
            (
                cluster.remains.incarnation.hex(),
                shown(cluster.image.cluster_id),
                len(cluster.image.topics),
                *_when(cluster.at or None),
            )
            for cluster in clusters
        ]
        print(table(("INCARNATION", "CLUSTER-ID", "TOPICS", "AS-OF", "AGE"), rows), end="", file=sys.stderr)
        warn_harmless(line for cluster in clusters for line in damage_lines(cluster.remains.damage))
        raise Failed(f"{len(clusters)} clusters have used this bucket: choose one with --incarnation")
    return clusters[0]


def _report(output: str, plan: Restoration, result: str, records: int) -> None:
    parts, manifest = list(_parts(plan)), plan.manifest
    rows = [
        (
            f"{part.part} {part.name or ''}".strip(),
            part.content,
            *_when(part.as_of_ms),
            _size(part.bytes),
            part.lost_offsets,
        )
        for part in parts
    ]
    content = f"{plural(len(manifest.topics), 'topic')} and {plural(len(manifest.groups), 'group')}"
    content += f" of cluster {shown(manifest.cluster_id)}"
    last = {
        "listed": f"The bucket describes {content}.",
        "intact": f"All objects are intact: {content}.",
        "restored": f"Restored {content}; {records} records were written.",
    }
    if plan.damage:
        last["intact"] = f"The bucket is damaged: {content}."
        last[result] += f" {damage_summary(plan.damage)}"
    show_result(
        output,
        table(("PART", "CONTENT", "AS-OF", "AGE", "SIZE", "LOST-OFFSETS"), rows) + last[result],
        cluster_id=manifest.cluster_id,
        incarnation=plan.lost.remains.incarnation.hex(),
        topics=len(manifest.topics),
        groups=len(manifest.groups),
        records=records,
        parts=[part._asdict() for part in parts],
        **plan.damage.fields(),
        result=WITH_DAMAGE.get(result, result) if plan.damage else result,
    )


def _parts(plan: Restoration) -> Iterator[Part]:
    counts = {
        "topic": len(plan.manifest.topics),
        "setting": sum(map(len, plan.settings.values())),
        "user": len({name for name, _ in plan.rest.credentials.users}),
        "ACL": len(plan.rules.acls),
        "quota": len(plan.rules.quotas),
    }
    yield Part(
        "metadata",
        None,
        ", ".join(plural(count, what) for what, count in counts.items() if count),
        plan.lost.at or None,
    )
    if plan.manifest.groups:
        yield Part("offsets", None, plural(len(plan.manifest.groups), "group"), plan.lost.groups_at)
    lost_ranges = plan.damage.lost_ranges()
    for name, logs in plan.logs.items():
        yield _topic(name, logs, [lost_range for lost_range in lost_ranges if lost_range.topic == name])


def _topic(name: str, logs: Sequence[LostLog], damaged: Sequence[OffsetRange]) -> Part:
    source = next((log.source for log in logs if log.source != NOTHING), "no records")
    at = min(log.at or 0 for log in logs) or None
    never_saved = sum(log.end - log.saved for log in logs)
    unreadable = sum(
        max(0, min(lost_range.last_offset + 1, logs[lost_range.partition].saved) - lost_range.first_offset)
        for lost_range in damaged
    )
    return Part("topic", name, source, at, sum(log.bytes for log in logs), never_saved + unreadable)


def _size(count: int | None) -> str | None:
    return None if count is None else sized(count)


def _when(at_ms: int | None) -> tuple[str | None, str | None]:
    if at_ms is None:
        return None, None
    return f"{datetime.fromtimestamp(at_ms // 1000, UTC):%Y-%m-%dT%H:%M:%SZ}", lasting(max(0, time() - at_ms / 1000))
