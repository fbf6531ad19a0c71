"""This module presents a partition as its readers see it, whether this node leads or follows it (KIP-392).

It detects readers that have other metadata than this node, and finds where a reader's records diverge from the log.

Invariant: no reader gets a record at or above `high_watermark`.
"""

from typing import Protocol

from odradek.core.base.machine import Out
from odradek.core.errors import ErrorCode, Refused
from odradek.core.log.partition.log import Log
from odradek.core.types import NO_EPOCH, Offset, TopicPartition


class ReadListener(Protocol):
    """Is notified whenever this partition has more to read, and when it stops serving."""

    def poke(self, partition: TopicPartition, out: Out) -> None:
        """Called when the partition has more to read, when its log start offset moves, or when it stops serving."""


class Readable(Protocol):
    """The interface through which readers use a replica, whether it is a `Leader` or a `Follower`."""

    @property
    def partition(self) -> TopicPartition: ...
    @property
    def name(self) -> str:
        """The topic's name."""

    @property
    def log(self) -> Log: ...
    @property
    def epoch(self) -> int:
        """The leader epoch in which it leads or follows."""

    @property
    def high_watermark(self) -> Offset:
        """The high watermark: everything below it is committed."""

    @property
    def failure(self) -> ErrorCode | None:
        """The error for which the replica serves nothing; None while it serves."""

    def listen(self, listener: ReadListener) -> None: ...
    def unlisten(self, listener: ReadListener) -> None: ...


def check_leader_epoch(replica: Readable, reader_epoch: int) -> None:
    """Raise `Refused` if the replica has stopped serving, or if the reader's leader epoch is set and differs from the
    replica's (KIP-320)."""
    if replica.failure is not None:
        raise Refused(replica.failure)
    if reader_epoch in (NO_EPOCH, replica.epoch):
        return
    if reader_epoch < replica.epoch:
        raise Refused(ErrorCode.FENCED_LEADER_EPOCH)
    raise Refused(ErrorCode.UNKNOWN_LEADER_EPOCH)


def divergence(log: Log, offset: Offset, last_epoch: int) -> tuple[int, Offset] | None:
    """Where a reader's records diverge from the log, when its last record before `offset` is of `last_epoch`.  Returns
    the log's largest epoch up to that one, and its end offset; None when they agree (KIP-595).  Raises
    `Refused(OFFSET_OUT_OF_RANGE)` when this cannot be determined."""
    if last_epoch == NO_EPOCH or offset < log.start:
        return None
    epoch, end = log.end_of_epoch(last_epoch)
    if epoch == NO_EPOCH:
        raise Refused(ErrorCode.OFFSET_OUT_OF_RANGE, f"the log does not know epoch {last_epoch}")
    return (epoch, end) if epoch < last_epoch or end < offset else None
