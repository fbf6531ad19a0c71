"""The requests that a consumer has in flight together with a Fetch, and the checks of their responses.

Real consumers use one connection to a leader for Fetch, ListOffsets and OffsetForLeaderEpoch. Java names all its
partitions in one such request, and librdkafka sends a request for each.

Invariant: these requests change nothing in the consumer. Their responses are only judged.
"""

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Final, NamedTuple

from odradek.core.wire.offsets import (
    ListOffsetsResponse,
    OffsetForLeaderEpochRequest,
    OffsetForLeaderEpochResponse,
    OffsetForLeaderPartition,
    OffsetForLeaderTopic,
)
from odradek.sim.checkers.model import Model, NamedPartition
from odradek.sim.clients import messages
from odradek.sim.clients.client import Client, Companion
from odradek.sim.clients.txn_messages import READ_COMMITTED
from odradek.sim.world import Violation

CONSUMER_REPLICA_ID: Final = -1
LIST_OFFSETS_TIMEOUT_MS: Final = 100
"""How long a leader may wait for the commit of its last records. A member sends no heartbeat meanwhile."""
VALIDATED: Final = "positions validated with OffsetForLeaderEpoch"
ENDS_BEHIND_FETCH: Final = "end offsets listed behind a fetch"


class ReadPosition(NamedTuple):
    """How far a consumer has read a partition."""

    next_offset: int
    last_epoch: int
    """The leader epoch of the record before `next_offset`."""


class ExpectedEnd:
    """What clients knew of a partition when one of them asked a node for its end. A leader that does not know of its
    successor may report a stale end."""

    def __init__(self, model: Model, partition: NamedPartition, node: str) -> None:
        self._model = model
        self._partition = partition
        self._forgiven = model.partitions[partition].forgiven
        self.known = model.demanded(partition, node)

    def check(self, end: int) -> None:
        """Check the high watermark that ListOffsets has returned, unless a power cut may have lost records since."""
        model, partition, known = self._model, self._partition, self.known
        if self._forgiven != model.partitions[partition].forgiven:
            return
        model.check_high_watermark(partition, end, known.high_watermark, listed=True)
        if end <= max(known.offsets, default=-1) and not model.may_lose(partition, end):
            raise Violation("LsoReachesHw", f"{partition} ends at {end}, {max(known.offsets)} was already seen")


def validations(client: Client, model: Model, positions: Mapping[NamedPartition, ReadPosition]) -> list[Companion]:
    """Return the requests with which a consumer makes sure that the leader has the records that it has read (KIP-320).
    The leader of each partition must be in the client's cache."""
    companions = []
    for partitions in client.divide_among_requests(list(positions)):
        requested = {
            partition: OffsetForLeaderPartition(
                partition=partition[1],
                current_leader_epoch=client.metadata.epoch(partition),
                leader_epoch=positions[partition].last_epoch,
            )
            for partition in partitions
        }
        topics = tuple(
            OffsetForLeaderTopic(topic=topic, partitions=tuple(parts.values()))
            for topic, parts in messages.by_topic(requested).items()
        )
        request = OffsetForLeaderEpochRequest(replica_id=CONSUMER_REPLICA_ID, topics=topics)
        companions.append(Companion(request, partial(_check_epoch_ends, model, positions), is_ahead=True))
    return companions


def _check_epoch_ends(
    model: Model, positions: Mapping[NamedPartition, ReadPosition], response: OffsetForLeaderEpochResponse
) -> None:
    """The consumer has read only committed records, so no epoch may end before its position."""
    for topic in response.topics:
        for result in topic.partitions:
            partition = (topic.topic, result.partition)
            if result.error_code or model.partitions[partition].forgiven or model.may_lose(partition):
                continue
            position = positions[partition]
            if result.end_offset < position.next_offset or result.leader_epoch != position.last_epoch:
                what = f"epoch {result.leader_epoch} of {partition} ends at {result.end_offset}"
                raise Violation("CommittedStable", f"{what}, but a consumer is at {position}")
            model.world.count(VALIDATED)


def end_lookups(
    client: Client, model: Model, node: str, partitions: Sequence[NamedPartition], *, read_committed: bool
) -> list[Companion]:
    """Return the requests with which a consumer measures its lag. They wait behind its Fetch."""
    expected = {partition: ExpectedEnd(model, partition, node) for partition in partitions}
    atomicity = model.atomicity if read_committed else None

    def check(response: ListOffsetsResponse) -> None:
        for partition, code, end in messages.listed(response):
            if code:
                continue
            model.world.count(ENDS_BEHIND_FETCH)
            if atomicity is None:
                expected[partition].check(end)
            elif end > model.deletions.get(partition, 0):  # DeleteRecords moves it past an open transaction.
                atomicity.stable(partition, end)

    companions = []
    for named in client.divide_among_requests(partitions):
        request = messages.list_offsets_at(dict.fromkeys(named, messages.LATEST))
        request.timeout_ms = LIST_OFFSETS_TIMEOUT_MS
        if atomicity is not None:
            request.isolation_level = READ_COMMITTED
        companions.append(Companion(request, check))
    return companions
