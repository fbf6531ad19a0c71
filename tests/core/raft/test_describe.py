"""What DescribeQuorum shows."""

from odradek.core.base.machine import Out
from odradek.core.errors import ErrorCode
from odradek.core.raft import messages as m
from odradek.core.raft.describe import describe
from odradek.core.raft.leader import RaftLeader
from tests.core.raft.raft_world import Plan, World

QUIET = dict.fromkeys(("drop", "double", "crashes", "partitions", "snapshots", "resigns"), 0)


def test_only_a_leader_describes_voters_and_observers():
    world = World(1, Plan(**QUIET, seconds=2, observers=1)).run()
    leader = next(node for node in world.all() if isinstance(node.raft.role, RaftLeader))
    request = m.q.DescribeQuorumRequest(
        topics=(
            m.q.DescribeQuorumRequestTopicData(
                topic_name=m.TOPIC, partitions=(m.q.DescribeQuorumRequestPartitionData(partition_index=0),)
            ),
        )
    )
    part = describe(leader.raft, request, leader.world.now).topics[0].partitions[0]
    assert [state.replica_id for state in part.current_voters] == [1, 2, 3]
    ends = {state.replica_id: state.log_end_offset for state in part.current_voters}
    assert ends[leader.id] == leader.raft.log.end and part.high_watermark == leader.raft.high_watermark
    assert sorted(ends.values())[1] >= leader.raft.high_watermark
    assert [state.replica_id for state in part.observers] == [4]
    leader.raft.resign(leader.raft.epoch, leader.world.now, Out())
    part = describe(leader.raft, request, leader.world.now).topics[0].partitions[0]
    assert part.error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER


def test_another_partition_than_that_of_the_metadata_is_unknown():
    world = World(1, Plan(**QUIET, seconds=1)).run()
    node = next(iter(world.all()))
    part = m.q.DescribeQuorumRequestPartitionData(partition_index=1)
    topic = m.q.DescribeQuorumRequestTopicData(topic_name=m.TOPIC, partitions=(part,))
    answer = describe(node.raft, m.q.DescribeQuorumRequest(topics=(topic,)), node.world.now)
    (told,) = answer.topics[0].partitions
    assert (answer.error_code, told.partition_index, told.error_code) == (0, 1, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
