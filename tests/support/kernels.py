"""This module runs the installed record kernel beside its interpreted source, and compares all that they return."""

import sys
from hashlib import blake2b
from importlib.util import module_from_spec, spec_from_file_location
from pathlib import Path
from unittest.mock import patch

from odradek.core import records
from odradek.core.errors import Refused
from odradek.core.records import fields as installed


def from_source(name):
    spec = spec_from_file_location(f"interpreted_{name}", Path(records.__file__).with_name(f"{name}.py"))
    module = module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


interpreted = from_source("fields")
with (
    patch.dict(sys.modules, {"odradek.core.records.fields": interpreted}),
    patch.object(records, "fields", interpreted),
):
    WALKS = (installed.RecordWalk, interpreted.RecordWalk, from_source("strided").StridedWalk)


def walked(kind, body, count, work_max):
    """The work of each slice, and then the result of the walk or its error."""
    walk = kind(body, 0, count)
    slices = []
    try:
        while not walk.done:
            slices.append(walk.advance(work_max))
    except Refused as refusal:
        return slices, refusal.message
    return slices, (walk.delta_min, walk.delta_max, walk.keyless, walk.headers)


def stepped(kernel, body, count):
    """The records that a cursor reads, and its error or None."""
    cursor = kernel.RecordCursor(memoryview(body))
    rows = []
    try:
        for _ in range(count):
            cursor.step()
            rows.append((cursor.offset_delta, cursor.timestamp_delta, cursor.key(), cursor.value(), cursor.headers()))
    except Refused as refusal:
        return rows, refusal.message
    return rows, None


def outcome(function, *arguments):
    try:
        return function(*arguments)
    except IndexError:
        return "IndexError"
    except (Refused, ValueError) as error:
        return str(error)


def mapped(kernel, body):
    """Take some bytes as keys, and return which of them stay: the newer half, and the older half."""
    keys = [None if byte == 1 else bytes(byte % 11) for byte in body[:16]]
    table = kernel.KeyTable(9, blake2b(digest_size=16).copy)
    newer = bytearray(b"\1" * len(keys[8:]))
    older = bytearray(b"\1" * len(keys[:8]))
    table.add(keys[8:], newer)
    table.mark_older(keys[:8], older)
    return newer, older, table.used


def readings(kernel, body, count):
    scan = kernel.SchemaIdScan(body, count)
    return {
        "cursor": stepped(kernel, body, count),
        "decode": kernel.decode(body, count, 0, 0),
        "far": kernel.decode(body, min(count, 2), (1 << 63) - 1, -(1 << 63)),
        "head": outcome(kernel.record_head, body),
        "ends": outcome(kernel.record_ends, body, 0, count),
        "headers": outcome(kernel.decode_headers, body),
        "keys": outcome(kernel.record_keys, body, count),
        "kept": outcome(kernel.kept_records, body, [index % 3 for index in range(1, count + 1)], 1 << 63),
        "table": mapped(kernel, body),
        "hash": kernel.murmur2(body),
        "schemas": (outcome(scan.advance, 100), scan.prefixes),
    }


def compare_walks(body, count, work_max=512):
    """Return the result or the error of a walk, on which all kinds of walks must agree, slice by slice."""
    first, *others = [walked(kind, body, count, work_max) for kind in WALKS]
    assert others == [first, first]
    assert all(0 < work <= work_max for work in first[0])
    return first[1]


def compare(body, count, work_max=512):
    """Fail if the kernels differ for these bytes, or if a walk accepts records that cannot be read."""
    found = readings(installed, body, count)
    assert found == readings(interpreted, body, count)
    rows, error = found["cursor"]
    assert list(zip(*found["decode"][0], strict=True)) == rows
    if isinstance(compare_walks(body, count, work_max), tuple):
        assert error is None
        assert found["keys"][0] == [row[2] for row in rows]
