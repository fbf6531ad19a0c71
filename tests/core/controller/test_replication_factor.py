"""These tests check that the replicas which a reassignment adds do not count in a topic's replication factor."""

import pytest

from odradek.core.controller.state.records import PartitionChangeRecord
from odradek.core.wire.topics import CreatableTopic, CreatePartitionsAssignment, CreatePartitionsTopic


@pytest.mark.parametrize("assignments", [None, (CreatePartitionsAssignment(broker_ids=(1, 2)),)])
def test_partitions_that_are_added_during_a_reassignment_get_the_usual_number_of_replicas(cluster_of, assignments):
    cluster = cluster_of(3)
    cluster.commit(cluster.controller.create_topics([CreatableTopic(name="t", num_partitions=1, replication_factor=2)]))
    topic = cluster.image.topics["t"]
    old = topic.partitions[0].replicas
    new = tuple({0, 1, 2} - set(old))
    move = PartitionChangeRecord(
        topic_id=topic.topic_id, partition_id=0, replicas=(*old, *new), adding_replicas=new, removing_replicas=old[:1]
    )
    cluster.image.apply(move)

    growth = CreatePartitionsTopic(name="t", count=2, assignments=assignments)
    (result,) = cluster.commit(cluster.controller.create_partitions([growth]))

    assert not result.error_code
    assert [len(partition.replicas) for partition in topic.partitions] == [3, 2]
