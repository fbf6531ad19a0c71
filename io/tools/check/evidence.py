"""This module reads what `odradek cluster check` needs from a cluster, with requests that every Kafka serves.

Each kind of evidence is read once, when the first check needs it, so a waived check costs no request.

Invariant: no request changes the cluster.  In particular, none creates a topic, as FindCoordinator could.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from functools import cached_property
from uuid import uuid4

from odradek.core.config.emulation import EMULATE_KAFKA
from odradek.core.config.schemas import REGISTRY_TOPIC
from odradek.core.security.acl import WILDCARD, Acl, ResourceType
from odradek.core.wire.metadata import MetadataRequest
from odradek.core.wire.topics import CreatableTopic, CreateTopicsRequest
from odradek.io.client import Client, Topic
from odradek.io.client.admin.cluster import Quorum, brokers, quorum_at
from odradek.io.client.admin.configs import BROKER, TOPIC, ConfigEntry, configs_at
from odradek.io.client.admin.groups import GroupState, states_at
from odradek.io.client.admin.topics import replication_factors
from odradek.io.client.coverage import Coverage, Vanished
from odradek.io.client.errors import ClientError, check, is_denied
from odradek.io.client.retries import Results
from odradek.io.tools.check.findings import CLUSTER, Unchecked, broker_resource, unchecked
from odradek.io.tools.check.sampling import Sample, sample_topics

TOPIC_SETTINGS = (
    "cleanup.policy",
    "compression.type",
    "errors.deadletterqueue.group.enable",
    "min.insync.replicas",
    "retention.bytes",
    "retention.ms",
    "unclean.leader.election.enable",
)
SYSTEM_TOPIC_PREFIXES = ("__", REGISTRY_TOPIC, "_confluent")
DEFAULT_FACTOR = "default.replication.factor"
CONTROLLER_WAIT_S = 2.0
"""The listeners of controllers are often closed to clients, so the check waits no longer for each."""
PROBED_NAMES_MAX = 100
METADATA_WITHOUT_CREATION = 4
"""The first version of Metadata in which a client can forbid the creation of the topics that it names."""

HasSchema = Callable[[str, Iterable[int]], bool]
"""This function takes a topic and the schema ids in its records, and returns whether the schema registry has a schema
for the topic's values.  It raises `ClientError` if the registry cannot be read."""


