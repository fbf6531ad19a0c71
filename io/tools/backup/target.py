"""The cluster that a restore writes into: what it can take, and what it has already.

A restore with `--resume` cannot know whether the earlier run has finished, so the cluster may have been in use since.

Invariant: a resumed restore adds what is missing, and replaces no offset, setting or quota. An entry that the cluster
refuses stops no other one.
"""

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress

from odradek.core.errors import ErrorCode
from odradek.core.security.quota import Entity
from odradek.io.base.errors import Failed
from odradek.io.base.reporting import Reporter
from odradek.io.base.text import shown
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.acl_copy import AclCopy, describe
from odradek.io.client.admin.configs import GROUP, describe_configs
from odradek.io.client.admin.groups import Committed
from odradek.io.client.admin.topics import create_topics
from odradek.io.client.errors import ClientError, ServerError
from odradek.io.client.tasks import together
from odradek.io.tools.backup.archive import Manifest, SavedTopic
from odradek.io.tools.backup.rules import SavedRules
from odradek.io.tools.destructive.steps import DestructiveStep, listed, named
from odradek.io.tools.groups.offset_reset import require_empty


class Target:
    """The cluster of one run of a restore. Call `accept` first. The methods raise `Failed` and `ClientError`."""

    def __init__(self, client: Client, reporter: Reporter, resume: bool) -> None:
        if client.why_read_only:  # Otherwise the first refused write would look like an interrupted restore.
            raise Failed(client.why_read_only)
        self.client = client
        self.reporter = reporter
        self.existing_topics: set[str] = set()
        """The topics of the restore that the cluster had before this run. If there is one, the restore is resumed."""
        self.unfinished_topics: set[str] = set()
        """The topics into which a restore has begun to produce, and which it has not finished."""
        self.errors: list[str] = []
        """A sentence for each entry that is not restored."""
        self._resume = resume

    def accept(self, manifest: Manifest) -> Manifest:
        """Check the topics and groups without changing anything, and return those that the cluster can take. If it
        refuses every topic, the first refusal is raised."""
        refused = self.refused_topics(manifest)
        if refused and len(refused) == len(manifest.topics):
            raise next(iter(refused.values()))
        self.errors += [f"topic {shown(name)} was not restored: {error}" for name, error in refused.items()]

        def accepted_offsets(name: str) -> dict[TopicPartition, Committed] | None:
            offsets = manifest.groups[name]
            kept = {partition: offset for partition, offset in offsets.items() if partition.topic not in refused}
            with self.entry(f"group {name}"):
                if not self.existing_topics or kept.keys() - self._present_offsets(name).keys():
                    require_empty(self.client, name, share=name in manifest.shares)
                if kept or not offsets:
                    return kept
            return None

        accepted = together(manifest.groups, accepted_offsets).checked()
        groups = {name: offsets for name, offsets in accepted.items() if offsets is not None}
        topics = {name: topic for name, topic in manifest.topics.items() if name not in refused}
        left_out = manifest.groups.keys() - groups.keys()
        group_configs = {name: configs for name, configs in manifest.group_configs.items() if name not in left_out}
        return manifest._replace(topics=topics, groups=groups, group_configs=group_configs)

    def refused_topics(self, manifest: Manifest) -> dict[str, ClientError]:
        """Find `existing_topics`, and return the error of each other topic that the cluster would not create."""
        cluster = self.client.metadata()
        self.existing_topics = manifest.topics.keys() & cluster.topics.keys()
        for name, topic in manifest.topics.items():
            if name in cluster.topics:
                self._check_existing(name, topic, len(cluster.topics[name].partitions))
        errors = self.refusals({name: topic for name, topic in manifest.topics.items() if name not in cluster.topics})
        # Only the cluster can decide this: a broker that is restarting counts for replicas, but the metadata lacks it.
        for name, error in errors.items():
            replicas, count = manifest.topics[name].replicas, len(cluster.nodes)
            if error.code == ErrorCode.INVALID_REPLICATION_FACTOR and replicas > count:
                raise Failed(f"topic {name} has {replicas} replicas, but {count} brokers run: use -r {count}")
        return errors

    def refusals(self, topics: Mapping[str, SavedTopic]) -> dict[str, ClientError]:
        """Return the error of each topic that the cluster would not create. Nothing is changed."""
        errors = together(topics, lambda name: self.create_topic(name, topics[name], dry=True)).errors
        for error in errors.values():
            if not _is_refusal(error):
                raise error
        return errors

    def _check_existing(self, name: str, topic: SavedTopic, partition_count: int) -> None:
        if not self._resume:
            advice = "delete it with its records, use --prefix, or --resume after an interrupted restore"
            raise Failed(f"topic {name} exists: {advice}")
        if partition_count != len(topic.logs):
            raise Failed(f"topic {name} has {partition_count} partitions, and {len(topic.logs)} in the backup")

    def create_topic(self, name: str, topic: SavedTopic, *, dry: bool = False) -> None:
        """Create a topic, or with `dry` only check that the cluster would."""
        error = create_topics(
            self.client,
            [name],
            partitions=len(topic.logs),
            replicas=topic.replicas,
            configs=topic.configs,
            dry=dry,
            is_restored=True,
        )[name]
        if error is not None and error.code == ErrorCode.TOPIC_ALREADY_EXISTS:
            raise Failed(f"topic {name} has just been created by another client, perhaps by a second restore")
        if error is not None:
            raise error

    def check_rules(self, rules: SavedRules) -> None:
        """Raise `ClientError` if the cluster has no authorizer for the ACLs."""
        if rules.acls:
            self.client.list_acls()

    def replaced_quotas(self, rules: SavedRules) -> DestructiveStep | None:
        """Describe the values of quotas that `write_rules` replaces, if there are any."""
        replaced = []
        with suppress(ServerError):  # `write_rules` reports a missing right.
            present = self.client.list_quotas() if rules.quotas and not self.existing_topics else {}
            for entity, values in present.items():
                saved = rules.quotas.get(entity, {})
                changed = [key for key in values if saved.get(key, values[key]) != values[key]]
                replaced += [f"{key}={values[key]:.15g} of {_name_of(entity)}" for key in changed]
        step = DestructiveStep(f"This replaces {named('quota', replaced)}.", "A quota can be set again.")
        return step if replaced else None

    def write_groups(self, manifest: Manifest, translate: Callable[[TopicPartition, int], int]) -> None:
        """Restore the groups of the manifest. `translate` gives the offset in a restored partition for a saved one."""

        def write(name: str) -> None:
            offsets = {at: translate(at, saved.offset) for at, saved in manifest.groups[name].items()}
            self._write_group(manifest, name, offsets)

        together(manifest.groups, write).checked()
        configs = manifest.group_configs
        together(configs, lambda name: self.write_settings(GROUP, name, configs[name])).checked()

    def _write_group(self, manifest: Manifest, name: str, offsets: Mapping[TopicPartition, int]) -> None:
        """Restore a group of the manifest. `offsets` are its offsets in the restored topics."""
        with self.entry(f"group {name}"):
            missing = self._missing(offsets, self._present_offsets(name), f"group {name}", "offset")
            if name not in manifest.shares:
                metadata = {partition: saved.metadata for partition, saved in manifest.groups[name].items()}
                self.client.commit(name, missing, metadata=metadata)
                return
            if missing or not offsets:
                self.client.set_share_offsets(name, missing)
            self.write_settings(GROUP, name, manifest.shares[name])

    def _present_offsets(self, group: str) -> dict[TopicPartition, int]:
        """Return the offsets of a group in `existing_topics`. Any others are left over from a deleted topic.

        So is an offset 0 in an unfinished topic: Odradek gives it to each group that was reading a deleted namesake.
        """
        if not self.existing_topics:
            return {}
        try:
            _, _, positions, _ = self.client.group_state(group)
        except ServerError as error:
            if error.code != ErrorCode.GROUP_ID_NOT_FOUND:
                raise
            return {}
        return {
            at: position.offset
            for at, position in positions.items()
            if at.topic in self.existing_topics and (position.offset or at.topic not in self.unfinished_topics)
        }

    def own_settings(self, kind: int, name: str) -> dict[str, str | None]:
        """Return the settings that a resource has itself, and does not inherit."""
        return {entry.name: entry.value for entry in describe_configs(self.client, kind, [name])[name] if entry.own}

    def write_settings(self, kind: int, name: str, values: Mapping[str, str]) -> None:
        """Restore the settings of a resource. They may depend on each other, so they are sent together. This cluster
        may have other bounds, so after a refusal each is sent alone."""
        owner = name or "the cluster"
        with self.entry(f"the configuration of {owner}"):
            present = self.own_settings(kind, name) if values and self.existing_topics else {}
            missing = self._missing(values, present, owner, "setting")
            try:
                if missing:
                    self.client.change_configs(kind, name, missing)
            except ServerError:
                for key, value in missing.items():
                    with self.entry(key):
                        self.client.change_configs(kind, name, {key: value})

    def write_rules(self, rules: SavedRules) -> dict[str, int]:
        """Restore the quotas and the ACLs, and return how many of each the cluster has taken. The ACLs come last,
        because they may end this client's own rights."""
        return {"quotas": self._write_quotas(rules), "acls": self._write_acls(rules) if rules.acls else 0}

    def _write_quotas(self, rules: SavedRules) -> int:
        def write(entity: Entity, present: Mapping[str, float]) -> bool:
            """Restore the quotas of one entity, and return whether the cluster has taken all."""
            missing = self._missing(rules.quotas[entity], present, _name_of(entity), "quota")
            taken = 0
            for key, value in missing.items():
                with self.entry(f"the quota {key} of {_name_of(entity)}"):
                    self.client.alter_quotas(entity, {key: value})
                    taken += 1
            return taken == len(missing)

        with self.entry("the list of quotas"):
            present = self.client.list_quotas() if rules.quotas and self.existing_topics else {}
            return sum(together(rules.quotas, lambda entity: write(entity, present.get(entity, {}))).checked().values())
        return 0

    def _write_acls(self, rules: SavedRules) -> int:
        copy = AclCopy(self.client, rules.acls)
        if self.existing_topics and (missing := [describe(acl) for acl in rules.acls if acl not in copy.present]):
            self.reporter.warn_harmless(
                f"Warning: this creates ACLs that may have been revoked since: {listed(missing)}"
            )
        copy.create()
        self.errors += map(shown, copy.errors)
        for warning in copy.warnings:
            self.reporter.warn_harmless(f"Warning: {shown(warning)}")
        return len(rules.acls) - len(copy.errors) - len(copy.warnings)

    def _missing[K, V](self, saved: Mapping[K, V], present: Mapping[K, object], owner: str, noun: str) -> dict[K, V]:
        """Return the saved values that the cluster lacks, and warn of those in which it differs."""
        if changed := [f"{key}={present[key]}" for key in saved if key in present and present[key] != saved[key]]:
            self.reporter.warn_harmless(
                f"Warning: {shown(owner)} keeps its {named(noun, changed)}, in place of what was saved"
            )
        return {key: value for key, value in saved.items() if key not in present}

    @contextmanager
    def entry(self, what: str) -> Iterator[None]:
        """Report a refusal within the block, and go on after it."""
        try:
            yield
        except ClientError as error:
            if not _is_refusal(error):
                raise
            self.errors.append(f"{shown(what)} was not restored: {error}")


def _name_of(entity: Entity) -> str:
    return " and ".join(f"the default {kind}" if name is None else f"{kind} {name}" for kind, name in entity)


def _is_refusal(error: ClientError) -> bool:
    """Whether a broker has rejected one entry for good. Other errors would meet the following entries too."""
    return isinstance(error, ServerError) and not error.retriable
