"""Quix Streams runs unchanged on simulated time, with its state in RocksDB and with an older confluent-kafka."""

import os
import subprocess
import sys
from pathlib import Path


def test_a_running_sum_is_exact_through_kills_and_the_seed_repeats(frameworks_python):
    where = [frameworks_python, "-c", "import sysconfig; print(sysconfig.get_path('purelib'))"]
    libraries = subprocess.run(where, capture_output=True, text=True, check=True).stdout.strip()
    environment = os.environ | {"PYTHONPATH": os.pathsep.join(filter(None, (libraries, os.environ.get("PYTHONPATH"))))}
    command = [sys.executable, Path(__file__).with_name("quix_scenario.py"), "1", "1"]

    result = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)

    assert result.returncode == 0, result.stderr
    first, again = result.stdout.split()
    assert first == again
