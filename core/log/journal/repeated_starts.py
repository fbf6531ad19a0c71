"""This module decides when the commit journal records a log start offset for a second time.

DeleteRecords can move a log's start into the middle of a segment. The deleted records then stay in the file, and only
an entry of the journal hides them. If damage destroyed that entry, they would be served again. So the offset is
repeated in the first frame (one write of the journal) that begins at least `distance_bytes` later. Until then, which
on an idle node can be long, the journal has the offset only once.

Invariant: a repetition causes no frame of its own, and names only a start offset that is durable already.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from itertools import takewhile
from typing import TYPE_CHECKING

from odradek.core.log.journal import journal
from odradek.core.log.journal.journal import JournalEntry

if TYPE_CHECKING:
    from odradek.core.log.partition.log import Log


class RepeatedStarts:
    """This class tracks the logs whose start offset the current journal file has only once."""

    __slots__ = ("_distance_bytes", "_logs", "due")

    def __init__(self, logs: Mapping[str, Log], distance_bytes: int) -> None:
        self._distance_bytes = distance_bytes
        self._logs = logs
        self.due: dict[str, int] = {}
        """By log name, the position in the journal at or after which the start offset is to be repeated, in
        ascending order. The writer of the journal clears this when it begins a new file."""

    def schedule(self, entries: Iterable[JournalEntry], frame_end: int) -> None:
        """Schedule the repetitions for the entries of a frame that ends at byte `frame_end` of the journal. A start
        offset stands in a START entry, and in a STATE entry, which describes a whole log. `entries` must not include
        the repetitions themselves."""
        for entry in entries:
            if entry.kind in (journal.START, journal.STATE) and self._hides_records(entry.name):
                self.due.pop(entry.name, None)
                self.due[entry.name] = frame_end + self._distance_bytes

    def take(self, frame_start: int) -> list[JournalEntry]:
        """Return the entries that are due in a frame which begins at byte `frame_start`, and forget them. A log whose
        start offset is not durable yet stays scheduled."""
        entries = []
        for name in list(takewhile(lambda name: self.due[name] <= frame_start, self.due)):
            if not self._hides_records(name):
                del self.due[name]
            elif (
                self._logs[name].durable_start == self._logs[name].start
            ):  # `durable_start` is the durable start offset.
                del self.due[name]
                entries.append(JournalEntry(journal.START, name, base=0, position=self._logs[name].start, data=b""))
        return entries

    def _hides_records(self, name: str) -> bool:
        """Return whether this log is in service, and starts after the base offset of its first segment."""
        log = self._logs.get(name)
        return log is not None and not log.quarantined and bool(log.bases) and log.start > log.bases[0]
