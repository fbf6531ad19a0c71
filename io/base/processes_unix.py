"""This module implements `base/processes.py` for Linux and macOS. Its docstrings hold for every system."""

import os
import resource
import select
import selectors
import signal
import sys
from collections.abc import Mapping
from contextlib import suppress
from typing import TYPE_CHECKING, Any, BinaryIO

from odradek.io.base.signals import endings

if TYPE_CHECKING:
    from odradek.io.base.forking.starter import Child

OWN_SESSION: dict[str, Any] = {"start_new_session": True}
"""The options of `subprocess.Popen` for a child that does not get the terminal's ^C."""

NICENESS = 10

PARENT_LOOK_S = 0.5
"""Time between two checks of the parent process, if the system does not report its end."""


def request_stop(child: Child) -> None:
    """Request the orderly stop of a node that this process owns (`serve --owned`), also of a suspended one."""
    child.send_signal(signal.SIGTERM)
    resume(child)


def suspend(child: Child) -> None:
    """Give a child no processor time until `resume`."""
    child.send_signal(signal.SIGSTOP)


def resume(child: Child) -> None:
    """Continue a child, if it is suspended."""
    child.send_signal(signal.SIGCONT)


def kill(child: Child) -> None:
    """End a child at once, unless it has ended."""
    child.kill()


def kill_by_id(pid: int) -> None:
    """Like `kill`, for a child whose handle belongs to another thread."""
    with suppress(ProcessLookupError):
        os.kill(pid, signal.SIGKILL)


def run_in_foreground(command: list[str], environment: Mapping[str, str]) -> int:
    """Run a command with the streams of this process, and return its exit code as a shell reports it. Signals go to the
    command from then on. Raises OSError if it cannot be started."""
    import subprocess  # noqa: PLC0415 - start-up time

    child = subprocess.Popen(command, env=environment, close_fds=False)

    def forward(number: int, frame: object) -> None:
        if number not in (signal.SIGINT, signal.SIGQUIT) or not _in_foreground():
            child.send_signal(number)

    for number in (*endings(), signal.SIGQUIT, signal.SIGUSR1, signal.SIGUSR2):
        signal.signal(number, forward)
    code = child.wait()
    return code if code >= 0 else 128 - code


def _in_foreground() -> bool:
    """Whether this process is in the foreground of a terminal.

    If so, the terminal sends ^C to the command too, and many programs abort when they receive a second SIGINT.
    """
    with suppress(OSError), open("/dev/tty", "rb", buffering=0) as terminal:
        return os.tcgetpgrp(terminal.fileno()) == os.getpgrp()
    return False


def wait_until_readable(pipe: int, timeout_s: float) -> bool:
    """Wait until a pipe has bytes or has ended. Returns False after the timeout."""
    with selectors.DefaultSelector() as selector:  # A large host has descriptors that `select` refuses.
        selector.register(pipe, selectors.EVENT_READ)
        return bool(selector.select(max(0.0, timeout_s)))


def writable_bytes(fd: int, wait: bool) -> int:
    """Return how many bytes the next write may have. Without `wait`, that write will not block, and the number may be
    0. With it, this call or that write waits until the descriptor takes them."""
    _, writable, _ = select.select((), (fd,), (), None if wait else 0)
    return select.PIPE_BUF if writable else 0


def standard_input() -> BinaryIO:
    """Return the standard input. A thread that waits for it delays neither a signal nor other threads."""
    return open(sys.stdin.fileno(), "rb", closefd=False)


async def wait_for_owner() -> bool:
    """Wait in a node for the process that owns it, and whose pipe is its standard input. Returns True when the owner
    has ended, and False for a `request_stop` that does not come as a signal."""
    import trio  # noqa: PLC0415 - only a node needs them

    from odradek.io.base.system import system  # noqa: PLC0415

    async def wait_for(fd: int | None) -> None:
        if fd is not None:
            await trio.lowlevel.wait_readable(fd)
        else:
            parent = os.getppid()
            while os.getppid() == parent:
                await trio.sleep(PARENT_LOOK_S)
        nursery.cancel_scope.cancel()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(wait_for, 0)
        nursery.start_soon(wait_for, system.parent_end())
    return True


def lower_priority() -> None:
    """Let other processes run before this one. Raises OSError."""
    os.nice(NICENESS)


def variables(pairs: Mapping[str, str]) -> dict[str, str]:
    """Return the environment of another process with its names spelled as in `os.environ`."""
    return dict(pairs)


def temporary_folder(environment: Mapping[str, str]) -> str:
    """Return the folder for temporary files of a process with this environment."""
    return environment.get("TMPDIR", "/tmp")


def file_limit() -> int | None:
    """Return how many files this process may open; None if the system does not report that."""
    return resource.getrlimit(resource.RLIMIT_NOFILE)[0]


def peak_memory_bytes() -> int | None:
    """Return the highest resident memory of this process so far; None if the system does not report that."""
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * (1 if sys.platform == "darwin" else 1024)
