"""This module has the key with which code finds the client telemetry of a node: `TELEMETRY.of(broker)`."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from odradek.core.features.feature import FeatureKey

if TYPE_CHECKING:
    from odradek.core.features.telemetry.service import Telemetry

TELEMETRY: Final[FeatureKey[Telemetry]] = FeatureKey("telemetry")
