"""`odradek partition losses` and health, on a real broker that has recorded a loss."""

import json
import subprocess
import sys
from pathlib import Path

from odradek.core.log.files.losses import LOSSES_FILE, Loss, LossList
from odradek.io.testing import Broker


def odradek(broker, *words):
    command = [sys.executable, "-P", "-m", "odradek.io.main", *words, "-b", f"127.0.0.1:{broker.port}"]
    return subprocess.run(command, capture_output=True, text=True, timeout=120, check=False).stdout


def test_health_reports_a_loss_until_it_is_dismissed():
    losses = LossList()
    losses.by_number[1] = Loss(1, "events", 0, 2, 5, 0)
    with Broker() as broker:
        (Path(broker.data_dir) / LOSSES_FILE).write_bytes(losses.encode())
        broker.restart()
        assert "events-0 offsets 2 to 4" in odradek(broker, "cluster", "health")

        assert json.loads(odradek(broker, "partition", "losses", "--dismiss", "-o", "json"))["topic"] == "events"
        assert "data-loss" not in odradek(broker, "cluster", "health")
        assert odradek(broker, "partition", "losses", "-o", "json") == ""
