"""This module defines the tokens of a log's disk effects. The driver returns a token when its effect is complete.

The modules `log`, `commit` and `rebuild` handle the completions.

Invariant: a token carries the log's generation wherever a truncation in between makes the completion stale.
"""

from typing import Final, NamedTuple

from odradek.core.log.segments.segment import Mark
from odradek.core.types import FileName, Offset, WallMs

SNAPSHOT: Final = -1


class AppendInfo(NamedTuple):
    """The first and last offset that an append was assigned. `log_append_time` is -1 under CreateTime."""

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
    """Token of a `Replace` of a file whose loss costs only time. `name` is empty unless it belongs to a log."""

    name: str
    file: FileName


class Dropped(NamedTuple):
    """Token of a `Truncate` or `Remove` whose completion nothing waits for."""

    name: str
    file: FileName


class Removed(NamedTuple):
    """Identifies, when it completes, the removal of a file. Until then the commit journal must keep its record of that
    removal, so that a recovery can finish it."""

    file: FileName
    generation: int = -1
    """For a segment that a truncation removes, the log's generation after it. A later segment may reuse the name."""


class ProducersRead(NamedTuple):
    """Token of a `Read` of the segment at `base` from byte `at`, to find the producers of its batches. If `at` is
    `SNAPSHOT`, the read is of the producers' snapshot at the offset `base`."""

    name: str
    generation: int
    base: Offset
    at: int


class IndexingRead(NamedTuple):
    """Token of a `Read` with which `reindexing` completes an index."""


class Copied(NamedTuple):
    """Token of a `Clean` effect, which writes the compacted copies of segments."""

    name: str
