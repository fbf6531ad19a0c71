"""This module refuses a restore whose records retention would delete at once. Restored records keep their timestamps,
so the topics of an old backup would be emptied within minutes."""

from collections.abc import Mapping
from contextlib import suppress
from typing import NamedTuple

from odradek.io.base.errors import Failed
from odradek.io.base.runtime import time
from odradek.io.client import Client
from odradek.io.client.errors import ClientError
from odradek.io.tools.backup.archive import Manifest
from odradek.io.tools.backup.target import Target
from odradek.io.tools.destructive.steps import named
from odradek.io.tools.topics.retention import Retention, inherited_settings

KAFKA_DEFAULTS = {"cleanup.policy": "delete", "retention.ms": str(7 * 86_400_000)}
"""A backup has these settings only where they differ from these values."""
CLOCK_MS_MIN = 10**12
"""An earlier timestamp, before September 2001, was written by hand and not by a clock."""


class Timestamps(NamedTuple):
    """The span of the timestamps in a saved topic; -1 if it is not known."""

    oldest_ms: int
    newest_ms: int


def check_expiry(
    target: Target, saved: Manifest, restored: Manifest, spans: Mapping[str, Timestamps], *, allows_expired: bool
) -> None:
    """Raise `Failed` if retention would empty a new topic that was not expired in its source, or if this cluster's
    shorter default would delete records of it. Warn of each other topic that loses records: its own settings, or the
    user's, say that they have expired. `restored` is `saved` with the user's names and settings."""
    now_ms = time() * 1000
    defaults = _defaults_of(target.client)
    originals = {topic.folder: topic for topic in saved.topics.values()}
    emptied, shortened = [], []
    for name in sorted(restored.topics.keys() & spans.keys() - target.existing_topics):
        topic, (oldest_ms, newest_ms) = restored.topics[name], spans[name]
        retention = Retention.of(defaults | topic.configs)
        at_source = Retention.of(KAFKA_DEFAULTS | originals[topic.folder].configs)
        was_alive = newest_ms >= CLOCK_MS_MIN and not at_source.would_empty(newest_ms, saved.at_ms)
        intended = Retention.of(KAFKA_DEFAULTS | topic.configs)
        loses_by_default = retention.would_empty(oldest_ms, now_ms) and not intended.would_empty(oldest_ms, now_ms)
        if was_alive and (retention.would_empty(newest_ms, now_ms) or loses_by_default) and not allows_expired:
            emptied.append(name)
        elif retention.would_empty(oldest_ms, now_ms):
            shortened.append(name)
    if emptied:
        raise Failed(
            f"retention would delete the restored records of {named('topic', emptied)} within minutes: keep them with "
            "-c retention.ms=-1, or pass --allow-expired. Nothing was changed"
        )
    for name in shortened:
        target.reporter.warn_harmless(
            f"Warning: topic {name} has records that are older than its retention and will be deleted: to keep them, "
            "restore with -c retention.ms=-1."
        )


def _defaults_of(client: Client) -> dict[str, str]:
    with suppress(ClientError):  # A restore needs no permission to read the settings of brokers.
        return inherited_settings(client, KAFKA_DEFAULTS)
    return KAFKA_DEFAULTS
