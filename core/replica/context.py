"""This module holds the context that all replicas of a node share: its identity, and the registrations of all brokers.

The registrations come from the committed metadata.

Invariant: a replica may join an ISR only with the broker epoch that the metadata has, and only while its broker is
neither fenced nor shutting down.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Final, Protocol

from odradek.core.base.client_notes import ClientNotes
from odradek.core.replica.config import ReplicaConfig
from odradek.core.replica.hand_overs import HandOvers
from odradek.core.types import NodeId, Now, Offset

if TYPE_CHECKING:
    from odradek.core.replica.leader import Leader

NO_BROKER_EPOCH: Final = -1


class Registration(Protocol):
    """This protocol has the fields of a broker's registration that replication needs."""

    @property
    def epoch(self) -> int: ...
    @property
    def fenced(self) -> bool: ...
    @property
    def in_controlled_shutdown(self) -> bool: ...
    @property
    def rack(self) -> str | None: ...


class ReplicaContext:
    """This class holds the state that all replicas of this node share."""

    __slots__ = (
        "acked_uncommitted",
        "announces_emptying",
        "append_observers",
        "brokers",
        "client_notes",
        "config",
        "disk_full",
        "epoch",
        "hand_overs",
        "id",
        "impaired",
        "is_better_as_follower",
        "isr_expands",
        "isr_shrinks",
        "left_isr",
    )

    def __init__(self, node: NodeId, brokers: Mapping[NodeId, Registration], config: ReplicaConfig) -> None:
        self.id = node
        self.epoch = NO_BROKER_EPOCH
        """The broker epoch of this process."""
        self.disk_full = False
        """Whether the disk of this node is full. Its replicas then accept no records, and should lead no partition."""
        self.impaired: frozenset[NodeId] = frozenset()
        """The brokers that work clearly worse than the others, which may include this one (see `watchdog/`)."""
        self.is_better_as_follower = False
        """Whether this broker has a fault that impairs its leaders, and does not keep it from following."""
        self.announces_emptying = False
        """Whether this node reports damaged replicas (`ReplicaDamaged`) to a controller. If so, a follower does not
        delete its log until the controller has received the report."""
        self.brokers = brokers
        """The registrations by node id. This is the table of the metadata image itself, never a copy."""
        self.client_notes = ClientNotes()
        """Where replicas note what holds them back. A node puts its own table here."""
        self.config = config
        self.hand_overs = HandOvers(config.partitions_per_step)
        self.isr_shrinks = 0
        self.isr_expands = 0
        self.left_isr: set[NodeId] = set()
        """The brokers that have left an ISR of this node, and whose links the watchdog has not tested since."""
        self.acked_uncommitted: dict[Leader, Offset] = {}
        """Maps a partition's leader to the end offset of the records that it has acknowledged to clients before they
        were committed. Those clients expect to be able to read up to that offset (see `Leader.record_early_ack`)."""
        self.append_observers: dict[str, Callable[[memoryview, Now], None]] = {}
        """By topic: a function that sees the batches that this node's followers copy, and those that the broker itself
        writes to its leaders."""

    def count_change(self, old: tuple[NodeId, ...], new: tuple[NodeId, ...]) -> None:
        """Count a committed change of the ISR of a partition that this node leads."""
        self.isr_shrinks += any(node not in new for node in old)
        self.left_isr.update(node for node in old if node not in new)
        self.isr_expands += any(node not in old for node in new)

    def without_impaired(self, target: tuple[NodeId, ...], isr: tuple[NodeId, ...], min_isr: int) -> tuple[NodeId, ...]:
        """Return the ISR that a leader on this node should request: `target` without the impaired brokers, if the rest
        is enough to commit. A leader gives way by leaving itself out. `isr` is the current ISR."""
        impaired = self.impaired | {self.id} if self.disk_full else self.impaired
        if not impaired:
            return target
        if self.id in impaired and self.is_better_as_follower:
            # The followers may lag only because of this leader. One successor is enough, since this replica can rejoin.
            return tuple([node for node in isr if node not in impaired]) or target
        sound = tuple([node for node in target if node not in impaired])
        return sound if len(sound) >= max(1, min_isr) else target

    def may_join(self, node: NodeId, epoch: int) -> bool:
        """Whether a replica whose fetches name this broker epoch may be added to an ISR (KIP-841, KIP-903)."""
        registration = self.brokers.get(node)
        return (
            registration is not None
            and not registration.fenced
            and not registration.in_controlled_shutdown
            and registration.epoch == epoch
        )

    def is_live(self, node: NodeId) -> bool:
        """Whether this broker is registered and not fenced, so that clients may use it."""
        registration = self.brokers.get(node)
        return registration is not None and not registration.fenced

    def has_stopped_in_order(self, node: NodeId) -> bool:
        """Whether this broker has completed a controlled shutdown, and has not registered since."""
        registration = self.brokers.get(node)
        return registration is not None and registration.fenced and registration.in_controlled_shutdown

    def replaced(self, node: NodeId, epoch: int) -> bool:
        """Whether the broker has registered again with a broker epoch newer than `epoch` (KIP-903)."""
        registration = self.brokers.get(node)
        return registration is not None and registration.epoch > epoch
