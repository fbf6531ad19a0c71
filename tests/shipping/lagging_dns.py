"""A model of the caches between a pod and the cluster's DNS."""

from collections import deque
from time import monotonic

Records = list[tuple[str, str]]
"""Pairs of an address and a name."""


class LaggingDns:
    """Every change of the records, also a new name, becomes visible after `lag_s` seconds."""

    def __init__(self, lag_s: float) -> None:
        self._lag_s = lag_s
        self._pending: deque[tuple[float, Records]] = deque()
        self._visible: Records = []

    def visible(self, current: Records) -> Records:
        """Note the records that are true now, and return those that clients see."""
        self._pending.append((monotonic() + self._lag_s, current))
        while self._pending and self._pending[0][0] <= monotonic():
            _, self._visible = self._pending.popleft()
        return self._visible
