"""This module keeps the unpacked jars and the class-data archives of Java services in the user's cache.

Invariant: a folder is named after all that its content depends on, and appears only when it is complete.
"""

import os
import shutil
import tempfile
from collections.abc import Callable
from contextlib import suppress
from hashlib import blake2b
from pathlib import Path
from typing import Final

from odradek.sim.testing.traced.building import user_cache

FOLDERS_OF_A_KIND_MAX: Final = 16
"""Beyond this number, the folders that were not used for the longest time are removed."""


def folder_for(kind: str, key: object) -> Path:
    """Return the folder for one kind of content, whether it exists or not."""
    digest = blake2b(ascii(key).encode(), digest_size=10).hexdigest()
    return user_cache() / "java" / kind / digest


def cached(folder: Path, fill: Callable[[Path], object]) -> None:
    """Let `fill` make the content of a folder, unless it exists. Processes may do so at once. Raises OSError."""
    if folder.is_dir():
        os.utime(folder)
        return
    folder.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=folder.parent.parent) as work:
        draft = Path(work, "draft")
        draft.mkdir()
        fill(draft)
        try:
            draft.rename(folder)
        except OSError:
            if not folder.is_dir():
                raise
    with suppress(FileNotFoundError):  # Another process may be removing them too.
        for old in sorted(folder.parent.iterdir(), key=os.path.getmtime)[:-FOLDERS_OF_A_KIND_MAX]:
            shutil.rmtree(old, ignore_errors=True)
