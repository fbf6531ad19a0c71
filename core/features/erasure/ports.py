"""This module declares the protocol that lists what erasures may use of their node (see `core/services.py`)."""

from typing import Protocol

from odradek.core.cluster.ports import ClusterServices
from odradek.core.features.feature import FeatureServices
from odradek.core.maintenance.compaction.cleaner import Cleaner
from odradek.core.trash.trash import Trash


class ErasureServices(ClusterServices, FeatureServices, Protocol):
    """All that erasures may use of a node. Only the request handlers get the whole `Broker`."""

    compaction_enabled: bool
    cleaner: Cleaner | None
    trash: Trash | None

    def open_cleaner(self) -> Cleaner:
        """Return the log cleaner. It has a single worker, which erasures share with compaction."""
