"""Reads the objects of a bucket for a restore.

A restore goes past an object only if it is proven to be absent or damaged (`UnusableObject`).  Every other failure is
`Failed`, which stops the restore, because a later attempt may succeed.  The bucket is never changed.
"""

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial

from odradek.core.events import DENIED, MISSING, UNAVAILABLE
from odradek.core.features.tiering.layout.formats import DamagedObject
from odradek.core.offline.restore.remains import MissingObject, UnusableObject
from odradek.core.records.batch import Damage
from odradek.io.base.errors import Failed
from odradek.io.base.outages import Outage
from odradek.io.broker.objects.store import ObjectStore, StoreFailure

PAGE_NAMES = 1000
AT_ONCE = 4
"""The number of objects that are read from the bucket concurrently."""

READS_MAX = 5
"""The maximum number of reads of an object that fails to decode. It counts as damaged only when two reads in a row
return the same bytes, since bytes can also be corrupted in transit. If that does not happen, the restore fails."""


class Bucket:
    """A read-only view of an object store. A request that fails is retried for `patience_s`."""

    def __init__(self, store: ObjectStore, patience_s: float) -> None:
        self._store = store
        self._patience_s = patience_s

    def incarnations(self) -> list[bytes]:
        """Return the ids of all clusters that have used this bucket. Each cluster keeps its objects in a top-level
        folder that is named after this id, its incarnation id."""
        folders = self._patiently("list the bucket", self._store.folders)
        return [
            bytes.fromhex(folder) for folder in folders if len(folder) == 32 and not folder.strip("0123456789abcdef")
        ]

    def listing(self, folder: str) -> Iterator[tuple[str, int]]:
        after = ""
        while page := self._patiently(f"list {folder}", partial(self._store.listing, folder, after, PAGE_NAMES)):
            yield from page
            after = page[-1][0]

    def read[T](self, name: str, size: int, decode: Callable[[bytes], T], at: int = 0) -> T:
        """Read `size` bytes of an object from position `at`, and return the result of `decode` for them. `decode`
        raises `DamagedObject` or `Damage` for invalid bytes. Raises `UnusableObject` if the object is proven to be
        missing or damaged, and `Failed` for other failures.

        Bytes can be corrupted in transit, so an object counts as damaged only when two reads give the same invalid
        bytes.
        """
        previous = None
        for _ in range(READS_MAX):
            data = self._patiently(f"read {name}", partial(self._get, name, at, size))
            try:
                return decode(data)
            except (DamagedObject, Damage) as error:
                if data == previous:
                    raise UnusableObject(
                        f"is damaged: {error.why if isinstance(error, Damage) else error}", data
                    ) from None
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
        raise MissingObject("is missing")

    def _patiently[T](self, what: str, request: Callable[[], T]) -> T:
        attempts = Outage(self._patience_s, has_responded=True).attempts()
        while True:
            try:
                return request()
            except StoreFailure as failure:
                if failure.why == DENIED:
                    raise Failed(f"cannot {what}: {failure}; check the keys, and their rights") from None
                if not attempts.pause():
                    raise Failed(f"cannot {what}: {failure}") from None

    def in_order[T](self, tasks: Iterable[Callable[[], T]]) -> Iterator[T]:
        """Run the tasks in threads, up to AT_ONCE at a time, and yield their results in the order of the tasks."""
        with ThreadPoolExecutor(AT_ONCE, "bucket") as threads:
            running: deque[Future[T]] = deque()
            for task in tasks:
                running.append(threads.submit(task))
                if len(running) >= AT_ONCE:
                    yield running.popleft().result()
            while running:
                yield running.popleft().result()

    def failure(self, message: str) -> Exception:
        return Failed(message)
