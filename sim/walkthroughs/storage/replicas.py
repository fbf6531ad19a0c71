"""These walkthroughs check the log of one node in a cluster of three: its truncation as a follower, and its repair."""

from typing import Final

from odradek.core.controller.state.names import METADATA_TOPIC
from odradek.core.metadata.metadata_log import METADATA_LOG
from odradek.core.offline.repair import Repair, RepairChoice
from odradek.core.raft.election_store import ELECTION_FILE, ElectionState, decode_election, encode_election
from odradek.core.records.batch import HEADER_BYTES, place
from odradek.core.types import NodeId
from odradek.core.wire.placement import ElectLeadersRequest
from odradek.core.wire.topics import CreatableReplicaAssignment
from odradek.sim.clients.scripted.requests import topic_creation
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.script_watch import damaged_disk
from odradek.sim.walkthroughs.storage.cluster import Ending, StorageCluster, tiny_limits
from odradek.sim.walkthroughs.storage.crash_points import CrashPoints, expect_durable
from odradek.sim.walkthroughs.storage.damage import BATCH_DAMAGE, flipped, inflict
from odradek.sim.walkthroughs.storage.model import BATCH_BYTES, MAX_TIMESTAMP, LogModel, batches_in
from odradek.sim.walkthroughs.storage.repair_command import (
    execute_repair,
    expect_reported_loss,
    expect_survivors,
    plan_repair,
    rows_of,
)

SEGMENT_BYTES: Final = 3 * BATCH_BYTES
SETTINGS: Final = {
    "min.insync.replicas": 1,
    "log.index.interval.bytes": BATCH_BYTES,
    "log.retention.check.interval.ms": 5000,
}
REBUILD_DAMAGE: Final = ("a wrong magic byte", "a negative length", "a length beyond the file", "an unreadable block")
FIRST_PRODUCER: Final = 1_000_000


def new_replicated_logs(cluster: StorageCluster, topic: str, count: int, *brokers: int) -> list[LogModel]:
    """Create a topic whose partitions all have their replicas on these brokers, and are led by the first."""
    request = topic_creation(topic, -1, {"internal.segment.bytes": SEGMENT_BYTES})
    request.topics[0].assignments = tuple(
        CreatableReplicaAssignment(partition_index=index, broker_ids=brokers) for index in range(count)
    )
    cluster.client.change(request)
    return [LogModel(cluster, (topic, index), SEGMENT_BYTES) for index in range(count)]


def truncation_leaves_no_trace(sandbox: Sandbox) -> None:
    """A former leader truncates its uncommitted records at any depth, safely at each point of a crash. When it leads
    again, its files, indexes, timestamps and producers are as if it had never had them. If it meets damage while it
    reads its producers again, it copies the whole log. A follower refuses damaged batches."""
    rng = sandbox.rng
    cluster = StorageCluster(sandbox, SETTINGS, nodes=3)
    logs = new_replicated_logs(cluster, "events", 5, 1, 2)
    for log, batches in zip(logs, (0, 3, rng.choice((1, 2)), 4, 5), strict=True):
        for _ in range(batches):
            log.append(log.new_batch(**log.next_of(FIRST_PRODUCER + rng.randrange(2))))
    _add_aborted_transaction(logs[3])
    cluster.end(Ending.SHUTDOWN)
    for log in logs:
        _add_uncommitted_tail(log)
    cluster.settle()
    for log in logs:
        log.fill(rng.choice((1, 3)))
    cluster.reconfigure({}, "w1", tiny_limits(sandbox) | {"checkpoint_bytes_max": 1})
    damaged = logs[-1]
    inflict(damaged, damaged.batches[rng.randrange(3)], rng.choice(REBUILD_DAMAGE))
    cluster.device.straggler_share = 0.1
    crash_points = CrashPoints(cluster, [], 0.2, damaged.folder)
    cluster.start()
    cluster.device.straggler_share = 0
    cluster.rest()
    crash_points.stop()
    sandbox.expect("the quarantined logs", cluster.newly_quarantined(), [damaged.folder])
    expect_durable(logs, "a truncation")
    cluster.client.change(ElectLeadersRequest(election_type=0, topic_partitions=None))
    for log in logs:
        _check_as_leader(log)
    committed = [record for record in logs[3].records if record.offset not in (8, 9)]
    sandbox.expect("the committed records", cluster.client.read(logs[3].partition, committed=True), committed)
    _send_damaged_batches(logs[1])


