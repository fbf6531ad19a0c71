"""Checks the invariants of a node after each of its steps.

Knows: the node's plain attributes.  Does not know: clients, disks.
Invariant: it only reads.  Each rule is named as in the specification or the table of known bugs.
"""

from odradek.core import effects as ef
from odradek.core.log.config import Durability
from odradek.core.log.log import Log
from odradek.core.node import Node
from odradek.core.replica.leader import Leader
from odradek.core.replica.view import Readable
from odradek.sim.world import Violation

SYNC = Durability.SYNC


class Marks:
    """What was observed of one process of a node."""

    def __init__(self) -> None:
        self.logs: dict[str, Log] = {}
        self.highs: dict[str, int] = {}
        self.moved: dict[str, None] = {}
        """Logs whose high watermark moved since this was last cleared."""
        self.starts: dict[str, int] = {}
        self.dead = False
        self.whole = 0


def check_step(node: Node, marks: Marks, effects: list[ef.Effect], beyond: bool = False, lossy: bool = False) -> None:
    """Check every log and leader of the node.  `beyond`: its disk may be corrupt.  `lossy`: if the topic's durability
    allows it, all in-sync replicas may have lost a record in power cuts; a follower that kept it then truncates it."""
    for replica in node.broker.replicas.by_log.values():
        check_replica(replica, marks, beyond, lossy)
    check_io(node, marks, effects)
    if len(node.broker.parked) > node.limits.parked_requests:
        raise Violation("Bounded", f"{len(node.broker.parked)} requests are parked")


def check_replica(leader: Readable, marks: Marks, beyond: bool, lossy: bool) -> None:
    """Check the watermarks of one partition.  A follower truncates damaged records and fetches them again."""
    log = leader.log
    name = log.name
    if log.quarantined or marks.logs.get(name) is not log:
        # It serves nothing, and may be replicated from the beginning; or it was moved away, and is back.
        marks.logs[name] = log
        marks.highs.pop(name, None)
        marks.starts.pop(name, None)
        if log.quarantined:
            return
    check_log(log)
    high, start = leader.high, log.start
    if high > log.end:
        raise Violation("HighWithinLog", f"{leader.name} {name}: high {high}, end {log.end}")
    leads, sync = type(leader) is Leader, log.config.durability is SYNC
    may_promise = log.durable if sync else log.written
    if high > may_promise and high > start and leads:
        rule = "FlushedPrefixSurvives" if sync else "AckedIsWritten"
        raise Violation(rule, f"{leader.name} {name}: high {high}, may be promised up to {may_promise}")
    if high != marks.highs.get(name):
        forgiven = beyond or (lossy and not sync)
        if high < marks.highs.get(name, 0) and (leads or not forgiven):
            raise Violation("HwMonotone", f"{leader.name} {name}: high {marks.highs[name]} then {high}")
        marks.highs[name] = high
        marks.moved[name] = None
    if start > high and start > 0:
        raise Violation("LogStartWithinHw", f"{leader.name} {name}: starts at {start}, high {high}")
    if start != marks.starts.get(name):
        if start < marks.starts.get(name, 0):
            raise Violation("LogStartMonotone", f"{leader.name} {name}: start {marks.starts[name]} then {start}")
        marks.starts[name] = start
    if type(leader) is Leader and leader.for_high and leader.for_high[0].upto <= high:
        raise Violation(
            "WriteResolved", f"{leader.name} {name}: a call waits for {leader.for_high[0].upto}, high {high}"
        )
    if log.epochs.latest > leader.epoch:
        raise Violation(
            "EpochMonotone", f"{leader.name} {name}: log epoch {log.epochs.latest}, leads in {leader.epoch}"
        )


def check_log(log: Log) -> None:
    """One log by itself."""
    if not log.durable <= log.written <= log.end:
        raise Violation(
            "DurableWithinWritten", f"{log.name}: durable {log.durable} written {log.written} end {log.end}"
        )
    if log.start > log.end:
        raise Violation("LogStartWithinHw", f"{log.name}: start {log.start} end {log.end}")
    if log.segments:
        active = log.segments[-1]
        if log.active is not active or active.next > log.end:
            raise Violation("SegmentsAscend", f"{log.name}: active {active.base}..{active.next}, end {log.end}")
        if len(log.segments) > 1 and log.segments[-2].next > active.base:
            raise Violation("SegmentsAscend", f"{log.name}: {log.segments[-2].next} then {active.base}")


def check_io(node: Node, marks: Marks, effects: list[ef.Effect]) -> None:
    """After a write or a sync failed, nothing more is written (KAFKA-10778)."""
    if marks.dead:
        for effect in effects:
            if isinstance(effect, ef.Append | ef.Sync | ef.Replace | ef.Truncate | ef.Remove):
                raise Violation("NoAppendAfterIoError", f"{type(effect).__name__} of {effect.file} in a dead directory")
