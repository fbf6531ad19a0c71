"""This module has the key with which code finds the tiered storage of a node: `TIERING.of(broker)`."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from odradek.core.features.feature import FeatureKey

if TYPE_CHECKING:
    from odradek.core.features.tiering.service import Tiering

TIERING: Final[FeatureKey[Tiering]] = FeatureKey("tiering")
