"""Ties every replica of every compacted partition to `Compaction`.

    log, stamps   the records and delete horizons of `Append` effects; after a swap or a crash, those in the files
    aborted       the records that `PartitionTxns.aborted` covers
    dirty, job    `Log.cleaned.end`; the job of a `Clean`
    now, horizon  milliseconds since the run began, because TLC's integers have 32 bits
    Record        the first old file of a swap is removed

A walk begins again where a log is emptied or loses compacted records, where a crash interrupts a truncation or moves
the start back, and where a process starts on damaged files.
The module's follower is not mapped: the history checker compares the replicas.
"""

from collections import deque
from collections.abc import Iterable
from functools import cache, lru_cache
from pathlib import Path
from time import perf_counter_ns
from typing import Final, NamedTuple

from odradek import specs
from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.base.notes import LOG_COMPACTED
from odradek.core.log.log import Log
from odradek.core.log.tokens import Appended, Copied
from odradek.core.raft.ports import SnapshotId
from odradek.core.records.batch import Header, scan
from odradek.core.records.read import records
from odradek.sim.checkers.files import parsed_file
from odradek.sim.checkers.refinement.damage import Damage, intact
from odradek.sim.checkers.refinement.tie import Tie
from odradek.sim.checkers.refinement.walk import Seen, Walk
from odradek.sim.checkers.unpacked import ABORT_KEY
from odradek.sim.world import Violation, World
from odradek.sim.world.disk import Disk
from odradek.sim.world.host import EPOCH_WALL_MS, Host
from odradek.specs.checker.spec import Spec
from odradek.specs.tla.values import Fn, Value

PLAIN: Final = -1
ON_FILES: Final = frozenset([ef.Append, ef.Remove, ef.Clean])
"""The types of effects that correspond to actions of the specification."""


@cache
def module() -> Spec:
    home = Path(specs.__path__[0])
    return Spec.load(home / "Compaction.tla", home / "Compaction_tie.cfg")


class Stored(NamedTuple):
    """One record: its value in the specification, the producer id of its transaction (`PLAIN` for a marker or outside
    of one), and its delete horizon."""

    value: Value
    txn: int
    horizon: int | None


def stored(chunks: Iterable[bytes], start: int) -> dict[int, Stored]:
    """The records from `start` on, by offset."""
    found: dict[int, Stored] = {}
    for data in chunks:
        for at, header in scan(data):
            found |= _in_batch(header, bytes(data[at : at + header.size]))
    return {offset: record for offset, record in found.items() if offset >= start}


@lru_cache(maxsize=1024)
def _in_batch(header: Header, data: bytes) -> dict[int, Stored]:
    """Return the records of one batch by offset. The result is cached: each replica appends the same batches, and most
    are read again after each pass."""
    found = {}
    txn = header.producer_id if header.is_transactional else PLAIN
    for record in records(memoryview(data)):
        kind = "value" if record.value is not None else "tombstone"
        if header.is_control:
            kind = "abort" if record.key == ABORT_KEY else "commit"
        value = Fn(off=record.offset, kind=kind, key="" if record.key is None else repr(record.key), txn=txn)
        horizon = None if kind == "value" or header.delete_horizon is None else header.delete_horizon - EPOCH_WALL_MS
        found[record.offset] = Stored(value, PLAIN if header.is_control else txn, horizon)
    return found


def _in_files(log: Log, disk: Disk, upto: int) -> dict[int, Stored]:
    files = [(disk.files.get(segment.file), segment.size) for segment in log.segments if segment.base < upto]
    return stored(
        [bytes(parsed_file(intact(file)).data[:size]) for file, size in files if file and file.cache], log.start
    )


def _values(found: dict[int, Stored]) -> Value:
    return frozenset(record.value for record in found.values())


def _stamps(found: dict[int, Stored]) -> Value:
    return frozenset((offset, record.horizon) for offset, record in found.items() if record.horizon is not None)


