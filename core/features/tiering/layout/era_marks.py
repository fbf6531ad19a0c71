"""An era mark is an object which records that the metadata of one era has been reconciled with the bucket.

    INCARNATION/description/eras/POSITION-NUMBER-ID.era

NUMBER and ID are those of the era (`core/controller/state/era.py`). POSITION counts the marks, because a recovery from
an old disk can begin an era with a lower number than an earlier recovery did. The last mark names the era that owns the
cluster's folder.
"""

import re
from bisect import insort
from typing import Final, NamedTuple

from odradek.core.controller.state.era import NO_ERA_ID, Era
from odradek.core.features.tiering.layout import backup_objects

MARKS_MAX: Final = 256
CONTENT: Final = b"The metadata of the era in the name of this object was reconciled with this folder.\n"

_NAME: Final = re.compile(r"([0-9]{10})-([0-9]{1,10})-([0-9a-f]{32})\.era")


class EraMark(NamedTuple):
    position: int
    number: int
    id: bytes

    def is_of(self, era: Era) -> bool:
        """Whether the mark names this era. An era of an earlier release gets its id only at the upgrade."""
        return self.number == era.number and (self.id == era.id or NO_ERA_ID in (self.id, era.id))


class EraMarks:
    """The newest marks in the folder of one cluster, as seen by a node in `era`."""

    def __init__(self, incarnation: bytes, era: Era) -> None:
        self.folder = f"{backup_objects.folder_of(incarnation)}/eras/"
        self._era = era
        self._marks: list[EraMark] = []

    def add(self, name: str) -> None:
        """Take a listed or stored object. A name that is not that of a mark is ignored."""
        if matched := _NAME.fullmatch(name.removeprefix(self.folder)):
            insort(self._marks, EraMark(int(matched[1]), int(matched[2]), bytes.fromhex(matched[3])))
            del self._marks[:-MARKS_MAX]

    @property
    def _has_own(self) -> bool:
        return any(mark.is_of(self._era) for mark in self._marks)

    @property
    def is_unreconciled(self) -> bool:
        """Whether the metadata went back in time when this era began, and has not been reconciled since."""
        return self._era.number > 0 and not self._has_own

    @property
    def is_superseded(self) -> bool:
        """Whether a later era has taken the folder over."""
        return bool(self._marks) and not self.is_unreconciled and not self._marks[-1].is_of(self._era)

    @property
    def name_to_store(self) -> str | None:
        """The name for the mark of this era; None if none must be stored."""
        era = self._era
        if self._has_own or self.is_superseded or not (era.has_id or era.number):
            return None
        position = self._marks[-1].position + 1 if self._marks else 0
        return f"{self.folder}{position:010}-{era.number}-{era.id.hex()}.era"
