"""This module compares the settings of topics, groups and brokers, and recognizes the values that delete records."""

import re
from collections.abc import Iterator, Mapping
from decimal import Decimal
from functools import partial
from math import inf

from odradek.io.client import Client
from odradek.io.client.admin.configs import ALL_BROKERS, BROKER, TOPIC, ConfigEntry, change_configs, describe_configs
from odradek.io.tools.apply.changes import HIDDEN, Change, Consent, Difference
from odradek.io.tools.apply.lines import DeclaredSettings, Secret
from odradek.io.tools.retention import BROKER_DEFAULTS, shortening

NUMBER = re.compile(r"[+-]?([0-9]+(\.[0-9]*)?|\.[0-9]+)([eE][+-]?[0-9]{1,3})?")
RETENTION_LIMIT = re.compile(r"(log\.|delete\.|log\.cleaner\.delete\.)?retention\.(ms|bytes)")
"""The limits beyond which records are deleted. A local retention is none of them: the bucket keeps those records."""


def settings_changes(client: Client, declared: DeclaredSettings) -> Iterator[Change]:
    """Compare the settings of one resource. They change in one request, because they may be valid only together."""
    if not declared.configs:
        return
    entries = {entry.name: entry for entry in describe_configs(client, declared.kind, [declared.name])[declared.name]}
    values = {}
    differences = []
    for name, source in declared.configs.items():
        value = source.read() if isinstance(source, Secret) else source
        if difference := _difference(declared.resource, name, entries.get(name), value, isinstance(source, Secret)):
            values[name] = value
            differences.append(difference)
    if not values:
        return
    deletes = any(
        deletes_records(name, value, current)
        for current in _values_in_force(client, declared)
        for name, value in values.items()
    )
    execute = partial(change_configs, client, declared.kind, declared.name, values)
    change = Change(differences, execute, partial(execute, dry=True))
    if deletes:
        estimate = shortening(client, declared.name, values) if declared.kind == TOPIC else None
        change = change._replace(needs=Consent.SHORTER_RETENTION, warning=estimate.text if estimate else "")
    yield change


def _difference(resource: str, name: str, entry: ConfigEntry | None, value: str, is_secret: bool) -> Difference | None:
    """An inherited value differs even if it is equal, because it would follow a later change of the default."""
    if entry is None:
        return Difference(resource, name, None, HIDDEN if is_secret else value)
    if entry.own and entry.value is not None and _normalized(entry.value) == _normalized(value):
        return None
    if is_secret or entry.sensitive:
        is_certain = not (entry.own and entry.sensitive)
        return Difference(resource, name, HIDDEN if entry.own else None, HIDDEN, is_certain)
    current = entry.value if entry.own or entry.value is None else f"{entry.value} (inherited)"
    return Difference(resource, name, current, value)


def _normalized(text: str) -> list[str | Decimal]:
    """Return a value without the differences in spelling that a broker removes, as in `.50`, `TRUE` and `a, b`."""
    items = [item.strip() for item in text.split(",")]
    items = [item.lower() if item.lower() in ("true", "false") else item for item in items]
    return [Decimal(item) if NUMBER.fullmatch(item) else item for item in dict.fromkeys(items) if item]


def _values_in_force(client: Client, declared: DeclaredSettings) -> Iterator[dict[str, str]]:
    """Yield the present settings of each resource that the declaration affects: defaults affect every broker."""
    is_default = (declared.kind, declared.name) == (BROKER, ALL_BROKERS)
    names = [str(node) for node in client.nodes()] if is_default else [declared.name]
    for entries in describe_configs(client, declared.kind, names).values():
        values = {entry.name: entry.value for entry in entries if entry.value is not None}
        for name, unit_ms in BROKER_DEFAULTS["retention.ms"].items():
            if name in values:
                values.setdefault("log.retention.ms", str(int(values[name]) * unit_ms))
        yield values


def deletes_records(name: str, value: str, current: Mapping[str, str]) -> bool:
    """Whether this value of a setting lets brokers delete records that the `current` settings keep."""
    if RETENTION_LIMIT.fullmatch(name):
        return _limit(value) < _limit(current.get(name, "-1"))
    if name in ("cleanup.policy", "log.cleanup.policy"):
        return not set(_normalized(value)) <= set(_normalized(current.get(name, "")))
    return name == "remote.storage.enable" and current.get(name) == "true" and _normalized(value) == ["false"]


def _limit(text: str) -> float:
    """Parse a retention limit. A negative one is no limit, and nor is a text that the broker will refuse."""
    try:
        return int(text) if int(text) >= 0 else inf
    except ValueError:
        return inf
