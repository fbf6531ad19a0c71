"""This module measures for how long a run has made no progress."""

import time


class Progress:
    """This class measures for how long a state has not changed."""

    def __init__(self) -> None:
        self._seen: list[object] = []
        self._changed_at = 0.0

    def idle_s(self, state: object) -> float:
        """Return the time since the last new state. A return to an earlier state is no progress."""
        if state not in self._seen:
            self._seen.append(state)
            self._changed_at = time.monotonic()
        return time.monotonic() - self._changed_at
