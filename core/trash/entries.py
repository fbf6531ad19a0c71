"""This module defines the entries of the trash, and finds them in the listing of a data directory."""

import re
from collections.abc import Mapping
from types import MappingProxyType
from typing import Final, NamedTuple

from odradek.core.log.files.inventory import Inventory
from odradek.core.log.files.trash_names import (
    DAMAGED_FOLDER,
    SET_ASIDE_FOLDER,
    TRASH_FOLDERS,
    EntryOrigin,
    Reason,
    origin_of,
)
from odradek.core.types import FileName, TopicId, WallMs

UNKNOWN_TIME: Final = -1

_OWN_NAME: Final = r"[\w-][\w.-]{0,249}(/[\w-][\w.-]{0,249})+"
"""The pattern of the paths that Odradek writes. Other files are left alone, because a driver may reject their names."""


class Entry(NamedTuple):
    """One thing in the trash of a node."""

    path: str
    """Where the entry is in the data directory. This also identifies it."""
    origin: EntryOrigin
    size: int
    files: Mapping[FileName, int] = MappingProxyType({})
    """The size of each file, in the order in which they can be removed. An open log has none."""

    def with_files(self, files: Mapping[FileName, int]) -> Entry:
        """Return the entry with other files."""
        return self._replace(size=sum(files.values()), files=files)

    @property
    def topic_ids(self) -> list[TopicId]:
        """The topics whose logs the entry came from. The topics inside a commit journal are not included."""
        names = (self.origin.log,) if self.origin.log else self.files
        return [topic_id for topic_id in dict.fromkeys(map(topic_of_file, names)) if topic_id is not None]

    @property
    def is_open_log(self) -> bool:
        """Whether the entry is a log that stays open in its own folder, so that it can be served again at once."""
        return self.path == self.origin.log


def entry_path(file: FileName) -> str:
    """Return the path of the entry to which a file of the trash belongs."""
    return "/".join(file.split("/")[:2])


def topic_of_file(path: str) -> TopicId | None:
    """Return the topic whose log is named in a path of the data directory, or None if it names no log."""
    match = re.search(r"([0-9a-f]{32})-\d", path)
    return None if match is None or path.startswith(SET_ASIDE_FOLDER) else bytes.fromhex(match[1])


def stored_entries(files: Inventory, now: WallMs) -> list[Entry]:
    """Return the entries that earlier runs have left, including those in the folders of earlier releases."""
    by_path: dict[str, list[FileName]] = {}
    for file in files.files:
        if file.startswith(TRASH_FOLDERS) and re.fullmatch(_OWN_NAME, file, re.ASCII):
            by_path.setdefault(entry_path(file), []).append(file)
    entries = []
    for path, own_files in by_path.items():
        origin = origin_of(path)
        if path.startswith(SET_ASIDE_FOLDER):
            origin = EntryOrigin(now, Reason.LOST)  # The list of losses has the real time.
        elif path.startswith(DAMAGED_FOLDER) and path not in files:
            origin = EntryOrigin(UNKNOWN_TIME, Reason.REPAIR)
        if origin is not None:
            # The removal of a folder's last file removes the folder, so the deepest files come first.
            own_files.sort(key=lambda file: -file.count("/"))
            entries.append(Entry(path, origin, 0).with_files({file: files[file] for file in own_files}))
    return entries
