"""This module decides whether a file that the user has not named, and that a search has found, may be used.

Such a file may lie in a folder that all users share, such as /tmp. The test libraries have the same rule for their
`.odradek-command`.
"""

import os
from pathlib import Path

from odradek.io.base.paths import is_visible
from odradek.io.base.system_support import UNIX

ROOT_USER = 0


def is_foreign(path: str | Path) -> bool:
    """Whether a file exists, and belongs neither to the owner of the current directory, nor to this user, nor to root.
    No file below a `.git` of one of these is foreign, and neither is any file on Windows."""
    if not UNIX or not is_visible(path):
        return False
    repositories = (folder / ".git" for folder in Path(os.path.abspath(path)).parents)
    return not _has_trusted_owner(path) and not any(map(_has_trusted_owner, repositories))


def _has_trusted_owner(path: str | Path) -> bool:
    """For a symbolic link, both the link and its target must have one."""
    try:
        return {os.lstat(path).st_uid, os.stat(path).st_uid} <= {os.stat(os.curdir).st_uid, os.geteuid(), ROOT_USER}
    except OSError:
        return False
