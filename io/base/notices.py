"""Notices tell the user of a command why it is slow: which quota or server it waits for, and for how long.

The clients print nothing themselves. They call `notify`, which has an effect only while a command listens.

Invariant: a wait that recurs, such as that for a quota, is reported at most once in `REPEAT_S`.
"""

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from odradek.io.base.runtime import monotonic

NOTICEABLE_S = 1.0
"""A shorter wait is not worth a notice."""
REPEAT_S = 30.0
SUBJECTS_MAX = 100

_listeners: list[Callable[[str], None]] = []
"""The last one gets the notices. There are several while one command runs another."""
_notified_at: dict[str, float] = {}
"""The monotonic time of the last notice about each subject."""
_lock = threading.Lock()


@contextmanager
def listening(listener: Callable[[str], None]) -> Iterator[None]:
    """Pass the notices of all threads to `listener` during the block."""
    with _lock:
        _listeners.append(listener)
        _notified_at.clear()
    try:
        yield
    finally:
        with _lock:
            _listeners.remove(listener)


def notify(subject: str, text: str) -> None:
    """Report one sentence, unless there was a recent notice with the same `subject`."""
    with _lock:
        if not _listeners or monotonic() < _notified_at.get(subject, -REPEAT_S) + REPEAT_S:
            return
        if len(_notified_at) >= SUBJECTS_MAX:
            _notified_at.clear()
        _notified_at[subject] = monotonic()
        listener = _listeners[-1]
    listener(text)
