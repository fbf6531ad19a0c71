"""This module defines the broker settings of transactions."""

from typing import Final

from odradek.core.config.setting import INT_MAX, ConfigType, ReadBy, Setting
from odradek.core.config.topic import SEGMENT_BYTES_MIN

_DEFINITIONS: Final = (
    ("transaction.max.timeout.ms", "900000", "Longest transaction.timeout.ms that a producer may request.", 1, INT_MAX),
    (
        "transaction.state.log.min.isr",
        "2",
        "min.insync.replicas of __transaction_state, or its number of replicas if that is smaller.",
        1,
        INT_MAX,
    ),
    (
        "transaction.state.log.num.partitions",
        "50",
        "Partitions of __transaction_state; the number cannot change once the topic exists.",
        1,
        10_000,
    ),
    (
        "transaction.state.log.replication.factor",
        None,
        "Replicas of __transaction_state. Default: offsets.topic.replication.factor (Kafka: 3).",
        1,
        32_767,
    ),
    (
        "transaction.state.log.segment.bytes",
        "104857600",
        "Segment size of __transaction_state, in bytes.",
        SEGMENT_BYTES_MIN,
        INT_MAX,
    ),
    ("transactional.id.expiration.ms", "604800000", "Milliseconds that an idle transactional id is kept.", 1, INT_MAX),
)

TRANSACTIONS: Final = tuple(
    Setting(name, ConfigType.INT, default, doc, least, most, read_by=ReadBy.BROKERS)
    for name, default, doc, least, most in _DEFINITIONS
)
