"""The names that a node uses in its data directory, and the search for a symbolic link with such a name.

A node follows no link inside its data directory. So a partition that was moved to another disk and linked back would
look lost, and would be put into quarantine. The node and the repair tools refuse such a directory instead. The data
directory itself may be a link, and links with other names are left alone.
"""

import os
import re

NODE_FILE_NAME = (
    r"clean|disk-failed|high-watermarks|losses\.json|quorum\.state|reserve|retention\.json|scrub\.state"
    r"|second-cluster|[0-9]{20}-[0-9]{10}\.checkpoint"
)
"""The names of the files that a running node replaces or removes in the root of its directory."""
NODE_FOLDER_NAME = r"damaged|journal|set-aside|tier-cache|trash|[0-9a-f]{32}-[0-9]+"
"""The names of its folders. They are not imported from the core, because a node listens before it loads that."""


def link_in_place_of_data(root: str) -> str | None:
    """Return the path of one such link below the data directory `root`, or None. Raises OSError."""
    entries = [entry for entry in os.scandir(root) if re.fullmatch(f"{NODE_FILE_NAME}|{NODE_FOLDER_NAME}", entry.name)]
    while entries:
        entry = entries.pop()
        if entry.is_symlink():
            return entry.path
        if entry.is_dir():
            entries += [inner for inner in os.scandir(entry.path) if not inner.name.startswith(".")]
    return None
