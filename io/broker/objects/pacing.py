"""This module spreads background uploads (`PutObject.behind`) over time while the node's event loop, the hub, is busy.

Invariant: uploads are never slowed below `BYTES_PER_S`, and are not delayed while the hub is known to be idle.
"""

import time
from collections.abc import Callable

BYTES_PER_S = 32 << 20
"""The upload rate while the hub is busy. At this rate, a segment of the default size takes half of the default
`remote.storage.upload.yield.ms`."""

BUSY = 1 / 3
"""The event loop counts as busy, so that background uploads are slowed, when it uses at least this share of a core. The
time that it spends reading records for uploads is included."""

WINDOW_S_MIN, WINDOW_S_MAX = 0.1, 2.0
"""The load is measured from one put to a later one.  A longer window says nothing about now: until there is a shorter
one, the hub counts as busy."""

DELAY_S_MAX = 4.0


class Pacing:
    """`Pacing` computes the delay of each upload. It measures the processor time of the calling thread, so only the hub
    may call it."""

    def __init__(
        self, clock: Callable[[], float] = time.monotonic, processor: Callable[[], float] = time.thread_time
    ) -> None:
        self._clock = clock
        self._processor = processor
        self._began = self._free_at = clock()
        self._spent = processor()
        self._is_busy = True

    def delay_s(self, size: int) -> float:
        """How long a put of `size` bytes must wait from now."""
        now = self._clock()
        if (window := now - self._began) >= WINDOW_S_MIN:
            spent = self._processor()
            self._is_busy = window > WINDOW_S_MAX or spent - self._spent >= BUSY * window
            self._began, self._spent = now, spent
        delay_s = min(max(0.0, self._free_at - now), DELAY_S_MAX) if self._is_busy else 0.0
        self._free_at = now + delay_s + size / BYTES_PER_S
        return delay_s
