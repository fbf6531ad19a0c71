"""Mirrored topics: AlterMirrors, AppendMirrors, DescribeMirrors and CheckpointMirrors.  These APIs are Odradek's own.

A mirrored topic is a copy of a topic elsewhere, with the same offsets.  Consumers can read it; producers get
POLICY_VIOLATION.  One client at a time fills it, the one with the newest *generation*.  Promotion opens it for good.

    ATTACH ──▶ MIRRORING ── PROMOTE ──▶ PROMOTING ── every leader has sealed its log ──▶ PROMOTED

Settings and the number of partitions change through the APIs of Kafka (see `CLIENT_IDS`), and DeleteTopics deletes the
topic.  Every request here may be repeated or delayed without harm.
"""

from __future__ import annotations

from typing import Final

from odradek.core.wire.keys import ApiKey
from odradek.core.wire.registry import body_of
from odradek.core.wire.schema import (
    Records,
    array,
    boolean,
    int8,
    int16,
    int32,
    int64,
    records,
    string,
    struct,
    uuid,
)

ATTACH, RESET, PROMOTE = 0, 1, 2
"""The operations of AlterMirrors."""

NOT_MIRRORED, MIRRORING, PROMOTING, PROMOTED = 0, 1, 2, 3
STATE_NAMES: Final = ("not mirrored", "mirroring", "promoting", "promoted")

ANY: Final = -1
"""In a request about mirrored topics, this value of the field `generation` or `expected_end` means that the broker does
not compare the field with the current state."""

NOT_CREATED: Final = 0
"""A mirroring client sends AppendMirrors with this value in `generation` to report a topic that it could not create.
The field `problem` of the topic's only partition says why."""

CLIENT_IDS: Final = ("odradek-mirror", "odradek-cli", "odradek")
"""The client ids of Odradek's own tools. While a topic is being mirrored, only these clients may add partitions to it,
or change settings that remove its records."""

PARTITIONS_MAX: Final = 1000
"""The maximum number of partitions in one AppendMirrors request, and of topics plus partitions in one DescribeMirrors
response."""

OFFSET_MAX: Final = 2**62
"""The highest offset that mirrored records may have. The offsets above it are left for producers."""

TEXT_MAX: Final = 255
"""The most characters in the cluster id of a mirrored topic's source. The error text that a mirroring client reports
(`problem`) is truncated to the same length."""


@struct
class MirrorSetting:
    name: str = string()
    value: str = string()


@struct
class MirrorStart:
    """One partition in a `MirrorChange`, and the offset at which its log is to begin. `resets` is how often the caller
    believes that the partition has been emptied and restarted so far; the change is rejected if that is wrong."""

    partition_index: int = int32()
    resets: int = int32()
    start_offset: int = int64()


@struct
class MirrorChange:
    """One operation on one topic.  It happens wholly or not at all.

    ATTACH makes the caller the topic's only writer, and returns its generation.  A missing topic is created, closed
    from its first moment, with `num_partitions`, `replication_factor` (-1: the default) and `configs`; `partitions`
    says where logs begin if not at 0, which is not counted as a reset.  An existing topic keeps all of these.  `owner`
    is a random id of the calling process: the same owner gets the same generation again, another one gets a higher one.
    `generation` is ANY, or the one to be replaced (0 for a missing topic).  Errors: TOPIC_ALREADY_EXISTS (the topic is
    not MIRRORING), INCONSISTENT_CLUSTER_ID and INCONSISTENT_TOPIC_ID (it is a copy of something else), PRODUCER_FENCED
    (it has another generation), and those of CreateTopics.

    RESET empties `partitions` on every replica, lets each begin at its `start_offset`, and adds one to its `resets`.  A
    repetition succeeds and changes nothing.  Errors: PRODUCER_FENCED (another generation, or not MIRRORING),
    OUT_OF_ORDER_SEQUENCE_NUMBER (other `resets`), UNKNOWN_TOPIC_OR_PARTITION.

    PROMOTE begins the promotion, which the cluster completes without the caller: wait until DescribeMirrors says
    PROMOTED.  Each leader aborts the transactions that are open.  If copied producer ids may be ids of this cluster, it
    also writes a marker that ends their state.  Each of these markers takes one offset.  Conditions: `generation`, or
    ANY, and the `resets` of the `partitions` that are named.  It succeeds if the promotion has begun before.  Errors:
    as for RESET, and INVALID_REQUEST (the topic was never mirrored).
    """

    name: str = string()
    operation: int = int8()
    generation: int = int64(default=-1)
    owner: bytes = uuid()
    source_cluster_id: str = string()
    source_topic_id: bytes = uuid()
    num_partitions: int = int32(default=-1)
    replication_factor: int = int16(default=-1)
    configs: tuple[MirrorSetting, ...] = array(MirrorSetting)
    partitions: tuple[MirrorStart, ...] = array(MirrorStart)


