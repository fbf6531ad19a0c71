"""This module makes a backup: it copies topics, their settings, the offsets of groups, ACLs and quotas from a running
cluster.

Invariant: offsets of groups are read before the ends of logs, so a restored group may read a record again, but skips
none. Only committed records are saved. What cannot be read, for want of a right or of a replica that serves it, is left
out, and named. So is a topic that is deleted meanwhile, which is an error only if the user has named it. A
Kafka Streams application whose state may not match its offsets is named too (`applications.py`).
"""

import shutil
from collections.abc import Iterable, Mapping, Sequence
from fnmatch import fnmatchcase
from pathlib import Path
from time import time
from typing import NamedTuple

from odradek.core.config.setting import CopyRule
from odradek.core.config.topic import names_copied
from odradek.core.types import NO_TOPIC_ID
from odradek.core.wire.groups import ListGroupsRequest
from odradek.io.base.errors import Failed
from odradek.io.base.reporting import Reporter, Tally
from odradek.io.client import Client, Topic, TopicPartition
from odradek.io.client.admin.configs import GROUP, TOPIC, ConfigEntry, read_configs
from odradek.io.client.admin.group_kinds import CLASSIC, SHARE
from odradek.io.client.admin.groups import Committed, committed_at
from odradek.io.client.admin.offsets import EARLIEST, LATEST, list_offsets, offsets_on
from odradek.io.client.admin.share_groups import share_offsets_at
from odradek.io.client.admin.topics import replication_factors
from odradek.io.client.coverage import Coverage
from odradek.io.client.errors import RETRIABLE, ClientError, error_of, is_denied
from odradek.io.client.retries import Results
from odradek.io.client.tasks import both, together
from odradek.io.tools.backup.applications import CopiedTopics, inconsistent_applications
from odradek.io.tools.backup.archive import Manifest, SavedLog, SavedTopic, claim, folder_for, log_path, write_manifest
from odradek.io.tools.backup.copying import LogCopy, copy_logs
from odradek.io.tools.backup.increments import EarlierBackup, take_over
from odradek.io.tools.backup.rules import read_rules

OFFSETS_TOPIC = "__consumer_offsets"

Offsets = dict[str, dict[TopicPartition, Committed]]


class Saved(NamedTuple):
    """The result of a backup."""

    manifest: Manifest
    errors: list[str]
    """The messages about topics that could not be saved, and about groups whose coordinator was unavailable. They are a
    subset of `manifest.omitted`."""


class _Plan(NamedTuple):
    """What a backup will copy."""

    at_ms: int
    """The time at which the ends of the logs were known."""
    topics: dict[str, SavedTopic]
    available: Mapping[TopicPartition, SavedLog]
    """The partitions whose offsets could be read, with their start and end."""
    unread_settings: dict[str, ClientError]
    """The error of each topic whose settings this client may not read."""


def selected(names: Iterable[str], patterns: Sequence[str]) -> list[str]:
    """The names that `--topic` chooses.  Raises `Failed` for a pattern that matches none."""
    names = sorted(names)
    for pattern in patterns:
        if not any(fnmatchcase(name, pattern) for name in names):
            raise Failed(f"no topic matches {pattern!r}: use a name, in which * stands for any text")
    return [name for name in names if not patterns or any(fnmatchcase(name, pattern) for pattern in patterns)]


