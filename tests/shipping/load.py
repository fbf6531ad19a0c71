"""This module runs `writer.py` against a release while a test changes it."""

import json
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from uuid import uuid4

from tests.shipping.control_plane import POD_WAIT
from tests.shipping.release import Release
from tests.support.waiting import wait_until

TOPIC = "load"


@contextmanager
def under_load(release: Release, settings: dict[str, str], change: str) -> Iterator[Path]:
    """Write during the block, and check that no write fails and that each record is read once. Yields the path of the
    writer's log."""
    prefix = uuid4().hex[:8]
    log_path = release.plane.network.home / f"writer-{prefix}.log"
    settings = settings | {"bootstrap.servers": f"odradek.{release.domain}:9092"}
    script = Path(__file__).with_name("writer.py")
    command = release.plane.network.with_names(sys.executable, "-P", script, json.dumps(settings), TOPIC, prefix)
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with open(log_path, "w") as log, subprocess.Popen(command, stderr=log, **pipes) as writer:
        try:
            wait_until(lambda: "delivered" in log_path.read_text(), "the first write", **POD_WAIT)
            yield log_path
            assert writer.poll() is None
            outcome = json.loads(writer.communicate(timeout=200)[0])
        finally:
            writer.kill()
    assert (outcome["failed"], outcome["unsent"]) == ([], 0), outcome["failed"][:3]
    stored = [value for value in release.odradek("consume", TOPIC, "-e").split() if value.startswith(prefix)]
    assert sorted(stored) == sorted(outcome["acknowledged"])
    print(f"{change}: {len(stored)} records, of which the slowest took {outcome['slowest_s']:.1f} s")