class ReplicaWalk:
    """This class checks one compacted log of one machine against the specification Compaction, across restarts."""

    def __init__(self, title: str, world: World, log: Log, held: dict[int, Stored], end: int) -> None:
        self.log = log
        self.held = held
        self.start, self.end, self.high_watermark = log.start, max(end, log.start), log.start
        self.dirty, self.generation = log.cleaned.end, log.generation
        self.steady = True
        self.first_input = ""
        self.unrecorded: deque[str] = deque()
        """For each swap of compacted segments that is not durable yet, the name of the first file that it replaces."""
        first = module().state(module().initial()[0], **self._seen(), history=_values(held), hw=self.high_watermark)
        self.walk = Walk(module(), title, first, world.count)

    def _seen(self) -> Seen:
        seen: Seen = {"start": self.start, "end": self.end, "dirty": self.dirty}
        return seen | {"log": _values(self.held), "stamps": _stamps(self.held), "aborted": self._aborted()}

    def _aborted(self) -> Value:
        return frozenset(
            offset
            for txn in self.log.producers.txns.aborted(0, self.end)
            for offset in range(txn.first, txn.marker)
            if offset in self.held and self.held[offset].txn == txn.producer_id and txn.marker < self.end
        )

    def _take(self, action: str, *witnesses: Value) -> None:
        self.walk.take([(action, witnesses)], {})

    def truncated(self, to: int) -> None:
        self.generation = self.log.generation
        if to < self.end:
            self._take("Truncate", to)
            self.end, self.high_watermark = to, min(self.high_watermark, to)
            self.held = {offset: record for offset, record in self.held.items() if offset < to}

    def moved(self, appended: list[bytes], high_watermark: int) -> None:
        log = self.log
        if log.end > self.end:
            new = stored(appended, self.start)
            self._take("Write", _values(new), log.end, _stamps(new))
            self.held |= new
            self.end = log.end
        high_watermark = max(high_watermark, self.start)
        if high_watermark != self.high_watermark:
            self._take("Commit", high_watermark)
            self.high_watermark = high_watermark
        if log.start > self.start:
            self.start = log.start
            self._take("Delete", self.start)
            self.held = {offset: record for offset, record in self.held.items() if offset >= self.start}
        self.steady = log.steady and log.name not in log.directory.recorder.pending_cuts

    def emitted(self, effect: ef.Effect) -> None:
        if type(effect) is ef.Clean:
            job = effect.job
            self._take("Begin", job.inputs[-1][1].next, job.now - EPOCH_WALL_MS, job.horizon - EPOCH_WALL_MS)
            self.first_input = job.inputs[0][0]
        elif type(effect) is ef.Remove and self.unrecorded and effect.file == self.unrecorded[0]:
            self.unrecorded.popleft()
            self._take("Record")

    def abandoned(self) -> None:
        self._take("Abandon")

    def swapped(self, disk: Disk, upto: int) -> None:
        """Check that compaction has correctly replaced the segments below offset `upto` by their compacted copies.

        If the specification's action Swap does not allow the result, the broken invariant is reported, because it is
        more informative than the action's false precondition.
        """
        before, self.dirty = self.held, self.log.cleaned.end
        self.held = _in_files(self.log, disk, upto) | {
            offset: record for offset, record in before.items() if offset >= upto
        }
        gone = _values({offset: record for offset, record in before.items() if offset not in self.held})
        stamped = frozenset(offset for offset, record in self.held.items() if record != before.get(offset))
        seen = self._seen()
        try:
            self.walk.take([("Swap", (self.dirty, gone, stamped))], seen)
        except Violation:
            self.walk.show(seen)
            if not self.walk.would_hold(["AbortedStaysAborted"], seen):
                raise Violation("AbortedStaysAborted", f"{self.walk.name}: after a pass to {self.dirty}") from None
            raise
        self.unrecorded.append(self.first_input)

    def recovered(self, log: Log, disk: Disk) -> None:
        """Check what a crash left, when the next process has opened the log."""
        self.log, self.generation = log, log.generation
        self.held, self.end, self.dirty = _in_files(log, disk, log.end), log.end, log.cleaned.end
        self.high_watermark = min(self.high_watermark, self.end)
        files = [segment.file for segment in log.segments]
        kept = next((at for at, file in enumerate(self.unrecorded) if file in files), len(self.unrecorded))
        self.unrecorded.clear()
        self.walk.take([("Crash", (kept, self.end, self.dirty))], self._seen())


