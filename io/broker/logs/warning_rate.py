"""This module bounds the rate of all warnings in a log, so that no client and no lasting fault can fill it.

Each text has a budget of its own, so a flood of one warning hides no other. A text that is listed in `SUBJECT_FIELDS`
is also written only once a minute for each subject, so one client does not use up that budget.

Invariant: each warning is either written, or counted in the field `not_shown` of the next one with the same text.
"""

from typing import Any, Final

from odradek.core.base.notes import SUBJECT_FIELDS

WINDOW_S: Final = 60
WARNINGS_MAX: Final = 50
"""The most warnings with one text in one window."""


class WarningRate:
    """The warnings with one text that were written in the current window."""

    def __init__(self, text: str) -> None:
        self._subject_fields = SUBJECT_FIELDS.get(text, ())
        self._subjects: list[list[object]] = []
        """For each of these warnings, the values of its subject fields."""
        self._window_end_s = float("-inf")
        self._not_shown = 0

    def limited(self, fields: dict[str, Any], now_s: float) -> tuple[str, dict[str, Any]]:
        """Return the level and the fields with which to log a warning. Beyond the bounds, a warning that is known to
        repeat gets the level debug, and any other gets the level info."""
        if now_s >= self._window_end_s:
            self._subjects.clear()
            self._window_end_s = now_s + WINDOW_S
        subject = [fields.get(name) for name in self._subject_fields]
        if len(self._subjects) >= WARNINGS_MAX or (subject and subject in self._subjects):
            self._not_shown += 1
            return "debug" if subject else "info", fields

        self._subjects.append(subject)
        if self._not_shown:
            fields = fields | {"not_shown": self._not_shown}
            self._not_shown = 0
        if len(self._subjects) == WARNINGS_MAX:
            fields = fields | {"muted_for_s": round(self._window_end_s - now_s)}
        return "warning", fields
