"""This module has the assignors `uniform` and `range`, which compute the target assignment of a consumer group.

Both work on pools: a pool is the set of topics that have the same subscribers. What they assign is called a unit: one
partition for `uniform`, and the partitions with the same number in co-partitioned topics for `range`. They first decide
how many units of a pool each member gets (its quota), and then which ones. So balance comes first, then racks, then the
previous owner.

Invariant: each partition of a subscribed topic goes to exactly one subscriber. Given their own result as the previous
target, the assignors return it unchanged.
"""

from collections import deque
from collections.abc import Callable, Mapping, Sequence
from heapq import heapify, heappop, heapreplace, nsmallest
from itertools import chain
from typing import Final, NamedTuple

from odradek.core.features.groups.context.cluster_view import Racks, TopicShape
from odradek.core.types import TopicPartition, made

PASSES_MAX: Final = 16
BALANCING_WORK_MAX: Final = 200_000
"""The limit on the balancing work of the `uniform` assignor. It passes repeatedly over the sets of topics that have the
same subscribers, and begins another pass only while it has examined at most this many subscribers in all."""


class Subscriber(NamedTuple):
    """The input of an assignor for one member. `target` is the member's previous target assignment."""

    topics: frozenset[str]
    rack: str | None
    target: Mapping[TopicPartition, None]


Targets = list[list[TopicPartition]]
"""The partitions of each member, in the order in which the members were given."""

Assignor = Callable[[Sequence[Subscriber], Mapping[str, TopicShape]], Targets]


class Pool(NamedTuple):
    """Topics that have the same subscribers, and the indexes of those members in ascending order."""

    topics: list[TopicShape]
    members: list[int]


def uniform(members: Sequence[Subscriber], topics: Mapping[str, TopicShape]) -> Targets:
    """Assign all partitions evenly. In the result, no partition could be moved to a subscriber that has at least two
    partitions fewer than its owner, unless balancing has stopped at PASSES_MAX or BALANCING_WORK_MAX."""
    previous, loads = _last_owners(members), [0] * len(members)
    pools = sorted(_pools(members, topics), key=lambda pool: len(pool.members))
    dealt = []
    for pool in pools:
        # The topics are interleaved, so that consecutive units have some partitions of each.
        units = sorted(
            [
                (number / topic.partitions, at, number)
                for at, topic in enumerate(pool.topics)
                for number in range(topic.partitions)
            ]
        )
        partitions = [made(TopicPartition, (pool.topics[at].id, number)) for _, at, number in units]
        racks = [pool.topics[at].racks[number] for _, at, number in units] if pool.topics[0].racks else []
        owners = [_if_subscribed(members, previous.get(partition), pool) for partition in partitions]
        dealt.append((partitions, racks, owners, _counted(owners, loads)))
    work = 0
    for _ in range(PASSES_MAX):
        changed = [
            _balance_quotas(each_pool.members, len(plan[0]), plan[3], loads)
            for each_pool, plan in zip(pools, dealt, strict=True)
        ]
        work += sum([len(pool.members) for pool in pools])
        if not any(changed) or len(pools) == 1 or work > BALANCING_WORK_MAX:
            break
    targets: Targets = [[] for _ in members]
    for partitions, racks, owners, quotas in dealt:
        for partition, owner in zip(partitions, _assign_units(members, quotas, owners, racks), strict=True):
            targets[owner].append(partition)
    return targets


