"""This module sets up the standard output of the simulator's commands, and reports their usage errors.

Invariant: a closed pipe, Ctrl-C, and a character outside of the locale's encoding cause no traceback, which in these
commands means that a node has crashed.
"""

import errno
import io
import os
import sys
from collections.abc import Callable
from typing import Final, NoReturn

BAD_COMMAND: Final = 64
"""The exit code for an invalid command line."""
PIPE_CLOSED: Final = 141
"""The exit code that a shell reports for a process that SIGPIPE ended."""
INTERRUPTED: Final = 130
"""The exit code that a shell reports for a process that Ctrl-C ended."""


def refuse(why: str) -> NoReturn:
    """Print a usage error and exit."""
    print(f"sim: {why}", file=sys.stderr)
    raise SystemExit(BAD_COMMAND)


def printing(command: Callable[[], int]) -> int:
    """Run a command with UTF-8 output; returns its exit code, INTERRUPTED, or PIPE_CLOSED (`sim explain | head`)."""
    if isinstance(sys.stdout, io.TextIOWrapper):
        sys.stdout.reconfigure(encoding="utf-8", errors="backslashreplace")
    try:
        code = command()
        sys.stdout.flush()
    except KeyboardInterrupt as interrupt:
        print("sim: interrupted", *interrupt.args, file=sys.stderr)
        return INTERRUPTED
    except OSError as error:
        if error.filename or error.errno not in (errno.EPIPE, errno.EINVAL):  # Windows reports EINVAL.
            raise
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())  # The flush at exit must not fail.
        return PIPE_CLOSED
    return code
