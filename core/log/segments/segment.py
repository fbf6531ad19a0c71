"""This module describes one segment file of a log: its offsets, sizes, timestamps and batch boundaries.

`log` and `commit` decide when a segment is rolled, synced or removed.

Invariant: durable <= covered <= written <= size, and all four are batch boundaries. `covered` also counts bytes that
only the journal makes durable.
"""

from typing import NamedTuple

from odradek.core.log.segments.index import Index, Summary
from odradek.core.log.segments.window import BatchWindow
from odradek.core.types import NO_OFFSET, NO_TIMESTAMP, Buffer, FileName, Offset, WallMs


class Mark(NamedTuple):
    """A mark is a batch boundary in a file. It names the batch before it, so that recovery can verify the file."""

    position: int
    """The file position of the boundary."""
    end: Offset
    """The offset after the last record before the boundary."""
    last_at: int
    """The file position of the batch before the boundary; `last_crc` is the CRC of that batch."""
    last_crc: int


def log_file(log_name: str, base: Offset, revision: int = 0) -> FileName:
    """Return the name of a segment file. Each pass of compaction writes files of a new `revision`; 0 is a file as it
    was appended."""
    return f"{log_name}/{base:020}.{revision}.log" if revision else f"{log_name}/{base:020}.log"


def index_file(log_name: str, base: Offset, revision: int = 0) -> FileName:
    return _beside(log_file(log_name, base, revision))


def _beside(file: FileName) -> FileName:
    return file.removesuffix("log") + "index"


class Segment:
    """A segment is the in-memory state of one file of a log. `size`, `next`, `batches_to_journal` and `recent` include
    appends that exist only in memory. Bytes below `written` are in the page cache, and bytes below `durable` are
    synced."""

    __slots__ = (
        "base",
        "batches_to_journal",
        "covered",
        "created",
        "durable",
        "file",
        "first_time",
        "has_unsynced_cut",
        "index",
        "index_loaded",
        "index_stored",
        "index_used",
        "indexed_bytes",
        "max_time",
        "max_time_offset",
        "next",
        "recent",
        "revision",
        "since_entry",
        "size",
        "written",
    )

    def __init__(self, log_name: str, base: Offset, created: WallMs, revision: int = 0) -> None:
        self.base = base
        self.revision = revision
        self.file: FileName = log_file(log_name, base, revision)
        self.created = created
        self.size = 0
        """The size of the segment in bytes, including appends that are still in flight."""
        self.next: Offset = base
        """The offset after the segment's last record, including appends that are still in flight."""
        self.written = Mark(0, base, 0, 0)
        """The point up to which appends have completed. These bytes survive a kill of the process."""
        self.durable = Mark(0, base, 0, 0)
        """The point up to which the file has been synced. These bytes survive a power cut."""
        self.covered = 0
        """The number of bytes, from the start of the file, that are durable either in this file or in the journal."""
        self.has_unsynced_cut = False
        """The file was truncated and not synced since: a power cut may restore the removed bytes."""
        self.batches_to_journal: list[tuple[int, int, Buffer]] = []
        """The (position, end position, bytes) of each append that a group commit may still copy into the commit
        journal.

        The bytes of a batch that is too large for the journal are not kept, so that its memory is freed once it is
        written.
        """
        self.first_time: WallMs = NO_TIMESTAMP
        """The first batch's largest timestamp.  Time-based rolling counts from it, as in Kafka."""
        self.max_time: WallMs = NO_TIMESTAMP
        self.max_time_offset: Offset = NO_OFFSET
        """The last offset of the first batch that holds `max_time`."""
        self.since_entry = 0
        """Bytes since the last index entry."""
        self.index = Index(base)
        self.index_loaded = True
        """Whether `index` has all entries of the index file."""
        self.index_stored = False
        """An index file exists."""
        self.indexed_bytes = 0
        """How many bytes of the segment the index file covers. Until the file is read, it is taken to cover all. The
        value is 0 for a file that must be written again."""
        self.index_used = False
        """Whether a reader has used the index since the index cache last considered it for eviction."""
        self.recent = BatchWindow(base, 0)
        """The exact boundaries of the last batches."""

    @property
    def index_file(self) -> FileName:
        return _beside(self.file)

    @property
    def must_load_index(self) -> bool:
        """Whether the index file has entries that are not in memory."""
        return self.index_stored and not self.index_loaded

    def set_index_file(self, exists: bool) -> None:
        """Record that the segment has an index file for all its bytes, or that it has no usable one."""
        self.index_stored = exists
        self.indexed_bytes = self.size if exists else 0

    @property
    def summary(self) -> Summary:
        return Summary(
            self.base, self.size, self.next, self.first_time, self.max_time, self.max_time_offset, self.created
        )

    def is_older(self, ms: int, now: WallMs) -> bool:
        """Whether the segment is older than `ms`, by its largest timestamp, or by its creation time if it has none.
        Always False if `ms` is -1."""
        return 0 <= ms < now - (self.max_time if self.max_time >= 0 else self.created)

    def restore(self, known: Summary) -> None:
        """Set the segment's size, end offset and timestamps from a stored summary. The file must have at least the size
        in the summary."""
        assert known.base == self.base
        _, self.size, self.next, self.first_time, self.max_time, self.max_time_offset, self.created = known
        self.recent = BatchWindow(self.next, self.size)
        if self.size > 0:
            self.index.learn(self.next, self.size, self.max_time, 1)
        self.index_loaded = False

    def forget_index(self) -> None:
        """Drop the index from memory.  Its file is read again when it is needed."""
        assert self.index_stored
        self.index = Index(self.base)
        self.index_loaded = False

    def set_durable(self, mark: Mark) -> None:
        """Mark the segment as written and durable up to `mark`, where recovery has found that its file ends."""
        assert mark.position == self.size
        self.written = self.durable = mark
        self.covered = mark.position

    def add(
        self, end: Offset, size: int, time: WallMs, base_offset: Offset, interval: int, recent_batches: int
    ) -> None:
        """Account for one batch of `size` bytes after the last one: boundaries, times and the sparse index."""
        at = self.size
        since = self.since_entry
        if since > interval:
            self.index.add(base_offset, at, self.max_time)
            since = 0
        self.since_entry = since + size
        if time > self.max_time:
            self.max_time = time
            self.max_time_offset = end - 1
        if at == 0:
            self.first_time = time
        self.recent.add(end, size, recent_batches)
        self.size = at + size
        self.next = end

    def cut(self, position: int, to: Offset) -> None:
        """Forget the batches from the file position `position` on, the first of which begins at offset `to`."""
        self.size = position
        self.next = to
        self.recent.cut(position)
        if self.recent.end_position != position:
            self.recent = BatchWindow(to, position)
        self.index.cut(position)
        self.since_entry = 0
        # `max_time` stays as an upper bound: lookups can deal with a value that is too large.
        while self.batches_to_journal and self.batches_to_journal[-1][1] > position:
            self.batches_to_journal.pop()
        self.covered = min(self.covered, position)
        bare = Mark(position, to, position, 0)
        if self.written.position > position:
            self.written = bare
        # Until the file is synced again, the disk may still hold the removed bytes.
        self.durable = Mark(0, self.base, 0, 0)
        self.has_unsynced_cut = True