def save(
    connected: Client,
    home: Path,
    patterns: Sequence[str],
    progress: Tally,
    reporter: Reporter,
    earlier: EarlierBackup | None = None,
) -> Saved:
    """Write the backup of the topics that `patterns` select into `home`.  What an `earlier` backup has is not read
    again."""
    coverage = Coverage(connected)  # It precedes the offsets, which must not belong to an earlier topic of the name.
    cluster = coverage.listing
    if earlier is not None and earlier.manifest.cluster_id != (cluster.id or ""):
        raise Failed(f"{earlier.home} is a backup of another cluster: leave out --since")
    names = selected((name for name, metadata in cluster.topics.items() if not metadata.internal), patterns)
    coverage.limit_to(names)
    groups, group_types, omitted, errors = _all_offsets(connected)
    shares = {name for name in groups if group_types[name] == SHARE}
    with coverage:
        plan = _plan(connected, connected.topics(names), errors)
        home.mkdir(mode=0o700, parents=True, exist_ok=True)
        claim(home)
        for topic in plan.topics.values():
            (home / topic.folder).mkdir()
        if earlier is not None:  # A topic whose settings are unknown may be compacted.
            reusable = {name: topic for name, topic in plan.topics.items() if name not in plan.unread_settings}
            plan.topics.update(take_over(connected, earlier, reusable, home, reporter))
        saved, not_transactional = _copy_topics(connected, home, plan.topics, errors, progress, reporter)
        for name in saved.keys() - _check_identity(connected, coverage, saved, errors):
            shutil.rmtree(home / saved.pop(name).folder)
    for name, vanished in sorted(coverage.vanished.items()):
        (errors if name in patterns else omitted).append(f"topic {name} was not saved: it {vanished.fate}")
    if not saved and coverage.vanished.keys() & patterns:
        raise Failed(f"{errors[-1]}: make a new backup")
    errors += [
        f"the settings of topic {name} were not saved: {why}"
        for name, why in plan.unread_settings.items()
        if name in saved
    ]
    kept = {
        name: {at: committed for at, committed in offsets.items() if at in plan.available and at.topic in saved}
        for name, offsets in groups.items()
    }
    kept = {name: offsets for name, offsets in kept.items() if offsets or (name in shares and not patterns)}
    inconsistent = inconsistent_applications(
        connected,
        {name: offsets for name, offsets in groups.items() if name not in shares},
        cluster.topics,
        CopiedTopics(saved, plan.available, not_transactional),
    )
    configs = _group_settings(connected, {name: group_types[name] for name in (kept if patterns else groups)}, omitted)
    rules = read_rules(connected, omitted)
    manifest = Manifest(
        cluster.id or "",
        plan.at_ms,
        saved,
        kept,
        (*errors, *omitted),
        shares={name: settings for name, settings in configs.items() if name in shares},
        rules=rules,
        group_configs={name: settings for name, settings in configs.items() if settings and name not in shares},
        inconsistent=inconsistent,
    )
    write_manifest(home, manifest)
    return Saved(manifest, errors)


def _plan(connected: Client, topics: Mapping[str, Topic], errors: list[str]) -> _Plan:
    """Read the settings and the offsets of the topics. Unavailable partitions are added to `errors`."""
    factors, configs = both(
        lambda: replication_factors(connected, topics), lambda: read_configs(connected, TOPIC, topics)
    )
    for error in configs.errors.values():
        if not is_denied(error):
            raise error
    partitions = [
        TopicPartition(name, partition.number) for name, topic in topics.items() for partition in topic.partitions
    ]
    spans = _spans(connected, partitions, errors)
    planned: dict[str, SavedTopic] = {}
    for number, (name, entries) in enumerate(configs.items()):
        topic = topics[name]
        logs = [spans.get(TopicPartition(name, partition.number), SavedLog(0, 0)) for partition in topic.partitions]
        settings = {} if isinstance(entries, ClientError) else _settings(entries)
        known_as = "" if topic.id == NO_TOPIC_ID else topic.id.hex()
        planned[name] = SavedTopic(folder_for(number, name), factors[name][0], settings, logs, known_as)
    return _Plan(int(time() * 1000), planned, spans, configs.errors)


def _group_settings(connected: Client, group_types: Mapping[str, str], omitted: list[str]) -> dict[str, dict[str, str]]:
    """Return the settings of these groups. A broker that names no types of groups is too old to have such settings.

    A message is added to `omitted` for each group whose settings cannot be read, unless it is a classic group. That
    uses none, and has some only if it had another type, or has just been restored.
    """
    configs = read_configs(connected, GROUP, [name for name, kind in group_types.items() if kind])
    omitted += [
        f"the settings of group {name} were not saved: {error}"
        for name, error in configs.errors.items()
        if group_types[name] != CLASSIC
    ]
    return {name: {} if isinstance(entries, ClientError) else _settings(entries) for name, entries in configs.items()}


def _spans(connected: Client, partitions: list[TopicPartition], errors: list[str]) -> dict[TopicPartition, SavedLog]:
    """Return the start offset and the end offset of each available partition. A message is added to `errors` for each
    unavailable one."""
    starts = list_offsets(connected, dict.fromkeys(partitions, EARLIEST))
    ends = list_offsets(connected, dict.fromkeys(starts.succeeded, LATEST), committed=True)
    errors += [f"partition {at} was not saved: {error}" for at, error in (starts.errors | ends.errors).items()]
    first = starts.succeeded
    return {at: SavedLog(first[at], end) for at, end in ends.succeeded.items()}


