"""This module assigns the replicas of new partitions to brokers.

The partitions of a topic are assigned round-robin, so that each broker leads and holds as many of them as any other.
The followers of one leader differ, so that its load is shared when it fails.  The first broker of a topic is random,
weighted by load: of two brokers, the one with fewer replicas comes first.  This keeps many small topics balanced, and
still does not put all of them on a new broker.

Invariant: the replicas of a partition are on different machines and on as many racks as possible, and the first is on a
live broker.  A broker without `broker.machine` is a machine of its own.
"""

from collections import deque
from collections.abc import Container, Mapping, Sequence
from random import Random
from typing import Final

from odradek.core.controller.state.image import Image, PartitionImage, RegisteredBroker
from odradek.core.errors import ErrorCode, Refused
from odradek.core.types import NodeId

MACHINE: Final = "odradek.machine"
"""The name of the feature whose level carries the `broker.machine` of a broker.

A broker registration has no field for the machine, so the broker reports it as the only supported level of this
feature. Every release stores the features of a broker, and ignores those that it does not know.
"""


def machine_feature(machine: int | None) -> tuple[tuple[str, int, int], ...]:
    """Return the features that a broker with this `broker.machine` adds to its registration, each as (name, min level,
    max level)."""
    return () if machine is None else ((MACHINE, machine, machine),)


def machine_count(image: Image) -> int:
    """Return the number of distinct machines of the registered brokers, which is the highest possible replication
    factor."""
    return len({_machine(broker) for broker in image.brokers.values()})


def _machine(broker: RegisteredBroker) -> int:
    return next((low for name, low, _ in broker.features if name == MACHINE), -1 - broker.node_id)


class Placer:
    """A placer assigns the new partitions of one request, and counts each of them in the load of its brokers."""

    __slots__ = (
        "_absent",
        "_leader_counts",
        "_leaders",
        "_live",
        "_machines",
        "_rack_count",
        "_racks",
        "_replica_counts",
        "_rng",
    )

    def __init__(self, image: Image, rng: Random, impaired: Container[NodeId] = ()) -> None:
        self._rng = rng
        self._live = image.live_brokers()
        self._leaders = [node_id for node_id in self._live if node_id not in impaired] or self._live
        """The brokers that may lead a new partition."""
        self._absent = frozenset(image.brokers).difference(self._live)
        """The brokers that are stopping, stopped or starting. They can become followers, but not leaders."""
        absent = [node_id for node_id in image.brokers if node_id in self._absent]
        self._replica_counts = image.replica_counts.copy()
        """The number of replicas on each broker."""
        self._leader_counts = image.preferred_leader_counts.copy()
        self._racks = {node_id: image.brokers[node_id].rack for node_id in (*self._live, *absent)}
        self._rack_count = len(set(self._racks.values()))
        self._machines = {node_id: _machine(image.brokers[node_id]) for node_id in self._racks}

    def place(self, count: int, factor: int, existing: Sequence[PartitionImage] = ()) -> list[PartitionImage]:
        """Return `count` new partitions with `factor` replicas each, for a topic that already has the partitions
        `existing`.

        Raises INVALID_REPLICATION_FACTOR if there are too few brokers.
        """
        if not self._live:
            raise _unplaceable(factor, "All brokers are currently fenced or in controlled shutdown.")
        if factor > len(self._racks):
            why = f"cannot be reached because only {len(self._racks)} broker(s) are registered."
            raise _unplaceable(factor, f"The target replication factor of {factor} {why}")
        if factor > (machines := len(set(self._machines.values()))):
            raise _unplaceable(factor, f"The brokers run on {machines} machine(s), and each replica needs its own.")

        own_leads = _counted([partition.replicas[0] for partition in existing])
        own_holds = _counted([node_id for partition in existing for node_id in partition.replicas])
        leaders = sorted(
            self._shuffled(self._leaders, self._leader_counts), key=lambda broker_id: own_leads.get(broker_id, 0)
        )
        rotation = deque(
            sorted(
                self._shuffled([*self._racks], self._replica_counts), key=lambda broker_id: own_holds.get(broker_id, 0)
            )
        )
        placed = []
        for number in range(count):
            if number and number % len(leaders) == 0:
                leaders = self._shuffled(self._leaders, self._leader_counts)
            replicas = self._replicas(leaders[number % len(leaders)], factor, rotation)
            placed.append(_new_partition(replicas, self._live))
            self._leader_counts[replicas[0]] = self._leader_counts.get(replicas[0], 0) + 1
            for replica in replicas:
                self._replica_counts[replica] = self._replica_counts.get(replica, 0) + 1
        return placed

    def _shuffled(self, nodes: Sequence[NodeId], load: Mapping[NodeId, int]) -> list[NodeId]:
        """Return the brokers in a random order that favours those with less load.

        The brokers are paired at random, and the less loaded broker of each pair goes into the first half of the list.
        """
        drawn = self._rng.sample(nodes, len(nodes))
        pairs = [sorted(drawn[at : at + 2], key=lambda node_id: load.get(node_id, 0)) for at in range(0, len(drawn), 2)]
        return [pair[0] for pair in pairs] + [pair[1] for pair in pairs if len(pair) == 2]

    def _replicas(self, leader: NodeId, factor: int, rotation: deque[NodeId]) -> list[NodeId]:
        """Return the `factor` replicas of a new partition: `leader`, then followers taken from `rotation`, the
        round-robin queue of brokers. Each follower is on a rack with the fewest replicas so far. Chosen brokers move to
        the back of the queue, and skipped ones stay at its front."""
        followers: list[NodeId] = []
        used = {self._racks[leader]: 1}
        taken = [self._machines[leader]]
        while len(followers) < factor - 1:
            chosen = self._follower(rotation, taken, used)
            rotation.remove(chosen)
            followers.append(chosen)
            taken.append(self._machines[chosen])
            used[self._racks[chosen]] = used.get(self._racks[chosen], 0) + 1
        rotation.extend(followers)
        return [leader, *followers]

    def _follower(self, rotation: deque[NodeId], taken: list[int], used: dict[str | None, int]) -> NodeId:
        """Choose the next follower of a new partition: the first broker in the queue `rotation` whose host
        (`broker.machine`) is not in `taken`, and whose rack has the fewest replicas in `used`. Among those, a live
        broker is preferred."""
        ideal = (0 if len(used) < self._rack_count else min(used.values()), False)
        ranks = {}
        for node_id in rotation:
            if self._machines[node_id] not in taken:
                ranks[node_id] = (used.get(self._racks[node_id], 0), node_id in self._absent)
                if ranks[node_id] == ideal:
                    return node_id
        return min(ranks, key=ranks.__getitem__)


