"""This walkthrough lets a real voter follow a scripted leader of the metadata quorum, which also sends bad data."""

from typing import Any, Final

from odradek.core.controller.state import records
from odradek.core.controller.state.image import BROKER_RESOURCE
from odradek.core.errors import ErrorCode
from odradek.core.metadata import snapshots
from odradek.core.raft.control import build_control, voters_record
from odradek.core.raft.ports import SnapshotId
from odradek.core.wire import fetch, quorum
from odradek.core.wire.snapshots import (
    FetchSnapshotRequest,
    FetchSnapshotResponse,
    FetchSnapshotResponseSnapshotId,
    LeaderIdAndEpoch,
)
from odradek.sim.plans.plan import QUORUM_PORT
from odradek.sim.walkthroughs.kafka_numbers import NO_EPOCH, NO_LEADER
from odradek.sim.walkthroughs.replication.peers import NODE, SOON_MS, expect_delay, in_turn
from odradek.sim.walkthroughs.replication.scripted_quorum import (
    BACKOFF_MS,
    DYNAMIC_VOTERS,
    FETCH_TIMEOUT,
    ScriptedLog,
    ScriptedQuorum,
    batch_of,
    fetch_response,
    message,
    metadata_batch,
    result_of,
    voters_with,
    with_error,
)
from odradek.sim.walkthroughs.sandbox import Sandbox

LEADER: Final = 0
OTHER_VOTER: Final = 2
OTHERS: Final = (LEADER, OTHER_VOTER)
FETCH_MS: Final = 10_000
"""The fetch timeout. After a snapshot that it cannot use, a follower pauses for half of it."""
SNAPSHOT_BYTES_MAX: Final = 2000
UPDATE_VOTER_MS: Final = 6000
"""The least time between two reports of a voter's address."""
CHUNK_BYTES: Final = 10
STRANGER: Final = 9
"""A node that is no voter, unless `append_voters` happens to draw it."""
SNAPSHOT_DAMAGE_AT: Final = (0, 11, 21, -3)
"""Positions in a snapshot: in its magic bytes, its end offset, its number of records and its last record."""
LENGTH_AT: Final = 8
MAGIC_AT: Final = 16
"""These two are positions in the header of a batch."""


def _flipped(data: bytes, at: int) -> bytes:
    damaged = bytearray(data)
    damaged[at] ^= 0x80
    return bytes(damaged)


