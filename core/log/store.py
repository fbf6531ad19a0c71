"""This module is the entry point to one data directory: it holds the logs by name, from boot to clean shutdown.

It runs the boot scripts of `recovery`, and routes the completion of each disk effect to its log or to the committer.
Topics and replicas belong to the layers above.

Invariant: no append is accepted before `serve`, and nothing is written after a failed write or sync (KAFKA-10778).
"""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Callable, Generator, Iterable
from random import Random
from typing import Any, Final, NamedTuple

from odradek.core.base.machine import Out
from odradek.core.effects import Append, Effect, List, Read, Remove, Replace, Sync, Truncate
from odradek.core.limits import Limits
from odradek.core.log.commit.commit import Committer, files_of
from odradek.core.log.commit.fullness import RESERVE
from odradek.core.log.commit.stages import CommitterStage
from odradek.core.log.commit.watermarks import WatermarksStored
from odradek.core.log.config import NEVER, Durability, LogConfig
from odradek.core.log.facts import DirectoryOpened, DirectoryReady, LogOpened
from odradek.core.log.files.boot import Fault, Unrecoverable, Values
from odradek.core.log.files.marker import MARKER, open_marker
from odradek.core.log.files.tokens import Appended, Dropped, IndexingRead, ProducersRead, Removed, Rolled, Stored
from odradek.core.log.journal.rounds import (
    FileSynced,
    FlushedBehind,
    FrameSynced,
    FrameWritten,
    MarkerWritten,
    ReserveTaken,
    Vouched,
)
from odradek.core.log.partition.log import Log
from odradek.core.log.recovery.directory import Directory
from odradek.core.log.recovery.recovery import open_directory, open_log
from odradek.core.log.recovery.replay import ReplayedJournals
from odradek.core.types import FileName, Instant, Now, TopicPartition


class BootStep(NamedTuple):
    """Identifies a disk operation that the recovery at boot has requested. The recovery is a generator that yields
    lists of operations: `step` numbers the list, and `position` is the index in it."""

    step: int
    position: int


TOKENS: Final = frozenset(
    {
        Appended,
        Rolled,
        Stored,
        Dropped,
        FileSynced,
        FlushedBehind,
        FrameSynced,
        FrameWritten,
        IndexingRead,
        MarkerWritten,
        ProducersRead,
        Removed,
        ReserveTaken,
        Vouched,
        WatermarksStored,
        BootStep,
    }
)
"""The types of the tokens that `Store.done` and `Store.failed` take. A token identifies a disk operation, and comes
back with its completion."""

Script = Generator[list[Effect], Values, Any]


def log_name(partition: TopicPartition) -> str:
    """The directory of a partition's log: the topic id in hex, a hyphen, the partition's number."""
    return f"{partition.topic_id.hex()}-{partition.partition}"


def partition_of(name: str) -> TopicPartition | None:
    """Return the partition for the name of a log directory, or None if the name does not have the format of
    `log_name`."""
    topic_id, _, number = name.partition("-")
    if re.fullmatch(r"[0-9a-f]{32}", topic_id) is None or re.fullmatch(r"[0-9]{1,9}", number) is None:
        return None
    return TopicPartition(bytes.fromhex(topic_id), int(number))


