"""Keeps a failure that repeats from filling the log.

Knows: which failures were reported in the current minute.  Does not know: what they are.
Invariant: in a minute, each failure is a warning once, and at most `WARNINGS_MAX` are.
"""

from collections.abc import Hashable
from typing import Any, Final

from odradek.core.types import MS, Instant

WINDOW_MS: Final = 60_000
WARNINGS_MAX: Final = 50


class Repeats:
    """The failures of one kind."""

    __slots__ = ("_hidden", "_seen", "_until")

    def __init__(self) -> None:
        self._seen: set[Hashable] = set()
        self._until: Instant = 0
        self._hidden = 0

    def fields(self, now: Instant, **fields: Hashable) -> dict[str, Any]:
        """The fields of a note about a failure, with its level: a repetition is for debugging only.  A warning has in
        `not_shown` how many failures there were since the last one."""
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
