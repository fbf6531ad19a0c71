"""The parsers of durations, times, sizes and booleans, for options, variables, files and forms.

Invariant: text that has two usual meanings is refused, and the error shows how to write each meaning. For example, `1M`
can be a minute or a month, so the error suggests `1m` and `30d`.
"""

import re
from datetime import UTC, datetime, tzinfo

TIME_FORMS = "milliseconds, seconds, 2024-05-01, 2024-05-01T12:00:00Z, or an age such as -90s, -15m, -2h, -7d"
UNITS_MS = {"ms": 1, "s": 1000, "m": 60_000, "h": 3_600_000, "d": 86_400_000, "w": 7 * 86_400_000}
UNITS_MS["y"] = 365 * UNITS_MS["d"]
UNITS_BYTES = {"B": 1, "kB": 1000, "KB": 1000, "MB": 1000**2, "GB": 1000**3, "TB": 1000**4}
UNITS_BYTES |= {f"{prefix}i{end}": 1024**power for power, prefix in enumerate("KMGT", 1) for end in ("B", "")}
"""A bare `G` is not among these units, because it is decimal in Kubernetes, and binary in Java."""
SECONDS_BELOW = 100_000_000_000
"""A time that is a plain number counts seconds since 1970 if it is below this bound, and otherwise milliseconds. So
seconds can express the times up to the year 5138, and milliseconds those from 1973 on."""

DATE_WITHOUT_SEPARATORS = r"(20[0-9]{2})(0[1-9]|1[0-2])([0-2][0-9]|3[01])(?:([01][0-9]|2[0-3])([0-5][0-9]){0,2})?"
"""This matches digits such as 20240501 or 20240501120000, which `time_ms` refuses as ambiguous. Few likely timestamps
are refused by that: read as a count since 1970, a match lies before 1977 or after 2600. The exceptions have ten digits,
such as 2024050112: they are seconds from 2033 to 2036."""
TRUE_WORDS = ("true", "yes", "on", "1", "t", "y")
FALSE_WORDS = ("false", "no", "off", "0", "f", "n")


class BadValue(ValueError):
    """The text is invalid; the message names the valid forms."""


class AmbiguousValue(BadValue):
    """The text has two meanings; the message has a spelling for each."""


def boolean(name: str, text: str) -> bool:
    """Parse the value of the variable or property `name`, in upper or lower case. Raises `BadValue`."""
    word = text.strip().lower()
    if word not in TRUE_WORDS + FALSE_WORDS:
        raise BadValue(f"{name} is {text[:80]!r}: use true or false")
    return word in TRUE_WORDS


def duration_ms(text: str) -> int:
    """Parse a duration: `90s`, `1h30m`, or ISO 8601 as in Kafka's tools (`PT1H30M`, `P1DT2H`).  Raises `BadValue`."""
    plain = text.lower()
    if plain.startswith("p") and "y" not in plain:
        plain = plain[1:].replace("t", "", 1)
    spans = re.findall(r"([0-9]+(?:\.[0-9]+)?)(ms|[smhdwy])", plain[:40])
    if not spans or "".join(number + unit for number, unit in spans) != plain:
        raise BadValue(f"{text[:80]!r} is not a duration: use for example 90s, 15m, 1h30m, 7d or PT1H30M")
    for found in re.finditer(r"(?i)([0-9.]+)m(?!s)", text):
        if _may_be_months(text[: found.start()].lower(), found[0][-1], text[found.end() :].lower()):
            days = f"{float(found[1]) * 30:.0f}d"
            raise AmbiguousValue(
                f"{text!r} can mean minutes or months: use {found[1]}m for minutes, or {days} for months"
            )
    return int(sum(float(number) * UNITS_MS[unit] for number, unit in spans))


def _may_be_months(before: str, letter: str, after: str) -> bool:
    """Whether the unit `letter`, which is m or M, can be read as months between these other parts of a duration."""
    if re.search("[thdw]", before) or re.fullmatch("[0-9.]+s", after):
        return False
    return letter == "M" or before.endswith(("p", "y")) or re.search("[dw]", after) is not None


