"""A slice of `tiering.py`."""

import os
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from tests.compat import tiering
from tests.compat.conftest import present
from tests.compat.harness import CLIENTS
from tests.support import seaweed
from tests.support.processes import descendants, survivors
from tests.support.waiting import wait_until


@pytest.mark.timeout(600)
@pytest.mark.expects_errors("the bucket fails")
def test_consumers_read_from_the_bucket_through_kills_and_after_all_disks_are_lost():
    for name in tiering.READERS:
        present(CLIENTS[name])

    requests = tiering.run(records=2400, kills=2, seed=1)

    assert set(requests) == {"pass", *tiering.WEATHER}


@pytest.mark.timeout(600)
def test_sigterm_ends_what_the_command_has_started():
    seaweed.program()
    command, root = [sys.executable, "-m", "tests.compat.tiering"], Path(__file__).parents[2]
    with (
        tempfile.TemporaryDirectory() as home,  # The path of `tmp_path` is too long for SeaweedFS's sockets.
        subprocess.Popen(command, cwd=root, env=os.environ | {"TMPDIR": home}) as process,
    ):
        try:
            wait_until(
                lambda: [log.stat().st_size for log in Path(home).glob("weed-*/log")],
                "the start of SeaweedFS",
                accept=any,
            )
            started = descendants(process.pid)
        finally:
            process.terminate()

        assert started
        assert survivors([process.pid, *started]) == {}
        assert os.listdir(home) == []
