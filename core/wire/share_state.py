"""State of share groups, between brokers: initialize, read, write, delete and summarize.

Kafka uses these struct names in several messages; here they begin with the name of their message: `PartitionData`,
`PartitionResult`, `StateBatch`.
"""

from __future__ import annotations

from odradek.core.wire.keys import ApiKey
from odradek.core.wire.registry import body_of
from odradek.core.wire.schema import array, int8, int16, int32, int64, string, struct, uuid


@struct
class InitializeShareGroupStateRequestPartitionData:
    partition: int = int32()
    state_epoch: int = int32()
    start_offset: int = int64()


@struct
class InitializeStateData:
    topic_id: bytes = uuid()
    partitions: tuple[InitializeShareGroupStateRequestPartitionData, ...] = array(
        InitializeShareGroupStateRequestPartitionData
    )


@body_of(ApiKey.INITIALIZE_SHARE_GROUP_STATE)
class InitializeShareGroupStateRequest:
    """Create the initial state of share partitions."""

    group_id: str = string()
    topics: tuple[InitializeStateData, ...] = array(InitializeStateData)


@struct
class InitializeShareGroupStateResponsePartitionResult:
    partition: int = int32()
    error_code: int = int16()
    error_message: str | None = string(default=None, nullable=True)


@struct
class InitializeStateResult:
    topic_id: bytes = uuid()
    partitions: tuple[InitializeShareGroupStateResponsePartitionResult, ...] = array(
        InitializeShareGroupStateResponsePartitionResult
    )


@body_of(ApiKey.INITIALIZE_SHARE_GROUP_STATE)
class InitializeShareGroupStateResponse:
    """The response to InitializeShareGroupState, with an error code for each partition."""

    results: tuple[InitializeStateResult, ...] = array(InitializeStateResult)


@struct
class ReadShareGroupStateRequestPartitionData:
    partition: int = int32()
    leader_epoch: int = int32()
    from_offset: int = int64(tag=1000)
    """Odradek's own: the state batches that end before this offset are left out."""


@struct
class ReadStateData:
    topic_id: bytes = uuid()
    partitions: tuple[ReadShareGroupStateRequestPartitionData, ...] = array(ReadShareGroupStateRequestPartitionData)


@body_of(ApiKey.READ_SHARE_GROUP_STATE)
class ReadShareGroupStateRequest:
    """Request the state of share partitions."""

    group_id: str = string()
    topics: tuple[ReadStateData, ...] = array(ReadStateData)


@struct
class ReadShareGroupStateResponseStateBatch:
    first_offset: int = int64()
    last_offset: int = int64()
    delivery_state: int = int8()
    delivery_count: int = int16()


@struct
class ReadShareGroupStateResponsePartitionResult:
    partition: int = int32()
    error_code: int = int16()
    error_message: str | None = string(default=None, nullable=True)
    state_epoch: int = int32()
    start_offset: int = int64()
    state_batches: tuple[ReadShareGroupStateResponseStateBatch, ...] = array(ReadShareGroupStateResponseStateBatch)
    next_offset: int = int64(default=-1, tag=1000)
    """Odradek's own: the `from_offset` with which to read the rest of a large state; -1 if nothing is left."""


@struct
class ReadStateResult:
    topic_id: bytes = uuid()
    partitions: tuple[ReadShareGroupStateResponsePartitionResult, ...] = array(
        ReadShareGroupStateResponsePartitionResult
    )


@body_of(ApiKey.READ_SHARE_GROUP_STATE)
class ReadShareGroupStateResponse:
    """The state of each partition."""

    results: tuple[ReadStateResult, ...] = array(ReadStateResult)


@struct
class WriteShareGroupStateRequestStateBatch:
    first_offset: int = int64()
    last_offset: int = int64()
    delivery_state: int = int8()
    delivery_count: int = int16()


@struct
class WriteShareGroupStateRequestPartitionData:
    partition: int = int32()
    state_epoch: int = int32()
    leader_epoch: int = int32()
    start_offset: int = int64()
    delivery_complete_count: int = int32(since=1, default=-1)
    state_batches: tuple[WriteShareGroupStateRequestStateBatch, ...] = array(WriteShareGroupStateRequestStateBatch)


