"""The requests of the scripted client, besides those of `messages` and `txn_messages`, which all clients use."""

from collections.abc import Mapping, Sequence
from typing import Any

from odradek.core.records.build import Record, build
from odradek.core.wire import topics, transactions
from odradek.core.wire.membership import (
    HeartbeatRequest,
    JoinGroupRequest,
    JoinGroupRequestProtocol,
    JoinGroupResponse,
    LeaveGroupRequest,
    MemberIdentity,
    SyncGroupRequest,
    SyncGroupRequestAssignment,
)
from odradek.core.wire.produce import ProduceRequest
from odradek.core.wire.producers import InitProducerIdRequest
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.clients import messages
from odradek.sim.clients.contents import filled
from odradek.sim.clients.txn_messages import ProducerIdentity


def topic_creation(
    name: str, partitions: int, settings: Mapping[str, object], replicas: int = -1
) -> topics.CreateTopicsRequest:
    entries = tuple(topics.CreatableTopicConfig(name=key, value=str(value)) for key, value in settings.items())
    topic = topics.CreatableTopic(name=name, num_partitions=partitions, replication_factor=replicas, configs=entries)
    return topics.CreateTopicsRequest(topics=(topic,))


def topic_growth(name: str, count: int) -> Any:
    return filled(topics.CreatePartitionsRequest, 0, name=name, count=count, assignments=None, timeout_ms=5000)


def topic_deletion(name: str, timeout_ms: int = 5000) -> topics.DeleteTopicsRequest:
    return topics.DeleteTopicsRequest(topics=(topics.DeleteTopicState(name=name),), timeout_ms=timeout_ms)


def offset_commit(
    group: str, partition: NamedPartition, offset: int, member: str = "", epoch: int = -1, metadata: str = ""
) -> Any:
    request = messages.commit(messages.Membership(group, member, epoch), {partition: offset})
    request.topics[0].partitions[0].committed_metadata = metadata
    return request


def group_join(group: str, protocols: Mapping[str, bytes], /, **fields: Any) -> JoinGroupRequest:
    """Build the JoinGroup request of a consumer. `protocols` has its subscription for the name of each assignor."""
    entries = tuple(JoinGroupRequestProtocol(name=name, metadata=metadata) for name, metadata in protocols.items())
    usual: dict[str, Any] = {"group_id": group, "protocol_type": "consumer", "protocols": entries}
    return JoinGroupRequest(**usual | fields)


def classic_sync(group: str, joined: JoinGroupResponse, assignment: bytes = b"") -> SyncGroupRequest:
    """Build the SyncGroup request that follows a join. If the member is the leader, it gives itself `assignment`."""
    entry = SyncGroupRequestAssignment(member_id=joined.member_id, assignment=assignment)
    return SyncGroupRequest(
        group_id=group, generation_id=joined.generation_id, member_id=joined.member_id, assignments=(entry,)
    )


def classic_heartbeat(group: str, joined: JoinGroupResponse) -> HeartbeatRequest:
    return HeartbeatRequest(group_id=group, generation_id=joined.generation_id, member_id=joined.member_id)


def classic_leave(group: str, member_id: str, instance_id: str | None = None) -> LeaveGroupRequest:
    return LeaveGroupRequest(
        group_id=group, members=(MemberIdentity(member_id=member_id, group_instance_id=instance_id),)
    )


def init_request(producer: ProducerIdentity, timeout_ms: int = 900_000) -> InitProducerIdRequest:
    return InitProducerIdRequest(transaction_timeout_ms=timeout_ms, **producer._asdict())


def end_request(producer: ProducerIdentity, *, commit: bool = True) -> transactions.EndTxnRequest:
    return transactions.EndTxnRequest(committed=commit, **producer._asdict())


def marker_request(producer: ProducerIdentity, partition: NamedPartition, **fields: Any) -> Any:
    """Build WriteTxnMarkers with one marker, which by default aborts in version 1 of the protocol."""
    name, index = partition
    return filled(
        transactions.WriteTxnMarkersRequest, 2, name=name, partition_indexes=(index,), **producer._asdict() | fields
    )


def batch_request(
    producer: ProducerIdentity, sequence: int, partition: NamedPartition, records: Sequence[Record], **options: Any
) -> ProduceRequest:
    """Build Produce with one batch, which is only idempotent if the producer has no transactional id. `options` are
    passed to `messages.produce`."""
    batch = build(
        records,
        producer_id=producer.producer_id,
        producer_epoch=producer.producer_epoch,
        base_sequence=sequence,
        transactional=bool(producer.transactional_id),
    )
    request = messages.produce(partition, bytes(batch), -1, **options)
    request.transactional_id = producer.transactional_id or None
    return request
