"""A checkpoint is the record that marks where the replay of a loading shard can begin.

It is written at the end of a restatement, in which the shard appends all of its live records again (see `history`).

Invariant: a reader that does not know checkpoints sees the tombstone of a key that cannot exist, and ignores it.  So
lag monitors read the topic as before, and compaction keeps only the newest checkpoint.
"""

from struct import Struct
from typing import Final, NamedTuple

from odradek.core.records.batch import Header
from odradek.core.records.build import Record, build
from odradek.core.records.read import records
from odradek.core.types import Offset, WallMs

HEADER_NAME: Final = b"odradek.checkpoint"
BATCH_BYTES_MAX: Final = 256
_VALUE: Final = Struct(">qq")


class ShardCheckpoint(NamedTuple):
    """The content of a checkpoint record."""

    start: Offset
    """The offset at which a replay can begin: the records from there to the checkpoint give the whole state of the
    shard."""
    work: int
    """The size of the restatement (the rewrite of all live records of the shard) that this checkpoint ends, in the
    units of `out.work_of`."""


def checkpoint_batch(key: bytes, checkpoint: ShardCheckpoint, now: WallMs) -> bytearray:
    """A batch with the checkpoint as its only record."""
    return build([Record(0, now, key, None, ((HEADER_NAME, _VALUE.pack(*checkpoint)),))])


def checkpoint_in(batch: memoryview, header: Header, key: bytes) -> ShardCheckpoint | None:
    """Return the checkpoint that this batch contains, or None if it is not a checkpoint batch. Raises `Refused` if its
    records cannot be decoded."""
    if header.count != 1 or header.size > BATCH_BYTES_MAX or HEADER_NAME not in bytes(batch):
        return None
    (record,) = records(batch)
    value = dict(record.headers).get(HEADER_NAME) or b""
    if record.key != key or len(value) < _VALUE.size:
        return None
    checkpoint = ShardCheckpoint(*_VALUE.unpack_from(value))
    return checkpoint if 0 <= checkpoint.start <= record.offset else None
