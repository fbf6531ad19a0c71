"""This checker verifies the warnings that an operator gets about failed logins and denied requests.

Invariant (`FailuresReported`): each failure causes a warning, or is counted in the next warning. A failed login may go
without a warning of its own only if the last minute had the same warning, or `WARNINGS_MAX` others.
"""

from collections import Counter, deque
from typing import Any, Final

from odradek.core.base.notes import LOGIN_FAILED
from odradek.core.effects import Note
from odradek.core.security.authorizer import DENIED
from odradek.core.types import MS, Instant
from odradek.sim.world import Violation

REPORTED: Final = (LOGIN_FAILED, DENIED)
MINUTE: Final = 60_000 * MS
WARNINGS_MAX: Final = 50


class Reports:
    """This class checks the warnings of one process."""

    def __init__(self, name: str) -> None:
        self.name = name
        self._hidden: Counter[str] = Counter()
        self._warned: deque[tuple[Instant, dict[str, Any]]] = deque(maxlen=WARNINGS_MAX)
        """The last warnings about logins."""

    def noted(self, note: Note, now: Instant) -> None:
        """Check a log message of the node about a failed login or a denied request. `now` is the time of the node's
        clock."""
        about = dict(note.fields)
        level, counted = about.pop("level"), about.pop("not_shown", 0)
        if level == "warning":
            if counted != (hidden := self._hidden.pop(note.text, 0)):
                raise Violation("FailuresReported", f"{self.name} counts {counted} of {hidden} hidden {note.text!r}")
            if note.text == LOGIN_FAILED:
                self._warned.append((now, about))
            return
        self._hidden[note.text] += 1
        if note.text == LOGIN_FAILED:
            recent = [warning for at, warning in self._warned if at > now - MINUTE]
            if about not in recent and len(recent) < WARNINGS_MAX:
                raise Violation("FailuresReported", f"{self.name} does not warn of a failed login: {about}")
