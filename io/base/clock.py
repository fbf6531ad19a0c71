"""This module reads the machine's clocks.

Invariant: `mono` never goes back; `wall` may, and only labels records.
"""

import time

from odradek.core.types import Now


def now() -> Now:
    """Read the monotonic clock in nanoseconds and the wall clock in milliseconds. One reading serves a whole batch of
    events."""
    return Now(time.monotonic_ns(), time.time_ns() // 1_000_000)
