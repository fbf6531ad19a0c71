"""This module turns the entries of a file into declarations. It contacts no cluster.

A YAML document has a list of entries for each kind of resource. A file of JSON lines has one entry on each line, and
its fields show the kind. Apart from the fields for the name and the settings, an entry is the same in both formats.
`cluster.schema.json` describes the YAML format for editors.
"""

import json
import os
import re
import sys
from collections.abc import Callable
from typing import NamedTuple, Protocol

from odradek.core.controller.state.names import why_invalid
from odradek.core.errors import Refused
from odradek.core.security.acl import (
    CLUSTER_NAME,
    WILDCARD,
    Acl,
    Operation,
    PatternType,
    Permission,
    ResourceType,
    address,
)
from odradek.core.security.quota import CLIENT_ID, IP, USER, Entity
from odradek.core.security.sasl.scram import ITERATIONS_MAX, ITERATIONS_MIN, SCRAMS
from odradek.io.base.quantities import BadValue, setting_value, size_bytes
from odradek.io.client.admin.acls import operations_of, why_doubtful, why_without_effect
from odradek.io.client.admin.configs import ALL_BROKERS, BROKER, CLIENT_METRICS, GROUP
from odradek.io.tools.apply.declarations import (
    DEFAULT,
    SCOPE_KINDS,
    ConfigResource,
    Declared,
    DeclaredQuota,
    DeclaredSchema,
    DeclaredSettings,
    DeclaredTeam,
    DeclaredTopic,
    DeclaredUser,
    Scope,
    Secret,
    quota_name,
)
from odradek.io.tools.apply.exclusions import Exclusion
from odradek.io.tools.apply.fields import JSON_LITERAL, Fields, Unquoted, is_printable, json_text, quoted
from odradek.io.tools.apply.teams import is_member_name, overlap, team_acls, why_invalid_prefix
from odradek.io.tools.formats.jsonlines import BadLine, Wanted, record_of

SECTIONS = (
    "cluster_id",
    "scope",
    "brokers",
    "topics",
    "groups",
    "client_metrics",
    "teams",
    "users",
    "acls",
    "quotas",
    "schemas",
    "records",
)
"""The fields of a YAML document."""
LINE_KINDS = (
    "create",
    "subject",
    "topic",
    "broker",
    "group",
    "client_metrics",
    "team",
    "user",
    "allow",
    "deny",
    "quota",
    "scope",
    "cluster_id",
)
"""The fields that show what a JSON line declares."""
ACL_RESOURCES = {
    "topic": ResourceType.TOPIC,
    "group": ResourceType.GROUP,
    "transactional_id": ResourceType.TRANSACTIONAL_ID,
    "delegation_token": ResourceType.DELEGATION_TOKEN,
    "user_principal": ResourceType.USER,
    "cluster": ResourceType.CLUSTER,
}
RIGHTS = {
    "produce": (ResourceType.TOPIC, Operation.WRITE),
    "consume": (ResourceType.TOPIC, Operation.READ),
    "groups": (ResourceType.GROUP, Operation.READ),
}
"""The lists of a user that are short for ACLs. In them, a name that ends in `*` is a prefix."""
USER_FIELDS = ("password", "mechanisms", "iterations", *RIGHTS)
QUOTA_ENTITIES = {"client": CLIENT_ID, "ip": IP, "user": USER}
STRIMZI_ADVICE = (
    "this is a resource of Strimzi: translate each KafkaTopic to an entry of topics, and each KafkaUser to entries of "
    "users, acls and quotas. odradek apply --export prints these from the cluster that Strimzi runs"
)


class _HasOrigin(Protocol):
    @property
    def origin(self) -> str: ...


class RecordEntry(NamedTuple):
    """A record whose topic and schemas may be declared further down, or in another file."""

    origin: str
    fields: Fields


