"""This module has the key with which code finds a node's watch for skipped records: `SKIPS.of(broker)`."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from odradek.core.features.feature import FeatureKey

if TYPE_CHECKING:
    from odradek.core.features.skips.service import SkipWatch

SKIPS: Final[FeatureKey[SkipWatch]] = FeatureKey("skips")
