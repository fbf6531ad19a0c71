"""The warden is a small process that ends a scenario's processes when the caller of `simulate` dies.

This works even after `kill -9`. The warden needs only the standard library, so that it starts quickly.

Invariant: it signals only the process groups that were passed to `watch` and not yet to `forget`.
"""

import os
import shutil
import signal
import subprocess
import sys
from contextlib import suppress


class Warden:
    """This context manager runs the warden process: `with Warden(home) as warden`.

    The groups that are still watched get their signal when the block ends or this process dies. In the latter case the
    directory `home` is removed too.
    """

    def __init__(self, home: str) -> None:
        self._process = subprocess.Popen(
            [sys.executable, "-I", "-S", __file__, home],
            bufsize=0,
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            start_new_session=True,
        )

    def watch(self, group: int, number: int = signal.SIGKILL) -> None:
        """Make the warden process send the signal `number` to a process group when the `with` block ends or this
        process dies. `group` is the id of the group's leader."""
        self._send(f"{group} {number:d}")

    def forget(self, group: int) -> None:
        """Stop watching a process group. Call this when its leader has ended, because another process may get its
        id."""
        self._send(f"{group} 0")

    def __enter__(self) -> Warden:
        return self

    def __exit__(self, *details: object) -> None:
        self._send("")  # A fork of this process may keep the pipe open.
        self._process.communicate()

    def _send(self, line: str) -> None:
        assert self._process.stdin is not None
        with suppress(BrokenPipeError):
            self._process.stdin.write(f"{line}\n".encode())


def _guard(home: str) -> None:
    watched: dict[int, int] = {}
    while (line := sys.stdin.readline()).strip():
        group, number = map(int, line.split())
        if number:
            watched[group] = number
        else:
            watched.pop(group, None)
    for group, number in watched.items():
        with suppress(ProcessLookupError, PermissionError):
            os.killpg(group, number)
    if not line:
        shutil.rmtree(home, ignore_errors=True)


if __name__ == "__main__":
    _guard(sys.argv[1])
