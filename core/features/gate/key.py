"""This module has the key with which code finds the gate's exchange of evidence of a node: `GATE.of(broker)`."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from odradek.core.features.feature import FeatureKey

if TYPE_CHECKING:
    from odradek.core.features.gate.service import EvidenceExchange

GATE: Final[FeatureKey[EvidenceExchange]] = FeatureKey("gate")