class ModelledFollower(ScriptedQuorum):
    """A real follower, and the log that it must have. Each batch creates a topic or changes the voters."""

    def __init__(self, sandbox: Sandbox) -> None:
        limits = {"raft_snapshot_bytes_max": SNAPSHOT_BYTES_MAX, "recent_batches": 2}
        super().__init__(sandbox, OTHERS, {FETCH_TIMEOUT: FETCH_MS}, limits)
        self.leader = self.peers[LEADER]
        self.log = ScriptedLog()
        self.high_watermark = 0
        self.topics: dict[int, str] = {}
        self.voter_sets: dict[int, tuple[int, ...]] = {-1: OTHERS}
        """The scripted voters from each offset on."""
        self.epoch = 1
        self.begin_epoch()

    def begin_epoch(self) -> None:
        """The follower must ignore the response to a fetch of its earlier epoch."""
        stale = self.leader.waiting(fetch.FetchRequest)
        self.leader.inbox.clear()
        self.epoch += 2  # The epoch between is one that the follower never sees.
        self.announce(LEADER, self.epoch)
        for request in stale:
            request.respond(fetch_response(LEADER, self.epoch, records=metadata_batch(self.log.end, self.epoch)))
        self.compare("a new epoch", least_ms=0)

    def respond(self, **fields: Any) -> None:
        self.leader.take(fetch.FetchRequest).respond(fetch_response(LEADER, self.epoch, **fields))

    def compare(self, after: str, least_ms: int, most_ms: int = 0) -> None:
        """Wait for the next fetch, and check its delay, its position and the follower's metadata."""
        since_ms = self.sandbox.now_ms
        position = result_of(self.leader.peek(fetch.FetchRequest).body)
        expect_delay(self.sandbox, f"the fetch after {after}", since_ms, least_ms, most_ms)
        shown = (position.fetch_offset, position.last_fetched_epoch, position.high_watermark)
        promised = (self.log.end, self.log.last_epoch, self.high_watermark)
        self.sandbox.expect(f"the offset, last epoch and high watermark after {after}", shown, promised)
        committed = {name for offset, name in self.topics.items() if offset < self.high_watermark}
        self.sandbox.expect(f"the topics after {after}", set(self.node.image.topics), committed)
        voters = {node.node_id for node in self.caller.call(message(quorum.DescribeQuorumRequest)).nodes}
        self.sandbox.expect(f"the voters after {after}", voters, {NODE, *self.voter_sets[max(self.voter_sets)]})

    def new_topic(self) -> records.TopicRecord:
        topic_id = self.rng.randbytes(16)
        return records.TopicRecord(name=topic_id.hex(), topic_id=topic_id)

    def append_voters(self, port: int = QUORUM_PORT) -> None:
        others = self.voter_sets[self.log.end] = (*OTHERS, self.rng.randint(3, 99))
        record = voters_record(voters_with(self.directory_id, others, port))
        self.log.extend(bytes(build_control((record,), self.log.end, self.epoch, 0)))

    def replicate(self) -> None:
        """Send some batches, and the beginning of one more."""
        start = self.log.end
        for _ in range(self.rng.randint(1, 4)):
            if self.sandbox.happens(0.3):
                self.append_voters()
            else:
                topic = self.new_topic()
                self.topics[self.log.end] = topic.name
                self.log.extend(metadata_batch(self.log.end, self.epoch, topic))
        beginning = metadata_batch(self.log.end, self.epoch)[: self.rng.choice((0, 20, -1))]
        # The follower takes the leader's high watermark only as far as its own log goes, and never lowers it.
        reported = self.rng.choice((0, 0, start, self.log.end - 1, self.log.end + 5))
        self.high_watermark = max(self.high_watermark, min(reported, self.log.end))
        self.respond(records=self.log.read(start) + beginning, high_watermark=reported)
        self.compare("records", least_ms=0)

    def diverge(self) -> None:
        """Begin an epoch whose leader lacks some uncommitted records. It may instead have more records of the last
        shared epoch, or an epoch that the follower never saw."""
        self.begin_epoch()
        end = self.rng.choice((self.high_watermark, self.rng.randint(self.high_watermark, self.log.end)))
        shared = fetch.EpochEndOffset(epoch=self.log.epoch_before(end), end_offset=end)
        cuts = end < self.log.end
        if cuts and self.log.end_of_epoch(shared.epoch) == shared:
            shared.epoch += self.rng.randint(0, 1)
            shared.end_offset += 3
        self.log.truncate(end)
        self.topics = {offset: name for offset, name in self.topics.items() if offset < end}
        self.voter_sets = {offset: voters for offset, voters in self.voter_sets.items() if offset < end}
        self.respond(diverging_epoch=shared, high_watermark=end + 9)
        for _ in range(2):  # The follower may first have to find the offset on its disk, and then fetches again.
            if cuts and result_of(self.leader.peek(fetch.FetchRequest).body).fetch_offset > end:
                self.respond(diverging_epoch=shared)
        self.compare("a divergence", 0 if cuts else BACKOFF_MS)
        self.sandbox.sleep(SOON_MS)  # The log refuses appends until its truncation is durable.

    def restart(self) -> None:
        self.crash()
        self.high_watermark = self.log.start
        self.compare("a crash", least_ms=0)

    def send_bad_responses(self) -> None:
        """The follower appends nothing of a response that is damaged, has an error, or is not from its leader."""
        end = self.log.end
        valid = metadata_batch(end, self.epoch)
        damaged = {
            "a wrong CRC": _flipped(valid, -1),
            "a wrong magic byte": _flipped(valid, MAGIC_AT),
            "a negative length": _flipped(valid, LENGTH_AT),
            "a gap": metadata_batch(end + 1, self.epoch),
            "a repeated batch": valid * 2,
            "an earlier epoch": metadata_batch(end, self.log.last_epoch - 1),
            "a future epoch": metadata_batch(end, self.epoch + 1),
            "an unknown record type": batch_of([bytes((1, 99, 0, 0))], end, self.epoch),
            "an unknown frame version": batch_of([bytes((2, 20, 0, 0))], end, self.epoch),
        }
        for what, data in damaged.items():
            self.respond(records=data)
            self.compare(what, BACKOFF_MS)
        # The records beside an error are not appended.
        for error in (ErrorCode.NOT_LEADER_OR_FOLLOWER, ErrorCode.UNKNOWN_SERVER_ERROR):
            self.respond(records=valid, error_code=error)
            self.compare(error.name, BACKOFF_MS)
        # Neither are those of a response that names an earlier epoch, another leader or none. Only an earlier epoch
        # causes a backoff.
        for leader, epoch in (
            (LEADER, self.epoch - 1),
            (NO_LEADER, NO_EPOCH),
            (NO_LEADER, self.epoch),
            (OTHER_VOTER, self.epoch),
        ):
            self.leader.take(fetch.FetchRequest).respond(fetch_response(leader, epoch, records=valid))
            self.compare(f"records of the leader {leader} in epoch {epoch}", BACKOFF_MS if epoch < self.epoch else 0)
        failed = fetch_response(LEADER, self.epoch, records=valid)
        failed.error_code = ErrorCode.UNKNOWN_SERVER_ERROR
        self.leader.take(fetch.FetchRequest).respond(failed)
        self.compare("a top-level error", BACKOFF_MS)
        # An incomplete batch is no fault, because a response may end in one.
        self.respond(records=valid[:-1])
        self.compare("an incomplete batch", least_ms=0)

    def offer(self, snapshot: SnapshotId) -> None:
        self.respond(snapshot_id=fetch.SnapshotId(end_offset=snapshot.end, epoch=snapshot.epoch))

    def send_chunk(self, snapshot: SnapshotId, data: bytes, start: int, end: int, **changes: Any) -> None:
        request = self.leader.take(FetchSnapshotRequest, SOON_MS)
        self.sandbox.expect("the position in a FetchSnapshot request", result_of(request.body).position, start)
        fields = {
            "current_leader": LeaderIdAndEpoch(leader_id=LEADER, leader_epoch=self.epoch),
            "snapshot_id": FetchSnapshotResponseSnapshotId(end_offset=snapshot.end, epoch=snapshot.epoch),
            "size": len(data),
            "position": start,
            "unaligned_records": data[start:end],
        }
        request.respond(with_error(message(FetchSnapshotResponse, **fields | changes)))


