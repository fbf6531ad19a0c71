"""This module parses the lines that declare settings, users, ACLs and quotas. Its functions raise `BadLine`.
The `origin` of a declaration names its file and line, for error messages.

Invariant: a secret is read only when it is needed, and no message contains one.
"""

import json
import os
import sys
from typing import Any, NamedTuple

from odradek.core.errors import Refused
from odradek.core.security.acl import (
    APPLICABLE,
    CLUSTER_NAME,
    WILDCARD,
    Acl,
    Operation,
    PatternType,
    Permission,
    ResourceType,
)
from odradek.core.security.quota import CLIENT_ID, IP, USER, Entity
from odradek.core.security.sasl.scram import SCRAMS
from odradek.io.base.errors import Failed
from odradek.io.base.secret_files import read_secret
from odradek.io.client.admin.configs import ALL_BROKERS, BROKER, GROUP
from odradek.io.tools.jsonlines import BadLine
from odradek.io.tools.moments import setting_value

TEXT_CHARS_MAX = 8191
"""A string of Kafka's protocol has at most 32,767 bytes, and a character takes up to four."""
ACL_RESOURCES = {
    "topic": ResourceType.TOPIC,
    "group": ResourceType.GROUP,
    "transactional_id": ResourceType.TRANSACTIONAL_ID,
    "delegation_token": ResourceType.DELEGATION_TOKEN,
    "user_principal": ResourceType.USER,
    "cluster": ResourceType.CLUSTER,
}
QUOTA_ENTITIES = {"user": USER, "client": CLIENT_ID, "ip": IP}

Fields = dict[str, Any]
"""The JSON object of one line."""


class Secret(NamedTuple):
    """A reference to a value that is kept in a file or in an environment variable."""

    path: str = ""
    variable: str = ""

    def read(self) -> str:
        """Return the value, without a line end after it. Raises `Failed`."""
        if self.path:
            return read_secret(self.path)
        if value := os.environ.get(self.variable, "").rstrip("\r\n"):
            return value
        raise Failed(f"the variable {self.variable} is not set, or is empty")


class DeclaredSettings(NamedTuple):
    """Settings of a topic, a group or a broker. `kind` is the resource type of DescribeConfigs."""

    origin: str
    resource: str
    """What the line is about, as the output names it, such as "group billing"."""
    kind: int
    name: str
    configs: dict[str, str | Secret]


class DeclaredUser(NamedTuple):
    origin: str
    resource: str
    name: str
    password: Secret
    mechanisms: list[str]


class DeclaredQuota(NamedTuple):
    origin: str
    resource: str
    entity: Entity
    values: dict[str, float]


DeclaredResource = DeclaredSettings | DeclaredUser | DeclaredQuota


def parse_resource(fields: Fields, origin: str, directory: str) -> DeclaredResource:
    """Parse a line that has "quota", "user", "group" or "broker". Paths are relative to `directory`."""
    if "quota" in fields:
        return _quota(fields, origin)
    if "user" in fields:
        return _user(fields, origin, directory)
    noun = "group" if "group" in fields else "broker"
    check_fields(fields, f"a {noun}", noun, "configs")
    configs = {
        name: _secret(value, name, directory) if isinstance(value, dict) else setting_text(name, value)
        for name, value in object_field(fields, "configs").items()
    }
    if noun == "group":
        group = text_field(fields, "group")
        return DeclaredSettings(origin, f"group {group}", GROUP, group, configs)
    broker = fields["broker"]
    if broker == "defaults":
        return DeclaredSettings(origin, "broker defaults", BROKER, ALL_BROKERS, configs)
    if type(broker) is not int or not 0 <= broker < 2**31:
        raise BadLine('"broker" is the id of a broker, or "defaults" for all')
    return DeclaredSettings(origin, f"broker {broker}", BROKER, str(broker), configs)


def _user(fields: Fields, origin: str, directory: str) -> DeclaredUser:
    check_fields(fields, "a user", "user", "password", "mechanisms")
    name = text_field(fields, "user")
    mechanisms = list_field(fields, "mechanisms") if "mechanisms" in fields else list(SCRAMS)
    if not set(mechanisms) <= SCRAMS.keys():
        raise BadLine(f'"mechanisms" may have only {" and ".join(SCRAMS)}')
    password = _secret(fields.get("password"), "password", directory)
    return DeclaredUser(origin, f"user {name}", name, password, mechanisms)


def _secret(source: object, name: str, directory: str) -> Secret:
    if isinstance(source, dict) and source.keys() == {"file"}:
        return Secret(path=os.path.join(directory, text_field(source, "file")))
    if isinstance(source, dict) and source.keys() == {"env"}:
        return Secret(variable=text_field(source, "env"))
    raise BadLine(f'"{name}" must name its source: {{"file": "PATH"}} or {{"env": "VARIABLE"}}')