def _counted(nodes: Sequence[NodeId]) -> dict[NodeId, int]:
    counts: dict[NodeId, int] = {}
    for node_id in nodes:
        counts[node_id] = counts.get(node_id, 0) + 1
    return counts


def assigned(
    image: Image, assignments: Sequence[Sequence[int]], factor: int | None, first: int, impaired: Container[NodeId] = ()
) -> list[PartitionImage]:
    """Return new partitions with the replica assignments that a client chose, numbered from `first` on.

    `factor` is the replication factor of the topic's existing partitions, or None if it has none. Raises
    INVALID_REPLICA_ASSIGNMENT.
    """
    live = image.live_brokers()
    placed = []
    for number, replicas in enumerate(assignments, first):
        check_assignment(image.brokers, replicas, factor)
        factor = len(replicas)
        partition = _new_partition([NodeId(node_id) for node_id in replicas], live)
        if not partition.isr:
            raise Refused(
                ErrorCode.INVALID_REPLICA_ASSIGNMENT,
                f"All brokers specified in the manual partition assignment for partition {number} are fenced or "
                f"in controlled "
                "shutdown.",
            )
        leader = min(partition.isr, key=lambda node_id: node_id in impaired)
        placed.append(partition._replace(leader=leader))
    return placed


def _new_partition(replicas: Sequence[NodeId], live: Sequence[NodeId]) -> PartitionImage:
    isr = tuple(node_id for node_id in replicas if node_id in live)
    leader = isr[0] if isr else NodeId(-1)
    absent = tuple([node for node in replicas if node not in isr])
    return PartitionImage(tuple(replicas), isr, leader, leader_epoch=0, partition_epoch=0, catching_up=absent)


def check_assignment(brokers: Mapping[NodeId, RegisteredBroker], replicas: Sequence[int], factor: int | None) -> None:
    """Raise INVALID_REPLICA_ASSIGNMENT unless `replicas` are registered brokers on different machines. If `factor` is
    given, the number of replicas must equal it."""
    code = ErrorCode.INVALID_REPLICA_ASSIGNMENT
    start = "The manual partition assignment includes"
    if not replicas:
        raise Refused(code, f"{start} an empty replica list.")
    seen: dict[int, None] = {}
    machines: dict[int, int] = {}
    for node_id in replicas:
        if node_id in seen:
            raise Refused(code, f"{start} the broker {node_id} more than once.")
        if NodeId(node_id) not in brokers:
            raise Refused(code, f"{start} broker {node_id}, but no such broker is registered.")
        other = machines.setdefault(_machine(brokers[NodeId(node_id)]), node_id)
        if other != node_id:
            raise Refused(code, f"{start} the brokers {other} and {node_id}, which run on one machine.")
        seen[node_id] = None
    if factor is not None and factor != len(replicas):
        raise Refused(
            code,
            f"{start} a partition with {len(replicas)} replica(s), but this is not consistent with previous "
            f"partitions, which "
            f"have {factor} replica(s).",
        )


def _unplaceable(factor: int, why: str) -> Refused:
    return Refused(ErrorCode.INVALID_REPLICATION_FACTOR, f"Unable to replicate the partition {factor} time(s): {why}")