def _metadata_follows_the_leader(sandbox: Sandbox) -> None:
    """A follower appends only intact batches of its leader that continue its log, and backs off after others. It
    applies exactly the committed records, truncates a diverging tail with its voter changes, and keeps all of that
    across a crash. A voter whose address is outdated in the voter set reports its new one."""
    follower = ModelledFollower(sandbox)
    for _ in range(3):
        for operation in sandbox.rng.choices((follower.replicate, follower.diverge), (3, 2), k=20):
            operation()
        follower.replicate()
        follower.restart()
    follower.send_bad_responses()
    # The voter reports its address only when the voter set has a wrong one.
    sandbox.sleep(UPDATE_VOTER_MS)
    follower.replicate()
    follower.append_voters(port=1)
    follower.respond(records=follower.log.batches[-1].data)
    follower.compare("an outdated address", least_ms=0)
    sandbox.sleep(UPDATE_VOTER_MS)
    follower.respond()
    update = follower.leader.take(quorum.UpdateRaftVoterRequest, SOON_MS)
    sandbox.expect("the port in UpdateRaftVoter", update.body.listeners[0].port, QUORUM_PORT)
    # The response names a new leader with its address, and the voter fetches there.
    voters = follower.voter_sets[max(follower.voter_sets)]
    stranger = STRANGER + 1 if STRANGER in voters else STRANGER
    successor = quorum.CurrentLeader(
        leader_id=stranger, leader_epoch=follower.epoch + 1, host="peer0", port=QUORUM_PORT
    )
    update.respond(quorum.UpdateRaftVoterResponse(error_code=ErrorCode.FENCED_LEADER_EPOCH, current_leader=successor))
    position = result_of(follower.leader.take(fetch.FetchRequest).body)
    sandbox.expect(
        "the epoch of a fetch at the address of a leader that is in no known voter set",
        position.current_leader_epoch,
        follower.epoch + 1,
    )


