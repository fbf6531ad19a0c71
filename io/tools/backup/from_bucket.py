"""This module restores a lost cluster into a new one, from the lost cluster's bucket.

Everything but the records is read and checked before the first change, and every step may be repeated. Objects that are
missing or damaged do not stop the restore: they and the offsets that they cost are collected in `Restoration.damage`.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import NamedTuple

from odradek.core.config.tiering import ENABLE
from odradek.core.controller.state.image import BROKER_RESOURCE, GROUP_RESOURCE, TOPIC_RESOURCE, Image, Resource
from odradek.core.offline.restore.damage import DamageReport, PartitionDamage
from odradek.core.offline.restore.lost_logs import LostLog, newest_backup
from odradek.core.offline.restore.remains import Remains
from odradek.core.security.sasl.records import UserScramCredentialRecord
from odradek.core.security.sasl.scram import BY_CODE
from odradek.core.wire.mirrors import PROMOTED
from odradek.io.base.errors import Failed
from odradek.io.base.reporting import Reporter, Tally
from odradek.io.base.text import shown
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.acl_copy import describe
from odradek.io.client.admin.mirrors import describe_mirrors, has_mirrors
from odradek.io.client.admin.users import import_credential, users
from odradek.io.client.errors import ClientError
from odradek.io.tools.backup.appending import LogToPlace
from odradek.io.tools.backup.archive import Manifest
from odradek.io.tools.backup.bucket import Bucket
from odradek.io.tools.backup.expiry import Timestamps
from odradek.io.tools.backup.lost_cluster import LostCluster
from odradek.io.tools.backup.placing import NewTopic, id_of, place_topics
from odradek.io.tools.backup.restore import Choice, dropped_dead_letters, wanted
from odradek.io.tools.backup.resumed import EarlierPart, report_earlier_losses
from odradek.io.tools.backup.rules import SavedRules
from odradek.io.tools.backup.target import Target
from odradek.io.tools.backup.until import PointInTime
from odradek.io.tools.destructive.steps import listed
from odradek.io.tools.health.examination import state_at


class Restoration(NamedTuple):
    """The plan of a restore from a bucket."""

    lost: LostCluster
    saved: Manifest
    """The topics and groups as the lost cluster had them."""
    manifest: Manifest
    logs: Mapping[str, Sequence[LostLog]]
    """The partitions of each topic, by the topic's new name."""
    rest: Image
    """The metadata from which users and other settings are restored. Like `rules`, it is empty if only some topics are
    restored."""
    rules: SavedRules
    until_ms: int | None = None
    """The time at which the logs were shortened, if they were."""

    @property
    def settings(self) -> dict[Resource, dict[str, str]]:
        """The cluster-wide broker settings, and the settings of groups and of client metrics. Settings of single
        brokers are left out, because the new brokers are other machines."""
        return {
            (kind, name): values
            for (kind, name), values in self.rest.configs.items()
            if kind != TOPIC_RESOURCE and (kind != BROKER_RESOURCE or not name)
        }

    @property
    def damage(self) -> DamageReport:
        """The damage that has been found so far."""
        return self.lost.remains.damage

    @property
    def timestamps(self) -> dict[str, Timestamps]:
        """The newest timestamp of each topic that has records. The records are not read in advance, so where it is not
        known, the time of the bucket's last update stands for it."""
        newest = {
            name: [log.newest_ms if log.newest_ms >= 0 else self.saved.at_ms for log in logs if log.start < log.saved]
            for name, logs in self.logs.items()
        }
        return {name: Timestamps(-1, max(times)) for name, times in newest.items() if times}

    def origin(self, name: str) -> str:
        topic = self.lost.image.topics[self.manifest.topics[name].folder]
        until = "" if self.until_ms is None else f"/{self.until_ms}"
        return f"bucket/{self.lost.remains.incarnation.hex()}/{topic.topic_id.hex()}{until}"


