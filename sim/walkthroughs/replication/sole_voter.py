"""These walkthroughs check the only voter of a quorum: its snapshots, and its behaviour when its disk fails it."""

from typing import Any, Final

from odradek.core.errors import ErrorCode
from odradek.core.metadata import snapshots
from odradek.core.metadata.metadata_log import METADATA_LOG
from odradek.core.raft.election_store import ELECTION_FILE
from odradek.core.raft.ports import SnapshotId
from odradek.core.records.batch import parse
from odradek.core.wire.quorum import RemoveRaftVoterRequest, VoteRequest
from odradek.core.wire.snapshots import FetchSnapshotRequest, FetchSnapshotRequestSnapshotId
from odradek.core.wire.topics import DeleteTopicsRequest
from odradek.sim.clients.scripted.requests import topic_growth
from odradek.sim.walkthroughs.kafka_numbers import CONSUMER
from odradek.sim.walkthroughs.replication.peers import NODE, SOON_MS, Caller
from odradek.sim.walkthroughs.replication.scripted_brokers import ScriptedBroker, assigned_topic
from odradek.sim.walkthroughs.replication.scripted_quorum import (
    BACKOFF_MS,
    DYNAMIC_VOTERS,
    ELECTION_TIMEOUT,
    ScriptedQuorum,
    message,
    metadata_fetch,
    result_of,
    voters_with,
)
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.script_watch import damaged_disk
from odradek.sim.walkthroughs.storage.cluster import TRUST_MS
from odradek.sim.walkthroughs.storage.damage import flipped

SNAPSHOT_BYTES: Final = 1500
"""The growth of the metadata log after which a snapshot is taken."""
FULL_RETRY_MS: Final = 500
"""The interval at which the controller tries a full disk again."""
ELECTION_MS: Final = 200
BROKER: Final = 2
OBSERVER: Final = 0
REFUSED_OBSERVER: Final = 5
"""A replica that gets no valid response, so the leader must not list it."""
CANDIDATE: Final = 2
ONE_STEP_PARTITIONS_MAX: Final = 1000
"""The snapshot of more partitions than this is encoded in several steps."""
RECOVERY_JUMP: Final = 1000
"""The offsets and the epochs between the snapshots of two scripted recoveries. A real recovery skips far more."""


def _only_snapshot(cluster: ScriptedQuorum) -> tuple[SnapshotId, bytes]:
    cluster.sandbox.sleep(SOON_MS)
    disk = cluster.node.host.disk
    stored = [
        (snapshot, disk.read(name, 0, size) or b"")
        for name, size in disk.listing()
        if (snapshot := snapshots.snapshot_id_of(name))
    ]
    cluster.sandbox.expect("the number of snapshots on the disk", len(stored), 1)
    return stored[0]


def _check_serving(cluster: ScriptedQuorum) -> None:
    """The snapshot is offered exactly to the logs that end before it, and is served in chunks from any position."""
    expect = cluster.sandbox.expect
    snapshot, data = _only_snapshot(cluster)
    epoch = cluster.describe().leader_epoch
    for position in ((0, 0), (snapshot.end - 1, snapshot.epoch), snapshot):
        offered = result_of(cluster.caller.expect(metadata_fetch(CONSUMER, epoch, *position))).snapshot_id
        shown = offered and (offered.end_offset, offered.epoch)
        expect(f"the snapshot for a log that ends at {position}", shown, None if position == snapshot else snapshot)
    diverged = result_of(cluster.caller.expect(metadata_fetch(CONSUMER, epoch, snapshot.end, snapshot.epoch - 1)))
    cluster.sandbox.require(diverged.snapshot_id, "no snapshot is offered for a log that ends in an earlier epoch")

    def request(end: int = snapshot.end, **fields: Any) -> Any:
        wanted = FetchSnapshotRequestSnapshotId(end_offset=end, epoch=snapshot.epoch)
        return message(FetchSnapshotRequest, current_leader_epoch=epoch, snapshot_id=wanted, **fields)

    # Another snapshot, or a position outside of this one, is refused.
    cluster.caller.expect(request(snapshot.end - 1, replica_id=REFUSED_OBSERVER), ErrorCode.SNAPSHOT_NOT_FOUND)
    for start in (-1, len(data)):
        cluster.caller.expect(request(position=start, replica_id=REFUSED_OBSERVER), ErrorCode.POSITION_OUT_OF_RANGE)
    for replica, start in ((CONSUMER, 0), (NODE, cluster.rng.randrange(len(data))), (OBSERVER, len(data) - 1)):
        size = cluster.rng.randint(2, 200)
        chunk = result_of(cluster.caller.expect(request(position=start, max_bytes=size, replica_id=replica)))
        shown = (chunk.size, chunk.position, bytes(chunk.unaligned_records))
        expect("a chunk of the snapshot", shown, (len(data), start, data[start : start + size]))
    # Only a valid request with the id of another node makes that node an observer.
    expect("the observers", [observer.replica_id for observer in cluster.describe().observers], [OBSERVER])


