"""This module tracks the changes of a ledger that are not committed yet, so that a read can be served without them.

The ledger always has the newest state.  For each batch that is not committed, this module keeps the values that the
batch replaced.

Invariant: the ledger, with these changes undone newest first, is the state of the committed records.
"""

from collections import deque
from collections.abc import Iterator
from typing import Any

from odradek.core.features.groups.ledger.ledger import GroupLedger, GroupOffsets, OffersKey
from odradek.core.features.groups.ledger.schema import GroupKey, GroupMetadataValue, OffsetKey
from odradek.core.features.groups.ledger.state_records import RecordKey

Undo = tuple[tuple[Any, Any], ...]
"""The ledger entries that one batch or transaction marker has overwritten, as pairs of key and previous value."""


class UncommittedChanges:
    """This keeps, for each uncommitted batch of one group shard, the values that the batch replaced. With them the
    committed state of a group can be rebuilt."""

    __slots__ = ("by_group",)

    def __init__(self) -> None:
        self.by_group: dict[str, deque[Undo]] = {}
        """For each group, the values that its uncommitted batches have replaced: one entry for each batch, oldest
        first."""

    def add(self, undo: Undo) -> None:
        """Remember the values that an appended batch replaced."""
        for group in {name.group: None for name, _ in undo}:
            self.by_group.setdefault(group, deque()).append(undo)

    def remove(self, undo: Undo) -> None:
        """Forget a batch: the oldest, because it is committed, or the newest, because the log rejected it. A batch that
        was removed before is ignored."""
        for group in {name.group: None for name, _ in undo}:
            batches = self.by_group.get(group)
            if batches is None:
                continue
            if batches[0] is undo:
                batches.popleft()
            elif batches[-1] is undo:
                batches.pop()
            if not batches:
                del self.by_group[group]

    def _replaced(self, group: str) -> Iterator[tuple[Any, Any]]:
        for undo in reversed(self.by_group.get(group, ())):
            for name, value in reversed(undo):
                if name.group == group:
                    yield name, value

    def offsets(self, ledger: GroupLedger, group: str) -> GroupOffsets:
        """The committed offsets of a group.  An offset stays pending until its marker is committed."""
        if group not in self.by_group:
            return ledger.group_offsets(group)
        held, pending = dict(ledger.offsets_of(group)), dict(ledger.pending_of(group))
        for name, value in self._replaced(group):
            if isinstance(name, OffersKey) and value:
                pending[name.name.topic, name.name.partition] = value
            elif isinstance(name, OffsetKey) and value is None:
                held.pop((name.topic, name.partition), None)
            elif isinstance(name, OffsetKey):
                held[name.topic, name.partition] = value
        return GroupOffsets(held, pending)

    def generation(self, ledger: GroupLedger, group: str) -> GroupMetadataValue | None:
        """The last committed generation of a group."""
        stored = ledger.metadata.get(group)
        for name, value in self._replaced(group):
            if isinstance(name, GroupKey):
                stored = value
        return stored

    def records(self, ledger: GroupLedger, group: str) -> dict[RecordKey, bytes] | None:
        """Return the records of a consumer, share or streams group without the changes of uncommitted batches. Returns
        None if they equal the latest records, which `ledger` has."""
        earlier = {name: value for name, value in self._replaced(group) if isinstance(name, RecordKey)}
        if not earlier:
            return None
        return {name: data for name, data in (ledger.records_of(group) | earlier).items() if data is not None}
