"""This module defines the facts (internal messages) with which the logs of a data directory report their changes.

The node routes each fact to the replica or group that it concerns. A log is named by its directory, see
`store.log_name`.
"""

from typing import NamedTuple


class LogMoved(NamedTuple):
    """The offset `written` or `durable` of this log has moved."""

    name: str


class StartDurable(NamedTuple):
    """A new start offset of the log `name` has become durable (`Log.durable_start`): after a power cut, the log begins
    at that offset or later."""

    name: str


class AppendsUndone(NamedTuple):
    """The disk is full, and every append to this log from offset `to` onward has been undone. The affected requests
    must get KAFKA_STORAGE_ERROR.

    A crash before the file is truncated may restore these records, so the error means that the append failed, not that
    the records are absent.
    """

    name: str
    to: int


class SpaceChanged(NamedTuple):
    """The disk has become `full`, so that ordinary logs take no appends, or it has free space again."""

    full: bool


class LogQuarantined(NamedTuple):
    """The log has corruption or a read error in bytes that were durable. It is neither served nor truncated, and can
    only be replicated again."""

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
    """The data directory is closed, and the node can halt. Everything is durable, and the clean-shutdown marker has
    been written unless the logs may lack records."""
