"""This module represents the copies of a replicated log as the replication specifications do, with one position for
each batch.

To keep states small, a long prefix that all copies share can be left out.

Invariant: two copies have the same value at a position if and only if they have the same batch there.
"""

from bisect import bisect_right
from collections.abc import Iterable, Sequence
from functools import lru_cache
from typing import Final

from odradek.core.log.partition.log import Log
from odradek.sim.checkers.refinement.logs import held
from odradek.sim.checkers.refinement.stages import Piece
from odradek.sim.world.disk import Disk
from odradek.specs.tla.values import Fn, Value

BATCHES_MAX: Final = 24
"""When a log has more batches than this, those that all copies have are dropped from the state of the specification."""

BATCHES_KEPT: Final = 6
"""The number of shared batches that stay when the others are left out."""


@lru_cache(maxsize=4096)
def record(epoch: int, what: str) -> Value:
    """Return the specification's value for a batch. Equal batches share one object, so that comparisons are fast."""
    return Fn({"epoch": epoch, "id": what})


class Batches:
    """This class holds a sequence of batches as values of the specification."""

    __slots__ = ("ends", "is_compacted", "values")

    def __init__(self) -> None:
        self.values: list[Value] = []
        self.ends: list[int] = []
        """The end offset of each batch."""
        self.is_compacted = False
        """Whether a replica has replaced some of these batches by compacted ones."""

    def at(self, offset: int) -> int:
        """Returns the number of batches that lie entirely below an offset."""
        return bisect_right(self.ends, offset)

    def cut(self, end: int) -> None:
        """Drop the batches after `end`.  The old lists are not changed."""
        if self.ends and self.ends[-1] > end:
            kept = self.at(end)
            self.values, self.ends = self.values[:kept], self.ends[:kept]

    def add(self, pieces: Iterable[Piece], removed: Batches | None = None) -> None:
        """Append batches. One that compaction may have written stands for the batches of `removed` that it covers."""
        for piece in pieces:
            batch = piece.batch
            if removed is not None and removed.is_compacted and removed.has_end(piece.next, batch["epoch"]):
                self.extend(removed, removed.at(piece.next))
            else:
                self.values.append(record(batch["epoch"], f"{piece.base}-{piece.next} {batch['v']}"))
                self.ends.append(piece.next)

    def has_end(self, offset: int, epoch: int) -> bool:
        """Return whether a batch of this leader epoch ends at this offset."""
        count = self.at(offset)
        return count > 0 and (self.ends[count - 1], self.values[count - 1]["epoch"]) == (offset, epoch)

    def extend(self, other: Batches, upto: int) -> None:
        """Appends the batches that `other` has beyond this sequence, up to a total of `upto` batches."""
        start = len(self.ends)
        self.values += other.values[start:upto]
        self.ends += other.ends[start:upto]


class Copy:
    """A copy is the log of one replica, with the offsets up to which it is written and durable."""

    __slots__ = ("alive", "batches", "disk", "synced", "written")

    def __init__(self) -> None:
        self.batches = Batches()
        self.alive = False
        """Whether the log of the current process has been read."""
        self.written = 0
        self.disk = 0
        self.synced = 0
        """The offset up to which earlier processes made the log durable.  A new process does not know it yet."""

    @property
    def length(self) -> int:
        return self.batches.at(self.written)

    def at(self, offset: int, first: int) -> int:
        """Return the number of batches below an offset, not counting the first `first` batches."""
        return max(0, self.batches.at(offset) - first)

    def beyond(self, first: int) -> Value:
        """Returns the written batches, without the first `first` of them."""
        return tuple(self.batches.values[first : self.length])

    def look(self, log: Log, disk: Disk, new: Sequence[Piece], removed: Batches) -> None:
        """Update this copy of a replica's log with the appended batches `new`. After a restart, first read the batches
        from the files. Those before the log's start are taken from `removed`."""
        end = new[0].base if new else log.end
        if not self.alive:
            durable = self.batches.values[: self.batches.at(self.disk)]
            self.batches = Batches()
            self.batches.extend(removed, removed.at(log.start))
            self.batches.add([piece for piece in held(log, disk, 0, end) if piece.next > log.start], removed)
            same = alike([durable, self.batches.values])
            self.synced = self.batches.ends[same - 1] if same else 0
        self.alive = True
        self.batches.cut(end)
        if new:
            self.batches.add(new, removed)
        self.synced = min(self.synced, end)
        self.written, self.disk = log.written, log.durable if log.durable > self.synced else self.synced

    def begins_at(self, offset: int, earlier: Batches) -> None:
        """Record that the log has no files, and begins at `offset`. It stands for the batches of `earlier` before that
        offset."""
        self.batches = Batches()
        self.batches.extend(earlier, earlier.at(offset))
        self.synced = offset
        self.alive = True

    def dies(self, power: bool) -> None:
        """Record the end of the process. The written batches survive a kill, and only the durable ones a power cut."""
        self.written = self.disk if power else self.written
        self.alive = False


def alike(logs: Sequence[Sequence[Value]]) -> int:
    """Returns the length of the common prefix of the logs."""
    length = min(map(len, logs)) if logs else 0
    for log in logs[1:]:
        if log[:length] != logs[0][:length]:
            length = next((at for at in range(length) if log[at] != logs[0][at]), length)
    return length
