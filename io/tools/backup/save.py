"""This module makes a backup: it copies topics, their settings, the offsets of groups, ACLs and quotas from a running
cluster.

Invariant: a backup ends at one consistent cut (`cut.py`), or its manifest says why it does not, or it has no manifest.
Only committed records are saved. What cannot be read, for lack of a permission or of a replica that serves it, is left
out, and named. So is a topic that is deleted meanwhile, which is an error only if the user has named it.
"""

import shutil
from collections.abc import Callable, Iterable, Mapping, Sequence
from fnmatch import fnmatchcase
from itertools import count
from pathlib import Path
from tempfile import TemporaryFile
from typing import NamedTuple

from odradek.core.errors import ErrorCode
from odradek.core.features.mirroring.client.state import NameFilter
from odradek.io.base.errors import Failed
from odradek.io.base.reporting import Reporter, Tally
from odradek.io.client import Client
from odradek.io.client.admin.configs import GROUP, read_configs
from odradek.io.client.admin.group_kinds import CLASSIC, SHARE
from odradek.io.client.coverage import Coverage
from odradek.io.client.errors import ClientError, is_denied
from odradek.io.tools.backup.applications import inconsistent_applications
from odradek.io.tools.backup.archive import DRAFT, Manifest, SavedTopic, claim, write_manifest
from odradek.io.tools.backup.copying import copy_logs
from odradek.io.tools.backup.cut import Cut, CutFinder
from odradek.io.tools.backup.groups import GroupReader
from odradek.io.tools.backup.increments import EarlierBackup, take_over
from odradek.io.tools.backup.plan import Plan, saved_settings
from odradek.io.tools.backup.rules import read_rules
from odradek.io.tools.visibility import require_visible_topics

ATTEMPTS_MIN = 5
"""A cut gets this many attempts even if they take longer than the client retries."""


class BackupOptions(NamedTuple):
    """The user's choice of what is saved. `topics` are name patterns."""

    topics: Sequence[str] = ()
    groups: NameFilter = NameFilter()
    earlier: EarlierBackup | None = None
    """What this backup has is not read again."""
    allows_inconsistent: bool = False
    add_schemas: Callable[[Manifest, list[str]], Manifest] | None = None
    """It gets the manifest when all records are in their files, and the list of errors, to which it may add."""


class Saved(NamedTuple):
    """The result of a backup."""

    manifest: Manifest
    errors: list[str]
    """The ways in which the backup is not what the user has asked for."""
    linked_bytes: int
    """The size of the files that came from the earlier backup."""


def selected(names: Iterable[str], patterns: Sequence[str]) -> list[str]:
    """The names that `--topic` chooses.  Raises `Failed` for a pattern that matches none."""
    names = sorted(names)
    for pattern in patterns:
        if not any(fnmatchcase(name, pattern) for name in names):
            raise Failed(f"no topic matches {pattern!r}: use a name, in which * stands for any text")
    return [name for name in names if not patterns or any(fnmatchcase(name, pattern) for pattern in patterns)]


def save(connected: Client, home: Path, options: BackupOptions, progress: Tally, reporter: Reporter) -> Saved:
    """Write a backup into `home`. Raises `Failed`, `ClientError` or OSError."""
    patterns, earlier = options.topics, options.earlier
    coverage = Coverage(connected)  # It precedes the offsets, which must not belong to an earlier topic of the name.
    cluster = coverage.listing
    if earlier is not None and earlier.manifest.cluster_id != (cluster.id or ""):
        raise Failed(f"{earlier.home} is a backup of another cluster: leave out --since")
    names = selected((name for name, metadata in cluster.topics.items() if not metadata.internal), patterns)
    coverage.limit_to(names)
    require_visible_topics(connected, patterns)
    groups = GroupReader(connected, options.groups)
    plan = Plan(connected, coverage, NameFilter(patterns), home)
    with coverage:
        plan.add(connected.topics(names))
        home.mkdir(mode=0o700, parents=True, exist_ok=True)
        claim(home)
        plan.create_folders()
        if earlier is not None:  # A topic whose settings are unknown may be compacted.
            reusable = {name: topic for name, topic in plan.topics.items() if name not in plan.unread_settings}
            plan.topics.update(take_over(connected, earlier, reusable, home, reporter))
        plan.begin_copies()
        cut = _copy_to_cut(connected, home, plan, groups, options, progress, reporter)
        saved, gaps = plan.finish(), plan.gaps
        for name in saved.keys() - _check_identity(connected, coverage, saved, gaps):
            shutil.rmtree(home / saved.pop(name).folder)
    omitted: list[str] = []
    for name, vanished in sorted(coverage.vanished.items()):
        if name not in patterns:
            omitted.append(f"topic {name} was not saved: it {vanished.fate}")
        elif saved:
            gaps[f"topic {name} was not saved: it {vanished.fate}"] = name
        else:
            raise Failed(f"topic {name} was not saved: it {vanished.fate}: make a new backup")
    for name, why in plan.unread_settings.items():
        if name in saved:
            gaps[f"the settings of topic {name} were not saved: {why}"] = name
    gaps |= dict.fromkeys(cut.groups.outages, "")
    for name, why in sorted(cut.groups.refused.items()):
        if why.code == ErrorCode.GROUP_ID_NOT_FOUND:
            omitted.append(f"group {name} was not saved: {why}")
        else:
            gaps[f"group {name} was not saved: {why}"] = ""
    manifest = _manifest(connected, coverage, plan, saved, cut, gaps, has_all_topics=not patterns)
    unread_rules: list[str] = []
    rules = read_rules(connected, unread_rules)
    manifest = manifest._replace(rules=rules, omitted=(*gaps, *omitted, *unread_rules), gaps=gaps)
    # ACLs and quotas belong to the whole cluster, so a user who names topics has not asked for them.
    errors = [*gaps, *plan.errors, *(() if patterns else unread_rules)]
    if options.add_schemas is not None:
        manifest = options.add_schemas(manifest, errors)
    write_manifest(home, manifest)
    linked_bytes = sum(part.bytes for name in saved for log in plan.topics[name].logs for part in log.parts)
    return Saved(manifest, errors, linked_bytes)


