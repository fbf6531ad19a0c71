"""EraseRecords, DescribeErasures and AlterErasures, which erase single records. These APIs are Odradek's own.

No message has a key or a value of a record: a client finds the records, and names their offsets.
"""

from __future__ import annotations

from enum import StrEnum
from typing import Final

from odradek.core.wire.keys import ApiKey
from odradek.core.wire.registry import body_of
from odradek.core.wire.schema import array, boolean, bytes_, int16, int32, int64, nested, string, struct, uuid

RANGES_MAX: Final = 10_000
"""The most ranges in one request, and the most that may be unconfirmed in one partition."""


class ObstacleKind(StrEnum):
    """Why a broker cannot report yet that the erased records are gone."""

    WORKING = "working"
    """The broker is rewriting segments or removing files, or waits for another broker. It goes on by itself."""
    NO_LEADER = "no-leader"
    BEHIND = "behind"
    """The replica has yet to copy the records, or to learn that their segment is committed."""
    DAMAGED = "damaged"
    RESTORED = "restored"
    """The log is older than a confirmed erasure, as after a restore from a disk snapshot, and has not been copied again
    yet."""
    FAILED = "failed"
    """The rewriting of a segment fails, or is switched off."""
    UNREADABLE = "unreadable"
    """A batch cannot be unpacked, so it can only be erased as a whole."""
    COMPACTION = "compaction"
    """An open transaction or `min.compaction.lag.ms` keeps compaction from reaching the tombstone."""
    TRASH = "trash"
    """The broker's trash has entries that may hold the records."""
    BUCKET = "bucket"
    """Uploaded segments, or the broker's cache of them, may still have the records."""
    DOWN = "down"
    """The broker does not respond. Only clients use this value."""


@struct
class EpochSpan:
    """The records from `first` up to, and not including, `end`, in batches of this leader epoch."""

    first: int = int64()
    end: int = int64()
    leader_epoch: int = int32()


@struct
class ErasureGoal:
    """What is to be erased from one partition."""

    ranges: tuple[EpochSpan, ...] = array(EpochSpan)
    purged_before: int = int64()
    """The records before this offset are deleted already, but their bytes may still be in a file, and must go too."""
    tombstone_offset: int = int64(default=-1)
    """The offset of a record that compaction must pass, so that the older values of its key are gone."""
    tombstone_epoch: int = int32(default=-1)


@body_of(ApiKey.ERASE_RECORDS)
class EraseRecordsRequest:
    """Requests an erasure from the leader of one partition. The request may be repeated without harm."""

    topic: str = string()
    topic_id: bytes = uuid()
    partition_index: int = int32()
    era: bytes = bytes_()
    """The value that DescribeErasures returned before the client read the records."""
    ranges: tuple[EpochSpan, ...] = array(EpochSpan)
    purges: bool = boolean()
    """Whether to erase the bytes of the records before the log start offset."""
    tombstone_offset: int = int64(default=-1)
    tombstone_epoch: int = int32(default=-1)


@body_of(ApiKey.ERASE_RECORDS)
class EraseRecordsResponse:
    """Is sent as soon as the erasure is in the metadata. DescribeErasures shows when it is confirmed."""

    throttle_time_ms: int = int32()
    error_code: int = int16()
    error_message: str | None = string(nullable=True, default=None)
    number: int = int64()
    """The number of the erasure in its partition; 0 for a purge of a log that has never deleted a record."""


@body_of(ApiKey.DESCRIBE_ERASURES)
class DescribeErasuresRequest:
    """Requests what one broker knows about the erasures of a topic."""

    topic: str = string()
    """Empty for all partitions that have ever had an erasure, of the topics that the client may describe."""


@struct
class DescribedErasures:
    """The erasures of one partition. The fields from `obstacle` on concern the responding broker."""

    topic: str = string()
    topic_id: bytes = uuid()
    partition_index: int = int32()
    era: bytes = bytes_()
    """Changes whenever a pair of offset and leader epoch may come to mean another record."""
    number: int = int64()
    """The number of the latest erasure; 0 if there has been none."""
    confirmed: int = int64()
    """The number of the latest confirmed erasure. It includes all earlier ones that are above `abandoned`."""
    abandoned: int = int64()
    """Erasures up to this number must be requested again, unless they were seen confirmed before."""
    is_pending: bool = boolean()
    pending_ranges: int = int32()
    unreported_brokers: tuple[int, ...] = array(int32)
    """The brokers for which the pending erasure waits."""
    obstacle: str = string()
    """A value of `ObstacleKind`, or empty."""
    explanation: str = string()
    trash_entries: tuple[str, ...] = array(string)
    """The paths of the first few entries of the trash that may have records of the partition."""


@body_of(ApiKey.DESCRIBE_ERASURES)
class DescribeErasuresResponse:
    """The erasures according to the metadata of the responding broker."""

    throttle_time_ms: int = int32()
    error_code: int = int16()
    error_message: str | None = string(nullable=True, default=None)
    partitions: tuple[DescribedErasures, ...] = array(DescribedErasures)


@struct
class AddedErasure:
    """An erasure that a leader has checked against its log."""

    topic_id: bytes = uuid()
    partition_index: int = int32()
    leader_epoch: int = int32()
    era: bytes = bytes_()
    goal: ErasureGoal = nested(ErasureGoal)


@struct
class ErasureReport:
    """A broker's statement that none of its files has a record of the pending erasure with this number."""

    topic_id: bytes = uuid()
    partition_index: int = int32()
    leader_epoch: int = int32()
    number: int = int64()
    log_end: int = int64()
    """The end of the leader's log; 0 in the report of another broker."""
    abandons: bool = boolean()
    """Whether the leader gives the erasure up instead: its log lacks the tombstone or has the purged records again, or
    the topic is no longer compacted."""


@body_of(ApiKey.ALTER_ERASURES)
class AlterErasuresRequest:
    """Carries either one new erasure, or the reports of one broker. It may be repeated or delayed without harm."""

    broker_id: int = int32()
    broker_epoch: int = int64(default=-1)
    added: tuple[AddedErasure, ...] = array(AddedErasure)
    reports: tuple[ErasureReport, ...] = array(ErasureReport)


@body_of(ApiKey.ALTER_ERASURES)
class AlterErasuresResponse:
    """The result for a new erasure. Brokers learn from the metadata which reports the controller has accepted."""

    throttle_time_ms: int = int32()
    error_code: int = int16()
    error_message: str | None = string(nullable=True, default=None)
    number: int = int64()
