"""This module keeps a failure that repeats from filling the log.

Invariant: within a minute, each distinct failure is logged as a warning once, and at most `WARNINGS_MAX` failures are.
"""

from collections.abc import Hashable
from typing import Any, Final

from odradek.core.types import MS, Instant

WINDOW_MS: Final = 60_000
WARNINGS_MAX: Final = 50


class Repeats:
    """This class remembers which failures of one kind were logged in the current minute."""

    __slots__ = ("_hidden", "_seen", "_until")

    def __init__(self) -> None:
        self._seen: set[Hashable] = set()
        self._until: Instant = 0
        self._hidden = 0

    def fields(self, now: Instant, **fields: Hashable) -> dict[str, Any]:
        """Return the fields with which to log a failure, including the log level. A repeated failure gets the level
        debug.

        In a warning, `not_shown` is the number of failures that were suppressed since the previous warning.
        """
        if now >= self._until:
            self._seen.clear()
            self._until = now + WINDOW_MS * MS
        key = tuple(fields.values())
        if key in self._seen or len(self._seen) >= WARNINGS_MAX:
            self._hidden += 1
            return {"level": "debug", **fields}
        self._seen.add(key)
        hidden, self._hidden = self._hidden, 0
        return {"level": "warning", **fields, **({"not_shown": hidden} if hidden else {})}
