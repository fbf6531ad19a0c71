"""This walkthrough plays a transaction coordinator, and sends markers to a real leader with scripted followers."""

from typing import Any, Final

from odradek.core.errors import ErrorCode
from odradek.core.wire.fetch import ReplicaState
from odradek.core.wire.transactions import WriteTxnMarkersRequest
from odradek.sim.clients.scripted.requests import marker_request
from odradek.sim.clients.txn_messages import ProducerIdentity
from odradek.sim.plans.plan import PORT
from odradek.sim.walkthroughs.replication.disk_faults import delay_syncs
from odradek.sim.walkthroughs.replication.peers import NODE, SOON_MS, Caller, expect_error, in_turn
from odradek.sim.walkthroughs.replication.scripted_controller import (
    BROKER_EPOCH,
    TOPIC_ID,
    ScriptedController,
    partition_change,
)
from odradek.sim.walkthroughs.replication.scripted_quorum import metadata_fetch, result_of
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.transactions.client import ORDERS

MARKERS_MAX: Final = 1000
"""The most markers that one request appends."""


class MarkedPartition(ScriptedController):
    """A partition whose ISR has only the real broker, and a connection from the coordinator on broker 2."""

    def __init__(self, sandbox: Sandbox, durability: str = "sync", limits: dict[str, int] | None = None) -> None:
        super().__init__(sandbox, {"durability": durability}, limits)
        self.create_topic(NODE)
        self.commit(partition_change(isr=(NODE,)))
        self.coordinator = Caller(self.node, PORT)
        self.coordinator.client_id = "node-2"

    def expect_markers(self, count: int, after: str) -> None:
        result = result_of(self.client.expect(metadata_fetch(-1, -1, 0, -1, topic_id=TOPIC_ID, max_bytes=1)))
        self.sandbox.expect(f"the committed markers after {after}", result.high_watermark, count)


def _marker(producer_id: int = 7, **fields: Any) -> Any:
    return marker_request(ProducerIdentity("", producer_id, 0), ORDERS, **fields)


def _delayed_marker_is_dropped(sandbox: Sandbox) -> None:
    """If another broker has led since a connection was opened, that broker may have written a marker that now arrives.
    In version 1 of the protocol, a second copy could end the producer's next transaction."""
    partition = MarkedPartition(sandbox)
    coordinator = partition.coordinator
    coordinator.expect(_marker())
    for leader in (0, NODE):
        partition.commit(partition_change(leader=leader, isr=(leader,)))
    coordinator.expect(_marker(8, transaction_version=2))
    coordinator.send(_marker())
    coordinator.expect_waiting("a marker that may be delayed")
    sandbox.require(not coordinator.is_connected, "the connection of a delayed marker stays open")
    partition.expect_markers(2, "a delayed one")
    coordinator.expect(_marker())
    partition.expect_markers(3, "a retry on a new connection")


def _further_markers_are_retried(sandbox: Sandbox) -> None:
    """A marker for which the leader has no capacity is not written, and gets an error that its coordinator retries."""
    partition = MarkedPartition(sandbox, limits={"parked_requests": 1})
    consumer = Caller(partition.node, PORT)
    consumer.send(metadata_fetch(-1, -1, 0, -1, topic_id=TOPIC_ID, min_bytes=1, max_wait_ms=200))
    sandbox.sleep(SOON_MS)
    partition.coordinator.expect(_marker(), ErrorCode.REQUEST_TIMED_OUT)
    consumer.receive()
    partition.expect_markers(0, "a request that could not wait")
    response = partition.coordinator.call(WriteTxnMarkersRequest(markers=_marker().markers * (MARKERS_MAX + 1)))
    errors = [result_of(marker).error_code for marker in response.markers]
    sandbox.expect("the errors of many markers", errors, [0] * MARKERS_MAX + [ErrorCode.REQUEST_TIMED_OUT])
    partition.expect_markers(MARKERS_MAX, "a large request")


def _only_copy_is_synced(sandbox: Sandbox) -> None:
    """Whatever the durability, a marker is acknowledged only when it is synced or on a second replica."""
    partition = MarkedPartition(sandbox, "interval")
    partition.coordinator.expect(_marker())
    delay_syncs(partition.node.host, 10 * SOON_MS)
    partition.coordinator.send(_marker())
    sandbox.sleep(SOON_MS)
    operator = Caller(partition.node, PORT)
    operator.send(_marker(8))
    partition.coordinator.expect_waiting("the only copy of a marker, before its sync")
    for sender in (partition.coordinator, operator):
        expect_error(sandbox, "a synced marker", sender.receive(), ErrorCode.NONE)
    partition.commit(partition_change(isr=(NODE, 0)))
    delay_syncs(partition.node.host, 10 * SOON_MS)
    partition.coordinator.send(_marker())
    partition.coordinator.expect_waiting("a marker that the follower lacks")
    follower = ReplicaState(replica_id=0, replica_epoch=BROKER_EPOCH)
    partition.client.expect(metadata_fetch(0, 0, 4, 0, topic_id=TOPIC_ID, replica_state=follower, log_start_offset=0))
    expect_error(sandbox, "a replicated marker", partition.coordinator.receive(SOON_MS), ErrorCode.NONE)


def markers_are_written_once(sandbox: Sandbox) -> None:
    """A leader acknowledges only markers that are safe, and writes none that may be a delayed copy."""
    in_turn(sandbox, _delayed_marker_is_dropped, _further_markers_are_retried, _only_copy_is_synced)
