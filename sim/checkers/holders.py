"""This checker verifies partition ownership in a group with member epochs, as the members saw it.

* NoDoubleOwnership: no partition is assigned to a member while another member reads it.
* CommitFencedByMemberEpoch: no commit is accepted from a member that has lost its partition.
"""

from collections.abc import Collection
from typing import Final, NamedTuple

from odradek.core.types import MS, Instant
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.world import Violation, World

HANDED_OVER: Final = "partitions handed from one member to another"
CONVERGED: Final = "mixed groups that converged"


class Grant(NamedTuple):
    """A response that gave a partition to a client, and when its request was sent."""

    client: str
    epoch: int
    requested_at: Instant


class Holders:
    """This class tracks which client of one group owns which partitions, and until when it cannot have been removed."""

    def __init__(self, world: World, clients: Collection[str], partitions: Collection[NamedPartition]) -> None:
        self.world = world
        self.partitions = sorted(partitions)
        self.held: dict[str, dict[NamedPartition, Instant]] = {client: {} for client in clients}
        """By client: its partitions, and when it got each."""
        self.leases = dict.fromkeys(clients, 0)
        """By client, the time until which no coordinator has a reason to remove it."""
        self.grants: dict[NamedPartition, Grant] = {}
        self.resting: dict[str, int] = {}
        """The epoch of each client that has no partition to give up, once the faults have ended."""
        self.converged = False

    def given(self, grant: Grant, partitions: Collection[NamedPartition]) -> None:
        """Record that a client was assigned these partitions, and check its ownership. Partitions that it already holds
        are unchanged."""
        own = self.held[grant.client]
        for partition in [partition for partition in partitions if partition not in own]:
            own[partition] = self.world.now
            if self.grants.get(partition, grant).client != grant.client:
                self.world.count(HANDED_OVER)
            self.grants[partition] = grant
        self._check(grant.client)

    def released(self, client: str, partitions: Collection[NamedPartition]) -> None:
        """A client no longer reads these partitions."""
        self.held[client] = {
            partition: at for partition, at in self.held[client].items() if partition not in partitions
        }
        self.resting.pop(client, None)

    def renewed(self, client: str, until: Instant) -> None:
        """Record that a client cannot be removed before `until`, and so may read its partitions until then."""
        self.leases[client] = until
        self._check(client)

    def _check(self, client: str) -> None:
        for other, held in self.held.items():
            left = min(self.leases[client], self.leases[other]) - self.world.now
            both = (
                [partition for partition in held if partition in self.held[client]]
                if other != client and left > 0
                else []
            )
            if both:
                raise Violation("NoDoubleOwnership", f"{client} and {other} may both read {both} for {left // MS} ms")

    def overtaken(self, client: str, epoch: int) -> list[NamedPartition]:
        """Return the partitions that a client has not released, although another client has since been assigned them in
        a later epoch."""
        last = [(partition, at, self.grants[partition]) for partition, at in self.held[client].items()]
        return [
            partition for partition, at, it in last if it.client != client and it.epoch > epoch and it.requested_at > at
        ]

    def committed(self, client: str, epoch: int, lost: Collection[NamedPartition]) -> None:
        """Check an acknowledged commit. `lost` are those of its partitions that the client had lost before it sent the
        commit."""
        if lost:
            raise Violation(
                "CommitFencedByMemberEpoch", f"{client} committed {lost} in epoch {epoch}, after it lost them"
            )

    def rests(self, client: str, epoch: int) -> None:
        """Record that a client has no partition left to revoke in its member epoch `epoch`. The group has converged
        when all clients report the same epoch, and each partition has one owner."""
        self.resting[client] = epoch
        read = sorted([partition for held in self.held.values() for partition in held])
        agreed = all(self.resting.get(member) == epoch for member in self.held)
        if agreed and read == self.partitions and not self.converged:
            self.converged = True
            self.world.count(CONVERGED)
