"""What a change of the settings of a topic, a group or brokers destroys, and which protections it ends."""

import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from math import inf

from odradek.core.config.shares import COPY, DEAD_LETTERS
from odradek.core.config.topic_policy import NAME_RULE
from odradek.io.base.quantities import UNITS_MS
from odradek.io.base.text import shown
from odradek.io.client import Client
from odradek.io.client.admin.configs import GROUP, TOPIC, ConfigEntry, describe_configs
from odradek.io.client.errors import ClientError
from odradek.io.tools.apply.deleting_settings import (
    TRASH_LIMITS,
    can_delete_records,
    deletes_records,
    limit_of,
    normalized,
    values_in_force,
)
from odradek.io.tools.destructive.steps import DestructiveStep, briefly, named, way_back_from_retention
from odradek.io.tools.topics.retention import Shortening

Changes = Mapping[str, str | None]
"""The new value of each setting. None removes the setting."""

PROTECTIVE_SWITCHES = {
    "deletion.protection": ("true", "the topic can be deleted"),
    "unclean.leader.election.enable": ("false", "a replica that lacks acknowledged records can become the leader"),
    "remote.log.copy.disable": ("false", "new records get no copy in the bucket"),
    "confluent.key.schema.validation": ("true", "keys without a registered schema are accepted"),
    "confluent.value.schema.validation": ("true", "values without a registered schema are accepted"),
    COPY: ("true", "new dead letters lack the key and the value of their records"),
}
"""For each of these settings, the value that protects, and what can happen with the other value."""

PROTECTIVE_LEVELS = {
    "durability": "a power failure can lose acknowledged records",
    "min.insync.replicas": "writes are acknowledged with fewer copies",
    "min.compaction.lag.ms": "compaction erases replaced values sooner",
    "log.cleaner.min.compaction.lag.ms": "compaction erases replaced values sooner",
    "topic.policy.min.insync.replicas": "topics may acknowledge writes with fewer copies",
    "topic.policy.min.replication.factor": "topics may have fewer replicas",
    NAME_RULE: "new topics may have any name",
    DEAD_LETTERS: "a record that is rejected or delivered too often gets no dead letter",
    **dict.fromkeys(TRASH_LIMITS, "the trash is erased sooner, also what it holds now"),
}
"""For each of these settings, what can happen with a value of a lower `_level`."""
DURABILITY_LEVELS = {"replicated": 0, "interval": 1}


def changing_settings(
    client: Client,
    kind: int,
    name: str,
    changes: Changes,
    loss: Shortening | None = None,
    *,
    present: Mapping[str, ConfigEntry] | None = None,
) -> DestructiveStep | None:
    """Describe a change before it is made, or return None if it destroys nothing and ends no protection.

    `kind` is the type of the resource. For a topic, `loss` is the estimate of the records that the change deletes.
    `present` has the settings of a topic or group if they have been read. A removal needs their synonyms too, so it
    reads them again.
    """
    keys = [key for key in changes if can_delete_records(key) or key in PROTECTIVE_SWITCHES.keys() | PROTECTIVE_LEVELS]
    if not keys:
        return None
    entries = present if present and None not in changes.values() else _present_settings(client, kind, name)
    old = values_in_force(entries)
    new = {key: _inherited(entries.get(key)) if changes[key] is None else changes[key] for key in keys}
    protections = tuple(_ended_protections(old, new))
    if kind == TOPIC:
        resource = f"topic {shown(name)}"
    elif kind == GROUP:
        resource = f"group {shown(name)}"
    else:
        resource = f"broker {shown(name)}" if name else "all brokers"
        if any(
            can_delete_records(key) if text is None else deletes_records(key, text, old) for key, text in new.items()
        ):
            loss = Shortening(f"This may delete records of every topic that inherits from {resource}.")
    former = ", ".join(shown(f"{key}={old[key]}") for key in keys if key in old) or "the former value"
    if loss is not None:
        way_back = f"Setting {former} again saves only the records that the brokers have not deleted by then."
        if entries:  # Brokers that did not respond about the settings would only use up more of the timeout.
            way_back += f" {way_back_from_retention(client)}"
        return DestructiveStep(" ".join((loss.text, *_unit_hints(changes))), way_back, protections)
    if protections:
        what = f"This changes {named('setting', keys)} of {resource}."
        return DestructiveStep(what, f"To undo it, set {former} again.", protections)
    return None


def _present_settings(client: Client, kind: int, name: str) -> dict[str, ConfigEntry]:
    """Return the settings of a resource, or none if they cannot be read. One broker stands in for all brokers."""
    with suppress(ClientError), briefly(client):
        described = name or str(min(client.nodes(), default=-1))
        entries = describe_configs(client, kind, [described], synonyms=True)[described]
        return {
            entry.name: entry if name else entry._replace(own=entry.source == "DYNAMIC_DEFAULT_BROKER_CONFIG")
            for entry in entries
        }
    return {}


def _inherited(entry: ConfigEntry | None) -> str | None:
    """Return the value that a setting has after its removal, or None if that is not known."""
    if entry is None:
        return None
    if not entry.own:
        return entry.value
    # A synonym such as log.retention.hours has another unit.
    return next((value if name.endswith(entry.name) else None for _, name, value in entry.synonyms[1:]), None)


def _ended_protections(old: Mapping[str, str], new: Changes) -> Iterator[str]:
    """Yield a sentence for each protection that ends. An unknown value counts as one with which it ends."""
    for name, value in new.items():
        if old and name not in old:  # Brokers list some settings only where they are set.
            continue
        if name in PROTECTIVE_SWITCHES:
            protective, consequence = PROTECTIVE_SWITCHES[name]
            ends = normalized(old.get(name, protective)) == [protective] and normalized(value or "") != [protective]
        elif name in PROTECTIVE_LEVELS:
            consequence = PROTECTIVE_LEVELS[name]
            ends = (0 if value is None else _level(name, value)) < (_level(name, old[name]) if name in old else inf)
        else:
            continue
        if ends:
            yield f"The protection of {name} {'ends' if name in old else 'may end'}: {consequence}."


def _level(name: str, value: str) -> float:
    """Return how much this value of a setting protects. A negative number means no limit, which protects most."""
    if name == "durability":
        return DURABILITY_LEVELS.get(value.strip(), inf)
    if name in (NAME_RULE, DEAD_LETTERS):
        return inf if value.strip() else 0
    return limit_of(value)


def _unit_hints(changes: Changes) -> Iterator[str]:
    """A retention below one second is a usual way to empty a topic, but may also be meant as a number of days."""
    for name in ("retention.ms", "log.retention.ms"):
        if re.fullmatch("[1-9][0-9]{0,2}", value := changes.get(name) or ""):
            yield f"The unit of {name} is the millisecond: {value} days are {int(value) * UNITS_MS['d']} ({value}d)."
