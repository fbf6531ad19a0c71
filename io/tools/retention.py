"""An estimate of the records that a change of a topic's settings will delete.  It works with any Kafka.

A broker deletes whole segments, and no API shows their borders.  So the estimate counts the offsets that are beyond the
new limits, and assumes that the records of a partition have equal sizes.  Some of them go only with the rest of their
segment.

Invariant: nothing is changed, and a change whose effect cannot be read is never reported as harmless.
"""

from collections.abc import Mapping
from contextlib import suppress
from math import inf
from time import time
from typing import NamedTuple

from odradek.io.base.text import lasting, plural, shown, sized
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.configs import BROKER, TOPIC, describe_configs
from odradek.io.client.admin.logs import read_log_dirs, replica_sizes
from odradek.io.client.admin.offsets import EARLIEST, LATEST, offsets_at
from odradek.io.client.errors import ClientError

BROKER_DEFAULTS = {
    "cleanup.policy": {"log.cleanup.policy": 1},
    "retention.bytes": {"log.retention.bytes": 1},
    "retention.ms": {"log.retention.ms": 1, "log.retention.minutes": 60_000, "log.retention.hours": 3_600_000},
}
"""The topic settings that decide what is deleted.  Each has the broker settings from which it is inherited, in order of
precedence, with the factor that converts their unit."""

TIERED = "remote.storage.enable"
ESTIMATE_S = 10.0
"""The estimate takes at most this long, and at most a third of the client's time, which the change itself needs too."""


class Shortening(NamedTuple):
    """The effect of a change after which a topic keeps fewer records."""

    text: str
    """Whole sentences for the user, which name the topic."""
    records: int | None = None
    """How many of the present records are beyond the new limits; None if that is not known."""
    bytes: int | None = None
    """The size of one copy of those records; None if that is not known."""


class _Retention(NamedTuple):
    """What a topic keeps.  A limit that does not apply is infinite."""

    age_ms: float
    partition_bytes: float
    compacts: bool

    @classmethod
    def of(cls, settings: Mapping[str, str]) -> "_Retention":
        """Raises ValueError if a limit is not a number."""
        policies = {policy.strip() for policy in settings.get("cleanup.policy", "delete").lower().split(",")}

        def limit(name: str) -> float:
            value = int(settings.get(name, "-1"))
            return value if value >= 0 and "delete" in policies else inf

        return cls(limit("retention.ms"), limit("retention.bytes"), "compact" in policies)


def shortening(client: Client, topic: str, changes: Mapping[str, str | None]) -> Shortening | None:
    """Estimate what these changes of a topic's settings will delete.  The value None removes a setting.

    Returns None if the topic will keep at least what it keeps now, or if a value is so wrong that the broker will
    refuse it.  Raises no `ClientError`: the text of the result says what could not be read.
    """
    relevant = {name: value for name, value in changes.items() if name in BROKER_DEFAULTS}
    if not relevant:
        return None
    try:
        with client.deadline.within(min(ESTIMATE_S, client.deadline.left_s / 3)):
            return _estimate(client, topic, relevant)
    except ClientError as error:
        return Shortening(f"This may delete records of topic {shown(topic)} for good. How many is not known: {error}")


def _estimate(client: Client, topic: str, changes: Mapping[str, str | None]) -> Shortening | None:
    entries = describe_configs(client, TOPIC, [topic], keys=(*BROKER_DEFAULTS, TIERED))[topic]
    present = {entry.name: entry.value for entry in entries if entry.value is not None}
    changed = {name: _inherited(client, name) if value is None else value for name, value in changes.items()}
    try:
        old = _Retention.of(present)
        new = _Retention.of(present | changed)
    except ValueError:
        return None
    compaction = ""
    if new.compacts and not old.compacts:
        compaction = f"Compaction will delete all but the last record of each key in topic {shown(topic)}, for good."
    if new.age_ms >= old.age_ms and new.partition_bytes >= old.partition_bytes:
        return Shortening(compaction) if compaction else None
    expired = _beyond_limits(client, topic, new, is_tiered=present.get(TIERED) == "true")
    return Shortening(f"{expired.text} {compaction}") if compaction else expired


def _inherited(client: Client, setting: str) -> str:
    """Return the value that a topic has if it does not set `setting` itself."""
    broker = str(min(client.nodes(), default=-1))
    entries = describe_configs(client, BROKER, [broker], keys=tuple(BROKER_DEFAULTS[setting]))[broker]
    values = {entry.name: entry.value for entry in entries}
    for name, factor in BROKER_DEFAULTS[setting].items():
        if (value := values.get(name)) is not None:
            return value if factor == 1 else str(int(value) * factor)
    raise ClientError(f"the brokers do not report the default of {setting}")


def _beyond_limits(client: Client, topic: str, retention: _Retention, is_tiered: bool) -> Shortening:
    partitions = [TopicPartition(topic, state.number) for state in client.topics([topic])[topic].partitions]
    starts = offsets_at(client, dict.fromkeys(partitions, EARLIEST))
    ends = offsets_at(client, dict.fromkeys(partitions, LATEST))
    oldest_kept_ms = time() * 1000 - retention.age_ms
    first_kept = offsets_at(client, dict.fromkeys(partitions, int(oldest_kept_ms))) if oldest_kept_ms > 0 else starts
    sizes = {} if is_tiered else _sizes(client, partitions)  # Brokers report only what is on their disks.
    if not sizes and retention.partition_bytes < inf:
        raise ClientError("the brokers do not report the whole size of the topic")

    total = expired_records = expired_bytes = 0
    for partition in partitions:
        count = ends[partition] - starts[partition]
        size = sizes.get(partition, 0)
        expired = count if first_kept[partition] < 0 else min(count, first_kept[partition] - starts[partition])
        if size > retention.partition_bytes:
            expired = max(expired, round(count * (1 - retention.partition_bytes / size)))
        total += count
        expired_records += expired
        expired_bytes += size * expired // max(1, count)

    effect = f"None of its {plural(total, 'record')} is beyond that yet."
    if expired_records:
        space = f" ({sized(expired_bytes)})" if sizes else ""
        effect = f"This deletes about {expired_records:,} of its {plural(total, 'record')}{space}, for good."
    text = f"Topic {shown(topic)} will keep records {_limits_text(retention)}. {effect}"
    return Shortening(text, expired_records, expired_bytes if sizes else None)


def _sizes(client: Client, partitions: list[TopicPartition]) -> dict[TopicPartition, int]:
    """Return the bytes of the largest replica of each partition, or nothing if one partition is not reported."""
    with suppress(ClientError):
        stored = replica_sizes(read_log_dirs(client).succeeded)
        if all(partition in stored for partition in partitions):
            return {partition: max(stored[partition].values()) for partition in partitions}
    return {}


def _limits_text(retention: _Retention) -> str:
    limits = []
    if retention.age_ms < inf:
        seconds = retention.age_ms / 1000
        limits.append(f"for {seconds:g} s" if seconds < 60 else f"for {lasting(seconds)}")
    if retention.partition_bytes < inf:
        limits.append(f"up to {sized(int(retention.partition_bytes))} in each partition")
    return " and ".join(limits)
