"""This module formats numbers, times and untrusted text for the pages of the console.

Invariant: an unknown number is shown as a dash, never as 0.
"""

import re
from datetime import UTC, datetime, timedelta, tzinfo

from markupsafe import Markup, escape

from odradek.io.base.text import lasting, sized
from odradek.io.base.text import plural as plural  # noqa: PLC0414 - pages import it from here
from odradek.io.web.console.jsontext import coloured

UNKNOWN = "–"
EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
INVISIBLE = re.compile(r"[\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f\u200b\u2028-\u202e\u2066-\u2069\ufeff\ud800-\udfff]")
"""Characters that cannot be seen, that reorder the text around them, or that cannot be encoded."""
BEGINS_WITH_NAME = re.compile(r"[a-zA-Z-]*([0-9_]|\.\w)")
COMMAND = re.compile(r"`([^`]+)`")


def number(value: float | None) -> str:
    if value is None:
        return UNKNOWN
    if value == int(value) or abs(value) >= 10:
        return f"{round(value):,}"
    return f"{value:.2f}" if abs(value) < 1 else f"{value:.1f}"


def size(count: float | None) -> str:
    if count is None or count < 0:
        return UNKNOWN
    return f"{count / 1e12:,.1f} TB" if count >= 1e12 else sized(round(count))


def span(seconds: float | None) -> str:
    return UNKNOWN if seconds is None else lasting(seconds)


def moment(ms: int, zone: tzinfo) -> str:
    """Format a timestamp as log files do. A producer can set any timestamp, so one that is beyond the calendar is shown
    as a number."""
    if ms < 0:
        return UNKNOWN
    try:
        return (EPOCH + timedelta(milliseconds=ms)).astimezone(zone).isoformat(" ", "milliseconds")[:23]
    except OverflowError:
        return f"{ms} ms"


def meaning(name: str, value: str | None) -> str:
    """The value of a setting in a larger unit; empty if that adds nothing."""
    if value is None or not re.fullmatch(r"-1|[0-9]{4,19}", value):
        return ""
    if int(value) == 2**63 - 1 or (value == "-1" and "retention" in name):
        return "no limit"
    if value == "-1":
        return ""
    return span(int(value) / 1000) if name.endswith(".ms") else size(int(value)) if name.endswith(".bytes") else ""


def sentence(error: object) -> str:
    """Give a text its capital and its full stop. A name such as `orders-0` or `retention.ms` keeps its spelling."""
    text = str(error)
    capitalized = text if BEGINS_WITH_NAME.match(text) else text[:1].upper() + text[1:]
    return capitalized + ("" if text.endswith((".", "?", "^")) else ".")


def visible(text: str) -> Markup:
    """Return the text escaped for HTML, with invisible characters spelt out."""
    return Markup(
        INVISIBLE.sub(lambda found: f'<span class="unseen">{ascii(found[0])[1:-1]}</span>', str(escape(text)))
    )


def with_commands(text: str) -> Markup:
    """Return the text as `visible` does, with each part between backticks set as a command."""
    return Markup(COMMAND.sub(r"<code>\1</code>", str(visible(text))))


def highlighted(text: str) -> Markup:
    """Return JSON as `visible` does, with syntax highlighting."""
    pieces = [
        f'<span class="j-{kind}">{escape(token)}</span>' if kind else escape(token) for kind, token in coloured(text)
    ]
    return visible(Markup("".join(pieces)))
