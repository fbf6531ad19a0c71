"""The compiled and the interpreted kernel agree on valid and on damaged records, and a stale build is never used."""

import os
import runpy
import shutil
import subprocess
import sys
from pathlib import Path
from random import Random

import pytest

from odradek.core import records
from odradek.core.base.work import finished
from odradek.core.errors import Refused
from odradek.core.records.batch import HEADER_BYTES
from odradek.core.records.build import Record, build
from odradek.core.records.read import schema_prefixes
from odradek.core.records.varint import VARINTS
from odradek.core.records.walk import walking
from tests.support.kernels import compare, compare_walks, installed, interpreted, stepped

EDGES = [VARINTS[number] for bits in (0, 6, 30, 31, 32, 63) for number in ((1 << bits) - 1, -(1 << bits))]
EDGES += [b"", b"\2", b"\x80", b"\x80\0", b"\x81\x80\0", b"\xff" * 11]


def drawn(rng, count):
    """Records whose parts keep their sizes for a while."""
    change = rng.choice((0, 0.02, 0.5))
    found, now = [], 1 << 41
    for index in range(count):
        if not index or rng.random() < change:
            sizes = [rng.choice((None, 0, 3, 3, 63, 64, 200)) for _ in range(2 + rng.choice((0, 0, 1, 2)))]
            step = rng.choice((0, 1, 1, -1, 100, 1 << 20, -(1 << 30)))
        key, value, *others = (None if size is None else rng.randbytes(size) for size in sizes)
        found.append(
            Record(index, now, key, value, tuple((f"é{n}".encode(), record) for n, record in enumerate(others)))
        )
        now += step
    return found


@pytest.mark.parametrize("kernel", [installed, interpreted], ids=["installed", "interpreted"])
def test_encoded_records_read_back(kernel):
    for seed in range(30):
        wanted = drawn(Random(seed), 70)

        assert stepped(kernel, kernel.encode(wanted, 0, 0), 70) == (wanted, None)


@pytest.mark.parametrize("seed", range(30))
def test_the_kernels_agree_on_valid_and_on_damaged_records(seed):
    rng = Random(seed)
    wanted = drawn(rng, rng.choice((1, 14, 40, 90, 600)))
    body, count = bytes(build(wanted)[HEADER_BYTES:]), len(wanted)
    deltas = [record.timestamp - wanted[0].timestamp for record in wanted]
    keyless = sum(record.key is None for record in wanted)
    headers = sum(len(record.headers) for record in wanted)

    for work_max in (1, 2, 50, 10_000):
        assert compare_walks(body, count, work_max) == (min(deltas), max(deltas), keyless, headers)
    for _ in range(min(60, 1200 // count)):
        damaged = bytearray(body)
        damaged[rng.randrange(len(body))] = rng.choice((0, 1, 2, 0x7F, 0x80, 0xFF, rng.randrange(256)))
        compare(bytes(damaged[: rng.choice((None, None, -1))]), count + rng.choice((0, 0, 1)), rng.choice((2, 512)))


def test_the_kernels_agree_on_extreme_numbers_in_every_field():
    fields = bytes(build([Record(0, 0, b"k", b"v", ((b"h", b"x"),))])[HEADER_BYTES + 1 :])

    for edge in EDGES:
        compare(edge, 1)
        compare(edge + fields, 1)
        for at in range(len(fields)):
            changed = fields[:at] + edge + fields[at + 1 :]
            compare(VARINTS[len(changed)] + changed, 1)


@pytest.mark.parametrize(("count", "step"), [(1, 0), (2, 1), (16, 0), (16, 100), (80, 0)])
def test_every_byte_of_a_record_in_a_run_of_one_layout_is_checked(count, step):
    wanted = [Record(n, n * step, b"k", b"vv", ((b"h", b"x"), (b"i", None))) for n in range(count)]
    body = installed.encode(wanted, 0, -step)

    for at in range(max(0, len(body) - 42), len(body)):
        for byte in (0, 1, body[at] ^ 2, body[at] ^ 0x80):
            compare_walks(body[:at] + bytes((byte,)) + body[at + 1 :], count)


def test_a_walk_bounds_the_headers_of_all_records_together():
    body = installed.encode([Record(n, 0, None, None, ((b"", None),) * 1000) for n in range(2)], 0, 0)

    assert sum(walking(body, 2, 2000)) == 2002
    with pytest.raises(Refused, match="more than 1999 record headers"):
        finished(walking(body, 2, 1999))


def test_a_schema_is_named_by_an_id_a_guid_or_the_last_header():
    by_id, by_guid = b"\0\0\0\0\7", b"\1" + b"g" * 16
    headers = ((b"__key_schema_id", by_id), *((b"__value_schema_id", value) for value in (by_id, by_guid, None)))
    fields = [(by_id + b"...", by_guid + b"..."), (b"", b"\1x"), (b"k", b"v", headers * 200), (None, None, headers)]
    body = installed.encode([Record(n, 0, *rest) for n, rest in enumerate(fields)], 0, 0)

    assert finished(schema_prefixes(body, 4)) == [(by_id, by_guid), (b"", b"\1x"), (by_id, by_guid), (None, None)]


@pytest.mark.parametrize("changed", ["fields.py", "fields.pxd"])
def test_a_build_is_not_searched_after_its_source_has_changed(changed, tmp_path, monkeypatch):
    monkeypatch.delenv("ODRADEK_INTERPRETED", raising=False)
    for name in ("fields.py", "fields.pxd"):
        shutil.copy(Path(records.__file__).with_name(name), tmp_path)
    built = str(tmp_path / records.build_folder(str(tmp_path)))

    def search_path():
        return runpy.run_path(records.__file__, {"__path__": [str(tmp_path)]})["__path__"]

    assert search_path()[0] == built
    (tmp_path / changed).write_bytes((tmp_path / changed).read_bytes() + b"\n")
    assert built not in search_path()


def test_a_seed_has_the_same_digest_with_both_kernels():
    program = (
        "from odradek.sim.plans.draw import draw_plan; from odradek.sim.run import perform;"
        "print(perform(draw_plan('7', 8_000)).digest)"
    )

    def digest(**environment):
        command = [sys.executable, "-P", "-c", program]
        return subprocess.check_output(command, env=os.environ | environment, text=True, timeout=300).split()[0]

    assert digest(ODRADEK_INTERPRETED="1") == digest(ODRADEK_INTERPRETED="0")


@pytest.mark.parametrize("kernel", [installed, interpreted], ids=["installed", "interpreted"])
def test_compaction_copies_the_kept_records_unchanged_and_refuses_bytes_after_the_last(kernel):
    written = drawn(Random(1), 6)
    body = bytes(kernel.encode(written, 0, 0))

    assert kernel.kept_records(body, [1, 0] * 3, 0)[0] == kernel.encode(written[::2], 0, 0)
    with pytest.raises(Refused, match="follow the last"):
        kernel.record_keys(body + b"\0", 6)
