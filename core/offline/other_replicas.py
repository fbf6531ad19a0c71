"""This module reads the intact batches of a log from the files of another node, for `odradek log repair --from`.

It runs no recovery, so a copy of the log's folder is enough. `completion.py` decides which batches a repair uses.

Invariant: the other node's files are only read, and every batch is checked again when it is copied.
"""

from collections.abc import Iterator
from typing import NamedTuple

from odradek.core.errors import Unusable
from odradek.core.offline.ports import OfflineDisk
from odradek.core.offline.salvage import DamagedRange, IntactBatch, salvage
from odradek.core.offline.survey import inventory, segment_sizes
from odradek.core.records.batch import Header
from odradek.core.types import NodeId, Offset


class OtherReplica:
    """The files of another node of the cluster. They are only read. Raises OSError."""

    def __init__(self, node_id: NodeId, disk: OfflineDisk) -> None:
        self.node_id = node_id
        self.disk = disk
        self.files = inventory(disk)


class ReplicaBatch(NamedTuple):
    """An intact batch in the files of the node `node_id`."""

    node_id: NodeId
    batch: IntactBatch

    @property
    def header(self) -> Header:
        return self.batch.header

    def read(self) -> bytes:
        """Return the bytes of the batch. Raises `Unusable` if they have changed since they were found."""
        source, at, header = self.batch
        if source.intact(at) != header:
            raise Unusable(f"{source.file} of node {self.node_id} has changed during the repair: run it again")
        return source.read(at, header.size)


class ReplicaReader:
    """This reader passes once through one log of another replica, however many ranges of offsets are requested."""

    def __init__(self, replica: OtherReplica, log: str) -> None:
        self._replica = replica
        self._log = log
        self._unread: Iterator[IntactBatch | DamagedRange] | None = None
        self._buffered: list[ReplicaBatch] = []

    def read(self, first: Offset, end: Offset) -> list[ReplicaBatch]:
        """Return the intact batches with offsets from `first` to before `end`, and the next one after them. Neither
        argument may be lower than in the call before."""
        replica = self._replica
        if self._unread is None:
            self._unread = salvage(replica.disk, self._log, segment_sizes(replica.files, self._log), (first, first))
        batches = [batch for batch in self._buffered if batch.header.next_offset > first]
        while not batches or batches[-1].header.base_offset < end:
            item = next(self._unread, None)
            if item is None:
                break
            if isinstance(item, IntactBatch) and item.header.next_offset > first:
                batches.append(ReplicaBatch(replica.node_id, item))
        self._buffered = batches
        return batches
