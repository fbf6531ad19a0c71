"""This module holds a topic as one node serves it, and derives from its settings the rules for its batches."""

from odradek.core.base.traffic import Traffic
from odradek.core.config.schemas import VALIDATION
from odradek.core.config.topic import DECOMPRESSED_MAX
from odradek.core.config.values import TopicConfig
from odradek.core.limits import Limits
from odradek.core.records.batch import CREATE_TIME, GZIP, LOG_APPEND_TIME, LZ4, ZSTD
from odradek.core.records.validate import ZSTD_PRODUCE_VERSION, Rules, codec_named
from odradek.core.replica.leader import Leader
from odradek.core.types import TopicId


class Topic:
    """A topic as this node serves it to clients: its settings, the partitions that are led here, and its counters."""

    __slots__ = (
        "config",
        "id",
        "internal",
        "isrs",
        "leaders",
        "log_append_time",
        "name",
        "replication_traffic",
        "rules",
        "rules_before_zstd",
        "traffic",
    )

    def __init__(self, name: str, topic_id: TopicId, internal: bool, config: TopicConfig, limits: Limits) -> None:
        self.name = name
        self.id = topic_id
        self.internal = internal
        self.leaders: list[Leader | None] = []
        """The leader of each partition, by partition index; None where this node is not the leader."""
        self.isrs: dict[int, tuple[int, ...]] = {}
        """The last committed ISR of each replicated partition that has had a replica here, by partition index."""
        self.traffic = Traffic()
        """The traffic of producers and consumers."""
        self.replication_traffic = Traffic()
        """The replication traffic: what this node fetches from leaders, and what followers fetch from it."""
        self.configure(config, limits)

    def configure(self, config: TopicConfig, limits: Limits) -> None:
        """Apply new settings, and derive from them the rules by which the next batches are validated."""
        self.config = config
        self.log_append_time = config.message_timestamp_type == "LogAppendTime"
        self.rules = self._rules(ZSTD_PRODUCE_VERSION, limits)
        self.rules_before_zstd = self._rules(ZSTD_PRODUCE_VERSION - 1, limits)

    def _rules(self, version: int, limits: Limits) -> Rules:
        config = self.config
        target = codec_named(config.compression_type)
        capped = config.max_decompressed_message_bytes < DECOMPRESSED_MAX
        return Rules(
            max_message_bytes=config.max_message_bytes,
            record_bytes_max=config.max_decompressed_message_bytes if capped else None,
            walk=config.record_validation_enable,
            timestamp_type=LOG_APPEND_TIME if self.log_append_time else CREATE_TIME,
            before_max_ms=config.message_timestamp_before_max_ms,
            after_max_ms=config.message_timestamp_after_max_ms,
            keys_required="compact" in config.cleanup_policy,
            schema_prefixes=any(value for name, value in config.schema_validation if name in VALIDATION),
            target=target,
            level=self._level(target),
            produce_version=version,
            decompressed_bytes_max=limits.decompressed_bytes_max,
            zstd_window_log_max=limits.zstd_window_log_max,
            walked_records_max=limits.walked_records_max,
            walked_headers_max=limits.walked_headers_max,
        )

    def _level(self, codec: int | None) -> int | None:
        """The topic's compression level for a codec; None for the codec's default."""
        config = self.config
        levels = {
            GZIP: config.compression_gzip_level,
            LZ4: config.compression_lz4_level,
            ZSTD: config.compression_zstd_level,
        }
        return None if codec is None else levels.get(codec)
