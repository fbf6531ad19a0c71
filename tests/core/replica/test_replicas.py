"""The role that the metadata gives a replica, and what happens to the previous one."""

from typing import Any

from odradek.core.base.machine import Out
from odradek.core.controller.state.image import PartitionImage
from odradek.core.errors import ErrorCode
from odradek.core.replica.context import ReplicaContext
from odradek.core.replica.follower import Follower
from odradek.core.replica.leader import Leader
from odradek.core.replica.replicas import REVIEWS_PER_LAG_MAX, Replicas
from odradek.core.types import MS, NodeId
from odradek.core.wire.fetch import PartitionData
from tests.core.replica.replica_bench import CONFIG, HERE, ME, SECOND, Bench, Ways


class Site(Ways):
    """A node with one log."""

    def __init__(self) -> None:
        super().__init__()
        self.replicas = Replicas(ReplicaContext(ME, {}, CONFIG), self.way_to, self.way_to, None)  # type: ignore[arg-type]
        self.log = self.world.create("t")

    def assign(self, leader: NodeId, epoch: int, partition_epoch: int = 1, **more: Any) -> Leader | Follower:
        known = PartitionImage((ME, SECOND), (ME, SECOND), leader, epoch, partition_epoch)._replace(**more)
        out = Out()
        replica = self.replicas.assign(HERE, "t", self.log, known, self.world.now, out, reports_high_watermark=True)
        self.replicas.fetchers.send_due_fetches(self.world.now, out)
        return replica


def test_the_role_changes_with_the_epoch_and_the_high_watermark_stays() -> None:
    site = Site()
    leader = site.assign(ME, 1)
    assert isinstance(leader, Leader)
    assert leader.reports_high_watermark
    assert site.assign(ME, 1, 2) is leader
    assert leader.partition_epoch == 2
    site.world.append("t", Bench()._batch(3)[0].obj, epoch=1)  # type: ignore[arg-type]
    site.world.run()
    leader.high_watermark = 2
    follower = site.assign(SECOND, 2)
    assert isinstance(follower, Follower)
    assert (follower.high_watermark, leader.failure) == (2, ErrorCode.NOT_LEADER_OR_FOLLOWER)
    assert site.assign(SECOND, 2) is follower
    assert [node for node, _ in site.asked] == [SECOND]


def test_a_higher_minimum_counts_before_a_smaller_isr_that_comes_with_it() -> None:
    site = Site()
    leader = site.assign(ME, 1)
    site.world.append("t", Bench()._batch(3)[0].obj, epoch=1)  # type: ignore[arg-type]
    site.world.run()
    alone = PartitionImage((ME, SECOND), (ME,), ME, 1, 2)
    site.replicas.assign(HERE, "t", site.log, alone, site.world.now, Out(), min_isr=2)
    assert leader.high_watermark == 0
    site.replicas.assign(HERE, "t", site.log, alone, site.world.now, Out(), min_isr=1)
    assert leader.high_watermark == 3


def test_without_a_leader_no_fetch_is_sent() -> None:
    site = Site()
    assert isinstance(site.assign(NodeId(-1), 1), Follower)
    assert site.asked == []


def test_a_replica_of_a_damaged_log_serves_nothing() -> None:
    site = Site()
    site.log.quarantine("rot", Out())
    assert site.assign(ME, 1).failure is ErrorCode.KAFKA_STORAGE_ERROR


def test_a_leader_with_a_damaged_log_asks_for_an_isr_without_itself() -> None:
    site = Site()
    leader = site.assign(ME, 1)
    site.log.quarantine("rot", Out())
    out = Out()
    assert site.replicas.damaged("t", site.world.now, out) is leader
    assert [replica.node for fact in out.facts for replica in fact.isr] == [SECOND]
    assert site.replicas.damaged("another", site.world.now, Out()) is None


def test_a_damaged_log_is_kept_until_the_new_leader_has_answered() -> None:
    site = Site()
    site.assign(ME, 1)
    site.log.quarantine("rot", Out())
    follower = site.assign(SECOND, 2, 2, isr=(SECOND,))
    assert site.log.quarantined, "the elected broker may have lost its disk"
    follower.on_response(follower.position(site.world.now.mono), PartitionData(), site.world.now, Out())
    assert site.log.quarantined == ""


def test_a_dropped_replica_is_removed_and_its_log_may_still_move() -> None:
    site = Site()
    follower = site.assign(SECOND, 1)
    site.replicas.moved("t", site.world.now, Out())
    site.replicas.drop(HERE, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, Out())
    assert follower.failure is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    site.replicas.moved("t", site.world.now, Out())
    assert (site.replicas.by_partition, site.replicas.by_log) == ({}, {})


def test_a_leader_checks_its_followers_every_half_of_the_allowed_lag_and_when_one_has_used_it_up() -> None:
    site = Site()
    assert site.replicas.deadline is None
    site.assign(ME, 1)
    half = CONFIG.lag_ms * MS // 2
    for wait in (half, half, CONFIG.lag_ms * MS // REVIEWS_PER_LAG_MAX, half):
        assert site.replicas.deadline == site.world.now.mono + wait
        site.world.pass_time(CONFIG.lag_ms // 2)
        site.replicas.wake(site.world.now, Out())


def test_without_followers_there_is_no_check_of_them() -> None:
    site = Site()
    known = PartitionImage((ME,), (ME,), ME, 1, 1)
    site.replicas.assign(HERE, "t", site.log, known, site.world.now, Out())
    assert site.replicas.deadline is None
    known = PartitionImage((ME, SECOND), (ME,), ME, 1, 2)
    site.replicas.assign(HERE, "t", site.log, known, site.world.now, Out())
    assert site.replicas.deadline is not None
    site.replicas.drop(HERE, ErrorCode.NOT_LEADER_OR_FOLLOWER, Out())
    site.replicas.review_isr(site.world.now, Out())
    assert site.replicas.deadline is None


def test_a_log_with_an_epoch_that_never_began_is_quarantined() -> None:
    site = Site()
    site.world.append("t", Bench()._batch(3)[0].obj, epoch=2097154)  # type: ignore[arg-type]
    site.world.run()

    assert site.assign(ME, 8).failure == ErrorCode.KAFKA_STORAGE_ERROR
    assert "leader epoch 2097154" in site.log.quarantined
