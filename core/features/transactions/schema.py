"""This module declares the records of `__transaction_state`, in Kafka's own schema, and the state that they hold.

Invariant: a record holds the whole state of its transactional id, so a retry is recognised after a fail-over too
(KAFKA-20310, KAFKA-20357).
"""

from collections.abc import Iterable
from enum import IntEnum
from typing import Final, NamedTuple

from odradek.core.coordinator.out import Record
from odradek.core.errors import ErrorCode, Refused
from odradek.core.types import NO_EPOCH, NO_PRODUCER, NO_TIMESTAMP, WallMs
from odradek.core.wire.primitives import WireError
from odradek.core.wire.schema import array, int8, int16, int32, int64, maker, record, string, struct
from odradek.core.wire.structs import decode_struct, decode_versioned, encode_versioned, peek_version

TxnPartition = tuple[str, int]
"""A partition, identified by its topic name and its index."""

VALUE_VERSION: Final = 1

TRANSACTION_VERSION_2: Final = 2
"""The version of the protocol in which the end of a transaction raises the epoch (KIP-890)."""


class TxnState(IntEnum):
    """The states of a transaction that are stored in `__transaction_state`. The values are their codes in a record."""

    EMPTY = 0
    ONGOING = 1
    PREPARE_COMMIT = 2
    PREPARE_ABORT = 3
    COMPLETE_COMMIT = 4
    COMPLETE_ABORT = 5


STATE_NAMES: Final = {state: state.name.title().replace("_", "") for state in TxnState}
"""The name of each state in responses."""

PREPARED: Final = (TxnState.PREPARE_COMMIT, TxnState.PREPARE_ABORT)


class TxnEntry(NamedTuple):
    """The state of one transactional id."""

    producer_id: int
    epoch: int
    timeout_ms: int
    state: TxnState = TxnState.EMPTY
    partitions: tuple[TxnPartition, ...] = ()
    """The partitions of the transaction, sorted."""
    updated: WallMs = NO_TIMESTAMP
    started: WallMs = NO_TIMESTAMP
    previous_id: int = NO_PRODUCER
    """The previous producer id, which was replaced because its epochs were exhausted."""
    next_id: int = NO_PRODUCER
    """The producer id that takes over when the markers are written."""
    version: int = 0
    """`TRANSACTION_VERSION_2` if the end of the last transaction raised the epoch."""
    last_epoch: int = NO_EPOCH
    """The previous epoch, which the current producer still uses if it has not received the new one. It is -1 if the
    producer was replaced."""


@record(versions=(0, 0))
class TransactionLogKey:
    """The key of a record in `__transaction_state`. Its stored form begins with the record type 0."""

    transactional_id: str = string()


@struct
class PartitionsSchema:
    topic: str = string()
    partition_ids: tuple[int, ...] = array(int32)


@record(versions=(0, 1), flexible=1)
class TransactionLogValue:
    """The value of a record: a `TxnEntry` as it is stored.

    Tag 3 belongs to two-phase commit (KIP-939). Kafka stores the last epoch too (KAFKA-20357); that its tag is 4, the
    next free one, is an assumption.
    """

    producer_id: int = int64()
    producer_epoch: int = int16()
    timeout_ms: int = int32()
    status: int = int8()
    partitions: tuple[PartitionsSchema, ...] | None = array(PartitionsSchema, nullable=True)
    last_update_timestamp_ms: int = int64()
    start_timestamp_ms: int = int64()
    previous_producer_id: int = int64(since=1, tag=0, tagged=1, default=-1)
    next_producer_id: int = int64(since=1, tag=1, tagged=1, default=-1)
    client_transaction_version: int = int16(since=1, tag=2, tagged=1)
    last_producer_epoch: int = int16(since=1, tag=4, tagged=1, default=-1)


_key, _value, _topic = maker(TransactionLogKey), maker(TransactionLogValue), maker(PartitionsSchema)


def by_topic(partitions: Iterable[TxnPartition]) -> list[tuple[str, tuple[int, ...]]]:
    """Group partitions by topic, as (topic name, partition indexes), which is the layout of messages and records."""
    topics: dict[str, list[int]] = {}
    for name, index in partitions:
        topics.setdefault(name, []).append(index)
    return [(name, tuple(indexes)) for name, indexes in topics.items()]


def entry_record(txn_id: str, entry: TxnEntry | None) -> Record:
    """Return the key and the value of an id's record, or of a tombstone if there is no entry."""
    key = encode_versioned(_key(transactional_id=txn_id), 0)
    if entry is None:
        return key, None
    topics = [_topic(topic=name, partition_ids=indexes) for name, indexes in by_topic(entry.partitions)]
    value = _value(
        producer_id=entry.producer_id,
        producer_epoch=entry.epoch,
        timeout_ms=entry.timeout_ms,
        status=entry.state,
        partitions=None if entry.state is TxnState.EMPTY else tuple(topics),
        last_update_timestamp_ms=entry.updated,
        start_timestamp_ms=entry.started,
        previous_producer_id=entry.previous_id,
        next_producer_id=entry.next_id,
        client_transaction_version=entry.version,
        last_producer_epoch=entry.last_epoch,
    )
    return key, encode_versioned(value, VALUE_VERSION)


def read_key(key: bytes) -> str:
    """The transactional id in a key.  Raises `Refused(CORRUPT_MESSAGE)`."""
    try:
        return decode_struct(TransactionLogKey, peek_version(key), key[2:]).transactional_id
    except WireError as why:
        raise Refused(ErrorCode.CORRUPT_MESSAGE, f"a key in __transaction_state: {why}") from why


def read_entry(data: bytes) -> TxnEntry:
    """The state in a value.  Raises `Refused(CORRUPT_MESSAGE)`."""
    try:
        value, _ = decode_versioned(TransactionLogValue, data)
        state = TxnState(value.status)
    except (WireError, ValueError) as why:
        raise Refused(ErrorCode.CORRUPT_MESSAGE, f"a value in __transaction_state: {why}") from why
    return TxnEntry(
        producer_id=value.producer_id,
        epoch=value.producer_epoch,
        timeout_ms=value.timeout_ms,
        state=state,
        partitions=tuple(
            sorted([(topic.topic, index) for topic in value.partitions or () for index in topic.partition_ids])
        ),
        updated=value.last_update_timestamp_ms,
        started=value.start_timestamp_ms,
        previous_id=value.previous_producer_id,
        next_id=value.next_producer_id,
        version=value.client_transaction_version,
        last_epoch=value.last_producer_epoch,
    )
