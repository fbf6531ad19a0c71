"""This module declares the numeric settings that a single group can override, with the broker's settings for each.

`ClusterView.setting` returns the value that is in force for a group.  `config/groups.py` defines the names, the
defaults and the meanings.
"""

from collections.abc import Callable
from typing import Final, NamedTuple

from odradek.core.config.values import BrokerConfig

FromBroker = Callable[[BrokerConfig], int]
"""Reads one setting of the broker."""


class GroupSetting(NamedTuple):
    """A numeric setting of a group."""

    name: str
    default: FromBroker
    """The value for a group that has none of its own."""
    minimum: FromBroker | None = None
    maximum: FromBroker | None = None
    """Reads the broker's upper bound for this setting; None if there is none. A group's own value is clamped to
    `minimum` and `maximum` when it is used, because the broker's bounds can change after the value was set."""


class EpochSettings(NamedTuple):
    """The settings that consumer, share and streams groups all have."""

    session_timeout_ms: GroupSetting
    heartbeat_interval_ms: GroupSetting
    assignment_interval_ms: GroupSetting
    max_size: FromBroker
    """The most members of a group.  A group cannot override it."""


CONSUMER_SETTINGS: Final = EpochSettings(
    session_timeout_ms=GroupSetting(
        "consumer.session.timeout.ms",
        lambda config: config.group_consumer_session_timeout_ms,
        lambda config: config.group_consumer_min_session_timeout_ms,
        lambda config: config.group_consumer_max_session_timeout_ms,
    ),
    heartbeat_interval_ms=GroupSetting(
        "consumer.heartbeat.interval.ms",
        lambda config: config.group_consumer_heartbeat_interval_ms,
        lambda config: config.group_consumer_min_heartbeat_interval_ms,
        lambda config: config.group_consumer_max_heartbeat_interval_ms,
    ),
    assignment_interval_ms=GroupSetting(
        "consumer.assignment.interval.ms",
        lambda config: config.group_consumer_assignment_interval_ms,
        lambda config: config.group_consumer_min_assignment_interval_ms,
        lambda config: config.group_consumer_max_assignment_interval_ms,
    ),
    max_size=lambda config: config.group_consumer_max_size,
)

SHARE_SETTINGS: Final = EpochSettings(
    session_timeout_ms=GroupSetting(
        "share.session.timeout.ms",
        lambda config: config.group_share_session_timeout_ms,
        lambda config: config.group_share_min_session_timeout_ms,
        lambda config: config.group_share_max_session_timeout_ms,
    ),
    heartbeat_interval_ms=GroupSetting(
        "share.heartbeat.interval.ms",
        lambda config: config.group_share_heartbeat_interval_ms,
        lambda config: config.group_share_min_heartbeat_interval_ms,
        lambda config: config.group_share_max_heartbeat_interval_ms,
    ),
    assignment_interval_ms=GroupSetting(
        "share.assignment.interval.ms",
        lambda config: config.group_share_assignment_interval_ms,
        lambda config: config.group_share_min_assignment_interval_ms,
        lambda config: config.group_share_max_assignment_interval_ms,
    ),
    max_size=lambda config: config.group_share_max_size,
)

STREAMS_SETTINGS: Final = EpochSettings(
    session_timeout_ms=GroupSetting(
        "streams.session.timeout.ms",
        lambda config: config.group_streams_session_timeout_ms,
        lambda config: config.group_streams_min_session_timeout_ms,
        lambda config: config.group_streams_max_session_timeout_ms,
    ),
    heartbeat_interval_ms=GroupSetting(
        "streams.heartbeat.interval.ms",
        lambda config: config.group_streams_heartbeat_interval_ms,
        lambda config: config.group_streams_min_heartbeat_interval_ms,
        lambda config: config.group_streams_max_heartbeat_interval_ms,
    ),
    assignment_interval_ms=GroupSetting(
        "streams.assignment.interval.ms",
        lambda config: config.group_streams_assignment_interval_ms,
        lambda config: config.group_streams_min_assignment_interval_ms,
        lambda config: config.group_streams_max_assignment_interval_ms,
    ),
    max_size=lambda config: config.group_streams_max_size,
)

SHARE_RECORD_LOCK_DURATION_MS: Final = GroupSetting(
    "share.record.lock.duration.ms",
    lambda config: config.group_share_record_lock_duration_ms,
    lambda config: config.group_share_min_record_lock_duration_ms,
    lambda config: config.group_share_max_record_lock_duration_ms,
)
SHARE_DELIVERY_COUNT_LIMIT: Final = GroupSetting(
    "share.delivery.count.limit",
    lambda config: config.group_share_delivery_count_limit,
    lambda config: config.group_share_min_delivery_count_limit,
    lambda config: config.group_share_max_delivery_count_limit,
)
SHARE_PARTITION_MAX_RECORD_LOCKS: Final = GroupSetting(
    "share.partition.max.record.locks",
    lambda config: config.group_share_partition_max_record_locks,
    lambda config: config.group_share_min_partition_max_record_locks,
    lambda config: config.group_share_max_partition_max_record_locks,
)
STREAMS_INITIAL_REBALANCE_DELAY_MS: Final = GroupSetting(
    "streams.initial.rebalance.delay.ms",
    lambda config: config.group_streams_initial_rebalance_delay_ms,
)
STREAMS_NUM_STANDBY_REPLICAS: Final = GroupSetting(
    "streams.num.standby.replicas",
    lambda config: config.group_streams_num_standby_replicas,
    maximum=lambda config: config.group_streams_max_standby_replicas,
)
STREAMS_TASK_OFFSET_INTERVAL_MS: Final = GroupSetting(
    "streams.task.offset.interval.ms",
    lambda config: config.group_streams_task_offset_interval_ms,
    lambda config: config.group_streams_min_task_offset_interval_ms,
)
STREAMS_ACCEPTABLE_RECOVERY_LAG: Final = GroupSetting(
    "streams.acceptable.recovery.lag",
    lambda config: config.group_streams_acceptable_recovery_lag,
)
