"""This module remembers, for a while, the retention that each log had before its settings were shortened.

`log.partition.retention` compares it with the present one, to find what is removed only because of the change. A node
learns of a change in one of three ways:

| the change was made | evidence |
|---|---|
| while the node runs or is down | the node gives the log other settings (`reconfigured`) |
| shortly before the node stopped | `RETENTION_FILE` or, if a crash came before its write, the metadata log |
| in the node's own file of settings | `RETENTION_FILE`, with the defaults of the last run unless they are Kafka's |

Invariant: a change counts for `log.trash.ms` of a running node, and for at least two checks of retention. A start
begins that time again. A node whose retention is steady and has Kafka's defaults writes nothing.
"""

import json
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Final

from odradek.core.base.machine import Out
from odradek.core.controller.state import level
from odradek.core.controller.state.image import BROKER_RESOURCE, TOPIC_RESOURCE, Resource
from odradek.core.controller.state.records import ConfigRecord, TopicRecord
from odradek.core.effects import Replace
from odradek.core.kernel.broker import Broker
from odradek.core.log.config import LogConfig
from odradek.core.log.partition.log import Log
from odradek.core.log.partition.retention import RetentionLimits
from odradek.core.log.store import partition_of
from odradek.core.types import MS, FileName, Instant, Now

RETENTION_FILE: Final[FileName] = "retention.json"

KAFKA_DEFAULTS: Final = {"retention.ms": "604800000", "retention.bytes": "-1", "cleanup.policy": "delete"}
"""The topic settings that decide what a log keeps. A broker has their defaults under the prefix `log.`."""

PAUSE_MS: Final = 1_000
"""The shortest time between two searches for changes that are over, and before a failed write is repeated."""

DAMAGED: Final = "the file with the former retention of logs is damaged: it is written again"


