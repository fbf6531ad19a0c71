"""This module holds what recovery knows about a data directory: its files, and what the last run recorded about them.

`recovery.open_directory` fills it in. The recovery of each log reads it, and keeps its list of files up to date.
"""

from __future__ import annotations

from collections.abc import Generator
from typing import Final, NamedTuple

from odradek.core.effects import Effect, Sync, Truncate
from odradek.core.log.commit.fullness import RESERVE
from odradek.core.log.commit.watermarks import WATERMARKS_FILE, Watermark
from odradek.core.log.files.boot import Values, perform_or_fail
from odradek.core.log.files.gap_files import announced_gap
from odradek.core.log.files.inventory import FILE_NAME, Inventory
from odradek.core.log.files.losses import LOSSES_FILE
from odradek.core.log.files.marker import MARKER, OPEN
from odradek.core.log.files.trash_names import TRASH_FOLDERS
from odradek.core.log.journal import journal
from odradek.core.log.partition.state import LogState
from odradek.core.log.recovery.replay import ReplayedJournals
from odradek.core.types import FileName, Offset

SINGLE_FILES: Final = (MARKER, RESERVE, LOSSES_FILE, WATERMARKS_FILE)
"""The files of which a data directory has one for all its logs."""


class DroppedTail(NamedTuple):
    """The end of a log that recovery has removed, because it is broken and the journal does not prove it durable."""

    first_offset: Offset
    size: int
    """The number of bytes removed, in all files."""
    file: FileName
    position: int
    """The first removed byte of `file`."""
    removed_files: tuple[FileName, ...]
    why: str


class Directory:
    """This class holds the files that recovery found on the disk, and what the last run recorded about them."""

    __slots__ = (
        "contents",
        "damaged_journal",
        "dropped_tails",
        "files",
        "had_failed",
        "has_all_acknowledged",
        "has_missing_frames",
        "journal_id",
        "journals",
        "keeps_journals",
        "quarantine_reasons",
        "replayed",
        "shutdown_states",
        "suspect_journal",
        "tail_bytes_left",
        "watermarks",
    )

    def __init__(self, files: Inventory) -> None:
        self.files = files
        self.shutdown_states: dict[str, LogState] | None = None
        """The state of every log at the clean shutdown; None if there was none."""
        self.has_all_acknowledged = True
        """Whether, as far as the directory shows, the logs hold every record that they acknowledged, under any
        durability. An unchanged boot id only suggests that, so any sign of a lost write ends it (`record_loss`)."""
        self.watermarks: dict[str, Watermark] = {}
        """The stored high watermarks of the logs that are not open yet."""
        self.contents: dict[FileName, bytes | None] = {}
        """The small files that `Store.read_files` has read; None for a file that cannot be read."""
        self.had_failed = False
        """Whether the last run ended because a write or a sync failed."""
        self.replayed = ReplayedJournals()
        self.journals: list[FileName] = []
        self.journal_id = 0
        self.has_missing_frames = False
        """Whether frames of a journal are missing."""
        self.damaged_journal: FileName = ""
        """The name of a journal in which a durable frame is missing or broken, or "" if there is none."""
        self.suspect_journal: FileName = ""
        """The name of a journal that has wrong bytes although the boot id is unchanged, or "". Either it is damaged, or
        its volume was mounted again and has lost the writes that were not synced. Recovery allows for both."""
        self.keeps_journals = False
        """Whether the journals go to the trash, because they may have records that recovery has not written back."""
        self.quarantine_reasons: dict[str, str] = {}
        """By log, why it must be quarantined after the attempt to write its journaled bytes back."""
        self.dropped_tails: dict[str, DroppedTail] = {}
        """By log, what this recovery has removed from its end."""
        self.tail_bytes_left = 0
        """How many more bytes of dropped tails this recovery may copy to the trash."""

    def record_loss(self) -> Generator[list[Effect], Values]:
        """Record that the logs may lack acknowledged records, as after a power cut, so that the broker is not elected
        in place of a replica that has them. Call this before a sign of the loss is removed from the disk. This is a
        boot script (see `boot`)."""
        if self.has_all_acknowledged:
            self.has_all_acknowledged = False
            # This removes the boot id from the marker. Unlike a replacement of the file, it needs no free space.
            effects: list[Effect] = [Truncate(MARKER, len(OPEN), None), Sync(MARKER, None)]
            yield from perform_or_fail(effects, "the clean-shutdown marker cannot be changed")

    @property
    def may_lack_records(self) -> bool:
        """Whether a damaged journal may have had the only copy of acknowledged records, as after a power cut."""
        return bool(self.damaged_journal) and not self.has_all_acknowledged

    @property
    def knows_log_starts(self) -> bool:
        """Whether the commit journals or the clean-shutdown marker record where each log starts."""
        return self.shutdown_states is not None or (bool(self.journals) and not self.has_missing_frames)

    @property
    def names(self) -> tuple[str, ...]:
        """The names of all logs that have files here, or that the journal or the marker names, sorted."""
        names = dict.fromkeys(self.files.logs)
        names.update(dict.fromkeys(self.replayed.logs))
        if self.shutdown_states is not None:
            names.update(dict.fromkeys(self.shutdown_states))
        return tuple(sorted(names))

    def foreign(self) -> tuple[FileName, ...]:
        """Files that belong to no log, journal or marker.  They are left unchanged."""
        return tuple(
            file
            for file in self.files.files
            if file not in SINGLE_FILES
            and not file.startswith(TRASH_FOLDERS)
            and not FILE_NAME.fullmatch(file)
            and announced_gap(file) is None
            and not journal.JOURNAL_NAME.fullmatch(file)
        )
