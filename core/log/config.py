"""This module defines the settings of one log, which come from the configuration of the topic and the broker.

The settings have Kafka's units and defaults.
"""

from enum import IntEnum
from typing import Final, NamedTuple

import attrs


class Durability(IntEnum):
    """The durability of a log determines what an acknowledgement waits for on this node."""

    SYNC = 0
    """An append is acknowledged after it has been written and synced by group commit."""

    REPLICATED = 1
    """An append is acknowledged once it is in the page cache. It is synced in the background, when a new commit journal
    replaces the old one (a checkpoint)."""

    INTERVAL = 2
    """An append is acknowledged once it is in the page cache. It is synced in the background, at most `flush_ms`
    later."""


SYNC: Final = Durability.SYNC
"""An alias of `Durability.SYNC` for the hot paths: looking the member up in the enum costs more than comparing it."""


NEVER: Final = 2**63 - 1
"""The value by which Kafka's settings switch an interval off."""


class CompactionConfig(NamedTuple):
    """The settings of a compacted log. In order, the fields are `min.cleanable.dirty.ratio`, `min.compaction.lag.ms`,
    `max.compaction.lag.ms` and `delete.retention.ms`."""

    dirty_ratio: float
    lag_ms_min: int
    lag_ms_max: int
    delete_retention_ms: int


@attrs.frozen(kw_only=True)
class LogConfig:
    """This class holds the settings of one log. All bounds are inclusive; -1 means no bound where it does in Kafka."""

    durability: Durability = Durability.SYNC
    flush_ms: int = NEVER
    """A sync is requested at most this long after a byte was written. Durability SYNC does not wait for it."""

    flush_messages: int = NEVER
    """A sync is requested when this many records were written since the last sync. Durability SYNC does not wait for
    it."""

    flushes: bool = attrs.field(init=False)
    """Whether `flush_ms` or `flush_messages` applies to this log."""

    segment_bytes: int = 1 << 30
    segment_ms: int = 7 * 24 * 3_600_000
    segment_jitter_ms: int = 0
    index_interval_bytes: int = 4096
    segment_index_bytes: int = 10 << 20
    """The size at which a segment's index is full, and the segment is rolled. An entry counts as eight bytes, as in
    Kafka."""

    retention_ms: int = 7 * 24 * 3_600_000
    retention_bytes: int = -1
    tiered: bool = False
    """Whether the log uses tiered storage. The controller then moves the log start offset. `local_retention_ms` and
    `local_retention_bytes` move the first offset on the disk, at most up to the end of the uploaded records."""
    local_retention_ms: int = -1
    local_retention_bytes: int = -1
    retention_check_ms: int = 300_000
    """Kafka's `log.retention.check.interval.ms`."""

    deletes: bool = True
    """`cleanup.policy` contains `delete`: retention applies.  A log start offset moved by DeleteRecords always
    applies."""

    compaction: CompactionConfig | None = None
    """The settings of compaction; None unless `cleanup.policy` contains `compact`."""

    file_delete_delay_ms: int = 60_000
    """The file of a removed segment stays this long, for readers that hold a slice of it."""

    producer_expiration_ms: int = 86_400_000
    """Kafka's `producer.id.expiration.ms`."""

    log_append_time: bool = False
    """`message.timestamp.type` is LogAppendTime: the broker's time replaces the client's."""

    system: bool = False
    """Whether this is the metadata log, `__consumer_offsets` or `__transaction_state`. When the disk is full, these
    logs may use the space that removing the reserve file has freed."""

    @flushes.default
    def _flushes(self) -> bool:
        return self.durability is not SYNC and (self.flush_ms < NEVER or self.flush_messages < NEVER)
