"""What a topic keeps, and an estimate of what a change of its settings will delete.  It works with any Kafka.

A broker deletes whole segments, and no API shows their borders.  So the estimate counts the offsets that are beyond the
new limits, and assumes that the records of a partition have equal sizes.  A counted record that shares a segment with
newer records is deleted later, when those are beyond the limits too.  Transaction markers count as records.

Invariant: nothing is changed, and a change whose effect cannot be read is never reported as harmless.
"""

from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from math import inf
from typing import NamedTuple

from odradek.io.base.runtime import time
from odradek.io.base.text import lasting, plural, shown, sized
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.configs import BROKER, TOPIC, describe_configs
from odradek.io.client.admin.logs import read_log_dirs, replica_sizes
from odradek.io.client.admin.offsets import EARLIEST, LATEST, offsets_at
from odradek.io.client.errors import ClientError
from odradek.io.tools.causes.timestamps import future_timestamps

BROKER_DEFAULTS = {
    "cleanup.policy": {"log.cleanup.policy": 1},
    "delete.retention.ms": {"log.cleaner.delete.retention.ms": 1},
    "retention.bytes": {"log.retention.bytes": 1},
    "retention.ms": {"log.retention.ms": 1, "log.retention.minutes": 60_000, "log.retention.hours": 3_600_000},
}
"""The topic settings that decide what is deleted.  Each has the broker settings from which it is inherited, in order of
precedence, with the factor that converts their unit."""

TIERED = "remote.storage.enable"
"""This setting decides what is deleted too, but it is not inherited: its default is false."""

RETENTION_SETTINGS = (*BROKER_DEFAULTS, TIERED)

ESTIMATE_S = 10.0
"""The estimate takes at most this long, and at most a third of what remains of the client's timeout, so that the
caller has time left to make the change."""


class Shortening(NamedTuple):
    """The effect of a change after which a topic keeps fewer records."""

    text: str
    """Whole sentences for the user, which name the topic."""
    records: int | None = None
    """How many of the present records are beyond the new limits; None if that is not known."""
    bytes: int | None = None
    """The size of one copy of those records; None if that is not known."""


class Retention(NamedTuple):
    """What a topic keeps.  A limit that does not apply is infinite."""

    age_ms: float
    partition_bytes: float
    tombstone_age_ms: float
    compacts: bool
    is_tiered: bool

    @classmethod
    def of(cls, settings: Mapping[str, str]) -> Retention:
        """Raises ValueError if a limit is not a number."""
        policies = {policy.strip() for policy in settings.get("cleanup.policy", "delete").lower().split(",")}

        def limit(name: str, policy: str) -> float:
            text = settings.get(name, "-1")
            try:
                value = int(text)
            except ValueError:
                raise ValueError(f"the value {text!r} of {name} is not a whole number") from None
            return value if value >= 0 and policy in policies else inf

        return cls(
            age_ms=limit("retention.ms", "delete"),
            partition_bytes=limit("retention.bytes", "delete"),
            tombstone_age_ms=limit("delete.retention.ms", "compact"),
            compacts="compact" in policies,
            is_tiered=settings.get(TIERED, "").strip().lower() == "true",
        )

    @property
    def expires(self) -> bool:
        """Whether records are deleted by their age."""
        return self.age_ms < inf

    def would_empty(self, newest_ms: int, now_ms: float) -> bool:
        """Whether a check at `now_ms` deletes all records of a log whose largest timestamp is `newest_ms`.  Records
        without a timestamp (-1) age from the time when they were written."""
        return 0 <= newest_ms < now_ms - self.age_ms

    @property
    def only_compacts(self) -> bool:
        return self.compacts and not self.expires and self.partition_bytes == inf

    @property
    def text(self) -> str:
        """How long records are kept, as in "for 7 days and up to 1.0 GB in each partition"."""
        limits = _limits_text(self) or "for ever"
        return f"the last record of each key, {limits}" if self.compacts else limits


def retention_of_new(client: Client, own: Mapping[str, str]) -> Retention:
    """Return what a topic will keep if it is created with the settings `own`.  It inherits the others from the brokers.
    Raises `ClientError`, and ValueError as `Retention.of` does."""
    return Retention.of({**inherited_settings(client, set(RETENTION_SETTINGS) - own.keys()), **own})


def inherited_settings(client: Client, names: Iterable[str]) -> dict[str, str]:
    """Return the values that a new topic inherits for these `RETENTION_SETTINGS`. Raises `ClientError`."""
    return {name: _inherited(client, name) for name in sorted(names)}


def shortening(client: Client, topic: str, changes: Mapping[str, str | None]) -> Shortening | None:
    """Estimate what these changes of a topic's settings will delete.  The value None removes a setting.

    Returns None only if the topic will keep at least what it keeps now.  Raises no `ClientError`: the text of the
    result says what could not be read.
    """
    relevant = {name: value for name, value in changes.items() if name in BROKER_DEFAULTS or name == TIERED}
    if not relevant:
        return None
    with client.deadline.within(min(ESTIMATE_S, client.deadline.left_s / 3)):
        try:
            old, new = _old_and_new(client, topic, relevant)
        except (ClientError, ValueError) as error:
            return _unknown(topic, error)
        effects = [Shortening(text) for text in _uncounted_effects(topic, old, new)]
        if new.age_ms < old.age_ms or new.partition_bytes < old.partition_bytes:
            try:
                effects.append(_beyond_limits(client, topic, old, new))
            except ClientError as error:
                effects.append(_unknown(topic, error))
    if len(effects) > 1:
        return Shortening(" ".join(effect.text for effect in effects))
    return effects[0] if effects else None


