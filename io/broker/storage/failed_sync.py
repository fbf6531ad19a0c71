"""This module makes a restart safe after a write or a sync of the data directory has failed.

Linux marks the pages of a failed sync as clean, and keeps them in the page cache. The next process would read them,
sync them without an error, and lose them in the next power cut. So the failing process renames the marker file, and the
next one drops the cached pages of the directory before it reads a file. Recovery then sees what the disk really has, as
after a reboot.
"""

import contextlib
import os

from odradek.core.log.files.marker import FAILURE_MARKER, MARKER
from odradek.io.base.file_calls import file_calls
from odradek.io.base.paths import is_file
from odradek.io.base.system import system


def record_failure(root: str) -> None:
    """Leave a sign of the failure for the next process, which must not take the logs for complete. That needs no
    working sync, because the sign matters only as long as the page cache does."""
    try:
        file_calls.rename(os.path.join(root, MARKER), os.path.join(root, FAILURE_MARKER))
    except OSError:
        with contextlib.suppress(OSError):
            os.unlink(os.path.join(root, MARKER))


def forget_last_run(root: int) -> None:
    """Remove the marker from the directory with the descriptor `root`, so that the next process does not take the logs
    for complete. Unlike `record_failure`, this does not blame the disk."""
    with contextlib.suppress(OSError):
        file_calls.unlink(MARKER, dir_fd=root)


def drop_unwritten_pages(root: str) -> None:
    """Drop the cached pages of all files under `root`, if the last process may have ended with a failure of the disk.
    Raises OSError if the disk still fails. The next start then tries again."""
    names = os.listdir(root)
    if FAILURE_MARKER not in names and (MARKER in names or "journal" not in names):
        return
    for folder, _, files in os.walk(root):
        for path in (os.path.join(folder, name) for name in files):
            if os.access(path, os.W_OK) and is_file(path):  # The node has written no other file.
                with open(path, "rb") as file:
                    system.sync_file(file.fileno())  # Only clean pages can be dropped.
                    system.drop_cached_pages(file.fileno())