class Store:
    """A store is the storage of one data directory. To boot it, call `begin`, then `open` for each wanted log, then
    `serve`.

    `belongs_elsewhere` returns whether a file of the directory belongs to another part of the node.
    """

    __slots__ = (
        "_belongs_elsewhere",
        "_ending",
        "_jobs",
        "_missing",
        "_must_record_boot_id",
        "_script",
        "_script_out",
        "_step",
        "_values",
        "boot_id",
        "committer",
        "directory",
        "limits",
        "logs",
    )

    def __init__(
        self, limits: Limits, rng: Random, belongs_elsewhere: Callable[[FileName], bool] = lambda file: False
    ) -> None:
        self.limits = limits
        self._belongs_elsewhere = belongs_elsewhere
        self.committer = Committer(limits, rng)
        self.logs: dict[str, Log] = self.committer.logs
        """Open logs by name."""
        self.directory: Directory | None = None
        """What recovery found; None before and after the boot."""
        self.boot_id = ""
        self._must_record_boot_id = False
        """Whether `record_boot_id` has been called, and its write of the boot id to the marker file still waits until
        the first frame of this run's journal is durable."""
        self._jobs: deque[tuple[Callable[[Now, Out], Script], Callable[[Any, Now, Out], None]]] = deque()
        self._script: Script | None = None
        self._ending: Callable[[Any, Now, Out], None] | None = None
        self._step = 0
        self._values: Values = []
        self._missing = 0
        """The number of effects of the current boot step that are not complete yet."""
        self._script_out = Out()
        """Collects the log lines (notes) and internal messages (facts) of the recovery at boot. The recovery spans many
        events, so it has an `Out` of its own, whose contents are passed on after each event."""

    # Boot ----------------------------------------------------------------------------------------------------------

    def begin(self, now: Now, out: Out, boot_id: str = "") -> None:
        """List the directory and replay its journals. Emits `DirectoryOpened` or `DirectoryFailed`. For `boot_id` see
        `events.Started`."""
        self.boot_id = boot_id
        self._enqueue(lambda now, out: open_directory(boot_id, self.limits, out), self._opened, now, out)

    def read_files(self, files: Iterable[FileName], now: Now, out: Out) -> None:
        """Read those of these small files that exist into `Directory.contents`, before any log that is opened later."""
        directory = self.directory
        assert directory is not None, "begin first"
        existing = [file for file in files if file in directory.files]

        def script(now: Now, out: Out) -> Script:
            results = yield [Read(file, 0, max(1, directory.files[file]), None) for file in existing]
            for file, data in zip(existing, results, strict=True):
                directory.contents[file] = None if isinstance(data, Fault) else bytes(data)

        if existing:
            self._enqueue(script, lambda result, now, out: None, now, out)

    def open(self, name: str, config: LogConfig, now: Now, out: Out) -> None:
        """Recover one log, after the logs requested earlier, and emit `LogOpened`. A log without files is opened
        empty."""
        assert name not in self.logs, name
        assert self.committer.refusal, "open every log before serving"

        def script(now: Now, out: Out) -> Script:
            assert self.directory is not None, "begin first"
            return open_log(self.directory, name, config, self.committer, now, out)

        self._enqueue(script, self._log_opened, now, out)

    def serve(self, now: Now, out: Out) -> None:
        """When all requested logs are open, begin a new journal, accept appends, and emit `DirectoryReady`."""

        def nothing(now: Now, out: Out) -> Script:
            return
            yield

        self._enqueue(nothing, self._serve, now, out)

    @property
    def strays(self) -> tuple[str, ...]:
        """Names of logs on the disk that were not opened: their topics are deleted, or unknown here.  The caller may
        `delete` them."""
        if self.directory is None:
            return ()
        return tuple(name for name in self.directory.names if name not in self.logs)

    def _opened(self, directory: Directory, now: Now, out: Out) -> None:
        self.directory = directory
        for file in directory.foreign():
            if not self._belongs_elsewhere(file):
                out.note("foreign file left alone", file=file)
        out.emit(DirectoryOpened(directory.names))

    def _log_opened(self, log: Log, now: Now, out: Out) -> None:
        self.logs[log.name] = log
        # What recovery knew of the log is dropped at once, so that the next log uses the same memory.
        directory = self.directory
        assert directory is not None
        directory.replayed.logs.pop(log.name, None)
        if (watermark := directory.watermarks.pop(log.name, None)) is not None:
            self.committer.watermarks.restore(log, watermark)
        if directory.shutdown_states is not None:
            directory.shutdown_states.pop(log.name, None)
        for file in files_of(log):
            directory.files.drop(file)
        if log.active is not None and not log.quarantined:
            self.committer.indexes.count_active(log.name, log.active)
            for segment in reversed(log.segments):
                self.committer.reindexing.check(log, segment, now)
        out.emit(LogOpened(log.name))

    def _serve(self, _: None, now: Now, out: Out) -> None:
        directory = self.directory
        assert directory is not None
        committer = self.committer
        committer.serve()
        committer.recorder.journal_id = directory.journal_id
        for name, log in self.logs.items():
            if log.config.durability is Durability.SYNC and log.uncovered():
                committer.dirty[name] = log
            elif log.config.flushes and log.unsynced:
                committer.flush_later(log, now)
        old = list(directory.journals) if self._may_forget(directory) else []
        committer.recorder.dropped = dict.fromkeys(directory.replayed.dropped, directory.journal_id if old else NEVER)
        committer.erasure.old_journals = dict.fromkeys(directory.journals, directory.journal_id)
        committer.begin_journal(old, out)
        if directory.files.get(RESERVE) < self.limits.disk_reserve_bytes:
            committer.fullness.write_reserve(out)
        else:
            committer.fullness.has_reserve = True
        directory.replayed, directory.shutdown_states = ReplayedJournals(), None
        out.emit(DirectoryReady())

    def _may_forget(self, directory: Directory) -> bool:
        """Whether the old journals can be removed.  They stay while a log that they describe is not open, because they
        may be the only proof of its bytes."""
        return directory.shutdown_states is not None or all(name in self.logs for name in directory.replayed.logs)

    def _enqueue(
        self,
        script: Callable[[Now, Out], Script],
        ending: Callable[[Any, Now, Out], None],
        now: Now,
        out: Out,
    ) -> None:
        self._jobs.append((script, ending))
        if self._script is None:
            self._next_job(now, out)

    def _next_job(self, now: Now, out: Out) -> None:
        while self._script is None and self._jobs:
            make, self._ending = self._jobs.popleft()
            self._script = make(now, self._script_out)
            self._advance(None, now, out)

    def _advance(self, values: Values | None, now: Now, out: Out) -> None:
        """Resume the generator that recovers the directory or a log, with the results `values` of its last disk
        operations. It runs until it requests more operations, or ends."""
        assert self._script is not None
        assert self._ending is not None
        try:
            effects = next(self._script) if values is None else self._script.send(values)
        except StopIteration as stop:
            ending = self._ending
            self._script = None
            self._pass_on(out)
            ending(stop.value, now, out)
            return
        except Unrecoverable as why:
            self._script = None
            self._jobs.clear()
            self._pass_on(out)
            self.committer.die(str(why), out)
            return
        self._pass_on(out)
        self._step += 1
        self._missing = len(effects)
        self._values = [None] * len(effects)
        for index, effect in enumerate(effects):
            assert isinstance(effect, Append | Sync | Read | Truncate | Replace | Remove | List), effect
            out.do(effect._replace(then=BootStep(self._step, index)))

    def _pass_on(self, out: Out) -> None:
        out.effects += self._script_out.effects
        out.facts += self._script_out.facts
        self._script_out.effects.clear()
        self._script_out.facts.clear()

    def _boot_value(self, token: BootStep, value: object, now: Now, out: Out) -> None:
        if token.step != self._step or self._script is None:
            return
        self._values[token.position] = value
        self._missing -= 1
        if self._missing == 0:
            self._advance(self._values, now, out)
            self._next_job(now, out)

    # Logs ----------------------------------------------------------------------------------------------------------

    def create(self, name: str, config: LogConfig, now: Now) -> Log:
        """Create a new, empty log.  It has no file until its first append."""
        assert name not in self.logs, name
        log = self.logs[name] = Log(name, config, self.committer, now)
        self.committer.add_log(log, now)
        return log

    def delete(self, name: str, now: Now, out: Out) -> None:
        """Remove a log with all its files, whether it is open or not. A response may still have to be sent from these
        files; the I/O layer deals with that."""
        files: dict[FileName, None] = {}
        log = self.logs.get(name)
        if log is not None:
            files.update(dict.fromkeys(files_of(log)))
        if self.directory is not None:
            files.update(dict.fromkeys(self.directory.files.of(name)))
            self.directory.files.forget(name)
        self.committer.drop(name, tuple(files), now, out)

    # Steps ---------------------------------------------------------------------------------------------------------

    @property
    def dead(self) -> str:
        """Why nothing can be written to this directory any more; empty while it can."""
        return self.committer.refusal if self.committer.stage is CommitterStage.FAILED else ""

    @property
    def deadline(self) -> Instant | None:
        """When `wake` must be called next."""
        return self.committer.deadline

    def wake(self, now: Now, out: Out) -> None:
        """Do the work that is due: record synced segments in the journal, flush logs by `flush.ms`, remove files whose
        delay is over, and test whether a full disk has space again."""
        self.committer.wake(now, out)

    def settle(self, now: Now, out: Out) -> None:
        """Begin a group commit if one is due. Call this once after the node has handled an event, or a batch of
        events."""
        committer = self.committer
        if committer.dirty or committer.is_closing or committer.recorder.urgent:
            committer.settle(now, out)
        if committer.watermarks.moved:
            committer.watermarks.schedule(now)
        if committer.producers.added > committer.producers.spare:
            committer.producers.enforce(out)

    def record_boot_id(self, out: Out) -> None:
        """Record the current boot id in the marker file. Call this once the cluster knows that the logs may lack
        records that an earlier run lost. While the system stays up, no further record is lost even if this process is
        killed, and the marker proves that to the next run.

        The write is delayed until the first frame of this run's journal is durable, because with this marker, recovery
        suspects damage if the newest journal has a torn frame.
        """
        self._must_record_boot_id = self.committer.recorder.synced == 0
        if self.boot_id and not self.committer.refusal and not self._must_record_boot_id:
            out.do(Replace(MARKER, open_marker(self.boot_id), Vouched()))

    def close(self, now: Now, out: Out, has_all_acknowledged: bool = True) -> None:
        """Reject further appends, make everything durable, write the marker, and emit `DirectoryClosed`. Keep calling
        `settle` until then.

        `has_all_acknowledged` is False if the logs may lack records and this was not reported to the cluster. The next
        run then recovers as after a crash.
        """
        self.committer.close(now, out, has_all_acknowledged)

    def done(self, token: object, value: Any, now: Now, out: Out) -> None:
        """Handle the completion of a disk operation in this data directory. `token` identifies the operation, and
        `value` is its result."""
        committer = self.committer
        if type(token) is BootStep:
            self._boot_value(token, value, now, out)
        elif self.dead:
            return
        elif type(token) is Appended:
            committer.appended(token, now, out)
        elif type(token) is FileSynced:
            committer.file_synced(token, now, out)
        elif type(token) is FrameWritten:
            committer.frame_written(token, now, out)
        elif type(token) is FrameSynced:
            committer.frame_synced(token, now, out)
            if self._must_record_boot_id:
                self.record_boot_id(out)
        elif type(token) is Rolled:
            committer.rolled(token, now, out)
        elif type(token) is FlushedBehind:
            committer.flushed(token, now, out)
        elif type(token) is Removed:
            committer.removed(token, now, out)
        elif type(token) is ProducersRead:
            log = self.logs.get(token.name)
            if log is not None:
                log.producers_read(token, value, now, out)
        elif type(token) is ReserveTaken:
            committer.reserve_taken(out)
        elif type(token) is MarkerWritten:
            committer.marked(out)
        elif type(token) is WatermarksStored:
            committer.watermarks.written()
        elif type(token) is IndexingRead:
            committer.reindexing.read_ended(value, "", now, out)
        elif type(token) is Stored and token.name:
            committer.resume_points.written(token, is_stored=True)
        elif type(token) is Dropped:
            committer.erasure.old_journals.pop(token.file, None)
        else:
            assert type(token) in (Stored, Vouched), token

    def failed(self, token: object, why: str, now: Now, out: Out) -> None:
        """An effect of this directory failed.  The node survives a full disk, and a read that fails; after any other
        failure the directory is never written again."""
        committer = self.committer
        if type(token) is BootStep:
            self._boot_value(token, Fault(why), now, out)
        elif self.dead:
            return
        elif why == "ENOSPC" and type(token) is Appended:
            committer.append_refused(token, now, out)
        elif why == "ENOSPC" and type(token) is FrameWritten:
            committer.frame_refused(token, now, out)
        elif why == "ENOSPC" and type(token) is ReserveTaken:
            committer.fullness.refused(now, out)
        elif why == "ENOSPC" and type(token) is Stored:
            out.note("index file not stored, the disk is full", file=token.file)
            if token.name:
                committer.resume_points.written(token, is_stored=False)
        elif type(token) is IndexingRead:
            committer.reindexing.read_ended(b"", why, now, out)
        elif why == "ENOSPC" and type(token) is WatermarksStored:
            committer.watermarks.refused(now)
        elif why == "ENOSPC" and type(token) is Vouched:
            out.note("the clean-shutdown marker was not updated, the disk is full")
        elif type(token) is ProducersRead:
            log = self.logs.get(token.name)
            if log is not None:
                log.producers_unreadable(token, why, now, out)
        else:
            committer.die(f"{type(token).__name__}: {why}", out)
