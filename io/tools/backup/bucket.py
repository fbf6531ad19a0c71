"""Reads the objects of a bucket for a restore, and finds the description that a cluster left there.

A restore goes past an object only if it is proven to be absent or damaged (`Gone`).  Every other failure is `Failed`,
which stops the restore, because a later attempt may succeed.  The bucket is never changed.
"""

import time
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial
from typing import TypeVar

from odradek.core.events import DENIED, MISSING, UNAVAILABLE
from odradek.core.features.tiering import description, formats
from odradek.core.features.tiering.description import DescribedCluster, DescriptionName, LeaderEnds
from odradek.core.features.tiering.formats import DamagedObject
from odradek.core.records.batch import Damage
from odradek.io.base.errors import Failed
from odradek.io.broker.objects.store import ObjectStore, StoreFailure
from odradek.io.tools.backup.damage import BadObject, DamageReport

PAGE_NAMES = 1000
AT_ONCE = 4
"""The number of objects that are read from the bucket concurrently."""

PAUSE_S_MAX = 2.0

READS_MAX = 5
"""An object is read at most so often to get the same wrong bytes twice."""

T = TypeVar("T")


class Gone(Exception):
    """An object is proven to be missing or damaged.  `problem` is that of `BadObject`; `data` is what was read."""

    def __init__(self, problem: str, data: bytes = b"") -> None:
        super().__init__(problem)
        self.problem = problem
        self.data = data


class Missing(Gone):
    """The store has no such object, and does not list it either."""


class Bucket:
    """A read-only view of an object store. A request that fails is retried for `patience_s`."""

    def __init__(self, store: ObjectStore, patience_s: float) -> None:
        self._store = store
        self._patience_s = patience_s

    def incarnations(self) -> list[bytes]:
        """The incarnation ids of all clusters that have used this bucket."""
        folders = self._patiently("list the bucket", self._store.folders)
        return [
            bytes.fromhex(folder) for folder in folders if len(folder) == 32 and not folder.strip("0123456789abcdef")
        ]

    def listing(self, folder: str) -> Iterator[tuple[str, int]]:
        after = ""
        while page := self._patiently(f"list {folder}", partial(self._store.listing, folder, after, PAGE_NAMES)):
            yield from page
            after = page[-1][0]

    def read(self, name: str, size: int, decode: Callable[[bytes], T], at: int = 0) -> T:
        """The result of `decode`, which raises `DamagedObject` or `Damage`.  Raises `Gone` or `Failed`.

        Bytes can be changed on their way, so an object counts as damaged only when two reads give the same bytes.
        """
        previous = None
        for _ in range(READS_MAX):
            data = self._patiently(f"read {name}", partial(self._get, name, at, size))
            try:
                return decode(data)
            except (DamagedObject, Damage) as error:
                if data == previous:
                    raise Gone(f"is damaged: {error.why if isinstance(error, Damage) else error}", data) from None
            previous = data
        raise Failed(f"cannot read {name}: each of {READS_MAX} reads gave other bytes; check the way to the bucket")

    def _get(self, name: str, at: int, size: int) -> bytes:
        """Read a range of an object. A proxy or a gateway can report "not found" by mistake, so the object counts as
        missing only if the listing of its folder agrees."""
        try:
            return bytes(self._store.get(name, at, size))
        except StoreFailure as failure:
            if failure.why != MISSING:
                raise
            if name in dict(self._store.listing(name.rpartition("/")[0], name[:-1], PAGE_NAMES)):
                raise StoreFailure(UNAVAILABLE, "the store lists the object, but does not find it") from None
        raise Missing("is missing")

    def _patiently(self, what: str, request: Callable[[], T]) -> T:
        pause_s, until = 0.05, time.monotonic() + self._patience_s
        while True:
            try:
                return request()
            except StoreFailure as failure:
                if failure.why == DENIED:
                    raise Failed(f"cannot {what}: {failure}; check the keys, and their rights") from None
                if time.monotonic() + pause_s > until:
                    raise Failed(f"cannot {what}: {failure}") from None
            time.sleep(pause_s)
            pause_s = min(2 * pause_s, PAUSE_S_MAX)


def in_order(tasks: Iterable[Callable[[], T]]) -> Iterator[T]:
    """Run the tasks in threads, up to AT_ONCE at a time, and yield their results in the order of the tasks."""
    with ThreadPoolExecutor(AT_ONCE, "bucket") as threads:
        running: deque[Future[T]] = deque()
        for task in tasks:
            running.append(threads.submit(task))
            if len(running) >= AT_ONCE:
                yield running.popleft().result()
        while running:
            yield running.popleft().result()


# The description ------------------------------------------------------------------------------------------------------


class Remains:
    """The description that one incarnation left.  `damage` collects all that a restore finds wrong with its objects."""

    def __init__(self, bucket: Bucket, incarnation: bytes) -> None:
        self.bucket = bucket
        self.incarnation = incarnation
        self.damage = DamageReport()
        self.sizes: dict[str, dict[DescriptionName, int]] = {}
        """The objects of each subject with their sizes, as they were listed last."""
        for name, size in self._listed(description.folder_of(incarnation)):
            self.sizes.setdefault(name.subject, {})[name] = size

    def refresh(self, subject: str) -> None:
        """List one subject again."""
        self.sizes[subject] = dict(self._listed(f"{description.folder_of(self.incarnation)}/{subject}"))

    def _listed(self, folder: str) -> Iterator[tuple[DescriptionName, int]]:
        for text, size in self.bucket.listing(folder):
            if (name := description.parse_name(text)) is not None:
                yield name, size

    def newest_first(self, subject: str, kind: str) -> list[DescriptionName]:
        """The names of the objects of one kind in one subject."""
        return sorted((name for name in self.sizes.get(subject, ()) if name.kind == kind), reverse=True)

    def read(self, name: DescriptionName, decode: Callable[[bytes], T]) -> T:
        """Read a listed object, as `Bucket.read` does."""
        try:
            return self.bucket.read(name.text, max(1, self.sizes[name.subject][name]), decode)
        except Gone as gone:
            if name.kind != description.PIECE and gone.data and gone.data == formats.with_crc(gone.data[:-4]):
                why = "its checksum is right, but this release cannot read it: use the release of the lost cluster"
                raise Failed(f"cannot read {name.text}: {why}") from None
            raise

    def cluster(self) -> tuple[DescriptionName, DescribedCluster] | None:
        """The newest intact description of the metadata."""
        for name in self.newest_first(description.CLUSTER, description.CLUSTER):
            try:
                return name, self.read(name, description.decode_cluster)
            except Gone as gone:
                problem = f"{gone.problem}; the latest changes of topics, users and settings may be lost"
                self.damage.bad_objects[name.text] = BadObject(name.text, problem)
        return None

    def ends(self) -> list[LeaderEnds]:
        """Return all reports of log end offsets that the brokers left in the bucket, oldest first.

        Older reports are needed too, because a partition that had just moved may appear in no newer one.
        """
        reports = []
        for name in sorted(name for names in self.sizes.values() for name in names if name.kind == description.ENDS):
            try:
                reports.append(self.read(name, description.decode_ends))
            except Missing:
                continue  # A broker that still runs has replaced it.
            except Gone as gone:
                problem = f"{gone.problem}; offsets whose records were never uploaded may be used again"
                self.damage.bad_objects[name.text] = BadObject(name.text, problem)
        return sorted(reports, key=lambda report: report.at)
