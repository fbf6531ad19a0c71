"""What DescribeQuorum shows."""

from odradek.core.errors import ErrorCode
from odradek.core.raft import messages as m
from odradek.core.raft.describe import describe
from tests.core.raft.raft_world import Plan, World

QUIET = dict.fromkeys(("drop", "double", "crashes", "partitions", "snapshots", "resigns"), 0)


def test_another_partition_than_that_of_the_metadata_is_unknown():
    world = World(1, Plan(**QUIET, seconds=1)).run()
    node = next(iter(world.all()))
    part = m.q.DescribeQuorumRequestPartitionData(partition_index=1)
    topic = m.q.DescribeQuorumRequestTopicData(topic_name=m.TOPIC, partitions=(part,))
    answer = describe(node.raft, m.q.DescribeQuorumRequest(topics=(topic,)), node.world.now)
    (told,) = answer.topics[0].partitions
    assert (answer.error_code, told.partition_index, told.error_code) == (0, 1, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