def clusters_in(
    bucket: Bucket, beginning: str, connected: Client | None, all_uploads: bool = False
) -> Iterator[LostCluster]:
    """Yield the clusters that have stored a backup in the bucket, and whose incarnation id (the name of their
    folder, in hex) starts with `beginning`. The cluster of the client `connected` is left out. Its id is requested
    after the bucket is listed, because it may get its id during the listing.

    `all_uploads` adds the uploads that a backup lacks. A cluster may restore those from its own folder."""
    incarnations = bucket.incarnations()
    own = "" if connected is None or all_uploads else _incarnation_of(connected)
    for incarnation in incarnations:
        if incarnation.hex().startswith(beginning) and incarnation.hex() != own:
            remains = Remains(bucket, incarnation)
            if (newest := newest_backup(remains, all_uploads)) is not None:
                yield LostCluster(remains, *newest)


def _incarnation_of(connected: Client) -> str:
    state = connected.retry(lambda: state_at(connected.any()))
    return state.bucket.incarnation if state and state.bucket else ""


def planned(lost: LostCluster, choice: Choice, acls: bool, reporter: Reporter) -> Restoration:
    """Build the plan of a restore by reading everything from the bucket except the topics' records. Raises `Failed`."""
    reporter.show("reading the offsets of groups")
    is_whole = not (choice.topics or choice.prefix)
    saved = lost.manifest(choice.groups, is_whole)
    manifest, logs = wanted(saved, choice), {}
    for warning in dropped_dead_letters(saved, manifest, choice):
        reporter.warn_harmless(warning)
    for name, topic in manifest.topics.items():
        reporter.show(f"reading the backup of {name}")
        logs[name] = lost.logs(topic.folder, name)
    reporter.show("")
    rest = lost.image if is_whole else Image("")
    return Restoration(
        lost, saved, manifest, logs, rest, SavedRules(tuple(rest.access.acls if acls else ()), rest.access.quotas)
    )


def end_at_time(plan: Restoration, until_ms: int) -> tuple[Restoration, list[str]]:
    """Shorten the logs to a point in time, for which they are read. Returns the new plan, and the point's `doubts`."""
    point = PointInTime(plan.manifest, _to_place(plan), until_ms)
    logs = {name: list(partitions) for name, partitions in plan.logs.items()}
    for (name, number), end in point.ends.items():
        log = logs[name][number]
        logs[name][number] = log._replace(saved=end, end=end, newest_ms=min(log.newest_ms, until_ms))
    return plan._replace(logs=logs, until_ms=until_ms if point.ends else None), point.doubts


def verify(plan: Restoration, progress: Tally) -> None:
    """Read and check every object that a restore needs.  Raises `Failed`."""
    for logs in plan.logs.values():
        for log in logs:
            for chunk in log.batches(log.start):
                progress.add(0, len(chunk))


def check_sizes(plan: Restoration) -> None:
    """Find the objects that a listing of the bucket shows to be missing or of the wrong size, and add them to the
    plan's damage report. Records are read only where the listing shows such damage. Raises `Failed`."""
    for logs in plan.logs.values():
        for log in logs:
            log.check_sizes()


def accepted(target: Target, plan: Restoration, names_acls: bool) -> Restoration:
    """Return the part of the plan that the new cluster can take. `names_acls` means that the user has given `--acls`.
    Raises `Failed` or `ClientError` if the restore cannot begin."""
    if not has_mirrors(target.client):
        raise Failed("this cluster cannot keep offsets: it must be Odradek")
    _require_tiering(target, plan.manifest)
    plan = plan._replace(manifest=target.accept(plan.manifest))
    begun = describe_mirrors(target.client, plan.manifest.topics, partitions=False)
    for name in sorted(target.existing_topics):
        if name not in begun or begun[name].source_topic_id != id_of(plan.origin(name)):
            raise Failed(
                f"topic {name} exists, and was not restored from this bucket: "
                "delete it with its records, or use --prefix"
            )
    try:
        target.check_rules(plan.rules)
    except ClientError as error:
        raise Failed(f"{error}; --no-acls leaves out the {len(plan.rules.acls)} ACLs") from None
    may_have_finished = all(name in begun and begun[name].state == PROMOTED for name in plan.manifest.topics)
    if begun and may_have_finished and plan.rules.acls and not names_acls:
        plan = plan._replace(rules=_without_revoked(target, plan.rules))
    return plan._replace(logs={name: plan.logs[name] for name in plan.manifest.topics})


