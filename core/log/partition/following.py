"""The checks of the batches that a follower has fetched, before its log appends any of them."""

from crc32c import crc32c

from odradek.core.errors import ErrorCode, Refused
from odradek.core.records.batch import (
    ATTRIBUTES_AT,
    HEADER_BYTES,
    LENGTH_MIN,
    LENGTH_OVERHEAD,
    MAGIC,
    Header,
    header_fields,
)
from odradek.core.types import Offset, made


def checked_headers(buffer: memoryview, end: Offset, epoch: int, epoch_max: int) -> list[Header]:
    """Return the headers of batches that continue a log which ends at offset `end` in leader epoch `epoch`. Raises
    `Refused` if a batch is damaged, if offsets are not contiguous, or if an epoch falls or exceeds `epoch_max`."""
    headers: list[Header] = []
    at = 0
    while at < len(buffer):
        if len(buffer) - at < HEADER_BYTES:
            raise Refused(ErrorCode.CORRUPT_MESSAGE, f"{len(buffer) - at} bytes are too few for a batch")
        fields = header_fields(buffer, at)
        first, length, leader_epoch, magic, crc, _, delta = fields[:7]
        stop = at + LENGTH_OVERHEAD + length
        is_complete = length >= LENGTH_MIN and stop <= len(buffer) and delta >= 0
        if magic != MAGIC or not is_complete or crc32c(buffer[at + ATTRIBUTES_AT : stop]) != crc:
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
