"""This module writes the lines of the audit log, and summarizes floods of them.

A client can cause denials and failures at no cost, so those lines are limited.  Time is divided into windows.  In each
window, the first `LINES_PER_SOURCE` lines of a *source* (a principal at an address, with one action and one outcome)
are written.  The rest become one summary at the end of the window.  Offset commits are limited in the same way,
but all lines of one request count as one.

Invariant: every event is counted in exactly one line, at most `WINDOW_MS` after it happened.
"""

from collections.abc import Hashable, Mapping, Sequence
from itertools import islice
from typing import Final, NamedTuple

from odradek.core.base.machine import Out
from odradek.core.base.notes import AUDIT_LINE
from odradek.core.base.timers import Timers
from odradek.core.security.authorizer import AuthorizedRequest
from odradek.core.types import MS, Instant, Now
from odradek.core.wire.registry import APIS

WINDOW_MS: Final = 10_000
LINES_PER_SOURCE: Final = 20
SOURCES_MAX: Final = 100
"""The most sources that one window keeps apart.  The lines of all further sources go into one summary."""
COMMIT_SOURCES_MAX: Final = 1_000
"""Replaces `SOURCES_MAX` for offset commits, where each group is a source of its own."""

TEXT_CHARS_MAX: Final = 1_000
ITEMS_MAX: Final = 100
CUT: Final = "..."
"""Marks the place where a text, a list or a mapping was cut."""
VARIOUS: Final = "*"
"""The value of a field in which the events of a summary differ."""

SUCCESS, FAILURE, DENIED, UNKNOWN = "success", "failure", "denied", "unknown"
LOGIN: Final = "Login"
"""The action of a failed login.  Every other action is the name of an API."""

type Value = str | int | float | Sequence[Value] | Mapping[str, Value] | None
"""A value that JSON can hold."""


class AuditLine(NamedTuple):
    """One event.  `docs/operating/acls.md` describes the fields.  The driver adds the time."""

    principal: str | None
    address: str | None
    client_id: str | None
    action: str
    outcome: str = UNKNOWN
    resource_type: str = ""
    resource: str = ""
    error: str | None = None
    reason: str | None = None
    old: Value = None
    new: Value = None


def line_of(call: AuthorizedRequest) -> AuditLine:
    """Return a line that has only the client and the action of a request."""
    return AuditLine(call.session.principal, call.session.peer[0], call.client_id, APIS[call.api_key].name)


def write(node_id: int, line: AuditLine, out: Out, count: int = 1) -> None:
    """Write a line that stands for `count` events."""
    out.note(AUDIT_LINE, node=node_id, count=count, **_bounded_line(line)._asdict())


def _bounded_line(line: AuditLine) -> AuditLine:
    return AuditLine._make(map(_bounded, line))


def _bounded(value: Value) -> Value:
    """Return the value with long texts, lists and mappings cut, and with text for the numbers that JSON lacks."""
    if value is None or isinstance(value, int):
        return value
    if isinstance(value, str):
        return value if len(value) <= TEXT_CHARS_MAX else value[:TEXT_CHARS_MAX] + CUT
    if isinstance(value, float):
        return value if abs(value) < float("inf") else str(value)
    if isinstance(value, Mapping):
        kept = {str(_bounded(key)): _bounded(item) for key, item in islice(value.items(), ITEMS_MAX)}
        return kept | {CUT: CUT} if len(value) > ITEMS_MAX else kept
    items = [_bounded(item) for item in value[:ITEMS_MAX]]
    return [*items, CUT] if len(value) > ITEMS_MAX else items


def _source_of(line: AuditLine) -> Hashable:
    principal = None if line.action == LOGIN else line.principal  # Before a login, a client can claim any name.
    resource = line.resource if line.outcome == SUCCESS else None  # One group's commits must not hide another's reset.
    return principal, line.address, line.action, line.outcome, resource


class FloodLimiter:
    """Writes lines of one kind, and summarizes those beyond the limits.  It has a timer only during a window."""

    __slots__ = ("_node_id", "_sources_max", "_summaries", "_timers", "_written")

    def __init__(self, node_id: int, timers: Timers, sources_max: int = SOURCES_MAX) -> None:
        self._node_id = node_id
        self._timers = timers
        self._sources_max = sources_max
        self._written: dict[Hashable, int] = {}
        """How often each source has written in this window."""
        self._summaries: dict[Hashable, tuple[AuditLine, int]] = {}
        """What the unwritten lines of each source have in common, and their number.  The key None stands for all
        sources beyond the limit."""

    def admits(self, line: AuditLine) -> bool:
        """Whether this line would be written now, and not be summarized."""
        written = self._written.get(_source_of(line), 0)
        return written < LINES_PER_SOURCE if written else len(self._written) < self._sources_max

    def write(self, lines: Sequence[AuditLine], now: Instant, out: Out) -> None:
        """Write these lines of one source, or add them to a summary.  Together they count once against the limit."""
        if not self._written:
            self._timers.set(self, now + WINDOW_MS * MS)
        source = _source_of(lines[0])
        if self.admits(lines[0]):
            self._written[source] = self._written.get(source, 0) + 1
            for line in lines:
                write(self._node_id, line, out)
        else:
            for line in lines:
                self._summarize(source if source in self._written else None, line)

    def _summarize(self, source: Hashable, line: AuditLine) -> None:
        line = _bounded_line(line)
        common, count = self._summaries.get(source) or (line, 0)
        if count and common != line:
            common = AuditLine._make([old if old == new else VARIOUS for old, new in zip(common, line, strict=True)])
        self._summaries[source] = (common, count + 1)

    def expire(self, now: Now, out: Out) -> None:
        """Handle the timer: the window has ended."""
        self.flush(out)

    def flush(self, out: Out) -> None:
        """Write the summaries, and end the window."""
        for common, count in self._summaries.values():
            write(self._node_id, common, out, count)
        self._summaries.clear()
        self._written.clear()
