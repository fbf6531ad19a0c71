"""The key map finds the newest record of each key, in bounded memory.

It keeps a digest of 128 bits for each key, and one byte for each record: the record's *fate*, which says whether it
stays.  Records are numbered in the order in which they were added, so the map stores no offsets.

Invariant: of the records added with one key, exactly the last one has a fate other than GONE.
"""

from array import array
from hashlib import blake2b
from struct import Struct
from typing import Final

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
_DIGEST: Final = Struct("<QQ")


class KeyMap:
    """A hash table with open addressing, of at most `size` bytes, for at most `expected` records.  With a new `salt`
    for each pass, a client cannot choose keys that fall into one slot."""

    __slots__ = ("_hash", "_highs", "_load", "_lows", "_numbers", "fates", "used")

    def __init__(self, size: int, load: float, expected: int, salt: bytes) -> None:
        self._load = min(max(load, 0.1), 0.95)
        self._hash = blake2b(salt, digest_size=_DIGEST.size)
        self.fates = bytearray()
        """One byte for each record, in the order in which they were added: `GONE` if compaction removes the record, and
        otherwise `VALUE` or `TOMBSTONE`."""
        self.used = 0
        """The number of occupied slots, which is the number of distinct keys."""
        self._allocate(min(size // SLOT_BYTES, int(1.5 * expected / self._load), _SLOTS_MAX) + 1)

    def _allocate(self, slots: int) -> None:
        self._lows = array("Q", (0,)) * slots
        self._highs = array("Q", (0,)) * slots
        self._numbers = array("I", (0,)) * slots
        """Records are counted from 1; a free slot has 0."""

    def add(self, keys: list[bytes | None], tombstones: list[int]) -> bool:
        """Add the records of one batch, or return False if they may not fit.  The first batch always fits: otherwise no
        pass would get beyond it."""
        fates, slots = self.fates, len(self._numbers)
        number = len(fates)
        if self.used + len(keys) > slots * self._load or number + len(keys) > slots * _FATES_PER_SLOT:
            if number:
                return False
            slots = 2 * len(keys)
            self._allocate(slots)

        fates += bytes((VALUE,)) * len(keys)
        for index in tombstones:
            fates[number + index] = TOMBSTONE
        lows, highs, numbers, fresh, halves = self._lows, self._highs, self._numbers, self._hash.copy, _DIGEST.unpack
        for key in keys:
            number += 1
            if key is None:
                fates[number - 1] = GONE
                continue
            digest = fresh()
            digest.update(key)
            low, high = halves(digest.digest())
            slot = low % slots
            while older := numbers[slot]:
                if lows[slot] == low and highs[slot] == high:
                    fates[older - 1] = GONE
                    break
                slot -= 1  # A negative index continues at the end.
            else:
                lows[slot], highs[slot] = low, high
                self.used += 1
            numbers[slot] = number
        return True

    def fates_of_older(self, keys: list[bytes | None], tombstones: list[int]) -> bytearray:
        """Return the fate (`VALUE`, `TOMBSTONE` or `GONE`) of each of these records, which are older than all records
        in the map. A record is `GONE` if the map has its key, or if it has no key."""
        fates = bytearray((VALUE,)) * len(keys)
        for index in tombstones:
            fates[index] = TOMBSTONE
        lows, highs, numbers, fresh, halves = self._lows, self._highs, self._numbers, self._hash.copy, _DIGEST.unpack
        slots = len(numbers)
        for index, key in enumerate(keys):
            if key is None:
                fates[index] = GONE
                continue
            digest = fresh()
            digest.update(key)
            low, high = halves(digest.digest())
            slot = low % slots
            while numbers[slot]:
                if lows[slot] == low and highs[slot] == high:
                    fates[index] = GONE
                    break
                slot -= 1
        return fates