@struct
class WriteStateData:
    topic_id: bytes = uuid()
    partitions: tuple[WriteShareGroupStateRequestPartitionData, ...] = array(WriteShareGroupStateRequestPartitionData)


@body_of(ApiKey.WRITE_SHARE_GROUP_STATE)
class WriteShareGroupStateRequest:
    """Write the state of share partitions."""

    group_id: str = string()
    topics: tuple[WriteStateData, ...] = array(WriteStateData)


@struct
class WriteShareGroupStateResponsePartitionResult:
    partition: int = int32()
    error_code: int = int16()
    error_message: str | None = string(default=None, nullable=True)


@struct
class WriteStateResult:
    topic_id: bytes = uuid()
    partitions: tuple[WriteShareGroupStateResponsePartitionResult, ...] = array(
        WriteShareGroupStateResponsePartitionResult
    )


@body_of(ApiKey.WRITE_SHARE_GROUP_STATE)
class WriteShareGroupStateResponse:
    """The response to WriteShareGroupState, with an error code for each partition."""

    results: tuple[WriteStateResult, ...] = array(WriteStateResult)


@struct
class DeleteShareGroupStateRequestPartitionData:
    partition: int = int32()


@struct
class DeleteStateData:
    topic_id: bytes = uuid()
    partitions: tuple[DeleteShareGroupStateRequestPartitionData, ...] = array(DeleteShareGroupStateRequestPartitionData)


@body_of(ApiKey.DELETE_SHARE_GROUP_STATE)
class DeleteShareGroupStateRequest:
    """Delete the state of share partitions."""

    group_id: str = string()
    topics: tuple[DeleteStateData, ...] = array(DeleteStateData)


@struct
class DeleteShareGroupStateResponsePartitionResult:
    partition: int = int32()
    error_code: int = int16()
    error_message: str | None = string(default=None, nullable=True)


@struct
class DeleteStateResult:
    topic_id: bytes = uuid()
    partitions: tuple[DeleteShareGroupStateResponsePartitionResult, ...] = array(
        DeleteShareGroupStateResponsePartitionResult
    )


@body_of(ApiKey.DELETE_SHARE_GROUP_STATE)
class DeleteShareGroupStateResponse:
    """The response to DeleteShareGroupState, with an error code for each partition."""

    results: tuple[DeleteStateResult, ...] = array(DeleteStateResult)


@struct
class ReadShareGroupStateSummaryRequestPartitionData:
    partition: int = int32()
    leader_epoch: int = int32()


@struct
class ReadStateSummaryData:
    topic_id: bytes = uuid()
    partitions: tuple[ReadShareGroupStateSummaryRequestPartitionData, ...] = array(
        ReadShareGroupStateSummaryRequestPartitionData
    )


@body_of(ApiKey.READ_SHARE_GROUP_STATE_SUMMARY)
class ReadShareGroupStateSummaryRequest:
    """Request the start offsets of share partitions, without the delivery state of their records."""

    group_id: str = string()
    topics: tuple[ReadStateSummaryData, ...] = array(ReadStateSummaryData)


@struct
class ReadShareGroupStateSummaryResponsePartitionResult:
    partition: int = int32()
    error_code: int = int16()
    error_message: str | None = string(default=None, nullable=True)
    state_epoch: int = int32()
    leader_epoch: int = int32()
    start_offset: int = int64()
    delivery_complete_count: int = int32(since=1, default=-1, ignorable=True)


@struct
class ReadStateSummaryResult:
    topic_id: bytes = uuid()
    partitions: tuple[ReadShareGroupStateSummaryResponsePartitionResult, ...] = array(
        ReadShareGroupStateSummaryResponsePartitionResult
    )


@body_of(ApiKey.READ_SHARE_GROUP_STATE_SUMMARY)
class ReadShareGroupStateSummaryResponse:
    """The start offset of each partition."""

    results: tuple[ReadStateSummaryResult, ...] = array(ReadStateSummaryResult)
