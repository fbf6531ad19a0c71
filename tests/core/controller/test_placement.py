"""Which brokers hold a new partition."""

from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from odradek.core.controller.partitions.placement import Placer, assigned, machine_feature
from odradek.core.controller.state.image import Image, PartitionImage, partition_record
from odradek.core.controller.state.records import (
    FENCE,
    BrokerRegistrationChangeRecord,
    RegisterBrokerRecord,
    TopicRecord,
)
from odradek.core.errors import ErrorCode, Refused
from odradek.core.types import NodeId


def up(*racks: str | None, fenced: tuple[str | None, ...] = ()) -> Image:
    """Brokers 0, 1, … on these racks, the last ones fenced."""
    image = Image("c")
    for node, rack in enumerate((*racks, *fenced)):
        image.apply(RegisterBrokerRecord(broker_id=node, broker_epoch=1, rack=rack, fenced=node >= len(racks)))
    return image


def spread(nodes: list[NodeId], among: int) -> int:
    """How many more times the most frequent node is there than the rarest."""
    counts = [nodes.count(NodeId(node)) for node in range(among)]
    return max(counts) - min(counts)


def hold(image: Image, placed: list[PartitionImage], topic: int) -> None:
    """The image takes a new topic in."""
    topic_id = topic.to_bytes(16, "big")
    image.apply(TopicRecord(name=f"t{topic}", topic_id=topic_id))
    for number, assignment in enumerate(placed):
        image.apply(partition_record(topic_id, number, assignment))


RACKS = st.lists(st.sampled_from([None, "a", "b", "c"]), min_size=1, max_size=6).map(tuple)


@given(RACKS, st.lists(st.sampled_from([None, "a", "b"]), max_size=3).map(tuple), st.integers(1, 20), st.data())
def test_replicas_are_different_brokers_on_all_racks_and_the_leader_is_up(
    live: tuple[str | None, ...], fenced: tuple[str | None, ...], count: int, data: st.DataObject
) -> None:
    image = up(*live, fenced=fenced)
    factor = data.draw(st.integers(1, len(live) + len(fenced)))
    placed = Placer(image, data.draw(st.randoms(use_true_random=False))).place(count, factor)
    assert len(placed) == count
    for partition in placed:
        assert len(dict.fromkeys(partition.replicas)) == factor
        assert partition.leader == partition.isr[0] == partition.replicas[0]
        assert not any(image.brokers[node].fenced for node in partition.isr)
        racks = [image.brokers[node].rack for node in partition.replicas]
        assert len(dict.fromkeys(racks)) == min(factor, len(dict.fromkeys((*live, *fenced))))
    assert spread([topic_partition.leader for topic_partition in placed], len(live)) <= 1


@pytest.mark.parametrize("racks", [(None,) * 5, ("a", "a", "b", "b", "c", "c")])
def test_a_topic_is_spread_evenly_and_so_is_what_a_broker_leaves_behind(racks: tuple[str | None, ...]) -> None:
    among = len(racks)
    placed = Placer(up(*racks), Random(1)).place(among * 40, 3)
    assert spread([partition.leader for partition in placed], among) == 0
    assert spread([node for partition in placed for node in partition.replicas], among) <= 2
    heirs = [partition.replicas[1] for partition in placed if partition.leader == 0]
    assert max(heirs.count(node) for node in heirs) < len(heirs) // 2


def test_many_small_topics_are_spread_evenly() -> None:
    image = up(*(None,) * 6)
    for topic in range(1, 601):
        hold(image, Placer(image, Random(topic)).place(1, 3), topic)
    assert sum(image.preferred_leader_counts.values()) * 3 == sum(image.replica_counts.values()) == 1800
    assert max(image.preferred_leader_counts.values()) - min(image.preferred_leader_counts.values()) <= 10
    assert max(image.replica_counts.values()) - min(image.replica_counts.values()) <= 30


