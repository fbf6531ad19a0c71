"""The tokens of one log's effects, which come back when a segment was appended to, synced, truncated or removed.

Knows: nothing but its fields.  Does not know: what the completion of an effect means (`log`, `commit`, `rebuild`).
Invariant: a token carries the log's generation wherever a truncation in between makes the completion stale.
"""

from typing import NamedTuple

from odradek.core.log.segment import Mark
from odradek.core.types import FileName, Offset, WallMs


class AppendInfo(NamedTuple):
    """The offsets that an append got.  `log_append_time` is -1 under CreateTime."""

    first: Offset
    last: Offset
    log_append_time: WallMs


class Appended(NamedTuple):
    """Token of an `Append` to a segment: the file will end at `mark`."""

    name: str
    generation: int
    base: Offset
    mark: Mark


class Rolled(NamedTuple):
    """Token of the background `Sync` of a closed segment."""

    name: str
    generation: int
    base: Offset
    mark: Mark


class Stored(NamedTuple):
    """Token of a `Replace` of an index file.  Losing the file costs only time."""

    name: str
    file: FileName


class Dropped(NamedTuple):
    """Token of a `Truncate` or `Remove` whose completion nothing waits for."""

    name: str
    file: FileName


class Removed(NamedTuple):
    """Token of a `Remove` that the journal must record until it is complete."""

    file: FileName


class ProducersRead(NamedTuple):
    """Token of a `Read` of the segment at `base` from byte `at`, to find the producers of its batches."""

    name: str
    generation: int
    base: Offset
    at: int


class Copied(NamedTuple):
    """Token of a `Clean`."""

    name: str
