"""This module writes the text of times and decimals that a format stores as integers or bytes."""

from datetime import UTC, datetime, timedelta
from decimal import Decimal

DECIMAL_BYTES_MAX = 256
SCALE_MAX = 999
EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
LOCAL_EPOCH = EPOCH.replace(tzinfo=None)
NANOSECONDS = {"millis": 1_000_000, "micros": 1000, "nanos": 1}
DAY_MICROSECONDS = 86_400_000_000


def decimal_text(unscaled: bytes, scale: int) -> str:
    """The text of a decimal whose digits are a big-endian integer, as in Java's BigDecimal. Raises ValueError."""
    if len(unscaled) > DECIMAL_BYTES_MAX:
        raise ValueError(f"a decimal has more than {DECIMAL_BYTES_MAX} bytes")
    digits = int.from_bytes(unscaled, "big", signed=True)
    if not 0 <= scale <= SCALE_MAX:
        return f"{digits}E{-scale:+}"
    return format(Decimal(f"{digits}e-{scale}"), "f")


def time_text(logical: str, ticks: int) -> str | int:
    """The ISO 8601 text of a date or time. `logical` is a name in Avro's manner, such as `date`, `time-micros` or
    `local-timestamp-nanos`. A time outside of its day, or of the years 1 to 9999, stays a number."""
    try:
        if logical == "date":
            return (EPOCH + timedelta(ticks)).date().isoformat()
        kind, _, unit = logical.rpartition("-")
        microseconds, nanoseconds = divmod(ticks * NANOSECONDS[unit], 1000)
        moment = LOCAL_EPOCH + timedelta(0, 0, microseconds)
    except OverflowError:
        return ticks
    text = f"{moment.isoformat(timespec='microseconds')}{nanoseconds:03}" if nanoseconds else moment.isoformat()
    if kind == "time":
        return text.partition("T")[2] if 0 <= microseconds < DAY_MICROSECONDS else ticks
    return f"{text}+00:00" if kind == "timestamp" else text
