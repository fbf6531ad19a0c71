"""One of three nodes returns with an earlier state of its disk, on the same boot of its machine."""

from copy import deepcopy

import pytest

from odradek.core.base.notes import UNCLEAN_ELECTION
from odradek.core.cluster import log_reports
from odradek.core.controller.partitions.leaders import UNCLEAN
from odradek.core.controller.state.image import NO_LEADER
from odradek.core.log.commit.watermarks import WRITE_DELAY_MS
from odradek.core.log.store import log_name
from odradek.core.raft.voting import WITHOUT_ALL_VOTERS
from odradek.core.replica.follower import LEADER_LACKS_COMMITTED
from odradek.core.types import TopicPartition
from odradek.core.wire.placement import (
    AlterPartitionReassignmentsRequest,
    ElectLeadersRequest,
    ReassignablePartition,
    ReassignableTopic,
)
from odradek.sim.walkthroughs.replication.scripted_brokers import assigned_topic
from tests.support.exchanges import batch, production
from tests.support.lab_cluster import LabCluster

SEPARATE_CONTROLLER = {1: "broker", 2: "broker", 3: "broker", 4: "controller"}
WENT_BACK = "went-back-in-time"


class Cluster(LabCluster):
    """The topic `t` has the replicas 1, 2 and 3, and one record."""

    def __init__(self, roles=None, min_isr=2, partitions=1, **settings):
        super().__init__(4 if roles else 3, roles, boot_id="boot", min_insync_replicas=str(min_isr), **settings)
        assert self.run(20_000, lambda: self.ready)
        self.request(1, assigned_topic("t", [(1, 2, 3)] * partitions, timeout_ms=5_000))
        self.topic_id = self.image.topics["t"].topic_id
        self.write()

    @property
    def image(self):
        return self.labs[self.controller].node.broker.metadata.image

    @property
    def state(self):
        return self.image.topics["t"].partitions[0]

    def write(self):
        response = self.request(self.state.leader, production("t", batch(b"record")), 9)
        assert response.responses[0].partition_responses[0].error_code == 0

    def ends(self, nodes=(1, 2, 3)):
        return [self.labs[node].node.store.logs[log_name(TopicPartition(self.topic_id, 0))].end for node in nodes]

    def shut_down(self, *nodes):
        for node in nodes:
            self.run(1_000)
            self.stop(node)
            assert self.run(20_000, lambda node=node: self.labs[node].node.life.halted)
            self.kill(node)

    def crash(self, *nodes):
        for node in nodes:
            self.kill(node)

    def start(self, *nodes, gap_ms=500):
        for node in nodes:
            self.up(node)
            self.run(gap_ms)

    def settle(self):
        assert self.run(30_000, lambda: self.ready and self.controller and len(self.state.isr) == 3)

    def reassign(self, *replicas):
        topic = ReassignableTopic(name="t", partitions=(ReassignablePartition(partition_index=0, replicas=replicas),))
        self.request(self.controller, AlterPartitionReassignmentsRequest(topics=(topic,), timeout_ms=5_000))
        self.run(3_000)
        assert self.state.replicas == replicas

    def noted(self, text):
        return any(lab.noted(text) for lab in self.labs.values())

    def faults(self):
        return {key for lab in self.labs.values() for key in lab.node.broker.observations.current}

    def snapshot_and_write(self, node, stores_watermark=True):
        """Return a copy of a node's disk, after a further record has made it outdated."""
        snapshot = deepcopy(self.files[node])
        self.write()
        self.run(WRITE_DELAY_MS + 1_000 if stores_watermark else 0)
        return snapshot


