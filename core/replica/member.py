"""The registrations of this broker and the others.

Knows: which brokers are registered, and their state, from the committed metadata.  Does not know: partitions.
Invariant: a replica may join an ISR only with the broker epoch that the metadata has, and only while its broker is
neither fenced nor shutting down.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Protocol

from odradek.core.replica.config import ReplicaConfig
from odradek.core.types import NodeId, Offset

if TYPE_CHECKING:
    from odradek.core.replica.leader import Leader

NO_BROKER_EPOCH = -1


class Registration(Protocol):
    """The fields of a broker's registration that matter here."""

    @property
    def epoch(self) -> int: ...
    @property
    def fenced(self) -> bool: ...
    @property
    def in_controlled_shutdown(self) -> bool: ...
    @property
    def rack(self) -> str | None: ...


class ReplicaContext:
    """One object for all replicas of this node.

    `full`: the disk of this node is full, so its replicas accept no records and should lead no partition.
    `epoch` is the broker epoch of this process.  `brokers` is the table of the metadata image itself: read, never
    copied.
    """

    __slots__ = (
        "announces_emptying",
        "brokers",
        "config",
        "epoch",
        "full",
        "id",
        "isr_expands",
        "isr_shrinks",
        "promised",
    )

    def __init__(self, node: NodeId, brokers: Mapping[NodeId, Registration], config: ReplicaConfig) -> None:
        self.id = node
        self.epoch = NO_BROKER_EPOCH
        self.full = False
        self.announces_emptying = False
        """The node passes `ReplicaDamaged` on to a controller, and followers wait for that before they empty a log."""
        self.brokers = brokers
        self.config = config
        self.isr_shrinks = 0
        self.isr_expands = 0
        self.promised: dict[Leader, Offset] = {}
        """The leaders whose clients expect to read up to an offset that is not committed yet (`Leader.promise`)."""

    def count_change(self, old: tuple[NodeId, ...], new: tuple[NodeId, ...]) -> None:
        """Count a committed change of the ISR of a partition that this node leads."""
        self.isr_shrinks += any(node not in new for node in old)
        self.isr_expands += any(node not in old for node in new)

    def may_join(self, node: NodeId, epoch: int) -> bool:
        """Whether a replica whose fetches name this broker epoch may be added to an ISR (KIP-841, KIP-903)."""
        known = self.brokers.get(node)
        return known is not None and not known.fenced and not known.in_controlled_shutdown and known.epoch == epoch

    def is_live(self, node: NodeId) -> bool:
        """Whether clients may use this broker."""
        known = self.brokers.get(node)
        return known is not None and not known.fenced

    def replaced(self, node: NodeId, epoch: int) -> bool:
        """Whether the broker has registered again after the process with this epoch (KIP-903)."""
        known = self.brokers.get(node)
        return known is not None and known.epoch > epoch
