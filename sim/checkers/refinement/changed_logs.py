"""This module finds the logs of a node that a step may have changed.

Most steps touch one log or none, and examining all logs after every step would be a large part of the cost of the
refinement checks. So the kind of the event narrows the search, and a snapshot of every attribute that a walk reads
shows whether a log has changed.

Invariant: a log that changes is reported in that step. If the event should not have affected the log, it is reported in
the next step that examines all logs.
"""

from collections.abc import Sequence
from typing import Any, Final

from odradek.core import events as ev
from odradek.core.base.machine import FileToken
from odradek.core.kernel.lifecycle import Stage
from odradek.core.log.journal.rounds import FrameWritten
from odradek.core.log.partition.log import Log
from odradek.core.metadata.metadata_log import METADATA_LOG
from odradek.core.node import Node
from odradek.core.replica.follower import Follower
from odradek.core.replica.leader import Leader
from odradek.core.trash.tokens import TRASH_TOKENS

APART: Final = frozenset([FileToken, FrameWritten, *TRASH_TOKENS])
"""The types of I/O tokens whose completion changes no log. A token is the object by which a node recognizes which of
its operations has completed."""

READS: Final = frozenset([1, 2, 3, 9, 10, 12, 15, 16, 18, 23, 32, 60, 75])
"""The keys of read-only requests: Fetch, ListOffsets, Metadata, OffsetFetch, Heartbeat, and the like."""

SERVING: Final = Stage.SERVING


class LogView:
    """This is a copy of the attributes of a log that the checks against the TLA+ specifications read. It is taken when
    the log is reported as changed, so that its next change can be detected."""

    def __init__(self, log: Log, leader: Leader | Follower | None) -> None:
        self.end, self.written, self.durable = log.end, log.written, log.durable
        self.start, self.generation, self.cutting = log.start, log.generation, log.cutting
        self.active, self.quarantined, self.rebuild = log.active, log.quarantined, log.rebuild
        self.latest = log.epochs.latest
        self.producers = count(log)
        self.high_watermark, self.epoch = (leader.high_watermark, leader.epoch) if leader is not None else (-1, -1)
        self.reached = reached(log) if log.durable < log.end or log.is_writing_closed_segment else None
        """How far the log's files reach, if the log has something in memory that the disk lacks; otherwise None."""

    def differs(self, log: Log) -> bool:
        """Whether the log itself has changed, apart from its leader and its producers."""
        return (
            log.end != self.end
            or log.written != self.written
            or log.durable != self.durable
            or log.start != self.start
            or log.generation != self.generation
            or log.cutting != self.cutting
            or log.active is not self.active
            or log.quarantined != self.quarantined
            or log.epochs.latest != self.latest
            or log.rebuild is not self.rebuild
            or (self.reached is not None and reached(log) != self.reached)
        )


class ChangedLogs:
    """This class detects the changed logs of one process. In a cluster, fetches and their responses change logs too, so
    the kind of the event narrows the search only if the node `is_alone`."""

    def __init__(self, is_alone: bool) -> None:
        self.is_alone = is_alone
        self.whole: tuple[Any, ...] = ()
        self.applied = -1
        self.logs: dict[str, Log] = {}
        self.shown: dict[str, LogView] = {}

    def changed(self, node: Node, event: ev.Event) -> Sequence[str]:
        """Returns the names of the logs that may have changed in the step that handled `event`."""
        logs, applied = node.store.logs, node.broker.metadata.applied
        before, self.applied = self.applied, applied
        if logs != self.logs:
            self.logs = dict(logs)
            self.shown = {name: shown for name, shown in self.shown.items() if name in logs}
            names = self._of_all(node)
        elif applied != before or not self.is_alone:  # A committed upload lets a tiered log delete segments.
            names = self._of_all(node)
        elif type(event) is ev.Done and node.life.stage is SERVING:
            if type(event.then) in APART:
                return ()
            names = self._done(event.then)
        elif is_read(event.frame) if type(event) is ev.Received else type(event) in (ev.Opened, ev.Closed):
            return ()
        else:
            names = self._of_all(node)
        for name in names:
            self.shown[name] = LogView(logs[name], node.broker.replicas.by_log.get(name))
        return names

    def _done(self, token: object) -> list[str]:
        """Return the logs that the completion of the I/O operation `token` may have changed. That is the log that the
        token names, if any. Otherwise the candidates are the logs that have data to make durable, and the metadata log,
        because an epoch of the quorum begins when a vote is durable."""
        named = getattr(token, "name", None)
        if named in self.logs:
            return [named]
        return [
            name
            for name, shown in self.shown.items()
            if (shown.reached is not None or name == METADATA_LOG) and shown.differs(self.logs[name])
        ]

    def _of_all(self, node: Node) -> list[str]:
        leaders, raft = node.broker.replicas.by_log, node.broker.metadata.raft
        whole = (
            node.life.stage,
            node.store.committer.refusal and node.store.dead,
            raft.role if raft is not None else None,
        )
        if whole != self.whole:
            self.whole = whole
            return list(self.logs)
        names = []
        for name, log in self.logs.items():
            shown, leader = self.shown.get(name), leaders.get(name)
            if (
                shown is None
                or shown.differs(log)
                or (
                    leader is not None
                    and (leader.high_watermark != shown.high_watermark or leader.epoch != shown.epoch)
                )
                or log.producers.unappended
                # There is a list of unappended batches where a walk follows the producers.
                or (log.producers.unappended is not None and count(log) != shown.producers)
            ):
                names.append(name)
        return names


def is_read(frame: memoryview) -> bool:
    """Whether a request changes no log."""
    return len(frame) > 1 and frame[1] in READS and not frame[0]


def count(log: Log) -> int:
    """Returns the number of producers of a log."""
    table = log.producers.table
    return len(table._objects) + len(table._packed_states)


def reached(log: Log) -> int:
    """Returns a number that grows whenever bytes of the log are written or synced."""
    total = 0
    for segment in log.segments:
        total += segment.covered + segment.written.position
    return total
