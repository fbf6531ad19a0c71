"""This module maps a log of the broker to the specification LogStorage.

It infers the specification's actions from what each step of the node did to the log, and compares the result with the
`Log`. The rules themselves are in the specification. A `Piece` is a batch with its position in its file. The variables
get their values as follows:

    mem              the batches that the node has appended, and has not truncated or deleted since
    cache            those of them that are written to the page cache
    disk             those of them that are durable, in their segment or in the commit journal
    hw, leaderEpoch  the high watermark and the epoch of the leader; `replica_logs.py` has the differences in a cluster
    acked            the batches that were acknowledged to clients
    start, written, durable, active, epochCache   the corresponding attributes of the `Log`
    stale, diskStart, proven, cleanMark, trusted  not observable: only the actions change them

What a crash left is known only when the next process has read the files, so the action for the crash is taken then. If
the injected faults excuse a loss, the comparison (the *walk*) begins again from the files that are left.

A log may grow for a whole run, and the specification reads all of it at each step.  So the specification's own actions
remove old segments from the walk, as if a client had deleted their records.

Invariant: it only reads the node, its effects, and the files after a crash.
"""

from collections.abc import Callable, Container, Iterable, Sequence
from functools import lru_cache
from typing import Any, Final, NamedTuple, Protocol

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.kernel.lifecycle import Stage
from odradek.core.log.config import Durability
from odradek.core.log.files.inventory import base_of
from odradek.core.log.files.tokens import Appended, Removed
from odradek.core.log.partition.log import Log
from odradek.core.node import Node
from odradek.core.raft.leader import RaftLeader as QuorumLeader
from odradek.core.records.batch import Header, scan
from odradek.core.types import made
from odradek.sim.checkers.files import parsed_file
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.checkers.refinement.damage import intact
from odradek.sim.checkers.refinement.modules import load_module
from odradek.sim.checkers.refinement.stages import Piece, SegmentMarks, Stages
from odradek.sim.checkers.refinement.walk import Seen, Walk, whole
from odradek.sim.checkers.refinement.walk_trace import Label
from odradek.sim.world.disk import Disk
from odradek.specs.checker.spec import Spec
from odradek.specs.tla.values import TRUE, Fn, Value

BATCHES_MAX: Final = 24
"""When the specification's state has more batches of a log than this, old segments are dropped from that state, to keep
the checks fast."""

BATCHES_KEPT: Final = 8
"""The least number of a log's batches that stay in the specification's state when old segments are dropped from it."""


@lru_cache(maxsize=4)
def module(sync: bool, damaged: bool = False) -> Spec:
    """LogStorage for one durability, on a sound or damaged disk; its coverage counts over all runs of this process."""
    return load_module("LogStorage", {"Sync": sync, "Powers": True, "Cuts": True, "Deletes": True, "Rots": damaged})


@lru_cache(maxsize=2048)
def piece(header: Header, segment: int, ends_at: int) -> Piece:
    """Return the `Piece` for a batch. It is cached, so that a batch that is read again after a crash is the same
    object, and comparisons are fast."""
    batch = Fn(
        {
            "base": header.base_offset,
            "next": header.next_offset,
            "epoch": header.leader_epoch,
            "v": f"{header.crc:08x}",
            "seg": segment,
            "ok": TRUE,
        }
    )
    return made(Piece, (batch, header.base_offset, header.next_offset, segment, ends_at, header))


def appended_pieces(effects: list[ef.Effect], logs: Container[str] | None = None) -> dict[str, list[Piece]]:
    """Return the batches that the effects of a step append, by log. `logs` limits the result to those logs."""
    found: dict[str, list[Piece]] = {}
    for effect in effects:
        if type(effect) is ef.Append and type(effect.then) is Appended and (logs is None or effect.then.name in logs):
            chunk = b"".join(effect.chunks)
            start = effect.then.mark.position - len(chunk)
            pieces = found.setdefault(effect.then.name, [])
            for at, header in scan(chunk):
                pieces.append(piece(header, effect.then.base, start + at + header.size))
    return found


