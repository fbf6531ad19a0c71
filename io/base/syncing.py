"""This module lets the files and folders that a command writes survive a power cut.

A new or renamed file is durable only when the folder that contains it is synced too.
"""

import os
from itertools import takewhile
from pathlib import Path

from odradek.io.base.file_calls import file_calls
from odradek.io.base.paths import exists
from odradek.io.base.system import system


def sync_file(path: Path) -> None:
    with path.open("rb+") as file:
        system.sync_file(file.fileno())


def sync_folders(*folders: Path) -> None:
    for folder in folders:
        descriptor = file_calls.open(str(folder), os.O_RDONLY | file_calls.O_DIRECTORY)
        try:
            system.sync_directory(descriptor)
        finally:
            os.close(descriptor)


def create_folder(folder: Path, mode: int = 0o777) -> None:
    """Create a folder and its parents durably, unless they exist."""
    absent = list(takewhile(lambda path: not exists(path), (folder, *folder.parents)))
    folder.mkdir(mode, parents=True, exist_ok=True)
    sync_folders(*(path.parent for path in absent))


def publish(draft: Path, path: Path) -> None:
    """Rename a file, so that after a power cut `path` is either as it was, or has the whole draft."""
    sync_file(draft)
    draft.replace(path)
    sync_folders(path.parent)
