"""This module defines the settings of the group coordinator, with Kafka's names and their defaults."""

import attrs

from odradek.core.config.broker import OVERDUE_GROUPS_DEFAULT
from odradek.core.config.values import BrokerConfig

BATCH_BYTES_DEFAULT = 1_048_588
"""Kafka's default of `max.message.bytes`."""


@attrs.frozen(kw_only=True)
class GroupConfig:
    """Kafka's broker settings for groups.  Times in milliseconds, sizes in bytes."""

    group_min_session_timeout_ms: int = 6_000
    group_max_session_timeout_ms: int = 1_800_000

    group_max_size: int = 2**31 - 1
    """The maximum number of members in one group (KIP-389). `Limits.group_members_max` applies as well."""

    group_initial_rebalance_delay_ms: int = 3_000
    """How long an empty group waits for more members before its first generation begins (KIP-134).  0: it does not
    wait."""

    offsets_retention_ms: int = 10_080 * 60_000
    """`offsets.retention.minutes`: how long offsets are kept after the last member left the group (KIP-211)."""

    overdue_groups_max: int = 0
    """How many groups of a node keep their offsets beyond that time (see `overdue`)."""

    offsets_retention_check_interval_ms: int = 600_000
    """How often a shard looks for expired offsets and for groups that are empty and have no offsets."""

    offset_metadata_max_bytes: int = 4_096
    """Maximum length of the metadata string of one committed offset, in UTF-8 bytes."""

    batch_bytes_max: int = BATCH_BYTES_DEFAULT
    """`max.message.bytes` of `__consumer_offsets`: no batch of several records is larger."""


def group_config(config: BrokerConfig) -> GroupConfig:
    """Extract the group coordinator's settings from the broker's configuration."""
    return GroupConfig(
        group_min_session_timeout_ms=config.group_min_session_timeout_ms,
        group_max_session_timeout_ms=config.group_max_session_timeout_ms,
        group_max_size=config.group_max_size,
        group_initial_rebalance_delay_ms=config.group_initial_rebalance_delay_ms,
        offsets_retention_ms=config.offsets_retention_minutes * 60_000,
        overdue_groups_max=_overdue_groups_max(config),
        offsets_retention_check_interval_ms=config.offsets_retention_check_interval_ms,
        offset_metadata_max_bytes=config.offset_metadata_max_bytes,
        batch_bytes_max=config.message_max_bytes,
    )


def _overdue_groups_max(config: BrokerConfig) -> int:
    """An operator who sets the retention wants offsets to expire after it, unless the limit is set too."""
    if config.offsets_retention_overdue_groups is not None:
        return config.offsets_retention_overdue_groups
    return 0 if "offsets.retention.minutes" in config.properties else OVERDUE_GROUPS_DEFAULT
