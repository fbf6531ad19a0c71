"""This module copies to the trash the records that a follower is about to truncate.

The follower waits here. Its records are copied to a segment file, and the file is synced. If they may have been
committed, the loss is also written to the list of losses. Only then the log is cut. The records of one follower are
copied at a time, in reads of at most `READ_BYTES`, or of one batch if that is larger.

Invariant: a follower waits for its copy, but never for free space. What exceeds `log.set.aside.bytes`, or cannot be
read or written, is cut without a copy. A loss is reported in any case.
"""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Final

from odradek.core.base.machine import Out
from odradek.core.effects import Append, Read, Sync
from odradek.core.errors import Refused
from odradek.core.limits import MIB
from odradek.core.log.files.losses import Loss
from odradek.core.log.files.trash_names import EntryOrigin, Reason
from odradek.core.log.partition.log import Probe, Slice
from odradek.core.replica.follower import Follower
from odradek.core.trash.entries import Entry
from odradek.core.trash.ports import TrashServices
from odradek.core.trash.tokens import Copy, CopyAppended, CopyProbed, CopyRead, CopySynced, EffectFailed
from odradek.core.types import Now

if TYPE_CHECKING:
    from odradek.core.trash.trash import Trash

READ_BYTES: Final = MIB

CUT: Final = "records that may have been committed are cut, because the elected leader lacks them"


class Cuts:
    """The queue of the followers that wait to truncate their logs."""

    def __init__(self, broker: TrashServices, trash: Trash) -> None:
        self._broker = broker
        self._trash = trash
        self._followers: deque[Follower] = deque()
        """The records of the follower at the front are being copied."""

    @property
    def is_copying(self) -> bool:
        """Whether a file is being written that is no entry of the trash yet."""
        return bool(self._followers)

    def keep(self, follower: Follower, now: Now, out: Out) -> None:
        """Save the records of a follower from its offset `truncate_to` on. Then call its `records_kept`, so that it
        truncates them."""
        self._followers.append(follower)
        if len(self._followers) == 1:
            self._begin(now, out)

    def _begin(self, now: Now, out: Out) -> None:
        while self._followers and not self._followers[0].is_truncating:
            self._followers.popleft()
        if not self._followers:
            return
        follower = self._followers[0]
        assert follower.truncate_to is not None
        log = follower.log
        first = max(follower.truncate_to, log.start)
        reason = Reason.LOST if follower.may_be_committed(first) else Reason.CUT
        origin = self._trash.with_unused_folder(EntryOrigin(now.wall, reason, log.name, first, log.end))
        if reason is Reason.LOST:
            self._erase_interrupted_copy(origin, now, out)
        self._copy(Copy(origin, first), now, out)

    def _erase_interrupted_copy(self, origin: EntryOrigin, now: Now, out: Out) -> None:
        """Erase the copy of the same records that a crash has interrupted, which would take the space of this one."""
        for entry in self._trash.losses.unlisted_entries:
            if entry.origin._replace(at=origin.at) == origin and entry.path in self._trash.entries:
                self._trash.erase(entry, "its records are copied again", now, out)

    def _bytes_max(self, copy: Copy) -> int:
        """Return how large a copy may become. It never takes more than half of the free disk space."""
        broker = self._broker
        if broker.store.committer.fullness.full:
            return 0
        limit = broker.config.log_set_aside_bytes
        if copy.origin.reason is Reason.LOST:
            limit -= self._trash.sizes[Reason.LOST]
        return limit if broker.disk_space.usable < 0 else min(limit, broker.disk_space.usable // 2)

    def _copy(self, copy: Copy, now: Now, out: Out) -> None:
        """Start reading the next batches. If none is left, or no more can be read or stored, finish the file."""
        follower = self._followers[0]
        free = self._bytes_max(copy) - copy.size
        found: Slice | Probe | None = None
        if follower.is_truncating and free > 0 and copy.end < copy.origin.end:
            try:
                found = follower.log.read(copy.end, min(READ_BYTES, free), copy.origin.end)
            except Refused:
                found = None
        if isinstance(found, Probe):
            out.do(Read(found.file, found.at, found.size, CopyProbed(copy, found)))
        elif found is not None and 0 < found.size <= free:
            file, at, size = found.slices[0]
            out.do(Read(file, at, size, CopyRead(copy, found)))
        else:
            self._finish(copy, out)

    def probed(self, token: CopyProbed, data: bytes | EffectFailed, now: Now, out: Out) -> None:
        """Find the next batches in the bytes that were read."""
        copy, probe = token
        follower = self._followers[0]
        if isinstance(data, EffectFailed) and probe.is_index:
            data = b""  # The log then treats the index as damaged, and finds the batches without it.
        if isinstance(data, EffectFailed) or not follower.is_truncating:
            self._finish(copy, out)
        else:
            follower.log.learn(probe, data, now, out)
            self._copy(copy, now, out)

    def read(self, token: CopyRead, data: bytes | EffectFailed, out: Out) -> None:
        """Append the batches that were read to the copy."""
        copy, batches = token
        if isinstance(data, EffectFailed) or len(data) != batches.size:
            self._finish(copy, out)
        else:
            longer = copy._replace(end=batches.next, size=copy.size + batches.size)
            out.do(Append(copy.file, (data,), CopyAppended(longer)))

    def appended(self, copy: Copy, result: object, now: Now, out: Out) -> None:
        """Go on with the copy, or give it up if the disk is full."""
        if isinstance(result, EffectFailed):
            self._finish(copy._replace(size=0), out)
        else:
            self._copy(copy, now, out)

    def _finish(self, copy: Copy, out: Out) -> None:
        out.do(Sync(copy.file, CopySynced(copy), behind=True))

    def synced(self, copy: Copy, now: Now, out: Out) -> None:
        """Enter a complete copy in the trash, and report its loss if it is one."""
        abandoned = not self._followers[0].is_truncating  # The follower of the next epoch begins again.
        if abandoned or not copy.size or self._bytes_max(copy) <= 0:
            self._trash.remove_files([copy.file], out)
            copy = Copy(copy.origin, copy.origin.first)
        else:
            self._trash.add(Entry(copy.origin.folder, copy.origin, copy.size, {copy.file: copy.size}), now, out)
        if copy.origin.reason is Reason.LOST and not abandoned:
            self._report_loss(copy, out)
        else:
            self._release(now, out)

    def _report_loss(self, copy: Copy, out: Out) -> None:
        topic, partition = self._followers[0].name, self._followers[0].partition.partition
        first, end = copy.origin.first, copy.origin.end
        file = copy.file if copy.size else ""
        offsets = {"first_offset": first, "last_offset": end - 1, "kept_offsets": copy.end - first}
        out.note(CUT, level="warning", topic=topic, partition=partition, **offsets, file=file)
        losses = self._trash.losses
        loss = Loss(losses.next_number(), topic, partition, first, end, copy.origin.at, file, copy.end, copy.size)
        losses.add(loss, out, self)

    def losses_stored(self, is_durable: bool, now: Now, out: Out) -> None:
        """Let the follower truncate, now that its loss is listed or the disk has refused the list."""
        self._release(now, out)

    def _release(self, now: Now, out: Out) -> None:
        follower = self._followers[0]
        if follower.is_truncating:
            follower.records_kept(now, out)
            self._broker.replicas.fetchers.moved(follower, now, out)
        self._followers.popleft()
        self._begin(now, out)