def _add_aborted_transaction(log: LogModel) -> None:
    writer = log.new_transactional_producer()
    log.append(log.new_batch(**log.next_of(writer)))
    log.end_transaction(writer, commit=False)


def _add_uncommitted_tail(log: LogModel) -> None:
    """Put batches into the files of the stopped node, as if it had appended them and no follower had fetched them.
    They have large timestamps, and come from known and new producers."""
    rng = log.sandbox.rng
    diverged = LogModel(log.cluster, log.partition, log.segment_bytes)
    for batch in log.batches:
        diverged.add(batch.data)
    for _ in range(rng.choice((1, 2, 5))):
        times = (log.cluster.wall_ms + 1_000_000,) * rng.choice((1, 3))
        data = bytearray(log.new_batch(times=times, **diverged.next_of(FIRST_PRODUCER + rng.randrange(3))))
        place(data, diverged.end, 0)
        diverged.add(bytes(data))
        damaged_disk(log.cluster.host).append(diverged.file_of(diverged.segments[-1]), bytes(data))


def _check_as_leader(log: LogModel) -> None:
    log.sandbox.expect(f"the leader of {log.label}", log.cluster.leader(log.partition), log.cluster.host.name)
    log.check()
    log.check_size()
    log.check_lookup(MAX_TIMESTAMP)
    log.check_lookup(log.cluster.wall_ms + 1000)
    for batch in log.batches[-4:]:
        log.check_fetch(batch.header.last_offset, 1)


def _send_damaged_batches(log: LogModel) -> None:
    """A follower stores no batch that has changed since its leader checked it, and fetches it again."""
    follower_disk = log.cluster.hosts["w2"].disk
    for kind, damage in BATCH_DAMAGE.items():
        log.cluster.device.garbles_next_send = damage
        log.append()
        copies = {file: follower_disk.read(file, 0, SEGMENT_BYTES) for file in log.files()}
        log.sandbox.require(copies == log.files(), f"a follower's files differ after it was sent {kind}")


def repair_respects_other_nodes(sandbox: Sandbox) -> None:
    """A repair skips a log of which another node has a copy, unless its topic is named, and points to replicas that
    are out of sync. If metadata records are lost, it repairs no partition until the node has fetched them again."""
    cluster = StorageCluster(sandbox, SETTINGS, nodes=3)
    [shared] = new_replicated_logs(cluster, "shared", 1, 2, 1)
    [ahead] = new_replicated_logs(cluster, "ahead", 1, 1, 3)
    [alone] = new_replicated_logs(cluster, "alone", 1, 1)
    for log in (shared, ahead, alone):
        log.fill(4)
    cluster.stop("w3")
    cluster.rest()
    cluster.end(Ending.KILL)
    _plan_beside_replicas(shared, ahead)
    _plan_for_the_first_leader(cluster)
    lost = inflict(alone, alone.batches[1], "a changed record")
    _shorten_the_metadata(cluster)
    cluster.hosts["w3"].start()
    sandbox.sleep(3000)
    cluster.start()
    cluster.end(Ending.SHUTDOWN)
    expect_reported_loss(execute_repair(cluster), alone, lost)
    cluster.start()
    expect_survivors(alone, lost)
    ahead.check()


def _kinds(repair: Repair) -> list[tuple[str, str]]:
    return sorted((str(row["topic"]), row["kind"]) for row in repair.rows if row["kind"] != "damaged")


