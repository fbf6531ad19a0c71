"""A change of leader that the cluster chooses costs no record with acks=1, or says what it has cut."""

import pytest

from odradek.core.base.notes import ACKNOWLEDGED_CUT, HAND_OVER_FORCED
from odradek.core.controller.state.image import NO_LEADER
from odradek.core.errors import ErrorCode
from odradek.core.metadata.elections import STALLED_MS
from odradek.core.replica.hand_over import PAUSE_MS, PUT_OFF, RETRY_MS
from odradek.core.types import MS
from odradek.core.wire import placement
from odradek.core.wire.keys import ApiKey
from tests.support.bad_machines import BadMachines
from tests.support.exchanges import batch, produced, production
from tests.support.lab import Act

OLD, NEW, THIRD = 2, 3, 4
FORCED_STOP_MS = 10_000
QUICK_STOP_MS = 500
SESSION_MS = 9000


class Cluster(BadMachines):
    """Node 1 is the controller. OLD leads the topic "t", which has one record with acks=1."""

    def __init__(self, **settings):
        self.is_delayed = lambda node, conn, target, frame: False
        """Decides whether a frame, and all behind it, stay in the network for now."""
        super().__init__(4, roles={1: "controller", OLD: "broker", NEW: "broker", THIRD: "broker"}, **settings)
        self.create("t", [OLD, NEW, THIRD])
        self.acknowledge()
        self.run(100)

    def _deliver(self, node, lab, conn):
        frames, other = lab.sent[conn], self.pairs.get((node, conn))
        is_delayed = frames and other and self.is_delayed(node, conn, other[0], frames[0])
        return not is_delayed and super()._deliver(node, lab, conn)

    def delay_records(self, *followers):
        self.is_delayed = lambda node, conn, target, frame: node == OLD and target in followers and b"value" in frame

    def delay_election(self):
        self.is_delayed = lambda node, conn, target, frame: conn < 0 and frame[5] == ApiKey.ALTER_PARTITION

    def send(self):
        client = self.client(OLD)
        client.send(production("t", batch(b"value"), acks=1, timeout_ms=30_000), 12)
        return client

    def acknowledge(self):
        assert produced(self.send().take()).error_code == ErrorCode.NONE

    @property
    def leader(self):
        return self.partition("t").leader

    def replica(self, node):
        return self.labs[node].node.broker.topics["t"].leaders[0]

    def has_halted(self, node):
        return self.labs[node].node.life.halted

    def stop_quickly(self, node):
        self.stop(node)
        assert self.run(QUICK_STOP_MS, lambda: self.has_halted(node))
        assert not self.labs[node].noted(HAND_OVER_FORCED)
        self.kill(node)

    def fence(self, node):
        """Cut a broker off from the controller until it is fenced. It still reaches the other brokers."""
        self.cut |= {(node, 1), (1, node)}
        assert self.run(SESSION_MS + 1000, lambda: self.image.brokers[node].fenced)
        self.run(100)

    def unfence(self, node):
        self.cut -= {(node, 1), (1, node)}
        self.disconnect(node)
        assert self.run(3000, lambda: not self.image.brokers[node].fenced)

    def forced_offsets(self):
        """Return the first and the last offset of each forced hand-over that OLD has logged."""
        notes = [note for note in self.labs[OLD].notes if note.text == HAND_OVER_FORCED]
        return [(note.fields["first_offset"], note.fields["last_offset"]) for note in notes]

    def reassign(self, replicas):
        target = placement.ReassignablePartition(partition_index=0, replicas=replicas)
        topic = placement.ReassignableTopic(name="t", partitions=(target,))
        client = self.client(THIRD)
        client.send(placement.AlterPartitionReassignmentsRequest(topics=(topic,)))
        self.run(0)

    def elect(self, **fields):
        client = self.client(THIRD)
        client.send(placement.ElectLeadersRequest(topic_partitions=None, **fields))
        return client

    def begin(self, cause):
        """Give OLD a cause to hand over."""
        if cause == "stop":
            self.stop(OLD)
        elif cause == "impairment":
            broker = self.labs[OLD].node.broker
            broker.timers.set(Act(lambda now, out: broker.replicas.space_changed(True, now, out)), self.mono)
        elif cause == "reassignment":
            self.reassign((NEW, THIRD))
        else:
            self.reassign((NEW, OLD, THIRD))
        return self.elect() if cause == "request" else None


