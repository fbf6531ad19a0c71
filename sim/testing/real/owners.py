"""This module finds the process that has opened a local TCP connection. All instances of a service connect to the same
addresses, so only the operating system can distinguish them."""

import os
import subprocess
import sys
from collections.abc import Collection, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

LSOF_S_MAX: Final = 10


def owning_session(client_port: int, sessions: Collection[int]) -> int | None:
    """Return which of these sessions of processes has a connection from this port, if any."""
    find = owners_from_proc if sys.platform == "linux" else owners_from_lsof
    return next(find(client_port, sessions), None)


def owners_from_proc(client_port: int, sessions: Collection[int]) -> Iterator[int]:
    """Yield the owning sessions, as Linux shows them."""
    entries = [line.split() for table in Path("/proc/net").glob("tcp*") for line in table.read_text().splitlines()]
    sockets = {f"socket:[{entry[9]}]" for entry in entries if entry[1].endswith(f":{client_port:04X}")}
    for session in sessions:
        for pid in processes_of(session):
            with suppress(OSError):  # The process has ended.
                if not sockets.isdisjoint(_open_files(pid)):
                    yield session


def processes_of(session: int) -> Iterator[int]:
    """Yield the ids of the processes in a session; none without Linux."""
    for pid in map(int, filter(str.isdecimal, os.listdir("/proc") if sys.platform == "linux" else [])):
        with suppress(OSError):
            if os.getsid(pid) == session:
                yield pid


def _open_files(pid: int) -> Iterator[str]:
    for descriptor in Path(f"/proc/{pid}/fd").iterdir():
        with suppress(OSError):
            yield os.readlink(descriptor)


def owners_from_lsof(client_port: int, sessions: Collection[int]) -> Iterator[int]:
    """Yield the owning sessions, as `lsof` shows them. It is part of macOS."""
    command = ["lsof", "-nPt", f"-iTCP:{client_port}"]
    with suppress(OSError, subprocess.TimeoutExpired):
        for pid in subprocess.run(command, capture_output=True, timeout=LSOF_S_MAX, check=False).stdout.split():
            if (session := os.getsid(int(pid))) in sessions:
                yield session