class Compacting(Tie):
    """This class checks all compacted logs of one run against the specification Compaction."""

    modules = ("Compaction",)

    def __init__(self, world: World, damage: Damage) -> None:
        self.damage = damage
        self.world = world
        self.walks: dict[str, dict[str, ReplicaWalk]] = {}
        self.booting: dict[str, None] = {}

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
        node = host.node
        if node is None or (host.name in self.booting and node.store.committer.refusal):
            return
        began = perf_counter_ns()
        walks = self.walks.setdefault(host.name, {})
        if host.name in self.booting:
            del self.booting[host.name]
            self._booted(host, node.store.logs)
        quiet = type(getattr(event, "then", None)) is not Copied and ON_FILES.isdisjoint(map(type, effects))
        for name, log in node.store.logs.items():
            if log.quarantined:
                walks.pop(name, None)
            elif name in walks or log.config.compaction is not None:
                replica = node.broker.replicas.by_log.get(name)
                high_watermark, walk = log.start if replica is None else replica.high_watermark, walks.get(name)
                if quiet and walk is not None and walk.log is log and walk.generation == log.generation:
                    walk.moved([], high_watermark)
                else:
                    self._follow(host, log, high_watermark, event, effects)
        if not walks.keys() <= node.store.logs.keys():
            self.walks[host.name] = {name: walk for name, walk in walks.items() if name in node.store.logs}
        self.spent_ns += perf_counter_ns() - began

    def _booted(self, host: Host, logs: dict[str, Log]) -> None:
        walks = self.walks[host.name]
        for name, walk in list(walks.items()):
            log = logs.get(name)
            is_sound = walk.steady and not self.damage.affects(host, name)
            if log is not None and not log.quarantined and is_sound and log.start == walk.start:
                walk.recovered(log, host.disk)
            else:
                del walks[name]

    def _follow(self, host: Host, log: Log, high_watermark: int, event: ev.Event, effects: list[ef.Effect]) -> None:
        walks, name = self.walks[host.name], log.name
        own = [
            emitted
            for emitted in effects
            if type(emitted) is ef.Append and type(emitted.then) is Appended and emitted.then[0] == name
        ]
        appended = [b"".join(emitted.chunks) for emitted in own]
        end = int.from_bytes(appended[0][:8]) if appended else log.end
        walk = walks.get(name)
        if walk is not None and (walk.log is not log or walk.generation != log.generation):
            if walk.log is log and walk.dirty <= end and log.start == walk.start < end:
                walk.truncated(end)
            else:
                del walks[name]
                walk = None
        if walk is None:
            if log.written != end or not log.steady or log.cleaning or log.directory.recorder.deferred.has(name):
                return
            held = _in_files(log, host.disk, end)
            walk = walks[name] = ReplicaWalk(f"{host.name} {name}", self.world, log, held, end)
        walk.moved(appended, high_watermark)
        if isinstance(event, (ev.Done, ev.Failed)) and type(event.then) is Copied and event.then.name == name:
            if isinstance(event, ev.Done) and any(
                type(emitted) is ef.Note and emitted.text == LOG_COMPACTED for emitted in effects
            ):
                walk.swapped(host.disk, event.value.outputs[-1][0].next)
            else:
                walk.abandoned()
        for effect in effects:
            if type(effect) is ef.Remove or (type(effect) is ef.Clean and effect.job.name == name):
                walk.emitted(effect)
