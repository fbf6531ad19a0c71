"""Large Produce requests wait for offset commits only in a saturated cluster whose consumers are behind."""

from string import ascii_lowercase

import pytest

from odradek.core.connections.commit_priority import PAUSE_FACTOR
from odradek.core.connections.committers import RECENT_MS
from odradek.core.types import MS
from odradek.core.wire.membership import FindCoordinatorRequest
from tests.support.exchanges import batch, committing, creation, fetching, produced, production
from tests.support.lab_cluster import LabCluster

LARGE = batch(bytes(20_000))
COMMIT_INTERVAL_MS = 10


class Shop:
    """Three nodes with the partition t-0, its producer, a consumer that has fetched once, and a group that commits
    offsets of the partition `committed`. With `pauses_help`, the leader takes for granted what it would otherwise
    measure."""

    def __init__(self, consumed=True, pauses_help=True, committed=("t", 0), **settings):
        self.group = "g"
        self.committed = committed
        self.cluster = cluster = LabCluster(3, **settings)
        assert cluster.run(10_000, lambda: cluster.ready)
        for topic in ("t", "other"):
            request = creation(topic, 2)
            request.topics[0].replication_factor = 3
            cluster.request(1, request)
        for _ in range(2):  # The first request creates the topic of the offsets.
            cluster.request(1, FindCoordinatorRequest(key="g"), 3)
            cluster.run(500)
        self.leader = next(node for node, lab in cluster.labs.items() if lab.node.broker.local_leader("t", 0))
        self.producer = cluster.client(self.leader)
        self.produce_in(0)
        self.consumer = cluster.client(self.leader)
        if consumed:
            self.consumer.request(fetching("t", (0, 0)), 12)
        self.produce_in(0)  # From now on, the leader looks for the commits of the partition.
        self.priority = cluster.labs[self.leader].node.broker.commit_priority
        if pauses_help:
            self.priority._gain.allows_pause = lambda offsets, now: True

    def commit(self):
        topic, index = self.committed
        request = committing(self.group, topic, 1)
        request.topics[0].partitions[0].partition_index = index
        coordinator = self.cluster.request(1, FindCoordinatorRequest(key=self.group), 3).node_id
        assert self.cluster.request(coordinator, request, 9).topics[0].partitions[0].error_code == 0

    def send(self, data=LARGE, **more):
        self.producer.send(production("t", data, **more), 12)

    def produce_in(self, duration_ms):
        """Produce a large batch whose replication takes this long. An offset is committed meanwhile."""
        self.send()
        self.cluster.advance_to(self.cluster.mono + duration_ms * MS)
        self.commit()
        self.cluster.run(0)
        assert produced(self.producer.take()).error_code == 0

    def response_delay_ms(self, commits=True):
        began = self.cluster.mono
        for _ in range(100):
            if self.cluster.run(COMMIT_INTERVAL_MS, self.producer.responses_waiting):
                return (self.cluster.mono - began) // MS
            if commits:
                self.commit()
        raise AssertionError("the producer gets no response")


@pytest.mark.parametrize(("duration_ms", "pause_ms"), [(0, 0), (20, 60), (50, 150), (400, 500)])
def test_a_pause_lasts_three_times_as_long_as_the_last_request_up_to_the_setting(duration_ms, pause_ms):
    shop = Shop()
    shop.produce_in(duration_ms)

    shop.send()

    assert shop.response_delay_ms() == pause_ms
    assert shop.priority.held_ns == pause_ms * MS


def test_a_producer_that_rests_between_its_requests_never_waits():
    shop = Shop()
    for _ in range(5):
        shop.produce_in(10)
        shop.cluster.run(PAUSE_FACTOR * 10)

    assert shop.priority.held_ns == 0


def test_a_pause_ends_when_no_offsets_are_committed():
    shop = Shop()
    shop.produce_in(50)

    shop.send()

    assert shop.response_delay_ms(commits=False) == 50


@pytest.mark.parametrize(("group", "pause_ms"), [("g", 150), ("unrelated", 50)])
def test_only_the_group_of_the_partition_keeps_a_pause_going_with_other_offsets(group, pause_ms):
    shop = Shop()
    shop.produce_in(50)
    shop.group, shop.committed = group, ("other", 0)

    shop.send()

    assert shop.response_delay_ms() == pause_ms


