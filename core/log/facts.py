"""This module defines the facts that the logs of a data directory emit.

The node routes each fact to the replica or group that it concerns.
A log is named by its directory, see `store.log_name`.
"""

from typing import NamedTuple


class LogMoved(NamedTuple):
    """The offset `written` or `durable` of this log has moved."""

    name: str


class StartKept(NamedTuple):
    """`kept_start` of this log moved: after a power cut the log begins there or later."""

    name: str


class AppendsUndone(NamedTuple):
    """The disk is full: every append of this log from offset `to` on is undone.  Answer with KAFKA_STORAGE_ERROR.

    A crash before the file is truncated may restore these records: the error says that the append failed, not that the
    records are absent.
    """

    name: str
    to: int


class SpaceChanged(NamedTuple):
    """The disk has become `full`, so that ordinary logs take no appends, or it has free space again."""

    full: bool


class LogQuarantined(NamedTuple):
    """Corruption or a read error below the durable boundary: this log is neither served nor truncated, only replicated
    again."""

    name: str
    why: str


class DirectoryOpened(NamedTuple):
    """The journal has been replayed; `names` are the logs found on disk, sorted.  Open those that are wanted."""

    names: tuple[str, ...]


class LogOpened(NamedTuple):
    """`Store.open` of this log is complete; it may be quarantined."""

    name: str


class DirectoryReady(NamedTuple):
    """The data directory is recovered, and appends may begin."""


class DirectoryFailed(NamedTuple):
    """A write or a sync failed: nothing is written to this data directory any more (KAFKA-10778)."""

    why: str


class DirectoryClosed(NamedTuple):
    """Everything is durable, and the clean-shutdown marker is written if the logs are whole: the node can halt."""
