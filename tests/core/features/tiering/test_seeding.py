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
    town = TieredCluster(local_retention_bytes="-1")
    town.fill(62)
    node = town.followers[0]
    town.kill(node)
    town.files[node].clear()
    town.up(node).fail = fails(UNAVAILABLE)
    town.settle()
    assert (town.log(node).earliest, town.log(node).start, town.log(node).end, town.log().start) == (0, 60, 62, 0)


def test_a_replica_that_is_elected_with_a_short_log_keeps_the_uploaded_offsets():
    """KAFKA-15241, KAFKA-15351.  A consumer learns from the store where the lost records began."""
    town = TieredCluster(replicas=2, unclean_leader_election_enable="true")
    town.fill(12)
    old, (new,) = town.leader, town.followers
    epoch = town.log().latest_epoch
    town.kill(new)
    town.fill(31)
    assert town.delete_before(17).error_code == 0
    town.kill(old)
    town.up(new)
    assert town.run(400_000, lambda: town.leader == new)
    assert (town.log().earliest, town.log().start, town.log().end) == (17, 40, 40)

    town.fill(30)
    town.up(old)
    town.settle()
    assert town.read(old, 17) == town.read(new, 17) == list(map(value, range(17, 70)))
    asked = OffsetForLeaderTopic(topic="t", partitions=(OffsetForLeaderPartition(leader_epoch=epoch),))
    ends = [town.request(new, OffsetForLeaderEpochRequest(topics=(asked,))).topics[0].partitions[0] for _ in range(2)]
    assert (ends[-1].error_code, ends[-1].end_offset, town.log().start) == (0, 40, 65)


def test_a_follower_with_other_records_before_the_local_start_of_its_leader_is_emptied():
    town = TieredCluster(replicas=2, unclean_leader_election_enable="true", local_retention_bytes="-1")
    town.fill(3)
    old, (new,) = town.leader, town.followers
    town.kill(new)
    town.labs[old].fail = fails(UNAVAILABLE)
    for _ in range(40):
        town.produce(batch(b"lost" * 25))
    town.kill(old)
    town.up(new)
    assert town.run(400_000, lambda: town.leader == new)
    town.fill(29)
    town.request(new, altering(TOPIC, "t", local_retention_bytes="1500"))
    town.run(2 * CHECK_MS)
    assert town.log().start == 20

    town.up(old)
    town.settle()
    assert town.read(old) == list(map(value, range(32)))


@pytest.mark.parametrize("restarts", [False, True])
def test_a_leader_that_lacks_the_uploaded_producers_holds_them_back_until_it_has_them(restarts):
    town = TieredCluster(replicas=2)
    old, (new,) = town.leader, town.followers
    town.kill(new)
    for sequence in range(3):
        assert town.produce(by_producer(sequence)).base_offset == sequence
    town.fill(30)
    for _ in range(1 + restarts):
        town.up(new).fail = fails(UNAVAILABLE, ef.GetObject)
        town.settle()
    town.kill(old)
    assert town.run(60_000, lambda: town.leader == new)

    assert town.produce(by_producer(2)).error_code == ErrorCode.KAFKA_STORAGE_ERROR
    assert town.produce(batch(b"x", producer_id=8, producer_epoch=0, base_sequence=0)).base_offset == 33
    town.labs[new].fail = fails(None)
    town.run(2 * CHECK_MS)
    assert [town.produce(by_producer(sequence)).base_offset for sequence in (1, 2, 3)] == [1, 2, 34]


def test_records_that_are_deleted_are_served_by_no_follower():
    town = TieredCluster()
    town.fill(40)
    assert town.delete_before(21).low_watermark == 21
    assert [town.log(node).earliest for node in (1, 2, 3)] == [21, 21, 21]


def test_settings_that_change_while_a_node_is_down_reach_its_logs():
    town = TieredCluster(remote_storage_enable="false")
    node = town.followers[0]
    town.fill(40)
    town.kill(node)
    town.request(town.leader, altering(TOPIC, "t", remote_storage_enable="true"))
    town.run(3 * CHECK_MS)
    town.up(node)
    town.settle()
    assert town.read(node) == list(map(value, range(40)))
    assert town.log(node).start == 35