def _quota(fields: Fields, origin: str) -> DeclaredQuota:
    check_fields(fields, "a quota", "quota", *QUOTA_ENTITIES)
    entity = tuple(
        (kind, None if fields[field] is None else text_field(fields, field))
        for field, kind in QUOTA_ENTITIES.items()
        if field in fields
    )
    if not entity:
        raise BadLine('a quota needs "user", "client" or "ip": a name, or null for the default')
    if (fields.get("user") or "").startswith("User:"):
        raise BadLine('"user" is the name without User:')
    values = object_field(fields, "quota")
    for name, value in values.items():
        if isinstance(value, bool) or not isinstance(value, int | float) or not 0 <= value <= sys.float_info.max:
            raise BadLine(f"the quota {name} is not a number from 0 on: write it without quotes and without a unit")
    owner = " with ".join(f"{kind} {name or '<default>'}" for kind, name in entity)
    return DeclaredQuota(origin, f"quota of {owner}", entity, {name: float(value) for name, value in values.items()})


def parse_acls(fields: Fields) -> list[Acl]:
    """Parse a line that has "allow" or "deny". It declares one ACL for each of its operations."""
    permission = "allow" if "allow" in fields else "deny"
    check_fields(fields, "an ACL", permission, "operations", *ACL_RESOURCES, "prefixed", "host")
    resources = [field for field in ACL_RESOURCES if field in fields]
    if len(resources) != 1 or fields.get("cluster", True) is not True:
        raise BadLine('an ACL has one resource, such as "topic": "NAME", "group": "NAME" or "cluster": true')
    if not isinstance(fields.get("prefixed", False), bool):
        raise BadLine('"prefixed" is true or false')
    kind = ACL_RESOURCES[resources[0]]
    name = CLUSTER_NAME if kind is ResourceType.CLUSTER else text_field(fields, resources[0])
    pattern = PatternType.PREFIXED if fields.get("prefixed") else PatternType.LITERAL
    principal = text_field(fields, permission)
    host = text_field(fields, "host") if "host" in fields else WILDCARD
    acls = [
        Acl(kind, name, pattern, principal, host, _operation(text, kind), Permission[permission.upper()])
        for text in list_field(fields, "operations")
    ]
    try:
        for acl in acls:
            acl.check()
    except Refused as refused:
        raise BadLine(str(refused.message)) from None
    return acls


def _operation(text: str, kind: ResourceType) -> Operation:
    """Parse the name of an operation. `APPLICABLE` has a bit for each operation of a resource type."""
    valid = [operation for operation in Operation if operation is Operation.ALL or APPLICABLE[kind] >> operation & 1]
    for operation in valid:
        if operation.name.replace("_", "") == text.upper().replace("_", ""):
            return operation
    names = ", ".join(operation.name for operation in valid)
    raise BadLine(f"{kind.name} has no operation {text[:80]!r}: use {names}")


def setting_text(name: str, value: object) -> str:
    """Return the JSON value of a setting as the text that a broker expects."""
    if not isinstance(value, str | int | float):
        raise BadLine(f"the setting {name} is not a string, a number or a boolean")
    text = setting_value(name, value) if isinstance(value, str) else json.dumps(value)
    if text and not _is_text(text):
        raise BadLine(f"the setting {name} is too long or not printable")
    return text


def check_fields(fields: Fields, what: str, *known: str) -> None:
    if unknown := sorted(fields.keys() - known):
        raise BadLine(f"{what} has no field {ascii(unknown[0])[:80]}: use {', '.join(map(json.dumps, known))}")


def text_field(fields: Fields, name: str) -> str:
    if not _is_text(fields.get(name)):
        raise BadLine(f'"{name}" needs a string of 1 to {TEXT_CHARS_MAX} printable characters')
    return str(fields[name])


def list_field(fields: Fields, name: str) -> list[str]:
    texts = fields.get(name)
    if not isinstance(texts, list) or not texts or not all(map(_is_text, texts)):
        raise BadLine(f'"{name}" needs a list of one or more strings')
    return texts


def object_field(fields: Fields, name: str) -> Fields:
    members = fields.get(name)
    if not isinstance(members, dict) or not all(map(_is_text, members)):
        raise BadLine(f'"{name}" needs an object with printable names')
    return members


def _is_text(value: object) -> bool:
    return isinstance(value, str) and 0 < len(value) <= TEXT_CHARS_MAX and value.isprintable()
