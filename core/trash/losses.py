"""This module remembers each loss of records that may have been committed, until an operator dismisses it.

A loss is a range of records that a follower had to truncate, or that an uncleanly elected replica may lack.

Invariant: the report of a loss outlives the copy of its records in the trash.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import TYPE_CHECKING, Final, Protocol

from odradek.core.base.machine import Out
from odradek.core.effects import Replace
from odradek.core.log.files.losses import LOSSES_FILE, UNKNOWN_END, Loss, LossList, decode
from odradek.core.log.files.trash_names import Reason
from odradek.core.replica.leader import Leader
from odradek.core.trash.entries import Entry, entry_path
from odradek.core.trash.ports import TrashServices
from odradek.core.trash.tokens import EffectFailed, LossesStored
from odradek.core.types import MS, FileName, Now

if TYPE_CHECKING:
    from odradek.core.trash.trash import Trash

LOSSES_MAX: Final = 1000
"""The most losses in the list. Further ones are only logged and counted."""
RETRY_MS: Final = 5_000

ELECTED: Final = "this replica was elected although it may lack committed records"


class LossListWaiter(Protocol):
    """A follower's truncation or a request that waits until a change of the list of losses is written."""

    def losses_stored(self, is_durable: bool, now: Now, out: Out) -> None:
        """The write has ended. It is not durable if the disk is full."""


class LossReports:
    """This class keeps the list of losses of one node in `LOSSES_FILE`."""

    def __init__(self, broker: TrashServices, trash: Trash) -> None:
        self.stored = LossList()
        self.unlisted_entries: list[Entry] = []
        """The copies of lost records that the list did not name at the start. A crash may have interrupted them."""
        self._broker = broker
        self._trash = trash
        self._saving = False
        self._unsaved = False
        self._waiting_for_this_write: list[LossListWaiter] = []
        self._waiting_for_next_write: list[LossListWaiter] = []

    def load(self, data: bytes | None, now: Now, out: Out) -> None:
        """Take the content of `LOSSES_FILE`, which is empty if there is no such file, and None if it cannot be read."""
        losses = None if data is None else decode(data)
        if losses is None and data != b"":
            out.note("the list of lost records is damaged", level="warning", file=LOSSES_FILE)
            self.stored.unlisted = 1
            self.stored.last_number = now.wall  # Above every number that was used.
            self._save(out)
        else:
            self.stored = losses or self.stored
            self._match_with_trash(out)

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

    def _save(self, out: Out, waiter: LossListWaiter | None = None) -> None:
        """Write the list of losses to `LOSSES_FILE`, and then notify `waiter`. Only one write is in flight at a time;
        the next write includes all changes made meanwhile."""
        self._unsaved = True
        if waiter is not None:
            self._waiting_for_next_write.append(waiter)
        if self._saving or self._broker.store.committer.refusal:
            return
        self._saving = True
        self._unsaved = False
        self._waiting_for_this_write = self._waiting_for_next_write
        self._waiting_for_next_write = []
        out.do(Replace(LOSSES_FILE, self.stored.encode(), LossesStored()))

    def saved(self, result: object, now: Now, out: Out) -> None:
        """Handle the end of a write, which is repeated if the disk was full."""
        waiting = self._waiting_for_this_write
        self._waiting_for_this_write = []
        self._saving = False
        if self._unsaved:
            self._save(out)
        elif isinstance(result, EffectFailed):
            self._unsaved = True
            self._broker.timers.set(self, now.mono + RETRY_MS * MS)
        for waiter in waiting:
            waiter.losses_stored(not isinstance(result, EffectFailed), now, out)

    def add(self, loss: Loss, out: Out, waiter: LossListWaiter | None = None) -> None:
        """List a loss, and notify `waiter` when the list is written."""
        if len(self.stored.by_number) < LOSSES_MAX:
            self.stored.by_number[loss.number] = loss
        else:
            self.stored.unlisted += 1
        self._save(out, waiter)

    def next_number(self) -> int:
        """Return the number for a new loss."""
        self.stored.last_number += 1
        return self.stored.last_number

    def elected(self, leader: Leader, unclean_epoch: int, now: Now, out: Out) -> None:
        """Log and list a possible loss, because this node leads a partition after an unclean election. `unclean_epoch`
        is the leader epoch that began with that election. Each election is reported only once."""
        log, reported = leader.log, self.stored.reported_epochs
        if unclean_epoch > reported.get(log.name, -1):
            logs = self._broker.store.logs
            if len(reported) > 2 * len(logs):
                reported = self.stored.reported_epochs = {name: reported[name] for name in reported if name in logs}
            reported[log.name] = unclean_epoch
            first = next((start for epoch, start in log.epochs.entries if epoch >= unclean_epoch), log.end)
            number = leader.partition.partition
            out.note(ELECTED, level="warning", topic=leader.name, partition=number, first_offset=first)
            self.add(Loss(self.next_number(), leader.name, number, first, UNKNOWN_END, now.wall), out)

    def dismiss(self, numbers: Collection[int], unlisted: bool, waiter: LossListWaiter, out: Out) -> None:
        """Stop reporting the losses with these numbers; their files stay until they expire.

        With `unlisted`, also clear the count of the losses that did not fit into the list.  `waiter` is notified
        when the list is written.
        """
        for loss in self.stored.undismissed:
            if loss.number in numbers and loss.file:
                self.stored.by_number[loss.number] = loss._replace(dismissed=True)
            elif loss.number in numbers:
                del self.stored.by_number[loss.number]
        if unlisted:
            self.stored.unlisted = 0
        self._save(out, waiter)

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
