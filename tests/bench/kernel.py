"""Prints the processor time for one record with the installed record kernel, beside the interpreted one.

python -m tests.bench.kernel
"""

import time
from random import Random
from statistics import median

from odradek.core.records.read import Record
from tests.bench.table import markdown
from tests.support.kernels import WALKS, installed, interpreted

TRIALS, CALLS = 15, 40
HEADERS = ((b"trace", bytes(16)), (b"type", b"order"))


def batches():
    """Batches of about 16 kB, as the Java client sends them, and the batch of a small request."""
    rng = Random(1)
    sizes = [rng.randint(100, 300) for _ in range(62)]
    for name, value_sizes, headers in (
        ("values of one size", [200] * 62, ()),
        ("values of many sizes", sizes, ()),
        ("many sizes, two headers", sizes, HEADERS),
        ("a single record", [200], ()),
    ):
        yield name, [Record(n, n // 9, b"key-%06d" % n, bytes(size), headers) for n, size in enumerate(value_sizes)]


def operations(kernel, walk, records):
    body, count = kernel.encode(records, 0, 0), len(records)
    view = memoryview(body)
    return [
        lambda: walk(view, 0, count).advance(512),
        lambda: kernel.record_keys(body, count),
        lambda: kernel.decode(body, count, 0, 0),
        lambda: kernel.encode(records, 0, 0),
    ]


def call_ns(operation):
    began = time.thread_time_ns()
    for _ in range(CALLS):
        operation()
    return (time.thread_time_ns() - began) / CALLS


def main():
    if not installed.COMPILED:
        raise SystemExit("the record kernel is not compiled: install Odradek again, with a C compiler")
    rows = [["ns for a record: compiled / interpreted", "check", "keys, for compaction", "decode", "encode"]]
    for name, records in batches():
        cells = []
        sides = operations(installed, WALKS[0], records), operations(interpreted, WALKS[-1], records)
        for pair in zip(*sides, strict=True):
            trials = [[call_ns(operation) / len(records) for operation in pair] for _ in range(TRIALS)]
            fast, slow = map(median, zip(*trials, strict=True))
            cells.append(f"{fast:,.0f} / {slow:,.0f} ({slow / fast:.1f} ×)")
        rows.append([name, *cells])
    print(markdown(rows))


if __name__ == "__main__":
    main()