def _copy_topics(
    connected: Client,
    home: Path,
    planned: Mapping[str, SavedTopic],
    errors: list[str],
    progress: Tally,
    reporter: Reporter,
) -> tuple[dict[str, SavedTopic], set[TopicPartition]]:
    """Copy the records of the topics. Returns the topics that this client may read, and the partitions whose last batch
    is not transactional. A message is added to `errors` for each other topic, and for each partition that became
    unavailable."""
    copies = {
        TopicPartition(name, number): LogCopy(log_path(home, topic.folder, number), log, topic.is_compacted)
        for name, topic in planned.items()
        for number, log in enumerate(topic.logs)
        if log.own_start < log.end
    }
    copy_logs(connected, copies, progress, reporter)
    saved = {name: topic._replace(logs=list(topic.logs)) for name, topic in planned.items()}
    for partition, copy in copies.items():
        name = partition.topic
        if name not in saved:
            continue
        saved[name].logs[partition.partition] = copy.log
        if copy.error is not None and is_denied(copy.error):
            shutil.rmtree(home / saved.pop(name).folder)
            errors.append(f"topic {name} was not saved: {copy.error}")
        elif copy.error is not None:
            offsets = f"offsets {copy.missing.start} to {copy.missing.stop - 1}"
            errors.append(f"{offsets} of partition {partition} were not saved: {copy.error}")
    return saved, {partition for partition, copy in copies.items() if copy.is_transactional is False}


def _all_offsets(connected: Client) -> tuple[Offsets, dict[str, str], list[str], list[str]]:
    """Read the offsets of the groups of all types, with retries.

    Returns the offsets, the type of each group, a message for each group that is left out, and a
    message for each cause of failure that outlasted the retries.
    """
    backoff = connected.backoff()
    while True:
        offsets, group_types, omitted, failures = connected.retry(lambda: _offsets_now(connected))
        if not failures or not backoff.pause():
            return offsets, group_types, omitted, failures
        connected.forget()


def _offsets_now(connected: Client) -> tuple[Offsets, dict[str, str], list[str], list[str]]:
    cluster = connected.cluster([OFFSETS_TOPIC])
    offsets: Results[str, dict[TopicPartition, Committed]] = Results()
    group_types: dict[str, str] = {}
    omitted: list[str] = []
    failures = []
    # A broker lists no groups of a partition that has no leader, or whose log is quarantined.
    shards = [(name, partition) for name, topic in cluster.topics.items() for partition in topic.partitions]
    unserved = [partition.number for _, partition in shards if partition.leader < 0]

    def read_from(node: int) -> None:
        link = connected.node(node)
        led = {
            TopicPartition(name, partition.number): EARLIEST for name, partition in shards if partition.leader == node
        }
        codes = offsets_on(link, led)[1] if led else {}
        unserved.extend(at.partition for at, code in codes.items() if code in RETRIABLE)
        response = link.ask(ListGroupsRequest())  # With an error it may still list the groups of other partitions.
        if error := error_of(response.error_code, f"groups at {link.address}"):
            if not error.retriable:
                raise error
            failures.append(f"some groups of broker {node} were not saved: {error}")
        listed = {group.group_id: group.group_type.lower() for group in response.groups}
        starts = share_offsets_at(link, [name for name, kind in listed.items() if kind == SHARE])
        group_types.update(listed)
        offsets.update(starts.errors)
        for name, group_starts in starts.succeeded.items():
            offsets[name] = {
                at: Committed(share.start, "") for at, share in group_starts.items() if share.start is not None
            }
        offsets.update(committed_at(link, [name for name, kind in listed.items() if kind != SHARE]))

    together(cluster.nodes, read_from).checked()
    for name, why in sorted(offsets.errors.items()):
        (failures if why.retriable else omitted).append(f"group {name} was not saved: {why}")
    failures += [
        f"the groups in partition {n} of {OFFSETS_TOPIC} were not saved: no broker serves it" for n in sorted(unserved)
    ]
    return dict(sorted(offsets.succeeded.items())), group_types, omitted, failures


def _settings(entries: Iterable[ConfigEntry]) -> dict[str, str]:
    always = names_copied(CopyRule.ALWAYS)
    never = names_copied(CopyRule.NEVER)
    kept = [entry for entry in entries if entry.own or (entry.name in always and not entry.default)]
    return {entry.name: entry.value for entry in kept if entry.value is not None and entry.name not in never}


def _check_identity(connected: Client, coverage: Coverage, names: Iterable[str], errors: list[str]) -> set[str]:
    """Return the topics that are certainly still those of the listing. A message is added to `errors` for each other
    topic, unless it has vanished."""
    results = connected.retry_each(names, coverage.examine, topic_of=str)
    for name, error in results.errors.items():
        if not is_denied(error):
            raise error
        errors.append(f"topic {name} was not saved: {error}")
    return set(results.succeeded)
