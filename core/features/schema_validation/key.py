"""This module has the key with which code finds the schema validation of a node: `SCHEMA_VALIDATION.of(broker)`."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from odradek.core.features.feature import FeatureKey

if TYPE_CHECKING:
    from odradek.core.features.schema_validation.service import SchemaValidation

SCHEMA_VALIDATION: Final[FeatureKey[SchemaValidation]] = FeatureKey("schema_validation")
