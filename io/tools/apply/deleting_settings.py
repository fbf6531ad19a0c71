"""This module recognizes the changes of settings that let brokers delete records which they keep now."""

import re
from collections.abc import Mapping
from decimal import Decimal
from math import inf

from odradek.io.client.admin.configs import ConfigEntry
from odradek.io.tools.topics.retention import BROKER_DEFAULTS, TIERED

NUMBER = re.compile(r"[+-]?([0-9]+(\.[0-9]*)?|\.[0-9]+)([eE][+-]?[0-9]{1,3})?")
RETENTION_LIMIT = re.compile(r"(log\.|delete\.|log\.cleaner\.delete\.)?retention\.(ms|bytes)")
"""The limits beyond which records are deleted. A local retention is none of them: the bucket keeps those records."""
POLICIES = ("cleanup.policy", "log.cleanup.policy")
COMPACTION_DELAYS = ("min.compaction.lag.ms", "log.cleaner.min.compaction.lag.ms")
"""For this long, compaction spares a record that has a successor. The default is 0."""
TRASH_LIMITS = ("log.trash.ms", "log.trash.bytes", "log.set.aside.ms", "log.set.aside.bytes")
"""Beyond these limits, a node erases deleted topics and records that it has set aside."""


def normalized(text: str) -> list[str | Decimal]:
    """Return a value without the differences in spelling that a broker removes, as in `.50`, `TRUE` and `a, b`."""
    items = [item.strip() for item in text.split(",")]
    items = [item.lower() if item.lower() in ("true", "false") else item for item in items]
    return [Decimal(item) if NUMBER.fullmatch(item) else item for item in dict.fromkeys(items) if item]


def can_delete_records(name: str) -> bool:
    """Whether some value of this setting of a topic or a broker deletes records."""
    return RETENTION_LIMIT.fullmatch(name) is not None or name in (*POLICIES, TIERED)


def values_in_force(entries: Mapping[str, ConfigEntry]) -> dict[str, str]:
    """Return the values of a resource's settings. A broker's retention is in `log.retention.ms`, whatever its unit."""
    values = {name: entry.value for name, entry in entries.items() if entry.value is not None}
    for name, unit_ms in BROKER_DEFAULTS["retention.ms"].items():
        if name in values:
            values.setdefault("log.retention.ms", str(int(values[name]) * unit_ms))
    return values


def deletes_records(name: str, value: str, current: Mapping[str, str]) -> bool:
    """Whether this value of a setting lets brokers delete records that the `current` settings keep."""
    if RETENTION_LIMIT.fullmatch(name):
        return limit_of(value) < limit_of(current.get(name, "-1"))
    if name in POLICIES:
        return not set(normalized(value)) <= set(normalized(current.get(name, "")))
    return name == TIERED and current.get(name) == "true" and normalized(value) == ["false"]


def reset_deletes_records(name: str, current: Mapping[str, str], defaults: list[Mapping[str, str]]) -> bool:
    """Whether removing a setting can delete records. `defaults` has the settings of each broker from which the resource
    may then inherit. If the inherited value is not known, it counts as one that deletes."""
    if name in TRASH_LIMITS:
        return True
    if name in COMPACTION_DELAYS:
        return normalized(current.get(name, "0")) != [Decimal(0)]
    if name == TIERED:
        return deletes_records(name, "false", current)
    if not can_delete_records(name):
        return False
    inherited = [broker.get(next(iter(BROKER_DEFAULTS[name]))) for broker in defaults if name in BROKER_DEFAULTS]
    return not inherited or any(value is None or deletes_records(name, value, current) for value in inherited)


def limit_of(text: str) -> float:
    """Parse a retention limit. A negative one is no limit, and nor is a text that the broker will refuse."""
    try:
        return int(text) if int(text) >= 0 else inf
    except ValueError:
        return inf
