"""A failure that repeats is one line."""

from odradek.core.security.repeats import WARNINGS_MAX, WINDOW_MS, Repeats
from odradek.core.types import MS


def test_a_repetition_is_counted_in_the_next_warning():
    repeats = Repeats()
    assert [repeats.fields(0, user="a")["level"] for _ in range(3)] == ["warning", "debug", "debug"]
    assert repeats.fields(WINDOW_MS * MS, user="a") == {"level": "warning", "user": "a", "not_shown": 2}


def test_different_failures_are_bounded_too():
    repeats = Repeats()
    assert sum(repeats.fields(0, user=n)["level"] == "warning" for n in range(1000)) == WARNINGS_MAX
