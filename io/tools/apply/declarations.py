"""These types describe a cluster as a file declares it. `reading.py` describes a running cluster with the same types.

The `origin` of a declaration names its file and line, for error messages.

Invariant: a secret is read only when it is needed, and no message contains one.
"""

import os
from collections.abc import Mapping, Sequence
from typing import NamedTuple

import attrs

from odradek.core.security.acl import Acl
from odradek.core.security.quota import Entity
from odradek.io.base.errors import Failed
from odradek.io.base.paths import exists
from odradek.io.base.secret_files import read_secret
from odradek.io.client.admin.configs import BROKER, CLIENT_METRICS, GROUP, TOPIC
from odradek.io.tools.apply.exclusions import Exclusion
from odradek.io.tools.formats.jsonlines import Wanted

DEFAULT = -1
"""As a number of partitions or replicas: the broker's default for a new topic, and any number for an existing one."""

SCOPE_KINDS = ("topics", "groups", "transactional_ids", "users", "clients")


class Secret(NamedTuple):
    """A reference to a value that is kept in a file or in an environment variable."""

    path: str = ""
    variable: str = ""
    is_optional: bool = False
    """If true and the source is missing, a value that the cluster has already stays as it is."""

    @property
    def is_available(self) -> bool:
        return exists(self.path) if self.path else bool(os.environ.get(self.variable))

    def read(self) -> str:
        """Return the value, without a line end after it. Raises `Failed`."""
        if self.path:
            return read_secret(self.path)
        if value := os.environ.get(self.variable, "").rstrip("\r\n"):
            return value
        raise Failed(f"the variable {self.variable} is not set, or is empty")


class DeclaredTopic(NamedTuple):
    origin: str
    partitions: int
    replicas: int
    configs: dict[str, str]


class ConfigResource(NamedTuple):
    """A topic, a group, a broker or a subscription to client metrics, as DescribeConfigs names it."""

    kind: int
    name: str

    def __str__(self) -> str:
        noun = {TOPIC: "topic", GROUP: "group", BROKER: "broker", CLIENT_METRICS: "client metrics"}[self.kind]
        return f"{noun} {self.name or 'defaults'}"


class DeclaredSettings(NamedTuple):
    origin: str
    configs: Mapping[str, str | Secret]


class DeclaredUser(NamedTuple):
    origin: str
    password: Secret | None
    """None if the file leaves the user's login as it is."""
    mechanisms: list[str]
    iterations: int | None = None
    """SCRAM's iteration count. With None, an existing credential keeps its own."""


class DeclaredTeam(NamedTuple):
    origin: str
    users: list[str]
    """The user with the team's name, and then its members."""


class DeclaredQuota(NamedTuple):
    origin: str
    values: dict[str, float]


class DeclaredSchema(NamedTuple):
    """A version of a subject, a level of compatibility, or both."""

    origin: str
    subject: str | None
    """None if this declares the level of the whole registry."""
    path: str = ""
    text: str = ""
    """The schema itself, if it has no file."""
    type: str | None = None
    """AVRO, JSON or PROTOBUF; None if the file's name and content decide."""
    compatibility: str | None = None
    references: Sequence[str] = ()
    """Each has the form NAME=SUBJECT[:VERSION]."""
    version: int | None = None
    """The number by which later references name this version. The registry may give it another one."""

    @property
    def has_version(self) -> bool:
        return bool(self.path or self.text)


class Scope(NamedTuple):
    """The part of a cluster for which the declarations claim to be complete."""

    prefixes: Mapping[str, tuple[str, ...]]
    """The prefixes of names, for some of the `SCOPE_KINDS`. The empty prefix stands for all names."""
    excluded: tuple[Exclusion, ...] = ()
    """A name that one of these matches, in any reading, is outside the scope."""

    def of(self, kind: str) -> tuple[str, ...]:
        return self.prefixes.get(kind, ())

    def contains(self, kind: str, name: str) -> bool:
        return name.startswith(self.of(kind)) and not self.excludes(kind, name)

    def excludes(self, kind: str, name: str) -> bool:
        return any(exclusion.reading_for(name) for exclusion in self.excluded if exclusion.kind == kind)


@attrs.define
class Declared:
    """All that some files declare, or all that a cluster has."""

    topics: dict[str, DeclaredTopic] = attrs.Factory(dict)
    settings: dict[ConfigResource, DeclaredSettings] = attrs.Factory(dict)
    """The settings of groups, of brokers and of subscriptions to client metrics."""
    users: dict[str, DeclaredUser] = attrs.Factory(dict)
    teams: dict[str, DeclaredTeam] = attrs.Factory(dict)
    """The teams by their prefixes. Their users, quotas and ACLs are in the other tables."""
    quotas: dict[Entity, DeclaredQuota] = attrs.Factory(dict)
    acls: dict[Acl, str] = attrs.Factory(dict)
    """Each ACL with its origin."""
    schemas: list[DeclaredSchema] = attrs.Factory(list)
    records: list[tuple[str, Wanted]] = attrs.Factory(list)
    """Each record comes with its origin."""
    unencoded: list[tuple[int, str]] = attrs.Factory(list)
    """The index of a record, and its part ("key" or "value") that is still JSON although it has a schema."""
    scope: Scope | None = None
    """None if no file has a scope: then the whole cluster is compared."""
    cluster_ids: dict[str, str] = attrs.Factory(dict)
    """The id of each cluster to which a file says that it belongs, with its origin."""
    empty_files: list[str] = attrs.Factory(list)
    blank_paths: list[str] = attrs.Factory(list)
    """The files and folders that the user has named, and that have neither an entry nor an explicitly empty list."""
    file_scopes: dict[str, Scope] = attrs.Factory(dict)
    """The prefixes of each file that has a scope, by the file's name. `scope` is their union."""
    warnings: list[str] = attrs.Factory(list)
    """Sentences about declarations that are valid, but probably not what their author meant."""

    @property
    def has_resources(self) -> bool:
        """Whether anything is declared that brokers keep."""
        return bool(self.topics or self.settings or self.users or self.quotas or self.acls)

    def scope_of(self, origin: str) -> Scope:
        """The prefixes of the file that has a declaration. There are none if that file has no scope."""
        return self.file_scopes.get(origin.rpartition(", line ")[0], Scope({}))

    def is_compared(self, kind: str, name: str) -> bool:
        """Whether a resource of one of the `SCOPE_KINDS` is listed if it is not declared."""
        return self.scope is None or self.scope.contains(kind, name)

    def compares_any(self, *kinds: str) -> bool:
        """Whether `is_compared` is true for some name of one of these kinds."""
        return self.scope is None or any(map(self.scope.of, kinds))


def quota_name(entity: Entity) -> str:
    """Name the quotas of an entity for the output, as in "quota of user shop with client-id <default>"."""
    return "quota of " + " with ".join(f"{kind} {name or '<default>'}" for kind, name in reversed(entity))
