"""Transactions: adding to them, ending them, marking logs, describing and listing.

Kafka uses these struct names in several messages; here they begin with the name of their message: `TransactionState`.
"""

from __future__ import annotations

from odradek.core.wire.keys import ApiKey
from odradek.core.wire.registry import body_of
from odradek.core.wire.schema import array, boolean, int8, int16, int32, int64, nested, string, struct, uuid


@struct
class AddPartitionsToTxnTopic:
    name: str = string()
    partitions: tuple[int, ...] = array(int32)


@struct
class AddPartitionsToTxnTransaction:
    transactional_id: str = string()
    producer_id: int = int64()
    producer_epoch: int = int16()
    verify_only: bool = boolean()
    topics: tuple[AddPartitionsToTxnTopic, ...] = array(AddPartitionsToTxnTopic)


@body_of(ApiKey.ADD_PARTITIONS_TO_TXN)
class AddPartitionsToTxnRequest:
    """Add partitions to a transaction. From version 4 on, which brokers use among themselves, one request can cover
    many transactions."""

    transactions: tuple[AddPartitionsToTxnTransaction, ...] = array(AddPartitionsToTxnTransaction, since=4)
    v3_and_below_transactional_id: str = string(until=3)
    v3_and_below_producer_id: int = int64(until=3)
    v3_and_below_producer_epoch: int = int16(until=3)
    v3_and_below_topics: tuple[AddPartitionsToTxnTopic, ...] = array(AddPartitionsToTxnTopic, until=3)


@struct
class AddPartitionsToTxnPartitionResult:
    partition_index: int = int32()
    partition_error_code: int = int16()


@struct
class AddPartitionsToTxnTopicResult:
    name: str = string()
    results_by_partition: tuple[AddPartitionsToTxnPartitionResult, ...] = array(AddPartitionsToTxnPartitionResult)


@struct
class AddPartitionsToTxnResult:
    transactional_id: str = string()
    topic_results: tuple[AddPartitionsToTxnTopicResult, ...] = array(AddPartitionsToTxnTopicResult)


@body_of(ApiKey.ADD_PARTITIONS_TO_TXN)
class AddPartitionsToTxnResponse:
    """The response to AddPartitionsToTxn, with an error code for each partition."""

    throttle_time_ms: int = int32()
    error_code: int = int16(since=4, ignorable=True)
    results_by_transaction: tuple[AddPartitionsToTxnResult, ...] = array(AddPartitionsToTxnResult, since=4)
    results_by_topic_v3_and_below: tuple[AddPartitionsToTxnTopicResult, ...] = array(
        AddPartitionsToTxnTopicResult, until=3
    )


@body_of(ApiKey.ADD_OFFSETS_TO_TXN)
class AddOffsetsToTxnRequest:
    """Add a group's offsets to a transaction."""

    transactional_id: str = string()
    producer_id: int = int64()
    producer_epoch: int = int16()
    group_id: str = string()


@body_of(ApiKey.ADD_OFFSETS_TO_TXN)
class AddOffsetsToTxnResponse:
    """The error code of adding the group to the transaction."""

    throttle_time_ms: int = int32()
    error_code: int = int16()


@body_of(ApiKey.END_TXN)
class EndTxnRequest:
    """Commit or abort a transaction."""

    transactional_id: str = string()
    producer_id: int = int64()
    producer_epoch: int = int16()
    committed: bool = boolean()


@body_of(ApiKey.END_TXN)
class EndTxnResponse:
    """The response to EndTxn: an error code and, from version 5, the producer id and epoch to use next."""

    throttle_time_ms: int = int32()
    error_code: int = int16()
    producer_id: int = int64(since=5, default=-1, ignorable=True)
    producer_epoch: int = int16(since=5, default=-1, ignorable=True)


@struct
class WritableTxnMarkerTopic:
    name: str = string()
    partition_indexes: tuple[int, ...] = array(int32)


@struct
class WritableTxnMarker:
    producer_id: int = int64()
    producer_epoch: int = int16()
    transaction_result: bool = boolean()
    topics: tuple[WritableTxnMarkerTopic, ...] = array(WritableTxnMarkerTopic)
    coordinator_epoch: int = int32()
    transaction_version: int = int8(since=2, ignorable=True)


@body_of(ApiKey.WRITE_TXN_MARKERS)
class WriteTxnMarkersRequest:
    """Write the markers that end transactions to the logs of their partitions."""

    markers: tuple[WritableTxnMarker, ...] = array(WritableTxnMarker)


@struct
class WritableTxnMarkerPartitionResult:
    partition_index: int = int32()
    error_code: int = int16()


@struct
class WritableTxnMarkerTopicResult:
    name: str = string()
    partitions: tuple[WritableTxnMarkerPartitionResult, ...] = array(WritableTxnMarkerPartitionResult)


@struct
class WritableTxnMarkerResult:
    producer_id: int = int64()
    topics: tuple[WritableTxnMarkerTopicResult, ...] = array(WritableTxnMarkerTopicResult)


@body_of(ApiKey.WRITE_TXN_MARKERS)
class WriteTxnMarkersResponse:
    """The response to WriteTxnMarkers, with an error code for each partition."""

    markers: tuple[WritableTxnMarkerResult, ...] = array(WritableTxnMarkerResult)


