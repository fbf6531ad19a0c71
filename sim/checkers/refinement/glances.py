"""Which logs of a node a step may have changed.

Knows: every attribute that a walk reads, and which events concern few logs or none.  Does not know: what they mean.
Invariant: a log that changes is named in that step; if the event should not have affected it, in the next step that
reads all logs.

Most steps touch one log or none, and looking at all would be much of what the tie costs.
"""

from collections.abc import Iterable
from typing import Any, Final

from odradek.core import events as ev
from odradek.core.broker import ReadFor
from odradek.core.life import Stage
from odradek.core.log.log import Log
from odradek.core.log.rounds import FrameWritten
from odradek.core.metadata.metadata_log import METADATA_LOG
from odradek.core.node import Node

APART: Final = frozenset([ReadFor, FrameWritten])
"""Tokens of what changes no log."""

READS: Final = frozenset([(key).to_bytes(2, "big") for key in (1, 2, 3, 9, 10, 12, 15, 16, 18, 23, 32, 60, 75)])
"""The first bytes of read-only requests: Fetch, ListOffsets, Metadata, OffsetFetch, Heartbeat, and the like."""


def glance(log: Log) -> tuple[Any, ...]:
    """What a walk reads of a log."""
    return (
        log.end, log.written, log.durable, log.start, log.generation, log.cutting, log.active,
        log.quarantined, log.epochs.latest, log.rebuild,
    )  # fmt: skip


class Glances:
    """What one process showed last, log by log."""

    def __init__(self) -> None:
        self.whole: tuple[Any, ...] = ()
        self.logs: dict[str, Any] = {}
        self.leaders: dict[str, Any] = {}
        self.producers: dict[str, int] = {}
        self.moving: dict[str, int] = {}
        """Logs that have something in memory which the disk lacks, and how far their files are."""

    def changed(self, node: Node, event: ev.Event) -> Iterable[str]:
        """Names of logs."""
        found: Iterable[str]
        if self.logs.keys() != node.store.logs.keys():
            self.logs = {name: shown for name, shown in self.logs.items() if name in node.store.logs}
            found = self._of_all(node)
        elif isinstance(event, ev.Done) and node.stage is Stage.SERVING:
            found = self._done(node, event.then)
        elif isinstance(event, (ev.Opened, ev.Closed)):
            found = ()
        elif isinstance(event, ev.Received):
            found = self._of_all(node) if bytes(event.frame[:2]) not in READS else ()
        else:
            found = self._of_all(node)
        for name in found:
            self._look(node, name)
        return found

    def _done(self, node: Node, token: object) -> Iterable[str]:
        """A completion concerns the log that its token names, else those that have something to make durable, and that
        of the metadata: an epoch of the quorum begins when a vote is durable.
        """
        if type(token) in APART:
            return ()
        logs = node.store.logs
        name = getattr(token, "name", None)
        if name in logs:
            return (name,)
        here = [logs[name] for name in dict.fromkeys([METADATA_LOG, *self.moving]) if name in logs]
        return [log.name for log in here if glance(log) != self.logs[log.name] or self._went_on(log)]

    def _went_on(self, log: Log) -> bool:
        return log.name in self.moving and reached(log) != self.moving[log.name]

    def _of_all(self, node: Node) -> dict[str, None]:
        logs, leaders = node.store.logs, node.broker.replicas.by_log
        raft = node.broker.metadata.raft
        whole = (node.stage, node.store.dead, raft.role if raft is not None else None)
        if whole != self.whole:
            self.whole = whole
            return dict.fromkeys(logs)
        found = {name: None for name, log in logs.items() if glance(log) != self.logs.get(name)}
        for name, leader in leaders.items():
            if (leader.high, leader.epoch) != self.leaders.get(name) and name in logs:
                found[name] = None
        for name, log in logs.items():
            if log.producers.verdicts or len(log.producers.table) != self.producers.get(name):
                found[name] = None
        return found | {name: None for name in self.moving if name in logs and self._went_on(logs[name])}

    def _look(self, node: Node, name: str) -> None:
        log, leader = node.store.logs[name], node.broker.replicas.by_log.get(name)
        self.logs[name] = glance(log)
        self.producers[name] = len(log.producers.table)
        if leader is not None:
            self.leaders[name] = leader.high, leader.epoch
        if log.durable < log.end or log.lagging:
            self.moving[name] = reached(log)
        else:
            self.moving.pop(name, None)


def reached(log: Log) -> int:
    """Grows whenever bytes of the log are written, or synced."""
    return sum([one.covered + one.written.position for one in log.segments])
