"""This module has the key with which code finds the erasures of a node: `ERASURE.of(broker)`."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from odradek.core.features.feature import FeatureKey

if TYPE_CHECKING:
    from odradek.core.features.erasure.service import Erasures

ERASURE: Final[FeatureKey[Erasures]] = FeatureKey("erasure")
