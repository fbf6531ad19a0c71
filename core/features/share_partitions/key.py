"""This module has the key with which code finds the share partitions of a node: `SHARE_PARTITIONS.of(broker)`."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from odradek.core.features.feature import FeatureKey

if TYPE_CHECKING:
    from odradek.core.features.share_partitions.service import Shares

SHARE_PARTITIONS: Final[FeatureKey[Shares]] = FeatureKey("share_partitions")
