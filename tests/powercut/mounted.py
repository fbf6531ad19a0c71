"""This module gives a test a directory whose power can be cut: a Volume that another process mounts.

Invariant: it is unmounted when it is closed or its owner dies.
"""

import subprocess
import sys
import tempfile
from functools import cache
from pathlib import Path

SERVE = Path(__file__).with_name("serve.py")


class NotHere(Exception):
    """No FUSE file system can be mounted here; the message says why."""


class Mounted:
    def __init__(self) -> None:
        self.path = tempfile.mkdtemp(prefix="odradek-power-")
        pipe = subprocess.PIPE
        self.process = subprocess.Popen(
            [sys.executable, str(SERVE), self.path],
            stdin=pipe,
            stdout=pipe,
            text=True,
            start_new_session=True,  # a signal to the test's group must not keep it from unmounting
        )
        answer = self._answer()
        if answer != "ready":
            self.close()
            raise NotHere(answer)

    def new(self, seed: int) -> None:
        """An empty volume in place of the one there was; descriptors of that one fail from now on."""
        self._tell(f"new {seed}")

    def power(self, mood: int) -> None:
        """Cut the power; see `volume.power` for the mood.  Descriptors fail, what is left is there to be opened."""
        self._tell(f"power {mood}")

    def room(self, size: int) -> None:
        """Let only so many bytes be written from now on, and those that files give back."""
        self._tell(f"room {size}")

    def close(self) -> None:
        assert self.process.stdin is not None
        assert self.process.stdout is not None
        self.process.stdin.close()
        self.process.wait()
        self.process.stdout.close()

    def _tell(self, order: str) -> None:
        assert self.process.stdin is not None
        self.process.stdin.write(order)
        self.process.stdin.flush()
        answer = self._answer()
        assert answer == "ready", answer

    def _answer(self) -> str:
        assert self.process.stdout is not None
        return self.process.stdout.readline().strip() or "the file system's process ended"


@cache
def why_not_here() -> str:
    """Why no power can be cut on this machine; empty where it can."""
    if sys.platform == "win32":
        return "Windows has no FUSE"
    try:
        Mounted().close()
    except NotHere as why:
        return str(why)
    return ""
