"""Work that reads uploaded records back finishes, also on a slow line, and relies on no evidence that has expired."""

from collections import Counter

import pytest

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.features.tiering.evidence import evidence
from odradek.core.features.tiering.evidence.read_backs import LARGE_AT_ONCE, Purpose
from odradek.core.features.tiering.key import TIERING
from odradek.core.features.tiering.layout import names
from odradek.core.limits import Limits
from odradek.core.types import TopicPartition
from odradek.core.wire import placement
from tests.support import exchanges as x
from tests.support import tiers
from tests.support.bucket_findings import findings
from tests.support.lab_cluster import LabCluster
from tests.support.transacting import create_assigned

TICK_MS = 500
EXPIRY_MS = 5000
LONG_MS = 8000
LARGE = 20
"""The number of uploaded records of a large partition. Each is a chunk, and five are a segment."""


@pytest.fixture(autouse=True)
def short_times(monkeypatch):
    monkeypatch.setattr(evidence, "EVIDENCE_MS", EXPIRY_MS)
    monkeypatch.setattr(evidence, "BEHIND_MS", LONG_MS)


class SlowCluster(LabCluster):
    """Two brokers, of which the first has all topics at first. Their downloads of batches end only in `deliver`."""

    def __init__(self, topics: dict[str, int], **limits: int) -> None:
        super().__init__(2, {2: "broker"}, limits=Limits(tier_chunk_bytes=200, **limits), **tiers.STORE)
        assert self.run(30_000, lambda: self.ready)
        self.image = self.labs[1].node.broker.metadata.image
        create_assigned(self, dict.fromkeys(topics, (1,)))
        self.names = {self.image.topics[topic].topic_id: topic for topic in topics}
        for topic, records in topics.items():
            self.configure(topic, remote_storage_enable="true", segment_bytes="1024", retention_ms="-1")
            self.produce(topic, records + 1)
        assert self.run(30_000, lambda: all(self.uploaded_end(topic) == topics[topic] for topic in topics))
        self.requested: dict[int, list[str]] = {node: [] for node in self.labs}
        """For each broker, the topic of each chunk that it has requested."""
        self.topic_of_request: dict[object, str] = {}
        self.hanging: set[str] = set()
        for node, lab in self.labs.items():
            lab.hold = lambda effect, node=node: self._holds(node, effect)

    def _holds(self, node: int, effect) -> bool:
        if not isinstance(effect, ef.GetObject) or not effect.name.endswith(".log"):
            return False
        self.requested[node].append(self.topic_of(effect.name))
        self.topic_of_request[node, effect.then] = self.topic_of(effect.name)
        return True

    def topic_of(self, name: str) -> str:
        return self.names[names.topic_in(name)]

    def partition(self, topic: str) -> TopicPartition:
        return TopicPartition(self.image.topics[topic].topic_id, 0)

    def uploaded_end(self, topic: str) -> int:
        tier = self.image.tiers.get(self.partition(topic))
        return 0 if tier is None else tier.end

    def produce(self, topic: str, count: int) -> None:
        for _ in range(count):
            request = x.production(topic, x.batch(tiers.value(0), ts=self.labs[1].wall), acks=1)
            assert x.produced(self.request(self.image.topics[topic].partitions[0].leader, request, 12)).error_code == 0

    def configure(self, topic: str, **settings: str) -> None:
        assert self.request(1, x.altering(x.TOPIC, topic, **settings)).responses[0].error_code == 0

    def expire_locally(self, *topics: str) -> None:
        for topic in topics:
            self.configure(topic, local_retention_bytes="1")

    def move(self, *topics: str, to: tuple[int, ...] | None = (2,)) -> None:
        partitions = (placement.ReassignablePartition(partition_index=0, replicas=to),)
        moves = tuple(placement.ReassignableTopic(name=topic, partitions=partitions) for topic in topics)
        response = self.request(1, placement.AlterPartitionReassignmentsRequest(topics=moves))
        assert {topic.partitions[0].error_code for topic in response.responses} == {0}

    def have_moved(self, *topics: str) -> bool:
        return all(self.image.topics[topic].partitions[0].replicas == (2,) for topic in topics)

    def local_start(self, topic: str, node: int = 1) -> int:
        return tiers.log_of(self.labs[node], topic).start

    def deliver(self, ticks: int, until=lambda: False, chunks: int = 100) -> bool:
        """Let each broker get this many chunks in each tick, except those of the topics in `hanging`."""
        for _ in range(ticks):
            if self.run(TICK_MS, until):
                return True
            for node, lab in self.labs.items():
                due = [event for event in lab.held if self.topic_of_request[node, event.then] not in self.hanging]
                for event in due[:chunks]:
                    lab.held.remove(event)
                    lab.feed(event)
        return bool(until())

    def lose_first_part(self, topic: str) -> None:
        """Damage an object in a way that no listing shows."""
        name = min(name for name in self.objects if name.endswith(".log") and self.topic_of(name) == topic)
        self.objects[name] = bytes(len(self.objects[name]))

    def read_back(self, topic: str, purpose: Purpose, node: int):
        return TIERING.of(self.labs[node].node.broker).checks.replicas[self.partition(topic)].read_backs[purpose]


