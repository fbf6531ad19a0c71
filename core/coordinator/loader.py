"""A loader rebuilds one shard in slices: it finds the last checkpoint in the log, then replays the log from there.

Invariant: the shard gets every record from the start of the last checkpoint on, once and in order; without a
checkpoint, every record of the log.  The data of at most one read waits in memory.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, Final

from odradek.core.base.machine import Out
from odradek.core.coordinator.checkpoint import ShardCheckpoint, checkpoint_in
from odradek.core.coordinator.out import Budget, work_of
from odradek.core.coordinator.replay import Replay
from odradek.core.errors import Refused
from odradek.core.records.batch import Header
from odradek.core.records.read import Record, records
from odradek.core.services import DiskServices
from odradek.core.types import Now, Offset

if TYPE_CHECKING:
    from odradek.core.coordinator.host import ShardHost

READ_BYTES: Final = 64 * 1024


class ShardLoader:
    """Loads one shard from its log.

    The search for the checkpoint goes backwards from the end of the log, in spans of offsets that double in length.  It
    only looks at batch headers.
    """

    __slots__ = (
        "_batches", "_host", "_open", "_reading", "_replay", "_searched", "_span", "checkpoint", "done", "size",
        "tombstones",
    )  # fmt: skip

    def __init__(self, broker: DiskServices, host: ShardHost[Any]) -> None:
        log = host.leader.log
        self._host = host
        self._replay: Replay | None = Replay(broker, log, self, self._paused)
        self._replay.read_bytes = min(READ_BYTES, self._replay.read_bytes)
        self._reading = False
        self._batches: deque[tuple[memoryview, Header, Offset]] = deque()
        self._open: tuple[Header, Iterator[Record], Offset] | None = None
        """The batch that the shard has received in part: its header, its remaining records, and the first offset
        wanted."""
        self._span = broker.limits.shard_history_min // 4 + 1
        self._searched: Offset | None = None
        """The first offset of the span that is being searched; None when the search is over."""
        self.checkpoint = ShardCheckpoint(log.start, 0)
        self.size = self.tombstones = 0
        self.done = False
        """Whether the shard has all records.  `checkpoint`, `size` and `tombstones` then describe what was replayed."""
        if work_of(log.end - log.start, log.size) >= broker.limits.shard_history_min:
            self._search_before(log.end, self._replay)

    def _search_before(self, end: Offset, replay: Replay) -> None:
        replay.next = self._searched = max(self._host.leader.log.start, end - self._span)
        replay.until = end
        self._span *= 2

    def work(self, budget: Budget, now: Now, out: Out) -> bool:
        """Load until the budget is spent. Returns whether more can be done at once; if not, the host is resumed when
        the next read completes."""
        try:
            while budget.left > 0 and (self._open is not None or self._batches):
                self._pass_on(budget)
        except Refused as refused:
            self.replay_failed(str(refused), now, out)
        if self._replay is None or self._reading:
            return False
        if budget.left > 0:
            self._reading = True
            if self._replay.next < self._replay.until:
                budget.spend(0, min(self._replay.read_bytes, self._host.leader.log.size))
            self._replay.read_next(now, out)
        return self._replay is not None and not self._reading

    def _pass_on(self, budget: Budget) -> None:
        """Give the shard the next records of one batch."""
        if self._open is None:
            batch, header, first = self._batches.popleft()
            self._open = (header, records(batch), first)
            self.size += header.size
        header, rest, first = self._open
        taken = []
        for record in rest:
            budget.spend(1, len(record.value or b""))
            if record.offset >= first and record.key != self._host.kind.checkpoint_key:
                taken.append(record)
                self.tombstones += record.value is None
            if budget.left <= 0:
                break
        else:
            self._open = None
            budget.spend(1)
        if taken:
            self._host.shard.replayed(header, taken)

    def stop(self) -> None:
        """Stop reading the log, and drop the `Replay` object. That object refers back to this loader, and the reference
        cycle would keep the shard in memory."""
        if self._replay is not None:
            self._replay.stop()
        self._replay = self._open = None
        self._batches.clear()

    # The log (see `replay.Sink`) ---------------------------------------------------------------------------------

    def replayed(self, batch: memoryview, header: Header, first: Offset, now: Now) -> None:
        """Take the next batch that was read from the log. While the loader is searching for the last checkpoint, it
        only checks whether the batch is one. After the search, it queues the batch for the shard."""
        if self._searched is None:
            self._batches.append((batch, header, first))
        elif (checkpoint := checkpoint_in(batch, header, self._host.kind.checkpoint_key)) is not None:
            self.checkpoint = checkpoint._replace(work=max(1, checkpoint.work))

    def _paused(self, now: Now, out: Out) -> None:
        self._reading = False
        self._host.resume(now, out)

    def finished(self, now: Now, out: Out) -> None:
        """Handle the end of a replay: search the next span for a checkpoint, begin to replay from the checkpoint, or
        finish the load."""
        log, replay = self._host.leader.log, self._replay
        assert replay is not None
        self._reading = False
        if self._searched is None:
            self.done = True
            self.stop()
        elif not self.checkpoint.work and self._searched > log.start:
            self._search_before(self._searched, replay)
        else:
            self._searched = None
            # An earlier release moves the log start to its own restatements, which have no checkpoint.
            self.checkpoint = self.checkpoint._replace(start=max(log.start, self.checkpoint.start))
            replay.next, replay.until = self.checkpoint.start, log.end

    def replay_failed(self, why: str, now: Now, out: Out) -> None:
        """Stop loading and quarantine the log, because it cannot be replayed. The shard stays closed, since serving
        would lose committed state."""
        self.stop()
        out.note("shard cannot be loaded", shard=self._host.name, level="error", why=why)
        self._host.leader.log.quarantine(why, out)
