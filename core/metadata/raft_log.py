"""`RaftLogAdapter` adapts the metadata log on disk (`log.Log`) to the interface that Raft uses (`raft.ports.RaftLog`).

It also repeats each append and truncation on the tail, which holds the decoded uncommitted records.

Invariant: whenever the quorum reads, the tail has the same records as the log.
"""

from __future__ import annotations

from collections.abc import Callable

from odradek.core.base.disk_faults import HEALED_FAULT_MS, LOST_METADATA
from odradek.core.base.machine import Out
from odradek.core.base.observations import Observed
from odradek.core.effects import Read
from odradek.core.errors import Refused
from odradek.core.log.partition import checked
from odradek.core.log.partition.log import Log, Probe, Slice, Unchecked
from odradek.core.metadata.snapshots import Snapshots
from odradek.core.metadata.tail import Tail, read
from odradek.core.raft.ports import SnapshotId
from odradek.core.records.batch import parse
from odradek.core.services import DiskServices
from odradek.core.types import MS, NO_EPOCH, Now, Offset
from odradek.core.wire.schema import Records


class RaftLogAdapter:
    """Presents the metadata log on disk to Raft. It implements `raft.ports.RaftLog`, where its methods are
    documented."""

    __slots__ = ("_broker", "_probe", "_snapshots", "log", "moved", "tail")

    def __init__(self, broker: DiskServices, log: Log, tail: Tail, snapshots: Snapshots) -> None:
        self._broker = broker
        self._snapshots = snapshots
        self._probe: Probe | Unchecked | None = None
        """The read that is in flight to locate or to check batches, if any."""
        self.log = log
        self.tail = tail
        self.moved: Callable[[Now, Out], None] | None = None
        """The callback `Raft.log_moved`. It is called when a disk read that locates or checks batches has finished, so
        that Raft repeats the operation that needed them."""

    @property
    def start(self) -> Offset:
        return self.log.start

    @property
    def end(self) -> Offset:
        return self.log.end

    @property
    def written(self) -> Offset:
        return self.log.written

    @property
    def durable(self) -> Offset:
        return self.log.durable

    @property
    def last_epoch(self) -> int:
        if self.log.end > self.log.start:
            return self.log.epochs.at(self.log.end - 1)
        latest = self._snapshots.latest
        return latest.epoch if latest is not None and latest.end == self.log.end else NO_EPOCH

    def end_offset_for(self, epoch: int) -> tuple[int, Offset]:
        return self.log.end_of_epoch(epoch)

    def begin_epoch(self, epoch: int) -> None:
        self.log.begin_epoch(epoch)

    def append(self, batch: bytearray, epoch: int, now: Now, out: Out) -> Offset:
        view = memoryview(batch)
        self.log.append(view, parse(view), epoch, now, out)
        self.tail.add(read(view))
        return self.log.end

    def replicate(self, batches: memoryview, now: Now, out: Out) -> None:
        decoded = read(batches)
        self.log.append_as_follower(batches, now, out)  # Raft has already refused epochs beyond its own.
        self.tail.add(decoded)

    def truncate(self, to: Offset, now: Now, out: Out) -> bool:
        if self.log.closed:
            return False  # The clean-shutdown marker may already contain the end of the log; the next start cuts it.
        probe = self.log.locate(to)
        if probe is not None:
            self._look_up(probe, out)
            return False
        if to < self.log.committed:
            detail = f"had committed metadata that the quorum has lost, from offset {to} to {self.log.committed - 1}"
            out.emit(Observed(self._broker.config.node_id, LOST_METADATA, detail, HEALED_FAULT_MS))
        self.log.truncate(to, now, out)
        self.tail.cut(self.log.end)
        return True

    def reset(self, at: SnapshotId, now: Now, out: Out) -> None:
        self.log.reset(at.end, now, out)
        self.log.begin_epoch(at.epoch)
        self.tail.cut(0)

    def read(self, offset: Offset, size: int, now: Now, out: Out) -> tuple[Records, int] | None:
        try:
            since = now.mono - self._broker.limits.fetch_trust_ms * MS
            # A follower that is far behind causes one check for each fetch; the first may expire before the last.
            result = checked.read(
                self.log, offset, size, self.log.written, at_least_one=True, since=since, require_all=False
            )
        except Refused as refused:
            out.note("metadata log cannot be read", level="error", at=offset, why=str(refused))
            return None
        if not isinstance(result, Slice):
            self._look_up(result, out)
            return None
        return result.slices, result.size

    # Finding where batches begin ---------------------------------------------------------------------------------

    def _look_up(self, probe: Probe | Unchecked, out: Out) -> None:
        """Begin the disk read `probe`, which the log needs to locate or check batches, unless such a read is in flight.
        Raft repeats its operation when the read has finished."""
        if self._probe is None:
            self._probe = probe
            out.do(Read(probe.file, probe.at, probe.size, self._broker.expect_read(self)))

    def read_done(self, ticket: int, data: bytes, now: Now, out: Out) -> None:
        """Pass the bytes of a look-up to the log, and let Raft try again (see `FileReader`)."""
        probe, self._probe = self._probe, None
        assert probe is not None
        assert self.moved is not None
        self.log.learn(probe, data, now, out)
        self.moved(now, out)

    def read_failed(self, ticket: int, why: str, now: Now, out: Out) -> None:
        """Handle a failed read by quarantining the metadata log. The node learns of that through the fact
        `LogQuarantined`."""
        probe, self._probe = self._probe, None
        assert probe is not None
        self.log.unreadable(probe, why, now, out)