@pytest.mark.parametrize("restored", [1, 2, 3])
@pytest.mark.parametrize("outage", ["only this node", "stopped", "killed", "killed at once"])
@pytest.mark.parametrize("is_clean", [False, True])
def test_a_restored_disk_costs_no_record(restored, outage, is_clean):
    cluster = Cluster()
    if is_clean:
        cluster.shut_down(restored)
    snapshot = deepcopy(cluster.files[restored])
    if is_clean:
        cluster.start(restored)
        cluster.settle()
    cluster.write()
    cluster.run(WRITE_DELAY_MS + 1_000 if outage in ("killed", "only this node") else 0)
    others = [node for node in (1, 2, 3) if node != restored and outage != "only this node"]
    (cluster.shut_down if outage == "stopped" else cluster.crash)(*others, restored)

    cluster.files[restored] = snapshot
    cluster.start(restored, *others)
    cluster.settle()

    assert cluster.ends() == [2, 2, 2]
    assert not cluster.noted(UNCLEAN_ELECTION)
    if is_clean or restored == 1 or outage != "killed at once":  # Otherwise it looks like a follower that lagged.
        assert cluster.faults() == {(restored, WENT_BACK)}


@pytest.mark.parametrize("end", [Cluster.crash, Cluster.shut_down])
def test_an_ordinary_restart_of_all_nodes_neither_waits_nor_reports_a_fault(end, monkeypatch):
    monkeypatch.setattr(log_reports, "REPORTED_LOGS_MAX", 2)
    cluster = Cluster(partitions=7)
    end(cluster, 1, 2, 3)

    cluster.start(1, 2, 3, gap_ms=0)
    assert cluster.run(5_000, lambda: cluster.ready)
    cluster.run(10)

    assert all(state.leader != NO_LEADER for _, _, state in cluster.image.partitions())
    cluster.settle()
    assert not cluster.faults()
    assert not cluster.noted(WITHOUT_ALL_VOTERS)


def test_an_eligible_replica_that_has_not_restarted_takes_over_without_a_wait():
    cluster = Cluster(SEPARATE_CONTROLLER, replica_lag_time_max_ms="1000")
    cluster.shut_down(3)
    cluster.cut = {(2, 1)}
    cluster.request(1, production("t", batch(b"uncommitted")), 9)
    assert cluster.run(5_000, lambda: cluster.state.elr == (2,))

    cluster.kill(1)
    assert cluster.run(5_000, lambda: cluster.state.leader != 1)

    assert cluster.run(1, lambda: cluster.state.leader == 2)


def with_restored_leader(stores_watermark=True, **settings):
    """The brokers have died in the order 3, 2, 1. Then the last leader, broker 1, has lost the second record."""
    cluster = Cluster(SEPARATE_CONTROLLER, **settings)
    snapshot = cluster.snapshot_and_write(1, stores_watermark)
    for node in (3, 2, 1):
        cluster.kill(node)
        assert cluster.run(5_000, lambda node=node: node not in cluster.state.isr)
    cluster.files[1] = snapshot
    return cluster


@pytest.mark.parametrize("unclean", ["false", "true"])
@pytest.mark.parametrize("intact", [2, 3])
def test_the_ends_protect_a_record_above_the_stored_watermarks(intact, unclean):
    cluster = with_restored_leader(stores_watermark=False, unclean_leader_election_enable=unclean)

    cluster.start(1, intact)
    cluster.run(6_000)

    assert cluster.ends((1, intact)) == [2, 2]
    assert not cluster.noted(UNCLEAN_ELECTION)


@pytest.mark.parametrize("operator_decides", [False, True])
def test_a_partition_waits_for_its_last_complete_eligible_replica(operator_decides):
    cluster = with_restored_leader()
    cluster.start(1, 3)
    cluster.run(10_000)
    assert (cluster.state.leader, cluster.state.elr) == (NO_LEADER, (2,))

    if operator_decides:
        cluster.request(1, ElectLeadersRequest(election_type=UNCLEAN, topic_partitions=None))
    cluster.start(2)
    cluster.settle()

    assert cluster.ends() == [2, 2, 2]


