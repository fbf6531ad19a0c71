"""A produced batch is accepted exactly if Java and librdkafka read it. Stored batches are read as before."""

from random import Random

import pytest

from odradek.core.base.work import finished
from odradek.core.errors import ErrorCode, Refused
from odradek.core.records import lz4_fallback
from odradek.core.records.batch import LZ4, SNAPPY, ZSTD
from odradek.core.records.compress import pack
from odradek.core.records.framing import checking_frames
from odradek.core.records.read import records
from odradek.core.records.validate import Rules, check
from tests.support.odd_batches import NOW, READABLE, UNREADABLE, VALUES, batch_of


def verdict(form):
    try:
        check(batch_of(*form), Rules(), NOW)
    except Refused as refused:
        return refused.code
    return ErrorCode.NONE


@pytest.mark.parametrize("without_lz4", [False, True])
def test_only_readable_batches_are_accepted(without_lz4, monkeypatch):
    if without_lz4:
        monkeypatch.setattr(lz4_fallback, "is_needed", lambda: True)

    assert [name for name, form in READABLE.items() if verdict(form)] == []
    assert [name for name, form in UNREADABLE.items() if verdict(form) != ErrorCode.INVALID_RECORD] == []


@pytest.mark.parametrize(
    "name", ["gzip in two members", "snappy in two streams", "lz4 with linked blocks", "zstd without its last block"]
)
def test_what_an_earlier_release_has_stored_is_still_read(name):
    assert [record.value for record in records(batch_of(*UNREADABLE[name]))] == VALUES


@pytest.mark.parametrize("codec", [LZ4, SNAPPY, ZSTD])
def test_whole_frames_pass_and_cut_ones_do_not(codec):
    rng = Random(codec)
    for size in (1, 255, 256, 70_000, 300_000):
        for content in (bytes(size), rng.randbytes(size), rng.randbytes(9) * size):
            packed = pack(content[:size], codec)
            finished(checking_frames(packed, codec))
            with pytest.raises(Refused):
                finished(checking_frames(packed[: -rng.randint(1, 5)], codec))
