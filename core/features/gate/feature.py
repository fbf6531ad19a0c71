"""This module declares the gate's exchange of evidence to the node: its API, its hooks, and when it is loaded."""

# ruff: noqa: PLC0415 - the code of a feature is imported at its first use

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from itertools import islice
from typing import TYPE_CHECKING, Final

from odradek.core.base.machine import Out
from odradek.core.controller.state.gate_records import CopyEvidenceRecord
from odradek.core.controller.state.image import NO_LEADER, Image
from odradek.core.controller.state.records import MetadataRecord
from odradek.core.errors import ErrorCode
from odradek.core.features.feature import Feature
from odradek.core.features.gate.apis import APIS
from odradek.core.kernel.broker import Broker
from odradek.core.kernel.features import ReplicaHooks, RoleChange
from odradek.core.log.files.gap_files import GAP_SUFFIX, announced_gap
from odradek.core.log.partition.log import Log
from odradek.core.log.store import partition_of
from odradek.core.types import Now, TopicPartition

if TYPE_CHECKING:
    from odradek.core.features.gate.service import EvidenceExchange

HOLDS_MAX: Final = 1000
"""The most holds in the report for `odradek cluster health`."""


class GateFeature(Feature["EvidenceExchange"], ReplicaHooks):
    """The evidence that the gate (`log/partition/gate.py`) needs from other brokers. The feature is loaded when a
    partition has a gap from a repair, when a tiered partition moves, and when a leader cannot reach its bucket."""

    name = "gate"
    apis = APIS

    def load(self, broker: Broker) -> EvidenceExchange:
        from odradek.core.features.gate.service import EvidenceExchange

        return EvidenceExchange(broker)

    def directory_opened(self, broker: Broker, now: Now) -> None:
        """Take over the gaps that a repair has announced."""
        assert broker.store.directory is not None
        for file in broker.store.directory.files.files:
            announced = announced_gap(file) if file.endswith(GAP_SUFFIX) else None
            if announced is not None and (partition := partition_of(announced[0])) is not None:
                self.of(broker).watch(partition, now).gaps_to_announce.append(announced[1])

    def before_role(self, broker: Broker, change: RoleChange, now: Now, out: Out) -> None:
        """Protect the log before the new role can empty it. A replica whose gaps the metadata lacks neither leads nor
        joins the ISR: it is meanwhile a follower of no leader."""
        image, partition = broker.metadata.image, change.partition
        gate = self.if_loaded(broker)
        is_watched = gate is not None and partition in gate.watches
        if is_watched or partition in image.copy_evidence or (change.state.removing and change.log.config.tiered):
            watch = self.of(broker).watch(partition, now)
            watch.protect(change.log, change.state)
            was_withheld, watch.is_withheld = watch.is_withheld, watch.has_unreported_gaps
            if watch.is_withheld:
                change.state = change.state._replace(leader=NO_LEADER)
            elif was_withheld:  # Within one leader epoch, a replica would keep its role.
                broker.replicas.drop(partition, ErrorCode.NOT_LEADER_OR_FOLLOWER, out)
                change.previous = None

    def holds_log(
        self,
        broker: Broker,
        partition: TopicPartition,
        log: Log,
        discard: Callable[[Now, Out], None],
        now: Now,
        out: Out,
    ) -> bool:
        image = broker.metadata.image
        state = image.partition(partition)
        if state is None or (partition not in image.tiers and partition not in image.copy_evidence):
            return False
        return self.of(broker).holds_log(partition, log, state, discard, now, out)

    def keep_local(self, broker: Broker, partition: TopicPartition, now: Now) -> bool:
        gate = self.if_loaded(broker)
        return gate is not None and gate.give_up_gaps(partition, now)

    def owns(self, record: MetadataRecord) -> bool:
        return isinstance(record, CopyEvidenceRecord)

    def reassigned_by(self, record: MetadataRecord, image: Image) -> Iterable[TopicPartition]:
        assert isinstance(record, CopyEvidenceRecord)
        partition = TopicPartition(bytes(record.topic_id), record.partition_id)
        return () if image.partition(partition) is None else (partition,)

    def state_report(self, broker: Broker, visible_name: Callable[[str], str]) -> Mapping[str, object]:
        gate = self.if_loaded(broker)
        return {"holds": [] if gate is None else list(islice(gate.holds(visible_name), HOLDS_MAX))}
