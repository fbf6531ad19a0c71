"""Properties of plans, for seeded clusters."""

from collections import Counter
from random import Random

import pytest

from odradek.io.tools.balance.execution import waves
from odradek.io.tools.balance.model import Impossible, Load, Site, Wishes
from odradek.io.tools.balance.planner import plan

GB = 10**9
THREE = [Site(1), Site(2), Site(3)]


def drawn(rng):
    count, racks = rng.randint(4, 9), rng.choice((0, 0, 2, 3))
    disk = rng.choice((0, 0, 60 * GB))
    sites = [Site(n, f"r{rng.randrange(racks)}" if racks else None, disk, disk or None) for n in range(count)]
    used = range(rng.randint(3, count))
    loads = []
    for n in range(rng.randint(0, 70)):
        rate = rng.choice((0, rng.randrange(10**6)))
        size = rng.choice((0, int(rng.expovariate(0.5) * GB)))
        loads.append(Load(f"t{n % 4}", n // 4, tuple(rng.sample(used, rng.randint(1, 3))), size, rate, 2 * rate))
    return sites, loads, Wishes(rng.choice(((), (), (count - 1,))), rng.choice(((), (), (0,))), rng.choice((0, 10)))


def applied(loads, made):
    new = {change.load: change.replicas for change in made.changes}
    return [load._replace(replicas=new.get(load, load.replicas)) for load in loads]


def test_a_plan_is_valid_harms_no_goal_and_leaves_nothing_for_a_second():
    for seed in range(300):
        sites, loads, wishes = drawn(Random(seed))
        made = plan(sites, loads, wishes)
        again = plan(sites, applied(loads, made)[::-1], wishes)
        before, after = list(made.before.misses.values()), list(made.after.misses.values())

        assert again.changes == (), seed
        assert again.before == made.after, seed
        assert after < before if made.changes else after == before, seed
        assert any(before[:3]) or all(new <= old for old, new in zip(before, after, strict=True)), seed
        assert made.after.misses["removal"] == 0, seed
        for change in made.changes:
            assert len(set(change.replicas)) == len(change.load.replicas), seed
            if wishes.add and not wishes.remove:
                assert set(change.adding) <= set(wishes.add), seed
            if wishes.remove and not wishes.add:
                assert set(change.load.replicas) - set(change.replicas) <= set(wishes.remove), seed


def test_leaders_are_spread_without_a_copy():
    made = plan(THREE, [Load("t", n, (1, 2, 3), GB) for n in range(9)], Wishes())
    assert Counter(change.replicas[0] for change in made.changes) == {2: 3, 3: 3}
    assert sum(change.copied for change in made.changes) == 0


def test_a_new_broker_gets_its_share_of_each_topic_and_no_more():
    loads = [Load(topic, n, (1 + n % 2,), GB) for topic in "ab" for n in range(6)]
    made = plan(THREE, loads, Wishes(add=(3,)))
    assert Counter(change.load.topic for change in made.changes) == {"a": 2, "b": 2}
    assert [len(wave) for wave in waves(made.changes, 3)] == [3, 1]


def test_a_new_broker_is_filled_in_all_respects_although_topics_differ_widely():
    rng = Random(1)
    topics = [(int(rng.lognormvariate(19, 1.5)), int(rng.lognormvariate(12, 1.5))) for _ in range(60)]
    loads = [Load(f"t{t}", n, (n % 5, (n + 1) % 5), *topic) for t, topic in enumerate(topics) for n in range(10)]
    made = plan([Site(n) for n in range(6)], loads, Wishes(add=(5,)))
    assert all(miss <= made.before.misses[goal] / 20 for goal, miss in made.after.misses.items())


def test_replicas_leave_a_shared_rack_and_fewer_racks_than_replicas_are_no_error():
    sites = [Site(1, "a"), Site(2, "a"), Site(3, "a"), Site(4, "b")]
    made = plan(sites, [Load("t", 0, (1, 2, 3))], Wishes())
    assert [(change.replicas, change.why) for change in made.changes] == [
        ((1, 2, 4), ("racks: 3 replicas are in rack a",))
    ]
    assert made.after.misses["racks"] == 0


def test_two_nodes_of_one_machine_never_share_a_partition():
    sites = [Site(node, "one rack", machine=machine) for node, machine in enumerate("abbb")]
    made = plan(sites, [Load("t", n, (0, 1)) for n in range(12)], Wishes())
    assert made.changes
    assert all(0 in change.replicas for change in made.changes)


def test_a_disk_that_other_files_fill_is_relieved():
    sites = [Site(1, None, 100 * GB, 23 * GB), Site(2, None, 100 * GB, 100 * GB)]
    made = plan(sites, [Load("t", n, (1 + n % 2,), GB) for n in range(10)], Wishes())
    assert [change.replicas for change in made.changes] == [(2,), (2,)]


@pytest.mark.parametrize("field", ["size", "bytes_in", "bytes_out"])
def test_heavy_partitions_are_exchanged_for_light_ones(field):
    loads = [Load("t", n, (1 + n % 2,), **{field: n % 2 * GB}) for n in range(4)]
    made = plan(THREE[:2], loads, Wishes())
    assert len(made.changes) == 2
    assert not any(made.after.misses.values())


@pytest.mark.parametrize(
    ("sites", "wishes", "error_text"),
    [
        (THREE[:2], Wishes(remove=(1,)), "1 brokers would be left"),
        (THREE[1:], Wishes(), "broker 1 has replicas but is down"),
        (THREE, Wishes(add=(9,)), "broker 9 cannot be filled"),
        ([*THREE[:2], Site(3, None, GB, 5)], Wishes(remove=(1,)), "no other machine has room"),
    ],
)
def test_what_is_impossible_is_named(sites, wishes, error_text):
    with pytest.raises(Impossible, match=error_text):
        plan(sites, [Load("t", 0, (1, 2), GB)], wishes)