def _copy_to_cut(
    connected: Client,
    home: Path,
    plan: Plan,
    groups: GroupReader,
    options: BackupOptions,
    progress: Tally,
    reporter: Reporter,
) -> Cut:
    """Copy the logs up to a cut, and return it. It has an obstacle only if the options allow that."""
    finder, backoff = CutFinder(connected, plan, groups, reporter), connected.backoff()
    for attempt in count(1):
        copy_logs(connected, plan.copies, progress, reporter)
        plan.add_new_partitions()
        groups.read_before_cut()
        plan.extend_copies()  # The second copy has only what has arrived meanwhile, so the tails stay short.
        copy_logs(connected, plan.copies, progress, reporter)
        with TemporaryFile(dir=home) as spool:
            # Most clusters have a moment without commits by themselves, and then no producer has to wait.
            cut = finder.attempt(spool, holds_commits=attempt > 1)
            if cut.obstacle and (backoff.pause() or (attempt < ATTEMPTS_MIN and not finder.unreachable)):
                reporter.show(f"waiting for a consistent cut: {cut.obstacle}")
                connected.forget()
                continue
            if cut.obstacle:
                cut = cut._replace(obstacle=finder.cause_of(cut))
            if not cut.obstacle or options.allows_inconsistent:
                for tail in cut.tails.values():
                    tail.move_to_copy(progress)
                return cut
        break
    # The files are of no use without a manifest, and would keep the next run out of this directory.
    for topic in plan.topics.values():
        shutil.rmtree(home / topic.folder)
    (home / DRAFT).unlink()
    raise Failed(
        f"no consistent backup is possible, because {cut.obstacle}. Nothing was saved. With --allow-inconsistent, the "
        "command saves what there is, and marks the backup as inconsistent"
    )


def _manifest(
    connected: Client,
    coverage: Coverage,
    plan: Plan,
    saved: dict[str, SavedTopic],
    cut: Cut,
    gaps: dict[str, str],
    *,
    has_all_topics: bool,
) -> Manifest:
    """Read the settings of the groups, and return the manifest. What cannot be read is added to `gaps`."""
    groups, types = dict(sorted(cut.groups.offsets.items())), cut.groups.types
    shares = {name for name in groups if types[name] == SHARE}
    kept = {
        name: {at: committed for at, committed in offsets.items() if at in plan.copies and at.topic in saved}
        for name, offsets in groups.items()
    }
    kept = {name: offsets for name, offsets in kept.items() if offsets or (name in shares and has_all_topics)}
    consumers = {name: offsets for name, offsets in groups.items() if name not in shares}
    configs = _group_settings(connected, {name: types[name] for name in (groups if has_all_topics else kept)}, gaps)
    return Manifest(
        coverage.listing.id or "",
        cut.at_ms,
        saved,
        kept,
        shares={name: settings for name, settings in configs.items() if name in shares},
        group_configs={name: settings for name, settings in configs.items() if settings and name not in shares},
        inconsistent=inconsistent_applications(consumers, coverage.listing.topics, saved),
        why_no_cut=cut.obstacle,
    )


def _group_settings(
    connected: Client, group_types: Mapping[str, str], gaps: dict[str, str]
) -> dict[str, dict[str, str]]:
    """Return the settings of these groups. A broker that names no types of groups is too old to have such settings.

    A message is added to `gaps` for each group whose settings cannot be read, unless it is a classic group. That
    uses none, and has some only if it had another type, or has just been restored.
    """
    configs = read_configs(connected, GROUP, [name for name, kind in group_types.items() if kind])
    for name, error in configs.errors.items():
        if group_types[name] != CLASSIC:
            gaps[f"the settings of group {name} were not saved: {error}"] = ""
    return {name: {} if isinstance(read, ClientError) else saved_settings(read) for name, read in configs.items()}


def _check_identity(connected: Client, coverage: Coverage, names: Iterable[str], gaps: dict[str, str]) -> set[str]:
    """Return the topics that are certainly still those of the listing. A message is added to `gaps` for each other
    topic, unless it has vanished."""
    results = connected.retry_each(names, coverage.examine, topic_of=str)
    for name, error in results.errors.items():
        if not is_denied(error):
            raise error
        gaps[f"topic {name} was not saved: {error}"] = name
    return set(results.succeeded)
