"""This module finds out whether the program that reads standard output has taken what was written.

A pipe holds hundreds of small records. A reader such as `head -1` would drop them all, after a share group has accepted
them. So the first records go through the pipe one at a time, and each counts only when it has been read.
"""

import os
import select
import stat
import sys
from contextlib import suppress
from time import monotonic

from odradek.io.base.system_support import UNIX

FOLLOWED_RECORDS_MAX = 1000
"""A reader that has taken this many records gets the rest at full speed."""
READ_WAIT_S = 5.0
"""All waits together take at most this long. The locks of records expire meanwhile, and a reader may begin only when
the command has ended."""


class PipeReader:
    """The program at the other end of standard output."""

    def __init__(self) -> None:
        self.taken = 0
        """How many records the reader was seen to take."""
        self.is_followed = False
        """Whether to write single records, and to call `await_read` after each. On a system that does not show
        the writer what a pipe holds, every record seems to be read at once."""
        self._wait_left_s = READ_WAIT_S
        with suppress(OSError, ValueError):  # Standard output is not a file.
            self.is_followed = UNIX and stat.S_ISFIFO(os.fstat(sys.stdout.fileno()).st_mode)

    def await_read(self) -> None:
        """Wait until the pipe is empty. Raises BrokenPipeError if the reader has ended without emptying it."""
        closing = select.poll()
        closing.register(sys.stdout, select.POLLERR)
        deadline = monotonic() + self._wait_left_s
        while _has_unread_bytes():
            if closing.poll(1) and _has_unread_bytes():
                raise BrokenPipeError
            if monotonic() > deadline:
                self.is_followed = False
                return
        self._wait_left_s = deadline - monotonic()
        self.taken += 1
        self.is_followed = self.taken < FOLLOWED_RECORDS_MAX


def _has_unread_bytes() -> bool:
    from fcntl import ioctl  # noqa: PLC0415 - Windows lacks both modules
    from termios import FIONREAD  # noqa: PLC0415

    return any(ioctl(sys.stdout.fileno(), FIONREAD, bytes(4)))