def held(log: Log, disk: Disk, floor: int, upto: int) -> list[Piece]:
    """Return the batches in a log's files below the offset `upto`, from the segment at `floor` on. The files are read
    independently of the node."""
    found: list[Piece] = []
    for segment in [segment for segment in log.segments if segment.base >= floor]:
        file = disk.files.get(segment.file)
        if file is None or not file.cache:
            continue
        read = parsed_file(intact(file))
        for header, (end, position) in zip(read.headers, read.batch_ends, strict=True):
            if end > upto:
                return found
            found.append(piece(header, segment.base, position))
        if read.damaged:
            break
    return found


class LogLeader(Protocol):
    """The leader of a log: its high watermark and its epoch."""

    @property
    def high_watermark(self) -> int: ...
    @property
    def epoch(self) -> int: ...


class MetadataLeader(NamedTuple):
    """The high watermark and epoch of the metadata log on its leader. The high watermark here is what this disk holds
    durably; KRaft describes majorities."""

    high_watermark: int
    epoch: int


def leading_quorum(node: Node) -> MetadataLeader | None:
    """Return the durable end and the epoch of the metadata log if this node leads the quorum, and otherwise None."""
    raft = node.broker.metadata.raft
    if raft is None or not isinstance(raft.role, QuorumLeader):
        return None
    return MetadataLeader(node.broker.metadata.log.durable, raft.epoch)


