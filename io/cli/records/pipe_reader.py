"""This module finds out whether the program that reads standard output has taken what was written.

A pipe holds thousands of small records. A reader that ends, such as `head -1` or a worker that fails, drops them all.
So a member of a group writes one portion of records at a time, and counts it only once the pipe is empty. The first
portions are single records, and later ones grow while the reader is quick.

A parent process may read only after the command has exited. Waiting for it would never end, so then the command writes
the other records too, and counts none of them. Only Linux shows a writer what its pipe holds; on other systems, every
record seems to be read at once.
"""

import os
import select
import stat
import sys
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from time import monotonic, sleep

from odradek.io.base.system_support import UNIX

SINGLE_RECORDS = 1000
"""This many records are written one at a time, because a reader takes all that the pipe has, also if it needs less."""
PORTION_RECORDS_MAX = 16_384
PORTION_S = 0.1
"""A portion that is read within this time doubles the next one, and a slower portion halves it."""
FIRST_READ_WAIT_S = 5.0
"""How long a parent process may take to read the first record."""
READ_WAIT_S = 30.0
"""How long it may take for a later portion: a parent that has begun to read is probably working."""
GRACE_S = 2.0
"""A reader holds up a rebalance for at most this long."""
FIRST_PAUSE_S, PAUSE_MAX_S = 0.00005, 0.02


class PipeReader:
    """The program at the other end of standard output. `will_exit` says that the command ends by itself, so that a
    parent may wait for that. With `watch` false, or if the output is no pipe, all that is written counts as read."""

    def __init__(self, will_exit: bool, watch: bool = True) -> None:
        self.is_watched = False
        with suppress(OSError, ValueError):  # Standard output is not a file.
            self.is_watched = watch and UNIX and stat.S_ISFIFO(os.fstat(sys.stdout.fileno()).st_mode)
        self.portion = 1 if self.is_watched else sys.maxsize
        """The most records to write before the next call of `await_read`."""
        self._will_exit = will_exit
        self._portions_read = 0
        self._has_given_up = False

    def has_read_all(self) -> bool:
        if not self.is_watched:
            return True
        from fcntl import ioctl  # noqa: PLC0415 - Windows lacks both modules
        from termios import FIONREAD  # noqa: PLC0415

        return not any(ioctl(sys.stdout.fileno(), FIONREAD, bytes(4)))

    def await_read(self, keep_alive: Callable[[], bool]) -> None:
        """Wait until the pipe is empty, and call `keep_alive` meanwhile. The wait also ends if the reader seems to wait
        for the command's exit, and soon after `keep_alive` returns False. Raises BrokenPipeError if the reader has
        ended without emptying the pipe."""
        if not self.is_watched:
            return
        closing = select.poll()
        closing.register(sys.stdout, select.POLLERR)
        began = monotonic()
        check_at = began + (READ_WAIT_S if self._portions_read else FIRST_READ_WAIT_S)
        pause_s = FIRST_PAUSE_S
        while not self.has_read_all():
            if closing.poll(0) and not self.has_read_all():
                raise BrokenPipeError
            if self._will_exit and monotonic() > check_at:
                self._has_given_up = _may_be_read_by_ancestor()
                check_at += READ_WAIT_S
            if self._has_given_up or (not keep_alive() and monotonic() > began + GRACE_S):
                return
            sleep(pause_s)
            pause_s = min(2 * pause_s, PAUSE_MAX_S)
        self._has_given_up = False
        self._portions_read += 1
        is_quick = self._portions_read >= SINGLE_RECORDS and monotonic() - began < PORTION_S
        self.portion = min(2 * self.portion, PORTION_RECORDS_MAX) if is_quick else max(1, self.portion // 2)


def _may_be_read_by_ancestor() -> bool:
    """False if the reader is known to run beside this command, as in a shell's pipeline. Such a reader does not wait
    for the command's exit, however slow it is."""
    pipe = f"pipe:[{os.fstat(sys.stdout.fileno()).st_ino}]"
    pid = os.getppid()
    try:
        if os.readlink(f"/proc/self/fd/{sys.stdout.fileno()}") != pipe:  # Anyone can open a named pipe later.
            return True
        while pid > 0:
            process = Path(f"/proc/{pid}")
            if _has_read_end(process, pipe):
                return True
            pid = int((process / "stat").read_bytes().rpartition(b")")[2].split()[1])
    except OSError:  # The ancestors of another user, such as sshd, are hidden. Only a hidden parent leaves doubt.
        return pid == os.getppid()
    return os.getppid() == 0  # The parent is outside of this container.


def _has_read_end(process: Path, pipe: str) -> bool:
    for descriptor in (process / "fd").iterdir():
        with suppress(FileNotFoundError):  # It was closed meanwhile.
            if os.readlink(descriptor) == pipe and descriptor.lstat().st_mode & stat.S_IRUSR:
                return True
    return False
