"""This module checks the invariants of a node after each of its steps.

It only reads the node's attributes. Each rule is named as in the specification or the table of known bugs.
"""

from collections.abc import Iterable

from odradek.core import effects as ef
from odradek.core.log.config import Durability
from odradek.core.log.log import Log
from odradek.core.node import Node
from odradek.core.replica.leader import Leader
from odradek.core.replica.view import Readable
from odradek.sim.checkers.changes import Changes
from odradek.sim.checkers.lag import Lags
from odradek.sim.world import Violation

SYNC = Durability.SYNC


class Mark:
    """A log, with its high watermark, its start and its end after the last step."""

    __slots__ = ("end", "high", "log", "start")

    def __init__(self, log: Log) -> None:
        self.log = log
        self.high: int | None = None
        self.start = self.end = 0


class Marks:
    """This class holds what the checkers have observed of one process of a node."""

    def __init__(self) -> None:
        self.logs: dict[str, Mark] = {}
        self.highs: dict[str, int] = {}
        """The high watermark of each log."""
        self.moved: dict[str, None] = {}
        """Logs whose high watermark moved since this was last cleared."""
        self.changes = Changes()
        self.lags = Lags()
        self.served = False
        self.dead = False
        self.whole = 0
        """The number of steps that the process has taken."""
        self.noted = 0
        """The number of the last step that emitted a note."""
        self.paced = 0
        """When its pace was last measured."""
        self.shards: dict[int, object] = {}
        """The shards of groups that it has loaded, by partition."""


def check_step(node: Node, marks: Marks, effects: list[ef.Effect], beyond: bool = False, lossy: bool = False) -> None:
    """Check every log and leader of the node.  `beyond`: its disk may be corrupt.  `lossy`: if the topic's durability
    allows it, all in-sync replicas may have lost a record in power cuts; a follower that kept it then truncates it."""
    if marks.changes.replicas:
        check_replicas(marks.changes.replicas, marks, beyond, lossy)
    if marks.dead:
        check_dead(effects)
    if len(node.broker.parked) > node.limits.parked_requests:
        raise Violation("Bounded", f"{len(node.broker.parked)} requests are parked")


def check_replicas(replicas: Iterable[Readable], marks: Marks, beyond: bool, lossy: bool) -> None:
    """Check the log and the watermarks of each replica."""
    known = marks.logs
    for replica in replicas:
        log = replica.log
        name = log.name
        mark = known.get(name)
        if mark is None or mark.log is not log or log.quarantined:
            # It serves nothing, and may be replicated from the beginning; or it was moved away, and is back.
            mark = known[name] = Mark(log)
            marks.highs.pop(name, None)
            if log.quarantined:
                continue

        high, start, end = replica.high, log.start, log.end
        durable, written, segments = log.durable, log.written, log.segments
        if durable > written or written > end:
            raise Violation("DurableWithinWritten", f"{name}: durable {durable} written {written} end {end}")
        if start > end:
            raise Violation("LogStartWithinHw", f"{name}: start {start} end {end}")
        if segments:
            last = len(segments) - 1
            active = segments[last]
            if log.active is not active or active.next > end:
                raise Violation("SegmentsAscend", f"{name}: active {active.base}..{active.next}, end {end}")
            if last and segments[last - 1].next > active.base:
                raise Violation("SegmentsAscend", f"{name}: {segments[-2].next} then {active.base}")

        if high > durable:
            if high > end:
                raise Violation("HighWithinLog", f"{replica.name} {name}: high {high}, end {end}")
            sync = log.config.durability is SYNC
            if (sync or high > written) and high > start and type(replica) is Leader:
                rule, most = ("FlushedPrefixSurvives", durable) if sync else ("AckedIsWritten", written)
                raise Violation(rule, f"{replica.name} {name}: high {high}, may be promised up to {most}")
        if high != mark.high or start != mark.start:
            check_move(replica, mark, marks, forgiven=beyond or (lossy and log.config.durability is not SYNC))
        if type(replica) is Leader and replica.for_high and replica.for_high[0].upto <= high:
            raise Violation(
                "WriteResolved", f"{replica.name} {name}: a call waits for {replica.for_high[0].upto}, high {high}"
            )
        if log.epochs.latest > replica.epoch:
            raise Violation(
                "EpochMonotone", f"{replica.name} {name}: log epoch {log.epochs.latest}, leads in {replica.epoch}"
            )
        if end < mark.end and log.epochs.starts and log.epochs.starts[-1] >= end + (type(replica) is Leader):
            raise Violation("EpochsWithinLog", f"{replica.name} {name}: cut to {end}, epochs {log.epochs.entries}")
        mark.end = end


def check_move(replica: Readable, mark: Mark, marks: Marks, forgiven: bool) -> None:
    """The high watermark or the start of a replica moved.  `forgiven`: a follower may truncate committed records, and
    fetch them again, from the start of a leader that never had them."""
    name, high, start = replica.log.name, replica.high, replica.log.start
    if high != mark.high:
        if high < (mark.high or 0) and (type(replica) is Leader or not forgiven):
            raise Violation("HwMonotone", f"{replica.name} {name}: high {mark.high} then {high}")
        mark.high = marks.highs[name] = high
        marks.moved[name] = None
    if start > high and start > 0:
        raise Violation("LogStartWithinHw", f"{replica.name} {name}: starts at {start}, high {high}")
    if start < mark.start and (type(replica) is Leader or not forgiven):
        raise Violation("LogStartMonotone", f"{replica.name} {name}: start {mark.start} then {start}")
    mark.start = start


def check_dead(effects: list[ef.Effect]) -> None:
    """After a write or a sync failed, nothing more is written (KAFKA-10778)."""
    for effect in effects:
        if isinstance(effect, ef.Append | ef.Sync | ef.Replace | ef.Truncate | ef.Remove):
            raise Violation("NoAppendAfterIoError", f"{type(effect).__name__} of {effect.file} in a dead directory")
