"""This module defines the input (`View`) and the output (`Decision`) of the controller's rules.

Invariant: a decision reads a `View`, and changes only the state of its `rng`.
"""

from collections.abc import Collection
from random import Random
from typing import Any, NamedTuple

from odradek.core.config.values import BrokerConfig
from odradek.core.controller.state.image import Image, PartitionImage
from odradek.core.controller.state.log_ends import LogEnds
from odradek.core.controller.state.records import MetadataRecord
from odradek.core.limits import Limits
from odradek.core.types import NodeId, TopicPartition


class DecisionAction(NamedTuple):
    """This value names the action of the TLA+ specification `specs/Controller.tla` that a controller's decision about a
    broker or a partition corresponds to. `witnesses` are the arguments of the action."""

    partition: TopicPartition | None
    action: str
    witnesses: tuple[Any, ...]


class LogsCompared(NamedTuple):
    """The last witness of a decision that rests on the logs of replicas. It is no argument of `Controller.tla`, but
    lets a checker compare the decision with `specs/RestoredReplica.tla`."""

    before: PartitionImage
    reporters: Collection[NodeId]
    """The replicas whose reports the controller has used."""


class View(NamedTuple):
    """A view is everything that a rule of the controller may read."""

    image: Image
    config: BrokerConfig
    """The settings of this node in force (`config.values.with_dynamic`)."""
    limits: Limits
    rng: Random
    labels: list[DecisionAction] | None = None
    """If a checker compares the controller with its TLA+ specification, this list collects the specification's action
    for each decision. Otherwise it is None."""
    log_ends: LogEnds | None = None
    """What the brokers have reported about their logs. Only the active controller knows that."""
    impaired_brokers: frozenset[NodeId] = frozenset()
    """The brokers that should lead only if no other can (see `watchdog/`), which include `stalled_leaders`."""
    stalled_leaders: frozenset[NodeId] = frozenset()
    """The brokers from which at least two others cannot replicate (see `metadata.leader_reports`)."""
    stopping_brokers: frozenset[NodeId] = frozenset()
    """The brokers that hand over their partitions before a controlled shutdown. No leader may hand over to them."""
    withdrawn_brokers: frozenset[NodeId] = frozenset()
    """The brokers that are being taken out of their partitions (see `withdrawal`). They may join no ISR."""
    voter_count: int = 0
    """The number of voters of the quorum."""

    def label(self, partition: TopicPartition | None, action: str, *witnesses: object) -> None:
        """Record which action of `specs/Controller.tla` is being decided. Does nothing if `labels` is None."""
        if self.labels is not None:
            self.labels.append(DecisionAction(partition, action, witnesses))


class Decision[Reply](NamedTuple):
    """Records to write as one batch, and the reply to send when they are committed.  Without records, the reply is sent
    at once."""

    records: tuple[MetadataRecord, ...]
    reply: Reply
