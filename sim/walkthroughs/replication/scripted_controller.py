"""This module has a scripted controller for one real broker. The script writes the metadata log, record by record."""

from typing import Any, Final

from odradek.core.controller.brokers.features import FEATURES
from odradek.core.controller.state import records
from odradek.core.controller.state.image import TOPIC_RESOURCE
from odradek.core.errors import ErrorCode
from odradek.core.wire import brokers
from odradek.core.wire.fetch import FetchRequest
from odradek.sim.plans.plan import PORT, QUORUM_PORT
from odradek.sim.walkthroughs.cluster import Settings
from odradek.sim.walkthroughs.kafka_numbers import NO_EPOCH
from odradek.sim.walkthroughs.replication.peers import (
    NODE,
    ONLY_BROKER,
    SOON_MS,
    Caller,
    Incoming,
    Peer,
    RealNode,
    host_of,
)
from odradek.sim.walkthroughs.replication.scripted_quorum import (
    PATIENT,
    ScriptedLog,
    fetch_response,
    metadata_batch,
    result_of,
)
from odradek.sim.walkthroughs.sandbox import Sandbox

CONTROLLER: Final = 9
QUORUM_EPOCH: Final = 1
BROKERS: Final = (0, 2)
"""The ids of the scripted brokers. Both are in the rack `OTHER_RACK`, and have the broker epoch `BROKER_EPOCH`."""
OTHER_RACK: Final = "far"
BROKER_EPOCH: Final = 5
TOPIC: Final = "orders"
TOPIC_ID: Final = b"the-id-of-orders"


def _registration(node: int, epoch: int, rack: str, **fields: Any) -> records.RegisterBrokerRecord:
    endpoint = records.BrokerEndpoint(name="PLAINTEXT", host=host_of(node), port=PORT)
    return records.RegisterBrokerRecord(
        broker_id=node, broker_epoch=epoch, end_points=(endpoint,), rack=rack, fenced=False, **fields
    )


def partition_change(index: int = 0, **fields: Any) -> records.PartitionChangeRecord:
    return records.PartitionChangeRecord(topic_id=TOPIC_ID, partition_id=index, **fields)


def topic_setting(name: str, value: object) -> records.ConfigRecord:
    return records.ConfigRecord(resource_type=TOPIC_RESOURCE, resource_name=TOPIC, name=name, value=str(value))


def fencing(node: int, is_fenced: bool) -> records.BrokerRegistrationChangeRecord:
    return records.BrokerRegistrationChangeRecord(
        broker_id=node, broker_epoch=BROKER_EPOCH, fenced=1 if is_fenced else -1
    )


class ScriptedController(Peer):
    """The only controller of a cluster. Unless the script removes its handlers, it serves the metadata log, and accepts
    the real broker's registrations and heartbeats."""

    def __init__(self, sandbox: Sandbox, settings: Settings, limits: dict[str, int] | None = None) -> None:
        super().__init__(sandbox, CONTROLLER)
        self.rng = sandbox.rng
        self.brokers = {node: Peer(sandbox, node, PORT) for node in BROKERS}
        self.broker_epoch = NO_EPOCH
        """The epoch of the real broker."""
        self._metadata = ScriptedLog()
        self._waiting_fetch: Incoming | None = None
        self.handlers[FetchRequest] = self._serve_metadata
        self.handlers[brokers.BrokerRegistrationRequest] = self.accept_registration
        self.handlers[brokers.BrokerHeartbeatRequest] = self.accept_heartbeat
        self._append(
            *(records.FeatureLevelRecord(name=name, feature_level=high) for name, (_, high) in FEATURES.items())
        )
        self._append(*(_registration(node, BROKER_EPOCH, OTHER_RACK) for node in BROKERS))
        quorum = {"controller.quorum.voters": f"{CONTROLLER}@{self.name}:{QUORUM_PORT}"}
        self.node = RealNode(sandbox, {**ONLY_BROKER, **PATIENT, **quorum, **settings}, limits)
        self.node.settle()
        self.client = Caller(self.node, PORT)

    def commit(self, *changes: records.MetadataRecord) -> None:
        """Commit one batch, and give the broker the time to apply it."""
        self._append(*changes)
        self.sandbox.sleep(SOON_MS)

    def create_topic(self, leader: int, partitions: int = 1) -> None:
        """Create `TOPIC`, with a replica of each partition on every broker. One of them in sync is enough."""
        replicas = (NODE, *BROKERS)
        states = [
            records.PartitionRecord(
                topic_id=TOPIC_ID,
                partition_id=index,
                replicas=replicas,
                isr=replicas,
                leader=leader,
                leader_epoch=0,
                partition_epoch=0,
            )
            for index in range(partitions)
        ]
        self.commit(
            records.TopicRecord(name=TOPIC, topic_id=TOPIC_ID), *states, topic_setting("min.insync.replicas", 1)
        )

    def accept_registration(self, request: Incoming) -> None:
        body = request.body
        self.broker_epoch = self._metadata.end
        self._append(
            _registration(
                NODE, self.broker_epoch, body.rack, incarnation_id=body.incarnation_id, log_dirs=body.log_dirs
            )
        )
        request.respond(brokers.BrokerRegistrationResponse(broker_epoch=self.broker_epoch))

    def accept_heartbeat(self, request: Incoming) -> None:
        leaves = request.body.want_shut_down
        is_caught_up = request.body.current_metadata_offset >= self.broker_epoch
        request.respond(
            brokers.BrokerHeartbeatResponse(
                is_caught_up=is_caught_up, is_fenced=leaves or not is_caught_up, should_shut_down=leaves
            )
        )

    def _append(self, *changes: records.MetadataRecord) -> None:
        self._metadata.extend(metadata_batch(self._metadata.end, QUORUM_EPOCH, *changes))
        request, self._waiting_fetch = self._waiting_fetch, None
        if request is not None:
            self._serve_metadata(request)

    def _serve_metadata(self, request: Incoming) -> None:
        position = result_of(request.body)
        log = self._metadata
        if position.current_leader_epoch < QUORUM_EPOCH:
            request.respond(fetch_response(CONTROLLER, QUORUM_EPOCH, error_code=ErrorCode.FENCED_LEADER_EPOCH))
        elif position.high_watermark < log.end:
            data = log.read(position.fetch_offset)
            request.respond(fetch_response(CONTROLLER, QUORUM_EPOCH, records=data, high_watermark=log.end))
        else:
            self._waiting_fetch = request