def _refuse_damaged_files(cluster: ScriptedQuorum) -> None:
    """The node halts at its start if its vote or its snapshot lacks a byte, or has a wrong bit."""
    host = cluster.node.host
    snapshot_file = snapshots.file_of(_only_snapshot(cluster)[0])
    cluster.node.stop()
    cluster.node.may_halt = True
    for name in (ELECTION_FILE, snapshot_file):
        intact = host.disk.read(name, 0, 1 << 20) or b""
        for damaged in (intact[:-1], intact[:7] + bytes([intact[7] ^ 1]) + intact[8:]):
            damaged_disk(host).replace(name, damaged)
            cluster.node.start()
            cluster.sandbox.require(host.halted, f"a node runs although {name} is damaged")
        damaged_disk(host).replace(name, intact)
    cluster.node.may_halt = False
    cluster.node.start()


def snapshots_bound_the_log(sandbox: Sandbox) -> None:
    """The leader takes a snapshot when its log has grown by the limit and by the size of the last snapshot. It serves
    that snapshot to replicas whose logs end before it, and restores the same metadata from it after a crash. It does
    not start with a damaged snapshot or a damaged vote."""
    cluster = ScriptedQuorum(sandbox, (), limits={"metadata_snapshot_bytes": SNAPSHOT_BYTES})
    ScriptedBroker(cluster.node, BROKER).join()
    rest = ONE_STEP_PARTITIONS_MAX + 1 - (1 + 90 + 40)
    # The topic "a" is smaller than `SNAPSHOT_BYTES`, and "b" is larger. So is "c", but it is smaller than the last
    # snapshot. The topic "d" brings the partitions beyond `ONE_STEP_PARTITIONS_MAX`.
    for name, partitions, is_due in (("a", 1, False), ("b", 90, True), ("c", 40, False), ("d", rest, True)):
        before = _only_snapshot(cluster)[0].end
        cluster.caller.expect(assigned_topic(name, [(BROKER,)] * partitions, {"retention.ms": 1000 + partitions}))
        promised = cluster.describe().high_watermark if is_due else before
        sandbox.expect(f"the end of the snapshot after the topic {name}", _only_snapshot(cluster)[0].end, promised)
        if name in ("b", "c"):
            _check_serving(cluster)
        if name == "c":
            _refuse_damaged_files(cluster)
    # A new process restores the same metadata from the snapshot.
    image = cluster.node.image
    cluster.crash()
    restored = cluster.node.image
    sandbox.expect(
        "the partitions after a crash",
        [entry[1:] for entry in restored.partitions()],
        [entry[1:] for entry in image.partitions()],
    )
    sandbox.expect(
        "the brokers and features after a crash", (restored.brokers, restored.features), (image.brokers, image.features)
    )


