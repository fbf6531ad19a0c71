"""This module is the planner's model of a cluster: where each replica is, and how far each goal is from being met.
`planner.py` decides which changes to try.

Invariant: the bounds of a goal do not depend on where replicas are, so every improvement is final.
"""

from collections import Counter
from collections.abc import Iterable, Sequence
from math import ceil, floor
from operator import add, sub

from odradek.io.tools.balance.model import (
    BYTES_IN,
    BYTES_OUT,
    CAPACITY,
    DISK,
    LOADS,
    RACKS,
    REMOVAL,
    Load,
    Site,
    Standing,
    Weights,
    Wishes,
)

UNBOUNDED = 2**80
NEGLIGIBLE = {BYTES_IN: 100_000, BYTES_OUT: 100_000, DISK: 1_000_000}
"""For each goal, the deviation from a broker's fair share that is too small to justify moving a replica."""


class Board:
    """An assignment of replicas that the planner changes step by step. A partition is identified by its index in
    `partitions`, and a goal by its index in `LOADS`."""

    def __init__(self, sites: Iterable[Site], partitions: Iterable[Load], options: Wishes) -> None:
        self.sites = {site.id: site for site in sorted(sites) if site.id not in options.remove}
        """The brokers that stay in the cluster, by id."""
        self.partitions = sorted(partitions, key=lambda load: (load.partition, load.topic))
        self.replicas = [list(load.replicas) for load in self.partitions]
        self.copy: list[Weights] = [(load.size, 0, load.bytes_in, 0, load.size, 1) for load in self.partitions]
        """For each partition, the load that one of its replicas puts on its broker, as an amount for each goal in
        `LOADS`."""
        self.lead: list[Weights] = [
            (0, 1, 0, load.bytes_out + load.bytes_in * (len(load.replicas) - 1), 0, 0) for load in self.partitions
        ]
        """For each partition, the extra load that its leader carries on top of the load of a replica (`copy`), as an
        amount for each goal in `LOADS`."""
        nodes = sorted({*self.sites, *options.remove})
        self.rack: dict[int, str | int] = {node: self.sites.get(node, Site(node)).rack or node for node in nodes}
        self.held: dict[int, set[int]] = {node: set() for node in nodes}
        """The partitions of which each broker has a replica."""
        self.topics: dict[int, Counter[str]] = {node: Counter() for node in nodes}
        self.loads: dict[int, Weights] = dict.fromkeys(nodes, (0,) * len(LOADS))
        for index, load in enumerate(self.partitions):
            for node in load.replicas:
                self.held[node].add(index)
                self.topics[node][load.topic] += 1
                self.loads[node] = tuple(map(add, self.loads[node], self.weight(index, node), strict=True))
        self.shares = self._shares(options)
        self.bounds = {
            node: [_bounds(goal, share, options.tolerance) for goal, share in enumerate(shares)]
            for node, shares in self.shares.items()
        }
        sizes = Counter(self.rack[node] for node in self.sites)
        self._pair_costs = sorted(cost for size in sizes.values() for cost in range(size))

    def _shares(self, options: Wishes) -> dict[int, list[float]]:
        """Return each broker's fair share of the total load, for each goal in `LOADS`. Shares are equal, except that
        bytes on disk are shared in proportion to the disk sizes. For the capacity goal, the value is instead the most
        bytes that the broker may hold."""
        totals = [sum(column) for column in zip(*self.loads.values(), strict=True)]
        disks = [site.disk for site in self.sites.values()]
        by_broker = {}
        for node, site in self.sites.items():
            by_broker[node] = shares = [total / len(self.sites) for total in totals]
            spare = site.disk * (100 - options.disk_percent) // 100
            shares[CAPACITY] = UNBOUNDED if site.room is None else max(0, site.room - spare)
            if all(disks):
                shares[DISK] = totals[DISK] * site.disk / sum(disks)
        return by_broker

    # Measuring

    def weight(self, index: int, node: int) -> Weights:
        """Return the load, for each goal, that partition `index` puts on broker `node`, which holds one of its
        replicas."""
        leads = self.replicas[index][0] == node
        return tuple(map(add, self.copy[index], self.lead[index], strict=True)) if leads else self.copy[index]

    def surplus(self, goal: int, node: int) -> float:
        """Return by how much a broker's load exceeds its fair share for a goal. The result is negative if the load is
        below the share."""
        return self.loads[node][goal] - self.shares[node][goal]

    def miss(self, goal: int, node: int, more: int = 0) -> int:
        """Return how far a broker's load would be outside its bounds for a goal if `more` were added; 0 if it is within
        them."""
        low, high = self.bounds[node][goal]
        load = self.loads[node][goal] + more
        return load - high if load > high else low - load if load < low else 0

    def gain(self, goal: int, amount: int, source: int, target: int) -> int:
        """Return by how much a goal improves if `amount` of load moves from broker `source` to broker `target`."""
        miss = self.miss
        return miss(goal, source) + miss(goal, target) - miss(goal, source, -amount) - miss(goal, target, amount)

    def rack_misses(self, index: int) -> int:
        """Count the pairs of a partition's replicas that share a rack, without those that the available racks make
        unavoidable."""
        racks = [self.rack[node] for node in self.replicas[index]]
        pairs = (sum(map(racks.count, racks)) - len(racks)) // 2
        return pairs and max(0, pairs - sum(self._pair_costs[: len(racks)]))

    def other_racks(self, index: int, source: int) -> Sequence[str | int]:
        return [self.rack[node] for node in self.replicas[index] if node != source]

    def fits(self, index: int, source: int, target: int) -> bool:
        """Return whether broker `target` can take the replica from `source`: it has the disk space, and neither it nor
        another broker on its machine keeps a replica of the partition."""
        capacity, machine = self.sites[target].room, self.sites[target].machine
        if machine is not None:
            staying = (node for node in self.replicas[index] if node != source and node in self.sites)
            if any(self.sites[node].machine == machine for node in staying):
                return False
        spacious = capacity is None or self.loads[target][DISK] + self.partitions[index].size <= capacity
        return spacious and index not in self.held[target]

    def may_move(self, index: int, source: int, target: int) -> bool:
        """Return whether the replica fits on `target`, and the move does not worsen the partition's spread over the
        racks."""
        if not self.fits(index, source, target):
            return False
        others = self.other_racks(index, source)
        return others.count(self.rack[target]) <= others.count(self.rack[source])

    def standing(self) -> Standing:
        misses = {
            REMOVAL: sum(len(held) for node, held in self.held.items() if node not in self.sites),
            RACKS: sum(map(self.rack_misses, range(len(self.partitions)))),
            **{name: sum(self.miss(goal, node) for node in self.sites) for goal, name in enumerate(LOADS)},
        }
        return Standing(misses, dict(self.loads))

    # Changing

    def move(self, index: int, source: int, target: int) -> None:
        """Move a replica to another broker; it keeps its position in the list of replicas."""
        self._shift(self.weight(index, source), source, target)
        replicas, topic = self.replicas[index], self.partitions[index].topic
        replicas[replicas.index(source)] = target
        self.held[source].remove(index)
        self.held[target].add(index)
        self.topics[source][topic] -= 1
        self.topics[target][topic] += 1

    def promote(self, index: int, target: int) -> None:
        """Make a follower the preferred leader."""
        replicas = self.replicas[index]
        self._shift(self.lead[index], replicas[0], target)
        replicas.insert(0, replicas.pop(replicas.index(target)))

    def _shift(self, weights: Weights, source: int, target: int) -> None:
        self.loads[source] = tuple(map(sub, self.loads[source], weights, strict=True))
        self.loads[target] = tuple(map(add, self.loads[target], weights, strict=True))


def _bounds(goal: int, share: float, tolerance: int) -> tuple[int, int]:
    """Return the lowest and the highest acceptable load of a broker with this fair share. `tolerance` is in percent.
    Except for the capacity goal, the whole numbers on both sides of the share are always within the bounds."""
    if goal == CAPACITY:
        return 0, int(share)
    slack = max(share * tolerance / 100, NEGLIGIBLE.get(goal, 0))
    return min(floor(share), ceil(share - slack)), max(ceil(share), floor(share + slack))