class EntryParser:
    """An `EntryParser` adds the entries of one file to `declared`. Its methods raise `BadLine` with the number of the
    line. `directory` is that of the file, to which its paths are relative."""

    def __init__(self, declared: Declared, file_name: str, directory: str) -> None:
        self._declared = declared
        self._file_name = file_name
        self._directory = directory
        self.records: list[RecordEntry] = []
        self.entry_count = 0
        self.has_list = False
        """Whether a section has a list, which may be empty."""

    def add_document(self, document: Fields) -> None:
        """Add the sections of a YAML document. A field that begins with `x-` is ignored: it can hold anchors."""
        if "strimzi.io/" in str(document.get("apiVersion")):
            raise document.error("apiVersion", STRIMZI_ADVICE)
        document.check_names("the file", *SECTIONS, *(name for name in document if name.startswith("x-")))
        parsers: dict[str, Callable[[Fields], None]] = {
            "brokers": lambda entry: self._broker(entry, "id", "config"),
            "topics": lambda entry: self._topic(entry, "name", "config"),
            "groups": lambda entry: self._group(entry, "name", "config"),
            "client_metrics": lambda entry: self._subscription(entry, "name", "config"),
            "teams": lambda entry: self._team(entry, "name"),
            "users": lambda entry: self._user(entry, "name"),
            "acls": self._acls,
            "quotas": self._quota,
            "schemas": self._schema,
            "records": self._record,
        }
        if "cluster_id" in document:
            self._cluster_id(document)
        if "scope" in document:
            self._scope(document)
            # With a section that has lost its entries, a scope looks like what is left of a failed template.
            self.entry_count += all(document[name] is not None for name in document)
        for section, parse in parsers.items():
            entries = [] if document.get(section) is None else document[section]
            if not isinstance(entries, list) or not all(isinstance(entry, Fields) for entry in entries):
                raise document.error(section, f'"{section}" needs a list of entries, each of the form "- FIELD: VALUE"')
            self.entry_count += len(entries)
            self.has_list |= document.get(section) is not None
            for entry in entries:
                parse(entry)

    def add_line(self, entry: Fields) -> None:
        """Add the object of one JSON line."""
        if entry.keys() == {"cluster_id"}:
            self._cluster_id(entry)
            return
        self.entry_count += 1
        if "create" in entry:
            self._topic(entry, "create", "configs")
        elif "subject" in entry:
            self._schema(entry)
        elif entry.keys() & {"allow", "deny"} and "value" not in entry:
            self._acls(entry)
        elif "topic" in entry and entry.keys() & {"partitions", "replicas", "configs"}:
            raise entry.error("topic", 'a line with "topic" is a record: to declare a topic, write "create" instead')
        elif "topic" in entry:
            self._record(entry)
        elif "team" in entry:
            self._team(entry, "team")
        elif "quota" in entry:
            self._quota(entry)
        elif "user" in entry:
            self._secret(entry, "password")
            self._user(entry, "user")
        elif "group" in entry:
            self._group(entry, "group", "configs")
        elif "client_metrics" in entry:
            self._subscription(entry, "client_metrics", "configs")
        elif "broker" in entry:
            self._broker(entry, "broker", "configs")
        elif entry.keys() == {"scope"}:
            self._scope(entry)
        else:
            kinds = ", ".join(map(json.dumps, LINE_KINDS))
            raise BadLine(f"expected an object with one of the fields {kinds}", entry.line)

    def _origin(self, entry: Fields) -> str:
        return f"{self._file_name}, line {entry.line}"

    def _cluster_id(self, holder: Fields) -> None:
        origin = f"{self._file_name}, line {holder.lines['cluster_id']}"
        self._declared.cluster_ids.setdefault(holder.text("cluster_id"), origin)

    def _scope(self, holder: Fields) -> None:
        """Add prefixes to the scope: that of several files is the union of theirs, without what
        any of them excludes."""
        scope = holder.mapping("scope")
        scope.check_names("a scope", *SCOPE_KINDS, "exclude")
        earlier = self._declared.scope or Scope({})
        exclusions = scope.mapping("exclude") if "exclude" in scope else Fields(scope.line)
        exclusions.check_names('"exclude"', *SCOPE_KINDS)
        excluded = [Exclusion(kind, pattern) for kind in exclusions for pattern in exclusions.texts(kind)]
        prefixes = dict(earlier.prefixes)
        of_this_file = dict(self._declared.file_scopes.get(self._file_name, Scope({})).prefixes)
        for kind in [kind for kind in scope if kind != "exclude"]:
            added = [prefix.removesuffix(WILDCARD) for prefix in scope.texts(kind)]
            if any(WILDCARD in prefix for prefix in added):
                raise scope.error(kind, 'a scope has prefixes, not patterns: write the beginning of the names, or "*"')
            if kind == "users" and any(prefix.startswith("User:") for prefix in added):
                raise scope.error(kind, '"users" has the beginnings of names without User:')
            of_this_file[kind] = (*of_this_file.get(kind, ()), *added)
            prefixes[kind] = (*prefixes.get(kind, ()), *added)
        self._declared.file_scopes[self._file_name] = Scope(of_this_file)
        self._declared.scope = Scope(prefixes, (*earlier.excluded, *excluded))

    def _topic(self, entry: Fields, name_field: str, config_field: str) -> None:
        entry.check_names("a topic", name_field, "partitions", "replicas", config_field)
        name = entry.text(name_field)
        if why_invalid(name):
            advice = 'use up to 249 letters, digits, ".", "_" and "-"'
            raise entry.error(name_field, f"{quoted(name)} is not the name of a topic: {advice}")
        partitions = entry.integer("partitions", 1, 2**31 - 1) if "partitions" in entry else DEFAULT
        replicas = entry.integer("replicas", 1, 2**15 - 1) if "replicas" in entry else DEFAULT
        config = Fields(entry.line) if entry.get(config_field) is None else entry.mapping(config_field)
        settings = {setting: _setting_text(config, setting) for setting in config}
        topic = DeclaredTopic(self._origin(entry), partitions, replicas, settings)
        _add_once(self._declared.topics, name, topic, f"topic {name}", entry)

    def _group(self, entry: Fields, name_field: str, config_field: str) -> None:
        entry.check_names("a group", name_field, config_field)
        self._settings(entry, ConfigResource(GROUP, entry.text(name_field)), config_field)

    def _subscription(self, entry: Fields, name_field: str, config_field: str) -> None:
        entry.check_names("a subscription to client metrics", name_field, config_field)
        self._settings(entry, ConfigResource(CLIENT_METRICS, entry.text(name_field)), config_field)

    def _broker(self, entry: Fields, id_field: str, config_field: str) -> None:
        entry.check_names("a broker", id_field, config_field)
        try:
            name = ALL_BROKERS if entry.get(id_field) == "defaults" else str(entry.integer(id_field, 0, 2**31 - 1))
        except BadLine:
            raise entry.error(id_field, f'"{id_field}" is the id of a broker, or "defaults" for all') from None
        self._settings(entry, ConfigResource(BROKER, name), config_field)

    def _settings(self, entry: Fields, resource: ConfigResource, config_field: str) -> None:
        is_empty = config_field in entry and entry[config_field] is None
        config = Fields(entry.line) if is_empty else entry.mapping(config_field)
        configs = {
            name: self._secret(config, name) if isinstance(value, Fields) else _setting_text(config, name)
            for name, value in config.items()
        }
        settings = DeclaredSettings(self._origin(entry), configs)
        _add_once(self._declared.settings, resource, settings, str(resource), entry)

    def _team(self, entry: Fields, name_field: str) -> None:
        """Add a user with the team's name, its quota, and the ACLs with which it and the members own the prefix."""
        entry.check_names("a team", name_field, "prefix", "members", "quota", *USER_FIELDS)
        name = entry.text(name_field)
        users = list(dict.fromkeys([name, *entry.optional_texts("members")]))
        if not all(map(is_member_name, users)):
            raise BadLine('a team and its members are names of users, without "User:" and without "*"', entry.line)
        prefix = entry.text("prefix") if "prefix" in entry else f"{name}."
        if why := why_invalid_prefix(prefix):
            raise BadLine(f'team {name} needs another "prefix" than {quoted(prefix)}: {why}', entry.line)
        for taken, other in self._declared.teams.items():
            if overlap(prefix, taken):
                raise BadLine(
                    f"the prefix {quoted(prefix)} overlaps {quoted(taken)} of team {other.users[0]} in {other.origin}: "
                    'choose another, or list the user in that team\'s "members"',
                    entry.line,
                )
        self._declared.teams[prefix] = DeclaredTeam(self._origin(entry), users)
        self._add_user(entry, name_field, users)
        if "quota" in entry:
            self._add_quota(entry, ((USER, name),))
        for user in users:
            for acl in team_acls(prefix, user):
                self._add_acl(acl, entry, name_field)

    def _user(self, entry: Fields, name_field: str) -> None:
        entry.check_names("a user", name_field, *USER_FIELDS)
        self._add_user(entry, name_field, [entry.text(name_field)])

    def _add_user(self, entry: Fields, name_field: str, grantees: list[str]) -> None:
        """Add the login of an entry, and give the `grantees` what its `RIGHTS` list."""
        name = entry.text(name_field)
        if name.startswith("User:") and name_field == "name":
            raise entry.error(name_field, '"name" is the name of the user without User:')
        mechanisms = entry.texts("mechanisms") if "mechanisms" in entry else list(SCRAMS)
        if not set(mechanisms) <= SCRAMS.keys():
            raise entry.error("mechanisms", f'"mechanisms" may have only {" and ".join(SCRAMS)}')
        iterations = entry.integer("iterations", ITERATIONS_MIN, ITERATIONS_MAX) if "iterations" in entry else None
        password = self._secret(entry, "password") if entry.keys() & {"password", "mechanisms", "iterations"} else None
        user = DeclaredUser(self._origin(entry), password, mechanisms, iterations)
        # Several entries may give rights to one user, as long as they do not declare different logins.
        earlier = self._declared.users.get(name)
        if earlier is None or earlier.password is None:
            self._declared.users[name] = user
        elif password is not None and user._replace(origin=earlier.origin) != earlier:
            raise BadLine(f"user {name} is already declared in {earlier.origin}, with another login", entry.line)

        for field, (kind, operation) in RIGHTS.items():
            for pattern in entry.optional_texts(field):
                is_prefix = pattern != WILDCARD and pattern.endswith(WILDCARD)
                resource = pattern.removesuffix(WILDCARD) if is_prefix else pattern
                pattern_type = PatternType.PREFIXED if is_prefix else PatternType.LITERAL
                for grantee in grantees:
                    acl = Acl(kind, resource, pattern_type, f"User:{grantee}", WILDCARD, operation, Permission.ALLOW)
                    self._add_acl(acl, entry, field)

    def _secret(self, holder: Fields, name: str) -> Secret:
        source = holder.get(name)
        if not isinstance(source, Fields) or source.keys() - {"optional"} not in ({"file"}, {"env"}):
            raise holder.error(name, f'"{name}" must name its source: {{"file": "PATH"}} or {{"env": "VARIABLE"}}')
        if "file" in source:
            return Secret(
                path=os.path.join(self._directory, source.text("file")), is_optional=source.boolean("optional")
            )
        return Secret(variable=source.text("env"), is_optional=source.boolean("optional"))

    def _quota(self, entry: Fields) -> None:
        entry.check_names("a quota", "quota", *QUOTA_ENTITIES)
        names = {
            kind: None if entry[field] is None else entry.text(field)
            for field, kind in QUOTA_ENTITIES.items()
            if field in entry
        }
        if not names:
            raise BadLine('a quota needs "user", "client" or "ip": a name, or null for the default', entry.line)
        if (names.get(USER) or "").startswith("User:"):
            raise entry.error("user", '"user" is the name without User:')
        if host := names.get(IP):
            names[IP] = address(host) or host
        if any(name == "<default>" or WILDCARD in name for name in filter(None, names.values())):
            advice = "The name of a quota is no pattern: write null for the default of all"
            self._declared.warnings.append(f"{self._origin(entry)}: {advice}.")
        self._add_quota(entry, tuple(names.items()))

    def _add_quota(self, entry: Fields, entity: Entity) -> None:
        values = entry.mapping("quota")
        quota = DeclaredQuota(self._origin(entry), {name: _quota_value(values, name) for name in values})
        _add_once(self._declared.quotas, entity, quota, quota_name(entity), entry)

    def _acls(self, entry: Fields) -> None:
        """Add one ACL for each operation of the entry."""
        permission = "deny" if "deny" in entry else "allow"
        entry.check_names("an ACL", permission, "operations", *ACL_RESOURCES, "prefixed", "host")
        resources = [field for field in ACL_RESOURCES if field in entry]
        if len(resources) != 1 or (resources == ["cluster"] and not entry.boolean("cluster")):
            raise BadLine('an ACL has one resource, such as "topic": "NAME" or "cluster": true', entry.line)
        kind = ACL_RESOURCES[resources[0]]
        name = CLUSTER_NAME if kind is ResourceType.CLUSTER else entry.text(resources[0])
        pattern = PatternType.PREFIXED if entry.boolean("prefixed") else PatternType.LITERAL
        principal = entry.text(permission)
        host = entry.text("host") if "host" in entry else WILDCARD
        for text in entry.texts("operations"):
            acl = Acl(
                kind, name, pattern, principal, host, _operation(entry, text, kind), Permission[permission.upper()]
            )
            self._add_acl(acl, entry, resources[0])

    def _add_acl(self, acl: Acl, entry: Fields, resource_field: str) -> None:
        try:
            acl.check()
        except Refused as refused:
            raise BadLine(str(refused.message), entry.line) from None
        if why := why_without_effect(acl, '"prefixed": true'):
            raise entry.error(resource_field, why)
        origin = self._origin(entry)
        if why := why_doubtful(acl, '"prefixed": true'):
            self._declared.warnings.append(f"{origin}: {why}.")
        opposite = acl._replace(permission=Permission.DENY if acl.permission == Permission.ALLOW else Permission.ALLOW)
        if other := self._declared.acls.get(opposite):
            self._declared.warnings.append(f"{origin}: {other} has the opposite ACL, and a denial takes precedence.")
        self._declared.acls.setdefault(acl, origin)

    def _schema(self, entry: Fields) -> None:
        entry.check_names("a schema", "subject", "file", "schema", "type", "compatibility", "references", "version")
        is_only_level = entry.keys() == {"subject", "compatibility"}
        if not is_only_level and ("file" in entry) == ("schema" in entry):
            raise BadLine('a schema needs either "file" with its path, or "schema" with its text', entry.line)
        text = entry.get("schema", "")
        if not isinstance(text, str) or ("schema" in entry and not text.strip()):
            raise entry.error("schema", '"schema" needs the text of a schema: put it in quotes, or after a |')
        schema = DeclaredSchema(
            self._origin(entry),
            None if is_only_level and entry["subject"] is None else entry.text("subject"),
            os.path.join(self._directory, entry.text("file")) if "file" in entry else "",
            str(text),
            _choice(entry, "type", "AVRO|JSON|PROTOBUF"),
            _choice(entry, "compatibility", "NONE|(BACKWARD|FORWARD|FULL)(_TRANSITIVE)?"),
            entry.optional_texts("references"),
            entry.integer("version", 1, 10**9 - 1) if "version" in entry else None,
        )
        self._declared.schemas.append(schema)

    def _record(self, entry: Fields) -> None:
        self.records.append(RecordEntry(self._origin(entry), entry))


