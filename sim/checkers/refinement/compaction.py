"""This module checks that each replica of a compacted partition takes only steps that `specs/Compaction.tla` allows.

A *pass* of compaction copies segments without their obsolete records, and then *swaps* the copies for the originals.
This module repeats each append, pass and crash as an action of the specification. After a swap or a crash, it compares
the result with the records in the files. The variables of the specification get their values as follows:

    log       the records that the node has appended; after a swap or a crash, those in the files
    stamps    the delete horizons of tombstones and markers: the times from which they may be removed (KIP-534)
    aborted   the records that the log's index of aborted transactions covers
    dirty     the first offset that is not compacted yet
    job       the pass in progress; its times count from the start of the run, because TLC's integers have 32 bits

The comparison of a log (its *walk*) begins again from its files after a change that the specification lacks: the log is
emptied or loses compacted records, an erasure rewrites it, a crash interrupts a truncation or moves the start back, or
a file is damaged.
The specification also has a follower, which is not used here: the history checker compares the replicas.
"""

from collections import deque
from collections.abc import Iterable
from functools import cache, lru_cache
from time import perf_counter_ns
from typing import Final, NamedTuple

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.base.notes import LOG_COMPACTED
from odradek.core.log.files.tokens import Appended, Copied
from odradek.core.log.partition.log import Log
from odradek.core.maintenance.compaction.job import CleaningJob
from odradek.core.raft.ports import SnapshotId
from odradek.core.records.batch import Header, scan
from odradek.core.records.read import records
from odradek.sim.checkers.files import parsed_file
from odradek.sim.checkers.refinement.damage import Damage, intact
from odradek.sim.checkers.refinement.modules import AFTER_EACH_PASS, NOT_AT_EVERY_STEP, load_module
from odradek.sim.checkers.refinement.tie import Tie
from odradek.sim.checkers.refinement.walk import Seen, Walk
from odradek.sim.checkers.unpacked import ABORT_KEY
from odradek.sim.world import Violation, World
from odradek.sim.world.disk import Disk
from odradek.sim.world.host import EPOCH_WALL_MS, Host
from odradek.specs.checker.spec import Spec
from odradek.specs.tla.values import Fn, Value

NO_TRANSACTION: Final = -1
FILE_EFFECTS: Final = frozenset([ef.Append, ef.Remove, ef.Clean])
"""The types of effects that correspond to actions of the specification."""


@cache
def module() -> Spec:
    return load_module("Compaction", {"Acts": {"crash"}})


class StoredRecord(NamedTuple):
    """One record: its value in the specification, the producer id of its transaction (`NO_TRANSACTION` for a marker or
    a plain record), and its delete horizon."""

    value: Value
    txn: int
    horizon: int | None


def _parse_records(chunks: Iterable[bytes], start: int) -> dict[int, StoredRecord]:
    """The records from `start` on, by offset."""
    found: dict[int, StoredRecord] = {}
    for data in chunks:
        for at, header in scan(data):
            found |= _in_batch(header, bytes(data[at : at + header.size]))
    return {offset: record for offset, record in found.items() if offset >= start}


@lru_cache(maxsize=1024)
def _in_batch(header: Header, data: bytes) -> dict[int, StoredRecord]:
    """Return the records of one batch by offset. The result is cached: each replica appends the same batches, and most
    are read again after each pass."""
    found = {}
    txn = header.producer_id if header.is_transactional else NO_TRANSACTION
    for record in records(memoryview(data)):
        kind = "value" if record.value is not None else "tombstone"
        if header.is_control:
            kind = "abort" if record.key == ABORT_KEY else "commit"
        value = Fn(off=record.offset, kind=kind, key="" if record.key is None else repr(record.key), txn=txn)
        horizon = None if kind == "value" or header.delete_horizon is None else header.delete_horizon - EPOCH_WALL_MS
        found[record.offset] = StoredRecord(value, NO_TRANSACTION if header.is_control else txn, horizon)
    return found


def _in_files(log: Log, disk: Disk, upto: int) -> dict[int, StoredRecord]:
    """Read the records of the segments that begin below the offset `upto` from the simulated disk."""
    files = [(disk.files.get(segment.file), segment.size) for segment in log.segments if segment.base < upto]
    return _parse_records(
        [bytes(parsed_file(intact(file)).data[:size]) for file, size in files if file and file.cache], log.start
    )


def _values(found: dict[int, StoredRecord]) -> Value:
    return frozenset(record.value for record in found.values())


def _delete_horizons(found: dict[int, StoredRecord]) -> Value:
    """Return the variable `stamps`: the offset and the delete horizon of each record that has one."""
    return frozenset((offset, record.horizon) for offset, record in found.items() if record.horizon is not None)


