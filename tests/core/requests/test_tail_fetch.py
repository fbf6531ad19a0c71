"""The fast path for followers and consumers sends what the general path sends, and keeps the rules of that path."""

from random import Random

import pytest

from odradek.core.cluster.inter_broker import InterBrokerClient
from odradek.core.errors import ErrorCode
from odradek.core.requests.fetch import handler, tail
from odradek.core.requests.fetch.consumer_tail import ConsumerTailFetch
from odradek.core.requests.fetch.follower_tail import FollowerTailFetch
from odradek.core.requests.fetch.general import FetchCall
from odradek.core.requests.fetch.replica_view import ReplicaView
from odradek.core.requests.fetch.tail import TailFetch
from odradek.core.wire.fetch import ReplicaState
from odradek.core.wire.plain_fetch import PLAIN_VERSION
from odradek.sim.clients import messages
from tests.support.exchanges import (
    altering,
    batch,
    create,
    creation,
    deletion,
    fetched,
    fetched_records,
    fetching,
    produce,
    production,
)
from tests.support.lab_cluster import LabCluster
from tests.support.patches import count_calls
from tests.support.secured import SETTINGS, as_user, grant, granting, limit, revoking, secured
from tests.support.tailing import SteadyConsumer, transact

TOPICS = ("a", "b")
PARTITIONS = 4
TOPIC = 2
"""The resource type of a topic's settings."""


class RecordedCluster(LabCluster):
    """A cluster that keeps every frame between its nodes, with the time."""

    def __init__(self, **settings):
        self.frames = []
        super().__init__(3, **settings)
        assert self.run(20_000, lambda: self.ready)

    def carries(self, source, conn, target, frame):
        self.frames.append((self.mono, source, target, frame))
        return super().carries(source, conn, target, frame)

    def create(self, name, partitions=PARTITIONS):
        request = creation(name, partitions, segment_bytes="1048576")
        request.topics[0].replication_factor = 3
        self.request(1, request)

    def leader_of(self, name, index):
        state = self.labs[1].node.broker.metadata.image.topics[name].partitions[index]
        return state.leader if state.leader > 0 else 1


class Consumer:
    """A consumer that reads all partitions of one topic at one node in a fetch session, and keeps the responses."""

    def __init__(self, cluster, node, name, version):
        self.cluster, self.node, self.name, self.version = cluster, node, name, version
        self.lab = None

    def poll(self):
        if self.lab is not self.cluster.labs[self.node] or self.topic_id not in self.lab.node.broker.topics_by_id:
            self.lab, self.client = self.cluster.labs[self.node], self.cluster.client(self.node)
            topic = self.lab.node.broker.topics.get(self.name)
            self.topic_id = bytes(16) if topic is None else topic.id
            self.session, self.epoch = 0, 0
            led = [index for index in range(PARTITIONS) if self.lab.node.broker.local_leader(self.name, index)]
            self.send([(index, 0) for index in led])
        elif self.client.responses_waiting():
            self.cluster.frames.append((self.cluster.mono, self.lab.sent[self.client.conn][0]))
            response = self.client.take()
            self.session, self.epoch = response.session_id, self.epoch + 1
            results = [data for topic in response.responses for data in topic.partitions]
            self.send(
                [(data.partition_index, next_offset(data)) for data in results if data.records or data.error_code]
            )

    def send(self, offsets):
        session = (self.session, self.epoch)
        request = fetching("", *offsets, wait_ms=500, part_bytes=100_000, topic_id=self.topic_id, session=session)
        self.client.send(request, self.version)


def next_offset(data):
    return max(0, data.log_start_offset) if data.error_code else fetched_records(data)[-1].offset + 1


def live(seed):
    """Produce to and consume from a cluster, in which something unusual happens now and then."""
    rng = Random(seed)
    cluster = RecordedCluster(replica_fetch_max_bytes="150000", replica_lag_time_max_ms="2000")
    for name in TOPICS:
        cluster.create(name)
    consumers = [Consumer(cluster, node, name, 14 + node + seed % 2) for node in cluster.labs for name in TOPICS]
    for _ in range(250):
        name, index, node = rng.choice(TOPICS), rng.randrange(PARTITIONS), rng.choice((2, 3))
        client = cluster.client(cluster.leader_of(name, index))
        match rng.randrange(100):
            case 0:
                client.send(messages.delete_records((name, index), -1))
            case 1:
                cluster.request(1, altering(TOPIC, name, leader_replication_throttled_replicas=rng.choice(("*", None))))
            case 2:
                cluster.disconnect(node)
            case 3:
                cluster.kill(node)
                cluster.run(rng.choice((0, 12_000)))
                cluster.up(node)
                cluster.run(3_000)
            case 4:
                cluster.request(1, deletion(name))
                cluster.create(name)
            case 5:
                cluster.client(node).send(fetching(name, (index, 0), wait_ms=300, min_bytes=1 << 20), 12)
            case 6:
                cluster.cut.add((node, 1))
                cluster.run(1_500)
                cluster.cut.clear()
                cluster.disconnect(node)
        for _ in range(rng.choice((1, 1, 1, 3))):
            client.send(production(name, batch(bytes(rng.choice((10, 10, 200, 20_000, 90_000)))), index), 12)
        cluster.run(rng.choice((0, 0, 0, 5, 5, 700)))
        for consumer in consumers:
            if rng.random() < 0.8:
                consumer.poll()
    return cluster


