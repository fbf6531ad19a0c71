"""This module decides how many more records a share partition may deliver, and which limit says so.

Only unfinished records count, except with `emulate.kafka`. Up to `share.partition.max.paused.records` of them may wait
for a retry or for their dead letter for free, and all others count against `share.partition.max.record.locks`.
"""

from typing import Final, NamedTuple

from odradek.core.config.shares import PAUSED_MAX
from odradek.core.coordinator.memory import CoordinatorMemory
from odradek.core.features.share_partitions.in_flight import InFlightRecords
from odradek.core.features.share_partitions.settings import ShareSettings
from odradek.core.features.share_partitions.states import ACQUIRED, ARCHIVING, AVAILABLE

ACQUIRED_MAX: Final = 10_000
"""The most records of one partition in one response, however large their batch is."""

LOCKS_GUARANTEED: Final = 16
"""The number of records that a partition may have in flight even if the node's memory budget is used up."""

PARTITION_BYTES, RECORD_BYTES = 5_000, 150
"""The memory of a share partition, and of a span.  Each unfinished record may become a span."""


class Capacity(NamedTuple):
    """What a share partition may deliver to the next fetch. Either number may be negative."""

    records: int
    new_records: int
    """How many of the records may be beyond those in flight."""
    limit: str
    """The name of the setting that bounds `new_records`."""


def capacity_of(in_flight: InFlightRecords, settings: ShareSettings, memory: CoordinatorMemory) -> Capacity:
    """Return the capacity of a share partition with these records in flight."""
    archiving = in_flight.records_by_state[ARCHIVING]
    waiting = in_flight.records_by_state[AVAILABLE] + archiving
    free_locks = settings.locks_max - in_flight.records_by_state[ACQUIRED]
    # Without `paused_max`, a retry has its lock already, even if its batch has exceeded the limit.
    records = min(ACQUIRED_MAX, free_locks if settings.paused_max else free_locks + ACQUIRED_MAX)
    by_settings = free_locks - max(0, waiting - settings.paused_max)
    if settings.locks_limit_distance:
        by_settings = settings.locks_max - (in_flight.end - in_flight.start)
    # Queues whose jobs fail leave a quarter of the node's budget to those that work.
    reserved_bytes = memory.bytes_max // 4 if waiting >= settings.locks_max else 0
    free_bytes = memory.bytes_max - memory.used - reserved_bytes
    by_memory = max(free_bytes // RECORD_BYTES, LOCKS_GUARANTEED - in_flight.unfinished)
    if by_memory < by_settings:
        return Capacity(records, by_memory, "limits.shares.bytes")
    is_for_pauses = free_locks > 0 and in_flight.paused + archiving > 0 and waiting > settings.paused_max
    return Capacity(records, by_settings, PAUSED_MAX if is_for_pauses else "share.partition.max.record.locks")
