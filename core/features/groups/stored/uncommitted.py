"""This module tracks the changes of `StoredGroups` that are not committed yet, so that a read can be served without
them.

`StoredGroups` always has the newest state.  For each batch that is not committed, this module keeps the values that the
batch replaced.

Invariant: the stored state, with these changes undone newest first, is the state of the committed records.
"""

from collections import deque
from collections.abc import Iterator
from typing import Any

from odradek.core.features.groups.stored.schema import GroupKey, GroupMetadataValue, OffsetKey
from odradek.core.features.groups.stored.state_records import RecordKey
from odradek.core.features.groups.stored.stored_groups import GroupOffsets, PendingTxnKey, StoredGroups

Undo = tuple[tuple[Any, Any], ...]
"""The entries of `StoredGroups` that one batch or transaction marker has overwritten, as pairs of key and previous
value."""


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
        for group in {key.group: None for key, _ in undo}:
            self.by_group.setdefault(group, deque()).append(undo)

    def remove(self, undo: Undo) -> None:
        """Forget a batch: the oldest, because it is committed, or the newest, because the log rejected it. A batch that
        was removed before is ignored."""
        for group in {key.group: None for key, _ in undo}:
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
            for key, value in reversed(undo):
                if key.group == group:
                    yield key, value

    def offsets(self, stored_groups: StoredGroups, group: str) -> GroupOffsets:
        """The committed offsets of a group.  An offset stays pending until its marker is committed."""
        if group not in self.by_group:
            return stored_groups.group_offsets(group)
        committed, pending = dict(stored_groups.offsets_of(group)), dict(stored_groups.pending_of(group))
        for key, value in self._replaced(group):
            if isinstance(key, PendingTxnKey) and value:
                pending[key.offset_key.topic, key.offset_key.partition] = value
            elif isinstance(key, OffsetKey) and value is None:
                committed.pop((key.topic, key.partition), None)
            elif isinstance(key, OffsetKey):
                committed[key.topic, key.partition] = value
        return GroupOffsets(committed, pending)

    def generation(self, stored_groups: StoredGroups, group: str) -> GroupMetadataValue | None:
        """The last committed generation of a group."""
        stored = stored_groups.metadata.get(group)
        for key, value in self._replaced(group):
            if isinstance(key, GroupKey):
                stored = value
        return stored

    def records(self, stored_groups: StoredGroups, group: str) -> dict[RecordKey, bytes] | None:
        """Return the records of a consumer, share or streams group without the changes of uncommitted batches. Returns
        None if they equal the latest records, which `stored_groups` has."""
        earlier = {key: value for key, value in self._replaced(group) if isinstance(key, RecordKey)}
        if not earlier:
            return None
        return {key: data for key, data in (stored_groups.records_of(group) | earlier).items() if data is not None}