def lagging(cause, followers=(NEW, THIRD)):
    """Return a cluster in which OLD should hand over, while these followers lack its second record."""
    cluster = Cluster(leader_imbalance_check_interval_seconds="1" if cause == "balance" else "300")
    cluster.delay_records(*followers)
    cluster.acknowledge()
    cluster.begin(cause)
    return cluster


@pytest.mark.parametrize("cause", ["stop", "impairment", "request", "reassignment", "balance"])
def test_writes_go_on_until_the_successor_is_close_and_none_is_lost(cause):
    cluster = lagging(cause)
    assert not cluster.run(1500, lambda: cluster.leader != OLD)
    cluster.acknowledge()
    cluster.delay_records()

    assert cluster.run(500, lambda: cluster.leader == NEW)
    assert cluster.replica(NEW).log.end == 3
    assert not cluster.labs[OLD].noted(HAND_OVER_FORCED)
    assert not cluster.partition("t").removing


@pytest.mark.parametrize("cause", ["stop", "impairment", "request", "reassignment"])
def test_an_idle_partition_moves_at_once(cause):
    cluster = Cluster()
    cluster.begin(cause)

    assert cluster.run(5, lambda: cluster.leader == NEW)


def test_a_requested_election_reports_its_hand_over_as_a_success():
    cluster = Cluster()
    client = cluster.begin("request")

    assert cluster.run(50, client.responses_waiting)
    assert [result.error_code for result in client.take().replica_election_results[0].partition_result] == [0]


def test_a_stopping_leader_chooses_the_follower_that_has_everything():
    cluster = lagging("stop", [NEW])

    assert cluster.run(500, lambda: cluster.leader == THIRD)
    assert cluster.replica(THIRD).log.end == 2


@pytest.mark.parametrize(
    ("cause", "limit_ms"), [("stop", FORCED_STOP_MS), ("impairment", 3000), ("request", STALLED_MS)]
)
def test_a_forced_hand_over_says_what_it_cuts(cause, limit_ms):
    cluster = lagging(cause)
    assert not cluster.run(limit_ms - 100, lambda: cluster.leader != OLD)
    assert cluster.run(500, lambda: cluster.leader == NEW)
    cluster.run(500)

    (forced,) = [note for note in cluster.labs[OLD].notes if note.text == HAND_OVER_FORCED]
    assert [forced.fields[name] for name in ("first_offset", "last_offset", "reason")] == [1, 1, cause]
    assert cluster.labs[OLD].noted(ACKNOWLEDGED_CUT)
    observer = cluster.labs[1 if cause == "stop" else OLD]
    assert (OLD, "forced-hand-over") in observer.node.broker.observations.current


def paused(cause):
    """Return a cluster in which OLD has just paused, and its followers do not get its last record."""
    cluster = lagging(cause)
    assert cluster.run(1100, lambda: cluster.replica(OLD).context.hand_overs.by_leader)
    cluster.run(1)
    cluster.delay_records()
    cluster.run(0)
    cluster.delay_records(NEW, THIRD)
    cluster.acknowledge()
    assert cluster.run(100, lambda: cluster.replica(OLD).is_paused)
    return cluster


def test_the_next_attempt_pauses_no_writes_while_the_successor_still_lags():
    cluster = paused("reassignment")
    cluster.run(PAUSE_MS + 100)
    cluster.delay_records()
    cluster.run(100)
    cluster.delay_records(NEW, THIRD)
    cluster.acknowledge()

    assert not cluster.run(RETRY_MS + 1000, lambda: cluster.replica(OLD).is_paused)