def full_controller_recovers(sandbox: Sandbox) -> None:
    """While the controller's disk is full, a change fails with KAFKA_STORAGE_ERROR and leaves no trace, and a vote is
    not sent before it is durable. With free space, the controller goes on by itself. It stops if it finds that it
    cannot read its log, and serves no damaged batch."""
    cluster = ScriptedQuorum(sandbox, (), {ELECTION_TIMEOUT: ELECTION_MS}, {"full_retry_ms": FULL_RETRY_MS})
    host = cluster.node.host
    admin = cluster.caller
    ScriptedBroker(cluster.node, BROKER).join()
    admin.expect(assigned_topic("orders", [(BROKER,)]))
    # The only voter cannot be removed.
    last_voter = message(RemoveRaftVoterRequest, voter_id=NODE, voter_directory_id=cluster.directory_id)
    admin.expect(last_voter, ErrorCode.VOTER_NOT_FOUND)
    # Each change fails for as long as the disk is full. That it succeeds later shows that it has left no trace.
    changes = (
        assigned_topic("new", [(BROKER,)]),
        topic_growth("orders", count=2),
        DeleteTopicsRequest(topic_names=("orders",)),
    )
    for change in changes:
        sandbox.sleep(FULL_RETRY_MS)
        host.disk.capacity = 0
        for _ in range(2):
            admin.expect(change, ErrorCode.KAFKA_STORAGE_ERROR, version=3)
        host.disk.capacity = host.capacity
        sandbox.sleep(3 * FULL_RETRY_MS)
        admin.expect(change, version=3)
    # The voter responds to a candidate only when the new epoch is on its disk.
    sandbox.sleep(FULL_RETRY_MS)
    host.disk.capacity = 0
    candidate = Caller(cluster.node)
    candidate.send(message(VoteRequest, replica_id=CANDIDATE, replica_epoch=9))
    candidate.expect_waiting("a Vote request whose epoch is not durable", 2 * FULL_RETRY_MS)
    host.disk.capacity = host.capacity
    candidate.receive(FULL_RETRY_MS + SOON_MS)
    # It is then elected again, and a crash shows that exactly the successful changes were stored.
    sandbox.sleep(3 * FULL_RETRY_MS)
    admin.expect(assigned_topic("last", [(BROKER,)]))
    cluster.crash()
    sandbox.expect("the topics", sorted(cluster.node.image.topics), ["last", "new"])
    _stop_at_unreadable_log(cluster)


def _stop_at_unreadable_log(cluster: ScriptedQuorum) -> None:
    """An observer fetches old batches, which the disk fails to read or has changed."""
    sandbox = cluster.sandbox
    node = cluster.node
    disk = node.host.disk
    [segment] = [name for name, _ in disk.listing() if name.startswith(METADATA_LOG) and name.endswith(".log")]
    for fault in ("a failed read", "a changed record"):
        epoch = cluster.describe().leader_epoch
        sandbox.sleep(TRUST_MS)
        intact = disk.read(segment, 0, 1 << 20) or b""
        if fault == "a failed read":
            node.host.timed_disk.armed["read_eio"] = 1
        else:
            damaged_disk(node.host).replace(segment, flipped(intact, parse(intact).size - 1))
        node.may_halt = True
        observer = Caller(node)
        observer.send(metadata_fetch(REFUSED_OBSERVER, epoch, offset=0, last_epoch=0))
        sandbox.sleep(SOON_MS)
        reason = node.host.halted or ""
        sandbox.require("the metadata log cannot be used" in reason, f"after {fault}, the node stops for {reason!r}")
        served = [response for response in observer.responses if result_of(response).records]
        sandbox.expect(f"the responses with records after {fault}", served, [])
        node.may_halt = False
        disk.replace(segment, intact)
        if fault == "a failed read":
            node.start()


def recovered_voter_leads(sandbox: Sandbox) -> None:
    """A recovery of the quorum leaves one voter with a snapshot far beyond its log. That voter drops its log, and leads
    in an epoch after the snapshot's. While the log refuses appends, it pauses instead of running again and again."""
    cluster = ScriptedQuorum(sandbox, ())
    node = cluster.node
    for recovery in range(1, 9):
        snapshot = SnapshotId(RECOVERY_JUMP * recovery, RECOVERY_JUMP * recovery)
        data = snapshots.encode(snapshot, voters_with(cluster.directory_id, ()), DYNAMIC_VOTERS, node.image.records())
        node.stop()
        damaged_disk(node.host).replace(snapshots.file_of(snapshot), data)
        node.start()
        sandbox.sleep(BACKOFF_MS)
        state = cluster.describe()
        sandbox.require(state.high_watermark > snapshot.end, f"after {snapshot}, the quorum is at {state}")
        # The first attempt takes one epoch, and each further one takes two.
        epochs = state.leader_epoch - snapshot.epoch
        sandbox.require(epochs in (1, 3), f"the only voter needs {epochs} epochs to lead")
