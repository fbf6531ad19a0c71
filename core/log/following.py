"""This module appends batches to a follower's log, exactly as the leader wrote them.

Invariant: nothing changes unless every batch is accepted. Offsets have no gap, and leader epochs never fall.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from crc32c import crc32c

from odradek.core.base.machine import Out
from odradek.core.errors import ErrorCode, Refused
from odradek.core.log.config import SYNC
from odradek.core.log.tokens import AppendInfo
from odradek.core.records.batch import (
    ATTRIBUTES_AT,
    HEADER_BYTES,
    LENGTH_MIN,
    LENGTH_OVERHEAD,
    MAGIC,
    Header,
    header_fields,
)
from odradek.core.records.thin import is_thinned
from odradek.core.types import NO_TIMESTAMP, Now, made

if TYPE_CHECKING:
    from odradek.core.log.log import Log


def append(log: Log, buffer: memoryview, now: Now, out: Out, epoch_max: int) -> AppendInfo:
    """Append the leader's batches unchanged. `Log.append_as_follower` has the contract."""
    if not is_ready(log):
        raise log.refusal()
    headers = _checked(log, buffer, epoch_max)
    first = log.end
    at = 0
    for header in headers:
        stop = at + header.size
        stage(log, header, buffer[at:stop], now, out)
        log.write_staged(out)
        at = stop
    return made(AppendInfo, (first, log.end - 1, NO_TIMESTAMP))


def is_ready(log: Log) -> bool:
    """Whether the log can take whole batches now."""
    directory = log.directory
    return log.steady and not (
        log.quarantined or directory.refusal or (directory.fullness.full and not log.config.system)
    )


def _checked(log: Log, buffer: memoryview, epoch_max: int) -> list[Header]:
    """Check the batches, and return their headers.  Changes nothing."""
    headers: list[Header] = []
    at = 0
    end = log.end
    epoch = log.epochs.at(end - 1)
    while at < len(buffer):
        if len(buffer) - at < HEADER_BYTES:
            raise Refused(ErrorCode.CORRUPT_MESSAGE, f"{len(buffer) - at} bytes are too few for a batch")
        fields = header_fields(buffer, at)
        first, length, leader_epoch, magic, crc, _, delta = fields[:7]
        stop = at + LENGTH_OVERHEAD + length
        whole = length >= LENGTH_MIN and stop <= len(buffer) and delta >= 0
        if magic != MAGIC or not whole or crc32c(buffer[at + ATTRIBUTES_AT : stop]) != crc:
            raise Refused(ErrorCode.CORRUPT_MESSAGE, f"the batch at offset {first} is damaged")
        if leader_epoch < epoch:
            raise Refused(ErrorCode.CORRUPT_MESSAGE, f"epoch {leader_epoch} after epoch {epoch}")
        if leader_epoch > epoch_max:  # No CRC covers the epoch.
            raise Refused(ErrorCode.CORRUPT_MESSAGE, f"epoch {leader_epoch} from the leader of epoch {epoch_max}")
        if first != end:
            raise Refused(ErrorCode.OFFSET_OUT_OF_RANGE, f"a batch at {first}, the log ends at {end}")
        headers.append(made(Header, fields))
        at, end, epoch = stop, first + delta + 1, leader_epoch
    assert headers, "nothing to append"
    return headers


def stage(log: Log, header: Header, batch: memoryview, now: Now, out: Out) -> None:
    """Add a validated batch to those that the log is about to write together. `is_ready` must be true for the log, and
    the caller must then call `Log.write_staged`. A batch that exceeds the segment size gets a segment of its own."""
    segment, size, end = log.active, len(batch), header.next_offset
    if segment is None or log.must_roll(segment, header, size, now):
        log.write_staged(out)
        segment = log.begin_segment(now, out)
    first = log.end
    if header.leader_epoch > log.epochs.latest or log.epochs.at(first) != header.leader_epoch:
        # An epoch that began here without a record is replaced by the epoch of this batch.
        log.epochs.cut_end(first)
        log.epochs.assign(header.leader_epoch, first)
    position = segment.size
    segment.add(end, size, header.max_timestamp, first, log.config.index_interval_bytes, log.recent_batches)
    log.end = end
    if is_thinned(header):
        log.cleaned = log.cleaned._replace(thinned_end=log.end)
    log.size += size
    if now.mono >= log.checked.due:
        log.checked.wrote(first, now.mono, log.directory.limits.fetch_trust_ms)
    if header.producer_id >= 0:
        log.producers.replay(header, log.written, log.committed, batch)
    if log.config.durability is SYNC:
        segment.held.append((position, segment.size, batch))
    log.staged.append(batch)
    log.staged_crc = header.crc