@struct
class TxnOffsetCommitRequestPartition:
    partition_index: int = int32()
    committed_offset: int = int64()
    committed_leader_epoch: int = int32(since=2, default=-1, ignorable=True)
    committed_metadata: str | None = string(nullable=True)


@struct
class TxnOffsetCommitRequestTopic:
    name: str = string(until=5, ignorable=True)
    topic_id: bytes = uuid(since=6, ignorable=True)
    partitions: tuple[TxnOffsetCommitRequestPartition, ...] = array(TxnOffsetCommitRequestPartition)


@body_of(ApiKey.TXN_OFFSET_COMMIT)
class TxnOffsetCommitRequest:
    """Commit a group's offsets as part of a transaction."""

    transactional_id: str = string()
    group_id: str = string()
    producer_id: int = int64()
    producer_epoch: int = int16()
    generation_id: int = int32(since=3, default=-1)
    member_id: str = string(since=3)
    group_instance_id: str | None = string(since=3, default=None, nullable=True)
    topics: tuple[TxnOffsetCommitRequestTopic, ...] = array(TxnOffsetCommitRequestTopic)


@struct
class TxnOffsetCommitResponsePartition:
    partition_index: int = int32()
    error_code: int = int16()


@struct
class TxnOffsetCommitResponseTopic:
    name: str = string(until=5, ignorable=True)
    topic_id: bytes = uuid(since=6, ignorable=True)
    partitions: tuple[TxnOffsetCommitResponsePartition, ...] = array(TxnOffsetCommitResponsePartition)


@body_of(ApiKey.TXN_OFFSET_COMMIT)
class TxnOffsetCommitResponse:
    """The response to TxnOffsetCommit, with an error code for each partition."""

    throttle_time_ms: int = int32()
    topics: tuple[TxnOffsetCommitResponseTopic, ...] = array(TxnOffsetCommitResponseTopic)


@body_of(ApiKey.DESCRIBE_TRANSACTIONS)
class DescribeTransactionsRequest:
    """Request the state of transactions."""

    transactional_ids: tuple[str, ...] = array(string)


@struct
class TopicData:
    topic: str = string()
    partitions: tuple[int, ...] = array(int32)


@struct
class DescribeTransactionsResponseTransactionState:
    error_code: int = int16()
    transactional_id: str = string()
    transaction_state: str = string()
    transaction_timeout_ms: int = int32()
    transaction_start_time_ms: int = int64()
    producer_id: int = int64()
    producer_epoch: int = int16()
    topics: tuple[TopicData, ...] = array(TopicData)


@body_of(ApiKey.DESCRIBE_TRANSACTIONS)
class DescribeTransactionsResponse:
    """State and partitions of each transaction."""

    throttle_time_ms: int = int32()
    transaction_states: tuple[DescribeTransactionsResponseTransactionState, ...] = array(
        DescribeTransactionsResponseTransactionState
    )


@body_of(ApiKey.LIST_TRANSACTIONS)
class ListTransactionsRequest:
    """Request the transactions this broker coordinates."""

    state_filters: tuple[str, ...] = array(string)
    producer_id_filters: tuple[int, ...] = array(int64)
    duration_filter: int = int64(since=1, default=-1)
    transactional_id_pattern: str | None = string(since=2, default=None, nullable=True)
    hold_commits_ms: int = int32(default=-1, tag=1000)
    """Delay commits for this long, so that a backup finds a consistent cut; 0 ends the delay. Kafka has no such field.
    It is ignored unless the client has ALTER on the cluster."""
    report_hidden: bool = boolean(tag=1010)
    """Whether the response shall have the field `hidden`. Kafka has no such field."""


@struct
class HiddenTransaction:
    """An unfinished transaction whose transactional id the client may not describe."""

    producer_id: int = int64()
    topics: tuple[TopicData, ...] | None = array(TopicData, nullable=True)
    """Its partitions without a marker that the client may read; None if the response has no space for them."""


@struct
class HiddenTransactions:
    """What a ListTransactions response leaves out for lack of permission. It contains no transactional id."""

    id_count: int = int32(default=-1)
    """How many hidden ids pass the filters. The pattern is not applied to them, or patterns could spell them out.
    The default is not 0, because a tagged structure with only default values is not sent."""
    transactions: tuple[HiddenTransaction, ...] = array(HiddenTransaction)
    """The hidden transactions of the producer ids that the request names."""


@struct
class ListTransactionsResponseTransactionState:
    transactional_id: str = string()
    producer_id: int = int64()
    transaction_state: str = string()


@body_of(ApiKey.LIST_TRANSACTIONS)
class ListTransactionsResponse:
    """The transactions that match the filters."""

    throttle_time_ms: int = int32()
    error_code: int = int16()
    unknown_state_filters: tuple[str, ...] = array(string)
    transaction_states: tuple[ListTransactionsResponseTransactionState, ...] = array(
        ListTransactionsResponseTransactionState
    )
    hidden: HiddenTransactions | None = nested(HiddenTransactions, tag=1010)
    """None unless the request has `report_hidden`, and always from Kafka."""
