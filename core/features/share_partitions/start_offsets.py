"""This module finds where a share group begins in a partition: at its end, or at the first record of a given time."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from odradek.core.base.machine import Out
from odradek.core.types import Now, Offset, WallMs
from odradek.core.wire.offsets import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic

if TYPE_CHECKING:
    from odradek.core.features.share_partitions.partition import SharePartition

LATEST: Final = -1


class StartLookup:
    """A ListOffsets request to this node itself, whose result is passed to `SharePartition.started`."""

    __slots__ = ("end", "partition")

    def __init__(self, partition: SharePartition) -> None:
        self.partition = partition
        self.end: Offset = partition.end
        """The end of the partition when the lookup began. It is the result if no record is new enough."""

    def begin(self, time: WallMs | None, now: Now, out: Out) -> None:
        """Look up the first record with this timestamp or a later one. With None, look up the end."""
        leader, shares = self.partition.leader, self.partition.shares
        entry = ListOffsetsPartition(
            partition_index=leader.partition.partition, timestamp=LATEST if time is None else time
        )
        passes_open = shares.broker.metadata.image.emulation.share_start_passes_open_txn
        request = ListOffsetsRequest(
            replica_id=-1,
            isolation_level=int(self.partition.settings.read_committed and not passes_open),
            topics=(ListOffsetsTopic(name=leader.name, partitions=(entry,)),),
        )
        shares.peers.send_request(leader.context.id, request, self, now, out)

    def on_response(self, body: ListOffsetsResponse, now: Now, out: Out) -> None:
        """Pass the offset in the response to the share partition, or None after an error."""
        result = body.topics[0].partitions[0]
        self.partition.started(
            None if result.error_code else self.end if result.offset < 0 else result.offset, now, out
        )

    def on_no_response(self, why: object, now: Now, out: Out) -> None:
        """Report to the share partition that the lookup failed."""
        self.partition.started(None, now, out)
