"""Without the package lz4, frames are read and written as that package does it.

These tests need that package, which has no wheel for Python 3.15, so they cannot be in the first tier.
"""

from random import Random

import lz4.frame
import pytest

from odradek.core.base.work import finished
from odradek.core.errors import ErrorCode, Refused
from odradek.core.records import lz4_fallback
from odradek.core.records.batch import LZ4
from odradek.core.records.compress import pack, packing, unpack

CAP = 200_000


def draw_content(randomness):
    return randomness.randbytes(randomness.choice([0, 9, 900, 70_000])) * randomness.choice([1, 2, 5])


def outcome(frame):
    try:
        return bytes(unpack(frame, LZ4, CAP))
    except Refused as refusal:
        return refusal.code


def test_whole_and_damaged_frames_have_the_outcome_that_they_have_with_lz4(monkeypatch):
    randomness = Random(1)
    frames = []
    for _ in range(150):
        options = ("block_linked", "block_checksum", "content_checksum", "store_size")
        content = draw_content(randomness)
        frame = lz4.frame.compress(content, **{option: randomness.random() < 0.3 for option in options})
        frames.append(frame)
        if len(content) <= CAP:
            at = randomness.randrange(randomness.choice([11, len(frame)]))
            frames += [frame[:at], frame + b"x", frame + frame, frame[:at] + bytes([frame[at] ^ 4]) + frame[at + 1 :]]
    expected = [outcome(frame) for frame in frames]
    assert {ErrorCode.INVALID_RECORD, ErrorCode.MESSAGE_TOO_LARGE, b""} < set(expected)

    monkeypatch.setattr(lz4_fallback, "is_needed", lambda: True)
    assert [index for index, frame in enumerate(frames) if outcome(frame) != expected[index]] == []


@pytest.mark.parametrize("level", [None, 1, 5, 17])
def test_lz4_reads_what_the_fallback_writes(monkeypatch, level):
    monkeypatch.setattr(lz4_fallback, "is_needed", lambda: True)
    randomness = Random(level or 0)
    for _ in range(12):
        content = draw_content(randomness)
        assert lz4.frame.decompress(pack(content, LZ4, level)) == content
        assert lz4.frame.decompress(finished(packing(content, LZ4, level, 10**6))) == content


def test_a_frame_of_kafkas_clients_is_decompressed_block_by_block():
    frame = pack(bytes(200_000), LZ4)
    assert [len(chunk) for chunk in lz4_fallback.decompressed_chunks(frame, 65_536)] == [65_536] * 3 + [3392]
