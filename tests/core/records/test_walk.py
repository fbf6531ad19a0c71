"""The quick ways of a walk give the verdict of the careful one, for valid records and for damaged ones."""

from random import Random

import pytest

from odradek.core.base.work import finished
from odradek.core.errors import ErrorCode, Refused
from odradek.core.records import walk as module
from odradek.core.records.batch import HEADER_BYTES
from odradek.core.records.build import Record, build
from odradek.core.records.walk import Walked, walking


def drawn(rng, count):
    """Records whose parts keep their sizes for a while."""
    change = rng.choice((0, 0.02, 0.5))
    found, now = [], 1 << 41
    for index in range(count):
        if not index or rng.random() < change:
            sizes = [rng.choice((None, 0, 3, 3, 63, 64, 200)) for _ in range(2 + rng.choice((0, 0, 1, 2)))]
            step = rng.choice((0, 1, 1, -1, 100, 1 << 20, -(1 << 30)))
        key, value, *others = (None if size is None else rng.randbytes(size) for size in sizes)
        found.append(Record(index, now, key, value, tuple((f"é{n}".encode(), one) for n, one in enumerate(others))))
        now += step
    return found


def verdict(body, count, headers_max):
    try:
        return finished(walking(body, count, headers_max))
    except Refused as refusal:
        return refusal.code, refusal.message


def careful_verdict(monkeypatch, *arguments):
    with monkeypatch.context() as patch:
        patch.setattr(module, "_alike", lambda *_: False)
        patch.setattr(module, "_lean", lambda *_: None)
        return verdict(*arguments)


@pytest.mark.parametrize("seed", range(30))
def test_all_ways_agree(seed, monkeypatch):
    rng = Random(seed)
    wanted = drawn(rng, rng.choice((1, 14, 40, 90, 600)))
    body, count = bytes(build(wanted)[HEADER_BYTES:]), len(wanted)
    deltas = [one.timestamp - wanted[0].timestamp for one in wanted]
    headers = sum(len(one.headers) for one in wanted)

    assert verdict(body, count, headers) == Walked(min(deltas), max(deltas), sum(one.key is None for one in wanted))
    assert not headers or verdict(body, count, headers - 1)[0] is ErrorCode.MESSAGE_TOO_LARGE
    for _ in range(min(60, 2000 // count)):
        damaged = bytearray(body)
        damaged[rng.randrange(len(body))] = rng.choice((0, 1, 2, 0x7F, 0x80, 0xFF, rng.randrange(256)))
        arguments = damaged[: rng.choice((None, None, None, -1))], count + rng.choice((0, 0, 0, 1)), headers
        assert verdict(*arguments) == careful_verdict(monkeypatch, *arguments)


@pytest.mark.parametrize(("count", "step"), [(1, 0), (2, 1), (16, 0), (16, 100), (80, 0)])
def test_every_byte_of_a_record_in_a_run_is_checked(count, step, monkeypatch):
    wanted = [Record(n, n * step, b"k", b"vv", ((b"h", b"x"), (b"i", None))) for n in range(count)]
    body = bytes(build(wanted)[HEADER_BYTES:])

    for at in range(max(0, len(body) - 42), len(body)):
        for byte in (0, 1, body[at] ^ 2, body[at] ^ 0x80):
            arguments = body[:at] + bytes((byte,)) + body[at + 1 :], count, 1000
            assert verdict(*arguments) == careful_verdict(monkeypatch, *arguments)


@pytest.mark.parametrize(("sizes", "most"), [((200,), 2), ((10, 100, 300), 1)])
def test_usual_batches_need_the_careful_way_only_for_a_new_layout(sizes, most):
    wanted = [Record(n, n // 9, b"key", bytes(sizes[n % len(sizes)]), ((b"id", b"%04d" % n),)) for n in range(500)]

    slices = list(walking(bytes(build(wanted)[HEADER_BYTES:]), 500))

    assert len(slices) <= 1 + most


@pytest.mark.parametrize("key_bytes", [400, 2000])
def test_long_header_keys_that_change_often_are_not_compared_in_columns_again_and_again(key_bytes):
    class Counted(bytes):
        columns = 0

        def __getitem__(self, at):
            self.columns += isinstance(at, slice) and at.step is not None
            return super().__getitem__(at)

    keys = [b"a" * key_bytes + last for last in (b"b", b"c")]
    wanted = [Record(n, 0, None, None, ((keys[(n + 6) // 14 % 2], None),)) for n in range(1024)]
    body = Counted(build(wanted)[HEADER_BYTES:])

    work = sum(walking(body, len(wanted)))

    assert body.columns <= work
