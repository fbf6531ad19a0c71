"""Lets a command give up soon on an error that stays, without a short time limit.

A short `--timeout` also bounds the requests that must succeed, so a test with it fails on a busy machine.
"""

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from math import inf

import pytest

from odradek.io.client.retries import Backoff
from tests.support.patches import patch_for_own_threads

PAUSES_MAX = 5
"""Together they take about 1.5 s."""


@contextmanager
def few_retries() -> Iterator[None]:
    """Within this block, the time for a series of retries in this process runs out after `PAUSES_MAX` pauses."""
    pause = Backoff.pause
    pauses: Counter[Backoff] = Counter()

    def counted_pause(backoff: Backoff) -> bool:
        pauses[backoff] += 1
        if pauses[backoff] > PAUSES_MAX:
            backoff._by = -inf
        return pause(backoff)

    with pytest.MonkeyPatch.context() as monkeypatch:
        patch_for_own_threads(monkeypatch, Backoff, "pause", counted_pause)
        yield