class ReplicaWalk:
    """This class checks one compacted log of one machine against the specification Compaction, across restarts."""

    def __init__(self, title: str, world: World, log: Log, by_offset: dict[int, StoredRecord], end: int) -> None:
        self.log = log
        self.by_offset = by_offset
        """The records that the log should have now."""
        self.start = log.start
        self.end = max(end, log.start)
        self.high_watermark = log.start
        self.dirty = log.cleaned.end
        """The first offset that is not compacted yet."""
        self.generation = log.generation
        """`Log.generation` after the last step. It changes when the log is truncated or emptied."""
        self.has_no_pending_truncation = True
        self.first_input = ""
        """The name of the first file that the current pass compacts."""
        self.pending_swaps: deque[str] = deque()
        """For each swap of compacted segments that is not durable yet, the name of the first file that it replaces."""
        first = module().state(
            module().initial()[0], **self._observed(), history=_values(by_offset), hw=self.high_watermark
        )
        self.walk = Walk(module(), title, first, world.count)

    def _observed(self) -> Seen:
        """Return the variables of the specification that can be read from the replica."""
        seen: Seen = {"start": self.start, "end": self.end, "dirty": self.dirty}
        return seen | {
            "log": _values(self.by_offset),
            "stamps": _delete_horizons(self.by_offset),
            "aborted": self._aborted(),
        }

    def _aborted(self) -> Value:
        """Return the offsets of the records that the log's index of aborted transactions covers."""
        return frozenset(
            offset
            for txn in self.log.producers.txns.aborted(0, self.end)
            for offset in range(txn.first, txn.marker)
            if offset in self.by_offset and self.by_offset[offset].txn == txn.producer_id and txn.marker < self.end
        )

    def _take(self, action: str, *witnesses: Value) -> None:
        self.walk.take([(action, witnesses)], {})

    def truncated(self, to: int) -> None:
        """Take the action for a truncation of the log to the offset `to`."""
        self.generation = self.log.generation
        if to < self.end:
            self._take("Truncate", to)
            self.end, self.high_watermark = to, min(self.high_watermark, to)
            self.by_offset = {offset: record for offset, record in self.by_offset.items() if offset < to}

    def follow_offsets(self, appended: list[bytes], high_watermark: int) -> None:
        """Take the actions for the `appended` batches, and for a new high watermark or log start offset."""
        log = self.log
        if log.end > self.end:
            new = _parse_records(appended, self.start)
            self._take("Write", _values(new), log.end, _delete_horizons(new))
            self.by_offset |= new
            self.end = log.end
        # A replica may restart with an older high watermark, and still know of a later marker that it was committed.
        high_watermark = max(high_watermark, self.start, self.high_watermark)
        if high_watermark != self.high_watermark:
            self._take("Commit", high_watermark)
            self.high_watermark = high_watermark
        if log.start > self.start:
            self.start = log.start
            self._take("Delete", self.start)
            self.by_offset = {offset: record for offset, record in self.by_offset.items() if offset >= self.start}
        self.has_no_pending_truncation = log.steady and log.name not in log.committer.recorder.pending_cuts

    def follow_effect(self, effect: ef.Effect) -> None:
        """Take Begin for the effect that starts a pass. Take Record for the removal of the first file that a swap has
        replaced, which shows that the commit journal has made the swap durable."""
        if type(effect) is ef.Clean:
            job = effect.job
            assert isinstance(job, CleaningJob)
            self._take("Begin", job.inputs[-1][1].next, job.now - EPOCH_WALL_MS, job.horizon - EPOCH_WALL_MS)
            self.first_input = job.inputs[0][0]
        elif type(effect) is ef.Remove and self.pending_swaps and effect.file == self.pending_swaps[0]:
            self.pending_swaps.popleft()
            self._take("Record")

    def abandoned(self) -> None:
        """Take the action for a pass that has ended without a swap."""
        self._take("Abandon")

    def swapped(self, disk: Disk, upto: int) -> None:
        """Check that compaction has correctly replaced the segments below offset `upto` by their compacted copies.

        If the specification's action Swap does not allow the result, the broken invariant is reported, because it is
        more informative than the action's false precondition.
        """
        before, self.dirty = self.by_offset, self.log.cleaned.end
        self.by_offset = _in_files(self.log, disk, upto) | {
            offset: record for offset, record in before.items() if offset >= upto
        }
        gone = _values({offset: record for offset, record in before.items() if offset not in self.by_offset})
        stamped = frozenset(offset for offset, record in self.by_offset.items() if record != before.get(offset))
        seen = self._observed()
        try:
            self.walk.take([("Swap", (self.dirty, gone, stamped))], seen)
        except Violation:
            self.walk.step_to(seen)
            self._check_whole_log()
            raise
        self._check_whole_log()
        self.pending_swaps.append(self.first_input)

    def _check_whole_log(self) -> None:
        """Evaluate the invariants that cost too much at every step."""
        for rule, reason in NOT_AT_EVERY_STEP["Compaction"].items():
            if reason == AFTER_EACH_PASS and not self.walk.would_hold([rule], {}):
                raise Violation(rule, f"{self.walk.name}: after a pass to {self.dirty}") from None

    def recovered(self, log: Log, disk: Disk) -> None:
        """Check what a crash left, when the next process has opened the log."""
        self.log, self.generation = log, log.generation
        self.by_offset = _in_files(log, disk, log.end)
        self.end = log.end
        self.dirty = log.cleaned.end
        self.high_watermark = min(self.high_watermark, self.end)
        files = [segment.file for segment in log.segments]
        kept = next((at for at, file in enumerate(self.pending_swaps) if file in files), len(self.pending_swaps))
        self.pending_swaps.clear()
        self.walk.take([("Crash", (kept, self.end, self.dirty))], self._observed())


