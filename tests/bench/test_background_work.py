"""The measurements of a backfill and of compaction print their figures."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.bench.test_versus import number, tables


def only_row(module, *arguments):
    command = [sys.executable, "-m", module, "--trials", "1", *arguments]
    ((row,),) = tables(subprocess.check_output(command, cwd=Path(__file__).parents[2], text=True))
    return row


def test_the_backfill_reads_from_the_slow_disk():
    if os.geteuid() != 0 or not all(map(os.path.exists, ("/dev/fuse", "/dev/loop-control"))):
        pytest.skip("this needs root, FUSE and loop devices")

    row = only_row("tests.bench.backfill", "--seconds", "1", "--tls")

    assert all(number(cell) > 0 for cell in row.values())


def test_a_pass_of_compaction_is_measured():
    row = only_row("tests.bench.versus.cleaners", "--keys", "5000", "--brokers", "odradek")

    assert number(row["µs for a new record"]) > 0
