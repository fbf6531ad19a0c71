"""The work of a start does not grow with the stored bytes, and idle partitions are small."""

import cProfile
import gc
import tracemalloc
from collections import Counter
from collections.abc import Callable
from typing import Any

import pytest

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.limits import KIB, Limits
from odradek.core.log.partition.log import Log
from odradek.core.maintenance.compaction import choice
from odradek.core.replica.leader import Leader
from odradek.core.types import MS
from odradek.core.wire.topics import (
    CreatableReplicaAssignment,
    CreatableTopic,
    CreatePartitionsRequest,
    CreatePartitionsTopic,
    CreateTopicsRequest,
)
from tests.support.exchanges import (
    BROKER,
    TOPIC,
    alter,
    batch,
    booted,
    create,
    creation,
    deletion,
    init_producer,
    produce,
)
from tests.support.lab import Client, Lab
from tests.support.lab_checks import measuring
from tests.support.lab_cluster import LabCluster


@pytest.mark.parametrize("durability", ["sync", "replicated", "interval"])
def test_a_start_after_a_kill_reads_a_bounded_tail(durability: str) -> None:
    limits = Limits(recovery_scan_bytes=256 * KIB)
    first, client = booted(limits=limits)
    create(client, "t", durability=durability)
    for _ in range(200):
        produce(client, "t", batch(bytes(20_000)))

    lab, effects = Lab(first.files, limits=limits), []
    lab.fail = effects.append
    lab.boot()

    assert lab.node.broker.leader_of("t", 0).log.end == 200
    assert (
        sum(effect.size for effect in effects if isinstance(effect, ef.Read) and effect.file.endswith(".log"))
        < 300 * KIB
    )


def test_a_node_starts_with_more_logs_than_a_step_has_facts() -> None:
    first, client = booted()
    create(client, "t", 500)

    lab = Lab(first.stop(), limits=Limits(facts_per_step=200)).boot()

    assert produce(lab.connect(), "t", batch(b"v"), 499).error_code == 0


def test_an_idle_partition_takes_less_than_6_kb() -> None:
    count = 400
    first, client = booted()
    create(client, "t", count)
    for index in range(count):
        produce(client, "t", batch(b"v"), index)
    Lab({name: data[:] for name, data in first.files.items()}).boot()  # Loads the code that a start needs.

    tracemalloc.start()
    try:
        with measuring():
            lab = Lab(first.files).boot()
        gc.collect()
        used, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()

    assert len(lab.node.store.logs) > count
    assert used / count < 6_000


def with_topics(count: int, **more: Any) -> tuple[Lab, Client]:
    lab, client = booted(**more)
    topics = [CreatableTopic(name=f"t{n}", num_partitions=1, replication_factor=1) for n in range(count)]
    client.request(CreateTopicsRequest(topics=tuple(topics)), 2)
    return lab, client


def calls_of(action: Callable[[], Any]) -> int:
    profile = cProfile.Profile()
    with measuring():
        profile.runcall(action)
    return sum(entry.callcount for entry in profile.getstats())


def test_a_change_of_one_topic_costs_the_same_beside_many() -> None:
    def cost(count: int) -> int:
        lab = Lab().boot(cleans=True)
        client = lab.connect()
        create(client, "wide", count)
        client.request(CreateTopicsRequest(topics=tuple(creation(f"t{n}").topics[0] for n in range(count))), 2)

        def change() -> None:
            create(client, "x")
            alter(client, TOPIC, "x", retention_ms="5000")
            more = CreatePartitionsTopic(
                name="wide", count=len(lab.node.broker.topics["wide"].leaders) + 1, assignments=None
            )
            assert client.request(CreatePartitionsRequest(topics=(more,))).results[0].error_code == 0
            init_producer(client)
            client.request(deletion("x"))

        change()
        return calls_of(change)

    # Placement counts the replicas of the topic that grows: two calls for each.
    assert cost(1_000) < cost(10) + 3 * 1_000


