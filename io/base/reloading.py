"""A value that is made from files, and made again when they change, such as a certificate that is renewed unattended.

Invariant: files that cannot be used never replace the value in force.
"""

import os
import stat
import sys
from collections.abc import Callable, Iterable
from contextlib import suppress
from time import monotonic

RETRY_S = 30.0
"""After this time, files that were refused are tried again: a certificate may have become valid."""


def file_stamps(paths: Iterable[str | None]) -> list[tuple[int, int, int]]:
    """Return a value that changes when one of these files is written or replaced, also through a symbolic link.  A pipe
    is left out, because it can be read only once."""
    stamps = []
    for path in filter(None, paths):
        with suppress(OSError, ValueError):
            status = os.stat(path)
            if not stat.S_ISFIFO(status.st_mode):
                stamps.append((status.st_ino, status.st_size, status.st_ctime_ns))
    return stamps


class Reloading[T]:
    """The result of `load`, which reads the files `paths`, and raises OSError or `refusal` if they cannot be used.

    The constructor passes such an error on.  Later ones are warnings on standard error.
    """

    def __init__(self, paths: Iterable[str | None], load: Callable[[], T], refusal: type[Exception]) -> None:
        self._paths = tuple(paths)
        self._load = load
        self._refusal = refusal
        self._stamps = file_stamps(self._paths)
        self._retry_at = float("inf")
        self._value = load()

    def current(self) -> T:
        """Return the value of the newest files that could be used."""
        stamps = file_stamps(self._paths)
        if stamps != self._stamps or monotonic() >= self._retry_at:
            self._stamps = stamps
            try:
                self._value = self._load()
                self._retry_at = float("inf")
            except (OSError, self._refusal) as error:
                self._retry_at = monotonic() + RETRY_S
                print(
                    f"Warning: a changed file cannot be used, so the old one stays in force: {error}", file=sys.stderr
                )
        return self._value
