"""This module writes record batches: the broker's own, those that compaction leaves, and recompressed ones.

Invariant: what `build` returns passes `batch.check_crc`, and `records` reads the same records from it.
"""

from __future__ import annotations

from collections.abc import Iterable

from odradek.core.records import compress
from odradek.core.records.batch import (
    COMPRESSION_MASK,
    CONTROL_BIT,
    CREATE_TIME,
    DELETE_HORIZON_BIT,
    LENGTH_MIN,
    LOG_APPEND_BIT,
    LOG_APPEND_TIME,
    MAGIC,
    NONE,
    TRANSACTIONAL_BIT,
    Header,
    pack,
    seal,
)
from odradek.core.records.fields import encode
from odradek.core.records.read import DECOMPRESSED_BYTES_DEFAULT, Record, body_of, complete_header, records
from odradek.core.types import NO_EPOCH, NO_PRODUCER, NO_SEQUENCE, NO_TIMESTAMP, Buffer, Offset, WallMs

__all__ = ["Record", "build", "recompress", "records"]


def build(
    batch_records: Iterable[Record],
    *,
    base_offset: Offset = 0,
    last_offset: Offset | None = None,
    compression: int = NONE,
    level: int | None = None,
    timestamp_type: int = CREATE_TIME,
    append_timestamp: WallMs = NO_TIMESTAMP,
    delete_horizon: WallMs | None = None,
    producer_id: int = NO_PRODUCER,
    producer_epoch: int = NO_EPOCH,
    base_sequence: int = NO_SEQUENCE,
    leader_epoch: int = NO_EPOCH,
    transactional: bool = False,
    control: bool = False,
) -> bytearray:
    """Build one batch of `batch_records`, whose offsets are absolute, ascending and not before `base_offset`.

    `last_offset` is the batch's last offset, if compaction removed the record there; a batch without records needs it.
    With LOG_APPEND_TIME the time of every record is `append_timestamp` (ms).  `delete_horizon` (ms) replaces the base
    timestamp (KIP-534).  `level` is on the codec's own scale, and None is its default.  The caller may change the
    result.
    """
    rows = list(batch_records)
    base_timestamp = delete_horizon
    max_timestamp = NO_TIMESTAMP
    last_delta = -1
    count = len(rows)
    for record in rows:
        if base_timestamp is None:
            base_timestamp = record.timestamp
        delta = record.offset - base_offset
        assert delta > last_delta, (record.offset, base_offset, last_delta)
        last_delta = delta
        max_timestamp = max(max_timestamp, record.timestamp)
    if last_offset is not None:
        assert last_offset - base_offset >= last_delta, (last_offset, base_offset, last_delta)
        last_delta = last_offset - base_offset
    assert last_delta >= 0, "a batch without records needs its last offset"

    attributes = (
        compression
        | (LOG_APPEND_BIT if timestamp_type == LOG_APPEND_TIME else 0)
        | (TRANSACTIONAL_BIT if transactional else 0)
        | (CONTROL_BIT if control else 0)
        | (DELETE_HORIZON_BIT if delete_horizon is not None else 0)
    )
    first_time = NO_TIMESTAMP if base_timestamp is None else base_timestamp
    packed = compress.pack(encode(rows, base_offset, first_time), compression, level) if count else b""
    last_time = append_timestamp if timestamp_type == LOG_APPEND_TIME else max_timestamp
    header = Header(
        base_offset, LENGTH_MIN + len(packed), leader_epoch, MAGIC, 0, attributes, last_delta, first_time, last_time,
        producer_id, producer_epoch, base_sequence, count,
    )  # fmt: skip
    return _join(header, packed)


def recompress(
    batch: Buffer,
    target: int,
    level: int | None = None,
    *,
    decompressed_bytes_max: int = DECOMPRESSED_BYTES_DEFAULT,
    zstd_window_log_max: int = compress.ZSTD_WINDOW_LOG_DEFAULT,
) -> bytearray:
    """Return the batch at the start of `batch`, with its records compressed by the codec `target`.

    Only the codec, the length and the CRC change, and the records are not parsed.  Raises `Refused` as `records` does
    if the batch or its compressed data is malformed.
    """
    header = complete_header(batch)
    body = body_of(
        batch, header, decompressed_bytes_max=decompressed_bytes_max, zstd_window_log_max=zstd_window_log_max
    )
    return packed_again(header, body, target, level)


def packed_again(header: Header, body: Buffer, target: int, level: int | None = None) -> bytearray:
    """Build a batch with the fields of `header`, and compress its records, `body`, with the codec `target`."""
    return with_packed(header, compress.pack(body, target, level) if header.count else b"", target)


def with_packed(header: Header, packed: Buffer, target: int) -> bytearray:
    """Build a batch with the fields of `header`, from records that the codec `target` has already compressed."""
    attributes = header.attributes & ~COMPRESSION_MASK | target
    return _join(header._replace(length=LENGTH_MIN + len(packed), attributes=attributes), packed)


def _join(header: Header, packed: Buffer) -> bytearray:
    batch = bytearray(pack(header))
    batch += packed
    seal(batch)
    return batch