def _require_tiering(target: Target, manifest: Manifest) -> None:
    """Raise `Failed` if the cluster refuses a topic only because it is tiered, which an option can change."""
    refused = target.refused_topics(manifest)
    topics = {name: manifest.topics[name] for name in refused}
    local = {name: topic._replace(configs=topic.configs | {ENABLE: "false"}) for name, topic in topics.items()}
    refused_anyway = target.refusals(local)
    for name, error in refused.items():
        if name not in refused_anyway:
            raise Failed(f"{error}; or restore to local disks with -c remote.storage.enable=false")


def _without_revoked(target: Target, rules: SavedRules) -> SavedRules:
    """Leave out the ACLs if the cluster has only some of them. An earlier run has then reached its last step, and an
    operator may have removed the others since."""
    missing = sorted(set(rules.acls) - set(target.client.list_acls()))
    if len(missing) in (0, len(rules.acls)):
        return rules
    which = listed([describe(acl) for acl in missing])
    target.errors.append(f"only --acls creates what may have been removed since an earlier run: {which}")
    return rules._replace(acls=())


def apply(target: Target, plan: Restoration, progress: Tally) -> None:
    """Carry out the restore in the new cluster. Quotas and ACLs are restored last, so that they do not throttle or
    block this client."""
    connected = target.client
    for (kind, name), values in plan.settings.items():
        if kind != GROUP_RESOURCE or name not in plan.manifest.shares:  # A share group brings its settings itself.
            target.write_settings(kind, name, values)
    logs = _to_place(plan)
    topics = [
        NewTopic(
            name,
            topic.replicas,
            topic.configs,
            [logs[TopicPartition(name, n)] for n in range(len(plan.logs[name]))],
            plan.origin(name),
        )
        for name, topic in plan.manifest.topics.items()
    ]
    earlier_ends = place_topics(connected, topics, progress)

    def new_offset(partition: TopicPartition, old: int) -> int:
        """Outside of its log, a consumer might skip records by `auto.offset.reset`."""
        offset = max(old, logs[partition].start)
        return offset if plan.until_ms is None else min(offset, logs[partition].end)

    target.write_groups(plan.manifest, new_offset)
    _add_users(target, plan.rest.credentials.users.values())
    earlier_parts = []
    for (name, number), end in earlier_ends.items():
        log = plan.logs[name][number]
        damage = PartitionDamage(plan.damage, name, number)
        is_compacted = plan.manifest.topics[name].is_compacted
        earlier_parts.append(EarlierPart(logs[TopicPartition(name, number)], min(end, log.saved), is_compacted, damage))
    report_earlier_losses(connected, earlier_parts)
    target.write_rules(plan.rules)


def _to_place(plan: Restoration) -> dict[TopicPartition, LogToPlace]:
    logs = {TopicPartition(name, n): log for name, partitions in plan.logs.items() for n, log in enumerate(partitions)}
    return {at: LogToPlace(at, log.new_start, log.end, log.batches) for at, log in logs.items()}


def _add_users(target: Target, credentials: Collection[UserScramCredentialRecord]) -> None:
    """Import the SCRAM credentials that the new cluster does not have yet.

    An existing password is never replaced, because this client or the brokers may log in with it.
    """
    present, kept = users(target.client) if credentials else {}, set()
    for credential in credentials:
        if BY_CODE[credential.mechanism].name in present.get(credential.name, ()):
            kept.add(shown(credential.name))
        else:
            with target.entry(f"user {credential.name}"):
                import_credential(target.client, credential)
                if target.existing_topics:
                    target.reporter.warn_harmless(
                        f"Warning: user {shown(credential.name)} was missing, and can log in again."
                    )
    if kept:
        target.reporter.warn_harmless(
            f"Users that exist in this cluster keep their passwords: {', '.join(sorted(kept))}"
        )