@pytest.mark.parametrize("seed", range(4))
@pytest.mark.interpreted
def test_nodes_send_the_same_bytes_at_the_same_times_on_both_paths(seed, monkeypatch):
    responses = [count_calls(monkeypatch, reader, "respond") for reader in (FollowerTailFetch, ConsumerTailFetch)]
    fast = live(seed)
    monkeypatch.setattr(handler, "needs_tail_fetch", lambda *_: False)
    monkeypatch.setattr(InterBrokerClient, "send_plain_fetch", lambda *_: False)

    general = live(seed)

    assert all(served.count(True) > 30 and False in served for served in responses)
    assert fast.frames == general.frames


def with_transactions_and_quotas(seed):
    """Return what a consumer with a session is sent, while transactions end and its quota changes."""
    rng = Random(seed)
    lab, root, app = secured()
    grant(root, "READ TOPIC t")
    create(root, "t", PARTITIONS)
    topic, seen = lab.node.broker.topics["t"], []
    consumer = SteadyConsumer(app, [topic], PLAIN_VERSION, has_session=True)
    for step in range(150):
        consumer.settings["isolation_level"] = int(step % 50 < 40)
        consumer.send()
        if step % 15 == 0:
            limit(root, {"user": "app"}, consumer_byte_rate=(1e6, 100, None)[step // 15 % 3])
        for _ in range(rng.choice((0, 1, 1, 2))):
            if rng.random() < 0.3:
                transact(lab, rng.choice(topic.leaders[:2]), commits=rng.random() < 0.7)
            else:
                produce(root, "t", batch(bytes(100)), rng.randrange(PARTITIONS))
            seen.append(app.responses_waiting())
        if not app.responses_waiting():
            lab.sleep(500)
        seen.append((lab.sent[app.conn][0], app.conn in lab.paused))
        consumer.take()
    return seen


@pytest.mark.parametrize("seed", range(3))
@pytest.mark.interpreted
def test_both_paths_send_the_same_with_read_committed_and_quotas(seed, monkeypatch):
    served = count_calls(monkeypatch, ConsumerTailFetch, "respond")
    fast = with_transactions_and_quotas(seed)
    monkeypatch.setattr(handler, "needs_tail_fetch", lambda *_: False)

    assert with_transactions_and_quotas(seed) == fast
    assert served.count(True) > 30


@pytest.mark.parametrize("ends_transaction", [True, False])
def test_a_session_gets_the_records_of_a_transaction_as_soon_as_it_may_read_them(ends_transaction):
    lab, root, _ = secured("t")
    topic = lab.node.broker.topics["t"]
    transact(lab, topic.leaders[0])
    consumer = SteadyConsumer(root, [topic], PLAIN_VERSION, has_session=True, isolation_level=1, max_wait_ms=0)
    consumer.send()
    assert consumer.take() == 0

    if ends_transaction:
        transact(lab, topic.leaders[0], commits=True)
    else:
        consumer.settings["isolation_level"] = 0
    consumer.send()

    assert consumer.take() == 1


@pytest.mark.interpreted
@pytest.mark.parametrize("is_named", [True, False])
def test_the_fast_path_serves_only_the_versions_that_it_names(is_named, monkeypatch):
    monkeypatch.setattr(tail, "PLAIN_VERSIONS", (PLAIN_VERSION if is_named else PLAIN_VERSION - 1,))
    prepared = count_calls(monkeypatch, TailFetch, "__init__")
    cluster = RecordedCluster()

    cluster.create("t", 1)
    cluster.run(2_000)

    assert bool(prepared) == is_named


@pytest.mark.interpreted
def test_followers_that_keep_up_never_take_the_general_path(monkeypatch):
    cluster = RecordedCluster()
    cluster.create("t", 1)
    client = cluster.client(cluster.leader_of("t", 0))

    def produce_some():
        for _ in range(5):
            client.send(production("t", batch(b"x")), 12)
            assert cluster.run(1_000, client.responses_waiting)
            assert client.take().responses[0].partition_responses[0].error_code == 0

    produce_some()
    general = count_calls(monkeypatch, FetchCall, "__init__"), count_calls(monkeypatch, ReplicaView, "__init__")

    produce_some()

    assert general == ([], [])


class Impostor:
    """A client that fetches in the name of a follower, whose node is down. Its last fetch waits on the fast path."""

    def __init__(self):
        self.cluster = cluster = RecordedCluster(**SETTINGS)
        cluster.create("t", 1)
        cluster.request(1, granting("CLUSTER_ACTION CLUSTER"))
        self.leader = cluster.leader_of("t", 0)
        self.broker = cluster.labs[self.leader].node.broker
        cluster.request(self.leader, production("t", batch(b"first")), 12)
        follower = next(node for node in cluster.labs if node not in (self.leader, cluster.controller))
        self.state = ReplicaState(replica_id=follower, replica_epoch=cluster.labs[follower].node.broker.epoch)
        cluster.kill(follower)
        self.client = as_user(cluster.client(self.leader))
        self.session = 0
        self.send(0, offset=0, last_fetched_epoch=-1)
        self.session = self.client.take().session_id
        self.send(1)
        self.produce()
        self.client.take()
        self.send(2, offset=2)
        assert any(isinstance(parked, TailFetch) for parked in self.waiting())

    def send(self, epoch, offset=1, last_fetched_epoch=0):
        position = {"current_leader_epoch": 0, "last_fetched_epoch": last_fetched_epoch, "log_start_offset": 0}
        topic_id = self.broker.topics["t"].id
        request = fetching("", (0, offset), wait_ms=5_000, topic_id=topic_id, session=(self.session, epoch), **position)
        request.replica_state = self.state
        self.client.send(request, PLAIN_VERSION)

    def produce(self):
        produce(self.cluster.client(self.leader), "t", batch(b"secret"), acks=1)

    def waiting(self):
        return [parked for call, parked in self.broker.parked.items() if call.session.conn == self.client.conn]

    def counted_offset(self):
        return self.broker.leader_of("t", 0).followers.by_node[self.state.replica_id].end

    def revoke(self):
        self.cluster.request(self.leader, revoking())
        self.cluster.run(500)


def test_a_waiting_fetch_gets_no_records_after_its_right_was_deleted():
    impostor = Impostor()
    impostor.revoke()

    impostor.produce()

    response = impostor.client.take()
    assert (response.error_code, response.responses) == (ErrorCode.TOPIC_AUTHORIZATION_FAILED, ())


def test_a_fetch_without_the_right_does_not_count_as_progress():
    impostor = Impostor()
    impostor.produce()
    impostor.client.take()
    impostor.revoke()

    impostor.send(3, offset=3)

    assert fetched(impostor.client.take()).error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED
    assert impostor.counted_offset() == 2


def test_an_offset_beyond_the_log_does_not_count_as_progress():
    impostor = Impostor()
    impostor.produce()
    impostor.client.take()

    impostor.send(3, offset=9)

    assert fetched(impostor.client.take()).diverging_epoch.end_offset == 3
    assert impostor.counted_offset() == 2


def test_a_wrong_session_epoch_is_refused():
    impostor = Impostor()
    impostor.produce()
    impostor.client.take()

    impostor.send(4, offset=3)

    assert impostor.client.take().error_code == ErrorCode.INVALID_FETCH_SESSION_EPOCH


def test_a_connection_that_closes_leaves_no_waiting_fetch():
    impostor = Impostor()

    impostor.client.close()
    impostor.produce()

    assert (impostor.waiting(), impostor.client.responses_waiting()) == ([], 0)


class Tailing:
    """A node with an authorizer, and a consumer whose last fetch waits on the fast path."""

    def __init__(self):
        self.lab, self.root, self.app = secured("t")
        grant(self.root, "READ TOPIC t")
        self.broker = self.lab.node.broker
        self.session, self.offset = 0, 0
        for _ in range(3):
            self.send()
            self.session = self.take().session_id
        self.send()
        assert [type(parked) for parked in self.broker.parked.values()] == [ConsumerTailFetch]

    def send(self):
        session = (self.session, self.offset)  # Each fetch gets one record, so the offset is the session's epoch too.
        self.app.send(fetching("", (0, self.offset), wait_ms=500, topic_id=self.broker.topics["t"].id, session=session))

    def take(self):
        produce(self.root, "t", batch(bytes(1000)))
        self.offset += 1
        return self.app.take()


def test_a_waiting_consumer_gets_no_records_after_its_right_was_deleted():
    consumer = Tailing()
    consumer.root.request(revoking())

    data = fetched(consumer.take())

    assert (data.error_code, bytes(data.records)) == (ErrorCode.TOPIC_AUTHORIZATION_FAILED, b"")


def test_a_new_quota_applies_to_the_next_fetch_of_a_consumer():
    consumer = Tailing()
    limit(consumer.root, {"user": "app"}, consumer_byte_rate=10)
    consumer.take()

    consumer.send()

    assert consumer.take().throttle_time_ms > 0


def test_the_bytes_of_a_consumer_are_counted_for_the_topic():
    consumer = Tailing()
    traffic = consumer.broker.topics["t"].traffic

    consumer.take()

    assert traffic.bytes_out == traffic.bytes_in


def test_a_session_keeps_no_leader_alive_after_its_connection_has_closed():
    consumer = Tailing()
    session = consumer.broker.sessions[consumer.app.conn].tail_fetch.session

    consumer.app.close()

    assert [session.tail_fetch, *(wanted.slot for wanted in session.cached.values())] == [None, None]


def test_a_connection_does_not_keep_a_session_that_has_ended():
    consumer = Tailing()
    consumer.take()

    consumer.root.request(fetching("t", (0, 0), session=(consumer.session, -1)), 12)

    assert consumer.broker.sessions[consumer.app.conn].tail_fetch is None
