"""Durations, times, sizes and booleans: text with one meaning is read, and text with two is refused."""

from contextlib import suppress
from datetime import UTC
from functools import partial
from random import Random
from zoneinfo import ZoneInfo

import pytest

from odradek.io.base.quantities import (
    AmbiguousValue,
    BadValue,
    boolean,
    duration_ms,
    setting_value,
    size_bytes,
    throttle_bytes,
    time_ms,
)

in_berlin = partial(time_ms, now_ms=0, zone=ZoneInfo("Europe/Berlin"))


@pytest.mark.parametrize(
    ("parse", "text", "spellings"),
    [
        *((duration_ms, text, ("6m", "180d")) for text in ("6M", "P6M", "p6m", "P6MT1H", "P6M2D", "1y6m", "6m2d")),
        (partial(setting_value, "retention.ms"), "6M", ("6m", "180d")),
        (partial(setting_value, "retention.bytes"), "10G", ("10GB", "10GiB")),
        (in_berlin, "20240501", ("2024-05-01T00:00:00", "1970-08-23T06:21:41+00:00")),
        (partial(time_ms, now_ms=1_800_000_000_000), "2024050112", ("2024-05-01T12:00:00",)),
        (in_berlin, "20240501120000", ("2024-05-01T12:00:00",)),
        (in_berlin, "2024-05-01+03:00", ("2024-05-01T00:00+03:00", "2024-05-01T03:00")),
        (in_berlin, "2024-10-27 02:30", ("2024-10-27T02:30:00+02:00", "2024-10-27T02:30:00+01:00")),
    ],
)
def test_text_with_two_meanings_is_refused_with_spellings_that_are_accepted(parse, text, spellings):
    with pytest.raises(AmbiguousValue) as refusal:
        parse(text)

    assert set(spellings) <= set(str(refusal.value).split())
    assert len({parse(spelling) for spelling in spellings}) == len(spellings)


@pytest.mark.parametrize("text", ["90m", "PT90M", "pt90m", "1H30M", "P0DT90M", "89M60S", "5400000MS", "0d90m"])
def test_minutes_that_cannot_be_months_are_read(text):
    assert duration_ms(text) == 5_400_000


def test_seconds_that_have_passed_are_not_taken_for_a_date():
    assert time_ms("2024050112", now_ms=2_024_050_200_000) == 2_024_050_112_000


def test_drawn_values_are_read_exactly():
    rng = Random(1)
    for _ in range(500):
        days, hours, minutes = (rng.randrange(400) for _ in range(3))
        expected = ((days * 24 + hours) * 60 + minutes) * 60_000
        seconds = rng.randrange(10**9, 4 * 10**9)

        assert duration_ms(f"{days}d{hours}h{minutes}m") == duration_ms(f"P{days}DT{hours}H{minutes}M") == expected
        assert time_ms(str(seconds), 0, UTC) == time_ms(f"{seconds}000", 0) == seconds * 1000
        assert size_bytes(f"{days}.5 MiB") == days * 2**20 + 2**19


@pytest.mark.parametrize("parse", [duration_ms, in_berlin, size_bytes, throttle_bytes])
def test_drawn_text_gives_a_number_or_a_bad_value(parse):
    rng = Random(2)
    pieces = [*"PTMmsdyGBk.-+: 019५ſ", "2024-05-01", "0001-01-01", "9999-12-31", "9" * 30, "/s"]
    for _ in range(5000):
        with suppress(BadValue):
            assert isinstance(parse("".join(rng.choices(pieces, k=rng.randrange(6)))), int)


def test_a_throttle_is_a_size_for_each_second():
    assert {throttle_bytes(text) for text in ("2000000", "2000kB", "2MB/s", "2MB")} == {2_000_000}
    with pytest.raises(BadValue, match="use 2MB or 2MiB"):
        throttle_bytes("2M")


def test_a_boolean_is_never_guessed():
    assert [boolean("X", text) for text in ("False", "no", " OFF\r", "0", "True", "1")] == [False] * 4 + [True] * 2
    with pytest.raises(BadValue, match="X is 'None': use true or false"):
        boolean("X", "None")
