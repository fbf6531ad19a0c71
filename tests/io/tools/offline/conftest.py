"""A data directory that a real broker wrote, and the command `odradek log`."""

import json
import shutil
from pathlib import Path

import pytest

from odradek.io.main import main
from odradek.io.testing import Broker
from odradek.io.tools.offline.dump import Dump, Selection
from tests.io.tools.offline.stored_files import fill
from tests.support.waiting import wait_until


@pytest.fixture(scope="module")
def stored(tmp_path_factory):
    """One directory three times: after a kill, after a clean stop, and with its node running."""
    home = tmp_path_factory.mktemp("stored")
    config = {"log.cleaner.backoff.ms": "50", "offsets.topic.num.partitions": "1"}
    with Broker(config=config, durability="sync") as broker:
        fill(broker.bootstrap_servers)
        root = Path(broker.data_dir)
        wait_until(
            lambda: any("cleaned" in row for row in Dump(Selection(topic="table")).rows(root)),
            "the cleaner",
            details=broker.log,
        )
        broker.config["log.cleaner.enable"] = "false"
        for name, finish in (("killed", broker.kill), ("stopped", broker.stop)):
            finish()
            shutil.copytree(root, home / name, ignore=shutil.ignore_patterns("*reserve*", ".*.tmp"))
            broker.start()
        yield {"killed": home / "killed", "stopped": home / "stopped", "running": root}


@pytest.fixture
def log(capfd):
    """Runs the command, and returns its rows of one kind, or all."""

    def run(*words, code=0, kind=None):
        got = main(["log", *map(str, words), "-o", "json"])
        out, run.err = capfd.readouterr()
        assert code in (None, got), (out[-2000:], run.err)
        return [row for row in map(json.loads, out.splitlines()) if kind is None or row["kind"] == kind]

    return run


@pytest.fixture
def copy(stored, tmp_path):
    return shutil.copytree(stored["stopped"], tmp_path / "copy")
