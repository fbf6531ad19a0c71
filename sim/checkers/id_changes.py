"""This module detects whether the transactional ids of a shard have changed, without unpacking them.

It only reads. Entries are immutable, so a shallow copy of the tables shows every change.
"""

from typing import Any

from odradek.core.features.transactions.ids import TxnIds


class IdChanges:
    """This class remembers the transactional ids of a shard as they were last seen."""

    def __init__(self) -> None:
        self._tables: list[dict[str, Any]] = []

    def changed(self, ids: TxnIds) -> bool:
        """Whether the transactional ids differ from those of the last call."""
        tables: list[dict[str, Any]] = [ids.active, *[family.packed for family in ids.families.values()]]
        if tables == self._tables:
            return False
        self._tables = [table.copy() for table in tables]
        return True
