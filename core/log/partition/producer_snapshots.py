"""This module keeps earlier states of a log's producers in files, so that a truncation need not replay the whole log.

The file `<offset>.producers` has the state after all batches below that offset. It is taken at the high watermark if
possible, because only an unclean election truncates below that. Older snapshots are kept ever further apart. So their
number grows with the logarithm of the log's length, and a replay is proportional to the depth of its truncation.

    magic 4s | the numbers of `Snapshot`, i64 each | the producers (see `producer_table`) | CRC-32C u32

Invariant: a truncation removes the snapshots above it. As a crash can undo that, a snapshot is used only if the log
still has its segment file, and a record of the same leader epoch before its offset (KIP-101).
"""

from __future__ import annotations

import struct
from bisect import bisect_right
from typing import TYPE_CHECKING, Final, NamedTuple

from crc32c import crc32c

from odradek.core.base.machine import Out
from odradek.core.effects import Remove
from odradek.core.log.files.inventory import Inventory, base_of
from odradek.core.log.files.tokens import Dropped
from odradek.core.log.partition import reader
from odradek.core.log.producers.producer_table import is_intact
from odradek.core.log.segments.epochs import Epochs
from odradek.core.log.segments.index import Summary
from odradek.core.types import FileName, Offset, WallMs

if TYPE_CHECKING:
    from odradek.core.log.partition.log import Log

SUFFIX: Final = ".producers"
FILE_BYTES_MAX: Final = 1 << 30

REPLAY_FACTOR: Final = 4
"""A snapshot is removed if, without it, no truncation replays more than this many offsets for each one that it cuts."""

_MAGIC: Final = b"OPF1"
_HEAD: Final = struct.Struct(">4sqqqqqq")
_CRC: Final = struct.Struct(">I")


class Snapshot(NamedTuple):
    """The state of a log's producers at one batch boundary."""

    offset: Offset
    leader_epoch: int
    """The leader epoch of the record before `offset`."""
    base: Offset
    """This field, `revision` and `created` identify the segment file that holds the record before `offset`."""
    revision: int
    created: WallMs
    position: int
    """The position of the boundary in that file."""
    producers: bytes
    """The result of `Producers.snapshot`, which is empty for a log without producers."""

    def belongs_to(self, segment: Summary, revision: int, epochs: Epochs, log_start: Offset) -> bool:
        """Return whether a log with this segment and these epochs has the batches from which the snapshot was taken."""
        is_same_file = (self.base, self.revision, self.created) == (segment.base, revision, segment.created)
        is_within = self.position <= segment.size and self.offset <= segment.next
        return is_same_file and is_within and self.leader_epoch == epochs.at(max(self.offset - 1, log_start))


def encode(snapshot: Snapshot) -> bytes:
    """Return the content of a snapshot's file."""
    *numbers, producers = snapshot
    body = _HEAD.pack(_MAGIC, *numbers) + producers
    return body + _CRC.pack(crc32c(body))


def decode(data: bytes) -> Snapshot | None:
    """Decode the file of a snapshot. Returns None if it is damaged."""
    body = bytes(data[: -_CRC.size])
    if len(body) < _HEAD.size or not body.startswith(_MAGIC) or _CRC.pack(crc32c(body)) != data[-_CRC.size :]:
        return None
    snapshot = Snapshot._make((*_HEAD.unpack_from(body)[1:], body[_HEAD.size :]))
    return snapshot if not snapshot.producers or is_intact(snapshot.producers) else None


def snapshot_file(log_name: str, offset: Offset) -> FileName:
    return f"{log_name}/{offset:020}{SUFFIX}"


def listed(files: Inventory, log_name: str) -> tuple[Offset, ...]:
    """Return the offsets of the snapshots that a log has on the disk, in ascending order."""
    return tuple(sorted(base_of(file) for file in files.of(log_name) if file.endswith(SUFFIX)))


def store_if_due(log: Log, interval_bytes: int, out: Out) -> None:
    """Write a snapshot if it saves the replay of `interval_bytes`, and remove the ones that it makes superfluous."""
    for wanted in (min(log.committed, log.written), log.written):
        segment = log.segment_of(wanted - 1)
        if segment is None or wanted <= segment.base:
            continue
        position, offset = reader.known_boundary(log, segment, wanted)
        if offset < log.producers.floor or position == 0:
            continue
        if _bytes_since_snapshot(log, segment.base, position) >= interval_bytes and (offset,) > log.snapshots[-1:]:
            epoch = log.epochs.at(max(offset - 1, log.start))
            producers = log.producers.snapshot(offset)
            snapshot = Snapshot(offset, epoch, segment.base, segment.revision, segment.created, position, producers)
            log.committer.resume_points.write(log, snapshot_file(log.name, offset), encode(snapshot), out)
            keep_only(log, spread((*log.snapshots, offset)), out)
        return


def _bytes_since_snapshot(log: Log, base: Offset, position: int) -> int:
    """Return about how many bytes lie between the newest snapshot and `position` in the segment at `base`."""
    newest = log.snapshots[-1] if log.snapshots else 0
    first = max(0, bisect_right(log.bases, newest) - 1)
    segment = log.segments[first]
    covered, _ = reader.known_boundary(log, segment, max(newest, segment.base))
    return sum(earlier.size for earlier in log.segments[first:] if earlier.base < base) + position - covered


def spread(offsets: tuple[Offset, ...]) -> tuple[Offset, ...]:
    """Return the snapshots that are worth keeping (see `REPLAY_FACTOR`). The last two are always among them."""
    kept: list[Offset] = []
    for offset in offsets:
        if len(kept) >= 2 and offset - kept[-2] <= REPLAY_FACTOR * (offsets[-1] - offset):
            kept.pop()
        kept.append(offset)
    return tuple(kept)


def keep_between(log: Log, after: Offset, upto: Offset, out: Out) -> None:
    """Remove the snapshots of a log, except those above the offset `after` and not above `upto`."""
    keep_only(log, tuple(offset for offset in log.snapshots if after < offset <= upto), out)


def keep_only(log: Log, offsets: tuple[Offset, ...], out: Out) -> None:
    """Make `offsets` the snapshots of a log, and remove the files of all others."""
    for offset in log.snapshots:
        if offset not in offsets:
            file = snapshot_file(log.name, offset)
            out.do(Remove(file, Dropped(log.name, file)))
    log.snapshots = offsets
