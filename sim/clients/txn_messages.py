"""This module builds the requests of transactions, and extracts what simulated clients need from the responses.

Invariant: `committed` filters a fetch as Kafka's consumer does, by the list of aborted transactions and by the markers.
"""

from collections.abc import Iterable
from typing import Any, Final, NamedTuple

from odradek.core.records.batch import check_crc, scan
from odradek.core.records.build import Record, records
from odradek.core.wire import transactions as wire
from odradek.core.wire.produce import ProduceResponse
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.checkers.unpacked import ABORT_KEY
from odradek.sim.clients import messages

READ_COMMITTED: Final = 1


class Dialect(NamedTuple):
    """This is the set of request versions that one kind of transactional client sends."""

    init: int
    """The version of InitProducerId."""
    add: int
    """The version of AddPartitionsToTxn and of AddOffsetsToTxn."""
    produce: int
    offsets: int
    """The version of TxnOffsetCommit."""
    end: int
    """The version of EndTxn."""

    @property
    def is_v2(self) -> bool:
        """Whether the client uses transaction version 2 (KIP-890), in which brokers add partitions and each transaction
        has its own epoch."""
        return self.end >= 5


DIALECTS: Final = {
    "oldest": Dialect(init=0, add=0, produce=7, offsets=0, end=0),
    "v1": Dialect(init=4, add=3, produce=11, offsets=3, end=3),
    "v2": Dialect(init=5, add=3, produce=12, offsets=5, end=5),
}


class ProducerIdentity(NamedTuple):
    """A transactional id, and the producer id and epoch that a client has for it."""

    transactional_id: str
    producer_id: int = -1
    producer_epoch: int = -1


def add_partitions(producer: ProducerIdentity, partitions: Iterable[NamedPartition]) -> wire.AddPartitionsToTxnRequest:
    topics = messages.by_topic(dict.fromkeys(partitions))
    return wire.AddPartitionsToTxnRequest(
        v3_and_below_transactional_id=producer.transactional_id,
        v3_and_below_producer_id=producer.producer_id,
        v3_and_below_producer_epoch=producer.producer_epoch,
        v3_and_below_topics=tuple(
            wire.AddPartitionsToTxnTopic(name=name, partitions=tuple(indexes)) for name, indexes in topics.items()
        ),
    )


def commit(
    producer: ProducerIdentity,
    member: messages.Membership,
    offsets: dict[NamedPartition, int],
    *,
    grouped: bool = False,
) -> wire.TxnOffsetCommitRequest:
    """Build a TxnOffsetCommit request. The metadata of each offset names the generation and the member, for checkers
    that read the log. `messages.topic_entries` explains `grouped`."""
    topics, by = [], f"{member.generation} {member.member}"
    for name, of_topic in messages.topic_entries(offsets, grouped=grouped):
        parts = tuple(
            wire.TxnOffsetCommitRequestPartition(partition_index=index, committed_offset=offset, committed_metadata=by)
            for index, offset in of_topic.items()
        )
        topics.append(wire.TxnOffsetCommitRequestTopic(name=name, partitions=parts))
    return wire.TxnOffsetCommitRequest(
        **producer._asdict(),
        group_id=member.group,
        generation_id=member.generation,
        member_id=member.member,
        group_instance_id=member.instance,
        topics=tuple(topics),
    )


def error_of(response: Any) -> int:
    """The first error in a response; 0 if there is none."""
    match response:
        case ProduceResponse():
            codes = [messages.produced(response).error_code]
        case wire.AddPartitionsToTxnResponse(results_by_topic_v3_and_below=results):
            codes = [part.partition_error_code for topic in results for part in topic.results_by_partition]
        case wire.TxnOffsetCommitResponse():
            codes = [part.error_code for topic in response.topics for part in topic.partitions]
        case _:
            codes = [response.error_code]
    return int(next(filter(None, codes), 0))


def committed(part: Any, position: int) -> tuple[list[Record], int]:
    """Return the records of a fetched partition that a read_committed consumer delivers from `position` on, and the
    next position. Raises `CorruptBatch`."""
    view = memoryview(bytes(part.records or b""))
    ahead = sorted((aborted.first_offset, aborted.producer_id) for aborted in part.aborted_transactions or ())
    aborting: set[int] = set()
    visible: list[Record] = []
    for at, header in scan(view):
        batch = view[at : at + header.size]
        if not check_crc(batch):
            raise messages.CorruptBatch(f"CRC of the batch at offset {header.base_offset}")
        while ahead and ahead[0][0] <= header.last_offset:
            aborting.add(ahead.pop(0)[1])
        if header.is_control:
            if any(record.key == ABORT_KEY for record in records(batch)):
                aborting.discard(header.producer_id)
        elif not (header.is_transactional and header.producer_id in aborting):
            visible += [record for record in records(batch) if record.offset >= position]
        position = max(position, header.next_offset)
    return visible, position
