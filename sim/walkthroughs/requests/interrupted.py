"""This walkthrough takes away what waiting requests wait for, and lets more of them wait than a broker allows."""

from typing import Any, Final

from odradek.core.records.build import build
from odradek.core.wire.produce import ProduceRequest
from odradek.core.wire.topics import CreatableReplicaAssignment, DeleteTopicsRequest
from odradek.sim.clients import messages
from odradek.sim.clients.scripted.requests import topic_creation
from odradek.sim.walkthroughs.client import OpenTransaction, SandboxClient
from odradek.sim.walkthroughs.cluster import SandboxCluster
from odradek.sim.walkthroughs.connections import errors_in
from odradek.sim.walkthroughs.kafka_numbers import ACKS_ALL, USE_DEFAULT
from odradek.sim.walkthroughs.peer import Peer, error_of
from odradek.sim.walkthroughs.sandbox import Sandbox

UNKNOWN: Final = "UNKNOWN_TOPIC_OR_PARTITION"
WAITING_MAX: Final = 16
PARTITIONS: Final = 8
PAUSE_MS: Final = 900
"""The time for which a follower is paused, so that nothing is committed."""
TIMEOUT_MS: Final = 5000
FETCH_WAIT_MS: Final = 200
ARRIVAL_MS: Final = 5
"""The time in which a request reaches its broker, and begins to wait."""
LEADER: Final = 1
NO_REPLICA: Final = -1
SETTINGS: Final = {"replica.selector.class": "org.apache.kafka.common.replica.RackAwareReplicaSelector"}


def pointless_waits_end_at_once(sandbox: Sandbox) -> None:
    """A request stops waiting when its topic is deleted, but still waits for its other topics. It does not begin to
    wait if too many requests do, or if its consumer should read from another replica."""
    cluster = SandboxCluster(sandbox, SETTINGS, nodes=3, limits={"parked_requests": WAITING_MAX})
    admin = SandboxClient(cluster)
    # The follower will be paused, so it must not be the active controller.
    follower = 2 if cluster.running["w2"].broker.metadata.controller is None else 3
    for name, partitions in (("kept", PARTITIONS), ("deleted", 1), ("open", 1)):
        request = topic_creation(name, USE_DEFAULT, {})
        request.topics[0].assignments = tuple(
            CreatableReplicaAssignment(partition_index=index, broker_ids=(LEADER, follower))
            for index in range(partitions)
        )
        admin.change(request)
    _check_preferred_replica(cluster, follower)
    OpenTransaction(admin, ("open", 0))
    _check_deleted_topics(admin, follower)
    OpenTransaction(admin, ("kept", 0))
    _check_too_many_waits(admin, follower)


def _begin(cluster: SandboxCluster, request: Any, version: int | None = None) -> Peer:
    """Send a request to the leader, on a connection of its own."""
    peer = Peer(cluster)
    peer.send(request, version)
    cluster.sandbox.sleep(ARRIVAL_MS)
    return peer


def _produce(admin: SandboxClient, acks: int, *names: str) -> ProduceRequest:
    request = ProduceRequest(acks=acks, timeout_ms=TIMEOUT_MS)
    for name in names:
        request.topic_data += messages.produce((name, 0), bytes(build(admin.new_records(1))), acks).topic_data
    return request


def _end_offset(name: str, *, committed: bool) -> Any:
    request = messages.list_offsets([(name, 0)], messages.LATEST)
    request.isolation_level = int(committed)
    request.timeout_ms = TIMEOUT_MS
    return request


def _fetch(indexes: range, wait_ms: int) -> Any:
    positions = [(("kept", index), messages.FetchPosition(0)) for index in indexes]
    return messages.fetch(positions, messages.FetchLimits(wait_ms, 1, 1 << 20))


def _check_preferred_replica(cluster: SandboxCluster, follower: int) -> None:
    """The leader sends a consumer to the replica in its rack, and that replica lets the fetch wait (KIP-392)."""
    for count in (1, PARTITIONS):
        request = _fetch(range(count), FETCH_WAIT_MS)
        request.rack_id = f"rack{follower}"
        for node, preferred, wait_ms in ((LEADER, follower, 0), (follower, NO_REPLICA, FETCH_WAIT_MS)):
            with cluster.sandbox.takes(f"a fetch of {count} empty partitions at broker {node}", wait_ms):
                (topic,) = Peer(cluster, node=f"w{node}").expect(request, "", messages.BY_NAME).responses
            replicas = [result.preferred_read_replica for result in topic.partitions]
            cluster.sandbox.expect(f"the preferred replicas at broker {node}", replicas, [preferred] * count)


def _check_deleted_topics(admin: SandboxClient, follower: int) -> None:
    """While the follower is paused, each kind of request waits. The deletion of its topic ends that wait at once."""
    cluster = admin.cluster
    sandbox = admin.sandbox
    admin.produce(("deleted", 0))
    cluster.hosts[f"w{follower}"].pause(PAUSE_MS)
    Peer(cluster).expect(_produce(admin, 1, "deleted"), "", messages.BY_NAME)
    both = _begin(cluster, _produce(admin, ACKS_ALL, "deleted", "kept"), messages.BY_NAME)
    waiting = {
        "Produce": _begin(cluster, _produce(admin, ACKS_ALL, "deleted"), messages.BY_NAME),
        "DeleteRecords": _begin(cluster, messages.delete_records(("deleted", 0), 1)),
        "ListOffsets": _begin(cluster, _end_offset("deleted", committed=False)),
        "ListOffsets with read_committed": _begin(cluster, _end_offset("open", committed=True)),
    }
    sandbox.expect("the requests that do not wait", [name for name, peer in waiting.items() if peer.responses], [])
    _begin(cluster, DeleteTopicsRequest(topic_names=("deleted", "open"), timeout_ms=TIMEOUT_MS), version=5)
    for name, peer in waiting.items():
        with sandbox.takes(f"{name} after the deletion of its topic", 0):
            sandbox.expect(f"the error of {name}", errors_in(peer.receive()), UNKNOWN)
    # A Produce that also names another topic goes on waiting for that one.
    sandbox.sleep(100)
    sandbox.require(not both.responses, "a Produce with acks=all is acknowledged although its follower is paused")
    errors = [error_of(topic.partition_responses[0]) for topic in both.receive().responses]
    sandbox.expect("the errors of a Produce to a deleted topic and another one", errors, [UNKNOWN, ""])
    cluster.settle()


def _check_too_many_waits(admin: SandboxClient, follower: int) -> None:
    """While fetches of an empty partition take up all places for waiting requests, others are answered at once."""
    cluster = admin.cluster
    sandbox = admin.sandbox
    cluster.hosts[f"w{follower}"].pause(PAUSE_MS)
    client = Peer(cluster)
    for request, version, error in (
        (_end_offset("kept", committed=True), None, ""),
        (_produce(admin, ACKS_ALL, "kept"), messages.BY_NAME, "REQUEST_TIMED_OUT"),
    ):
        for _ in range(WAITING_MAX):
            _begin(cluster, _fetch(range(1, 2), PAUSE_MS), messages.BY_NAME)
        with sandbox.takes(f"{type(request).__name__} at a broker where too many requests wait", 0):
            client.expect(request, error, version)
    sandbox.sleep(PAUSE_MS)