class Evidence:
    """`Evidence` is the state of one cluster, as the checks see it.  The constructor raises `ClientError` if the
    metadata cannot be read.  `has_schema` is None if the user has named no schema registry."""

    def __init__(self, client: Client, replicas_per_broker_max: int, has_schema: HasSchema | None) -> None:
        self._client = client
        self.replicas_per_broker_max = replicas_per_broker_max
        self.has_schema = has_schema
        self.racks = {broker.id: broker.rack for broker in brokers(client)}
        """The rack of each live broker, by its id."""
        self.vanished: list[Vanished] = []
        """The topics and groups that were deleted after they had been listed."""
        self.coverage = Coverage(client, report=self.vanished.append)
        """The checks run in its `with` block."""
        self.cluster_id = self.coverage.listing.id
        self._use_topics(self.coverage.listing.topics)
        holders = {node for topic in self.topics.values() for state in topic.partitions for node in state.replicas}
        self.offline_brokers = sorted(holders - self.racks.keys())

    # -- topics

    def _use_topics(self, topics: Mapping[str, Topic]) -> None:
        self.topics = {name: topic for name, topic in sorted(topics.items()) if topic.partitions}
        self.application_topics = {name: topic for name, topic in self.topics.items() if not _is_system_topic(topic)}

    def drop_vanished_topics(self) -> bool:
        """Remove the topics that have vanished since the listing, and return whether there are any."""
        self._use_topics(self.coverage.remaining())
        return bool(self.coverage.vanished)

    @cached_property
    def hidden_topics(self) -> list[Unchecked]:
        """This has one entry if there may be topics that this user cannot see.

        A list of all topics silently leaves those out.  But a request that names a topic which the user may not
        describe is denied, whether the topic exists or not.  So this requests the metadata of a random name, and of the
        unlisted topics that ACLs mention.  Any denial shows that the list may be incomplete.
        """
        if self._client.any().version(MetadataRequest) < METADATA_WITHOUT_CREATION:
            return []
        acls = [] if isinstance(self.acls, ClientError) else self.acls
        mentioned = {acl.name for acl in acls if acl.resource_type == ResourceType.TOPIC} - {WILDCARD, *self.topics}
        probes = self._client.find_topics([_unused_name(), *sorted(mentioned)[:PROBED_NAMES_MAX]])
        denials = [error for error in probes.errors.values() if is_denied(error)]
        return [unchecked(CLUSTER, error, "Describe on all topics, so some may be hidden") for error in denials[:1]]

    @cached_property
    def replication_factors(self) -> dict[str, int]:
        """The lowest replication factor among the partitions of each topic."""
        return {name: factors[0] for name, factors in replication_factors(self._client, self.topics).items()}

    @cached_property
    def _topic_configs(self) -> Results[str, list[ConfigEntry]]:
        return self._client.read_configs(TOPIC, self.topics, keys=TOPIC_SETTINGS)

    def topic_setting(self, topic: str, name: str) -> ConfigEntry | None:
        """Return one of the `TOPIC_SETTINGS` of a topic, or None if its value could not be read."""
        entries = self._topic_configs.get(topic, [])
        if isinstance(entries, ClientError):
            return None
        return next((entry for entry in entries if entry.name == name and entry.value is not None), None)

    def topic_value(self, topic: str, name: str) -> str:
        """Return the value of `topic_setting` in lower case, or "" if it could not be read."""
        entry = self.topic_setting(topic, name)
        return (entry.value or "").strip().lower() if entry else ""

    def missing_setting(self, topic: str, name: str) -> Unchecked:
        """Explain why a setting of a topic could not be read."""
        entries = self._topic_configs.get(topic)
        if isinstance(entries, ClientError):
            return unchecked(topic, entries, "DescribeConfigs on the topic")
        return Unchecked(topic, f"the cluster does not report {name}")

    @cached_property
    def samples(self) -> Results[str, list[Sample]]:
        """The newest batches of each application topic."""
        return sample_topics(self._client, list(self.application_topics.values()))

    # -- brokers

    @cached_property
    def _broker_configs(self) -> Results[str, list[ConfigEntry]]:
        return self._client.read_configs(BROKER, map(str, self.racks), synonyms=True)

    @cached_property
    def broker_settings(self) -> dict[str, dict[str, str | None]]:
        """The settings of each broker that has reported them, by its id.  A value that the broker hides is None."""
        return {
            broker: {entry.name.lower(): entry.value for entry in entries}
            for broker, entries in self._broker_configs.succeeded.items()
        }

    @property
    def emulating_brokers(self) -> list[str]:
        """The ids of the brokers that have `emulate.kafka=true`. If it is not in force, it is only a synonym."""
        return [
            broker
            for broker, entries in self._broker_configs.succeeded.items()
            for entry in entries
            if entry.name == EMULATE_KAFKA.name
            if entry.value == "true" or any(value == "true" for _, _, value in entry.synonyms[1:] if entry.default)
        ]

    def unread_brokers(self) -> Iterator[Unchecked]:
        """Explain why brokers are missing from `broker_settings`."""
        for broker, error in self._broker_configs.errors.items():
            yield unchecked(broker_resource(broker), error, "DescribeConfigs on the cluster")
        for offline in self.offline_brokers:
            yield Unchecked(broker_resource(offline), "the broker is not running")

    def numbers(self, setting: str, *, fallback: str = "", with_controllers: bool = False) -> dict[int, list[str]]:
        """Return the values of a numeric broker setting, each with the ids of the nodes that report it.  For a node
        that reports no value, that of the setting `fallback` counts."""
        controllers = self.controller_settings.succeeded if with_controllers else {}
        nodes_by_value: dict[int, list[str]] = {}
        for node, settings in (self.broker_settings | controllers).items():
            value = (settings.get(setting) or settings.get(fallback) or "").strip()
            if value.isdecimal():
                nodes_by_value.setdefault(int(value), []).append(node)
        return nodes_by_value

    @cached_property
    def acls(self) -> list[Acl] | ClientError:
        try:
            return self._client.list_acls()
        except ClientError as error:
            return error

    # -- controllers

    @cached_property
    def quorum(self) -> Quorum | ClientError | None:
        """The metadata quorum; None if the brokers do not serve DescribeQuorum."""
        try:
            return self._client.retry(lambda: quorum_at(self._client.any()))
        except ClientError as error:
            return error

    @cached_property
    def controller_settings(self) -> Results[str, dict[str, str | None]]:
        """The settings of the voters that are no brokers, by their ids, as far as their listeners admit this client.

        If the active controller does not, its entry has only `DEFAULT_FACTOR`, or the error of reading that.
        """
        settings: Results[str, dict[str, str | None]] = Results()
        if not isinstance(self.quorum, Quorum):
            return settings
        for voter in self.quorum.voters:
            if voter.id in self.racks or voter.id in self.offline_brokers:
                continue
            node = str(voter.id)
            if voter.address is not None:
                wait_s = min(CONTROLLER_WAIT_S, self._client.deadline.left_s)
                with suppress(ClientError), self._client.twin(wait_s, 0, voter.address) as direct:
                    for entries in configs_at(direct.any(), BROKER, [node]).checked().values():
                        settings[node] = {entry.name.lower(): entry.value for entry in entries}
            if node not in settings and voter.id == self.quorum.leader:
                try:
                    settings[node] = {DEFAULT_FACTOR: str(self._client.retry(self._factor_of_new_topic))}
                except ClientError as error:
                    settings[node] = error
        return settings

    def _factor_of_new_topic(self) -> int:
        """Have the active controller validate the creation of a topic, which creates nothing."""
        topic = CreatableTopic(name=_unused_name(), num_partitions=1, replication_factor=-1)
        (result,) = self._client.controller().ask(CreateTopicsRequest(topics=(topic,), validate_only=True)).topics
        check(result.error_code or result.topic_config_error_code, "a new topic", result.error_message)
        return result.replication_factor

    def unread_controllers(self) -> Iterator[Unchecked]:
        """Explain why the active controller is missing from `controller_settings`."""
        for error in self.controller_settings.errors.values():
            yield unchecked(DEFAULT_FACTOR, error, "Create on the topics odradek-cluster-check-*, for a dry run")

    # -- groups

    @cached_property
    def _groups_by_broker(self) -> Results[int, Results[str, GroupState]]:
        return self._client.each_broker(lambda _, link: states_at(link, report=self.vanished.append), self.racks)

    @cached_property
    def groups(self) -> dict[str, GroupState]:
        """The groups that could be described, by name."""
        groups: dict[str, GroupState] = {}
        for coordinated in self._groups_by_broker.succeeded.values():
            groups |= coordinated.succeeded
        return {name: groups[name] for name in sorted(groups)}

    def unread_groups(self) -> Iterator[Unchecked]:
        """Explain why groups are, or may be, missing from `groups`."""
        for error in self._groups_by_broker.errors.values():
            yield unchecked(CLUSTER, error, "Describe on the cluster")
        for coordinated in self._groups_by_broker.succeeded.values():
            for name, error in coordinated.errors.items():
                yield unchecked(name, error, "Describe on the group and its topics")
        # Listing ACLs needs Describe on the cluster.  Without it, ListGroups leaves out what the user may not describe.
        if isinstance(self.acls, ClientError) and is_denied(self.acls):
            yield unchecked(CLUSTER, self.acls, "Describe on the cluster, so some groups may be hidden")


def _is_system_topic(topic: Topic) -> bool:
    return topic.internal or topic.name.startswith(SYSTEM_TOPIC_PREFIXES)


def _unused_name() -> str:
    return f"odradek-cluster-check-{uuid4().hex}"