def parse_record(declared: Declared, entry: Fields) -> Wanted:
    """Parse the record that is appended to `declared.records` next. Raises `BadLine`."""
    fields = {name: str(value) if isinstance(value, Unquoted) else value for name, value in entry.items()}
    for name in ("partition", "timestamp"):
        if isinstance(value := entry.get(name), Unquoted):
            fields[name] = -1 if value == "-1" else entry.integer(name, 0, 2**63 - 1)
    for part in ("key", "value"):
        subject = f"{fields.get('topic')}-{part}"
        has_schema = any(schema.subject == subject and schema.has_version for schema in declared.schemas)
        needs_encoding = has_schema and fields.get(part) is not None and f"{part}_original" not in fields
        if needs_encoding:
            declared.unencoded.append((len(declared.records), part))
        if needs_encoding or isinstance(fields.get(part), dict | list):
            fields[part] = json_text(entry[part])
    record = record_of(fields)
    if record.topic not in declared.topics:
        advice = 'add it to "topics", or in JSON lines add a line with "create"'
        raise BadLine(f"the topic {quoted(record.topic or '')} of this record is not declared: {advice}")
    return record


def _add_once[K, V: _HasOrigin](table: dict[K, V], key: K, declaration: V, resource: str, entry: Fields) -> None:
    if key in table:
        raise BadLine(f"{resource} is already declared in {table[key].origin}", entry.line)
    table[key] = declaration