@pytest.mark.parametrize("is_coordinator", [True, False])
def test_the_leader_sees_the_commits_of_a_group_wherever_its_coordinator_is(is_coordinator):
    shop = Shop()

    def is_at_leader(group):
        return shop.cluster.request(1, FindCoordinatorRequest(key=group), 3).node_id == shop.leader

    shop.group = next(group for group in ascii_lowercase[7:] if is_at_leader(group) == is_coordinator)
    shop.produce_in(50)
    shop.send()

    assert shop.response_delay_ms() == 150


def test_commits_are_no_longer_read_when_the_large_requests_have_ended():
    shop = Shop()
    observers = shop.cluster.labs[shop.leader].node.broker.replicas.context.append_observers
    assert observers

    shop.cluster.run(RECENT_MS)
    shop.commit()

    assert not observers


def test_a_pause_ends_when_the_consumer_has_caught_up():
    shop = Shop()
    shop.produce_in(50)
    shop.send()

    shop.cluster.client(shop.leader).send(fetching("t", (0, 3), wait_ms=500), 12)

    assert shop.response_delay_ms() == 10


@pytest.mark.parametrize(
    ("setup", "request_fields"),
    [
        ({"consumed": False}, {}),
        ({"committed": ("other", 0)}, {}),
        ({"committed": ("t", 1)}, {}),
        ({"produce_yield_max_ms": "0"}, {}),
        ({}, {"data": batch(b"small")}),
        ({}, {"acks": 1}),
    ],
    ids=[
        "no consumer",
        "commits of another topic",
        "commits of another partition",
        "switched off",
        "small request",
        "acks=1",
    ],
)
def test_other_requests_do_not_wait(setup, request_fields):
    shop = Shop(**setup)
    shop.produce_in(50)

    shop.send(**request_fields)

    assert shop.response_delay_ms() == 0


def test_waiting_requests_keep_their_order_and_begin_no_further_pause():
    shop = Shop()
    shop.produce_in(50)
    for data in (LARGE, batch(b"small"), LARGE):
        shop.send(data)

    assert shop.response_delay_ms() == 150
    shop.cluster.run(0)
    assert [produced(shop.producer.take()).base_offset for _ in range(3)] == [3, 4, 5]
    shop.send()
    assert shop.response_delay_ms() == 0


def test_a_connection_that_closes_during_a_pause_leaves_nothing_behind():
    shop = Shop()
    shop.produce_in(50)
    shop.send()

    shop.producer.close()
    shop.cluster.run(200)

    broker = shop.cluster.labs[shop.leader].node.broker
    assert broker.local_leader("t", 0).log.end == 3
    assert broker.scheduler.suspended == broker.scheduler.lanes == {}


def test_a_consumer_that_has_left_holds_no_producer_back():
    shop = Shop()
    shop.consumer.close()
    shop.produce_in(50)

    shop.send()

    assert shop.response_delay_ms() == 0


@pytest.mark.parametrize(("commit_ms_in_a_pause", "is_paused"), [(10, True), (50, False)])
def test_pauses_go_on_only_if_they_make_commits_faster(commit_ms_in_a_pause, is_paused):
    shop = Shop(pauses_help=False)

    def work_for(duration_ms):
        """Each request takes 50 ms, and so does a commit beside it. Returns the time that the producer was held."""
        end, held_before = shop.cluster.mono + duration_ms * MS, shop.priority.held_ns
        while shop.cluster.mono < end:
            shop.send()
            shop.cluster.advance_to(shop.cluster.mono + 50 * MS)
            shop.commit()
            while not shop.cluster.run(commit_ms_in_a_pause, shop.producer.responses_waiting):
                shop.commit()
            shop.cluster.run(0)
            assert produced(shop.producer.take()).error_code == 0
        return shop.priority.held_ns - held_before

    assert work_for(450) == 0
    assert work_for(1_800) > 0
    assert (work_for(3_000) > 0) == is_paused


@pytest.mark.parametrize(("duration_ms", "decoded"), [(0, 0), (50, 1)])
def test_a_large_request_leaves_the_fast_path_only_during_a_pause(duration_ms, decoded):
    shop = Shop()
    session = shop.cluster.labs[shop.leader].node.broker.sessions[shop.producer.conn]
    before = session.decoded_produces
    shop.produce_in(duration_ms)

    shop.send()

    assert session.decoded_produces - before == decoded
