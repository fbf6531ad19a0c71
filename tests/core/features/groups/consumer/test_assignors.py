from itertools import chain
from random import Random

import pytest

from odradek.core.features.groups.context.cluster_view import TopicShape
from odradek.core.features.groups.modern.consumer.assignors import ASSIGNORS, Subscriber, in_ranges, uniform


def shapes(racks=None, **sizes):
    return {
        name: TopicShape(name, name.encode(), size, tuple(map(racks, range(size))) if racks else ())
        for name, size in sizes.items()
    }


def fresh(*subscriptions, racks=""):
    return [Subscriber(frozenset(it), racks[at] if racks else None, {}) for at, it in enumerate(subscriptions)]


def after(members, targets):
    return [member._replace(target=dict.fromkeys(places)) for member, places in zip(members, targets, strict=True)]


def moved(members, targets):
    return sum(place not in member.target for member, places in zip(members, targets, strict=True) for place in places)


@pytest.mark.parametrize("name", ASSIGNORS)
def test_every_partition_goes_to_one_subscriber_in_balance_and_stays_there(name):
    rng = Random(1)
    for _ in range(400):
        racks = rng.choice([None, lambda _: tuple(sorted(rng.sample("xyz", rng.randint(0, 2))))])
        topics, members = shapes(racks, **{it: rng.randint(1, 9) for it in "abcd"}), []
        for _ in range(5):
            members = [member for member in members if rng.random() < 0.8]
            members += fresh(rng.choice(["abcd", rng.sample("abcde", 2)]), racks=rng.choice("xyz"))
            members = after(members, targets := ASSIGNORS[name](members, topics))

            wanted = [it for it in topics.values() if any(it.name in member.topics for member in members)]
            assert sorted(chain(*targets)) == [(it.id, at) for it in wanted for at in range(it.partitions)]
            for member in members:
                for topic_id, _ in member.target:
                    rivals = [it for it in members if topic_id.decode() in it.topics]
                    loads = [
                        sum(name == "uniform" or at == topic_id for at, _ in it.target) for it in (member, *rivals)
                    ]
                    assert member in rivals and loads[0] - min(loads) < 2
            assert moved(members, ASSIGNORS[name](members, topics)) == 0


@pytest.mark.parametrize("name", ASSIGNORS)
def test_only_the_share_of_a_member_that_joins_or_leaves_moves(name):
    topics, members = shapes(t=1_000), fresh(*"t" * 499)
    members = after(members, ASSIGNORS[name](members, topics))

    for changed, count in (([*fresh("t"), *members], 2), (members[1:], len(members[0].target))):
        assert moved(changed, ASSIGNORS[name](changed, topics)) == count


@pytest.mark.parametrize("name", ASSIGNORS)
@pytest.mark.parametrize("racks", [lambda at: ("xyz"[at % 3],), lambda at: tuple(sorted("xyzx"[at % 3 :][:2]))])
def test_members_that_join_one_by_one_get_partitions_with_a_replica_in_their_rack(name, racks):
    topics, members = shapes(racks, t=12), []
    for rack in "xyz":
        members += fresh("t", racks=rack)
        members = after(members, ASSIGNORS[name](members, topics))

    assert [[member.rack in racks(at) for _, at in member.target] for member in members] == [[True] * 4] * 3


def test_range_begins_with_kafkas_ranges_and_keeps_topics_co_partitioned():
    topics, members = shapes(a=7, b=7), fresh("ab", "ab", "ab")
    targets = in_ranges(members, topics)
    assert [[at for topic, at in target if topic == b"a"] for target in targets] == [[0, 1, 2], [3, 4], [5, 6]]

    for places in in_ranges([*after(members, targets), *fresh("ab")], topics):
        assert [at for topic, at in places if topic == b"a"] == [at for topic, at in places if topic == b"b"] != []


def test_uniform_gives_each_member_a_part_of_each_topic():
    targets = uniform(fresh("ab", "ab"), shapes(a=4, b=4))

    assert [sorted(topic for topic, _ in target) for target in targets] == [[b"a", b"a", b"b", b"b"]] * 2
