"""This module writes declarations in the YAML format, for `odradek apply --export`.

Invariant: the result has no secret, and `odradek apply` accepts it. An entry that it would refuse is left out with a
warning.
"""

import re
from collections.abc import Iterator, Mapping
from itertools import groupby

from odradek.core.security.acl import WILDCARD, Acl, Operation, PatternType, Permission, ResourceType
from odradek.io.base.quantities import UNITS_BYTES, UNITS_MS, is_size_setting
from odradek.io.client.admin.acls import operations_of
from odradek.io.client.admin.configs import ALL_BROKERS, BROKER, GROUP, TOPIC
from odradek.io.tools.apply.declarations import Declared, DeclaredSchema, Secret
from odradek.io.tools.apply.deleting_settings import TRASH_LIMITS
from odradek.io.tools.apply.entries import ACL_RESOURCES, QUOTA_ENTITIES, SECTIONS, EntryParser
from odradek.io.tools.apply.fields import TYPOGRAPHIC_QUOTES, Fields, json_text
from odradek.io.tools.apply.reading import ClusterState
from odradek.io.tools.apply.teams import overlap, team_acls, teams_in, why_invalid_prefix
from odradek.io.tools.formats.jsonlines import BadLine

Entry = dict[str, object]
Document = dict[str, list[Entry]]
"""The entries of each section that has some."""

DEFAULT_RETENTION_MS = 7 * UNITS_MS["d"]
KEEPING_SETTINGS = ("offsets.retention.minutes", "delete.topic.enable", "topic.policy.", *TRASH_LIMITS)
"""The beginnings of the names of the broker settings that keep or protect data, and that no topic shows."""
TYPED_ELSEWHERE = re.compile(r"[yYnN]|[-+]?[0-9._]+([eE][-+]?[0-9]+)?|0o[0-7]+")
"""Text that PyYAML may write without quotes, and that Helm or an editor then takes for a boolean or a number."""


def document_of(declared: Declared) -> tuple[Document, list[str]]:
    """Return the declarations as a document, and a sentence about each entry that is left out."""
    document: Document = {section: [] for section in SECTIONS}
    warnings = []
    parser = EntryParser(Declared(), "the export", "")
    for section, entry in _entries(declared):
        try:
            parser.add_document(Fields(1, [(section, [_as_fields(entry)])]))
        except BadLine as error:
            warnings.append(f"{json_text(entry)[:300]} is left out: {error}.")
        else:
            document[section].append(entry)
    return {section: entries for section, entries in document.items() if entries}, warnings


def inherited_from_files(state: ClusterState) -> list[str]:
    """Return, as NAME=VALUE, what topics and groups inherit from the brokers' own files, and would therefore not get in
    another cluster. Apache Kafka reports a topic's retention that such a file gives in hours as a default."""
    of_topics = [entries for resource, entries in state.entries.items() if resource.kind == TOPIC]
    candidates = [entry for entries in of_topics for entry in entries.values()]
    for entries in state.brokers.values():
        candidates += [entry for entry in entries.values() if entry.name.startswith(KEEPING_SETTINGS)]
    return sorted(
        {
            f"{entry.name}={entry.value}"
            for entry in candidates
            if entry.source == "STATIC_BROKER_CONFIG"
            or (entry.default and entry.name == "retention.ms" and entry.value != str(DEFAULT_RETENTION_MS))
        }
    )


def yaml_text(document: Document) -> str:
    """Return a document as YAML, with an empty line between its sections."""
    import yaml  # noqa: PLC0415 - start-up time

    class Dumper(yaml.SafeDumper):
        """Indents lists, and writes a list of words and the source of a secret on one line."""

        def increase_indent(self, flow: bool = False, indentless: bool = False) -> None:
            super().increase_indent(flow, indentless=False)

        def represent_data(self, data: object) -> yaml.Node:
            node = super().represent_data(data)
            if isinstance(data, str) and isinstance(node, yaml.ScalarNode):
                if data.startswith(TYPOGRAPHIC_QUOTES) or TYPED_ELSEWHERE.fullmatch(data):
                    node.style = '"'
                elif "\n" in data:  # In a block, the reader would refuse a line that begins with an unusual blank.
                    node.style = "|" if data.isascii() else '"'
            if isinstance(node, yaml.CollectionNode):
                is_words = isinstance(data, list) and all(isinstance(item, str) for item in data)
                node.flow_style = is_words or (isinstance(data, dict) and "env" in data)
            return node

    return "\n".join(
        yaml.dump({section: entries}, Dumper=Dumper, sort_keys=False, allow_unicode=True, width=2**30)
        for section, entries in document.items()
    )


def _as_fields(value: object) -> object:
    if isinstance(value, dict):
        return Fields(1, [(name, _as_fields(member)) for name, member in value.items()])
    return value


