"""This module logs who has changed a subject, and who was refused, with the fields of the brokers' audit log.

Invariant: a registry without logins logs nothing. No line has a password or a schema.
"""

import json
import sys
from contextlib import suppress
from datetime import UTC, datetime
from typing import NamedTuple

from odradek.io.web.registry.rules.records import Entry

TEXT_CHARS_MAX = 1200


class Audit(NamedTuple):
    """The fields that all lines about one request share. `user` is None if the registry has no logins."""

    user: str | None
    address: str
    action: str

    def log_change(self, entries: list[Entry], outcome: str, reason: str | None = None) -> None:
        """Write a line for each subject that these records change. A record that only accompanies others has none."""
        records = [entry.kind_and_subject() for entry in entries] if self.user is not None else []
        subjects = {subject for kind, subject in records if kind not in ("NOOP", "CONTEXT")}
        for subject in sorted(subjects) or [""] * bool(records):
            self.log(subject, outcome, reason)

    def log(self, subject: str, outcome: str, reason: str | None) -> None:
        if self.user is None:
            return
        line = {
            "time": datetime.now(UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z"),
            "level": "info",
            "message": "audit",
            "principal": f"User:{self.user}",
            "address": self.address,
            "action": self.action[:TEXT_CHARS_MAX],
            "outcome": outcome,
            "resource_type": "subject" if subject else "registry",
            "resource": subject[:TEXT_CHARS_MAX],
            "reason": reason,
        }
        with suppress(OSError):  # Several threads log, so the line and its end are one write.
            print(f"{json.dumps(line)}\n", end="", file=sys.stderr, flush=True)
