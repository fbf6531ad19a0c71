"""Reads the copy of one compacted partition from a bucket, past objects that are missing or damaged.

A copy is a list of parts, and a part holds whole batches.  If the newest list cannot be used, the parts in the
partition's folder are read to find their offsets.  Parts from before and after a pass of compaction may overlap then;
either has the right records for its offsets.
"""

from collections.abc import Iterator
from functools import partial

from odradek.core.features.tiering.layout import backup_objects
from odradek.core.features.tiering.layout.backup_objects import COPY, PART, BackupObjectName, CopiedLog, CopiedPart
from odradek.core.features.tiering.layout.formats import DamagedObject
from odradek.core.log.segments.epochs import AFTER_ALL_OFFSETS
from odradek.core.offline.restore.damage import PartitionDamage
from odradek.core.offline.restore.holes import BatchRun, JoinedLog, intact_run, salvaged
from odradek.core.offline.restore.remains import MissingObject, Remains, UnusableObject
from odradek.core.types import Buffer, TopicPartition


class CopyReader:
    """A `CopyReader` reads the copy of one compacted partition from a bucket. The copy consists of objects with batches
    (parts), and a list of these parts. `reported` is the range of offsets that the partition's leaders have reported;
    it gives the log's bounds if the list is lost."""

    def __init__(self, remains: Remains, partition: TopicPartition, reported: range, damage: PartitionDamage) -> None:
        self._remains = remains
        self._subject = backup_objects.subject_of(partition)
        self._reported = reported
        self._damage = damage
        self._lost_until = 0
        """If the list is lost, the offset up to which batches after the last intact one count as lost too."""
        self.copy = self._newest_list()
        """The list of the objects (parts) that hold the partition's batches, with their offsets; None if the bucket
        has no copy of this partition."""

    def batches(self, offset: int) -> Iterator[Buffer]:
        """Yield buffers of whole batches in offset order, up to the end of the copy. They begin with the batch that
        holds `offset`, or earlier."""
        if self.copy is not None:
            end = max(self.copy.end, self._lost_until)
            yield from JoinedLog(self._runs, self.copy.start, end, self._damage).batches(offset)

    def check_sizes(self) -> None:
        """Check, by the folder's listing, whether an object of the partition's copy is missing or has the wrong size.
        If so, read the whole copy, which reports the damage."""
        sizes = self._remains.sizes.get(self._subject, {})
        if self.copy is not None and any(sizes.get(self._name(part)) != part.size for part in self.copy.parts):
            for _ in self.batches(0):
                pass

    def _name(self, part: CopiedPart) -> BackupObjectName:
        return BackupObjectName(self._remains.incarnation, self._subject, part.stamp, PART)

    def _newest_list(self, refreshed: bool = False) -> CopiedLog | None:
        remains = self._remains
        lists = remains.newest_first(self._subject, COPY)
        if not lists and not remains.newest_first(self._subject, PART):
            return None
        try:
            if not lists:
                raise MissingObject("has no list of its pieces")
            return remains.read(lists[0], backup_objects.decode_copy)
        except UnusableObject as unusable:
            if (
                isinstance(unusable, MissingObject) and not refreshed
            ):  # A broker that still runs may have stored another list.
                remains.refresh(self._subject)
                return self._newest_list(refreshed=True)
            copy = self._list_from_parts()
            name = lists[0].text if lists else f"{backup_objects.folder_of(remains.incarnation)}/{self._subject}/"
            self._damage.add_bad_object(name, unusable.problem, copy.start, copy.end)
            self._lost_until = self._reported.stop
            self._damage.add_lost(max(copy.start, copy.end), self._lost_until)
            return copy

    def _list_from_parts(self) -> CopiedLog:
        """Rebuild the lost list of a copy's parts (its objects with batches) by reading all parts in the folder.
        Among parts that begin at the same offset, the newest comes first. A part that does not reach beyond those
        before it is left out."""
        measured = self._remains.bucket.in_order(
            partial(self._measured, name) for name in self._remains.newest_first(self._subject, PART)
        )
        parts: list[CopiedPart] = []
        for part in sorted((part for part in measured if part is not None), key=lambda part: part.base):
            if not parts or part.next > parts[-1].next:
                parts.append(part)
        return CopiedLog(0, self._reported.start, tuple(parts))

    def _measured(self, name: BackupObjectName) -> CopiedPart | None:
        """Read one object with batches (a part), and return its entry for a rebuilt list of parts: its size, and the
        offsets that its intact batches span. Returns None if no batch is intact."""
        try:
            runs = [self._remains.read(name, intact_run)]
        except UnusableObject as unusable:
            self._damage.add_bad_object(name.text, unusable.problem)
            runs = [run for run in salvaged(unusable.data, 0, AFTER_ALL_OFFSETS) if run.data]
        size = self._remains.sizes[self._subject][name]
        return CopiedPart(name.stamp, runs[0].first, runs[-1].end, size) if runs else None

    def _runs(self, offset: int) -> Iterator[BatchRun]:
        assert self.copy is not None
        readers = (partial(self._part, part) for part in self.copy.parts if part.next > offset)
        return (run for runs in self._remains.bucket.in_order(readers) for run in runs if run.end > offset)

    def _part(self, part: CopiedPart) -> list[BatchRun]:
        """Read one object of the partition's copy, and return its intact batches. If the object is missing or damaged,
        that is reported."""

        def decode(data: bytes) -> BatchRun:
            run = intact_run(data)
            if len(data) != part.size or not run.first <= part.base < run.end == part.next:
                raise DamagedObject(f"it does not hold the offsets {part.base} to {part.next - 1}")
            return run

        name = self._name(part).text
        try:
            return [self._remains.bucket.read(name, part.size, decode)]
        except UnusableObject as unusable:
            if isinstance(unusable, MissingObject) and self._was_replaced(part):
                raise self._remains.bucket.failure(
                    f"cannot read {name}: its cluster still runs, and has replaced it"
                ) from None
            self._damage.add_bad_object(name, unusable.problem, part.base, part.next)
            return list(salvaged(unusable.data, part.base, part.next))

    def _was_replaced(self, part: CopiedPart) -> bool:
        """Whether the bucket now has a newer list of the copy's objects that no longer includes `part`. The part is
        then missing because its cluster still runs and has replaced it, not because of damage."""
        folder = f"{backup_objects.folder_of(self._remains.incarnation)}/{self._subject}"
        lists = [(name, size) for name, size in self._remains.bucket.listing(folder) if name.endswith(f".{COPY}")]
        try:
            return bool(lists) and part not in self._remains.bucket.read(*lists[-1], backup_objects.decode_copy).parts
        except UnusableObject:
            return False