def _unknown(topic: str, error: Exception) -> Shortening:
    return Shortening(f"This may delete records of topic {shown(topic)}. How many is not known: {error}")


def _old_and_new(client: Client, topic: str, changes: Mapping[str, str | None]) -> tuple[Retention, Retention]:
    entries = describe_configs(client, TOPIC, [topic], keys=RETENTION_SETTINGS)[topic]
    present = {entry.name: entry.value for entry in entries if entry.value is not None}
    changed = {name: _inherited(client, name) if value is None else value for name, value in changes.items()}
    return Retention.of(present), Retention.of(present | changed)


def _uncounted_effects(topic: str, old: Retention, new: Retention) -> Iterator[str]:
    """Yield a sentence for each deletion that has another cause than the limits of age and size."""
    if old.is_tiered and not new.is_tiered:
        yield f"This deletes the records of topic {shown(topic)} that are only in remote storage, for good."
    if new.compacts and not old.compacts:
        yield (
            f"Compaction will delete all but the last record of each key in topic {shown(topic)}, and all its records "
            "without a key."
        )
    elif new.tombstone_age_ms < old.tombstone_age_ms:
        yield (
            f"Topic {shown(topic)} will keep tombstones for {_duration(new.tombstone_age_ms)}, so a consumer that is "
            "further behind may miss the deletion of a key."
        )


def _inherited(client: Client, setting: str) -> str:
    """Return the value that a topic has if it does not set `setting` itself."""
    if setting == TIERED:
        return "false"
    broker = str(min(client.nodes(), default=-1))
    entries = describe_configs(client, BROKER, [broker], keys=tuple(BROKER_DEFAULTS[setting]))[broker]
    values = {entry.name: entry.value for entry in entries}
    for name, factor in BROKER_DEFAULTS[setting].items():
        if (value := values.get(name)) is not None:
            return value if factor == 1 else str(int(value) * factor)
    raise ClientError(f"the brokers do not report the default of {setting}")


def _beyond_limits(client: Client, topic: str, old: Retention, new: Retention) -> Shortening:
    """Count the records that are beyond the new limits of age and size."""
    partitions = [TopicPartition(topic, state.number) for state in client.topics([topic])[topic].partitions]
    starts = offsets_at(client, dict.fromkeys(partitions, EARLIEST))
    ends = offsets_at(client, dict.fromkeys(partitions, LATEST))
    oldest_kept_ms = time() * 1000 - new.age_ms
    first_kept = offsets_at(client, dict.fromkeys(partitions, int(oldest_kept_ms))) if oldest_kept_ms > 0 else starts
    sizes = {} if old.is_tiered else _sizes(client, partitions)  # Brokers report only what is on their disks.

    blocked = future_timestamps(client, partitions, int(time() * 1000)) if new.age_ms < old.age_ms else []

    total = expired_records = expired_bytes = 0
    for partition in partitions:
        count = ends[partition] - starts[partition]
        size = sizes.get(partition, 0)
        expired = count if first_kept[partition] < 0 else min(count, first_kept[partition] - starts[partition])
        if size > new.partition_bytes:
            expired = max(expired, round(count * (1 - new.partition_bytes / size)))
        total += count
        expired_records += expired
        expired_bytes += size * expired // max(1, count)

    text = f"Topic {shown(topic)} will keep records {_limits_text(new)}."
    is_counted = True
    ending = ", for good if they are only in remote storage" if old.is_tiered else ""
    if expired_records and old.compacts:  # Compaction leaves offsets that have no record.
        text += f" This deletes what compaction has left of about {plural(expired_records, 'record')}."
        is_counted = False
    elif expired_records:
        space = f" ({sized(expired_bytes)})" if sizes else ""
        text += f" This deletes about {expired_records:,} of its {plural(total, 'record')}{space}{ending}."
    if not sizes and new.partition_bytes < old.partition_bytes:
        text += " What the size limit deletes is not known: the brokers do not report the whole size of the topic."
        is_counted = False
    elif not expired_records and not blocked:
        text += " None of its records is beyond that yet."
    text += "".join(f" But {observation.fact}." for observation in blocked)
    return Shortening(text, expired_records, expired_bytes if sizes else None) if is_counted else Shortening(text)


def _sizes(client: Client, partitions: list[TopicPartition]) -> dict[TopicPartition, int]:
    """Return the bytes of the largest replica of each partition, or nothing if one partition is not reported."""
    with suppress(ClientError):
        reports = read_log_dirs(client, partitions=partitions)
        stored = replica_sizes(reports.ignoring_errors(because="each partition needs only one replica"))
        if all(partition in stored for partition in partitions):
            return {partition: max(stored[partition].values()) for partition in partitions}
    return {}


def _limits_text(retention: Retention) -> str:
    limits = []
    if retention.age_ms < inf:
        limits.append(f"for {_duration(retention.age_ms)}")
    if retention.partition_bytes < inf:
        limits.append(f"up to {sized(int(retention.partition_bytes))} in each partition")
    return " and ".join(limits)


def _duration(milliseconds: float) -> str:
    seconds = milliseconds / 1000
    return f"{seconds:g} s" if seconds < 60 else lasting(seconds)
