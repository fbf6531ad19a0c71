"""This module repeats the disk effects that have failed because another program holds their file.

On Windows, a virus scanner, an indexer or an editor can forbid the removal, the replacement or the opening of a file
for as long as it has the file open. Kafka halts then (KAFKA-1194). Here the effect waits, and so do the effects that
must follow it: the later ones on the same file, the later removals in the same folder, and listings. So the segments of
a log are deleted in the order that the node chose. The system does not report when a file is free, so a timer wakes the
hub.
"""

from collections.abc import Callable
from threading import Timer
from time import monotonic
from typing import Final

from odradek.core.types import FileName

FIRST_RETRY_S: Final = 0.01
LONGEST_RETRY_S: Final = 0.5
"""The time between two attempts doubles from the first value to the second. Most programs hold a file only briefly."""

REPORT_AFTER_S: Final = 5.0
FILE_IS_HELD: Final = "another program holds a file, and the node waits for it: exclude the data directory from scans"


class HeldFiles:
    """The files for which effects wait. `wake` is called from a thread when `retry` has work."""

    def __init__(self, wake: Callable[[], None]) -> None:
        self.attempts: dict[FileName, Callable[[], None]] = {}
        """For each held file, the function that performs its effects again. The file that failed first comes first."""
        self.removing_in: set[str] = set()
        """The folders in which a removal waits. The disk adds them, and postpones later removals there."""
        self._wake = wake
        self._timer: Timer | None = None
        self._is_due = False
        self._retry_s = FIRST_RETRY_S
        self._since: dict[FileName, float] = {}
        """When each file was first found held. The entry stays until `forget`."""
        self._is_reported = False

    def add(self, name: FileName, attempt: Callable[[], None]) -> None:
        """Call `attempt` soon. It calls this method again if the file is still held."""
        self.attempts[name] = attempt
        self._since.setdefault(name, monotonic())
        if self._timer is None:
            self._timer = Timer(self._retry_s, self._ring)
            self._timer.daemon = True
            self._timer.start()

    def retry(self, is_waiting: Callable[[FileName], bool]) -> None:
        """Make all attempts, if they are due. `is_waiting` returns whether a file still has postponed effects."""
        if not self._is_due:
            return
        attempts, self.attempts = self.attempts, {}
        self.removing_in.clear()
        self._is_due = False
        self._timer = None
        self._retry_s = min(2 * self._retry_s, LONGEST_RETRY_S)
        for name, attempt in attempts.items():
            attempt()
            if not is_waiting(name):
                self.forget(name)

    def forget(self, name: FileName) -> None:
        """Note that a file is not held any more."""
        self._since.pop(name, None)
        if not self._since:
            self._retry_s = FIRST_RETRY_S
            self._is_reported = False

    def to_report(self) -> FileName | None:
        """Return the file that has been held longest, if that has lasted for `REPORT_AFTER_S`. After one report, return
        None until no file is held any more."""
        oldest = next(iter(self._since), None)
        if oldest is None or self._is_reported or monotonic() - self._since[oldest] < REPORT_AFTER_S:
            return None
        self._is_reported = True
        return oldest

    def close(self) -> None:
        """Stop the timer. `wake` is not called after this."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer.join()

    def _ring(self) -> None:
        self._is_due = True
        self._wake()
