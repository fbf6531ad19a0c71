"""This module is the table of the transactional ids of one shard. Idle ids are packed, so that a million fit.

Some applications never use an id twice: Flink takes `PREFIX-SUBTASK-CHECKPOINT`, others append a UUID. Names that
differ only in such digits are one family. When idle ids must be evicted, the largest family loses its oldest, so that
an application with a few ids keeps them, however long they are idle.

Invariant: an id is either in `active` or in one family. Its bytes are charged to the memory budget for open
transactions or to the one for idle ids, accordingly.
"""

from collections.abc import Iterator, Mapping
from heapq import nsmallest
from itertools import chain, islice
from struct import Struct
from typing import Final

from odradek.core.coordinator.memory import CoordinatorMemory, family_of
from odradek.core.features.transactions.schema import TxnEntry, TxnState
from odradek.core.types import NO_PRODUCER, WallMs

IDLE_OVERHEAD: Final = 180
"""Bytes in memory of an idle id without its name: a string, its packed state, and an entry in a dictionary."""

ACTIVE_OVERHEAD, PARTITION_OVERHEAD = 600, 200
"""Bytes in memory of an id in a transaction without its name, and of a partition in that transaction."""

_IDLE: Final = {int(state): state for state in (TxnState.EMPTY, TxnState.COMPLETE_COMMIT, TxnState.COMPLETE_ABORT)}
_PACKED: Final = Struct(">qqhibqqhh")
_updated = Struct(">q").unpack_from


class IdFamily:
    """A set of idle transactional ids whose names differ only in counters or UUIDs, and so probably belong to one
    application. When memory is short, the largest set loses its oldest ids."""

    __slots__ = ("bytes", "packed")

    def __init__(self) -> None:
        self.packed: dict[str, bytes] = {}
        """The packed state of each id, in the order of their last change. The garbage collector does not walk this
        dictionary, because it holds only strings and bytes."""
        self.bytes = 0

    def updated(self, txn_id: str) -> WallMs | None:
        """Return when the transactional id was last updated, or None if it is no longer idle."""
        packed = self.packed.get(txn_id)
        return None if packed is None else _updated(packed)[0]

    def oldest(self, count: int) -> list[str]:
        """Return up to `count` transactional ids that have been idle longest.

        `packed` is in that order, except that a replay of the log can disturb it. So its first `8 * count` entries are
        compared by their timestamps.
        """
        first = islice(self.packed.items(), 8 * count)
        return [txn_id for txn_id, _ in nsmallest(count, first, key=lambda item: _updated(item[1]))]


class TxnIds(Mapping[str, TxnEntry]):
    """A mapping from each transactional id of a shard to its state."""

    __slots__ = ("_idle_budget", "_open_budget", "active", "families")

    def __init__(self, idle_budget: CoordinatorMemory, open_budget: CoordinatorMemory) -> None:
        self._idle_budget = idle_budget
        self._open_budget = open_budget
        self.active: dict[str, TxnEntry] = {}
        """The ids that have an open or a prepared transaction."""
        self.families: dict[int, IdFamily] = {}
        """The idle transactional ids, in groups of similar names. The key is the number that `family_of` derives from a
        name."""

    def __getitem__(self, txn_id: str) -> TxnEntry:
        entry = self.active.get(txn_id)
        return entry if entry is not None else _unpacked(self.families[family_of(txn_id)].packed[txn_id])

    def __iter__(self) -> Iterator[str]:
        return chain(self.active, *[family.packed for family in self.families.values()])

    def __len__(self) -> int:
        return len(self.active) + sum([len(family.packed) for family in self.families.values()])

    def __repr__(self) -> str:
        return repr(dict(self))

    def put(self, txn_id: str, entry: TxnEntry | None) -> None:
        """Set the state of a transactional id, or remove the id if `entry` is None."""
        before = self.active.pop(txn_id, None)
        if before is not None:
            self._open_budget.charge(-open_weight(txn_id, before))
        else:
            self._remove_idle(txn_id)
        if entry is None:
            return
        if is_idle(entry):
            self._add_idle(txn_id, entry)
        else:
            self.active[txn_id] = entry
            self._open_budget.charge(open_weight(txn_id, entry))

    def _add_idle(self, txn_id: str, entry: TxnEntry) -> None:
        number, weight = family_of(txn_id), idle_weight(txn_id)
        family = self.families.get(number)
        if family is None:
            family = self.families[number] = IdFamily()
        family.packed[txn_id] = _packed(entry)
        family.bytes += weight
        self._idle_budget.charge(weight)

    def _remove_idle(self, txn_id: str) -> None:
        number = family_of(txn_id)
        family = self.families.get(number)
        if family is None or family.packed.pop(txn_id, None) is None:
            return
        weight = idle_weight(txn_id)
        family.bytes -= weight
        self._idle_budget.charge(-weight)
        if not family.packed:
            del self.families[number]

    def clear(self) -> None:
        """Remove all ids."""
        self._open_budget.charge(-sum([open_weight(txn_id, entry) for txn_id, entry in self.active.items()]))
        self._idle_budget.charge(-sum([family.bytes for family in self.families.values()]))
        self.active, self.families = {}, {}


def is_idle(entry: TxnEntry) -> bool:
    """Whether the id has no transaction that is open or prepared."""
    return entry.state in _IDLE


def idle_weight(txn_id: str) -> int:
    """Bytes in memory of an idle id."""
    return IDLE_OVERHEAD + (len(txn_id) if txn_id.isascii() else 4 * len(txn_id))


def open_weight(txn_id: str, entry: TxnEntry | None) -> int:
    """Bytes in memory of an id's transaction; 0 if it has none."""
    if entry is None or is_idle(entry):
        return 0
    return ACTIVE_OVERHEAD + 2 * len(txn_id) + PARTITION_OVERHEAD * len(entry.partitions)


def _packed(entry: TxnEntry) -> bytes:
    """Pack the state of an idle id, which has neither partitions nor a next producer id."""
    producer_id, epoch, timeout_ms, state, _, updated, started, previous_id, _, version, last_epoch = entry
    return _PACKED.pack(updated, producer_id, epoch, timeout_ms, state, started, previous_id, version, last_epoch)


def _unpacked(packed: bytes) -> TxnEntry:
    updated, producer_id, epoch, timeout_ms, state, started, previous_id, version, last_epoch = _PACKED.unpack(packed)
    return TxnEntry(
        producer_id,
        epoch,
        timeout_ms,
        _IDLE[state],
        (),
        updated,
        started,
        previous_id,
        NO_PRODUCER,
        version,
        last_epoch,
    )
