"""This module defines the list that a node keeps of the records that were lost in leader elections, and its file
format.

Release 0.4.0 removes a listed file that is outside its own folder. So a file in the trash is stored under the key
`trash_file`, which that release ignores after a downgrade.
"""

import json
from typing import Final, NamedTuple

from odradek.core.log.files.trash_names import TRASH_FOLDER
from odradek.core.types import FileName, Offset, WallMs

LOSSES_FILE: Final[FileName] = "losses.json"

UNKNOWN_END: Final = -1


class Loss(NamedTuple):
    """Records of one partition that were, or may have been, committed, and that its leader does not have."""

    number: int
    """Identifies the loss on its node, and is never used again."""
    topic: str
    partition: int
    first: Offset
    end: Offset
    """The offset after the last lost record.  `UNKNOWN_END` if this node was elected: it cannot know whether other
    replicas had records from `first` on, or how many."""
    at: WallMs
    """When this node noticed the loss. The age of `file` counts from this time."""
    file: FileName = ""
    """The segment file that has the records from `first` to before `kept_end`; empty if there is none, or no longer."""
    kept_end: Offset = 0
    size: int = 0
    """Bytes of `file`."""
    dismissed: bool = False
    """An operator has seen the loss.  It is remembered until its file is deleted."""


class LossList:
    """The content of `LOSSES_FILE`."""

    def __init__(self) -> None:
        self.by_number: dict[int, Loss] = {}
        self.last_number = 0
        self.unlisted = 0
        """The number of losses of records that are missing from this list, because it was full or its file was damaged.
        Only the node's log lines name them."""
        self.reported_epochs: dict[str, int] = {}
        """For the name of each log, the leader epoch of the newest unclean election that was reported, so that a
        restart does not report it again."""

    @property
    def undismissed(self) -> list[Loss]:
        """The losses of records that no operator has dismissed yet, the oldest first. The node's health report shows
        them."""
        return [loss for loss in self.by_number.values() if not loss.dismissed]

    def encode(self) -> bytes:
        """The content of the file."""
        entries = [loss._asdict() for loss in self.by_number.values()]
        for entry in entries:
            if entry["file"].startswith(TRASH_FOLDER):
                entry.update(trash_file=entry["file"], file="")
        counts = {"last_number": self.last_number, "unlisted": self.unlisted}
        return json.dumps({"losses": entries, "reported_epochs": self.reported_epochs, **counts}).encode()


def decode(data: bytes) -> LossList | None:
    """Decode the content of `LOSSES_FILE`; None if it is damaged."""
    losses = LossList()
    try:
        found = json.loads(bytes(data))
        for entry in found["losses"]:
            entry["file"] = str(entry.get("trash_file", entry["file"]))
            losses.by_number[int(entry["number"])] = Loss._make(entry[field] for field in Loss._fields)
        losses.last_number = int(found["last_number"])
        losses.unlisted = int(found["unlisted"])
        losses.reported_epochs = {name: int(epoch) for name, epoch in found["reported_epochs"].items()}
    except ValueError, TypeError, LookupError, AttributeError:
        return None
    return losses
