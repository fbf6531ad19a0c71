"""This module defines the names in the trash folder of a data directory.

Each entry of the trash is one folder, whose name describes it:

    trash/TIME-REASON-LOG-FIRST-END/

TIME is in milliseconds since 1970. LOG is the name of the log from which the records came, and FIRST and END are the
offsets that were discarded. An entry that belongs to no single log ends after REASON. So the trash has no index that a
crash or a full disk could leave outdated. Earlier releases leave the folder alone, like every file that they do not
know.
"""

import re
from enum import Enum
from typing import Final, NamedTuple

from odradek.core.types import NO_OFFSET, Offset, WallMs

TRASH_FOLDER: Final = "trash/"

TOPICS_FILE: Final = f"{TRASH_FOLDER}topics"
"""The file with the names of the deleted and forgotten topics that have entries (see `trash.absent_topics`)."""

SET_ASIDE_FOLDER: Final = "set-aside/"
"""The folder in which releases up to 0.4.0 kept the records that a follower lost in an unclean election."""

DAMAGED_FOLDER: Final = "damaged/"
"""The folder in which releases up to 0.4.0 kept the files that a repair replaced."""

TRASH_FOLDERS: Final = (TRASH_FOLDER, SET_ASIDE_FOLDER, DAMAGED_FOLDER)


class Reason(Enum):
    """Why something is in the trash. When space is needed, entries are erased in the order of these members."""

    MOVED = "moved"
    """The partition was assigned to other brokers, which have copied it."""
    CUT = "cut"
    """A follower truncated records that its leader lacks, and that it does not know as committed."""
    TAIL = "tail"
    """The recovery after a crash removed these bytes from the end of a log."""
    RESET = "reset"
    """A replica emptied its log, to copy it again or to continue at a later offset."""
    DAMAGED = "damaged"
    """A replica emptied a damaged log. An entry without a log has commit journals that recovery could not
    use in full."""
    RETENTION = "retention"
    """Retention or compaction removed these records because a setting had just changed, or they arrived expired."""
    DELETED = "deleted"
    """The topic was deleted."""
    LOST = "lost"
    """These records may have been committed. A follower truncated them, or a recovery could not write them back."""
    HELD = "held"
    """The partition was assigned to other brokers, and no other copy of some records is known (see `gate.py`)."""
    FORGOTTEN = "forgotten"
    """The metadata lacks the partition, and nothing shows that it was deleted. Only an operator erases it."""
    REPAIR = "repair"
    """An offline command replaced these files. Only an operator erases them."""


class EntryOrigin(NamedTuple):
    """When and why records were discarded, and which."""

    at: WallMs
    reason: Reason
    log: str = ""
    first: Offset = NO_OFFSET
    end: Offset = NO_OFFSET
    """The offset after the last discarded record. Either offset is -1 if it is not known."""

    @property
    def folder(self) -> str:
        """The path of the entry in the data directory, without a slash at its end."""
        folder = f"{TRASH_FOLDER}{max(self.at, 0)}-{self.reason.value}"
        offsets = "".join(f"-{offset}" for offset in (self.first, self.end) if offset >= 0)
        return f"{folder}-{self.log}{offsets}" if self.log else folder


def origin_of(folder: str) -> EntryOrigin | None:
    """Return the origin that `EntryOrigin.folder` has put into this path, or None if the path has another form."""
    reasons = "|".join(reason.value for reason in Reason)
    log_and_offsets = r"(?:-([0-9a-f]{32}-\d{1,9})(?:-(\d{1,19}))?(?:-(\d{1,19}))?)?"
    match = re.fullmatch(rf"{TRASH_FOLDER}(\d{{1,18}})-({reasons}){log_and_offsets}", folder, re.ASCII)
    if match is None:
        return None
    first, end = int(match[4] or NO_OFFSET), int(match[5] or NO_OFFSET)
    return EntryOrigin(int(match[1]), Reason(match[2]), match[3] or "", first, end) if max(first, end) < 2**63 else None
