"""This module lets OffsetFetch with `require_stable` respond as Kafka's does, for `emulate.kafka`."""

from typing import Final

from odradek.core.config.emulation import Emulation
from odradek.core.features.groups.stored.schema import OffsetKey
from odradek.core.features.groups.stored.stored_groups import GroupOffsets, StoredGroups
from odradek.core.wire.commits import OffsetFetchRequestGroup

KEYS_MAX: Final = 2_000
"""The most offsets that a shard remembers."""


class OpenCommits:
    """The offsets that open transactions have written, including those that a later commit has overwritten.

    The stored state forgets those, since they can never take effect. So they are also forgotten when a shard is loaded.
    """

    __slots__ = ("_keys",)

    def __init__(self) -> None:
        self._keys: dict[tuple[int, OffsetKey], None] = {}
        """Each offset with the id of its producer."""

    def remember(self, emulation: Emulation, stored: StoredGroups, producer_id: int) -> None:
        """Remember the offsets that this producer has just written in its transaction."""
        if emulation.overwritten_txn_offset_is_unstable:
            for key in stored.by_producer.get(producer_id, ()):
                if len(self._keys) >= KEYS_MAX:
                    break
                self._keys[producer_id, key] = None

    def end_txn(self, producer_id: int) -> None:
        """Forget the offsets of a transaction that has ended."""
        if self._keys:
            self._keys = {entry: None for entry in self._keys if entry[0] != producer_id}

    def as_fetched(self, emulation: Emulation, request: OffsetFetchRequestGroup, offsets: GroupOffsets) -> GroupOffsets:
        """Return `offsets`, with the partitions in `pending` that are unstable for this request."""
        committed, pending = offsets
        if self._keys:
            written = [(key.topic, key.partition) for _, key in self._keys if key.group == request.group_id]
            pending = {partition: () for partition in written if partition in committed} | pending
        if pending and request.topics is None and emulation.first_txn_offset_is_not_listed:
            pending = {partition: writers for partition, writers in pending.items() if partition in committed}
        return offsets if pending is offsets.pending else GroupOffsets(committed, pending)
