"""The bench of small requests still runs."""

import subprocess
import sys

from tests.bench.__main__ import LOADS
from tests.bench.sides import CHECKOUT
from tests.bench.test_versus import number, tables


def test_each_load_has_a_processor_time():
    options = ("--only", "small", "--quick", "--guarded", "--durability", "replicated")
    done = subprocess.run(
        [sys.executable, "-m", "tests.bench", *options], cwd=CHECKOUT, capture_output=True, text=True, check=False
    )

    assert done.returncode == 0, done.stderr
    (table,) = tables(done.stdout)
    assert [number(row["median"]) > 0 for row in table if "broker CPU" in row["measure"]] == [True] * len(LOADS)
