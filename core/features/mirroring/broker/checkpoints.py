"""This module sends the checkpoints of mirrored partitions that this node leads to the controller, until the metadata
has them.

Invariant: a checkpoint is repeated until it is committed, or until it never can be, because the partition has another
leader epoch or another checkpoint.
"""

from __future__ import annotations

from itertools import islice
from typing import TYPE_CHECKING, Final

from odradek.core.base.machine import Out
from odradek.core.cluster.links import RequestFailure
from odradek.core.types import MS, Now, TopicPartition
from odradek.core.wire.mirrors import (
    PARTITIONS_MAX,
    CheckpointMirrorsRequest,
    CheckpointMirrorsResponse,
    MirrorCheckpoint,
)

if TYPE_CHECKING:
    from odradek.core.features.mirroring.broker.ports import MirroringServices

REQUEST_TIMEOUT_MS: Final = 10_000
RETRY_MS: Final = 200


class MirrorCheckpoints:
    """This queue sends the checkpoints of mirrored partitions to the controller until they are committed. A checkpoint
    is the state of a partition's mirroring that is stored in the cluster metadata.

    Each partition has at most one checkpoint in the queue, and one request is in flight at a time.
    """

    __slots__ = ("_broker", "_in_flight", "_unsent", "wanted")

    def __init__(self, broker: MirroringServices) -> None:
        self._broker = broker
        self.wanted: dict[TopicPartition, MirrorCheckpoint] = {}
        self._unsent: dict[TopicPartition, None] = {}
        self._in_flight = False

    def want(self, checkpoint: MirrorCheckpoint, now: Now) -> None:
        """Queue a checkpoint for the controller, unless its partition is still waiting for another."""
        partition = TopicPartition(checkpoint.topic_id, checkpoint.partition_index)
        if partition not in self.wanted:
            self.wanted[partition], self._unsent[partition] = checkpoint, None
            self._schedule(now)

    def drop(self, partition: TopicPartition) -> None:
        """Stop sending the checkpoint of a partition, because it is committed, or never will be."""
        self.wanted.pop(partition, None)
        self._unsent.pop(partition, None)

    def expire(self, now: Now, out: Out) -> None:
        """Send the unsent checkpoints to the controller. If there are none, resend those that are still missing from
        the metadata."""
        self._unsent = self._unsent or dict.fromkeys(self.wanted)
        some = list(islice(self._unsent, PARTITIONS_MAX))
        if not some:
            return
        for partition in some:
            del self._unsent[partition]
        self._in_flight = True
        request = CheckpointMirrorsRequest(partitions=tuple(self.wanted[partition] for partition in some))
        self._broker.controllers.send_request(request, REQUEST_TIMEOUT_MS, self, now, out)

    def on_response(self, body: CheckpointMirrorsResponse, now: Now, out: Out) -> None:
        """Schedule the next request after the controller's response. The response does not say which checkpoints were
        stored: a checkpoint stays in the queue until the cluster metadata shows it."""
        self._in_flight = False
        self._schedule(now)

    def on_no_response(self, why: RequestFailure, now: Now, out: Out) -> None:
        """Schedule the next request after one that failed."""
        self._in_flight = False
        self._schedule(now)

    def _schedule(self, now: Now) -> None:
        if self.wanted and not self._in_flight:
            self._broker.timers.set(self, now.mono + (0 if self._unsent else RETRY_MS * MS))
