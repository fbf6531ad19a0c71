"""Keeps the records that an unclean election gives up, and remembers each loss until an operator dismisses it.

A follower that must cut (truncate) records which may have been committed waits here first.  Its records are copied to a
segment file in `SET_ASIDE_FOLDER`, the file is synced, and the loss is written to `LOSSES_FILE`.  Only then the log is
cut.  A crash before that leaves the log whole, and a file that the next start removes.  The records of one follower are
copied at a time, in reads of at most `READ_BYTES`, or of one batch if that is larger.

A follower waits for its copy, but never for free space.  What exceeds `log.set.aside.bytes`, or cannot be read or
written, is cut without a copy.  Files are deleted after `log.set.aside.ms`, and at once when the disk is full.  The
loss is reported in any case.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Collection, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from odradek.core.base.machine import FileToken, Out
from odradek.core.effects import Append, Read, Remove, Replace, Sync
from odradek.core.errors import Refused
from odradek.core.limits import MIB
from odradek.core.log.log import Probe, Slice
from odradek.core.log.losses import LOSSES_FILE, SET_ASIDE_FOLDER, UNKNOWN_END, Loss, LossList, decode
from odradek.core.log.tokens import Dropped
from odradek.core.replica.ports import ReplicaServices
from odradek.core.types import MS, Now

if TYPE_CHECKING:
    from odradek.core.replica.follower import Follower
    from odradek.core.replica.leader import Leader

READ_BYTES: Final = MIB
LOSSES_MAX: Final = 1000
"""The most losses in the list. Further ones are only logged and counted, and their records are not saved."""
RETRY_MS: Final = 5_000
EXPIRY_CHECK_MS: Final = 60_000

CUT: Final = "records that may have been committed are cut, because the elected leader lacks them"
ELECTED: Final = "this replica was elected although it may lack committed records"
DELETED: Final = "records that were set aside are deleted"

Continuation = Callable[[Any, Now, Out], None]
"""The type of a callback that is run when a disk operation has ended. It gets the operation's result, or an
`EffectFailed`."""


class EffectFailed:
    """The result of a read that failed, or of a write to a full disk."""


class _Completion:
    """Passes the result of one read or write of the disk to its continuation. A write that fails for another reason
    than a full disk fails the whole data directory, as it does for a log. The continuation is not run if the directory
    has failed or the node is stopping (`committer.refusal`)."""

    def __init__(self, broker: ReplicaServices, then: Continuation) -> None:
        self._store = broker.store
        self._then = then

    def read_done(self, ticket: int, data: bytes, now: Now, out: Out) -> None:
        if not self._store.committer.refusal:
            self._then(data, now, out)

    def read_failed(self, ticket: int, why: str, now: Now, out: Out) -> None:
        if not self._store.committer.refusal:
            self._then(EffectFailed(), now, out)

    def write_done(self, ticket: int, now: Now, out: Out) -> None:
        if not self._store.committer.refusal:
            self._then(None, now, out)

    def write_failed(self, ticket: int, why: str, now: Now, out: Out) -> None:
        if why != "ENOSPC":
            self._store.failed(self, why, now, out)
        elif not self._store.committer.refusal:
            self._then(EffectFailed(), now, out)


class SetAside:
    """This class keeps the list of losses on one node, and the files with their records. A loss is a range of possibly
    committed records that a replica had to truncate after an unclean election, or that the elected replica may lack.
    The object is created at the first loss, or when the node starts and finds earlier ones."""

    def __init__(self, broker: ReplicaServices) -> None:
        self.losses = LossList()
        self._broker = broker
        self._loading = False
        self._after_load: list[Callable[[Now, Out], None]] = []
        self._followers: deque[Follower] = deque()
        """The followers that wait to truncate their logs until the records that they will lose are saved. The records
        of the follower at the front are being copied."""
        self._saving = False
        self._unsaved = False
        self._after_save: list[Continuation] = []
        """The continuations to run when the next write of `LOSSES_FILE` has ended."""

    def _read_token(self, then: Continuation) -> FileToken:
        return self._broker.expect_read(_Completion(self._broker, then))

    def _write_token(self, then: Continuation) -> FileToken:
        return self._broker.expect_write(_Completion(self._broker, then))

    # The file of losses ------------------------------------------------------------------------------------------

    def load(self, size: int, files: Mapping[str, int], out: Out) -> None:
        """Read `LOSSES_FILE`, which has `size` bytes.  `files` has the size of each file in `SET_ASIDE_FOLDER`."""
        self._loading = True
        out.do(Read(LOSSES_FILE, 0, max(size, 1), self._read_token(partial(self._loaded, size, files))))

    def _loaded(self, size: int, files: Mapping[str, int], data: Any, now: Now, out: Out) -> None:
        losses = None if isinstance(data, EffectFailed) else decode(data)
        if losses is None and size:
            out.note("the list of lost records is damaged", level="warning", file=LOSSES_FILE)
            self.losses.unlisted = 1
            self.losses.last_number = now.wall  # Above the numbers in the names of the files, which stay.
            self._adopt(files, now, out)
        else:
            self.losses = losses or self.losses
            listed = {loss.file for loss in self.losses.by_number.values()}
            for file in files:
                if file not in listed:
                    out.do(Remove(file, Dropped("", file)))
            for loss in list(self.losses.by_number.values()):
                if loss.file and loss.file not in files:
                    self._delete(loss, "the file is gone", out)
        self._loading = False
        waiting, self._after_load = self._after_load, []
        for action in waiting:
            action(now, out)
        self.expire(now, out)

    def _adopt(self, files: Mapping[str, int], now: Now, out: Out) -> None:
        """Enter the files of a damaged list into the new list, so that they are kept, counted and expired like others.

        Their offsets are not known, so the entries are not reported. The count of unlisted losses stands for them.
        """
        for file, size in files.items():
            self._add(Loss(self._next_number(), "", -1, 0, UNKNOWN_END, now.wall, file, size=size, dismissed=True))
        self._save(out)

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
        out.do(Replace(LOSSES_FILE, self.losses.encode(), self._write_token(partial(self._saved, waiting))))

    def _saved(self, waiting: list[Continuation], result: Any, now: Now, out: Out) -> None:
        self._saving = False
        if self._unsaved:
            self._save(out)
        elif isinstance(result, EffectFailed):
            self._unsaved = True
        for then in waiting:
            then(result, now, out)
        self._schedule(now)

    def _add(self, loss: Loss) -> None:
        if len(self.losses.by_number) < LOSSES_MAX:
            self.losses.by_number[loss.number] = loss
        else:
            self.losses.unlisted += 1

    def _next_number(self) -> int:
        self.losses.last_number += 1
        return self.losses.last_number

    def elected(self, leader: Leader, unclean_epoch: int, now: Now, out: Out) -> None:
        """Log and list a possible loss, because this node leads a partition after an unclean election. `unclean_epoch`
        is the leader epoch that began with that election. Each election is reported only once."""
        log, reported = leader.log, self.losses.reported_epochs
        if self._loading:
            self._after_load.append(partial(self.elected, leader, unclean_epoch))
        elif unclean_epoch > reported.get(log.name, -1):
            logs = self._broker.store.logs
            if len(reported) > 2 * len(logs):
                reported = self.losses.reported_epochs = {name: reported[name] for name in reported if name in logs}
            reported[log.name] = unclean_epoch
            first = next((start for epoch, start in log.epochs.entries if epoch >= unclean_epoch), log.end)
            number = leader.partition.partition
            out.note(ELECTED, level="warning", topic=leader.name, partition=number, first_offset=first)
            self._add(Loss(self._next_number(), leader.name, number, first, UNKNOWN_END, now.wall))
            self._save(out)

    def dismiss(self, numbers: Collection[int], unlisted: bool, then: Continuation, out: Out) -> None:
        """Stop reporting the losses with these numbers; their files stay until they expire.

        With `unlisted`, also clear the count of the losses that did not fit into the list.  `then` runs when the list
        is durable, or with an `EffectFailed` if the disk is full.
        """
        for loss in self.losses.undismissed:
            if loss.number in numbers and loss.file:
                self.losses.by_number[loss.number] = loss._replace(dismissed=True)
            elif loss.number in numbers:
                del self.losses.by_number[loss.number]
        if unlisted:
            self.losses.unlisted = 0
        self._save(out, then)

    # Copying -----------------------------------------------------------------------------------------------------

    def keep(self, follower: Follower, now: Now, out: Out) -> None:
        """Save to a file the records that the follower is about to truncate, from its offset `cut_to` on. Then call its
        `records_kept`, so that it truncates them."""
        if self._loading:
            self._after_load.append(partial(self.keep, follower))
            return
        self._followers.append(follower)
        if len(self._followers) == 1:
            self._begin(now, out)

    def _begin(self, now: Now, out: Out) -> None:
        while self._followers and not self._followers[0].is_truncating:
            self._followers.popleft()
        if not self._followers:
            return
        follower = self._followers[0]
        assert follower.cut_to is not None
        number, partition = self._next_number(), follower.partition.partition
        first = max(follower.cut_to, follower.log.start)
        file = f"{SET_ASIDE_FOLDER}{number}-{follower.name[:200]}-{partition}.log"
        self._copy(Loss(number, follower.name, partition, first, follower.log.end, now.wall, file, first), now, out)

    def _free_bytes(self, loss: Loss) -> int:
        """Return how many more bytes of truncated records may be saved in the file of `loss`. All such files together
        are limited by `log.set.aside.bytes`, and one file never takes more than half of the free disk space."""
        broker = self._broker
        if broker.store.committer.fullness.full or len(self.losses.by_number) >= LOSSES_MAX:
            return 0
        free = broker.config.log_set_aside_bytes - sum(other.size for other in self.losses.by_number.values())
        return (free if broker.space.usable < 0 else min(free, broker.space.usable // 2)) - loss.size

    def _copy(self, loss: Loss, now: Now, out: Out) -> None:
        """Start reading the next batches that are to be saved in the file of `loss`. If none is left, or no more can be
        read or stored, finish the file instead."""
        follower, free = self._followers[0], self._free_bytes(loss)
        found: Slice | Probe | None = None
        if follower.is_truncating and free > 0 and loss.kept_end < loss.end:
            try:
                found = follower.log.read(loss.kept_end, min(READ_BYTES, free), loss.end)
            except Refused:
                found = None
        if isinstance(found, Probe):
            out.do(Read(found.file, found.at, found.size, self._read_token(partial(self._probed, loss, found))))
        elif found is not None and 0 < found.size <= free:
            file, at, size = found.slices[0]
            out.do(Read(file, at, size, self._read_token(partial(self._read, loss, found))))
        else:
            self._finish(loss, out)

    def _probed(self, loss: Loss, probe: Probe, data: Any, now: Now, out: Out) -> None:
        follower = self._followers[0]
        if isinstance(data, EffectFailed) and probe.is_index:
            data = b""  # The log then treats the index as damaged, and finds the batches without it.
        if isinstance(data, EffectFailed) or not follower.is_truncating:
            self._finish(loss, out)
        else:
            follower.log.learn(probe, data, now, out)
            self._copy(loss, now, out)

    def _read(self, loss: Loss, batches: Slice, data: Any, now: Now, out: Out) -> None:
        if isinstance(data, EffectFailed) or len(data) != batches.size:
            self._finish(loss, out)
        else:
            longer = loss._replace(kept_end=batches.next, size=loss.size + batches.size)
            out.do(Append(loss.file, (data,), self._write_token(partial(self._appended, longer))))

    def _appended(self, loss: Loss, result: Any, now: Now, out: Out) -> None:
        if isinstance(result, EffectFailed):
            self.disk_full(out)
            self._finish(loss._replace(size=0), out)
        else:
            self._copy(loss, now, out)

    def _finish(self, loss: Loss, out: Out) -> None:
        out.do(Sync(loss.file, self._write_token(partial(self._synced, loss)), behind=True))

    def _synced(self, loss: Loss, result: Any, now: Now, out: Out) -> None:
        abandoned = not self._followers[0].is_truncating  # The follower of the next epoch begins again.
        if abandoned or not loss.size or self._free_bytes(loss._replace(size=0)) <= 0:
            out.do(Remove(loss.file, Dropped("", loss.file)))
            loss = loss._replace(file="", size=0, kept_end=loss.first)
        if abandoned:
            self._release(None, now, out)
            return
        offsets = {"first_offset": loss.first, "last_offset": loss.end - 1, "kept_offsets": loss.kept_end - loss.first}
        out.note(CUT, level="warning", topic=loss.topic, partition=loss.partition, **offsets, file=loss.file)
        self._add(loss)
        self._save(out, self._release)

    def _release(self, result: Any, now: Now, out: Out) -> None:
        follower = self._followers[0]
        if follower.is_truncating:
            follower.records_kept(now, out)
            self._broker.replicas.following.moved(follower, now, out)
        self._followers.popleft()
        self._begin(now, out)

    # Deleting ----------------------------------------------------------------------------------------------------

    def disk_full(self, out: Out) -> None:
        """Free disk space by deleting every file with records that were saved from a truncation after an unclean
        election. The losses themselves are still reported."""
        for loss in list(self.losses.by_number.values()):
            if loss.file:
                self._delete(loss, "the disk is full", out)

    def expire(self, now: Now, out: Out) -> None:
        """Delete the files of saved records that are older than `log.set.aside.ms`, and retry a write that failed
        because the disk was full."""
        if self._broker.store.committer.refusal:
            return
        if self._broker.store.committer.fullness.full:
            self.disk_full(out)
        for loss in list(self.losses.by_number.values()):
            if loss.file and now.wall - loss.at >= self._broker.config.log_set_aside_ms:
                self._delete(loss, "log.set.aside.ms has passed", out)
        if self._unsaved:
            self._save(out)
        self._schedule(now)

    def _schedule(self, now: Now) -> None:
        if self._unsaved:
            self._broker.timers.set(self, now.mono + RETRY_MS * MS)
        elif any(loss.file for loss in self.losses.by_number.values()):
            self._broker.timers.set(self, now.mono + EXPIRY_CHECK_MS * MS)

    def _delete(self, loss: Loss, why: str, out: Out) -> None:
        out.note(DELETED, level="warning", topic=loss.topic, partition=loss.partition, file=loss.file, why=why)
        out.do(Remove(loss.file, Dropped("", loss.file)))
        if loss.dismissed:
            del self.losses.by_number[loss.number]
        else:
            self.losses.by_number[loss.number] = loss._replace(file="", size=0, kept_end=loss.first)
        self._save(out)