def _plan_beside_replicas(shared: LogModel, ahead: LogModel) -> None:
    """Damage both logs only for as long as the plans are made."""
    cluster = shared.cluster
    expect = cluster.sandbox.expect
    intact = shared.files() | ahead.files()
    for log in (shared, ahead):
        inflict(log, log.batches[1], "a changed record")
    plan = plan_repair(cluster)
    expect(
        "the plan beside other replicas", _kinds(plan), [("ahead", "lost"), ("ahead", "note"), ("shared", "skipped")]
    )
    expect("the nodes with a copy", rows_of(plan, shared, "skipped", "copies"), [([2],)])
    [(advice,)] = rows_of(plan, shared, "skipped", "why")
    [(note,)] = rows_of(plan, ahead, "note", "text")
    cluster.sandbox.require("start the node" in advice and "nodes [3]" in note, f"a repair says: {advice}; {note}")
    expect("the planned and the refused logs", (list(plan.patches), plan.refused), ([ahead.folder], 0))
    expect("the plan for a named topic", _kinds(plan_repair(cluster, RepairChoice("shared"))), [("shared", "lost")])
    for file, content in intact.items():
        cluster.rewrite(file, content)


def _plan_for_the_first_leader(cluster: StorageCluster) -> None:
    """If no intact record names the voters, and the vote file names only this node, it is not the only voter."""
    intact = cluster.files(METADATA_LOG, ".log") | cluster.files(ELECTION_FILE)
    [(file, content)] = cluster.files(METADATA_LOG, ".log").items()
    for batch in batches_in(content):
        if batch.header.is_control:
            content = flipped(content, content.index(batch.data) + HEADER_BYTES)
    cluster.rewrite(file, content)
    election = decode_election(intact[ELECTION_FILE])
    cluster.rewrite(ELECTION_FILE, encode_election(ElectionState(election.epoch, NodeId(1))))
    plan = plan_repair(cluster, RepairChoice(METADATA_TOPIC))
    cluster.sandbox.expect("the plan without the records of the voters", _kinds(plan), [(METADATA_TOPIC, "note")])
    for file, content in intact.items():
        cluster.rewrite(file, content)


def _shorten_the_metadata(cluster: StorageCluster) -> None:
    """Damage the batch that creates the topic `alone`, or the one after it."""
    expect = cluster.sandbox.expect
    [(file, content)] = cluster.files(METADATA_LOG, ".log").items()
    batches = batches_in(content)
    knows_topic = cluster.sandbox.happens()
    creation = next(at for at, batch in enumerate(batches) if b"alone" in batch.data)
    position = content.index(batches[creation + knows_topic].data)
    cluster.rewrite(file, flipped(content, position + HEADER_BYTES))
    refusal = ("alone" if knows_topic else "None", "skipped")
    plan = plan_repair(cluster)
    expect("the plan with lost metadata", _kinds(plan), sorted([refusal, (METADATA_TOPIC, "skipped")]))
    [advice] = [row["why"] for row in plan.rows if (row["topic"], row["kind"]) == (METADATA_TOPIC, "skipped")]
    keeps_directory = "keep the data directory" in advice and f"--topic {METADATA_TOPIC}" in advice
    cluster.sandbox.require(keeps_directory, f"a repair says of a node with the only copy of a partition: {advice}")
    repair = execute_repair(cluster, RepairChoice(METADATA_TOPIC))
    expect("the rows of a repair of the metadata", _kinds(repair), [(METADATA_TOPIC, "note")])
    expect("the repaired metadata log", cluster.files(METADATA_LOG, ".log"), {file: content[:position]})
    plan = plan_repair(cluster)
    expect("the plan before the metadata is fetched again", (_kinds(plan), plan.refused), ([refusal], 1))
    advice = plan.rows[-1]["why"]
    cluster.sandbox.require("let the node fetch" in advice, f"a repair with incomplete metadata says: {advice}")
