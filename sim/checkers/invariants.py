"""This module checks the invariants of a node after each of its steps.

It only reads the node's attributes. A rule that a specification in `specs/` also states has the same name there.
"""

from collections.abc import Iterable
from typing import NamedTuple

from odradek.core import effects as ef
from odradek.core.base.notes import REPLICA_MISSED_ERASURES, REPLICA_MISSED_TOMBSTONES
from odradek.core.controller.state.image import Image
from odradek.core.log.config import Durability
from odradek.core.log.partition.log import Log
from odradek.core.node import Node
from odradek.core.replica.leader import Leader
from odradek.core.replica.view import Readable
from odradek.core.types import NO_EPOCH, Offset
from odradek.sim.checkers.changes import Changes
from odradek.sim.checkers.lag import Lags
from odradek.sim.world import Violation

SYNC = Durability.SYNC


class Mark:
    """A log, with its high watermark, its start and its end after the last step."""

    __slots__ = ("committed_unsynced", "config", "end", "epoch", "high_watermark", "log", "log_epoch", "start")

    def __init__(self, log: Log) -> None:
        self.log = log
        self.high_watermark: int | None = None
        self.start = self.end = 0
        self.epoch = NO_EPOCH
        """The leader epoch of the replica."""
        self.log_epoch = NO_EPOCH
        """The latest epoch in the log."""
        self.config = log.config
        self.committed_unsynced = 0
        """The high watermark at the last change of the log's durability to `sync`. The records below it were committed
        without a sync, and `Lags` limits how long they may stay so."""


class Marks:
    """This class holds what the checkers have observed of one process of a node."""

    def __init__(self, unsynced_ends: dict[str, Offset] | None = None) -> None:
        self.unsynced_ends = {} if unsynced_ends is None else unsynced_ends
        """For each log, the largest end offset that any node has had under another durability than `sync`. Power cuts
        may lose the records below it, even after a change to `sync`."""
        self.logs: dict[str, Mark] = {}
        self.high_watermarks: dict[str, int] = {}
        """The high watermark of each log."""
        self.moved: dict[str, None] = {}
        """Logs whose high watermark moved since this was last cleared."""
        self.changes = Changes()
        self.lags = Lags()
        self.served = False
        self.dead = False
        self.steps = 0
        """The number of steps that the process has taken."""
        self.last_note_step = 0
        """The number of the last step that emitted a note."""
        self.rate_checked_at = 0
        """When the rate of the process's steps was last measured."""
        self.shards: dict[int, object] = {}
        """The shards of the group coordinator that the process has loaded, by partition."""

    def noted(self, note: ef.Note) -> None:
        """Forget a log that its follower has emptied, to copy it again."""
        if note.text in (REPLICA_MISSED_TOMBSTONES, REPLICA_MISSED_ERASURES):
            self.logs.pop(note.fields["log"], None)


class Losses(NamedTuple):
    """The reasons for which a follower may truncate committed records."""

    beyond: bool = False
    """The faults exceed the budget, so a disk may be corrupt."""
    power_cuts: bool = False
    """All in-sync replicas may have lost a record in power cuts, if the topic's durability allows it."""
    unclean_elections: bool = False
    """A script has allowed unclean elections. Each covers only its partition, and ends for a replica as soon as that
    has a record of the new leader."""


def check_step(node: Node, marks: Marks, effects: list[ef.Effect], losses: Losses) -> None:
    """Check every log and leader of the node that the step has changed."""
    if marks.changes.replicas:
        check_replicas(marks.changes.replicas, marks, node.broker.metadata.image, losses)
    if marks.dead:
        check_dead(effects)
    if len(node.broker.parked) > node.limits.parked_requests:
        raise Violation("Bounded", f"{len(node.broker.parked)} requests are parked")


