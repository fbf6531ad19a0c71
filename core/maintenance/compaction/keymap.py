"""The key map finds the newest record of each key, in bounded memory.

It keeps a digest of 128 bits for each key, and one byte for each record: the record's *fate*, which says whether it
stays.  Records are numbered in the order in which they were added, so the map stores no offsets.  The loops over
the records are in the record kernel (`KeyTable`).

Invariant: of the records added with one key, exactly the last one has a fate other than GONE.
"""

from hashlib import blake2b
from typing import Final

from odradek.core.records.fields import KeyTable

GONE: Final = 0
VALUE: Final = 1
TOMBSTONE: Final = 2
"""The fates of a record: it is removed (GONE), or is the newest of its key and has a value (VALUE) or none
(TOMBSTONE)."""

SLOT_BYTES: Final = 24
"""The memory for each slot of the key map, as in Kafka: 16 bytes for the key's digest, 4 for the number of its newest
record, and 4 for `KeyMap.fates`, which says which records stay."""

_FATES_PER_SLOT: Final = 4
_SLOTS_MAX: Final = 1 << 29
_DIGEST_BYTES: Final = 16
_ONE_VALUE: Final = bytearray((VALUE,))


class KeyMap:
    """A key map of at most `size` bytes, for at most `expected` records.  With a new `salt`
    for each pass, a client cannot choose keys that fall into one slot."""

    __slots__ = ("_hash", "_load", "_table", "fates")

    def __init__(self, size: int, load: float, expected: int, salt: bytes) -> None:
        self._load = min(max(load, 0.1), 0.95)
        self._hash = blake2b(salt, digest_size=_DIGEST_BYTES)
        self.fates = bytearray()
        """One byte for each record, in the order in which they were added: `GONE` if compaction removes the record, and
        otherwise `VALUE` or `TOMBSTONE`."""
        slots = min(size // SLOT_BYTES, int(1.5 * expected / self._load), _SLOTS_MAX) + 1
        self._table = KeyTable(slots, self._hash.copy)

    @property
    def used(self) -> int:
        """The number of occupied slots, which is the number of distinct keys."""
        return self._table.used

    def add(self, keys: list[bytes | None], tombstones: list[int]) -> bool:
        """Add the records of one batch, or return False if they may not fit.  The first batch always fits: otherwise no
        pass would get beyond it."""
        slots = self._table.slots
        if self._table.used + len(keys) > slots * self._load or len(self.fates) + len(keys) > slots * _FATES_PER_SLOT:
            if self.fates:
                return False
            self._table = KeyTable(2 * len(keys), self._hash.copy)
        self.fates += _fates_if_newest(len(keys), tombstones)
        self._table.add(keys, self.fates)
        return True

    def fates_of_older(self, keys: list[bytes | None], tombstones: list[int]) -> bytearray:
        """Return the fate (`VALUE`, `TOMBSTONE` or `GONE`) of each of these records, which are older than all records
        in the map. A record is `GONE` if the map has its key, or if it has no key."""
        fates = _fates_if_newest(len(keys), tombstones)
        self._table.mark_older(keys, fates)
        return fates


def _fates_if_newest(count: int, tombstones: list[int]) -> bytearray:
    fates = _ONE_VALUE * count
    for index in tombstones:
        fates[index] = TOMBSTONE
    return fates
