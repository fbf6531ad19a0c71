"""This module takes erased topics out of the commit journals that are in the trash.

A journal comes to the trash when it is damaged, or when a repair replaces it. It holds records of many topics, so it is
rewritten instead of removed. Its topics are not known until it has been read, which waits until a topic is absent.

Invariant: one journal is in memory at a time, and its file is replaced atomically.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from odradek.core.base.machine import Out
from odradek.core.base.work import Computation, Sliced
from odradek.core.effects import Read, Replace
from odradek.core.limits import KIB, MIB
from odradek.core.log.journal.journal_filter import FilteredJournal, salt_of, without_topics
from odradek.core.trash.entries import Entry, entry_path
from odradek.core.trash.ports import TrashServices
from odradek.core.trash.tokens import EffectFailed, OldJournalRead, OldJournalReplaced
from odradek.core.types import MS, FileName, Instant, Now, TopicId

if TYPE_CHECKING:
    from odradek.core.trash.trash import Trash

READ_BYTES: Final = MIB
BLOCK_BYTES: Final = 4 * KIB
"""After a read has failed, its range is read in blocks of this size. A block that fails again counts as zeros."""
RETRY_MS: Final = 30_000

REWRITTEN: Final = "erased topics removed from a commit journal in the trash"
NO_SPACE: Final = "the disk has no space to rewrite a commit journal in the trash, which still has erased records"


class Rewrite:
    """The reading, filtering and replacing of one journal."""

    def __init__(self, file: FileName, size: int, erased: frozenset[TopicId]) -> None:
        self.file = file
        self.size = size
        self.erased = erased
        self.data = bytearray()
        """The bytes that were read so far."""
        self.blocks_until = 0
        """The position up to which the file is read in single blocks."""
        self.topics_left: frozenset[TopicId] = frozenset()
        """The topics that the journal has once it is replaced."""

    def filter(self) -> Sliced[FilteredJournal]:
        """Compute the content of the journal without the erased topics."""
        salt = salt_of(self.file)
        assert salt is not None
        return without_topics(self.data, salt, self.erased)


class OldJournals:
    """The commit journals in the trash of one node."""

    def __init__(self, broker: TrashServices, trash: Trash) -> None:
        self._broker = broker
        self._trash = trash
        self._topics: dict[FileName, frozenset[TopicId] | None] = {}
        """The topics that each journal names; None until it has been read."""
        self._rewrite: Rewrite | None = None
        self._retry_at: Instant = 0

    def add(self, entry: Entry) -> None:
        """Note the journals among the files of an entry."""
        self._topics |= {file: None for file in entry.files if salt_of(file) is not None}

    def forget(self, file: FileName) -> None:
        """Note that a file, which may be a journal, has left the trash."""
        self._topics.pop(file, None)

    def may_hold(self, topic_id: TopicId) -> bool:
        """Return whether a journal has, or may have, records of this topic."""
        return bool(self.entries_that_may_hold(topic_id))

    def entries_that_may_hold(self, topic_id: TopicId) -> list[str]:
        """Return the paths of the entries with a journal that has, or may have, records of this topic."""
        files = [file for file, topics in self._topics.items() if topics is None or topic_id in topics]
        return list(dict.fromkeys(map(entry_path, files)))

    def erase(self, erased: frozenset[TopicId], now: Now, out: Out) -> None:
        """Begin with the next journal that may have one of these topics, unless another is being rewritten."""
        if self._rewrite is not None or now.mono < self._retry_at:
            return
        for file, topics in self._topics.items():
            if topics is None or not topics.isdisjoint(erased):
                self._rewrite = Rewrite(file, self._trash.entries[entry_path(file)].files[file], erased)
                self._read_further(self._rewrite, now, out)
                return

    def _read_further(self, rewrite: Rewrite, now: Now, out: Out) -> None:
        position, scheduler = len(rewrite.data), self._broker.scheduler
        if position < rewrite.size:
            size = min(BLOCK_BYTES if position < rewrite.blocks_until else READ_BYTES, rewrite.size - position)
            out.do(Read(rewrite.file, position, size, OldJournalRead(rewrite.file, size)))
        else:
            scheduler.add(self, Computation(scheduler, rewrite.filter, self._filtered))

    def read(self, token: OldJournalRead, data: bytes | EffectFailed, now: Now, out: Out) -> None:
        """Take the result of a read."""
        rewrite = self._rewrite
        assert rewrite is not None
        if not isinstance(data, EffectFailed):
            rewrite.data += bytes(data).ljust(token.size, b"\0")
        elif len(rewrite.data) < rewrite.blocks_until:
            rewrite.data += bytes(token.size)
        else:
            rewrite.blocks_until = len(rewrite.data) + token.size
        self._read_further(rewrite, now, out)

    def _filtered(self, filtered: FilteredJournal, now: Now, out: Out) -> None:
        rewrite = self._rewrite
        assert rewrite is not None
        rewrite.data = bytearray()
        rewrite.topics_left = filtered.topics
        if filtered.data is None:
            self._finish(rewrite, now)
        elif rewrite.file in self._topics and not self._broker.store.committer.refusal:
            out.do(Replace(rewrite.file, filtered.data, OldJournalReplaced(rewrite.file, len(filtered.data))))
        else:
            self._finish(rewrite, now)  # The journal has left the trash meanwhile, or the node is stopping.

    def replaced(self, token: OldJournalReplaced, result: object, now: Now, out: Out) -> None:
        """Handle the end of the replacement of a journal, which is repeated later if the disk was full."""
        assert self._rewrite is not None
        if isinstance(result, EffectFailed):
            out.note(NO_SPACE, level="warning", file=token.file)
            self._retry_at = now.mono + RETRY_MS * MS
            self._rewrite = None
            return
        if token.file in self._topics:
            out.note(REWRITTEN, file=token.file)
            entry = self._trash.entries[entry_path(token.file)]
            self._trash.enter(entry.with_files({**entry.files, token.file: token.size}))
        self._finish(self._rewrite, now)

    def _finish(self, rewrite: Rewrite, now: Now) -> None:
        if rewrite.file in self._topics:
            self._topics[rewrite.file] = rewrite.topics_left
        self._rewrite = None
        self._trash.check_within(0, now)