def test_a_new_broker_gets_more_than_its_share_and_not_everything() -> None:
    image = up(None, None, None)
    hold(image, Placer(image, Random(1)).place(300, 1), 1)
    image.apply(RegisterBrokerRecord(broker_id=3, broker_epoch=1, fenced=False))
    placer = Placer(image, Random(2))
    leaders = [placer.place(1, 1)[0].leader for _ in range(80)]
    assert 20 < leaders.count(NodeId(3)) < 60


def test_new_partitions_go_where_the_topic_is_not_yet() -> None:
    image = up(None, None, None)
    for seed in range(20):
        first = Placer(image, Random(seed)).place(1, 1)
        more = Placer(image, Random(seed + 100)).place(2, 1, first)
        assert sorted(partition.leader for partition in (*first, *more)) == [0, 1, 2]


@pytest.mark.parametrize(
    ("fenced", "in_controlled_shutdown"), [(0, 1), (FENCE, 1), (FENCE, 0)], ids=["stopping", "stopped", "killed"]
)
def test_an_absent_broker_gets_only_the_followers_that_need_it(fenced: int, in_controlled_shutdown: int) -> None:
    image = up(None, None, None)
    image.apply(
        BrokerRegistrationChangeRecord(
            broker_id=0, broker_epoch=1, fenced=fenced, in_controlled_shutdown=in_controlled_shutdown
        )
    )

    assert all(0 not in partition.replicas for partition in Placer(image, Random(1)).place(6, 2))
    for partition in Placer(image, Random(1)).place(6, 3):
        assert (sorted(partition.replicas), sorted(partition.isr)) == ([0, 1, 2], [1, 2])


def test_too_few_brokers_are_named_as_kafka_does() -> None:
    with pytest.raises(Refused) as caught:
        Placer(up(None), Random(1)).place(1, 3)
    assert caught.value.code is ErrorCode.INVALID_REPLICATION_FACTOR
    assert caught.value.message == (
        "Unable to replicate the partition 3 time(s): The target replication factor of 3 cannot be reached because "
        "only 1 broker(s) are registered."
    )


def test_nothing_is_placed_on_brokers_that_are_fenced() -> None:
    with pytest.raises(Refused, match="All brokers are currently fenced"):
        Placer(up(fenced=(None, None)), Random(1)).place(1, 1)


@pytest.mark.parametrize(
    ("assignments", "words"),
    [
        ([[]], "empty replica list"),
        ([[0, 0]], "the broker 0 more than once"),
        ([[9]], "includes broker 9, but no such broker is registered"),
        ([[0], [0, 1]], "not consistent with previous partitions, which have 1 replica"),
        ([[2]], "partition 5 are fenced"),
    ],
)
def test_an_assignment_that_cannot_be_is_refused(assignments: list[list[int]], words: str) -> None:
    with pytest.raises(Refused, match=words) as caught:
        assigned(up(None, None, fenced=(None,)), assignments, None, 5)
    assert caught.value.code is ErrorCode.INVALID_REPLICA_ASSIGNMENT


def on_machines(places: list[tuple[int | None, str | None]]) -> Image:
    """Brokers 0, 1, …, each with its machine and its rack."""
    image = up(*(rack for _, rack in places))
    for node, (machine, _) in enumerate(places):
        image.brokers[NodeId(node)] = image.brokers[NodeId(node)]._replace(features=machine_feature(machine))
    return image


@given(st.lists(st.tuples(st.sampled_from([None, 0, 1, 2]), st.sampled_from([None, "a", "b"])), min_size=1, max_size=8))
def test_no_machine_has_two_replicas_of_a_partition(places: list[tuple[int | None, str | None]]) -> None:
    machines = [f"own {node}" if machine is None else machine for node, (machine, _) in enumerate(places)]
    placer = Placer(on_machines(places), Random(0))
    for factor in range(1, len(set(machines)) + 1):
        placed = placer.place(12, factor)
        assert all(len({machines[node] for node in partition.replicas}) == factor for partition in placed)
        assert spread([partition.leader for partition in placed], len(places)) <= 1
    with pytest.raises(Refused) as refused:
        placer.place(1, len(set(machines)) + 1)
    assert refused.value.code is ErrorCode.INVALID_REPLICATION_FACTOR