def in_ranges(members: Sequence[Subscriber], topics: Mapping[str, TopicShape]) -> Targets:
    """Assign the partitions of each topic evenly. Topics with the same subscribers and partition count are
    co-partitioned: partitions with the same number go to the same member. If there is no previous target assignment and
    there are no racks, the members get consecutive ranges."""
    previous = _last_owners(members)
    targets: Targets = [[] for _ in members]
    for pool in _pools(members, topics):
        by_size: dict[int, list[TopicShape]] = {}
        for topic in pool.topics:
            by_size.setdefault(topic.partitions, []).append(topic)
        for size, alike in by_size.items():
            known = next((topic for topic in alike if TopicPartition(topic.id, 0) in previous), alike[0])
            owners = [
                _if_subscribed(members, previous.get(made(TopicPartition, (known.id, number))), pool)
                for number in range(size)
            ]
            racks = [_common(replica_racks) for replica_racks in zip(*[topic.racks for topic in alike], strict=True)]
            loads = [0] * len(members)
            quotas = _counted(owners, loads)
            _balance_quotas(pool.members, size, quotas, loads)
            for number, owner in enumerate(_assign_units(members, quotas, owners, racks)):
                targets[owner] += [made(TopicPartition, (topic.id, number)) for topic in alike]
    return targets


ASSIGNORS: Final[dict[str, Assignor]] = {"uniform": uniform, "range": in_ranges}


def _last_owners(members: Sequence[Subscriber]) -> dict[TopicPartition, int]:
    return {partition: index for index, member in enumerate(members) for partition in member.target}


def _if_subscribed(members: Sequence[Subscriber], owner: int | None, pool: Pool) -> int | None:
    return owner if owner is not None and pool.topics[0].name in members[owner].topics else None


def _common(each: Sequence[Racks]) -> Racks:
    return tuple([rack for rack in each[0] if all(rack in racks for racks in each)])


def _pools(members: Sequence[Subscriber], topics: Mapping[str, TopicShape]) -> list[Pool]:
    alike: dict[frozenset[str], list[int]] = {}
    for index, member in enumerate(members):
        alike.setdefault(member.topics, []).append(index)
    kinds = list(alike.values())
    wanted: dict[str, list[int]] = {name: [] for name in sorted(topics)}
    for kind, names in enumerate(alike):
        for name in filter(wanted.__contains__, names):
            wanted[name].append(kind)
    pools: dict[tuple[int, ...], list[TopicShape]] = {}
    for name, subscribed in wanted.items():
        if subscribed:
            pools.setdefault(tuple(subscribed), []).append(topics[name])
    if len(kinds) == len(members):
        return [Pool(pool_topics, list(key)) for key, pool_topics in pools.items()]
    return [
        Pool(pool_topics, sorted(chain.from_iterable(map(kinds.__getitem__, key))))
        for key, pool_topics in pools.items()
    ]


def _counted(owners: Sequence[int | None], loads: list[int]) -> dict[int, int]:
    """Return how many units (partitions, or sets of co-partitioned partitions) each member owns, and add these numbers
    to `loads`. `owners` has the index of each unit's owner, or None."""
    counts: dict[int, int] = {}
    for owner in owners:
        if owner is not None:
            counts[owner] = counts.get(owner, 0) + 1
            loads[owner] += 1
    return counts


def _balance_quotas(subscribers: list[int], units: int, quotas: dict[int, int], loads: list[int]) -> bool:
    """Adjust `quotas`, the number of units that each subscriber gets from one set of topics. A unit is a partition, or
    a set of co-partitioned partitions. Returns whether anything changed.

    Units that no quota covers go to the subscribers with the lowest total in `loads`. Then units move from the
    subscribers with the highest total to those with the lowest.
    """
    free = units - sum(quotas.values())
    load_of = loads.__getitem__
    if not free and max(map(load_of, quotas), default=0) - min(map(load_of, subscribers)) < 2:
        return False
    # No other subscribers can get a unit.  The list is sorted, so it is a heap.
    lightest = [(loads[index], index) for index in nsmallest(units, subscribers, key=load_of)]
    heaviest = [(-loads[index], -index) for index in quotas]
    heapify(heaviest)
    while free or (heaviest and -heaviest[0][0] - lightest[0][0] >= 2):
        if free:
            free -= 1
        else:
            giver = -heaviest[0][1]
            loads[giver] -= 1
            quotas[giver] -= 1
            if quotas[giver]:
                heapreplace(heaviest, (-loads[giver], -giver))
            else:
                heappop(heaviest)
                del quotas[giver]
        taker = lightest[0][1]
        loads[taker] += 1
        quotas[taker] = quotas.get(taker, 0) + 1
        heapreplace(lightest, (loads[taker], taker))
    return True