@pytest.mark.parametrize("min_isr", [1, 2])
def test_a_leader_gives_way_to_a_replica_that_returns_with_committed_records(min_isr):
    cluster = with_restored_leader(min_isr=min_isr)
    cluster.start(1, gap_ms=6_000)
    assert cluster.state.leader == 1

    cluster.start(2, 3)
    cluster.settle()

    assert cluster.noted(LEADER_LACKS_COMMITTED)
    assert cluster.ends() == [2, 2, 2]
    assert cluster.faults() == {(1, WENT_BACK)}


@pytest.mark.parametrize(("stopped", "end"), [((), 3), ((1,), 2)])
def test_two_histories_hold_the_partition_until_an_operator_chooses_one(stopped, end):
    cluster = with_restored_leader(min_isr=1)
    cluster.start(1, gap_ms=6_000)
    cluster.write()
    cluster.write()

    cluster.start(2, 3, gap_ms=8_000)
    assert (cluster.state.leader, cluster.ends()) == (NO_LEADER, [3, 2, 2])
    assert (1, "conflicting-logs") in cluster.faults()

    cluster.shut_down(*stopped)
    cluster.excuses.allow_unclean_elections()
    cluster.request(2, ElectLeadersRequest(election_type=UNCLEAN, topic_partitions=None))
    cluster.start(*stopped)
    cluster.settle()
    assert cluster.ends() == [end] * 3


@pytest.mark.parametrize("end", [Cluster.crash, Cluster.shut_down])
def test_a_leader_that_restarts_alone_serves_what_was_committed(end):
    cluster = Cluster(SEPARATE_CONTROLLER)
    cluster.run(WRITE_DELAY_MS if end is Cluster.crash else 0)
    end(cluster, 3, 2)
    assert cluster.run(5_000, lambda: cluster.state.isr == (1,))
    end(cluster, 1)

    cluster.start(1, gap_ms=6_000)

    leader = cluster.labs[1].node.broker.topics["t"].leaders[0]
    assert (leader.under_min_isr, leader.high_watermark) == (True, 1)


def test_a_lost_disk_is_reported():
    cluster = Cluster(SEPARATE_CONTROLLER)
    cluster.kill(2)
    cluster.files[2] = {}

    cluster.start(2)

    assert (2, "lost-disk") in cluster.faults()


@pytest.mark.parametrize(("late_ms", "survives"), [(4_500, True), (12_000, False)])
def test_a_restored_voter_and_one_that_lags_wait_a_while_for_the_third(late_ms, survives):
    cluster = Cluster()
    cluster.shut_down(3)
    cluster.run(3_000)
    snapshot = deepcopy(cluster.files[1])
    cluster.request(1, assigned_topic("new", [(2,)], timeout_ms=5_000))
    cluster.run(WRITE_DELAY_MS)
    assert "new" in cluster.image.topics
    cluster.crash(1, 2)
    cluster.files[1] = snapshot

    cluster.start(1, 3, gap_ms=0)
    cluster.run(late_ms)
    cluster.start(2)
    cluster.settle()

    assert ("new" in cluster.image.topics) == survives
    assert ((2, "lost-metadata") in cluster.faults()) == cluster.noted(WITHOUT_ALL_VOTERS) == (not survives)


@pytest.mark.parametrize("away", [(2, 3), (3,), (1, 2)])
def test_a_replica_that_moves_away_and_back_has_lost_nothing(away):
    cluster = Cluster()
    cluster.run(1_000)

    cluster.reassign(*away)
    cluster.reassign(1, 2, 3)

    assert cluster.ends() == [1, 1, 1]
    assert not cluster.faults()


def test_a_former_leader_that_has_lost_records_is_reported_if_a_reassignment_has_kept_its_replica():
    cluster = Cluster(SEPARATE_CONTROLLER, min_isr=1)
    snapshot = cluster.snapshot_and_write(1)
    cluster.crash(1)
    assert cluster.run(20_000, lambda: cluster.state.leader == 2)
    cluster.reassign(2, 1, 3)

    cluster.files[1] = snapshot
    cluster.start(1, gap_ms=5_000)

    assert (1, WENT_BACK) in cluster.labs[2].node.broker.observations.current