def large_topics(count: int) -> dict[str, int]:
    return {f"t{number}": LARGE for number in range(count)}


def test_a_move_reads_few_partitions_at_a_time_and_each_chunk_once():
    topics = large_topics(2 * LARGE_AT_ONCE)
    cluster = SlowCluster(topics)

    cluster.move(*topics)

    assert cluster.deliver(100, lambda: cluster.have_moved(*topics), chunks=2)
    assert Counter(cluster.requested[2]) == topics
    assert len(set(cluster.requested[2][:LARGE])) == LARGE_AT_ONCE


def test_local_retention_frees_the_segments_of_a_huge_partition_while_it_reads():
    cluster = SlowCluster({"t": 80})

    cluster.expire_locally("t")

    assert cluster.deliver(20, lambda: cluster.local_start("t") > 0, chunks=1)
    assert cluster.deliver(80, lambda: cluster.local_start("t") == 80, chunks=1)
    assert len(cluster.requested[1]) == 80


def test_a_move_reads_ahead_across_small_uploads():
    cluster = SlowCluster({"t": 200})
    lab, round_trips = cluster.labs[2], 0
    lab.hold = lambda effect: isinstance(effect, ef.GetObject)

    cluster.move("t")
    while round_trips < 100 and not cluster.run(50, lambda: cluster.have_moved("t")):
        round_trips += bool(lab.held)
        lab.release()

    assert round_trips <= 200 // Limits().tier_downloads + 6


def test_the_read_backs_of_one_purpose_share_a_bound_on_their_bytes():
    topics = large_topics(LARGE_AT_ONCE)
    cluster = SlowCluster(topics, tier_download_bytes=1000)
    in_flight = []

    def has_ended():
        in_flight.append(sum(len(event.value) for event in cluster.labs[2].held))
        return cluster.have_moved(*topics)

    cluster.move(*topics)

    assert cluster.deliver(50, has_ended)
    assert 800 < max(in_flight) <= 1000


def test_logs_that_have_moved_away_do_not_keep_retention_from_freeing_the_disk():
    moving = large_topics(LARGE_AT_ONCE + 1)
    cluster = SlowCluster(moving | {"stays": LARGE})
    cluster.move(*moving)
    assert cluster.deliver(50, lambda: cluster.have_moved(*moving))
    cluster.hanging = set(moving)
    cluster.deliver(2)

    cluster.expire_locally("stays")

    assert cluster.deliver(20, lambda: cluster.local_start("stays") == LARGE)
    assert cluster.labs[1].held


def test_a_small_move_and_a_consumer_do_not_wait_for_large_moves():
    large = large_topics(LARGE_AT_ONCE + 1)
    cluster = SlowCluster(large | {"small": 5})
    cluster.hanging = set(large)
    cluster.move(*large)
    cluster.deliver(2)

    cluster.move("small")

    assert cluster.deliver(10, lambda: cluster.have_moved("small"))
    client = cluster.client(2)
    client.send(x.fetching("small", (0, 0), wait_ms=5000), 12)
    assert cluster.deliver(4, client.responses_waiting)
    assert x.values(x.fetched(client.take())) == [tiers.value(0)]


@pytest.mark.parametrize("fault", ["damaged", "failing"])
def test_partitions_that_cannot_be_read_keep_their_records_and_block_no_others(fault):
    bad = large_topics(LARGE_AT_ONCE + 1)
    cluster = SlowCluster(bad | {"good": LARGE})
    if fault == "damaged":
        for topic in bad:
            cluster.lose_first_part(topic)
    else:
        cluster.labs[2].fail = lambda effect: (
            ev.UNAVAILABLE if isinstance(effect, ef.GetObject) and cluster.topic_of(effect.name) in bad else None
        )

    cluster.move(*bad, "good")

    assert cluster.deliver(20, lambda: cluster.have_moved("good"))
    assert not cluster.deliver(30, lambda: any(map(cluster.have_moved, bad)))
    assert not any("has waited" in finding.text for finding in findings(cluster.labs[2]))