def time_ms(text: str, now_ms: int, zone: tzinfo | None = None) -> int:
    """Parse a time into milliseconds since 1970. A date that names no time zone is in `zone`, by default in that of
    this machine. Raises `BadValue`."""
    if re.fullmatch(r"[0-9]{1,15}", text):
        count_ms = int(text) * 1000 if int(text) < SECONDS_BELOW else int(text)
        if re.fullmatch(DATE_WITHOUT_SEPARATORS, text) and (len(text) != 10 or _is_past_only_as_date(text, now_ms)):
            as_date = (
                f"{text[:4]}-{text[4:6]}-{text[6:8]}T{text[8:10] or '00'}:{text[10:12] or '00'}:{text[12:] or '00'}"
            )
            as_count = datetime.fromtimestamp(count_ms / 1000, UTC).isoformat()
            raise AmbiguousValue(f"{text!r} can be a date or a count since 1970: use {as_date} or {as_count}")
        return count_ms
    if text == "now":
        return now_ms
    if text.startswith("-"):
        return now_ms - duration_ms(text[1:])
    return _date_ms(text, zone)


def _is_past_only_as_date(digits: str, now_ms: int) -> bool:
    """Whether ten digits are a day and an hour up to this year, and a time in the future as a count of seconds."""
    return int(digits[:4]) <= datetime.fromtimestamp(now_ms / 1000, UTC).year and int(digits) * 1000 > now_ms


def _date_ms(text: str, zone: tzinfo | None) -> int:
    try:
        date = datetime.fromisoformat(text)
        first, second = (date.replace(tzinfo=date.tzinfo or zone, fold=fold).timestamp() for fold in (0, 1))
    except ValueError, OverflowError, OSError:  # OSError: Windows has no local time before 1970.
        raise BadValue(f"{text[:80]!r} is not a time: use {TIME_FORMS}") from None
    if re.fullmatch(r"[0-9-]{10}[+-][0-9]{2}(:?[0-9]{2})?", text):
        spellings = f"{text[:10]}T00:00{text[10:]} or {text[:10]}T{text[11:]}"
        raise AmbiguousValue(f"{text!r} can end with a time zone or a time of day: use {spellings}")
    if first < second:
        spellings = " or ".join(datetime.fromtimestamp(at, UTC).astimezone(zone).isoformat() for at in (first, second))
        raise AmbiguousValue(f"{text!r} occurs twice, because the clocks are set back: use {spellings}")
    return int(first * 1000)


def size_bytes(text: str) -> int:
    """Parse a size: a number of bytes, or a number with a unit, such as `10GB` or `1.5 GiB`. Raises `BadValue`."""
    if re.fullmatch(r"[0-9]{1,19}", text):
        return int(text)
    if found := re.fullmatch(r"([0-9]{1,19})(?:\.([0-9]{1,2}))? ?([A-Za-z]+)", text):
        whole, decimals, unit = found.groups("")
        if unit in UNITS_BYTES:
            return int(whole + decimals) * UNITS_BYTES[unit] // int("1" + "0" * len(decimals))
        if f"{unit.upper()}iB" in UNITS_BYTES:
            raise AmbiguousValue(f"{text!r} can be decimal or binary: use {text.upper()}B or {text.upper()}iB")
    raise BadValue(f"{text[:80]!r} is not a size: use for example 500000, 10GB or 1.5GiB")


def throttle_bytes(text: str) -> int:
    """Parse a throttle: a size above 0, which may end with `/s`. Raises `BadValue`."""
    if not (count := size_bytes(text.removesuffix("/s"))):
        raise BadValue(f"{text!r} lets nothing through: use a number of bytes per second above 0")
    return count


def is_size_setting(name: str) -> bool:
    """Whether the value of a setting is a number of bytes, or of bytes per second."""
    return name.endswith((".bytes", ".throttled.rate", ".bytes.per.second"))


def setting_value(name: str, text: str) -> str:
    """The value of a setting for a broker. One in milliseconds may be given as a duration, as in `retention.ms=3d`, and
    one in bytes as a size, as in `retention.bytes=10GB`. Raises `AmbiguousValue`; all other text is left for the broker
    to judge."""
    try:
        if is_size_setting(name) and not text.isdigit():
            return str(size_bytes(text))
        return str(duration_ms(text)) if name.endswith(".ms") else text
    except AmbiguousValue as error:
        raise AmbiguousValue(f"{name}: {error}") from None
    except BadValue:
        return text