def _entries(declared: Declared) -> Iterator[tuple[str, Entry]]:
    """Yield each entry with its section."""
    for name, topic in declared.topics.items():
        config = {"config": _config(topic.configs)} if topic.configs else {}
        counts = {"partitions": topic.partitions, "replicas": topic.replicas}
        yield "topics", {"name": name, **{key: count for key, count in counts.items() if count > 0}, **config}
    for (kind, name), settings in declared.settings.items():
        if kind == BROKER:
            yield (
                "brokers",
                {"id": "defaults" if name == ALL_BROKERS else int(name), "config": _config(settings.configs)},
            )
        else:
            yield "groups" if kind == GROUP else "client_metrics", {"name": name, "config": _config(settings.configs)}
    for name, user in declared.users.items():
        assert user.password is not None, name
        iterations = {"iterations": user.iterations} if user.iterations else {}
        yield "users", {"name": name, "password": _source(user.password), "mechanisms": user.mechanisms, **iterations}
    for entity, quota in declared.quotas.items():
        names = {
            field: name for kind, name in reversed(entity) for field in QUOTA_ENTITIES if QUOTA_ENTITIES[field] == kind
        }
        values = {key: int(value) if value.is_integer() else value for key, value in sorted(quota.values.items())}
        yield "quotas", {**names, "quota": values}
    other_acls = set(declared.acls)
    for prefix, users in _separate_teams(declared).items():
        name, *members = sorted(users, key=lambda user: user != prefix[:-1])
        yield "teams", {"name": name, "prefix": prefix, **({"members": members} if members else {})}
        other_acls -= {acl for user in users for acl in team_acls(prefix, user)}
    for _, acls in groupby(sorted((acl for acl in declared.acls if acl in other_acls), key=_grouping), _grouping):
        yield "acls", _acl_entry(list(acls))
    for schema in declared.schemas:
        yield "schemas", _schema_entry(schema)


def _separate_teams(declared: Declared) -> dict[str, list[str]]:
    """The teams that the ACLs amount to, without those that a file could not declare. These stay plain ACLs."""
    teams = teams_in(declared.acls)
    return {
        prefix: users
        for prefix, users in teams.items()
        if not why_invalid_prefix(prefix) and sum(overlap(prefix, other) for other in teams) == 1
    }


def _schema_entry(schema: DeclaredSchema) -> Entry:
    fields = {
        "version": schema.version,
        "type": schema.type,
        "compatibility": schema.compatibility,
        "references": list(schema.references),
        "schema": schema.text,
    }
    return {"subject": schema.subject} | {name: value for name, value in fields.items() if value}


def _grouping(acl: Acl) -> tuple[str, Acl, bool]:
    """ACLs that differ only in their operation share an entry. One whose operation does not apply to its resource gets
    its own, so that only this one is left out."""
    return acl.principal, acl._replace(operation=0), acl.operation in operations_of(acl.resource_type)


def _acl_entry(acls: list[Acl]) -> Entry:
    first = acls[0]
    field = next(field for field, kind in ACL_RESOURCES.items() if kind == first.resource_type)
    entry: Entry = {
        Permission(first.permission).name.lower(): first.principal,
        "operations": [Operation(acl.operation).name.title().replace("_", "") for acl in acls],
        field: True if first.resource_type == ResourceType.CLUSTER else first.name,
    }
    if first.pattern_type == PatternType.PREFIXED:
        entry["prefixed"] = True
    if first.host != WILDCARD:
        entry["host"] = first.host
    return entry


def _source(secret: Secret) -> Entry:
    return {"env": secret.variable, "optional": secret.is_optional}


def _config(configs: Mapping[str, str | Secret]) -> Entry:
    return {
        name: _source(value) if isinstance(value, Secret) else _value(name, value) for name, value in configs.items()
    }


def _value(name: str, text: str) -> object:
    """Spell a value as a person would: a number or a boolean without quotes, and a round one with a unit."""
    if text in ("true", "false"):
        return text == "true"
    if not re.fullmatch(r"0|-?[1-9][0-9]{0,14}", text):  # Helm would round a longer number that has no quotes.
        return text
    return _with_unit(name, int(text)) or int(text)


def _with_unit(name: str, number: int) -> str | None:
    """Return the value of a setting with the largest unit of which it is a multiple, as in 7d or 10GB, if any."""
    units = {}
    if name.endswith(".ms"):
        units = {unit: UNITS_MS[unit] for unit in ("d", "h", "m", "s")}
    elif is_size_setting(name):
        units = {unit: UNITS_BYTES[unit] for unit in ("TiB", "TB", "GiB", "GB", "MiB", "MB")}
    return next((f"{number // size}{unit}" for unit, size in units.items() if number > 0 and number % size == 0), None)