class LogWalk:
    """This class checks one log against the specification LogStorage, across restarts of its host."""

    def __init__(self, name: str, title: str, count: Callable[[str], None]) -> None:
        self.name = name
        self.title = title
        self.count = count
        self.walk: Walk | None = None
        self.stages = Stages()
        """The batches of the log, sorted into appended, written and durable ones."""
        self.deaths: list[bool] = []
        """For each death since the log was last seen: whether power was cut."""
        self.acked: frozenset[int] = frozenset()
        self.generation = 0
        """`Log.generation` after the last step. It changes when the log is truncated or emptied."""
        self.partition: NamedPartition | None = None
        self.floor = 0
        """The base offset of the first segment that the specification's state still has. Older segments were dropped
        from it to keep the checks fast."""
        self.epochs: tuple[Any, Value] = ((), ())
        """A cache: the leader epochs and the floor that were mapped last, and the resulting value of `epochCache`."""
        self.sync = True
        """Whether the log has the durability `sync`."""

    @property
    def followed(self) -> bool:
        """Whether the log is being compared."""
        return self.walk is not None

    def has_lost(self, log: Log) -> bool:
        """Return whether the log, as a new process has found it, ends below its former high watermark."""
        return self.walk is not None and log.end < self.walk["hw"]

    def has_lost_unsynced_records(self, log: Log) -> bool:
        """Return whether a power cut has taken committed records from a log whose durability allows that."""
        return any(self.deaths) and not self.sync and self.has_lost(log)

    # Restarts --------------------------------------------------------------------------------------------------------

    def begin(self, log: Log, partition: NamedPartition | None) -> None:
        """Begin the walk of a newly created, empty log. `partition` is the name by which clients know it."""
        self.partition = partition
        self.sync = log.config.durability is Durability.SYNC
        spec = module(self.sync)
        self.walk = Walk(spec, self.title, spec.initial()[0], self.count)
        self.stages = Stages()
        self.deaths = []
        self.generation = log.generation

    def died(self, power: bool, acked: frozenset[int]) -> None:
        """Record the death of the process. `acked` are the offsets that were acknowledged to clients by then."""
        self.deaths.append(power)
        self.acked |= acked

    def recovered(self, log: Log, disk: Disk, clean: bool, new: list[Piece], damaged: bool) -> None:
        """Check what survived a crash, after the next process has read the log's files. `damaged` means that a silent
        fault may have affected them."""
        walk = self.walk
        assert walk is not None
        end = min([item.base for item in new], default=log.end)
        may_have_lost = damaged or (any(self.deaths) and not self.sync)
        if may_have_lost:
            self.floor = 0
        pieces = held(log, disk, self.floor, end)
        if may_have_lost and pieces and pieces[-1].next < log.start:
            # The next batch leaves a gap in its segment, which the specification cannot express.
            self.count("spec logs left alone: deleted records were never synced")
            self.walk = None
            return
        self.stages = Stages(pieces)
        self.generation = log.generation
        read = self.stages.mem
        found = frozenset(read)
        if may_have_lost:
            walk = self._begin_again(log, found, walk["leaderEpoch"])
        labels = [] if may_have_lost else [*self._ack_actions(walk), *self._crash_actions(walk, log, found, clean)]
        last_disk = self._disk_after(walk, found)
        known = frozenset(
            [item.batch for item in pieces if item.batch in last_disk and item.ends_at <= _durable_bytes(log, item)]
        )
        epochs = tuple([_epoch(pair) for pair in log.epochs.entries if pair[1] <= end])
        labels.append(("Recover", (read, known, self._from_floor(epochs))))
        walk.take(labels, {"mem": read})
        self.deaths = []
        self.count("spec recoveries allowed")

    def _begin_again(self, log: Log, batches: frozenset[Value], leader_epoch: int) -> Walk:
        """Begin a new walk, in which a process is about to recover these batches, and none was acknowledged."""
        spec = module(self.sync)
        files = {"cache": batches, "disk": batches, "diskStart": log.start}
        state = spec.state(spec.initial()[0], phase="loading", leaderEpoch=leader_epoch, **files)
        self.walk = Walk(spec, self.title, state, self.count)
        self.acked = frozenset()
        self.count("spec logs begun again after a possible loss")
        return self.walk

    def quarantined(self, new: list[Piece], damaged: bool) -> None:
        """Check a step after which the log is quarantined. That needs a `damaged` disk, and ends all appends."""
        walk = self.walk
        assert walk is not None
        if walk["phase"] == "quarantined":
            walk.take([("LeaderAppend", (item.batch,)) for item in new], {})
        else:
            self.walk = Walk(module(self.sync, damaged), self.title, walk.state, self.count)
            for action in ("RecordCut", "CutFiles"):  # A truncation that has begun is finished in any case.
                if self.walk.allows(action, ()):
                    self.walk.take([(action, ())], {})
            self.walk.take([("FindDamage", ())], {})

    def _ack_actions(self, walk: Walk) -> list[Label]:
        """Return the action that marks the batches which clients saw acknowledged, and which must thus survive."""
        high_watermark = walk["hw"]
        below = [batch for batch in walk["mem"] if batch["next"] <= high_watermark]
        acknowledged = [batch for batch in below if not self.acked.isdisjoint(range(batch["base"], batch["next"]))]
        return [("Ack", (frozenset(acknowledged),))] if acknowledged and walk["phase"] in ("up", "closing") else []

    def _crash_actions(self, walk: Walk, log: Log, read: frozenset[Value], clean: bool) -> list[Label]:
        """Return the actions for each shutdown, kill and power cut since the log was last seen. `read` are the batches
        that the new process has found in the files."""
        labels: list[Label] = []
        if walk["diskStart"] < log.start:
            labels.append(("RecordStart", (log.start,)))
        if clean and self.deaths == [False]:
            if walk["phase"] == "up":
                labels.append(("Stop", ()))
            # Recovery also removes the files of deleted segments, and no step of the log shows that.
            deleted = {batch["seg"] for batch in walk["cache"] - walk["disk"]} - {batch["seg"] for batch in walk["mem"]}
            labels += [("RemoveFiles", (segment,)) for segment in sorted(deleted)]
            return [*labels, ("CleanShutdown", ()), ("Boot", ()), ("TakeMarkDown", ())]
        cache, disk = walk["cache"], walk["disk"]
        for power in self.deaths:
            if power:
                cache = disk = disk | read
                labels.append(("PowerCut", (disk,)))
            else:
                cache |= read
                labels.append(("Kill", (cache,)))
            labels.append(("Boot", ()))
        return labels

    def _disk_after(self, walk: Walk, read: frozenset[Value]) -> frozenset[Value]:
        """Return the batches that are durable after these crashes. Whatever has survived a power cut is durable."""
        disk: frozenset[Value] = walk["disk"]
        return disk | read if any(self.deaths) else disk

    # A step ----------------------------------------------------------------------------------------------------------

    def stepped(
        self, node: Node, log: Log, leader: LogLeader | None, event: ev.Event, new: list[Piece], removed: list[int]
    ) -> None:
        """Take the actions that explain what a step of the node did to this log, and compare the result. The step has
        appended the batches `new`, and removed the segment files with the base offsets `removed`."""
        walk = self.walk
        assert walk is not None
        first = min([item.base for item in new]) if new else log.end
        stages, marks = self.stages, self._marks(log)
        stages.keep(first, marks)
        cache = walk["cache"]
        dropped = cache is not stages.cache and not {batch["seg"] for batch in cache - stages.cache} <= marks.keys()
        end = stages.pieces[-1].next if stages.pieces else min(log.end, first)
        labels = self._infer_actions(walk, node, log, leader, event, end, new, removed, stages.move(marks))
        for item in new:
            stages.add(item)

        walk.take(labels, self._observed(log, leader), self._in_segments if dropped else whole)
        if len(stages.pieces) > BATCHES_MAX and (len(marks) > 1 or min(marks) > walk["start"]):
            self._drop_old_segments(walk, log, leader)

    def _marks(self, log: Log) -> SegmentMarks:
        """Return how many bytes of each segment are written, and how many are durable."""
        marks = {}
        for segment in log.segments:
            if segment.base >= self.floor:
                marks[segment.base] = segment.written.position, segment.covered
        return marks

    def _in_segments(self, variable: str, value: Value) -> Value:
        """Return the observable part of a variable: the batches of a segment that the log has dropped cannot be seen in
        the files."""
        if variable not in ("cache", "disk"):
            return value
        return value.difference([batch for batch in value - self.stages.cache if batch["seg"] not in self.stages.marks])

    def _drop_old_segments(self, walk: Walk, log: Log, leader: LogLeader | None) -> None:
        """Drop old segments from the specification's state, to keep it small, as far as they are wholly committed and
        `BATCHES_KEPT` batches remain. The first remaining segment has a durable batch, so that it exists after any
        crash."""
        stages = self.stages
        most = min(walk["hw"], walk["durable"] - 1, stages.pieces[-BATCHES_KEPT].base)
        floor = max([base for base in stages.marks if base <= most], default=0)
        if floor <= walk["start"] or walk["phase"] != "up" or walk["ioFailed"] or walk["cutting"] != -1:
            return
        gone = sorted({batch["seg"] for batch in walk["cache"] if batch["seg"] < floor})
        self.floor = floor
        self.stages = Stages([item for item in stages.pieces if item.segment >= floor])
        self.stages.move(self._marks(log))
        labels: list[Label] = [("DeleteRecords", (floor,)), ("RecordStart", (floor,))]
        walk.take([*labels, *[("RemoveFiles", (segment,)) for segment in gone]], self._observed(log, leader))

    def _infer_actions(
        self,
        walk: Walk,
        node: Node,
        log: Log,
        leader: LogLeader | None,
        event: ev.Event,
        end: int,
        new: list[Piece],
        removed: list[int],
        passed: tuple[Sequence[Value], Sequence[Value]],
    ) -> list[Label]:
        """Return the actions that lead from the specification's state to that of the log. `end` is the log's end offset
        before the appends of this step. `passed` has the batches that became written, and those that became durable."""
        labels = _synced_cuts(walk, log)
        active = walk["active"]
        known = walk["epochCache"]
        if log.generation != self.generation:
            self.generation = log.generation
            if any(batch["next"] > end for batch in walk["mem"]):
                labels.append(("TruncateTo", (end,)))
                known = walk.spec.evaluate("CutEnd", args=(known, end))
                left = tuple([batch for batch in walk["mem"] if batch["next"] <= end])
                active = walk.spec.evaluate("LastSegment", args=(left, end))
        latest = known[-1]["epoch"] if known else -1
        if copied := self._copied(leader, new):
            active = _appends(labels, "FollowerAppend", copied, active)
            latest, end, new = copied[-1].header.leader_epoch, copied[-1].next, new[len(copied) :]
        elif log.epochs.latest < latest:
            labels.append(("DropEpoch", ()))
            latest = log.epochs.latest
        epoch = leader.epoch if leader is not None else log.epochs.latest
        # An epoch begins anew if a restart or a truncation left nothing of it, or if its leader resigned in this step.
        if (leader is not None and epoch > walk["leaderEpoch"]) or log.epochs.latest == epoch > latest:
            labels.append(("BeginEpoch", (epoch,)))
        if not log.cutting and walk["cutting"] != -1:
            labels.append(("CutFiles", ()))
        written, synced = passed
        if written:
            cache = walk["cache"]
            labels += [("Write", (batch,)) for batch in written if batch not in cache]
        fresh = frozenset(synced) - walk["disk"] if synced else frozenset()
        durable = self._durable(log)
        if fresh or durable > walk["durable"]:
            labels.append(("Flush", (fresh, durable)))
        if (promised := self._promised(log, leader)) > walk["hw"]:
            labels.append(("AdvanceHw", (promised,)))
        base = log.active.base if log.active is not None else log.end
        if log.start > walk["start"] or _has_dropped_purged_segment(walk, log):
            # Retention rolls before it deletes the active segment, and an append may follow in the same step.
            if end != active and (new[0].segment == end and active not in log.bases if new else base == end):
                labels.append(("Roll", ()))
                active = end
            # A DeleteRecords that waited for its turn also takes effect in a wake-up, but it may end inside a segment.
            at_segment = log.start == (log.bases[0] if log.bases else base)
            labels.append(("Retention" if isinstance(event, ev.Woke) and at_segment else "DeleteRecords", (log.start,)))
        if base != _appends(labels, "LeaderAppend", new, active):
            labels.append(("Roll", ()))
        # A step may append and then close the directory: a new voter set can commit the end of a controlled shutdown.
        if node.store.committer.refusal and node.stage in (Stage.STOPPING, Stage.HALTED) and walk["phase"] == "up":
            labels.append(("Stop", ()))
        if removed:
            labels += _removals(walk, log, removed)
        if node.store.committer.refusal and node.store.dead and not walk["ioFailed"]:
            labels.append(("DiskError", ()))
        return labels

    def _copied(self, leader: LogLeader | None, new: list[Piece]) -> list[Piece]:
        """Return those of the appended batches `new` that the log has taken as a follower."""
        return []

    def _promised(self, log: Log, leader: LogLeader | None) -> int:
        """Return the offset to which `hw` must have advanced."""
        return 0 if leader is None else leader.high_watermark

    def _durable(self, log: Log) -> int:
        """Return the specification's `durable` for a log.

        After a kill, a node may know less to be durable than was. Its `Log.durable` is then the log start offset at
        least, because no record before that is needed, but the specification stops at the first batch that is not
        synced. Neither value can lie below the segments that were dropped from the walk.
        """
        durable = log.durable
        if durable <= log.start:
            durable = self.stages.synced_until(durable)
        return durable if durable > self.floor else self.floor

    def _observed(self, log: Log, leader: LogLeader | None) -> Seen:
        """Return the variables of the specification that can be read from the log and its leader."""
        stages, floor, epochs = self.stages, self.floor, log.epochs
        if (epochs.epochs, epochs.starts, floor) != self.epochs[0]:
            mapped = self._from_floor(tuple([_epoch(pair) for pair in epochs.entries]))
            self.epochs = (epochs.epochs[:], epochs.starts[:], floor), mapped
        seen: Seen = {
            "mem": stages.mem,
            "cache": stages.cache,
            "disk": stages.disk,
            "start": log.start if log.start > floor else floor,
            "written": log.written,
            "durable": self._durable(log),
            "active": log.active.base if log.active is not None else log.end,
            "epochCache": self.epochs[1],
        }
        if leader is not None:
            seen["hw"] = leader.high_watermark if leader.high_watermark > floor else floor
            seen["leaderEpoch"] = leader.epoch
        return seen

    def _from_floor(self, epochs: Value) -> Value:
        """Return the leader epoch cache `epochs` as it would be if the log began at `floor`, the first segment in the
        specification's state. The specification's own operator CutStart computes it."""
        if not epochs or epochs[0]["start"] >= self.floor:
            return epochs
        return module(self.sync).evaluate("CutStart", args=(epochs, self.floor))


