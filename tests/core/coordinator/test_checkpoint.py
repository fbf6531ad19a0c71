"""The record that tells a replay where to begin."""

import pytest

from odradek.core.coordinator.checkpoint import HEADER_NAME, ShardCheckpoint, checkpoint_batch, checkpoint_in
from odradek.core.features.groups.service import CHECKPOINT_KEY
from odradek.core.features.groups.stored.schema import OffsetKey, read_key
from odradek.core.records.batch import parse, place
from odradek.core.records.build import Record, build
from odradek.core.records.read import records


def found(batch: bytearray, offset: int = 50) -> ShardCheckpoint | None:
    place(memoryview(batch), offset, 0)
    return checkpoint_in(memoryview(batch), parse(batch), CHECKPOINT_KEY)


def test_a_checkpoint_is_read_as_written() -> None:
    assert found(checkpoint_batch(CHECKPOINT_KEY, ShardCheckpoint(7, 40), 1)) == (7, 40)


def test_other_readers_see_the_tombstone_of_an_offset_that_cannot_exist() -> None:
    (record,) = records(checkpoint_batch(CHECKPOINT_KEY, ShardCheckpoint(7, 40), 1))
    assert (read_key(record.key), record.value) == (OffsetKey("", "", 0), None)


@pytest.mark.parametrize(
    "batch",
    [
        build([Record(0, 1, CHECKPOINT_KEY, HEADER_NAME + bytes(16))]),
        build([Record(0, 1, CHECKPOINT_KEY, None, ((HEADER_NAME, b"short"),))]),
        checkpoint_batch(b"another key", ShardCheckpoint(7, 40), 1),
        checkpoint_batch(CHECKPOINT_KEY, ShardCheckpoint(51, 40), 1),
    ],
    ids=["name in a value", "short", "key", "start after it"],
)
def test_what_only_resembles_a_checkpoint_is_none(batch: bytearray) -> None:
    assert found(batch) is None
