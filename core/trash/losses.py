"""This module remembers each loss of records that may have been committed, until an operator dismisses it.

A loss is a range of records that a follower had to truncate, or that an uncleanly elected replica may lack.

Invariant: the report of a loss outlives the copy of its records in the trash.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from odradek.core.base.machine import Out
from odradek.core.effects import Read, Replace
from odradek.core.log.losses import LOSSES_FILE, UNKNOWN_END, Loss, LossList, decode
from odradek.core.log.trash_names import Reason
from odradek.core.replica.leader import Leader
from odradek.core.trash.completions import Continuation, EffectFailed, read_token, write_token
from odradek.core.trash.entries import Entry, entry_path
from odradek.core.trash.ports import TrashServices
from odradek.core.types import MS, FileName, Now

if TYPE_CHECKING:
    from odradek.core.trash.trash import Trash

LOSSES_MAX: Final = 1000
"""The most losses in the list. Further ones are only logged and counted."""
RETRY_MS: Final = 5_000

ELECTED: Final = "this replica was elected although it may lack committed records"


class LossReports:
    """This class keeps the list of losses of one node in `LOSSES_FILE`."""

    def __init__(self, broker: TrashServices, trash: Trash) -> None:
        self.stored = LossList()
        self.unlisted_entries: list[Entry] = []
        """The copies of lost records that the list did not name at the start. A crash may have interrupted them."""
        self._broker = broker
        self._trash = trash
        self._loading = False
        self._after_load: list[Callable[[Now, Out], None]] = []
        self._saving = False
        self._unsaved = False
        self._after_save: list[Continuation] = []
        """The continuations to run when the next write of `LOSSES_FILE` has ended."""

    def load(self, size: int, out: Out) -> None:
        """Read `LOSSES_FILE`, which has `size` bytes."""
        self._loading = True
        out.do(Read(LOSSES_FILE, 0, max(size, 1), read_token(self._broker, partial(self._loaded, size))))

    def when_loaded(self, action: Callable[[Now, Out], None], now: Now, out: Out) -> None:
        """Call `action` as soon as the list has been read."""
        if self._loading:
            self._after_load.append(action)
        else:
            action(now, out)

    def _loaded(self, size: int, data: Any, now: Now, out: Out) -> None:
        losses = None if isinstance(data, EffectFailed) else decode(data)
        if losses is None and size:
            out.note("the list of lost records is damaged", level="warning", file=LOSSES_FILE)
            self.stored.unlisted = 1
            self.stored.last_number = now.wall  # Above every number that was used.
            self._save(out)
        else:
            self.stored = losses or self.stored
            self._match_with_trash(out)
        self._loading = False
        waiting, self._after_load = self._after_load, []
        for action in waiting:
            action(now, out)

    def _match_with_trash(self, out: Out) -> None:
        """Forget the files that are gone, and give their time to those of earlier releases, whose names lack it."""
        entries = {path: entry for path, entry in self._trash.entries.items() if entry.origin.reason is Reason.LOST}
        gone: dict[FileName, None] = {}
        for loss in self.stored.by_number.values():
            entry = entries.pop(entry_path(loss.file), None)
            if entry is not None:
                origin = entry.origin._replace(at=loss.at, first=loss.first, end=loss.end)
                self._trash.enter(entry._replace(origin=origin))
            elif loss.file:
                gone[loss.file] = None
        self.unlisted_entries = list(entries.values())
        self.files_erased(gone, out)

    def _save(self, out: Out, then: Continuation | None = None) -> None:
        """Write the list of losses to `LOSSES_FILE`, and then call `then`. Only one write is in flight at a time; the
        next write includes all changes made meanwhile."""
        self._unsaved = True
        if then is not None:
            self._after_save.append(then)
        if self._saving or self._broker.store.committer.refusal:
            return
        self._saving = True
        self._unsaved = False
        waiting, self._after_save = self._after_save, []
        out.do(Replace(LOSSES_FILE, self.stored.encode(), write_token(self._broker, partial(self._saved, waiting))))

    def _saved(self, waiting: list[Continuation], result: Any, now: Now, out: Out) -> None:
        self._saving = False
        if self._unsaved:
            self._save(out)
        elif isinstance(result, EffectFailed):
            self._unsaved = True
            self._broker.timers.set(self, now.mono + RETRY_MS * MS)
        for then in waiting:
            then(result, now, out)

    def add(self, loss: Loss, out: Out, then: Continuation | None = None) -> None:
        """List a loss, and call `then` when the list is written."""
        if len(self.stored.by_number) < LOSSES_MAX:
            self.stored.by_number[loss.number] = loss
        else:
            self.stored.unlisted += 1
        self._save(out, then)

    def next_number(self) -> int:
        """Return the number for a new loss."""
        self.stored.last_number += 1
        return self.stored.last_number

    def elected(self, leader: Leader, unclean_epoch: int, now: Now, out: Out) -> None:
        """Log and list a possible loss, because this node leads a partition after an unclean election. `unclean_epoch`
        is the leader epoch that began with that election. Each election is reported only once."""
        log, reported = leader.log, self.stored.reported_epochs
        if self._loading:
            self._after_load.append(partial(self.elected, leader, unclean_epoch))
        elif unclean_epoch > reported.get(log.name, -1):
            logs = self._broker.store.logs
            if len(reported) > 2 * len(logs):
                reported = self.stored.reported_epochs = {name: reported[name] for name in reported if name in logs}
            reported[log.name] = unclean_epoch
            first = next((start for epoch, start in log.epochs.entries if epoch >= unclean_epoch), log.end)
            number = leader.partition.partition
            out.note(ELECTED, level="warning", topic=leader.name, partition=number, first_offset=first)
            self.add(Loss(self.next_number(), leader.name, number, first, UNKNOWN_END, now.wall), out)

    def dismiss(self, numbers: Collection[int], unlisted: bool, then: Continuation, out: Out) -> None:
        """Stop reporting the losses with these numbers; their files stay until they expire.

        With `unlisted`, also clear the count of the losses that did not fit into the list.  `then` runs when the list
        is durable, or with an `EffectFailed` if the disk is full.
        """
        for loss in self.stored.undismissed:
            if loss.number in numbers and loss.file:
                self.stored.by_number[loss.number] = loss._replace(dismissed=True)
            elif loss.number in numbers:
                del self.stored.by_number[loss.number]
        if unlisted:
            self.stored.unlisted = 0
        self._save(out, then)

    def files_erased(self, files: Collection[FileName], out: Out) -> None:
        """Record that these files have left the trash. Their losses are still reported."""
        for loss in [loss for loss in self.stored.by_number.values() if loss.file in files]:
            if loss.dismissed:
                del self.stored.by_number[loss.number]
            else:
                self.stored.by_number[loss.number] = loss._replace(file="", size=0, kept_end=loss.first)
            self._save(out)

    def expire(self, now: Now, out: Out) -> None:
        """Retry a write that failed because the disk was full."""
        if self._unsaved:
            self._save(out)
