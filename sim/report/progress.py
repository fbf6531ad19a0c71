"""This module shows on a terminal how far a run has got, so that a long seed does not look like a hung one.

A thread reads the counters of the run, so the steps cost no more, and the run is the same as without it.
"""

import sys
import threading
from typing import Final, Self

from odradek.sim.run import Run

INTERVAL_S: Final = 0.25


class ProgressLine:
    """One line on stderr, which is rewritten during the `with` block and erased at its end. If stderr is no terminal,
    nothing is printed."""

    def __init__(self) -> None:
        self._run: Run | None = None
        self._width = 0
        """The length of the longest text so far, which each later text must cover."""
        self._has_ended = threading.Event()
        self._thread = threading.Thread(target=self._keep_showing, name="progress", daemon=True)

    def follow(self, run: Run) -> None:
        """Show the progress of this run from now on."""
        self._run = run

    def position(self) -> str:
        """Describe the step that the run has reached."""
        if self._run is None:
            return "step 0, before the start of the nodes"
        world = self._run.world
        return f"step {world.steps} at simulated {world.clock}, {self._run.phase}"

    def __enter__(self) -> Self:
        if sys.stderr.isatty():
            self._thread.start()
        return self

    def __exit__(self, *details: object) -> None:
        self._has_ended.set()
        if self._thread.ident is not None:
            self._thread.join()
            self._show("")

    def _keep_showing(self) -> None:
        while not self._has_ended.wait(INTERVAL_S):
            self._show(self.position())

    def _show(self, text: str) -> None:
        self._width = max(self._width, len(text))
        print(f"\r{text:<{self._width}}\r", end="", file=sys.stderr, flush=True)
