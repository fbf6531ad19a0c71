"""This module defines the tokens of the trash's disk effects. `Trash.completed` gets each one back with its result."""

from typing import Final, NamedTuple

from odradek.core.log.files.trash_names import EntryOrigin
from odradek.core.log.partition.log import Probe, Slice
from odradek.core.log.segments.segment import log_file
from odradek.core.types import FileName, Offset


class EffectFailed(NamedTuple):
    """The result of a read or a link that failed, or of a write to a full disk."""

    why: str


class Copy(NamedTuple):
    """The progress of copying the records that a follower is about to truncate."""

    origin: EntryOrigin
    end: Offset
    """The offset after the last record that was copied."""
    size: int = 0

    @property
    def file(self) -> FileName:
        return log_file(self.origin.folder, self.origin.first)


class CopyProbed(NamedTuple):
    """Token of the `Read` that finds the position of the next batches to copy."""

    copy: Copy
    probe: Probe


class CopyRead(NamedTuple):
    """Token of the `Read` of the next batches to copy."""

    copy: Copy
    batches: Slice


class CopyAppended(NamedTuple):
    """Token of an `Append` to a copy. `copy` includes the appended batches."""

    copy: Copy


class CopySynced(NamedTuple):
    """Token of the `Sync` that completes a copy."""

    copy: Copy


class Linked(NamedTuple):
    """Token of the `HardLink` that gives the file `source` the second name `target` in an entry."""

    source: FileName
    target: FileName
    is_move: bool
    """Whether the trash removes `source` after the link. Otherwise the log to which it belongs does that."""


class EntryFileRemoved(NamedTuple):
    """Token of the `Remove` of a file that was erased from the trash."""

    file: FileName


class LossesStored(NamedTuple):
    """Token of the `Replace` of the list of losses."""


class TopicsStored(NamedTuple):
    """Token of the `Replace` or `Remove` of the table of absent topics."""


class OldJournalRead(NamedTuple):
    """Token of a `Read` of `size` bytes of a commit journal in the trash."""

    file: FileName
    size: int


class OldJournalReplaced(NamedTuple):
    """Token of the `Replace` that takes erased topics out of a commit journal in the trash, and leaves `size` bytes."""

    file: FileName
    size: int


MAY_FAIL: Final = frozenset({CopyProbed, CopyRead, Linked, OldJournalRead})
"""The tokens of the effects whose failure does no harm to the data directory."""

TRASH_TOKENS: Final = MAY_FAIL | {
    CopyAppended,
    CopySynced,
    EntryFileRemoved,
    LossesStored,
    TopicsStored,
    OldJournalReplaced,
}