def _send_bad_snapshots(follower: ModelledFollower, snapshot: SnapshotId, data: bytes) -> None:
    """The follower installs no snapshot that is needless, has a wrong chunk, is damaged, or does not fit its disk."""
    log = follower.log
    # These snapshots have no valid id, or end where the follower has the records already.
    for end, epoch in ((0, -1), (-1, 0), (log.end + 1, -1), (follower.high_watermark, 99), (log.end, log.last_epoch)):
        follower.offer(SnapshotId(end, epoch))
        follower.compare(f"the offer of the needless snapshot {end, epoch}", BACKOFF_MS)
    # The second chunk has an error, belongs elsewhere, is empty, exceeds the size, or exceeds `SNAPSHOT_BYTES_MAX`.
    mistakes: list[dict[str, Any]] = [
        {"error_code": ErrorCode.SNAPSHOT_NOT_FOUND},
        {"error_code": ErrorCode.POSITION_OUT_OF_RANGE},
        {"snapshot_id": FetchSnapshotResponseSnapshotId(end_offset=snapshot.end + 1, epoch=snapshot.epoch)},
        {"position": CHUNK_BYTES + 1},
        {"unaligned_records": b""},
        {"size": 2 * CHUNK_BYTES - 1},
        {"size": 9999, "unaligned_records": bytes(SNAPSHOT_BYTES_MAX - (CHUNK_BYTES - 1))},
    ]
    for changes in mistakes:
        follower.offer(snapshot)
        follower.send_chunk(snapshot, data, start=0, end=CHUNK_BYTES)
        follower.send_chunk(snapshot, data, CHUNK_BYTES, 2 * CHUNK_BYTES, **changes)
        follower.compare(f"a chunk with a wrong {list(changes)}", BACKOFF_MS)
    for damaged in (data[:9], *(_flipped(data, at) for at in SNAPSHOT_DAMAGE_AT)):
        follower.offer(snapshot)
        follower.send_chunk(snapshot, damaged, start=0, end=len(damaged))
        follower.compare("a damaged snapshot", FETCH_MS // 2)
    disk = follower.node.host.disk
    disk.capacity = 0
    follower.offer(snapshot)
    follower.send_chunk(snapshot, data, start=0, end=len(data))
    follower.sandbox.sleep(SOON_MS)
    disk.capacity = follower.node.host.capacity
    follower.compare("a snapshot that did not fit on the disk", FETCH_MS // 2 - SOON_MS)


def _commit_records_of_many_kinds(follower: ModelledFollower) -> None:
    """Commit metadata that the next snapshot lacks."""
    log = follower.log
    topic = follower.new_topic()
    topic.name = follower.topics[log.end] = "soon.gone"
    changes = (
        topic,
        records.PartitionRecord(
            topic_id=topic.topic_id, partition_id=0, replicas=(OTHER_VOTER,), isr=(OTHER_VOTER,), leader=OTHER_VOTER
        ),
        records.ConfigRecord(resource_type=BROKER_RESOURCE, name="min.insync.replicas", value="2"),
        records.RegisterBrokerRecord(broker_id=OTHER_VOTER),
        records.RegisterControllerRecord(controller_id=OTHER_VOTER),
        records.FeatureLevelRecord(name="group.version", feature_level=1),
        records.ProducerIdsRecord(next_producer_id=1000),
    )
    log.extend(metadata_batch(log.end, follower.epoch, *changes))
    follower.high_watermark = log.end
    follower.respond(records=log.batches[-1].data, high_watermark=log.end)
    follower.compare("records of many kinds", least_ms=0)


def _snapshot_replaces_the_log(sandbox: Sandbox) -> None:
    """A follower fetches only a snapshot that it needs, and installs it only if every byte is right. Its metadata and
    voters are then those of the snapshot, also after a crash, and its older snapshot is removed (KIP-630)."""
    follower = ModelledFollower(sandbox)
    for number in range(3):
        follower.replicate()
        _commit_records_of_many_kinds(follower)
        follower.log.extend(metadata_batch(follower.log.end, follower.epoch))
        follower.respond(records=follower.log.batches[-1].data)
        follower.compare("an uncommitted record", least_ms=0)
        if number:
            follower.begin_epoch()
        # The last snapshot ends where the follower's log does, but in another epoch.
        snapshot = SnapshotId(follower.log.end + (1, 50, 0)[number], follower.epoch)
        topic = follower.new_topic()
        others = (*OTHERS, 100 + number)
        data = snapshots.encode(snapshot, voters_with(follower.directory_id, others), DYNAMIC_VOTERS, (topic,))
        if not number:
            _send_bad_snapshots(follower, snapshot, data)
        follower.offer(snapshot)
        # After a response without a usable chunk, the follower backs off, and goes on with the same snapshot.
        for changes in ({"topics": ()}, {"current_leader": None}, {"error_code": ErrorCode.NOT_LEADER_OR_FOLLOWER}):
            follower.send_chunk(snapshot, data, start=0, end=CHUNK_BYTES, **changes)
            follower.leader.expect_none(FetchSnapshotRequest, BACKOFF_MS - SOON_MS // 2)
        # A snapshot in two chunks replaces the log, the voters and all of the metadata.
        middle = sandbox.rng.randrange(1, len(data))
        follower.send_chunk(snapshot, data, start=0, end=middle)
        follower.send_chunk(snapshot, data, middle, len(data))
        follower.log = ScriptedLog(snapshot.end, snapshot.epoch)
        follower.high_watermark = snapshot.end
        follower.topics = {0: topic.name}
        follower.voter_sets = {0: others}
        follower.compare("a snapshot", least_ms=0)
        image = follower.node.image
        sandbox.expect(
            "the metadata after a snapshot",
            (list(image.records()), list(image.topics_by_id)),
            ([topic], [topic.topic_id]),
        )
        derived = (
            image.partition_count,
            image.topics_by_metric_name,
            image.replica_counts,
            image.preferred_leader_counts,
        )
        sandbox.require(not any(derived), f"a snapshot leaves {derived} of the earlier metadata")
        # The older snapshot is removed from the disk.
        sandbox.sleep(1000)
        files = [name for name, _ in follower.node.host.disk.listing() if name.endswith(".checkpoint")]
        sandbox.expect("the snapshots on the disk", files, [snapshots.file_of(snapshot)])
        if number:
            follower.restart()


def metadata_is_replicated(sandbox: Sandbox) -> None:
    """A follower of the quorum gets exactly the committed metadata, from records or from a snapshot."""
    in_turn(sandbox, _metadata_follows_the_leader, _snapshot_replaces_the_log)
