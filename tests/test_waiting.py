"""Tests of `support/waiting.py`, on a clock that only its pauses advance."""

from types import SimpleNamespace

import pytest

from tests.support import waiting
from tests.support.waiting import BOUND_S, WaitFailed, wait_until


@pytest.fixture(autouse=True)
def clock(monkeypatch):
    clock = SimpleNamespace(now_s=0)
    clock.monotonic = lambda: clock.now_s
    clock.sleep = lambda pause_s: setattr(clock, "now_s", clock.now_s + pause_s)
    monkeypatch.setattr(waiting, "time", clock)
    return clock


def refuse():
    raise ConnectionRefusedError("no listener")


def test_the_first_true_result_is_returned():
    assert wait_until(iter([None, [], ["t"], ["u"]]).__next__, "a topic") == ["t"]


def test_a_false_result_can_be_accepted():
    assert wait_until(iter([2, 1, 0]).__next__, "no lag", accept=lambda lag: lag == 0) == 0


def test_a_failure_says_what_was_awaited_and_what_was_seen():
    with pytest.raises(WaitFailed, match=f"^waited {BOUND_S} s for a topic; the last result was None\nthe log$"):
        wait_until(lambda: None, "a topic", details=lambda: "the log")


def test_a_failure_shows_an_error_that_was_ignored():
    with pytest.raises(WaitFailed, match="no listener"):
        wait_until(refuse, "a connection")


def test_any_other_error_ends_the_wait_at_once(clock):
    with pytest.raises(ConnectionRefusedError):
        wait_until(refuse, "a connection", ignoring=KeyError)
    assert clock.now_s == 0


def test_a_look_that_outlasts_the_bound_is_followed_by_another(clock):
    def slow_look():
        clock.sleep(BOUND_S + 1)
        return clock.now_s > 2 * BOUND_S

    assert wait_until(slow_look, "the second look")
