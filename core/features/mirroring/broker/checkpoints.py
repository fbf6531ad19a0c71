"""This module sends the checkpoints of mirrored partitions that this node leads to the controller, until the metadata
has them.

Invariant: a checkpoint is repeated until it is committed, or until it never can be, because the partition has another
leader epoch or another checkpoint.
"""

from __future__ import annotations

from itertools import islice
from typing import TYPE_CHECKING, Final

from odradek.core.base.machine import Out
from odradek.core.cluster.links import Unanswered
from odradek.core.types import MS, Now, TopicPartition
from odradek.core.wire.mirrors import (
    PARTITIONS_MAX,
    CheckpointMirrorsRequest,
    CheckpointMirrorsResponse,
    MirrorCheckpoint,
)

if TYPE_CHECKING:
    from odradek.core.features.mirroring.broker.ports import MirroringServices

ANSWER_MS: Final = 10_000
RETRY_MS: Final = 200


class MirrorCheckpoints:
    """The queue of uncommitted checkpoints, at most one for each partition. One request is in flight at a time."""

    __slots__ = ("_asking", "_broker", "_unsent", "wanted")

    def __init__(self, broker: MirroringServices) -> None:
        self._broker = broker
        self.wanted: dict[TopicPartition, MirrorCheckpoint] = {}
        self._unsent: dict[TopicPartition, None] = {}
        self._asking = False

    def want(self, checkpoint: MirrorCheckpoint, now: Now) -> None:
        """Store this checkpoint, unless the partition is still waiting for another."""
        partition = TopicPartition(checkpoint.topic_id, checkpoint.partition_index)
        if partition not in self.wanted:
            self.wanted[partition], self._unsent[partition] = checkpoint, None
            self._schedule(now)

    def drop(self, partition: TopicPartition) -> None:
        """The checkpoint of this partition is committed, or never will be."""
        self.wanted.pop(partition, None)
        self._unsent.pop(partition, None)

    def expire(self, now: Now, out: Out) -> None:
        """Send the new checkpoints; after a pause, those that the metadata still lacks."""
        self._unsent = self._unsent or dict.fromkeys(self.wanted)
        some = list(islice(self._unsent, PARTITIONS_MAX))
        if not some:
            return
        for partition in some:
            del self._unsent[partition]
        self._asking = True
        request = CheckpointMirrorsRequest(partitions=tuple(self.wanted[partition] for partition in some))
        self._broker.controllers.ask(request, ANSWER_MS, self, now, out)

    def answered(self, body: CheckpointMirrorsResponse, now: Now, out: Out) -> None:
        """Handle the controller's response (see `Asker`). Only the metadata shows what was stored."""
        self._asking = False
        self._schedule(now)

    def unanswered(self, why: Unanswered, now: Now, out: Out) -> None:
        """Handle the failure of the request (see `Asker`)."""
        self._asking = False
        self._schedule(now)

    def _schedule(self, now: Now) -> None:
        if self.wanted and not self._asking:
            self._broker.timers.set(self, now.mono + (0 if self._unsent else RETRY_MS * MS))