def test_new_defaults_reach_many_topics_in_turns() -> None:
    lab, client = with_topics(500, limits=Limits(work_per_turn=1_000))
    lab.gives_turns = False
    lab.mono += 1
    alter(client, BROKER, "", message_max_bytes="5000")

    def changed() -> int:
        return sum(topic.rules.max_message_bytes == 5000 for topic in lab.node.broker.topics.values())

    assert 0 < changed() <= 100
    lab.sleep(1)
    assert changed() == 500


def test_a_large_snapshot_is_encoded_in_turns_and_has_the_image_of_its_beginning() -> None:
    lab, client = booted(limits=Limits(metadata_snapshot_bytes=20_000, work_per_turn=1_000))
    lab.gives_turns = False
    create(client, "wide", 1_500)
    assert not lab.noted("metadata snapshot")
    lab.feed(ev.Woke())
    lab.mono += 1
    client.request(deletion("wide"))
    lab.mono += 1
    create(client, "after")

    lab.sleep(1)

    assert lab.noted("metadata snapshot")
    assert list(Lab(lab.files).boot().node.broker.topics) == ["after"]


def test_a_follower_appends_a_response_of_many_small_batches_in_several_steps(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = LabCluster(limits=Limits(replica_batches_per_step=5))
    assert cluster.run(20_000, lambda: cluster.ready)
    placed = tuple(CreatableReplicaAssignment(partition_index=index, broker_ids=(1, 2)) for index in range(8))
    topic = CreatableTopic(name="t", num_partitions=-1, replication_factor=-1, assignments=placed)
    cluster.request(1, CreateTopicsRequest(topics=(topic,)))
    cluster.run(1_000)
    appended: list[int] = []
    step = cluster.labs[2].node.step

    def counting(event: Any, now: Any) -> Any:
        effects = step(event, now)
        appended.append(sum(isinstance(effect, ef.Append) and effect.file.endswith(".log") for effect in effects))
        return effects

    monkeypatch.setattr(cluster.labs[2].node, "step", counting)
    client = cluster.client(1)
    for number in range(48):
        produce(client, "t", batch(b"v"), number % 8, acks=1)
    cluster.run(1_000)

    assert max(appended) < 5 + 6
    assert [leader.high_watermark for leader in cluster.labs[1].node.broker.topics["t"].leaders] == [6] * 8


def test_the_producers_of_a_log_are_read_again_in_turns() -> None:
    limits = Limits(work_per_turn=100, recovery_read_bytes=10 * KIB, producer_undos=1)
    lab, client = booted(limits=limits)
    create(client, "t")
    producer = init_producer(client)
    for sequence in range(20):
        produce(client, "t", batch(bytes(10 * KIB), producer_id=producer, producer_epoch=0, base_sequence=sequence))
    leader = lab.node.broker.leader_of("t", 0)
    log = leader.log
    lab.gives_turns = False
    lab.checks.lower_high_watermark(leader, 15)
    lab.act(lambda now, out: log.truncate(15, now, out))

    for _ in range(10):
        lab.feed(ev.Woke())
        assert log.rebuild is not None
    lab.sleep(1)
    assert log.rebuild is None
    assert log.producers.get(producer).batches[-1].last_sequence == 14


def test_the_periodic_checks_of_many_logs_take_several_steps(monkeypatch: pytest.MonkeyPatch) -> None:
    lab = Lab(limits=Limits(work_per_turn=1_000)).boot(cleans=True)
    create(lab.connect(), "t", 2_500, cleanup_policy="compact,delete")
    lab.gives_turns = False
    seen: Counter[str] = Counter()
    monkeypatch.setattr(Leader, "review_isr", lambda *args: seen.update(["isr"]))
    monkeypatch.setattr(Log, "retain", lambda *args: seen.update(["retention"]))
    monkeypatch.setattr(choice, "dirtiness_of", lambda *_, **__: seen.update(["compaction"]) or choice.NOT_DIRTY)
    lab.mono += 300_000 * MS
    lab.act(lab.node.broker.replicas.review_isr)
    assert 0 < max(seen.values()) <= 2_000

    lab.sleep(1)

    assert seen == {"isr": 2_500, "retention": 2_500, "compaction": 2_500}
