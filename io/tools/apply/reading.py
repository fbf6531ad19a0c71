"""This module reads a running cluster into declarations, for the comparison and for `odradek apply --export`.

The number of requests depends on the kinds of resources, and hardly on how many topics, users and ACLs there are.

Invariant: what cannot be read is recorded as an error, and never taken to be absent.
"""

import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from uuid import uuid4

from odradek.core.config.schemas import REGISTRY_TOPIC
from odradek.core.errors import ErrorCode
from odradek.core.security.sasl.scram import ITERATIONS_MIN
from odradek.core.wire.metadata import MetadataRequest
from odradek.io.client import Client, Topic
from odradek.io.client.admin.acls import list_acls
from odradek.io.client.admin.configs import (
    ALL_BROKERS,
    BROKER,
    CLIENT_METRICS,
    GROUP,
    TOPIC,
    ConfigEntry,
    config_resources,
    read_configs,
)
from odradek.io.client.admin.partitions import reassignments
from odradek.io.client.admin.quotas import list_quotas
from odradek.io.client.admin.throttles import FOLLOWER_THROTTLED_REPLICAS, LEADER_THROTTLED_REPLICAS, RATES
from odradek.io.client.admin.topics import replication_factors
from odradek.io.client.admin.users import users
from odradek.io.client.coverage import Coverage, Vanished, vanished_among
from odradek.io.client.errors import ClientError, Unreachable, Unsupported, is_denied
from odradek.io.client.tasks import await_earlier_tasks, shared_property, together
from odradek.io.tools.apply.declarations import (
    SCOPE_KINDS,
    ConfigResource,
    Declared,
    DeclaredQuota,
    DeclaredSchema,
    DeclaredSettings,
    DeclaredTopic,
    DeclaredUser,
    Secret,
)

ORIGIN = "the cluster"
THROTTLES = (*RATES, LEADER_THROTTLED_REPLICAS, FOLLOWER_THROTTLED_REPLICAS)
USERS = "users"
ACLS = "ACLs"
QUOTAS = "quotas"
GROUPS = "the settings of groups"
SUBSCRIPTIONS = "subscriptions to client metrics"
SCHEMAS = "schemas"
HIDDEN_TOPICS = "topics that this user may not describe"
PROBES_MAX = 100
METADATA_WITHOUT_CREATION = 4
"""Before this version of Metadata, a request that names a topic may create it."""


class ClusterState:
    """A `ClusterState` is what a cluster had at one time."""

    def __init__(self, client: Client) -> None:
        self.client = client
        self.coverage = Coverage(client, report=self._skip_vanished)
        """It covers the topics that are compared although they are not declared."""
        self.metadata = self.coverage.listing
        self.declared = Declared()
        """The declarations that would give the cluster its present state. Each secret is replaced by the name of an
        environment variable."""
        self.topics: dict[str, Topic] = {}
        """The metadata of each topic of `declared`."""
        self.factors: dict[str, list[int]] = {}
        """The distinct replication factors of each topic's partitions."""
        self.entries: dict[ConfigResource, dict[str, ConfigEntry]] = {}
        """All settings of each resource that was read, also the inherited ones."""
        self.configured_groups: list[str] = []
        """The groups that have settings, also those outside the scope."""
        self.credentials: dict[str, dict[str, int]] = {}
        """The iteration count of each user's SCRAM mechanisms."""
        self.errors: dict[str, ClientError] = {}
        """Why something could not be read. The key is a resource, as the output names it, or a kind such as `ACLS`."""
        self.skipped: list[str] = []
        """Descriptions of what was not requested, such as the settings of a stopped broker."""

    def _skip_vanished(self, vanished: Vanished) -> None:
        self.skipped.append(f"{vanished.subject}, which {vanished.fate}")

    @property
    def gaps(self) -> dict[str, ClientError]:
        """The `errors`, without those which only show that the cluster has no such feature."""
        return {
            subject: error
            for subject, error in self.errors.items()
            if not isinstance(error, Unsupported) and error.code != ErrorCode.SECURITY_DISABLED
        }

    def require(self, subject: object) -> None:
        """Raise the error with which reading a resource, or a kind of resource, has failed."""
        if error := self.errors.get(str(subject)):
            raise error

    @shared_property
    def brokers(self) -> dict[str, dict[str, ConfigEntry]]:
        """All settings of each live broker that shows them to this client. They are read at the first use."""
        names = [str(node) for node in sorted(self.metadata.nodes)]
        try:
            results = read_configs(self.client, BROKER, names)
        except ClientError:
            return {}
        described = results.ignoring_errors(because="they only refine the plan, which the cluster validates")
        return {name: {entry.name: entry for entry in entries} for name, entries in described.items()}

    def broker_values(self, name: str) -> list[str]:
        """Return the value of a setting on each of the `brokers` that reveals one."""
        return [value for entries in self.brokers.values() if name in entries and (value := entries[name].value)]

    @shared_property
    def is_reassigning(self) -> bool:
        """Whether a reassignment is running, or may be."""
        try:
            return bool(reassignments(self.client))
        except ClientError:
            return True


