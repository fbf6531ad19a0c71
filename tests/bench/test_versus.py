"""The measures of `tests.bench.versus` print their figures. Kafka and 0.5.0 are left out: they take long to start."""

import subprocess
import sys
from pathlib import Path

from tests.support.jvm import jars


def quick_output(*arguments):
    jars()
    called = [sys.executable, "-m", "tests.bench.versus", "--quick", *arguments]
    done = subprocess.run(called, cwd=Path(__file__).parents[2], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout


def tables(output):
    """Yield each table as a list of rows, which map headings to cells."""
    for paragraph in output.split("\n\n"):
        if paragraph.startswith("|"):
            head, _, *rows = (line[2:-2].split(" | ") for line in paragraph.splitlines())
            yield [dict(zip(head, row, strict=True)) for row in rows]


def number(cell):
    return float(cell.split()[0].replace(",", ""))


def test_each_chosen_row_has_a_rate():
    (rows,) = tables(quick_output("--rows", "compacted,librdkafka", "--sides", "sync"))

    loads = [row["load: thousand records/s (µs each)"] for row in rows]
    assert loads == ["produce compacted", "produce librdkafka", "consume librdkafka"]
    assert all(number(row["sync"]) > 0 for row in rows)


def test_production_measures_and_counts_the_records_that_reach_the_group():
    output = quick_output("production", "--rows", "fixed", "--sides", "sync", "--counts")

    (times,), (counts,) = tables(output)
    assert (times["load"], times["side"]) == ("fixed", "sync")
    assert all(number(times[name]) > 0 for name in ("records/s", "µs/record", "p50 ms", "commits/s"))
    assert all(number(counts[name]) > 0 for name in ("requests", "Produce", "FetchFollower", "steps"))
    if "System calls and syncs were not counted" in output:
        assert counts["system calls"] == counts["syncs"] == "not counted"
    else:
        assert number(counts["system calls"]) > number(counts["syncs"]) > 0
