"""This module says when Kafka's trials are fit for a comparison.

A JVM that still compiles runs slow code, and the records of consumers that fall behind do not count. Both would flatter
Odradek, so the bench prints and publishes no ratio to such a Kafka.
"""

from collections.abc import Sequence
from statistics import median
from typing import Any

from tests.bench.versus.brokers import SIDES

WARM_PERCENT = 2
"""The warming ends when a JVM's compilers take less than this share of its processor time."""
JIT_PERCENT_MAX = 3
"""The limit for the trials that follow. It is a little higher, because a JVM compiles again after each freeze."""
SENT_PER_RECEIVED_MAX = 1.1

NOT_WARM = "Kafka was not warm"
FELL_BEHIND = "Kafka's consumers fell behind"


def objection(side: str, trials: Sequence[Any]) -> str:
    """Return why nothing may be compared with the trials of one run on this side; empty if it may.

    A trial without a JVM's share or without consumers lacks those fields. A test suite has neither, because its users
    start a new Kafka too.
    """
    if side not in SIDES or SIDES[side].broker != "kafka" or not trials:
        return ""
    if median(getattr(trial, "jit_percent", 0) for trial in trials) >= JIT_PERCENT_MAX:
        return NOT_WARM
    if median(getattr(trial, "sent_per_received", 1) for trial in trials) > SENT_PER_RECEIVED_MAX:
        return FELL_BEHIND
    return ""
