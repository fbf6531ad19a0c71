"""A Flink job with an exactly-once sink moves from Apache Kafka with its checkpoint, after kills on both sides.

Not part of the suite:  pytest tests/jvm/mirror/by_command.py
"""

import subprocess
from collections import Counter
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.jvm.mirror.move import committed, move
from tests.jvm.pipeline import KEYS
from tests.support.jvm import compiled, java
from tests.support.mirroring import mirror_command
from tests.support.waiting import wait_until


@contextmanager
def flink(servers, folder):
    """It goes on from the last checkpoint in the folder, and ends with `kill -9`."""
    class_path = compiled(Path(__file__).parents[1] / "flink" / "FlinkCount.java", using="flink")
    flags = (f"-Djava.io.tmpdir={folder}", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn")
    command = java(class_path, "FlinkCount", "datastream", servers, folder / "checkpoints", flags=flags)
    with (folder / "flink.log").open("ab") as log, subprocess.Popen(command, stdout=log, stderr=log) as process:
        try:
            yield process
        finally:
            process.kill()


def checkpoint(folder):
    return max((int(path.name[4:]) for path in folder.glob("checkpoints/*/chk-*")), default=0)


@pytest.mark.timeout(1800)
def test_flink_goes_on_from_its_checkpoint(tmp_path):
    def counted(servers, process):
        assert process.poll() is None, (tmp_path / "flink.log").read_text(errors="replace")[-6000:]
        return len(committed(servers, "counts")) >= run.fed

    with move(tmp_path) as run:
        with flink(run.old, tmp_path) as job:
            with run.load():
                run.start_mirror()
                run.kill_everything_once(1)
                assert mirror_command("verify", *run.both)[0]["result"] == "same"
            wait_until(lambda: counted(run.old, job), "Flink at the source")
            last = checkpoint(tmp_path)  # A later one has no transaction that waits for its commit.
            wait_until(lambda: checkpoint(tmp_path) > last + 2, "two more checkpoints")
        run.promote()
        run.feed_target(500)

        with flink(run.new, tmp_path) as job:
            wait_until(lambda: counted(run.new, job), "Flink at the target")
        lines = [tuple(map(int, row[3].split())) for row in committed(run.new, "counts")]

    assert sorted(number for number, _ in lines) == list(range(run.fed))
    counts = Counter(number % KEYS for number in range(run.fed))
    assert sorted((number % KEYS, n) for number, n in lines) == [
        (k, n + 1) for k in range(KEYS) for n in range(counts[k])
    ]
