"""These functions build the requests and responses of the Raft protocol.

Invariant: every message is about the one partition of the metadata log.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final, NamedTuple

from odradek.core.errors import ErrorCode
from odradek.core.raft.ports import SnapshotId
from odradek.core.raft.voters import Endpoints, ReplicaKey, Voter
from odradek.core.types import NodeId, Offset
from odradek.core.wire import fetch as f
from odradek.core.wire import quorum as q
from odradek.core.wire import snapshots as s
from odradek.core.wire.schema import maker
from odradek.core.wire.versions import ApiVersionsResponse

QuorumResponse = (
    f.FetchResponse
    | s.FetchSnapshotResponse
    | q.VoteResponse
    | q.BeginQuorumEpochResponse
    | q.EndQuorumEpochResponse
    | q.AddRaftVoterResponse
    | q.RemoveRaftVoterResponse
    | q.UpdateRaftVoterResponse
    | ApiVersionsResponse
)
"""The responses to the requests that a replica of the metadata log sends."""


TOPIC: Final = "__cluster_metadata"
TOPIC_ID: Final = bytes(15) + b"\x01"
"""The topic id that Kafka reserves for the metadata topic (KIP-516)."""

PARTITION: Final = 0

_fetch = maker(f.FetchRequest)
_fetch_topic = maker(f.FetchTopic)
_fetch_partition = maker(f.FetchPartition)
_replica = maker(f.ReplicaState)
_fetched = maker(f.FetchResponse)
_fetched_topic = maker(f.FetchableTopicResponse)
_leader = maker(f.LeaderIdAndEpoch)


class KnownLeader(NamedTuple):
    """This is the current leader as this node knows it, with its epoch and its addresses. Every response reports it."""

    leader: NodeId
    epoch: int
    endpoints: Endpoints = ()


def only_partition(request: Any) -> Any | None:
    """Return the partition entry of a request or response; None unless it names exactly the metadata partition."""
    topics = request.responses if isinstance(request, f.FetchResponse) else request.topics
    if len(topics) != 1 or len(topics[0].partitions) != 1:
        return None
    topic: Any = topics[0]
    part: Any = topic.partitions[0]
    if isinstance(part, (f.FetchPartition, f.PartitionData)):
        number = part.partition if isinstance(part, f.FetchPartition) else part.partition_index
        return part if number == PARTITION and (topic.topic_id == TOPIC_ID or topic.topic == TOPIC) else None
    names = [getattr(topic, name, None) for name in ("topic_name", "name")]
    numbers = [getattr(part, name, None) for name in ("partition_index", "partition", "index")]
    return part if TOPIC in names and PARTITION in numbers else None


# Vote -----------------------------------------------------------------------------------------------------------------


def vote_request(
    cluster_id: str, me: ReplicaKey, voter: ReplicaKey, epoch: int, last: tuple[int, Offset], is_pre_vote: bool
) -> q.VoteRequest:
    """Build a Vote request, which is a pre-vote if `is_pre_vote` is set.

    `last` has the epoch of the candidate's last record, and the end offset of its log.
    """
    part = q.VoteRequestPartitionData(
        partition_index=PARTITION,
        replica_epoch=epoch,
        replica_id=me.id,
        replica_directory_id=me.directory,
        voter_directory_id=voter.directory,
        last_offset_epoch=max(0, last[0]),
        last_offset=last[1],
        pre_vote=is_pre_vote,
    )
    topic = q.VoteRequestTopicData(topic_name=TOPIC, partitions=(part,))
    return q.VoteRequest(cluster_id=cluster_id, voter_id=voter.id, topics=(topic,))


def vote_response(
    known_leader: KnownLeader, code: ErrorCode, granted: bool, is_unconfirmed: bool = False
) -> q.VoteResponse:
    part = q.VoteResponsePartitionData(
        partition_index=PARTITION,
        error_code=code,
        leader_id=known_leader.leader,
        leader_epoch=known_leader.epoch,
        vote_granted=granted,
    )
    topic = q.VoteResponseTopicData(topic_name=TOPIC, partitions=(part,))
    return q.VoteResponse(
        topics=(topic,), node_endpoints=_nodes(q.VoteResponseNodeEndpoint, known_leader), is_unconfirmed=is_unconfirmed
    )


# BeginQuorumEpoch, EndQuorumEpoch -------------------------------------------------------------------------------------


def begin_request(
    cluster_id: str, me: NodeId, voter: ReplicaKey, known_leader: KnownLeader
) -> q.BeginQuorumEpochRequest:
    part = q.BeginQuorumEpochRequestPartitionData(
        partition_index=PARTITION, voter_directory_id=voter.directory, leader_id=me, leader_epoch=known_leader.epoch
    )
    topic = q.BeginQuorumEpochRequestTopicData(topic_name=TOPIC, partitions=(part,))
    leader_endpoints = tuple(
        q.BeginQuorumEpochRequestLeaderEndpoint(name=e.name, host=e.host, port=e.port) for e in known_leader.endpoints
    )
    return q.BeginQuorumEpochRequest(
        cluster_id=cluster_id, voter_id=voter.id, topics=(topic,), leader_endpoints=leader_endpoints
    )


def begin_response(known_leader: KnownLeader, code: ErrorCode) -> q.BeginQuorumEpochResponse:
    part = q.BeginQuorumEpochResponsePartitionData(
        partition_index=PARTITION, error_code=code, leader_id=known_leader.leader, leader_epoch=known_leader.epoch
    )
    topic = q.BeginQuorumEpochResponseTopicData(topic_name=TOPIC, partitions=(part,))
    nodes = _nodes(q.BeginQuorumEpochResponseNodeEndpoint, known_leader)
    return q.BeginQuorumEpochResponse(topics=(topic,), node_endpoints=nodes)


def end_request(
    cluster_id: str, me: NodeId, epoch: int, successors: tuple[ReplicaKey, ...], endpoints: Endpoints
) -> q.EndQuorumEpochRequest:
    part = q.EndQuorumEpochRequestPartitionData(
        partition_index=PARTITION,
        leader_id=me,
        leader_epoch=epoch,
        preferred_successors=tuple(key.id for key in successors),
        preferred_candidates=tuple(
            q.ReplicaInfo(candidate_id=key.id, candidate_directory_id=key.directory) for key in successors
        ),
    )
    topic = q.EndQuorumEpochRequestTopicData(topic_name=TOPIC, partitions=(part,))
    leader_endpoints = tuple(
        q.EndQuorumEpochRequestLeaderEndpoint(name=e.name, host=e.host, port=e.port) for e in endpoints
    )
    return q.EndQuorumEpochRequest(cluster_id=cluster_id, topics=(topic,), leader_endpoints=leader_endpoints)


def end_response(known_leader: KnownLeader, code: ErrorCode) -> q.EndQuorumEpochResponse:
    part = q.EndQuorumEpochResponsePartitionData(
        partition_index=PARTITION, error_code=code, leader_id=known_leader.leader, leader_epoch=known_leader.epoch
    )
    topic = q.EndQuorumEpochResponseTopicData(topic_name=TOPIC, partitions=(part,))
    nodes = _nodes(q.EndQuorumEpochResponseNodeEndpoint, known_leader)
    return q.EndQuorumEpochResponse(topics=(topic,), node_endpoints=nodes)


# Fetch, FetchSnapshot -------------------------------------------------------------------------------------------------


def fetch_request(
    cluster_id: str, me: ReplicaKey, epoch: int, at: tuple[Offset, int], high_watermark: Offset, wait_ms: int, size: int
) -> f.FetchRequest:
    """Build a Fetch request. `at` has the offset to fetch from, and the epoch of the record before it."""
    part = _fetch_partition(
        partition=PARTITION,
        current_leader_epoch=epoch,
        fetch_offset=at[0],
        last_fetched_epoch=max(0, at[1]),
        log_start_offset=0,
        partition_max_bytes=size,
        replica_directory_id=me.directory,
        high_watermark=high_watermark,
    )
    return _fetch(
        cluster_id=cluster_id,
        replica_state=_replica(replica_id=me.id),
        max_wait_ms=wait_ms,
        max_bytes=size,
        topics=(_fetch_topic(topic=TOPIC, topic_id=TOPIC_ID, partitions=(part,)),),
    )


def fetch_response(known_leader: KnownLeader, part: f.PartitionData) -> f.FetchResponse:
    """Build a Fetch response from `part`, and fill in the current leader."""
    part.current_leader = _leader(leader_id=known_leader.leader, leader_epoch=known_leader.epoch)
    topic = _fetched_topic(topic=TOPIC, topic_id=TOPIC_ID, partitions=(part,))
    return _fetched(responses=(topic,), node_endpoints=_nodes(f.NodeEndpoint, known_leader))


def snapshot_request(
    cluster_id: str, me: ReplicaKey, epoch: int, snapshot_id: SnapshotId, position: int, size: int
) -> s.FetchSnapshotRequest:
    part = s.FetchSnapshotRequestPartitionSnapshot(
        partition=PARTITION,
        current_leader_epoch=epoch,
        snapshot_id=s.FetchSnapshotRequestSnapshotId(end_offset=snapshot_id.end, epoch=snapshot_id.epoch),
        position=position,
        replica_directory_id=me.directory,
    )
    topic = s.FetchSnapshotRequestTopicSnapshot(name=TOPIC, partitions=(part,))
    return s.FetchSnapshotRequest(cluster_id=cluster_id, replica_id=me.id, max_bytes=size, topics=(topic,))


def snapshot_response(
    known_leader: KnownLeader, part: s.FetchSnapshotResponsePartitionSnapshot
) -> s.FetchSnapshotResponse:
    """Build a FetchSnapshot response from `part`, and fill in the current leader."""
    part.current_leader = s.LeaderIdAndEpoch(leader_id=known_leader.leader, leader_epoch=known_leader.epoch)
    topic = s.FetchSnapshotResponseTopicSnapshot(name=TOPIC, partitions=(part,))
    return s.FetchSnapshotResponse(topics=(topic,), node_endpoints=_nodes(s.NodeEndpoint, known_leader))


# Voter changes --------------------------------------------------------------------------------------------------------


def update_voter_request(cluster_id: str, epoch: int, me: Voter) -> q.UpdateRaftVoterRequest:
    return q.UpdateRaftVoterRequest(
        cluster_id=cluster_id,
        current_leader_epoch=epoch,
        voter_id=me.key.id,
        voter_directory_id=me.key.directory,
        listeners=tuple(q.UpdateRaftVoterRequestListener(name=e.name, host=e.host, port=e.port) for e in me.endpoints),
        k_raft_version_feature=q.KRaftVersionFeature(
            min_supported_version=me.versions[0], max_supported_version=me.versions[1]
        ),
    )


def update_voter_response(known_leader: KnownLeader, code: ErrorCode) -> q.UpdateRaftVoterResponse:
    host, port = (known_leader.endpoints[0].host, known_leader.endpoints[0].port) if known_leader.endpoints else ("", 0)
    leader = q.CurrentLeader(leader_id=known_leader.leader, leader_epoch=known_leader.epoch, host=host, port=port)
    return q.UpdateRaftVoterResponse(error_code=code, current_leader=leader)


def change_response(adds: bool, code: ErrorCode, why: str | None) -> q.AddRaftVoterResponse | q.RemoveRaftVoterResponse:
    kind = q.AddRaftVoterResponse if adds else q.RemoveRaftVoterResponse
    return kind(error_code=code, error_message=why)


def _nodes[NodeEntry](kind: Callable[..., NodeEntry], known_leader: KnownLeader) -> tuple[NodeEntry, ...]:
    """Return the node endpoints for a response, as structs of the class `kind`.

    The result holds the leader's first listener, which is the quorum's listener. It is empty if the leader or its
    address is unknown.
    """
    if known_leader.leader < 0 or not known_leader.endpoints:
        return ()
    first = known_leader.endpoints[0]
    return (kind(node_id=known_leader.leader, host=first.host, port=first.port),)
