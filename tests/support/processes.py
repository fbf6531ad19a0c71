"""These helpers find the processes that a test has started, directly or not, and check that they end."""

import os
import signal
import subprocess
import time
from collections.abc import Collection
from contextlib import suppress

END_S = 30


def descendants(pid: int) -> dict[int, str]:
    """The command of each running process below this one, by its id."""
    table, found, parents = _running(), {}, {pid}
    while children := {child: command for child, (parent, command) in table.items() if parent in parents}:
        found |= children
        parents = set(children)
    return found


def survivors(pids: Collection[int]) -> dict[int, str]:
    """Wait up to `END_S` for these processes to end. Kill those that remain, and return their commands by process
    id."""
    until = time.monotonic() + END_S
    while (left := {pid: fields[1] for pid, fields in _running().items() if pid in pids}) and time.monotonic() < until:
        time.sleep(0.1)
    for pid in left:
        with suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
    return left


def _running() -> dict[int, tuple[int, str]]:
    """The parent and the command of each process that is no zombie."""
    command = ["ps", "-A", "-ww", "-o", "pid=", "-o", "ppid=", "-o", "stat=", "-o", "args="]
    lines = subprocess.run(command, capture_output=True, text=True, errors="replace", timeout=60, check=True).stdout
    table = [line.split(None, 3) for line in lines.splitlines()]
    return {int(fields[0]): (int(fields[1]), fields[-1]) for fields in table if not fields[2].startswith("Z")}