class PoolAssignment:
    """This is the assignment in progress for one pool, a set of topics with the same subscribers. It hands out units:
    single partitions, or sets of co-partitioned partitions."""

    __slots__ = ("owners", "quota_left")

    def __init__(self, quotas: Mapping[int, int], units: int) -> None:
        self.quota_left = dict(sorted(quotas.items()))
        """How many more units each member is to get."""
        self.owners = [-1] * units
        """The index of the member that owns each unit; -1 while it has none."""

    def keep(self, unit: int, owner: int | None) -> None:
        """Leave a unit (a partition, or a set of co-partitioned partitions) with its previous owner, unless the unit is
        assigned already or that member has its full share."""
        if owner is not None and self.owners[unit] < 0 and self.quota_left.get(owner):
            self.owners[unit] = owner
            self.quota_left[owner] -= 1

    def give(self, unit: int, takers: deque[int]) -> None:
        """Assign a unit (a partition, or a set of co-partitioned partitions) to the first member in `takers`. That
        queue holds the members that still lack their full share, and the member leaves it once it has its share."""
        self.keep(unit, takers[0])
        if not self.quota_left[takers[0]]:
            takers.popleft()

    def free(self) -> list[int]:
        """The units without an owner."""
        return [unit for unit, owner in enumerate(self.owners) if owner < 0]


def _assign_units(
    members: Sequence[Subscriber], quotas: dict[int, int], previous: list[int | None], racks: list[Racks]
) -> list[int]:
    """Return the index of the new owner of each unit (a partition, or a set of co-partitioned partitions) of topics
    with the same subscribers. `quotas` says how many units each member gets, and `previous` has the previous owners."""
    assignment = PoolAssignment(quotas, len(previous))
    if racks and any(members[index].rack for index in quotas):
        _assign_in_racks(assignment, members, previous, racks)
    for unit, owner in enumerate(previous):
        assignment.keep(unit, owner)
    takers = deque([index for index, quota_left in assignment.quota_left.items() if quota_left])
    for unit in assignment.free():
        assignment.give(unit, takers)
    return assignment.owners


def _assign_in_racks(
    assignment: PoolAssignment, members: Sequence[Subscriber], previous: list[int | None], racks: list[Racks]
) -> None:
    """Assign partitions to members whose rack has one of their replicas, as far as each member's share allows."""
    previous_counts = _counted(previous, [0] * len(members))
    gaining = frozenset(
        [
            members[index].rack
            for index, quota_left in assignment.quota_left.items()
            if quota_left > previous_counts.get(index, 0)
        ]
    )
    # A member that must give up units keeps first those that are of no use to the racks that gain.
    for unit in sorted(range(len(previous)), key=lambda unit: not gaining.isdisjoint(racks[unit])):
        if (owner := previous[unit]) is not None and members[owner].rack in racks[unit]:
            assignment.keep(unit, owner)
    takers: dict[str | None, deque[int]] = {}
    rack_quotas: dict[str | None, int] = {}
    for index, remaining_quota in assignment.quota_left.items():
        if remaining_quota:
            rack = members[index].rack
            takers.setdefault(rack, deque()).append(index)
            rack_quotas[rack] = rack_quotas.get(rack, 0) + remaining_quota
    for unit in sorted(assignment.free(), key=lambda unit: sum(map(takers.__contains__, racks[unit]))):
        rack = max(racks[unit], key=lambda rack: rack_quotas.get(rack, 0), default=None)
        if rack is not None and rack_quotas.get(rack):
            rack_quotas[rack] -= 1
            assignment.give(unit, takers[rack])