class RetentionChanges:
    """This timer keeps `Log.former_retention` and `RETENTION_FILE` up to date. Create it before dynamic settings are
    applied to `broker.config`."""

    __slots__ = ("_broker", "_defaults", "_is_stored", "_is_writing", "_over_at")

    def __init__(self, broker: Broker) -> None:
        self._broker = broker
        self._defaults = {
            "retention.ms": str(broker.config.log_retention_ms),
            "retention.bytes": str(broker.config.log_retention_bytes),
            "cleanup.policy": ",".join(broker.config.log_cleanup_policy),
        }
        """What topics inherit from the node's file of settings."""
        self._over_at: dict[str, Instant] = {}
        """By the name of each log that has a former retention, when its change no longer counts."""
        self._is_stored = True
        """Whether the last write of the file, which may be in flight, has everything that a start needs."""
        self._is_writing = False

    def load(self, now: Now, out: Out) -> None:
        """Find the changes that were made before this start. Call this when all logs are open."""
        broker = self._broker
        assert broker.store.directory is not None
        defaults, by_log = KAFKA_DEFAULTS, dict[str, RetentionLimits]()
        if RETENTION_FILE in broker.store.directory.contents:
            try:
                defaults, by_log = _decoded(broker.store.directory.contents.pop(RETENTION_FILE) or b"")
            except ValueError, TypeError, KeyError, AttributeError, OverflowError:
                out.note(DAMAGED, level="warning", file=RETENTION_FILE)
                self._is_stored = False
        if by_log or defaults != self._defaults:
            self._is_stored = False
        by_topic = self._recent_in_metadata(defaults, now)
        for name, log in broker.store.logs.items():
            partition = partition_of(name)
            for former in (by_log.get(name), partition and by_topic.get(partition.topic_id)):
                if former:
                    self._remember(log, former, log.config, now)
        if not self._is_stored:
            broker.timers.set(self, now.mono)

    def _recent_in_metadata(self, defaults: Mapping[str, str], now: Now) -> dict[bytes, RetentionLimits]:
        """Return, by topic id, the longest retention that the metadata on the disk shows for the last `log.trash.ms`,
        on top of the `defaults` of the last run."""
        broker, image = self._broker, self._broker.metadata.image
        settings = {resource: _deciding(values.items()) for resource, values in image.configs.items()}
        topic_ids = {name: topic.topic_id for name, topic in image.topics.items()}
        inherited = ((BROKER_RESOURCE, ""), (BROKER_RESOURCE, str(broker.config.node_id)))
        longest: dict[bytes, RetentionLimits] = {}

        def observe(names: Iterable[str]) -> None:
            for name in names:
                resources: tuple[Resource, ...] = (*inherited, (TOPIC_RESOURCE, name))
                texts = {key: text for resource in resources for key, text in settings.get(resource, {}).items()}
                with suppress(ValueError):
                    limits = _limits({**defaults, **texts})
                    longest[topic_ids[name]] = limits.longer(longest.get(topic_ids[name], limits))

        for batch in broker.metadata.tail.batches:
            created = {record.name: bytes(record.topic_id) for record in batch.records if type(record) is TopicRecord}
            settings |= {(TOPIC_RESOURCE, name): {} for name in created}
            changes = [record for record in batch.records if type(record) is ConfigRecord and _key(record.name)]
            if changes and now.wall - batch.written_at < broker.config.log_trash_ms:
                named = {record.resource_name for record in changes} & topic_ids.keys()
                is_for_all = any(record.resource_type == BROKER_RESOURCE for record in changes)
                observe(sorted((topic_ids.keys() if is_for_all else named) - created.keys()))
            topic_ids |= created
            for record in changes:
                values = settings.setdefault((record.resource_type, record.resource_name), {})
                values.pop(_key(record.name), None)
                values |= _deciding([(record.name, record.value)])
        if defaults != self._defaults:
            observe(topic_ids)
        return longest

    def reconfigured(self, log: Log, config: LogConfig, now: Now) -> None:
        """Note that a log is about to get the settings `config`."""
        self._remember(log, RetentionLimits.of(log.config), config, now)

    def _remember(self, log: Log, former: RetentionLimits, config: LogConfig, now: Now) -> None:
        """Let a change count from now on, if `config` keeps less than `former`."""
        broker, present = self._broker, RetentionLimits.of(config)
        if present.longer(former) == present or config.system:
            return
        log.former_retention = former.longer(log.former_retention or former)
        lasts_ms = max(broker.config.log_trash_ms, 2 * broker.config.log_retention_check_interval_ms)
        self._over_at[log.name] = now.mono + lasts_ms * MS
        if log.size:
            self._is_stored = False
            broker.timers.set(self, now.mono)
        elif len(self._over_at) == 1:
            self._schedule(now)

    def expire(self, now: Now, out: Out) -> None:
        """Forget the changes that are over, and write the file if it is outdated."""
        broker, logs = self._broker, self._broker.store.logs
        if self._is_writing or broker.store.committer.refusal:
            return
        for name in [name for name, over_at in self._over_at.items() if over_at <= now.mono or name not in logs]:
            del self._over_at[name]
            self._is_stored = False
            if name in logs:
                logs[name].former_retention = None
        if not self._is_stored and level.reached(broker.metadata.image, level.RETENTION_IN_TRASH):
            self._is_stored = self._is_writing = True
            by_log = {name: former for name in self._over_at if (former := logs[name].former_retention)}
            content = json.dumps({"defaults": self._defaults, "logs": by_log}).encode()
            out.do(Replace(RETENTION_FILE, content, broker.expect_write(self)))
        else:
            self._schedule(now)

    def _schedule(self, now: Now) -> None:
        if self._over_at or not self._is_stored:
            due = min(self._over_at.values()) if self._is_stored else now.mono
            self._broker.timers.set(self, max(due, now.mono + PAUSE_MS * MS))

    def write_done(self, ticket: int, now: Now, out: Out) -> None:
        """Go on with the changes that were made during the write."""
        self._is_writing = False
        self.expire(now, out)

    def write_failed(self, ticket: int, why: str, now: Now, out: Out) -> None:
        """Repeat the write after a pause."""
        self._is_stored = self._is_writing = False
        self._schedule(now)


def _key(name: str) -> str:
    """Return the key in `KAFKA_DEFAULTS` for which a setting of a topic or a broker stands, or ""."""
    key = name.removeprefix("log.")
    return key if key in KAFKA_DEFAULTS else ""


def _deciding(settings: Iterable[tuple[str, str | None]]) -> dict[str, str]:
    return {_key(name): text for name, text in settings if _key(name) and text is not None}


def _limits(settings: Mapping[str, str]) -> RetentionLimits:
    """Raises ValueError if a limit is not a number."""
    policy = settings["cleanup.policy"].lower()
    if "delete" not in policy:
        return RetentionLimits(-1, -1, "compact" in policy)
    return RetentionLimits(
        max(-1, int(settings["retention.ms"])), int(settings["retention.bytes"]), "compact" in policy
    )


def _decoded(data: bytes) -> tuple[dict[str, str], dict[str, RetentionLimits]]:
    """Return the defaults in `RETENTION_FILE`, and the former retention of each log."""
    stored = json.loads(data)
    by_log = {
        name: RetentionLimits(int(ms), int(size), bool(compacts))
        for name, (ms, size, compacts) in stored["logs"].items()
    }
    return {key: str(stored["defaults"][key]) for key in KAFKA_DEFAULTS}, by_log