@pytest.mark.parametrize("lagging_followers", [(), (NEW,)])
def test_an_election_for_balance_is_put_off_if_it_would_cut_records(lagging_followers):
    cluster = lagging("preference", lagging_followers)
    client = cluster.elect(may_put_off=True)

    assert cluster.run(STALLED_MS + 500, client.responses_waiting)
    (result,) = client.take().replica_election_results[0].partition_result
    expected = (OLD, ErrorCode.PREFERRED_LEADER_NOT_AVAILABLE) if lagging_followers else (NEW, ErrorCode.NONE)
    assert (cluster.leader, result.error_code) == expected
    assert not cluster.labs[OLD].noted(HAND_OVER_FORCED)


@pytest.mark.parametrize("cause", ["reassignment", "balance"])
def test_a_pause_that_fails_ends_by_itself_and_the_move_is_put_off(cause):
    cluster = paused(cause)
    held = cluster.send()

    assert not cluster.run(PAUSE_MS - 1, held.responses_waiting)
    assert cluster.run(2, held.responses_waiting)
    assert produced(held.take()).base_offset == 3
    assert cluster.labs[OLD].noted(PUT_OFF)
    assert not cluster.run(STALLED_MS + 1000, lambda: cluster.leader != OLD)
    cluster.delay_records()
    assert cluster.run(RETRY_MS, lambda: cluster.leader == NEW)
    assert cluster.replica(NEW).log.end == 4


def test_a_held_request_is_sent_to_the_successor():
    cluster = Cluster()
    cluster.delay_election()
    cluster.begin("reassignment")
    cluster.run(100)
    held = cluster.send()
    cluster.delay_records()

    assert cluster.run(100, held.responses_waiting)
    result = produced(held.take())
    assert (result.error_code, result.current_leader.leader_id) == (ErrorCode.NOT_LEADER_OR_FOLLOWER, NEW)


def test_while_the_controller_may_still_elect_only_committed_records_are_acknowledged():
    cluster = Cluster()
    cluster.delay_election()
    cluster.begin("reassignment")
    cluster.run(PAUSE_MS + 100)
    committed = cluster.send()
    assert cluster.run(100, committed.responses_waiting)
    assert produced(committed.take()).base_offset == 1

    uncommitted = cluster.send()
    cluster.delay_records(NEW, THIRD)
    assert cluster.run(100, uncommitted.responses_waiting)
    assert produced(uncommitted.take()).error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
    assert cluster.replica(NEW).log.end == 2


def test_brokers_that_stop_together_do_not_wait_for_each_other():
    cluster = Cluster()
    for node in (OLD, NEW, THIRD):
        cluster.stop(node)

    assert cluster.run(1000, lambda: all(cluster.labs[node].node.life.halted for node in (OLD, NEW, THIRD)))
    assert not any(lab.noted(HAND_OVER_FORCED) for lab in cluster.labs.values())


def without_followers(lacks_record=True):
    """Return a cluster whose followers are fenced. NEW stays eligible, and may lack a record with acks=1."""
    cluster = Cluster()
    cluster.fence(THIRD)
    cluster.fence(NEW)
    cluster.delay_records(*[NEW] * lacks_record, THIRD)
    cluster.acknowledge()
    cluster.run(100)
    assert (cluster.partition("t").isr, cluster.partition("t").elr) == ((OLD,), (NEW,))
    return cluster


def test_a_stopping_leader_waits_for_a_fenced_replica_that_can_be_elected():
    cluster = without_followers()
    cluster.stop(OLD)
    assert not cluster.run(2000, lambda: cluster.has_halted(OLD))
    cluster.unfence(NEW)
    assert not cluster.run(1000, lambda: cluster.leader != OLD)
    cluster.delay_records()

    assert cluster.run(1000, lambda: cluster.leader == NEW)
    assert cluster.replica(NEW).log.end == 2
    assert not cluster.forced_offsets()


