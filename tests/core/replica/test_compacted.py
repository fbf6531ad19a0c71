"""Replicas of a compacted topic, in a cluster of three."""

from typing import Any

from odradek.core.log.commit.watermarks import WATERMARKS_FILE
from odradek.core.maintenance.compaction.choice import purge_end
from odradek.core.records.batch import ZSTD, scan
from odradek.core.records.build import Record, build
from odradek.core.replica import compacted
from odradek.core.wire.placement import (
    AlterPartitionReassignmentsRequest,
    ReassignablePartition,
    ReassignableTopic,
)
from tests.support.compacting import EAGER, LARGE, keyed, read_through
from tests.support.exchanges import TOPIC, altering, creation, produced, production
from tests.support.lab_cluster import LabCluster

COPIED_AGAIN = "replica missed expired tombstones, it is copied again"


class Replicated:
    def __init__(self, factor: int = 3, **settings: str) -> None:
        self.cluster = cluster = LabCluster(3, log_cleaner_backoff_ms="500", replica_fetch_max_bytes="100")
        assert cluster.run(10_000, lambda: cluster.ready)
        request = creation("t", **EAGER, **settings)
        request.topics[0].replication_factor = factor
        assert cluster.request(1, request).topics[0].error_code == 0

    @property
    def state(self) -> Any:
        return next(iter(self.cluster.labs.values())).node.broker.metadata.image.topics["t"].partitions[0]

    def write(self, *batches: str) -> None:
        for text in batches:
            assert (
                produced(self.cluster.request(self.state.leader, production("t", bytes(keyed(text))), 12)).error_code
                == 0
            )
        self.cluster.run(3000)

    def kill(self, node: int) -> int:
        self.cluster.kill(node)
        assert self.cluster.run(60_000, lambda: node not in self.state.isr and self.cluster.controller)
        return node

    def bring_back(self, node: int) -> None:
        self.cluster.up(node)
        assert self.cluster.run(60_000, lambda: node in self.state.isr)
        self.cluster.run(3000)

    def move(self, *nodes: int) -> None:
        topic = ReassignableTopic(name="t", partitions=(ReassignablePartition(partition_index=0, replicas=nodes),))
        self.cluster.request(nodes[0], AlterPartitionReassignmentsRequest(topics=(topic,)))
        assert self.cluster.run(60_000, lambda: self.state.replicas == nodes)

    def read(self, node: int) -> str:
        return read_through(self.cluster.client(node))


def test_a_follower_that_was_away_goes_on_inside_a_filler() -> None:
    topic = Replicated()
    topic.write("b=1", "a=1")
    away = topic.kill(topic.state.isr[-1])
    topic.write("a=2", "a=3", "b", LARGE)
    topic.bring_back(away)
    assert [topic.read(node) for node in (1, 2, 3)] == ["3:a=3 4:b"] * 3
    assert not topic.cluster.labs[away].noted("log of a replica reset")


def test_a_deleted_key_does_not_return_with_a_follower_that_missed_the_tombstone() -> None:
    topic = Replicated(delete_retention_ms="100")
    topic.write("a=1", "b=1")
    away = topic.kill(topic.state.isr[-1])
    topic.write("c=1", "a", LARGE)
    assert topic.read(topic.state.leader) == "1:b=1 2:c=1"
    topic.bring_back(away)
    topic.move(away)
    assert topic.read(away) == "1:b=1 2:c=1"
    assert [note.text for note in topic.cluster.labs[away].notes].count(COPIED_AGAIN) == 1


def test_a_new_replica_copies_a_purged_log_once_and_can_lead() -> None:
    topic = Replicated(1, delete_retention_ms="100")
    topic.write("a=1", "b=1", "c=1", "a", LARGE)
    other = topic.state.leader % 3 + 1
    topic.move(other)
    topic.write("b=2", LARGE)
    assert topic.read(other) == "2:c=1 5:b=2"
    assert not topic.cluster.labs[other].noted(COPIED_AGAIN)


def test_tombstones_wait_for_a_follower_that_began_with_an_empty_log() -> None:
    topic = Replicated(delete_retention_ms="100")
    topic.cluster.run(1000)
    away = topic.kill(topic.state.isr[-1])
    topic.write("a=1", "a", LARGE)
    assert purge_end(topic.cluster.labs[topic.state.leader].node.broker.leader_of("t", 0)) == 0
    assert topic.read(topic.state.leader) == "1:a"
    topic.bring_back(away)
    assert topic.read(topic.state.leader) == ""


def test_after_an_unclean_election_a_replica_gets_back_what_it_removed_for_lost_records() -> None:
    topic = Replicated(2, unclean_leader_election_enable="true")
    topic.cluster.excuses.allow_unclean_elections()
    first, second = topic.state.replicas
    topic.write("b=1", "a=1 c=1")
    topic.kill(second)
    topic.write("a=2", LARGE)
    topic.cluster.kill(first)
    topic.bring_back(second)
    topic.bring_back(first)
    assert topic.read(first) == topic.read(second) == "0:b=1 1:a=1 2:c=1"


def test_a_copy_goes_on_beyond_the_high_watermark_of_a_leader_that_has_just_restarted() -> None:
    topic = Replicated(2, delete_retention_ms="100", min_insync_replicas="1")
    first, second = topic.state.replicas
    topic.write("b=1", "a=1")
    topic.kill(second)
    topic.write("c=1", "a", LARGE)
    topic.cluster.request(first, altering(TOPIC, "t", min_insync_replicas="2"))
    topic.cluster.kill(first)
    topic.cluster.files[first].pop(WATERMARKS_FILE, None)
    topic.bring_back(first)
    assert topic.cluster.run(20_000, lambda: topic.cluster.ready and topic.state.leader == first)
    assert topic.cluster.labs[first].node.broker.leader_of("t", 0).high_watermark == 0
    topic.bring_back(second)
    assert topic.read(second) == "0:b=1 2:c=1"


def test_a_follower_searches_only_the_first_batches_of_a_costly_answer() -> None:
    def thinned(first: int, value: bytes) -> bytearray:
        kept = [Record(first, 0, b"gone", None), Record(first + 1, 0, b"k", value)]
        return build(kept, base_offset=first, last_offset=first + 2, delete_horizon=5, compression=ZSTD)

    small, costly = (memoryview(b"".join(thinned(3 * n, bytes(size)) for n in range(20))) for size in (9, 1 << 20))

    assert compacted.within_work_budget(small) == small
    assert [header.base_offset for _, header in scan(compacted.within_work_budget(costly))] == [0, 3]
    assert not compacted.lacks_deletions(costly)
    assert compacted.lacks_deletions(memoryview(thinned(0, bytes(compacted.UNPACKED_BYTES_MAX))))


def test_a_batch_that_is_too_large_to_search_counts_as_one_whose_tombstones_have_expired(monkeypatch) -> None:
    kept = [Record(0, 0, b"gone", None), Record(1, 0, b"k", bytes(1000))]
    thinned = build(kept, last_offset=2, delete_horizon=5, compression=ZSTD)
    monkeypatch.setattr(compacted, "UNPACKED_BYTES_MAX", 1000)

    inspected = compacted.within_work_budget(memoryview(thinned + thinned))

    assert inspected == thinned
    assert compacted.lacks_deletions(inspected)