@body_of(ApiKey.ALTER_MIRRORS)
class AlterMirrorsRequest:
    """Change mirrored topics, which are copies of topics elsewhere: become a topic's only writer (attach), empty its
    partitions (reset), or make it an ordinary topic (promote). Any broker forwards the request to the controller. Each
    topic name may occur only once."""

    topics: tuple[MirrorChange, ...] = array(MirrorChange)


@struct
class MirrorChangeResult:
    """The result of one `MirrorChange`. `state` and `generation` are those of the topic afterwards, also with an
    error."""

    name: str = string()
    error_code: int = int16()
    error_message: str | None = string(default=None, nullable=True)
    state: int = int8()
    generation: int = int64()


@body_of(ApiKey.ALTER_MIRRORS)
class AlterMirrorsResponse:
    """The response to AlterMirrors, with the error code, mirroring state and generation of each topic."""

    throttle_time_ms: int = int32()
    topics: tuple[MirrorChangeResult, ...] = array(MirrorChangeResult)


@struct
class MirrorAppend:
    """Batches for one partition, and what the mirror knows of its source.

    If the log ends at `expected_end` and was reset `resets` times, `records` are appended: batches as a Fetch with
    `read_uncommitted` returned them, with the source's offsets and leader epochs, markers included.  Batches before
    `expected_end` and an incomplete last one are ignored.  Skipped offsets get fillers, and so does the range from the
    last batch to `fill_to`.  Nothing is unpacked; sizes, timestamps and sequences are not checked.  The leader may take
    only the first batches, and none that begins 2^31 offsets or more after `expected_end`: it adds fillers only up to
    there. Continue at the `end_offset` of the result.

    The log start follows `source_start`, up to the high watermark that the request finds; repeat it until the result
    shows it.  With `expected_end` ANY the log does not change, and `resets` is not compared: that asks for the
    position, and reports.

    The report is shown by DescribeMirrors: `source_end` (-1: unknown); `current_ms`, the last time at which the source
    had nothing that is not committed here by now, or at which the copy was empty (-1: unknown); `problem`, why the
    partition stands still (empty: it does not).  The leader keeps it in memory.  For a compacted topic it stores
    `current_ms` durably eight times in `delete.retention.ms`, so after an election it may be older, never newer.
    """

    partition_index: int = int32()
    resets: int = int32()
    expected_end: int = int64(default=-1)
    fill_to: int = int64(default=-1)
    source_start: int = int64(default=-1)
    source_end: int = int64(default=-1)
    current_ms: int = int64(default=-1)
    problem: str = string()
    records: Records = records(nullable=True, default=None)


@struct
class MirrorAppendTopic:
    name: str = string()
    generation: int = int64()
    partitions: tuple[MirrorAppend, ...] = array(MirrorAppend)


@body_of(ApiKey.APPEND_MIRRORS)
class AppendMirrorsRequest:
    """Append batches to mirrored partitions. The request is sent to their leader.

    The response waits up to `timeout_ms` for the logs to be committed. The next request on the same connection is
    served only after the response.
    """

    timeout_ms: int = int32(default=30_000)
    topics: tuple[MirrorAppendTopic, ...] = array(MirrorAppendTopic)


@struct
class MirrorPosition:
    """Where a partition stands after an append.  Without an error, everything before `end_offset` is committed; for
    `expected_end` ANY only what is before `high_watermark`.

    `source_epoch` is the source's leader epoch of the batch before `end_offset`, or -1: it is stored with the copy, and
    is the `last_fetched_epoch` for the source.  The position is also given with the first two errors:

    OUT_OF_ORDER_SEQUENCE_NUMBER    the log ends elsewhere, or was reset: continue from this position
    OFFSET_OUT_OF_RANGE             the copy cannot go on without a RESET: `source_start` is beyond its end and not
                                    in a first batch that begins there, over 2^40 offsets are skipped, or a batch
                                    with records begins before the end and reaches beyond it (in an empty log: reset to
                                    its base offset)
    PRODUCER_FENCED                 there is a newer generation, or the promotion has begun: stop
    UNKNOWN_LEADER_EPOCH            this broker does not know of the generation or the reset yet: try again
    UNSUPPORTED_FOR_MESSAGE_FORMAT  the first batch has format 0 or 1
    CORRUPT_MESSAGE                 the first batch is damaged, or no batch is complete
    NOT_LEADER_OR_FOLLOWER, UNKNOWN_TOPIC_OR_PARTITION, NOT_ENOUGH_REPLICAS, NOT_ENOUGH_REPLICAS_AFTER_APPEND,
    KAFKA_STORAGE_ERROR, REQUEST_TIMED_OUT  as for Produce: try again
    """

    partition_index: int = int32()
    error_code: int = int16()
    error_message: str | None = string(default=None, nullable=True)
    resets: int = int32(default=-1)
    log_start_offset: int = int64(default=-1)
    end_offset: int = int64(default=-1)
    high_watermark: int = int64(default=-1)
    source_epoch: int = int32(default=-1)
    current_ms: int = int64(default=-1)


