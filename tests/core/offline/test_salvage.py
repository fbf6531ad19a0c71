"""These tests check which batches of a damaged file are kept. A batch's CRC does not cover its base offset."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from odradek.core.offline.restore.holes import salvaged
from odradek.core.offline.salvage import SegmentBytes, intact_batches, salvage
from odradek.core.records.build import Record, build


def batches_at(*offsets):
    return b"".join(build([Record(offset, 0, None, b"v")], base_offset=offset, leader_epoch=0) for offset in offsets)


@pytest.mark.parametrize(
    ("stored", "kept"),
    [
        pytest.param((2, 5, 9), [2, 5, 9], id="only gaps"),
        pytest.param((2, 21, 9), [2, 9], id="beyond the next batch"),
        pytest.param((2, 3, 1, 9), [2, 3, 9], id="before the previous batch"),
        pytest.param((2, 5, 41), [2, 5], id="beyond the file"),
    ],
)
def test_a_file_of_a_backup_may_have_gaps_but_no_batch_out_of_order(stored, kept):
    data = batches_at(*stored)
    source = SegmentBytes(SimpleNamespace(read=lambda file, at, size: data[at : at + size]), "file", len(data))

    assert [batch.header.base_offset for batch in intact_batches(source, 0, 30, may_skip_offsets=True)] == kept


@pytest.mark.parametrize(("first_offset", "kept"), [(4, [4, 5, 6]), (6, [5, 6])])
def test_the_first_batch_of_an_object_is_kept_only_if_the_second_confirms_its_offset(first_offset, kept):
    assert [run.first for run in salvaged(batches_at(first_offset, 5, 6), 4, 7) if run.data] == kept


def test_a_batch_of_any_size_is_kept():
    data = build([Record(0, 0, None, bytes(257 << 20))], base_offset=0, leader_epoch=0) + batches_at(1)
    source = SegmentBytes(SimpleNamespace(read=lambda file, at, size: data[at : at + size]), "file", len(data))

    assert [batch.header.base_offset for batch in intact_batches(source, 0, 2)] == [0, 1]


def test_a_file_that_the_user_may_not_read_is_not_taken_for_lost_records():
    disk = Mock(read=Mock(side_effect=PermissionError))

    with pytest.raises(PermissionError):
        list(salvage(disk, "t", {f"t/{0:020}.log": 100}, (0, 1)))
