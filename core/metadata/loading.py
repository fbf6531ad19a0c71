"""At a start, this module reads the metadata from the disk: the vote, the newest snapshot, and the log after it.

The CRC of a batch does not cover its epoch, so the recovery of the log accepts a last batch whose epoch is garbled. A
voter with such a batch would seem to have the newest log, and could be elected without committed records. But a node
stores each epoch in its vote file before it appends a batch of that epoch, so a higher epoch in the log is wrong.

Invariant: either everything was read and `loaded` is called, or `lost` is called with the reason.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Protocol

import attrs

from odradek.core.base.machine import Out
from odradek.core.coordinator.replay import Replay
from odradek.core.effects import Read
from odradek.core.errors import ErrorCode, Refused
from odradek.core.log.partition.log import Log
from odradek.core.metadata.snapshots import SnapshotContent, decode, file_of, snapshot_id_of
from odradek.core.metadata.tail import TailBatch, read
from odradek.core.raft.election_store import ELECTION_FILE, ElectionState, decode_election
from odradek.core.raft.history import VoterHistory
from odradek.core.raft.ports import SnapshotId
from odradek.core.records.batch import Header
from odradek.core.services import DiskServices
from odradek.core.types import NO_EPOCH, FileName, Now, Offset
from odradek.core.wire.primitives import WireError


@attrs.define
class StoredMetadata:
    """This is the metadata that was found on the disk."""

    history: VoterHistory
    """The voter sets from the configuration, the snapshot and the log."""
    election: ElectionState = attrs.field(factory=ElectionState)
    """The content of the vote file."""
    snapshot: SnapshotId | None = None
    """The id of the newest snapshot, if there is one."""
    size: int = 0
    """The size of that snapshot, in bytes."""
    content: SnapshotContent | None = None
    """The decoded content of that snapshot."""
    batches: list[TailBatch] = attrs.field(factory=list)
    """The decoded batches from the end of the snapshot, or from the log's start if there is no snapshot."""
    torn_at: Offset | None = None
    """The offset of a last batch that was not durable and has an impossible epoch, as an interrupted write can leave
    it. It is not in `batches`, and the log must be truncated there before it is used."""


def impossible_epoch(log: Log, election: ElectionState) -> str:
    """Return why the last epoch of the metadata log cannot be true, or "" if it can. `election` is the content of the
    vote file. Without that file, any epoch is possible."""
    epoch = log.epochs.at(log.end - 1) if log.end > log.start else NO_EPOCH
    if election == ElectionState() or epoch <= election.epoch:
        return ""
    return f"a batch has epoch {epoch}, but this node has only reached epoch {election.epoch}"


class MetadataWaiter(Protocol):
    """The waiter receives the result of loading the metadata."""

    def loaded(self, found: StoredMetadata, now: Now, out: Out) -> None:
        """Receive the stored metadata, after all of it has been read from disk."""

    def lost(self, why: str, now: Now, out: Out) -> None:
        """Handle a failure to read the metadata from disk. `why` is the reason."""


class MetadataLoader:
    """Loads the metadata at a start: it reads the vote file and the newest snapshot, and then replays the metadata log.

    `history` begins with the voters that the node was formatted with.
    """

    __slots__ = ("_broker", "_files", "_log", "_waiter", "found")

    def __init__(self, broker: DiskServices, log: Log, history: VoterHistory, waiter: MetadataWaiter) -> None:
        self._broker = broker
        self._log = log
        self._waiter = waiter
        self._files: list[tuple[FileName, int]] = []
        """The files that remain to be read, with their sizes. The last one is read first."""
        self.found = StoredMetadata(history)
        """Everything that has been read so far."""

    def begin(self, files: Iterable[tuple[FileName, int]], now: Now, out: Out) -> None:
        """Begin to load. `files` are the files of the data directory, with their sizes."""
        sizes = dict(files)
        newest = max((snapshot for snapshot in map(snapshot_id_of, sizes) if snapshot is not None), default=None)
        if newest is not None:
            self.found.snapshot, self.found.size = newest, sizes[file_of(newest)]
            self._files.append((file_of(newest), self.found.size))
        if ELECTION_FILE in sizes:
            self._files.append((ELECTION_FILE, sizes[ELECTION_FILE]))
        self._read_next(now, out)

    def _read_next(self, now: Now, out: Out) -> None:
        if self._files:
            file, size = self._files[-1]
            out.do(Read(file, 0, size, self._broker.expect_read(self)))
            return
        replay = Replay(self._broker, self._log, self)
        if self.found.snapshot is not None:
            replay.next = max(replay.next, self.found.snapshot.end)
        replay.read_next(now, out)

    def read_done(self, ticket: int, data: bytes, now: Now, out: Out) -> None:
        """Decode the election file or snapshot that was read, and continue with the next file."""
        file, _ = self._files.pop()
        try:
            if file == ELECTION_FILE:
                self.found.election = decode_election(data)
            else:
                self._restore(data)
        except Refused as refused:
            self._waiter.lost(refused.message or refused.code.name, now, out)
            return
        self._read_next(now, out)

    def read_failed(self, ticket: int, why: str, now: Now, out: Out) -> None:
        """Report to the waiter that the election file or the snapshot cannot be read."""
        self._waiter.lost(f"{self._files[-1][0]} cannot be read: {why}", now, out)

    def _restore(self, data: bytes) -> None:
        stored = self.found
        snapshot, stored.content = decode(data)
        if snapshot != stored.snapshot:
            raise Refused(ErrorCode.CORRUPT_MESSAGE, f"the metadata snapshot {stored.snapshot} contains {snapshot}")
        stored.history.begin(snapshot.end, stored.content.voters, stored.content.kraft_version)

    # The log (see `Sink`) ----------------------------------------------------------------------------------------

    def replayed(self, batch: memoryview, header: Header, first: Offset, now: Now) -> None:
        """Decode the next batch of the log, and take any change of the voters from it."""
        log = self._log
        if header.next_offset == log.end and (why := impossible_epoch(log, self.found.election)):
            if header.base_offset < log.durable or log.locate(header.base_offset) is not None:
                raise Refused(ErrorCode.CORRUPT_MESSAGE, why)
            self.found.torn_at = header.base_offset
            return
        try:
            self.found.batches += read(batch)
            self.found.history.learn_batch(batch, header)
        except WireError as error:
            raise Refused(ErrorCode.CORRUPT_MESSAGE, str(error)) from error

    def finished(self, now: Now, out: Out) -> None:
        """Pass what was read to the waiter, now that the log is replayed to its end."""
        self._waiter.loaded(self.found, now, out)

    def replay_failed(self, why: str, now: Now, out: Out) -> None:
        """Report to the waiter that the rest of the metadata log cannot be read."""
        self._waiter.lost(why, now, out)
