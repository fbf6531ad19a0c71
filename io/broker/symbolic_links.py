"""This module finds a symbolic link that stands in the place of a node's own file or folder.

A node follows no link inside its data directory. So a partition that was moved to another disk and linked back would
look lost, and would be put into quarantine. The node and the repair tools refuse such a directory instead. The data
directory itself may be a link, and links with other names are left alone.
"""

import os

from odradek.core.log.directory import SINGLE_FILES
from odradek.core.log.store import partition_of
from odradek.core.log.tier import CACHE
from odradek.core.log.trash_names import TRASH_FOLDERS
from odradek.core.maintenance.scrub import SCRUB_FILE
from odradek.core.metadata.metadata_log import is_metadata

FOLDERS = ("journal/", CACHE, *TRASH_FOLDERS)


def link_in_place_of_data(root: str) -> str | None:
    """Return the path of one such link below the data directory `root`, or None. Raises OSError."""
    entries = [entry for entry in os.scandir(root) if _belongs_to_node(entry.name)]
    while entries:
        entry = entries.pop()
        if entry.is_symlink():
            return entry.path
        if entry.is_dir():
            entries += [inner for inner in os.scandir(entry.path) if not inner.name.startswith(".")]
    return None


def _belongs_to_node(name: str) -> bool:
    is_folder = f"{name}/" in FOLDERS or partition_of(name) is not None
    return is_folder or name in (*SINGLE_FILES, SCRUB_FILE) or is_metadata(name)
