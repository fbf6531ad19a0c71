"""This module has the key with which code finds the mirrored replicas of a node: `MIRRORING.of(broker)`."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from odradek.core.features.feature import FeatureKey

if TYPE_CHECKING:
    from odradek.core.features.mirroring.broker.replicas import MirroredReplicas

MIRRORING: Final[FeatureKey[MirroredReplicas]] = FeatureKey("mirroring")
