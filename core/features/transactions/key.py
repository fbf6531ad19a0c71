"""This module has the key with which code finds the transactions of a node: `TRANSACTIONS.of(broker)`."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from odradek.core.features.feature import FeatureKey

if TYPE_CHECKING:
    from odradek.core.features.transactions.service import Transactions

TRANSACTIONS: Final[FeatureKey[Transactions]] = FeatureKey("transactions")
