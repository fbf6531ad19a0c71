"""A new topic begins above the leader epochs of the deleted topics of its name, so that running consumers rewind."""

import pytest

from odradek.core.controller.state import level
from odradek.core.controller.state import records as r
from odradek.core.controller.state.image import FORMER_TOPICS_LEVEL, FORMER_TOPICS_MAX, Image
from odradek.core.controller.state.view import Decision
from odradek.core.wire.topics import CreatePartitionsTopic, DeleteTopicState
from tests.core.controller.controller_bench import Cluster
from tests.core.controller.test_topic_policy import mirroring
from tests.support.exchanges import booted, create, deletion

WITHOUT_TRASH = -1
LAST_EPOCH = 1


def delete(cluster, *names, at=1):
    cluster.commit(cluster.controller.delete_topics([DeleteTopicState(name=name) for name in names], at))


def empty_trash(cluster):
    cluster.commit(Decision(tuple(r.EraseTopicRecord(topic_id=topic_id) for topic_id in cluster.image.trash), None))


def with_deleted_topic(at=1, feature_level=level.NEWEST):
    """Of the two partitions of the deleted topic "t", only the second has had an election."""
    cluster = Cluster(2)
    cluster.image.apply(r.FeatureLevelRecord(name=level.FEATURE, feature_level=feature_level))
    partition = cluster.topic((0, 1), (1, 0))
    cluster.fence(1)
    assert (partition(0).leader_epoch, partition(1).leader_epoch) == (0, LAST_EPOCH)
    delete(cluster, "t", at=at)
    return cluster


def first_epoch(cluster, name="t"):
    return cluster.topic((0,), name=name)(0).leader_epoch


def test_only_a_topic_with_a_deleted_namesake_begins_above_epoch_0():
    cluster = with_deleted_topic()

    assert first_epoch(cluster) == LAST_EPOCH + 1
    assert first_epoch(cluster, "unused") == 0


def test_added_partitions_begin_above_the_namesake_too():
    cluster = with_deleted_topic()
    partition = cluster.topic((0,))

    cluster.commit(cluster.controller.create_partitions([CreatePartitionsTopic(name="t", count=2, assignments=None)]))

    assert partition(1).leader_epoch == LAST_EPOCH + 1


def test_added_partitions_begin_in_the_first_epoch_of_a_topic_that_was_restored_under_another_name():
    """In a lower epoch, all commits there would count as positions in the namesake."""
    cluster = with_deleted_topic(WITHOUT_TRASH)
    cluster.topic((0,))
    delete(cluster, "t")
    (deleted,) = cluster.image.trash.values()
    cluster.commit(Decision(tuple(deleted._replace(name="u").records()), None))

    (added,) = cluster.controller.create_partitions(
        [CreatePartitionsTopic(name="u", count=2, assignments=None)]
    ).records

    assert added.leader_epoch == cluster.image.topics["u"].recreation.first_epoch == LAST_EPOCH + 1


@pytest.mark.parametrize("at", [1, WITHOUT_TRASH])
def test_the_epoch_outlasts_the_trash_and_is_in_snapshots(at):
    cluster = with_deleted_topic(at)
    empty_trash(cluster)

    from_snapshot = Image(cluster.image.cluster_id)
    for record in cluster.image.records():
        from_snapshot.apply(r.decode(r.encode(record)))

    assert from_snapshot == cluster.image == cluster.image.copy()
    assert first_epoch(cluster) == LAST_EPOCH + 1


def test_the_epoch_stays_when_its_topic_is_restored_under_another_name():
    cluster = with_deleted_topic()
    (deleted,) = cluster.image.trash.values()

    cluster.commit(Decision(tuple(deleted._replace(name="renamed").records()), None))

    assert first_epoch(cluster) == LAST_EPOCH + 1


def test_the_replay_of_an_earlier_level_remembers_no_topic_that_its_snapshots_lack():
    cluster = with_deleted_topic(feature_level=FORMER_TOPICS_LEVEL - 1)
    empty_trash(cluster)

    assert not any(isinstance(record, r.FormerTopicRecord) for record in cluster.image.records())


def test_the_oldest_name_is_forgotten_beyond_the_limit():
    cluster = with_deleted_topic(WITHOUT_TRASH)
    names = [f"t{number}" for number in range(FORMER_TOPICS_MAX)]

    cluster.create(*names)
    delete(cluster, *names, at=WITHOUT_TRASH)

    assert list(cluster.image.former_topics) == names


def test_a_copy_that_keeps_its_offsets_begins_in_epoch_0_and_so_do_its_added_partitions():
    lab, client = booted()
    create(client, "t")
    client.request(deletion("t"))

    assert client.request(mirroring("t", 1)).topics[0].error_code == 0

    controller = lab.node.broker.metadata.controller
    (added,) = controller.create_partitions([CreatePartitionsTopic(name="t", count=2, assignments=None)]).records
    assert (controller.image.topics["t"].partitions[0].leader_epoch, added.leader_epoch) == (0, 0)
