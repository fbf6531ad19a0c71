"""This module finds the backup that a cluster has left in its bucket.

Invariant: a restore goes past an object only if it is proven to be absent or damaged (`UnusableObject`).
"""

from collections.abc import Callable, Iterable, Iterator
from typing import Protocol

from odradek.core.features.tiering.layout import backup_objects, formats
from odradek.core.features.tiering.layout.backup_objects import BackupObjectName, LeaderOffsets, MetadataBackup
from odradek.core.offline.restore.damage import BadObject, DamageReport


class UnusableObject(Exception):
    """Raised when an object in the bucket is proven to be missing or damaged. `problem` completes a sentence that
    begins with the object's name, such as "is missing". `data` has the bytes that were read, if any."""

    def __init__(self, problem: str, data: bytes = b"") -> None:
        super().__init__(problem)
        self.problem = problem
        self.data = data


class MissingObject(UnusableObject):
    """Raised when an object is proven to be absent: reading it gave "not found", and the listing of its folder lacks it
    too."""


class ReadableBucket(Protocol):
    """A read-only view of an object store."""

    def listing(self, folder: str) -> Iterator[tuple[str, int]]:
        """Yield the name and the size of each object in a folder, in the order of the names."""

    def read[T](self, name: str, size: int, decode: Callable[[bytes], T], at: int = 0) -> T:
        """Return what `decode` makes of `size` bytes from position `at`. Raises `UnusableObject` if the object is
        missing, or if `decode` raises `DamagedObject` or `Damage` for its true bytes."""

    def in_order[T](self, tasks: Iterable[Callable[[], T]]) -> Iterator[T]:
        """Run tasks that read the bucket, possibly several at once, and yield their results in order."""

    def failure(self, message: str) -> Exception:
        """Return the exception that stops the restore with this message."""


class Remains:
    """`Remains` reads the backup that one cluster, identified by its `incarnation` id, has stored in the
    bucket: its metadata, its reports of log end offsets, and its copies of compacted partitions. `damage` collects all
    that a restore finds wrong with that cluster's objects."""

    def __init__(self, bucket: ReadableBucket, incarnation: bytes) -> None:
        self.bucket = bucket
        self.incarnation = incarnation
        self.damage = DamageReport()
        self.sizes: dict[str, dict[BackupObjectName, int]] = {}
        """The size of each object of the backup, as of the last listing, grouped by subject. A subject is
        the folder for one thing in the backup, such as the metadata or one compacted partition."""
        for name, size in self._listed(backup_objects.folder_of(incarnation)):
            self.sizes.setdefault(name.subject, {})[name] = size

    def refresh(self, subject: str) -> None:
        """List the objects in the folder `subject` again, and update `sizes` with the result."""
        self.sizes[subject] = dict(self._listed(f"{backup_objects.folder_of(self.incarnation)}/{subject}"))

    def _listed(self, folder: str) -> Iterator[tuple[BackupObjectName, int]]:
        for text, size in self.bucket.listing(folder):
            if (name := backup_objects.parse_name(text)) is not None:
                yield name, size

    def newest_first(self, subject: str, kind: str) -> list[BackupObjectName]:
        """Return the names of the objects of this kind in the folder `subject`, the newest first."""
        return sorted((name for name in self.sizes.get(subject, ()) if name.kind == kind), reverse=True)

    def read[T](self, name: BackupObjectName, decode: Callable[[bytes], T]) -> T:
        """Read a listed object, as `ReadableBucket.read` does."""
        try:
            return self.bucket.read(name.text, max(1, self.sizes[name.subject][name]), decode)
        except UnusableObject as unusable:
            if (
                name.kind != backup_objects.PART
                and unusable.data
                and unusable.data == formats.with_crc(unusable.data[:-4])
            ):
                why = "its checksum is right, but this release cannot read it: use the release of the lost cluster"
                raise self.bucket.failure(f"cannot read {name.text}: {why}") from None
            raise

    def cluster(self) -> tuple[BackupObjectName, MetadataBackup] | None:
        """Return the name and the content of the newest intact copy of the cluster's metadata in the bucket, or None if
        there is none. Newer copies that are missing or damaged are reported in `damage`."""
        for name in self.newest_first(backup_objects.CLUSTER, backup_objects.CLUSTER):
            try:
                return name, self.read(name, backup_objects.decode_cluster)
            except UnusableObject as unusable:
                problem = f"{unusable.problem}; the latest changes of topics, users and settings may be lost"
                self.damage.bad_objects[name.text] = BadObject(name.text, problem)
        return None

    def ends(self) -> list[LeaderOffsets]:
        """Return all reports of log end offsets that the brokers left in the bucket, oldest first.

        Older reports are needed too, because a partition that had just moved may appear in no newer one.
        """
        reports = []
        for name in sorted(name for names in self.sizes.values() for name in names if name.kind == backup_objects.ENDS):
            try:
                reports.append(self.read(name, backup_objects.decode_ends))
            except MissingObject:
                continue  # A broker that still runs has replaced it.
            except UnusableObject as unusable:
                problem = f"{unusable.problem}; offsets whose records were never uploaded may be used again"
                self.damage.bad_objects[name.text] = BadObject(name.text, problem)
        return sorted(reports, key=lambda report: report.at)
