"""This module has the scripted brokers that register with a real controller, and the requests that they send."""

from collections.abc import Mapping, Sequence
from typing import Any, Final

from odradek.core.controller.brokers.features import FEATURES
from odradek.core.errors import ErrorCode
from odradek.core.wire import brokers, placement, topics
from odradek.sim.clients.contents import filled
from odradek.sim.clients.scripted.requests import topic_creation
from odradek.sim.plans.plan import PORT
from odradek.sim.walkthroughs.cluster import Settings
from odradek.sim.walkthroughs.kafka_numbers import NO_EPOCH, NO_LEADER, USE_DEFAULT
from odradek.sim.walkthroughs.replication.peers import CLUSTER_ID, Caller, Peer, RealNode, host_of

CAUGHT_UP: Final = 1 << 40
"""An offset beyond the end of every metadata log."""
COMMIT_MS: Final = 20
"""An election that follows from a report is a decision of its own, which may be committed after the response."""
FeatureRanges = Mapping[str, tuple[int, int]]
"""The lowest and the highest level that a node supports of each feature."""


def _features(kind: type, ranges: FeatureRanges) -> tuple[Any, ...]:
    return tuple(
        kind(name=name, min_supported_version=low, max_supported_version=high) for name, (low, high) in ranges.items()
    )


def controller_registration(node: int, ranges: FeatureRanges = FEATURES) -> Any:
    features = _features(brokers.ControllerRegistrationRequestFeature, ranges)
    return filled(brokers.ControllerRegistrationRequest, 0, controller_id=node, features=features)


def assigned_topic(
    name: str, assignment: Sequence[Sequence[int]], settings: Settings | None = None, timeout_ms: int = 0
) -> topics.CreateTopicsRequest:
    """Build the request that creates a topic with these replicas for each partition."""
    request = topic_creation(name, USE_DEFAULT, settings or {})
    request.timeout_ms = timeout_ms
    request.topics[0].assignments = tuple(
        topics.CreatableReplicaAssignment(partition_index=index, broker_ids=tuple(replicas))
        for index, replicas in enumerate(assignment)
    )
    return request


class ScriptedBroker:
    """A broker that has no logs, and sends a request only when the script says so."""

    def __init__(self, controller: RealNode, node: int, rack: str | None = None) -> None:
        self.controller = controller
        self.rng = controller.sandbox.rng
        self.node = node
        self.rack = rack
        self.features = dict(FEATURES)
        self.directory = self.rng.randbytes(16)
        self.epoch = NO_EPOCH
        self.caller = Caller(controller)
        self.listener = Peer(controller.sandbox, node, PORT)

    def registration(self, **changes: Any) -> Any:
        """Build the registration of a new process whose logs are complete, with `changes` to its fields."""
        fields = {
            "broker_id": self.node,
            "cluster_id": CLUSTER_ID,
            "incarnation_id": self.rng.randbytes(16),
            "name": "PLAINTEXT",
            "host": host_of(self.node),
            "port": PORT,
            "features": _features(brokers.BrokerRegistrationRequestFeature, self.features),
            "rack": self.rack,
            "log_dirs": (self.directory,),
            "previous_broker_epoch": self.epoch,
        }
        return filled(brokers.BrokerRegistrationRequest, 4, **fields | changes)

    def register(self, **changes: Any) -> None:
        epoch = self.caller.expect(self.registration(**changes)).broker_epoch
        self.controller.sandbox.require(epoch > self.epoch, f"the broker epoch {epoch} follows {self.epoch}")
        self.epoch = epoch

    def heartbeat(self, error: ErrorCode = ErrorCode.NONE, **changes: Any) -> Any:
        fields: dict[str, Any] = {
            "broker_id": self.node,
            "broker_epoch": self.epoch,
            "current_metadata_offset": CAUGHT_UP,
        } | changes
        return self.caller.expect(brokers.BrokerHeartbeatRequest(**fields), error, self.rng.randint(0, 2))

    def report_empty_logs(self, was_in_sync: bool = False) -> None:
        """Send a heartbeat that reports an empty log for each of this broker's partitions without a leader."""
        ends = tuple(
            brokers.ReportedLogEnd(
                topic_id=topic.topic_id,
                partition_index=index,
                current_leader_epoch=state.leader_epoch,
                last_epoch=NO_EPOCH,
                was_in_sync=was_in_sync,
            )
            for topic, index, state in self.controller.image.partitions()
            if state.leader == NO_LEADER and self.node in state.replicas
        )
        self.caller.expect(
            brokers.BrokerHeartbeatRequest(
                broker_id=self.node, broker_epoch=self.epoch, current_metadata_offset=CAUGHT_UP, log_ends=ends
            )
        )
        self.controller.sandbox.sleep(COMMIT_MS)

    def hand_over(self, name: str, index: int, successor: int) -> None:
        """As the leader of a partition, have another member of its ISR elected."""
        isr: dict[int, int] = dict.fromkeys(self.controller.image.topics[name].partitions[index].isr, NO_EPOCH)
        request = self.isr_change(name, index, isr, version=3, successor=successor)
        self.caller.expect(request, ErrorCode.NEW_LEADER_ELECTED, version=3)

    def join(self) -> ScriptedBroker:
        """Register a new process, and have it unfenced."""
        self.register()
        self.heartbeat()
        return self

    def isr_change(self, name: str, index: int, isr: Mapping[int, int], version: int, **changes: Any) -> Any:
        """Build an AlterPartition request with the partition's current epochs. `isr` has each member's broker epoch."""
        topic = self.controller.image.topics[name]
        members = tuple(placement.BrokerState(broker_id=node, broker_epoch=epoch) for node, epoch in isr.items())
        fields = {
            "broker_id": self.node,
            "broker_epoch": self.epoch,
            "topic_id": topic.topic_id,
            "partition_index": index,
            "leader_epoch": topic.partitions[index].leader_epoch,
            "partition_epoch": topic.partitions[index].partition_epoch,
            "new_isr": tuple(isr),
            "new_isr_with_epochs": members,
        }
        return filled(placement.AlterPartitionRequest, version, **fields | changes)
