"""This module implements `base/processes.py` for Windows, which has no signals between processes.

* `odradek.exe`, and the `python.exe` of a virtual environment, are launchers that run the real program as their child.
  So whatever is done to a process is done to its descendants too.
* An owner requests the stop of a node with a byte on the node's standard input, which passes through launchers.
* Pipes are polled. A read that blocks cannot be interrupted, and it blocks every other call on its handle, such as
  those which a library makes on the standard streams while it is loaded.
"""

import _winapi
import io
import msvcrt
import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Mapping
from contextlib import suppress
from stat import S_ISFIFO, S_ISREG
from typing import TYPE_CHECKING, Any, BinaryIO

from odradek.io.base.signals import endings
from odradek.io.base.windows import ancestry, api

if TYPE_CHECKING:
    from odradek.io.base.forking.starter import Child

assert sys.platform == "win32"

OWN_SESSION: dict[str, Any] = {"creationflags": subprocess.CREATE_NEW_PROCESS_GROUP}

KILLED = 128 + 9
"""The exit code of a process that was killed, as a shell on Unix reports it."""

KILL_WAIT_MS = 30_000
POLL_S = 0.005
OWNER_POLL_S = 0.05
WRITE_BYTES = 4096


def request_stop(child: Child) -> None:
    assert child.stdin is not None
    with suppress(OSError, ValueError):  # The process has ended, or its input is closed.
        os.write(child.stdin.fileno(), b"\n")
    resume(child)


def suspend(child: Child) -> None:
    resume(child)  # Windows counts suspensions, but one `resume` must be enough.
    for process in ancestry.with_descendants(child.pid):
        with suppress(OSError):
            api.NtSuspendProcess(process.handle)


def resume(child: Child) -> None:
    for process in ancestry.with_descendants(child.pid):
        with suppress(OSError):
            api.NtResumeProcess(process.handle)


def kill(child: Child) -> None:
    kill_by_id(child.pid)


def kill_by_id(pid: int) -> None:
    """This waits until the processes have ended, because only then are their files and ports free."""
    processes = ancestry.with_descendants(pid)
    for process in processes:
        with suppress(OSError):
            _winapi.TerminateProcess(process.handle, KILLED)
    for process in processes:
        process.has_ended(KILL_WAIT_MS)


def run_in_foreground(command: list[str], environment: Mapping[str, str]) -> int:
    """The console sends ^C to the command itself. SIGTERM comes only from this process, when its starter has ended."""
    program = shutil.which(command[0]) or command[0]  # Windows itself would not find a script such as `mvn.cmd`.
    child = subprocess.Popen([program, *command[1:]], env=environment)
    for number in endings():
        signal.signal(number, lambda *_: None)
    signal.signal(signal.SIGTERM, lambda *_: kill(child))
    while (code := child.poll()) is None:
        time.sleep(OWNER_POLL_S)
    return code - (1 << 32) if code >= 1 << 31 else code  # `sys.exit` takes only a signed number.


def wait_until_readable(pipe: int, timeout_s: float) -> bool:
    deadline = time.monotonic() + timeout_s
    while _waiting_bytes(pipe) == 0:
        if time.monotonic() >= deadline:
            return False
        time.sleep(POLL_S)
    return True


def writable_bytes(fd: int, wait: bool) -> int:
    """Windows does not show whether a pipe or a console would block, so only a file is written without waiting."""
    return WRITE_BYTES if wait or S_ISREG(os.fstat(fd).st_mode) else 0


def standard_input() -> BinaryIO:
    return io.BufferedReader(_PolledInput()) if S_ISFIFO(os.fstat(0).st_mode) else sys.stdin.buffer


async def wait_for_owner() -> bool:
    import trio  # noqa: PLC0415 - only a node needs it

    try:
        parent = ancestry.Process(os.getpid()).parent()
    except ProcessLookupError:
        return True
    while (waiting := _waiting_bytes(0)) == 0 and not (parent is not None and parent.has_ended()):
        await trio.sleep(OWNER_POLL_S)
    return not waiting


def lower_priority() -> None:
    api.SetPriorityClass(_winapi.GetCurrentProcess(), _winapi.BELOW_NORMAL_PRIORITY_CLASS)


def variables(pairs: Mapping[str, str]) -> dict[str, str]:
    return {name.upper(): value for name, value in pairs.items()}


def temporary_folder(environment: Mapping[str, str]) -> str:
    return environment.get("TMPDIR") or environment.get("TEMP", "")


def file_limit() -> int | None:
    return None


def peak_memory_bytes() -> int | None:
    return None


class _PolledInput(io.RawIOBase):
    """The standard input, if it is a pipe."""

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any, /) -> int:
        wait_until_readable(0, float("inf"))
        data = os.read(0, len(buffer))
        buffer[: len(data)] = data
        return len(data)


def _waiting_bytes(pipe: int) -> int | None:
    """Return the number of bytes that can be read from a pipe, or None at its end."""
    try:
        return int(_winapi.PeekNamedPipe(msvcrt.get_osfhandle(pipe))[0])
    except OSError:
        return None