def _has_dropped_purged_segment(walk: Walk, log: Log) -> bool:
    """Return whether the log has just dropped a segment whose records were all before its start already."""
    if log.start != walk["start"] or not walk["mem"]:
        return False
    oldest = walk["mem"][0]
    return oldest["next"] <= log.start and oldest["seg"] not in log.bases


def _synced_cuts(walk: Walk, log: Log) -> list[Label]:
    """Return an action for each segment whose truncation or removal the node now takes to be durable. From then on,
    the specification lets no crash bring the truncated batches back."""
    if not walk["stale"]:
        return []
    pending = {segment.base for segment in log.segments if segment.has_unsynced_cut}
    pending.update(base_of(removal.file) for removal in log.undone_removals)
    return [("SyncCut", (base,)) for base in sorted({batch["seg"] for batch in walk["stale"]} - pending)]


def _removals(walk: Walk, log: Log, removed: list[int]) -> list[Label]:
    """Return the specification's actions for the removal of the segment files with the base offsets `removed`.

    A removal proves that the journal has recorded a log start offset after that segment. It does not prove that for the
    log's current start, which may be later, and which a crash would undo. Segments beyond the log's end are ignored,
    because a truncation removed them.
    """
    ends = {batch["seg"]: batch["next"] for batch in sorted(walk["cache"], key=lambda batch: batch["next"])}
    gone = [segment for segment in removed if segment < log.start and segment in ends]
    recorded = min(log.start, max([ends[segment] for segment in gone], default=0))
    labels: list[Label] = [("RecordStart", (recorded,))] if walk["diskStart"] < recorded else []
    return [*labels, *[("RemoveFiles", (segment,)) for segment in gone]]


def _appends(labels: list[Label], action: str, pieces: list[Piece], active: int) -> int:
    """Add the actions that append `pieces` to `labels`. `active` is the base offset of the active segment before them;
    the result is that after them."""
    for item in pieces:
        if item.segment != active:
            labels.append(("Roll", ()))
            active = item.segment
        labels.append((action, (item.batch,)))
    return active


def _epoch(pair: tuple[int, int]) -> Value:
    return Fn({"epoch": pair[0], "start": pair[1]})


def _durable_bytes(log: Log, item: Piece) -> int:
    segment = log.segment_at(item.segment)
    return segment.covered if segment is not None else 0


def removed_segments(effects: Iterable[ef.Effect]) -> dict[str, list[int]]:
    """Bases of the segment files that a step removes, by log."""
    found: dict[str, list[int]] = {}
    for effect in effects:
        if type(effect) is ef.Remove and type(effect.then) is Removed and effect.file.endswith(".log"):
            directory, _, base = effect.file.removesuffix(".log").rpartition("/")
            found.setdefault(directory, []).append(int(base.partition(".")[0]))
    return found