@struct
class MirrorPositionTopic:
    name: str = string()
    partitions: tuple[MirrorPosition, ...] = array(MirrorPosition)


@body_of(ApiKey.APPEND_MIRRORS)
class AppendMirrorsResponse:
    """The response to AppendMirrors, with the error code and the log position of each partition."""

    throttle_time_ms: int = int32()
    topics: tuple[MirrorPositionTopic, ...] = array(MirrorPositionTopic)


@body_of(ApiKey.DESCRIBE_MIRRORS)
class DescribeMirrorsRequest:
    """Request from one broker the topics that are or were mirrored (None: all); other topics are left out.

    They come in the order of their names, from `first_topic` and its `first_partition` on.  With `with_partitions`, the
    response also has the partitions that the broker leads.
    """

    topics: tuple[str, ...] | None = array(string, nullable=True, default=None)
    with_partitions: bool = boolean()
    first_topic: str = string()
    first_partition: int = int32()


@struct
class MirrorStatus:
    """The state of a mirrored partition at its leader, with the last progress report of the mirroring client.

    `reported_ms` is when this leader got the report, or -1. `sealed` says whether the leader has done its share of
    promoting the topic to an ordinary, writable one. The leader has compacted its log before the offset
    `compacted_end`.
    """

    partition_index: int = int32()
    error_code: int = int16()
    resets: int = int32()
    log_start_offset: int = int64(default=-1)
    end_offset: int = int64(default=-1)
    high_watermark: int = int64(default=-1)
    last_stable_offset: int = int64(default=-1)
    source_epoch: int = int32(default=-1)
    source_end: int = int64(default=-1)
    current_ms: int = int64(default=-1)
    reported_ms: int = int64(default=-1)
    problem: str = string()
    sealed: bool = boolean()
    compacted_end: int = int64(tag=0)


@struct
class RefusedTopic:
    """A topic that a mirror cannot create here."""

    name: str = string()
    problem: str = string()


@struct
class DescribedMirror:
    name: str = string()
    state: int = int8()
    generation: int = int64()
    source_cluster_id: str = string()
    source_topic_id: bytes = uuid()
    num_partitions: int = int32()
    partitions: tuple[MirrorStatus, ...] = array(MirrorStatus)


@body_of(ApiKey.DESCRIBE_MIRRORS)
class DescribeMirrorsResponse:
    """One page of mirrored topics. If `next_topic` is not None, the next page begins there.

    `now_ms` is the broker's clock.  The first response for all topics has the `refused_topics` that mirrors have lately
    reported to this broker.
    """

    throttle_time_ms: int = int32()
    error_code: int = int16()
    now_ms: int = int64()
    topics: tuple[DescribedMirror, ...] = array(DescribedMirror)
    next_topic: str | None = string(default=None, nullable=True)
    next_partition: int = int32()
    refused_topics: tuple[RefusedTopic, ...] = array(RefusedTopic, tag=0)


@struct
class SourceEpoch:
    """This maps a range of a mirrored partition to a leader epoch of its source partition. The batches from
    `first_offset` on had the epoch `source_epoch` at the source; this cluster's leaders append them from the epoch
    `leader_epoch` on."""

    leader_epoch: int = int32()
    first_offset: int = int64()
    source_epoch: int = int32()


@struct
class MirrorCheckpoint:
    """The state of a mirrored partition that its next leader needs after an election.

    It replaces the checkpoint with this `version`, if `leader_epoch` is still the partition's.  `shares_ids` says
    whether a copied producer id may also be one of this cluster.
    """

    topic_id: bytes = uuid()
    partition_index: int = int32()
    leader_epoch: int = int32()
    version: int = int64()
    source_epochs: tuple[SourceEpoch, ...] = array(SourceEpoch)
    shares_ids: bool = boolean()
    source_end: int = int64(default=-1)
    current_ms: int = int64(default=-1)
    sealed: bool = boolean()


@body_of(ApiKey.CHECKPOINT_MIRRORS)
class CheckpointMirrorsRequest:
    """A partition leader requests that mirror checkpoints be stored in the cluster metadata. It learns the outcome from
    the metadata log."""

    partitions: tuple[MirrorCheckpoint, ...] = array(MirrorCheckpoint)


@body_of(ApiKey.CHECKPOINT_MIRRORS)
class CheckpointMirrorsResponse:
    """Whether the controller has processed the request. It does not say which checkpoints were stored."""

    throttle_time_ms: int = int32()
    error_code: int = int16()
