"""The comparison with Apache Kafka starts both brokers, and has a figure for each side."""

import subprocess
import sys
from pathlib import Path

from tests.support.jvm import jars


def test_every_side_has_figures_for_the_chosen_rows():
    jars()
    called = [sys.executable, "-m", "tests.bench.versus", "--quick", "--rows", "compacted,librdkafka"]
    called += ["--sides", "sync,kafka"]

    done = subprocess.run(called, cwd=Path(__file__).parents[2], capture_output=True, text=True, check=False)

    assert done.returncode == 0, done.stderr
    head, _, *rows = (line[2:-2].split(" | ") for line in done.stdout.splitlines() if line.startswith("|"))
    assert head[1:3] == ["sync", "kafka"]
    assert [row[0] for row in rows] == ["produce compacted", "produce librdkafka", "consume librdkafka"]
    assert all(float(cell.split()[0].replace(",", "")) > 0 for row in rows for cell in row[1:3])