def check_replicas(replicas: Iterable[Readable], marks: Marks, image: Image, losses: Losses) -> None:
    """Check the log and the watermarks of each replica."""
    known = marks.logs
    for replica in replicas:
        log = replica.log
        name = log.name
        mark = known.get(name)
        if mark is not None and mark.epoch != replica.epoch and was_reset(replica, mark.epoch, image):
            mark = None
        if mark is None or mark.log is not log or log.quarantined:
            # It serves nothing, and may be replicated from the beginning; or it was moved away, and is back.
            mark = known[name] = Mark(log)
            marks.high_watermarks.pop(name, None)
            if log.quarantined:
                continue

        high_watermark, start, end = replica.high_watermark, log.start, log.end
        durable, written, segments = log.durable, log.written, log.segments
        if log.config is not mark.config:
            _reconfigured(replica, mark, marks)
        sync = log.config.durability is SYNC
        if not sync and end >= marks.unsynced_ends.get(name, 0):
            marks.unsynced_ends[name] = end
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

        if high_watermark > durable:
            if high_watermark > end:
                raise Violation("HighWithinLog", f"{replica.name} {name}: high watermark {high_watermark}, end {end}")
            needs_sync = sync and high_watermark > mark.committed_unsynced
            if (needs_sync or high_watermark > written) and high_watermark > start and type(replica) is Leader:
                rule = "FlushedPrefixSurvives" if sync else "AckedIsWritten"
                stored = f"synced up to {durable}" if sync else f"written up to {written}"
                raise Violation(rule, f"{replica.name} {name}: high watermark {high_watermark}, but only {stored}")
        if high_watermark != mark.high_watermark or start != mark.start:
            check_move(replica, mark, marks, image, losses)
        if (
            type(replica) is Leader
            and replica.high_watermark_waits
            and replica.high_watermark_waits[0].upto <= high_watermark
        ):
            raise Violation(
                "WriteResolved",
                f"{replica.name} {name}: a call waits for "
                f"{replica.high_watermark_waits[0].upto}, high {high_watermark}",
            )
        if log.epochs.latest > replica.epoch:
            raise Violation(
                "EpochMonotone", f"{replica.name} {name}: log epoch {log.epochs.latest}, leads in {replica.epoch}"
            )
        if end < mark.end and log.epochs.starts and log.epochs.starts[-1] >= end + (type(replica) is Leader):
            raise Violation("EpochsWithinLog", f"{replica.name} {name}: cut to {end}, epochs {log.epochs.entries}")
        mark.end = end
        mark.epoch = replica.epoch
        mark.log_epoch = log.epochs.latest


def was_reset(replica: Readable, since_epoch: int, image: Image) -> bool:
    """Return whether the controller has reset a mirror's copy after this leader epoch. The replica then empties its
    log."""
    if replica.partition.topic_id not in image.mirrors.partitions:
        return False
    mirrored = image.mirrors.partition(replica.partition)
    return mirrored.resets > 0 and since_epoch < mirrored.reset_epoch <= replica.epoch


def _reconfigured(replica: Readable, mark: Mark, marks: Marks) -> None:
    """Follow a change of a log's settings."""
    log = replica.log
    if log.config.durability is SYNC and mark.config.durability is not SYNC:
        mark.committed_unsynced = replica.high_watermark
        marks.lags.made_sync.append(log)
    if log.config.flush_ms != mark.config.flush_ms:
        marks.lags.written.pop(log.name, None)  # The new bound counts from now.
    mark.config = log.config


def check_move(replica: Readable, mark: Mark, marks: Marks, image: Image, losses: Losses) -> None:
    """Check that a replica's high watermark and log start offset have not gone back since `mark`, and that the start is
    not above the high watermark."""
    name, high_watermark, start = replica.log.name, replica.high_watermark, replica.log.start
    if high_watermark != mark.high_watermark:
        if high_watermark < (mark.high_watermark or 0) and not (
            _may_go_back(replica, mark, marks, image, losses) or _awaits_sync(replica, mark, marks)
        ):
            raise Violation("HwMonotone", f"{replica.name} {name}: high {mark.high_watermark} then {high_watermark}")
        mark.high_watermark = marks.high_watermarks[name] = high_watermark
        marks.moved[name] = None
    if start > high_watermark and start > 0:
        raise Violation("LogStartWithinHw", f"{replica.name} {name}: starts at {start}, high {high_watermark}")
    if start < mark.start and not _may_go_back(replica, mark, marks, image, losses):
        raise Violation("LogStartMonotone", f"{replica.name} {name}: start {mark.start} then {start}")
    mark.start = start


def _may_go_back(replica: Readable, mark: Mark, marks: Marks, image: Image, losses: Losses) -> bool:
    """Return whether a replica is a follower after a permitted loss. It may then truncate committed records, and fetch
    again from the log start of a leader that never had them."""
    if type(replica) is Leader:
        return False
    log, state = replica.log, image.partition(replica.partition)
    was_unsynced = log.config.durability is not SYNC or replica.high_watermark < marks.unsynced_ends.get(log.name, 0)
    has_unclean_leader = state is not None and mark.log_epoch < state.unclean_epoch
    return losses.beyond or (losses.power_cuts and was_unsynced) or (losses.unclean_elections and has_unclean_leader)


def _awaits_sync(replica: Readable, mark: Mark, marks: Marks) -> bool:
    """Return whether a replica has begun to lead just after a change to `durability=sync`. It then begins at the end of
    its synced records, although later ones were committed under the earlier durability."""
    log = replica.log
    is_new_leader = type(replica) is Leader and replica.epoch != mark.epoch
    is_at_synced_end = log.config.durability is SYNC and replica.high_watermark >= log.durable
    return is_new_leader and is_at_synced_end and (mark.high_watermark or 0) <= marks.unsynced_ends.get(log.name, 0)


def check_dead(effects: list[ef.Effect]) -> None:
    """Check that a node writes nothing more after a write or a sync has failed (KAFKA-10778)."""
    for effect in effects:
        if isinstance(effect, ef.Append | ef.Sync | ef.Replace | ef.Truncate | ef.Remove):
            raise Violation("NoAppendAfterIoError", f"{type(effect).__name__} of {effect.file} in a dead directory")
