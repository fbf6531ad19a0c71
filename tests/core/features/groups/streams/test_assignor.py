from random import Random

from odradek.core.base.work import finished
from odradek.core.features.groups.modern.streams import assignor
from odradek.core.features.groups.modern.streams.assignor import TaskCandidate
from odradek.core.features.groups.stored.streams_schema import ACTIVE, STANDBY


def assign(*arguments):
    return finished(assignor.assign(*arguments))


def tasks(name, count):
    return [(name, number) for number in range(count)]


def active(duties):
    return sorted([task for role, task in duties if role == ACTIVE])


def test_tasks_are_balanced_and_no_process_has_one_twice():
    rng = Random(1)
    for _ in range(300):
        stateful, stateless, standbys = tasks("s", rng.randrange(20)), tasks("l", rng.randrange(20)), rng.randrange(3)
        members = []
        for _ in range(5):
            members = [it for it in members if rng.random() < 0.7]
            members += [TaskCandidate(rng.choice("abcd")) for _ in range(rng.randrange(1, 4))]

            targets = assign(members, stateful, stateless, standbys)

            members = [it._replace(previous_target=duties) for it, duties in zip(members, targets, strict=True)]
            every = [duty for duties in targets for duty in duties]
            assert active(every) == stateless + stateful
            copies = min(standbys, len({it.process for it in members}) - 1)
            assert sorted([task for role, task in every if role == STANDBY]) == sorted(stateful * copies)
            assert len({(it.process, task) for it in members for _, task in it.previous_target}) == len(every)
            for those in (stateful, stateful + stateless):
                loads = [len(set(active(duties)) & set(those)) for duties in targets]
                assert max(loads) - min(loads) <= 1
            assert list(map(active, assign(members, stateful, stateless, standbys))) == list(map(active, targets))


def test_a_new_member_takes_only_its_share():
    before = assign([TaskCandidate("a"), TaskCandidate("b")], tasks("s", 12), [], 0)

    after = assign([*map(TaskCandidate, "ab", before, strict=False), TaskCandidate("c")], tasks("s", 12), [], 0)

    assert [len(set(old) & set(new)) for old, new in zip(before, after, strict=False)] == [4, 4]


def test_a_second_process_gets_tasks_although_the_first_has_a_thread_for_each():
    first = [TaskCandidate("a", [(ACTIVE, task)]) for task in tasks("s", 4)]

    targets = assign(first + [TaskCandidate("b")] * 4, tasks("s", 4), [], 0)

    assert sum(map(len, targets[4:])) == 2
