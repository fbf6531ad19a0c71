"""This module keeps the faults that a node has observed on its own machine or on that of another node.

Any part of the node emits the fact `Observed`. The node logs it as a warning, has a metric for it, and reports it to
`odradek cluster health` until it expires. Observations are kept in memory only, and decide nothing.

Invariant: there is at most one observation for each node and kind of fault, and `OBSERVATIONS_MAX` in all.
"""

from typing import Final, NamedTuple

from odradek.core.base.machine import Out
from odradek.core.base.timers import Timers
from odradek.core.types import MS, Instant, Now

OBSERVATIONS_MAX: Final = 100
DETAIL_CHARS_MAX: Final = 300

FAULT_OBSERVED: Final = "a fault of a machine is observed"
FAULT_OVER: Final = "a fault of a machine is no longer reported"


class FaultKind(NamedTuple):
    """A kind of fault. Each is a constant of the module that detects it."""

    name: str
    """A stable name for log lines and metrics, such as "wrong-clock"."""
    advice: str
    """What the operator should do, in whole sentences. Commands stand between backticks."""


class Observed(NamedTuple):
    """This fact reports a fault of the machine of `node`. It replaces an earlier one with the same node and kind."""

    node: int
    kind: FaultKind
    detail: str
    """What was observed, as the rest of a sentence that begins with "node 3". It names no topic, because its readers
    may lack the right to describe topics."""
    lasts_ms: int
    """For how long the fault is reported, unless it is observed again. With 0, an earlier observation ends."""


class Observations:
    """The table of a node's current observations. When it is full, a new one displaces the least recently renewed."""

    __slots__ = ("_expires_at", "_timers", "current")

    def __init__(self, timers: Timers) -> None:
        self._timers = timers
        self.current: dict[tuple[int, str], Observed] = {}
        """The observations by node id and name of the kind."""
        self._expires_at: dict[tuple[int, str], Instant] = {}

    def record(self, fact: Observed, now: Now, out: Out) -> None:
        """Add, renew or end an observation. Only its beginning and its end are logged."""
        key = (fact.node, fact.kind.name)
        detail = fact.detail[:DETAIL_CHARS_MAX]
        if self.current.pop(key, None) is None:
            if fact.lasts_ms <= 0:
                return
            fields = {"node": fact.node, "fault": fact.kind.name, "observed": f"node {fact.node} {detail}"}
            out.note(FAULT_OBSERVED, level="warning", **fields, advice=fact.kind.advice)
        self.current[key] = fact._replace(detail=detail)
        self._expires_at[key] = now.mono + fact.lasts_ms * MS
        if len(self.current) > OBSERVATIONS_MAX:
            self._expires_at[next(iter(self.current))] = now.mono
        self.expire(now, out)

    def expire(self, now: Now, out: Out) -> None:
        """Remove the observations whose time is over."""
        for node, name in [key for key, expires_at in self._expires_at.items() if expires_at <= now.mono]:
            del self.current[node, name], self._expires_at[node, name]
            out.note(FAULT_OVER, level="warning", node=node, fault=name)
        if self._expires_at:
            self._timers.set(self, min(self._expires_at.values()))
        else:
            self._timers.cancel(self)
