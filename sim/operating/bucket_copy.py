"""This module lets the code of `odradek restore --from-bucket` read the objects of a simulated bucket."""

from collections.abc import Callable, Iterable, Iterator
from typing import Final

from odradek.core.features.tiering.layout.formats import DamagedObject
from odradek.core.offline.restore.remains import MissingObject, UnusableObject
from odradek.core.records.batch import Damage
from odradek.sim.world import Violation

RULE: Final = "RestoreComplete"
"""The rule that a restore breaks if it stops, or if it omits a record without a reason."""


class BucketCopy(dict[str, bytes]):
    """A copy of the bucket's objects by name, as a `ReadableBucket`."""

    def listing(self, folder: str) -> Iterator[tuple[str, int]]:
        return ((name, len(self[name])) for name in sorted(self) if name.startswith(folder + "/"))

    def read[T](self, name: str, size: int, decode: Callable[[bytes], T], at: int = 0) -> T:
        if name not in self:
            raise MissingObject("is missing")
        data = self[name][at : at + size]
        try:
            return decode(data)
        except (DamagedObject, Damage) as error:
            raise UnusableObject(f"is damaged: {error}", data) from None

    def in_order[T](self, tasks: Iterable[Callable[[], T]]) -> Iterator[T]:
        return (task() for task in tasks)

    def failure(self, message: str) -> Exception:
        return Violation(RULE, f"the restore stops: {message}")
