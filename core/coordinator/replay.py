"""A replay reads a log batch by batch, so that a state machine can rebuild the state that the records describe.

A shard serves no requests during its replay (see `host`).

Invariant: every batch below the log end offset, as it was when the replay began, is passed to the sink once and in
order, before `finished` is called.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, Protocol

from odradek.core.base.machine import Out
from odradek.core.effects import Read
from odradek.core.errors import ErrorCode, Refused
from odradek.core.log.partition.log import Log, Probe
from odradek.core.records.batch import Header, check_crc, scan
from odradek.core.services import DiskServices
from odradek.core.types import MS, Now, Offset

WRITE_POLL_MS: Final = 2
"""How often a replay checks whether the records that it needs next have reached their file."""


class Sink(Protocol):
    """The machine whose state is rebuilt."""

    def replayed(self, batch: memoryview, header: Header, first: Offset, now: Now) -> None:
        """Apply the next batch, except its records below the offset `first`, which are deleted. Raises `Refused` if the
        batch is unreadable."""

    def finished(self, now: Now, out: Out) -> None:
        """Handle the end of the replay: every batch was passed to `replayed`."""

    def replay_failed(self, why: str, now: Now, out: Out) -> None:
        """Handle a failure: the rest of the log cannot be read, for the reason `why`."""


class Replay:
    """One pass over one log.

    If a callback `paused` is given, the replay calls it after each read, and then waits for the next call of
    `read_next`.
    """

    __slots__ = ("_broker", "_log", "_paused", "_probe", "_sink", "_stopped", "_upto", "next", "read_bytes", "until")

    def __init__(
        self, broker: DiskServices, log: Log, sink: Sink, paused: Callable[[Now, Out], None] | None = None
    ) -> None:
        self._broker = broker
        self._log = log
        self._sink = sink
        self._upto = log.end
        self._probe: Probe | None = None
        self._stopped = False
        self._paused = paused
        self.next: Offset = log.start
        """The next offset to read."""
        self.until: Offset = log.end
        """The replay ends with the read that reaches this offset."""
        self.read_bytes = broker.limits.recovery_read_bytes
        """How many bytes are read at a time."""

    def read_next(self, now: Now, out: Out) -> None:
        """Read the next part of the log, or finish."""
        if self.next >= self.until:
            self._sink.finished(now, out)
            return
        if self._log.written <= self.next < self._log.end and not self._log.quarantined:
            # A leader that begins a new epoch may have appends in flight.  They are not readable yet, and no damage.
            self._broker.timers.set(self, now.mono + WRITE_POLL_MS * MS)
            return
        try:
            result = self._log.read(self.next, self.read_bytes, max(self._upto, self.until), at_least_one=True)
        except Refused as refused:
            self._sink.replay_failed(str(refused), now, out)
            return
        if isinstance(result, Probe):
            self._probe = result
            out.do(Read(result.file, result.at, result.size, self._broker.expect_read(self)))
        elif not result.slices:
            self._sink.replay_failed(f"the log has no readable records from offset {self.next} on", now, out)
        else:
            self._probe = None
            slice_ = result.slices[0]
            out.do(Read(slice_.file, slice_.at, slice_.size, self._broker.expect_read(self)))

    def expire(self, now: Now, out: Out) -> None:
        """Try to read again: the records that had not reached their file at the last attempt may be there now."""
        self.read_next(now, out)

    def stop(self) -> None:
        """Stop the replay, because the state is no longer needed. The sink receives no more batches."""
        self._stopped = True
        self._broker.timers.cancel(self)

    def read_done(self, ticket: int, data: bytes, now: Now, out: Out) -> None:
        """Pass the batches of a completed read to the sink, and continue."""
        if self._stopped:
            return
        if self._probe is not None:
            self._log.learn(self._probe, data, now, out)
        else:
            try:
                self._pass_on(data, now)
            except Refused as refused:
                self._sink.replay_failed(str(refused), now, out)
                return
        (self._paused or self.read_next)(now, out)

    def read_failed(self, ticket: int, why: str, now: Now, out: Out) -> None:
        """Report to the sink that the disk could not read a part of the log. An index is not needed, so the replay
        continues without it."""
        if self._stopped:
            return
        if self._probe is not None:
            self._log.unreadable(self._probe, why, now, out)
            if self._probe.is_index:
                (self._paused or self.read_next)(now, out)
                return
        self._sink.replay_failed(why, now, out)

    def _pass_on(self, data: bytes, now: Now) -> None:
        view = memoryview(data)
        before = self.next
        for position, header in scan(data):
            if not header.base_offset <= self.next < header.next_offset:
                # The batch is whole, but it was not written here: a disk may write a batch in the place of another.
                raise Refused(
                    ErrorCode.CORRUPT_MESSAGE, f"found the batch of offset {header.base_offset}, not of {self.next}"
                )
            batch = view[position : position + header.size]
            if not check_crc(batch):
                raise Refused(ErrorCode.CORRUPT_MESSAGE, f"wrong CRC in the batch at offset {header.base_offset}")
            self._sink.replayed(batch, header, self.next, now)
            self.next = header.next_offset
        if self.next == before:
            raise Refused(ErrorCode.CORRUPT_MESSAGE, f"found no batch at offset {before}")