def _setting_text(config: Fields, name: str) -> str:
    """Return the value of a setting as the text that a broker expects."""
    value = config[name]
    if value is None:
        raise config.error(name, f"the setting {name} is null: to reset it, leave it out and use --prune")
    if not isinstance(value, str | int | float):
        advice = 'write a list as "a,b", and a name with its dots'
        raise config.error(name, f"the setting {name} is not a string, a number or a boolean: {advice}")
    try:
        text = str(setting_value(name, value)) if isinstance(value, str) else json.dumps(value)
    except BadValue as error:
        raise config.error(name, str(error)) from None
    if text and not is_printable(text):
        raise config.error(name, f"the setting {name} is too long or not printable")
    return text


def _quota_value(values: Fields, name: str) -> float:
    value = values[name]
    if isinstance(value, str) and JSON_LITERAL.fullmatch(value) and value not in ("true", "false"):
        value = float(value)
    elif isinstance(value, str) and name.endswith("_byte_rate"):
        try:
            value = size_bytes(value.removesuffix("/s"))
        except BadValue as error:
            raise values.error(name, f"the quota {name} is not a number: {error}") from None
    if isinstance(value, bool) or not isinstance(value, int | float) or not 0 <= value <= sys.float_info.max:
        raise values.error(name, f"the quota {name} is not a number from 0 on, or a rate of bytes such as 10MB or 1MiB")
    return float(value)


def _operation(entry: Fields, text: str, kind: ResourceType) -> Operation:
    valid = {operation.name.replace("_", ""): operation for operation in operations_of(kind)}
    if (operation := valid.get(text.upper().replace("_", ""))) is None:
        names = ", ".join(operation.name for operation in valid.values())
        raise entry.error("operations", f"{kind.name} has no operation {quoted(text)}: use {names}")
    return operation


def _choice(entry: Fields, name: str, pattern: str) -> str | None:
    """Return an optional field in capitals, which must match the pattern."""
    if name not in entry:
        return None
    text = entry.text(name).upper()
    if not re.fullmatch(pattern, text):
        raise entry.error(name, f'"{name}" is {quoted(text)}: use {pattern}')
    return text
