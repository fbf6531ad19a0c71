"""This module prints the progress of long operations.

Invariant: progress is written only to stderr.
"""

import sys
from typing import TextIO

from odradek.io.base.runtime import monotonic
from odradek.io.base.text import sized

QUIET_S = 2.0
TERMINAL_S = 0.5
FILE_S = 10.0
CLEAR = "\r\x1b[K"


class Progress:
    """A `Progress` counts records and bytes, and prints the totals at intervals, after a `verb` such as "produced".
    Nothing is printed in the first two seconds; a file or pipe gets a line every ten seconds."""

    def __init__(self, verb: str, *, quiet: bool = False) -> None:
        self.records = 0
        self.bytes = 0
        self._verb = verb
        self._quiet = quiet
        self._began = monotonic()
        self._next = self._began + QUIET_S
        self._terminal = sys.stderr.isatty()
        self._shown = False

    def add(self, records: int, size: int) -> None:
        """Count records and bytes; may print a line."""
        self.records += records
        self.bytes += size
        now = monotonic()
        if self._quiet or now < self._next:
            return
        self._next = now + (TERMINAL_S if self._terminal else FILE_S)
        self._shown = True
        text = self.line(now)
        sys.stderr.write(f"{CLEAR}{text}" if self._terminal else f"{text}\n")
        sys.stderr.flush()

    def end(self) -> None:
        """Replace the progress line with a final summary. Does nothing if no progress was ever shown."""
        if not self._shown:
            return
        self._shown = False
        sys.stderr.write(f"{CLEAR}{self.line(monotonic())}\n" if self._terminal else f"{self.line(monotonic())}\n")
        sys.stderr.flush()

    def line(self, now: float) -> str:
        """Format the progress line: the totals, the time and the rates."""
        seconds = max(now - self._began, 0.001)
        rate = f"{sized(int(self.bytes / seconds))}/s, {int(self.records / seconds):,} records/s"
        return f"{self._verb} {self.records:,} records, {sized(self.bytes)} in {seconds:.1f} s ({rate})"


class StatusLine:
    """A `StatusLine` is one line on a terminal that is replaced as the work goes on, and removed at the end; it is not
    written to a file or pipe. It implements the `Reporter` of the tools. If `results` is given, their results go there
    instead of standard output."""

    def __init__(self, results: TextIO | None = None) -> None:
        self.visible = sys.stderr.isatty()
        self._results = results

    def show(self, text: str) -> None:
        """Replace the line; "" removes it."""
        if self.visible:
            sys.stderr.write(f"{CLEAR}{text}")
            sys.stderr.flush()

    def say(self, text: str) -> None:
        """Print a line on standard output."""
        print(text, file=self._results, flush=True)

    def warn_harmless(self, text: str) -> None:
        """Print a line on standard error."""
        print(text, file=sys.stderr)

    def __enter__(self) -> StatusLine:
        return self

    def __exit__(self, *error: object) -> None:
        self.show("")
