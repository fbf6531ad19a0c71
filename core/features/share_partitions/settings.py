"""This module resolves the settings of a share group from the group's own values and the broker's defaults."""

from typing import Final, NamedTuple

from odradek.core.config import shares as names
from odradek.core.config.setting import INT_MAX
from odradek.core.controller.brokers.features import SHARE_VERSION
from odradek.core.controller.state.image import GROUP_RESOURCE
from odradek.core.controller.topics.group_settings import default_of
from odradek.core.features.groups.context.cluster_view import ClusterView
from odradek.core.features.groups.context.settings import (
    SHARE_DELIVERY_COUNT_LIMIT,
    SHARE_PARTITION_MAX_RECORD_LOCKS,
    SHARE_RECORD_LOCK_DURATION_MS,
)

DEFAULT_BACKOFF_MS: Final = 1_500
"""The backoff of a group that sets none. Its first pause is left out, because a deployment or a single failed call
should not delay a job. The next three are 3, 6 and 12 s, so the default five deliveries outlast an outage of 20 s."""

DEFAULT_BACKOFF_MAX_MS: Final = 60_000
"""Where the default backoff stops doubling. A high delivery limit would otherwise lead to pauses of days."""


class ShareSettings(NamedTuple):
    """The settings that are in force for the partitions of one share group."""

    lock_ms: int = 30_000
    """How long a member keeps the lock on an acquired record (`share.record.lock.duration.ms`)."""
    delivery_limit: int = 5
    """The maximum number of delivery attempts for a record (`share.delivery.count.limit`)."""
    locks_max: int = 2_000
    """The maximum number of locked records in one share partition (`share.partition.max.record.locks`)."""
    locks_limit_distance: bool = False
    """Whether `locks_max` also counts the finished records behind an unfinished one, as in Kafka."""
    auto_offset_reset: str = "latest"
    """Where a share partition without a start offset begins (`share.auto.offset.reset`)."""
    read_committed: bool = True
    reports_aborted: bool = False
    """Whether the group gets aborted records without having chosen to, which only `emulate.kafka` causes."""
    may_renew: bool = True
    """Whether members may renew their locks."""
    dead_letter_topic: str = ""
    """The name of the dead-letter topic; empty if there is none."""
    dead_letters_have_copies: bool = False
    """Whether dead letters carry the keys and values of the original records."""
    backoff_ms: int = 0
    """The pause between the first delivery of a record and the second (`share.retry.backoff.ms`)."""
    backoff_max_ms: int = 0
    """The longest pause, or 0 if the group sets no limit (`share.retry.backoff.max.ms`)."""
    first_retry_is_immediate: bool = False
    """Whether the pause after the first delivery is left out, as it is with the default backoff."""
    delay_ms: int = 0
    """The age that a record must have before it is delivered (`share.delivery.delay.ms`)."""
    paused_max: int = 0
    """The records that may wait for a retry or a dead letter beside those of `locks_max`
    (`share.partition.max.paused.records`)."""

    def pause_ms(self, deliveries: int) -> int:
        """Return the pause before the retry of a record that has been delivered this many times, at least once."""
        if deliveries == 1 and self.first_retry_is_immediate:
            return 0
        return min(self.backoff_ms << (deliveries - 1), self.backoff_max_ms or INT_MAX)


def settings_of(cluster: ClusterView, group: str) -> ShareSettings:
    """Return the current settings of a group. Dead letters need level 2 of `share.version` (KIP-1191)."""
    stored = cluster.image.settings(GROUP_RESOURCE, group)
    texts = {
        name: stored.get(name, default_of(cluster.image, name) or "").strip()
        for name in (*names.SHARE_TEXTS, *names.SHARE_DELAYS)
    }
    read_committed = texts[names.ISOLATION].lower() == "read_committed"
    paused_max = int(texts[names.PAUSED_MAX])
    has_default_backoff = not texts[names.RETRY_BACKOFF]
    return ShareSettings(
        lock_ms=cluster.setting(group, SHARE_RECORD_LOCK_DURATION_MS),
        delivery_limit=cluster.setting(group, SHARE_DELIVERY_COUNT_LIMIT),
        locks_max=cluster.setting(group, SHARE_PARTITION_MAX_RECORD_LOCKS),
        locks_limit_distance=cluster.image.emulation.record_locks_limit_distance and not paused_max,
        auto_offset_reset=texts[names.RESET],
        read_committed=read_committed,
        reports_aborted=not read_committed and names.ISOLATION not in stored,
        may_renew=texts[names.RENEW].lower() == "true",
        dead_letter_topic=texts[names.DEAD_LETTERS] if cluster.image.features.get(SHARE_VERSION, 0) >= 2 else "",
        dead_letters_have_copies=texts[names.COPY].lower() == "true",
        backoff_ms=int(texts[names.RETRY_BACKOFF] or DEFAULT_BACKOFF_MS),
        backoff_max_ms=int(texts[names.RETRY_BACKOFF_MAX]) or (DEFAULT_BACKOFF_MAX_MS if has_default_backoff else 0),
        first_retry_is_immediate=has_default_backoff,
        delay_ms=int(texts[names.DELIVERY_DELAY]),
        paused_max=paused_max,
    )
