"""Which signals ask a process to finish."""

import signal

import pytest

from odradek.io.base import signals
from odradek.io.base.signals import drain, endings


@pytest.fixture
def hangup():
    before = signal.getsignal(signal.SIGHUP)
    yield lambda handler: signal.signal(signal.SIGHUP, handler)
    signal.signal(signal.SIGHUP, before)


def test_the_end_of_the_terminal_is_obeyed(hangup):
    hangup(signal.SIG_DFL)

    assert endings() == (signal.SIGTERM, signal.SIGINT, signal.SIGHUP)


def test_what_nohup_started_outlives_its_terminal(hangup):
    hangup(signal.SIG_IGN)

    assert endings() == (signal.SIGTERM, signal.SIGINT)


def test_signals_that_arrived_while_the_process_finishes_are_forgotten():
    before = signal.pthread_sigmask(signal.SIG_BLOCK, endings())
    try:
        signal.raise_signal(signal.SIGINT)
        signal.raise_signal(signal.SIGTERM)
        drain()
        left = signal.sigpending()
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)

    assert left == set()


def test_without_signal_masks_a_signal_waits_in_a_handler(monkeypatch):
    monkeypatch.setattr(signals, "CAN_BLOCK", False)
    monkeypatch.setattr(signals, "endings", lambda: (signal.SIGUSR1,))
    handled = []
    before = signal.getsignal(signal.SIGUSR1)
    try:
        signals.block()
        signal.raise_signal(signal.SIGUSR1)
        signal.signal(signal.SIGUSR1, lambda number, _: handled.append(number))
        assert handled == []

        signals.unblock()
    finally:
        signal.signal(signal.SIGUSR1, before)

    assert handled == [signal.SIGUSR1]