def interrupted_move(topics: dict[str, int]) -> SlowCluster:
    """Return a cluster in which broker 2 has read the first segment of `t0`, and its further requests for that fail."""
    cluster = SlowCluster(topics)
    cluster.move(*topics)
    cluster.hanging = topics.keys() - {"t0"}

    def fails(effect):
        name = names.parse_name(effect.name) if isinstance(effect, ef.GetObject) else None
        is_late = name is not None and name.is_part and name.offset >= 5
        return ev.UNAVAILABLE if is_late and cluster.topic_of(effect.name) == "t0" else None

    cluster.labs[2].fail = fails
    cluster.deliver(8)
    assert cluster.read_back("t0", Purpose.MOVE, 2).read == (0, 5)
    return cluster


def test_progress_survives_a_long_wait_in_the_queue_after_a_failure():
    topics = large_topics(LARGE_AT_ONCE + 1)
    cluster = interrupted_move(topics)
    cluster.labs[2].fail = lambda effect: None
    cluster.deliver(3 * EXPIRY_MS // TICK_MS)
    assert not cluster.have_moved("t0")
    requested = cluster.requested[2].count("t0")

    cluster.hanging = set()

    assert cluster.deliver(30, lambda: cluster.have_moved(*topics))
    assert cluster.requested[2].count("t0") - requested == LARGE - 5


def test_progress_expires_outside_the_queue():
    cluster = interrupted_move(large_topics(1))
    cluster.lose_first_part("t0")
    cluster.deliver(2 * EXPIRY_MS // TICK_MS)

    cluster.labs[2].fail = lambda effect: None

    assert not cluster.deliver(20, lambda: cluster.have_moved("t0"))


@pytest.mark.parametrize("is_lost", [False, True])
def test_the_repetition_of_a_cancelled_move_notices_an_object_that_was_lost_meanwhile(is_lost):
    cluster = SlowCluster({"t": LARGE})
    cluster.move("t", to=(1, 2))
    assert cluster.run(5000, lambda: len(cluster.image.topics["t"].partitions[0].isr) == 2)
    cluster.move("t")  # Broker 2 keeps its log when this move is cancelled.
    cluster.deliver(8, chunks=1)
    assert cluster.read_back("t", Purpose.MOVE, 2).next >= 5

    cluster.move("t", to=None)
    cluster.run(10)
    if is_lost:
        cluster.lose_first_part("t")
    cluster.move("t")

    assert cluster.deliver(20, lambda: cluster.have_moved("t")) is not is_lost


def test_work_that_is_not_wanted_any_more_leaves_the_queue():
    running = large_topics(LARGE_AT_ONCE)
    cluster = SlowCluster(running | dict.fromkeys(("deleted", "kept", "last"), LARGE))
    for topics in (running, ["deleted", "kept"], ["last"]):
        cluster.expire_locally(*topics)
        cluster.run(2 * tiers.CHECK_MS)

    assert cluster.request(1, x.deletion("deleted")).responses[0].error_code == 0
    for topic in ("t0", "kept"):
        cluster.configure(topic, local_retention_bytes="-1")
    cluster.run(2 * tiers.CHECK_MS)

    assert cluster.deliver(30, lambda: cluster.local_start("last") == LARGE)
    requested = Counter(cluster.requested[1])
    assert (requested["t0"], requested["deleted"], requested["kept"]) == (2, 0, 0)


def test_the_move_of_a_busy_partition_does_not_chase_its_local_retention():
    cluster = SlowCluster({"t": 60})
    cluster.hanging = {"t"}
    cluster.move("t")
    cluster.run(TICK_MS)
    cluster.expire_locally("t")
    cluster.hanging = set()

    for _ in range(30):
        cluster.produce("t", 5)
        if cluster.deliver(1, lambda: cluster.have_moved("t")):
            break

    assert cluster.have_moved("t")
    assert cluster.local_start("t", node=2) > 60
    assert len(cluster.requested[2]) <= cluster.uploaded_end("t")


def test_health_names_the_work_that_has_waited_long():
    cluster = SlowCluster({"moves": LARGE, "expires": LARGE})
    cluster.move("moves")
    cluster.expire_locally("expires")
    cluster.run(LONG_MS - 1000)
    assert findings(*cluster.labs.values()) == []

    cluster.run(4000)

    retention, move = findings(*cluster.labs.values())
    assert (retention.kind.name, retention.nodes, move.nodes) == ("bucket-unconfirmed", [1], [2])
    assert retention.text.endswith("its bucket: the local retention of expires:0 (offsets 0 to 19 are left)")
    assert move.text.endswith("its bucket: the reassignment of moves:0 (offsets 0 to 19 are left)")
    assert cluster.labs[2].noted(evidence.WAITS_LONG)
    cluster.deliver(20)
    assert findings(*cluster.labs.values()) == []
