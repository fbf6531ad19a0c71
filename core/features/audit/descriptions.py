"""This module is the table of the descriptions of all APIs that are declared as `Audited`, by API key."""

from typing import Final

from odradek.core.features.audit import access_changes, cluster_changes, group_changes, setting_changes, topic_changes
from odradek.core.features.audit.changes import Description

DESCRIPTIONS: Final[dict[int, Description]] = {
    **access_changes.DESCRIPTIONS,
    **cluster_changes.DESCRIPTIONS,
    **group_changes.DESCRIPTIONS,
    **setting_changes.DESCRIPTIONS,
    **topic_changes.DESCRIPTIONS,
}
