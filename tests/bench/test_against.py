"""The bench measures a broker that it did not start, and leaves it as it was."""

import subprocess
import sys
from pathlib import Path

from confluent_kafka.admin import AdminClient, NewTopic

from odradek.io.testing import Broker


def bench(*words):
    called = [sys.executable, "-m", "tests.bench", "--quick", *map(str, words)]
    return subprocess.run(
        called, cwd=Path(__file__).parents[2], capture_output=True, text=True, timeout=300, check=False
    )


def test_both_sides_have_figures_and_only_the_topics_of_the_bench_are_deleted():
    with Broker() as other:
        admin = AdminClient({"bootstrap.servers": other.bootstrap_servers})
        admin.create_topics([NewTopic("bench", 1)])["bench"].result(60)
        load = ("--only", "produce,native,raw", "--shapes", "large", "--partitions", 1, "--megabytes", 4)

        done = bench("--against", other.bootstrap_servers, "--pid", other.pid, "--guarded", *load)

        assert done.returncode == 0, done.stderr
        assert list(admin.list_topics(timeout=60).topics) == ["bench"]
    head, _, first, *_ = (map(str.strip, line.split("|")) for line in done.stdout.splitlines() if "|" in line)
    row = dict(zip(head, first, strict=True))
    assert all(row[column][0].isdigit() for column in ("odradek", "other", "/other"))
