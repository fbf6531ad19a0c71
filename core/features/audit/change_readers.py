"""This module is the table of the `ChangeReader`s of all APIs that are declared as `Audited`, by API key."""

from typing import Final

from odradek.core.features.audit import access_changes, cluster_changes, group_changes, setting_changes, topic_changes
from odradek.core.features.audit.changes import ChangeReader

CHANGE_READERS: Final[dict[int, ChangeReader]] = {
    **access_changes.CHANGE_READERS,
    **cluster_changes.CHANGE_READERS,
    **group_changes.CHANGE_READERS,
    **setting_changes.CHANGE_READERS,
    **topic_changes.CHANGE_READERS,
}