def test_a_stop_is_forced_and_reported_if_the_fenced_replica_does_not_return():
    cluster = without_followers()
    cluster.stop(OLD)

    assert not cluster.run(FORCED_STOP_MS - 100, lambda: cluster.has_halted(OLD))
    assert cluster.run(QUICK_STOP_MS, lambda: cluster.has_halted(OLD))
    assert cluster.forced_offsets() == [(1, 1)]
    assert (OLD, "forced-hand-over") in cluster.labs[1].node.broker.observations.current


def test_a_stopping_leader_waits_for_no_fenced_replica_that_has_everything_or_cannot_be_elected():
    without_followers(lacks_record=False).stop_quickly(OLD)


@pytest.mark.parametrize("is_dead", [False, True], ids=["stopped", "dead"])
def test_the_last_broker_of_a_cluster_that_stops_waits_for_none_of_the_others(is_dead):
    cluster = Cluster()
    if is_dead:
        cluster.kill(THIRD)
        assert cluster.run(SESSION_MS + 1000, lambda: cluster.image.brokers[THIRD].fenced)
    else:
        cluster.stop_quickly(THIRD)
    cluster.stop_quickly(NEW)
    cluster.acknowledge()
    cluster.run(100)

    cluster.stop_quickly(OLD)
    assert not cluster.labs[1].node.broker.observations.current


def released_without_third():
    """Return a cluster in which OLD is released, and THIRD, which it has not counted, lacks a record with acks=1. The
    controller has not learned of the release yet."""
    cluster = Cluster(min_insync_replicas="3")
    cluster.stop_quickly(THIRD)
    cluster.acknowledge()
    cluster.run(100)
    cluster.fence(NEW)
    hand_overs = cluster.replica(OLD).context.hand_overs
    cluster.labs[OLD].node.broker.timers.set(
        Act(lambda now, out: hand_overs.stop([cluster.replica(OLD)], now.mono + FORCED_STOP_MS * MS, now, out)),
        cluster.mono,
    )
    assert cluster.run(100, lambda: hand_overs.is_released(cluster.replica(OLD)))
    cluster.delay_records(THIRD)
    cluster.up(THIRD)
    assert cluster.run(3000, lambda: not cluster.image.brokers[THIRD].fenced)
    return cluster


def test_a_replica_that_the_release_has_not_counted_joins_the_isr_only_with_every_record():
    cluster = released_without_third()
    assert not cluster.run(2000, lambda: THIRD in cluster.partition("t").isr)
    cluster.delay_records()

    assert cluster.run(1000, lambda: THIRD in cluster.partition("t").isr)


@pytest.mark.parametrize(("successor", "reported"), [(THIRD, [(1, 1)]), (NEW, []), (NO_LEADER, [])])
def test_a_released_leader_reports_the_election_of_a_replica_that_it_has_not_counted(successor, reported):
    cluster = released_without_third()
    leader = cluster.replica(OLD)
    replace = Act(lambda now, out: leader.context.hand_overs.replaced(leader, successor, out))
    cluster.labs[OLD].node.broker.timers.set(replace, cluster.mono)
    cluster.run(1)

    assert cluster.forced_offsets() == reported


def test_cancelling_the_addition_of_the_leader_loses_nothing():
    cluster = Cluster(min_insync_replicas="1")
    cluster.reassign((THIRD,))
    cluster.run(100)
    cluster.kill(NEW)
    cluster.reassign((OLD, NEW))
    cluster.run(2000)
    cluster.elect()
    assert cluster.run(100, lambda: cluster.leader == OLD)
    cluster.run(100)
    cluster.delay_records(THIRD)
    cluster.acknowledge()

    cluster.reassign(None)
    assert not cluster.run(500, lambda: cluster.leader != OLD)
    cluster.delay_records()
    assert cluster.run(500, lambda: cluster.partition("t").replicas == (THIRD,))
    assert cluster.replica(THIRD).log.end == 2
