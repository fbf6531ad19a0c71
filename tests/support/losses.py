"""This module stages an unclean election on three real nodes, after which one of them truncates acknowledged
records."""

import subprocess
import sys
from pathlib import Path

from odradek.core.log.files.losses import LOSSES_FILE
from odradek.io.testing import Cluster
from tests.docs.scenarios.records import AWKWARD, write
from tests.support.waiting import wait_until

SHORT_SESSIONS = {"broker.session.timeout.ms": "3000", "broker.heartbeat.interval.ms": "300"}


def run_command(cluster: Cluster, *words: str) -> str:
    """Repeat a command at node 1 until it succeeds, and return its output."""
    command = [sys.executable, "-P", "-m", "odradek.io.main", *words, "-b", cluster.nodes[0].bootstrap_servers]
    results = []

    def succeeds() -> bool:
        results.append(subprocess.run(command, capture_output=True, text=True, timeout=120, check=False))
        return results[-1].returncode == 0

    wait_until(succeeds, f"{words} to succeed")
    return results[-1].stdout


def cut_after_an_election(cluster: Cluster) -> None:
    """Force an unclean election after which partition `events-0` has only the record `kept`. Node 2 had `AWKWARD` after
    it, and sets those records aside."""
    first, second, third = cluster.nodes
    run_command(cluster, "topic", "create", "events", "-c", "min.insync.replicas=1")
    run_command(cluster, "partition", "reassign", "events:0=2,3", "--wait")
    write(first.bootstrap_servers, "events", [{"value": b"kept"}])
    third.stop()
    write(first.bootstrap_servers, "events", [record | {"partition": 0} for record in AWKWARD])
    second.stop()
    third.start()
    run_command(cluster, "partition", "elect", "--unclean", "events:0")
    second.start()
    wait_until(Path(second.data_dir, LOSSES_FILE).exists, "node 2 to record a loss")
