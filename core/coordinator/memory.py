"""This module holds the memory budget of a coordinator, such as that of the groups of a node.

The number of groups, members and offsets is bounded, and so is the size of each. The budget bounds their product, which
clients could otherwise make very large.

An application that takes a new group id at each start could use up the budget for all others. So ids are sorted into
*families* (see `family_of`), and a large family is denied new groups earlier.

Invariant: `CoordinatorMemory.used` is the sum of the bytes that were charged and not released.
"""

from collections import Counter
from typing import Final
from zlib import crc32

FAMILIES: Final = 251
"""The number of families into which group ids are hashed. A family stands for one application, whose ids differ only in
digits, and limits the memory that it can take. Two applications share a family with a chance of 1 in 251."""

LARGE_FAMILY_MIN: Final = 10
"""The smallest number of groups at which a family (group ids that differ only in digits) can count as large. A large
family is denied new groups earlier than others when memory is short."""

_DIGITS: Final = b"0123456789abcdefABCDEF"


def family_name(name: str) -> bytes:
    """Return what the names of a family have in common. Names that differ only in decimal and hexadecimal digits are
    one family, because an application that takes a new name each time appends a counter, a time or a UUID."""
    return name.encode(errors="replace").translate(None, _DIGITS)


def family_of(name: str) -> int:
    """Return the number of a name's family."""
    return crc32(family_name(name)) % FAMILIES


class CoordinatorMemory:
    """A memory budget that all shards of a node share.

    `bytes_max` bounds `used`, except that whatever is loaded from a log at a start is always accepted.
    """

    __slots__ = ("_families", "_groups", "_warned", "bytes_max", "used")

    def __init__(self, bytes_max: int) -> None:
        self.bytes_max = bytes_max
        self.used = 0
        self._warned = False
        self._families: Counter[int] = Counter()
        self._groups = 0

    def has_space_for(self, more: int) -> bool:
        """Return whether `more` additional bytes fit into the budget. A change that needs no additional bytes is always
        allowed."""
        return more <= 0 or self.used + more <= self.bytes_max

    def admits(self, group_id: str, more: int) -> bool:
        """Return whether the memory budget allows a new group with this id and `more` bytes.

        The last tenth of the budget is reserved for the groups that exist. The last quarter is denied to a family (ids
        that differ only in digits) that has a tenth of all groups, so that one application cannot use up the budget.
        """
        is_large_family = self._families[family_of(group_id)] >= max(LARGE_FAMILY_MIN, self._groups // 10)
        return 100 * (self.used + more) <= (75 if is_large_family else 90) * self.bytes_max

    def count(self, group_id: str, change: int) -> None:
        """Count a group that was added (`change` is 1) or removed (-1)."""
        self._families[family_of(group_id)] += change
        self._groups += change

    def became_nearly_full(self) -> bool:
        """Return whether to warn now: True once when seven tenths of the budget are used, and again only after the use
        was below six tenths."""
        before = self._warned
        self._warned = 10 * self.used >= (6 if before else 7) * self.bytes_max
        return self._warned and not before

    def charge(self, more: int) -> None:
        """Charge `more` bytes to the budget. A negative number releases bytes."""
        self.used += more
        assert self.used >= 0, self.used