def read_cluster(
    client: Client, wanted: Declared, read_registry: Callable[[], list[DeclaredSchema]] | None = None
) -> ClusterState:
    """Read the resources that `wanted` declares, and all others within its scope. For the whole cluster, pass an empty
    `Declared`. `read_registry` reads the schema registry, if one is named. Raises `ClientError` only if no broker can
    be used.

    The result leaves out what belongs to the cluster's own operation: system topics that are not declared, and the
    throttles of a running reassignment.
    """
    state = ClusterState(client)
    parts = (_read_topics, _read_other_settings, _read_users, _read_quotas, _read_acls)
    with state.coverage:
        together(parts, lambda read_part: read_part(state, wanted)).checked()
    if read_registry is not None:
        with _recording(state, SCHEMAS):
            state.declared.schemas = read_registry()
    elif REGISTRY_TOPIC in state.metadata.topics and wanted.compares_any("topics"):
        state.skipped.append("schemas, which need --registry")
    if wanted.scope is not None:
        _skip_denied_listings(state, wanted)
    return state


def _skip_denied_listings(state: ClusterState, wanted: Declared) -> None:
    """Listing users, quotas, ACLs and the settings of groups needs a right on the whole cluster, which a team with a
    scope may lack. If its file declares none of a kind, that kind is reported as not compared, which is no error."""
    is_needed = {
        USERS: wanted.users,
        QUOTAS: wanted.quotas,
        ACLS: wanted.acls,
        GROUPS: False,  # The settings of a declared group are read by its name.
    }
    for subject, error in list(state.errors.items()):
        if not is_needed.get(subject, True) and is_denied(error):
            del state.errors[subject]
            state.skipped.append(f"{subject}, which this user may not list")


def is_system_topic(topic: Topic) -> bool:
    """Whether brokers, the schema registry or this command keep their own state in the topic."""
    return topic.internal or topic.name == REGISTRY_TOPIC or topic.name.startswith(("__", "_confluent"))


@contextmanager
def _recording(state: ClusterState, subject: str) -> Iterator[None]:
    try:
        yield
    except ClientError as error:
        if isinstance(error, Unreachable):
            state.client.cluster(())  # If no broker is left, this ends the run, or each request would time out.
        await_earlier_tasks()  # The errors keep the order of the parts.
        state.errors[subject] = error


def _read_topics(state: ClusterState, wanted: Declared) -> None:
    listed = [
        name
        for name, topic in sorted(state.metadata.topics.items())
        if not is_system_topic(topic) and wanted.is_compared("topics", name)
    ]
    # Metadata silently omits the topics that this client may not describe. So request one random name under each prefix
    # of the scope (a probe). If that is denied, topics with the prefix may be hidden.
    prefixes = ("",) if wanted.scope is None else wanted.scope.of("topics")
    probes = [f"{prefix[:200]}{uuid4().hex}" for prefix in prefixes[:PROBES_MAX]]
    if probes and state.client.any().version(MetadataRequest) < METADATA_WITHOUT_CREATION:
        probes = []
    if len(probes) < len(prefixes):
        state.skipped.append(f"any {HIDDEN_TOPICS}")
    state.coverage.limit_to(name for name in listed if name not in wanted.topics)
    found = state.client.find_topics([*wanted.topics, *listed, *probes])
    for name, error in found.errors.items():
        if name in probes and is_denied(error):
            state.errors[HIDDEN_TOPICS] = error
        elif name not in probes and error.code != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            state.errors[str(ConfigResource(TOPIC, name))] = error

    state.factors = replication_factors(state.client, found.succeeded)
    own_settings = _read_settings(state, TOPIC, list(found.succeeded))
    vanished = vanished_among(state.client, listed)
    state.topics = {name: topic for name, topic in found.succeeded.items() if name not in vanished}
    for name, topic in state.topics.items():
        configs = {key: value for key, value in own_settings.get(name, {}).items() if isinstance(value, str)}
        state.declared.topics[name] = DeclaredTopic(ORIGIN, len(topic.partitions), state.factors[name][-1], configs)


