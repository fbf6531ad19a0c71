"""This module has the key with which code finds the group coordinator of a node: `GROUPS.of(broker)`."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from odradek.core.features.feature import FeatureKey

if TYPE_CHECKING:
    from odradek.core.features.groups.service import GroupCoordinator

GROUPS: Final[FeatureKey[GroupCoordinator]] = FeatureKey("groups")
