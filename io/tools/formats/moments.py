"""This module parses positions in a log, and times, in the notations of kcat, rpk and Kafka's tools. The caller looks
up the start and the end of the log.

Invariant: an invalid text is rejected with a message that names the valid forms.
"""

import re
from datetime import datetime
from typing import NamedTuple

START, END, AT, BEFORE_END, AFTER_START, TIME = "start", "end", "at", "before end", "after start", "time"

FORMS = "start, end, N (an offset), -N (N before the end), +N (N after the start), or @TIME"
TIME_FORMS = "milliseconds, seconds, 2024-05-01, 2024-05-01T12:00:00Z, or an age such as -90s, -15m, -2h, -7d"

NAMES = {
    "start": START,
    "beginning": START,
    "earliest": START,
    "end": END,
    "latest": END,
}
UNITS_MS = {"ms": 1, "s": 1000, "m": 60_000, "h": 3_600_000, "d": 86_400_000, "w": 7 * 86_400_000}
UNITS_MS["y"] = 365 * UNITS_MS["d"]
UNITS_BYTES = {"B": 1, "kB": 1000, "KB": 1000, "MB": 1000**2, "GB": 1000**3, "TB": 1000**4}
UNITS_BYTES |= {f"{prefix}i{end}": 1024**power for power, prefix in enumerate("KMGT", 1) for end in ("B", "")}
"""A bare `G` is not among these units, because it is decimal in Kubernetes, and binary in Java."""
SECONDS_BELOW = 100_000_000_000
"""A plain number below this is a time in seconds (which reaches the year 5138). Any other is in milliseconds (which
begins in 1973)."""


class BadMoment(ValueError):
    """The text is invalid; the message names the valid forms."""


class Moment(NamedTuple):
    """A position in a log. Depending on `kind`, `number` is an offset, a distance from the start or the end, or
    milliseconds since the epoch."""

    kind: str
    number: int = 0


def moment(text: str, now_ms: int) -> Moment:
    """Parse a position in a log.  Raises `BadMoment`."""
    if text in NAMES:
        return Moment(NAMES[text])
    if text.startswith(("@", "s@")):
        return Moment(TIME, time_ms(text.partition("@")[2], now_ms))
    if re.fullmatch(r"[+-]?[0-9]{1,18}", text, re.ASCII):
        kind = BEFORE_END if text[0] == "-" else AFTER_START if text[0] == "+" else AT
        return Moment(kind, int(text.lstrip("+-")))
    raise BadMoment(f"{text!r} is not a position in a log: use {FORMS}")


def time_ms(text: str, now_ms: int) -> int:
    """Parse a time: milliseconds since the epoch.  A date without a time zone is local time.  Raises `BadMoment`."""
    if re.fullmatch(r"[0-9]{1,15}", text, re.ASCII):
        number = int(text)
        return number * 1000 if number < SECONDS_BELOW else number
    if text == "now":
        return now_ms
    if text.startswith("-"):
        return now_ms - duration_ms(text[1:])
    try:
        return int(datetime.fromisoformat(text).timestamp() * 1000)
    except (ValueError, OverflowError, OSError):  # OSError: Windows has no local time before 1970.
        raise BadMoment(f"{text!r} is not a time: use {TIME_FORMS}") from None


def duration_ms(text: str) -> int:
    """Parse a duration: `90s`, `1h30m`, or ISO 8601 as in Kafka's tools (`PT1H30M`, `P1DT2H`).  Raises `BadMoment`."""
    plain = text.lower()
    if plain.startswith("p") and "y" not in plain:
        plain = plain[1:].replace("t", "", 1)
    spans = re.findall(r"([0-9]+(?:\.[0-9]+)?)(ms|[smhdwy])", plain, re.ASCII)
    if not spans or "".join(number + unit for number, unit in spans) != plain or len(plain) > 40:
        raise BadMoment(f"{text!r} is not a duration: use for example 90s, 15m, 1h30m, 7d or PT1H30M")
    return int(sum(float(number) * UNITS_MS[unit] for number, unit in spans))


def size_bytes(text: str) -> int | None:
    """Parse a size with a unit, such as `10GB` or `1.5 GiB`. Returns None for any other text."""
    match = re.fullmatch(r"([0-9]{1,19})(?:\.([0-9]{1,2}))? ?([A-Za-z]+)", text)
    if match is None or match[3] not in UNITS_BYTES:
        return None
    decimals = match[2] or ""
    return int(match[1] + decimals) * UNITS_BYTES[match[3]] // int("1" + "0" * len(decimals))


def is_size_setting(name: str) -> bool:
    """Whether the value of a setting is a number of bytes, or of bytes per second."""
    return name.endswith((".bytes", ".throttled.rate", ".bytes.per.second"))


def setting_value(name: str, text: str) -> str:
    """The value of a setting for a broker. One in milliseconds may be given as a duration, as in `retention.ms=3d`, and
    one in bytes as a size, as in `retention.bytes=10GB`. All other text is left for the broker to judge."""
    if is_size_setting(name) and (size := size_bytes(text)) is not None:
        return str(size)
    try:
        # In ISO 8601, P1M is a month. `duration_ms` would take it, and 1M, for a minute.
        return str(duration_ms(text)) if name.endswith(".ms") and text[:1].isdigit() and "M" not in text else text
    except BadMoment:
        return text


def resolved(requested: Moment, first: int, last: int) -> int:
    """Convert a position in a log, which must not be a time, to an offset. `first` and `last` are the log's start and
    end offsets. A position relative to the start or the end is clamped to this range; an absolute offset is not."""
    assert requested.kind != TIME, requested
    if requested.kind == AT:
        return requested.number
    if requested.kind == BEFORE_END:
        return max(first, last - requested.number)
    if requested.kind == AFTER_START:
        return min(last, first + requested.number)
    return first if requested.kind == START else last