def _read_other_settings(state: ClusterState, wanted: Declared) -> None:
    """Read the settings of brokers, of groups and of subscriptions to client metrics."""
    kinds = (BROKER, GROUP, CLIENT_METRICS)
    names = {kind: [name for other, name in wanted.settings if other == kind] for kind in kinds}
    if wanted.scope is None:
        names[BROKER] += [ALL_BROKERS, *map(str, sorted(state.metadata.nodes))]
        state.skipped += [f"the settings of broker {node}, which is not running" for node in _absent_brokers(state)]
        with _recording(state, SUBSCRIPTIONS):
            names[CLIENT_METRICS] += config_resources(state.client, CLIENT_METRICS)
    if wanted.compares_any("groups"):
        with _recording(state, GROUPS):
            state.configured_groups = list(config_resources(state.client, GROUP))
            names[GROUP] += [name for name in state.configured_groups if wanted.is_compared("groups", name)]
        if isinstance(state.errors.get(GROUPS), Unsupported):  # Kafka 4.0 has such settings, but cannot list them.
            state.skipped.append("the settings of undeclared groups, which these brokers cannot list")
    for kind in kinds:
        for name, configs in _read_settings(state, kind, names[kind]).items():
            if configs:
                state.declared.settings[ConfigResource(kind, name)] = DeclaredSettings(ORIGIN, configs)


def _absent_brokers(state: ClusterState) -> list[int]:
    """Return the brokers that have replicas, but are not running."""
    partitions = [partition for topic in state.metadata.topics.values() for partition in topic.partitions]
    return sorted({node for partition in partitions for node in partition.replicas} - state.metadata.nodes.keys())


def _read_settings(state: ClusterState, kind: int, names: list[str]) -> dict[str, dict[str, str | Secret]]:
    """Add these resources to `state.entries`, and return the settings that each has of its own."""
    described = read_configs(state.client, kind, names)
    if described.errors:
        await_earlier_tasks()
    state.errors |= {str(ConfigResource(kind, name)): error for name, error in described.errors.items()}
    own_settings = {}
    for name, entries in described.succeeded.items():
        resource = ConfigResource(kind, name)
        state.entries[resource] = {entry.name: entry for entry in entries}
        own_settings[name] = {
            entry.name: _variable_for(f"{resource} {entry.name}") if entry.sensitive else entry.value or ""
            for entry in entries
            if entry.own and not (entry.name in THROTTLES and state.is_reassigning)
        }
    return own_settings


def _read_quotas(state: ClusterState, wanted: Declared) -> None:
    if wanted.quotas or wanted.compares_any("users", "clients"):
        with _recording(state, QUOTAS):
            quotas = sorted(list_quotas(state.client).items(), key=repr)
            state.declared.quotas = {entity: DeclaredQuota(ORIGIN, values) for entity, values in quotas if values}


def _read_acls(state: ClusterState, wanted: Declared) -> None:
    if wanted.acls or wanted.compares_any(*SCOPE_KINDS):
        with _recording(state, ACLS):
            state.declared.acls = dict.fromkeys(list_acls(state.client), ORIGIN)


def _read_users(state: ClusterState, wanted: Declared) -> None:
    if wanted.users or wanted.compares_any("users"):
        with _recording(state, USERS):
            state.credentials = users(state.client)
    variables = set()
    for name, credentials in sorted(state.credentials.items()):
        password = _variable_for(f"password {name}")
        while password.variable in variables:  # Such as for the users a-b and a.b.
            password = password._replace(variable=f"{password.variable}_")
        variables.add(password.variable)
        counts = set(credentials.values())
        iterations = max(counts) if len(counts) == 1 and ITERATIONS_MIN not in counts else None
        state.declared.users[name] = DeclaredUser(ORIGIN, password, sorted(credentials), iterations)


def _variable_for(subject: str) -> Secret:
    """No cluster reveals a secret, so it becomes a reference to a variable such as PASSWORD_SHOP."""
    return Secret(variable=re.sub(r"[^A-Z0-9]", "_", subject.upper()), is_optional=True)
