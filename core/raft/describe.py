"""This module builds the DescribeQuorum response from the leader's view of the replicas.

Invariant: only the leader describes the quorum; nothing is changed.
"""

from __future__ import annotations

from odradek.core.errors import ErrorCode
from odradek.core.raft import messages as m
from odradek.core.raft.leader import RaftLeader
from odradek.core.raft.raft import Raft
from odradek.core.raft.voters import ReplicaKey
from odradek.core.types import NO_OFFSET, NO_TIMESTAMP, Now
from odradek.core.wire import quorum as q


def describe(raft: Raft, request: q.DescribeQuorumRequest, now: Now) -> q.DescribeQuorumResponse:
    """Describe the voters and observers, with their log end offsets and the wall times of their last fetches.

    The error is NOT_LEADER_OR_FOLLOWER on any node but the leader, and UNKNOWN_TOPIC_OR_PARTITION for any topic but
    that of the metadata.
    """
    leader = raft.role
    if m.only_partition(request) is None:
        return _unknown(request)
    part = q.DescribeQuorumResponsePartitionData(
        partition_index=m.PARTITION, leader_id=raft.leader, leader_epoch=raft.epoch, high_watermark=NO_OFFSET
    )
    if isinstance(leader, RaftLeader):
        own_key = raft.key
        voters = [(own_key if voter.key.id == own_key.id else voter.key) for voter in raft.voters.voters]
        observers = [key for key in leader.replica_progress if not raft.voters.has(key) and key != own_key]
        if not raft.is_voter:
            observers.append(own_key)
        part.high_watermark = raft.high_watermark
        part.current_voters = tuple(_state(raft, leader, key, now) for key in voters)
        part.observers = tuple(_state(raft, leader, key, now) for key in sorted(observers))
    else:
        part.error_code = ErrorCode.NOT_LEADER_OR_FOLLOWER
    nodes = tuple(
        q.Node(
            node_id=voter.key.id,
            listeners=tuple(
                q.DescribeQuorumResponseListener(name=e.name, host=e.host, port=e.port) for e in voter.endpoints
            ),
        )
        for voter in raft.voters.voters
    )
    topic = q.DescribeQuorumResponseTopicData(topic_name=m.TOPIC, partitions=(part,))
    return q.DescribeQuorumResponse(topics=(topic,), nodes=nodes)


def _unknown(request: q.DescribeQuorumRequest) -> q.DescribeQuorumResponse:
    """Return UNKNOWN_TOPIC_OR_PARTITION for each requested partition, or at the top level if there is none."""
    code = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    topics = tuple(
        q.DescribeQuorumResponseTopicData(
            topic_name=topic.topic_name,
            partitions=tuple(
                q.DescribeQuorumResponsePartitionData(partition_index=partition.partition_index, error_code=code)
                for partition in topic.partitions
            ),
        )
        for topic in request.topics
        if topic.partitions
    )
    return q.DescribeQuorumResponse(topics=topics, error_code=ErrorCode.NONE if topics else code)


def _state(raft: Raft, leader: RaftLeader, key: ReplicaKey, now: Now) -> q.ReplicaState:
    if key == raft.key:
        end, fetched, caught_up = raft.log.end, now.wall, now.wall
    else:
        progress = leader.progress_of(key)
        end = NO_OFFSET if progress is None else progress.end
        fetched = NO_TIMESTAMP if progress is None else progress.last_fetch_wall
        caught_up = NO_TIMESTAMP if progress is None else progress.caught_up_wall
    return q.ReplicaState(
        replica_id=key.id,
        replica_directory_id=key.directory,
        log_end_offset=end,
        last_fetch_timestamp=fetched,
        last_caught_up_timestamp=caught_up,
    )
