"""This module finds out from the markers in segment files how the transaction of a batch has ended.

Invariant: a batch counts as committed only if a later marker of its producer says so.
"""

from bisect import bisect_right
from collections.abc import Iterable
from pathlib import Path

from odradek.core.log.producers.producer_txns import read_marker
from odradek.core.records.batch import Header
from odradek.io.base.paths import exists
from odradek.io.tools.offline.batches import StoredBatch, batches


class Outcomes:
    """The markers in `files`, which have the batches of one log in order. They are read only as far as needed."""

    def __init__(self, files: Iterable[Path]) -> None:
        self._unread = (batch for path in files if exists(path) for batch in batches(path))
        self._markers: dict[int, list[tuple[int, bool]]] = {}
        """By producer id: the offset of each marker that was read, and whether it commits."""
        self._end = 0

    def is_committed(self, header: Header) -> bool | None:
        """Whether a transactional batch was committed; None if the files have no marker for it."""
        markers = self._markers.setdefault(header.producer_id, [])
        while not markers or markers[-1][0] < header.base_offset:
            batch = next(self._unread, None)
            if batch is None:
                return None
            # A segment that a revised one has replaced repeats offsets.
            if isinstance(batch, StoredBatch) and not batch.damage and batch.header.base_offset >= self._end:
                self._end = batch.header.next_offset
                if batch.header.is_control and (outcome := read_marker(batch.data)) is not None:
                    marker = batch.header.base_offset, outcome.commit
                    self._markers.setdefault(batch.header.producer_id, []).append(marker)
        return markers[bisect_right(markers, (header.base_offset, True))][1]
