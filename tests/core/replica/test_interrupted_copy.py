"""The copy of a compacted partition goes on after an election or a restart, unless it has missed a deletion."""

import pytest

from odradek.core.base.notes import REPLICA_MISSED_TOMBSTONES
from odradek.core.log.partition.state import CompactedCopy
from odradek.core.log.producers.producer_txns import TxnMarker, marker_batch
from odradek.core.records import thin
from odradek.core.records.batch import place, scan
from odradek.core.replica import compacted
from odradek.core.wire.placement import AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic
from tests.core.log.log_world import World, filled
from tests.core.replica.test_compacted import Replicated
from tests.support.compacting import LARGE, keyed
from tests.support.exchanges import BROKER, altering


def half_copied():
    """Return a topic with expired tombstones, and a new replica that has its first records."""
    topic = Replicated(2, delete_retention_ms="100", follower_replication_throttled_replicas="*")
    topic.write(*(f"k{number}=1 old{number}" for number in range(12)), LARGE)
    cluster = topic.cluster
    [new] = {1, 2, 3} - set(topic.state.replicas)
    cluster.request(new, altering(BROKER, str(new), follower_replication_throttled_rate="150"))
    move = ReassignableTopic(name="t", partitions=(ReassignablePartition(replicas=(*topic.state.replicas, new)),))
    cluster.request(new, AlterPartitionReassignmentsRequest(topics=(move,)))
    replicas = cluster.labs[new].node.broker.replicas
    assert cluster.run(10_000, lambda: any(6 <= replica.log.durable < 20 for replica in replicas.by_log.values()))
    return topic, new


@pytest.mark.parametrize("victim", ["leader", "follower"])
def test_a_copy_goes_on_past_tombstones_that_had_expired_before_it_began(victim):
    topic, new = half_copied()
    topic.bring_back(topic.kill(new if victim == "follower" else topic.state.leader))
    assert topic.cluster.run(60_000, lambda: new in topic.state.isr)
    assert not topic.cluster.labs[new].noted(REPLICA_MISSED_TOMBSTONES)
    assert topic.read(new) == topic.read(topic.state.leader) != ""


def test_a_copy_begins_again_if_one_of_its_keys_was_deleted_and_the_tombstone_has_expired():
    topic, new = half_copied()
    topic.kill(new)
    topic.write("k0", "later=1", LARGE)
    leader = topic.state.leader
    topic.cluster.kill(leader)
    topic.cluster.up(new)
    assert topic.cluster.run(90_000, lambda: new in topic.state.isr)
    assert topic.cluster.labs[new].noted(REPLICA_MISSED_TOMBSTONES)
    assert topic.read(new).startswith("2:k1=1")


@pytest.mark.parametrize("ending", [World.stop, World.kill, World.power])
def test_a_leader_that_has_compacted_less_is_recorded_before_its_batches_are_taken(ending):
    world = filled(2)
    log = world.log("t")
    log.record_copy(CompactedCopy(100, 0), world.now)
    world.rest()
    assert compacted.copy_after(log, 200, 1) == log.copy
    log.record_copy(compacted.copy_after(log, 50, 1), world.now)
    assert not log.takes_batches
    world.run()
    assert log.takes_batches
    assert ending(world).log("t").copy == CompactedCopy(50, 0)


@pytest.mark.parametrize(
    ("fetched", "taken"),
    [("data purged commit", 3), ("data purged abort", 1), ("data purged data", 1), ("abort purged data purged", 3)],
)
def test_a_purged_batch_may_be_the_marker_of_a_transaction_that_was_open_at_the_interruption(fetched, taken):
    world = filled(0)
    world.append("t", keyed("a=1", producer_id=7, producer_epoch=0, base_sequence=0, transactional=True))
    log = world.log("t")
    log.copy = CompactedCopy(4, 0)
    kinds = {outcome: marker_batch(TxnMarker(7, 0, outcome == "commit", 0), 0) for outcome in ("commit", "abort")}
    kinds |= {"data": keyed("b=1"), "purged": thin.filler(0, 1, 0, True)}
    batches = bytearray()
    for offset, kind in enumerate(fetched.split(), 1):
        place(kinds[kind], offset, 0)
        batches += kinds[kind]
    assert len(list(scan(compacted.resumable_part(memoryview(batches), log, log.end)))) == taken
