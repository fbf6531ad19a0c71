"""Tiered topics in a cluster: replicas that begin at the tiered end, and the producers that they get from the store."""

import pytest

from odradek.core import effects as ef
from odradek.core.errors import ErrorCode
from odradek.core.events import UNAVAILABLE
from odradek.core.wire.offsets import OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic
from tests.support.exchanges import TOPIC, altering, batch
from tests.support.tiers import CHECK_MS, TieredCluster, fails, value


def by_producer(sequence):
    return batch(value(sequence), producer_id=7, producer_epoch=0, base_sequence=sequence)


def test_a_new_follower_copies_only_what_is_not_uploaded_and_needs_no_store_for_that():
    cluster = TieredCluster(local_retention_bytes="-1")
    cluster.fill(62)
    node = cluster.followers[0]
    cluster.kill(node)
    cluster.files[node].clear()
    cluster.up(node).fail = fails(UNAVAILABLE)
    cluster.settle()
    assert (cluster.log(node).earliest, cluster.log(node).start, cluster.log(node).end, cluster.log().start) == (
        0,
        60,
        62,
        0,
    )


def test_a_replica_that_is_elected_with_a_short_log_keeps_the_uploaded_offsets():
    """KAFKA-15241, KAFKA-15351.  A consumer learns from the store where the lost records began."""
    cluster = TieredCluster(replicas=2, unclean_leader_election_enable="true")
    cluster.fill(12)
    old, (new,) = cluster.leader, cluster.followers
    epoch = cluster.log().latest_epoch
    cluster.kill(new)
    cluster.fill(31)
    assert cluster.delete_before(17).error_code == 0
    cluster.kill(old)
    cluster.up(new)
    assert cluster.run(400_000, lambda: cluster.leader == new)
    assert (cluster.log().earliest, cluster.log().start, cluster.log().end) == (17, 40, 40)

    cluster.fill(30)
    cluster.up(old)
    cluster.settle()
    assert cluster.read(old, 17) == cluster.read(new, 17) == list(map(value, range(17, 70)))
    asked = OffsetForLeaderTopic(topic="t", partitions=(OffsetForLeaderPartition(leader_epoch=epoch),))
    ends = [
        cluster.request(new, OffsetForLeaderEpochRequest(topics=(asked,))).topics[0].partitions[0] for _ in range(2)
    ]
    assert (ends[-1].error_code, ends[-1].end_offset, cluster.log().start) == (0, 40, 65)


def test_a_follower_with_other_records_before_the_local_start_of_its_leader_is_emptied():
    cluster = TieredCluster(replicas=2, unclean_leader_election_enable="true", local_retention_bytes="-1")
    cluster.fill(3)
    old, (new,) = cluster.leader, cluster.followers
    cluster.kill(new)
    cluster.labs[old].fail = fails(UNAVAILABLE)
    for _ in range(40):
        cluster.produce(batch(b"lost" * 25))
    cluster.kill(old)
    cluster.up(new)
    assert cluster.run(400_000, lambda: cluster.leader == new)
    cluster.fill(29)
    cluster.request(new, altering(TOPIC, "t", local_retention_bytes="1500"))
    cluster.run(2 * CHECK_MS)
    assert cluster.log().start == 20

    cluster.up(old)
    cluster.settle()
    assert cluster.read(old) == list(map(value, range(32)))


@pytest.mark.parametrize("restarts", [False, True])
def test_a_leader_that_lacks_the_uploaded_producers_holds_them_back_until_it_has_them(restarts):
    cluster = TieredCluster(replicas=2)
    old, (new,) = cluster.leader, cluster.followers
    cluster.kill(new)
    for sequence in range(3):
        assert cluster.produce(by_producer(sequence)).base_offset == sequence
    cluster.fill(30)
    for _ in range(1 + restarts):
        cluster.up(new).fail = fails(UNAVAILABLE, ef.GetObject)
        cluster.settle()
    cluster.kill(old)
    assert cluster.run(60_000, lambda: cluster.leader == new)

    assert cluster.produce(by_producer(2)).error_code == ErrorCode.KAFKA_STORAGE_ERROR
    assert cluster.produce(batch(b"x", producer_id=8, producer_epoch=0, base_sequence=0)).base_offset == 33
    cluster.labs[new].fail = fails(None)
    cluster.run(2 * CHECK_MS)
    assert [cluster.produce(by_producer(sequence)).base_offset for sequence in (1, 2, 3)] == [1, 2, 34]


def test_records_that_are_deleted_are_served_by_no_follower():
    cluster = TieredCluster()
    cluster.fill(40)
    assert cluster.delete_before(21).low_watermark == 21
    assert [cluster.log(node).earliest for node in (1, 2, 3)] == [21, 21, 21]


def test_settings_that_change_while_a_node_is_down_reach_its_logs():
    cluster = TieredCluster(remote_storage_enable="false")
    node = cluster.followers[0]
    cluster.fill(40)
    cluster.kill(node)
    cluster.request(cluster.leader, altering(TOPIC, "t", remote_storage_enable="true"))
    cluster.run(3 * CHECK_MS)
    cluster.up(node)
    cluster.settle()
    assert cluster.read(node) == list(map(value, range(40)))
    assert cluster.log(node).start == 35


def test_the_retry_of_an_uploaded_batch_is_held_back_even_if_its_producer_has_a_later_local_batch():
    cluster = TieredCluster(replicas=2)
    old, (new,) = cluster.leader, cluster.followers
    cluster.kill(new)
    cluster.produce(by_producer(0))
    cluster.fill(30)
    cluster.produce(by_producer(1))
    cluster.up(new).fail = fails(UNAVAILABLE, ef.GetObject)
    cluster.settle()
    cluster.kill(old)
    assert cluster.run(60_000, lambda: cluster.leader == new)

    assert cluster.produce(by_producer(1)).base_offset == 31
    assert cluster.produce(by_producer(0)).error_code == ErrorCode.KAFKA_STORAGE_ERROR
    cluster.labs[new].fail = fails(None)
    cluster.run(2 * CHECK_MS)
    assert [cluster.produce(by_producer(sequence)).base_offset for sequence in range(3)] == [0, 31, 32]


@pytest.mark.parametrize("has_expired", [False, True])
def test_a_new_follower_takes_an_uploaded_producer_unless_it_has_expired(has_expired):
    cluster = TieredCluster(replicas=2)
    (new,) = cluster.followers
    cluster.kill(new)
    assert cluster.produce(by_producer(0)).error_code == 0
    cluster.fill(12)
    cluster.node_settings[new] = {"producer.id.expiration.ms": "1000" if has_expired else "3600000"}

    cluster.up(new)
    cluster.settle()

    assert not cluster.log(new).producers.partial
    assert list(cluster.log(new).producers.table) == ([] if has_expired else [7])