class Compacting(Tie):
    """This class checks all compacted logs of one run against the specification Compaction."""

    modules = ("Compaction",)

    def __init__(self, world: World, damage: Damage) -> None:
        self.damage = damage
        self.world = world
        self.walks: dict[str, dict[str, ReplicaWalk]] = {}
        """The comparison of each log, by the names of its node and of the log."""
        self.booting: dict[str, None] = {}
        """The nodes whose new process has not recovered its logs yet."""

    def began(self, host: Host) -> None:
        self.booting[host.name] = None

    def dies(self, host: Host, power: bool) -> None:
        """Do nothing: a crash is checked when the next process has read the files."""

    def wiped(self, host: Host) -> None:
        self.walks.pop(host.name, None)

    def quorum_recovered(self, host: Host, snapshot: SnapshotId) -> None:
        """Do nothing: the specification describes one replica, whatever the metadata says."""

    def ends(self) -> None:
        """Do nothing at the end of the run: the checker of each log has already counted the specification's actions
        that it took."""

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        """Check what a step of a node has done to each of its compacted logs."""
        node = host.node
        if node is None or (host.name in self.booting and node.store.committer.refusal):
            return
        began = perf_counter_ns()
        walks = self.walks.setdefault(host.name, {})
        if host.name in self.booting:
            del self.booting[host.name]
            self._check_recovery(host, node.store.logs)
        leaves_files_alone = type(getattr(event, "then", None)) is not Copied and FILE_EFFECTS.isdisjoint(
            map(type, effects)
        )
        for name, log in node.store.logs.items():
            if log.quarantined:
                walks.pop(name, None)
            elif name in walks or log.config.compaction is not None:
                replica = node.broker.replicas.by_log.get(name)
                high_watermark, walk = log.start if replica is None else replica.high_watermark, walks.get(name)
                if leaves_files_alone and walk is not None and walk.log is log and walk.generation == log.generation:
                    walk.follow_offsets([], high_watermark)
                else:
                    self._check_log(host, log, high_watermark, event, effects)
        if not walks.keys() <= node.store.logs.keys():
            self.walks[host.name] = {name: walk for name, walk in walks.items() if name in node.store.logs}
        self.spent_ns += perf_counter_ns() - began

    def _check_recovery(self, host: Host, logs: dict[str, Log]) -> None:
        """Check the logs that a new process has recovered, and drop the comparisons that must begin again."""
        walks = self.walks[host.name]
        for name, walk in list(walks.items()):
            log = logs.get(name)
            is_sound = walk.has_no_pending_truncation and not self.damage.affects(host, name)
            if log is not None and not log.quarantined and is_sound and log.start == walk.start:
                walk.recovered(log, host.disk)
            else:
                del walks[name]

    def _check_log(self, host: Host, log: Log, high_watermark: int, event: ev.Event, effects: list[ef.Effect]) -> None:
        """Take the actions of one step for one log: a truncation, appends, the end of a pass, and the start of the
        next. A log that is not compared yet begins to be when it has no write, truncation or pass in progress."""
        walks, name = self.walks[host.name], log.name
        appends = [
            emitted
            for emitted in effects
            if type(emitted) is ef.Append and type(emitted.then) is Appended and emitted.then[0] == name
        ]
        appended = [b"".join(emitted.chunks) for emitted in appends]
        end = int.from_bytes(appended[0][:8]) if appended else log.end
        walk = walks.get(name)
        if walk is not None and (walk.log is not log or walk.generation != log.generation):
            if walk.log is log and walk.dirty <= end and log.start == walk.start < end:
                walk.truncated(end)
            else:
                del walks[name]
                walk = None
        if walk is None:
            if log.written != end or not log.steady or log.cleaning or log.committer.recorder.deferred.has(name):
                return
            by_offset = _in_files(log, host.disk, end)
            walk = walks[name] = ReplicaWalk(f"{host.name} {name}", self.world, log, by_offset, end)
        walk.follow_offsets(appended, high_watermark)
        if isinstance(event, (ev.Done, ev.Failed)) and type(event.then) is Copied and event.then.name == name:
            if isinstance(event, ev.Done) and any(
                type(emitted) is ef.Note and emitted.text == LOG_COMPACTED for emitted in effects
            ):
                walk.swapped(host.disk, event.value.outputs[-1][0].next)
            else:
                walk.abandoned()
        for effect in effects:
            if type(effect) is ef.Remove or (type(effect) is ef.Clean and effect.job.name == name):
                if type(effect) is ef.Clean and not isinstance(effect.job, CleaningJob):
                    del walks[name]
                    return
                walk.follow_effect(effect)
