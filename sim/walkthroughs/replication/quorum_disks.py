"""These walkthroughs give a real voter of the metadata quorum a disk that is slow, full or damaged."""

from functools import partial
from typing import Final

from odradek.core.base.disk_faults import METADATA_CONFLICT
from odradek.core.controller.state import level, records
from odradek.core.errors import ErrorCode
from odradek.core.limits import Limits
from odradek.core.metadata import snapshots
from odradek.core.metadata.admission import OTHER_HISTORY
from odradek.core.metadata.first_snapshot import first_snapshot
from odradek.core.raft.control import KRaftVersionRecord, build_control
from odradek.core.raft.election_store import ELECTION_FILE
from odradek.core.raft.ports import FETCH_WAIT_MS, SnapshotId
from odradek.core.raft.voting import REFUSES_STATIC_QUORUM
from odradek.core.records.build import Record, build
from odradek.core.security.acl import Operation, PatternType, Permission, ResourceType
from odradek.core.security.records import AccessControlEntryRecord
from odradek.core.wire import fetch, quorum
from odradek.sim.plans.plan import QUORUM_PORT
from odradek.sim.walkthroughs.cluster import SandboxCluster
from odradek.sim.walkthroughs.replication.disk_faults import delay_file, make_unreadable
from odradek.sim.walkthroughs.replication.peers import HOST, NODE, ONLY_CONTROLLER, SOON_MS, Caller, RealNode, in_turn
from odradek.sim.walkthroughs.replication.quorum_follower import (
    CHUNK_BYTES,
    FETCH_MS,
    LEADER,
    OTHER_VOTER,
    OTHERS,
    ModelledFollower,
)
from odradek.sim.walkthroughs.replication.quorum_leader import ModelledLeader
from odradek.sim.walkthroughs.replication.scripted_quorum import (
    BACKOFF_MS,
    DYNAMIC_VOTERS,
    ELECTION_TIMEOUT,
    FETCH_TIMEOUT,
    NO_DIRECTORY,
    PATIENT,
    ScriptedLog,
    ScriptedQuorum,
    batch_of,
    cast_vote,
    directory_of,
    fetch_response,
    message,
    metadata_batch,
    metadata_fetch,
    result_of,
    voters_with,
)
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.walkthroughs.script_watch import damaged_disk

SLOW_MS: Final = 500
HISTORY_END: Final = 9
"""The end offset of the leaders' log."""
SNAPSHOT_END: Final = 5
"""The end offset of the snapshot that the follower is storing when something else happens."""
BEFORE_SNAPSHOT: Final = SNAPSHOT_END - 2
BEYOND_SNAPSHOT: Final = SNAPSHOT_END + 2
FULL_RETRY_MS: Final = 100
SHORT_FETCH_TIMEOUT_MS: Final = 200
LONG_ELECTION_TIMEOUT_MS: Final = 5000
KRAFT_VOTERS: Final = 6
"""The type of the control record that lists the voters."""
MEETING_MS: Final = 6_000
"""The time in which a quorum, which has just started, connects to all its voters."""


class SnapshotFollower(ModelledFollower):
    """A real follower whose leaders have a log in which each record creates a topic, and snapshots of that log."""

    def __init__(self, sandbox: Sandbox) -> None:
        super().__init__(sandbox)
        self.host = self.node.host
        self.first_epoch = self.epoch
        self.history = [self.new_topic() for _ in range(HISTORY_END)]

    def file_of(self, end: int) -> str:
        return snapshots.file_of(SnapshotId(end, self.first_epoch))

    def send_snapshot(self, end: int, write_ms: int = 0) -> None:
        """Send the snapshot that ends at this offset. The follower's disk takes `write_ms` to store it."""
        snapshot = SnapshotId(end, self.first_epoch)
        data = snapshots.encode(snapshot, voters_with(self.directory_id, OTHERS), DYNAMIC_VOTERS, self.history[:end])
        delay_file(self.host, self.file_of(end), write_ms)
        self.offer(snapshot)
        self.send_chunk(snapshot, data, start=0, end=len(data))
        self.sandbox.sleep(SOON_MS)

    def expect_snapshot(self, end: int) -> None:
        self.log = ScriptedLog(end, self.first_epoch)
        self.high_watermark = end
        self.topics = {offset: topic.name for offset, topic in enumerate(self.history[:end])}
        self.compare(f"the snapshot that ends at {end}", least_ms=0, most_ms=FETCH_MS // 2)
        files = [name for name, _ in self.host.disk.listing() if name.endswith(".checkpoint")]
        self.sandbox.expect("the snapshots on the disk", files, [self.file_of(end)])

    def send_records(self, end: int, high_watermark: int) -> None:
        start = self.log.end
        for offset in range(start, end):
            self.log.extend(metadata_batch(offset, self.first_epoch, self.history[offset]))
            self.topics[offset] = self.history[offset].name
        self.high_watermark = high_watermark
        self.respond(records=self.log.read(start), high_watermark=high_watermark)
        self.compare("records", least_ms=0)


def _two_snapshots_meet(second_end: int, second_write_ms: int, sandbox: Sandbox) -> None:
    """While a follower stores a snapshot, a new leader sends another. The later of the two counts."""
    follower = SnapshotFollower(sandbox)
    follower.send_snapshot(SNAPSHOT_END, SLOW_MS)
    follower.begin_epoch()
    follower.send_snapshot(second_end, second_write_ms)
    sandbox.sleep(2 * SLOW_MS)
    if follower.leader.waiting(fetch.FetchRequest):
        follower.respond()  # This fetch may be from before the second write ended.
    follower.expect_snapshot(max(SNAPSHOT_END, second_end))
    follower.send_records(HISTORY_END, high_watermark=HISTORY_END - 1)
    follower.restart()


def _records_overtake_a_snapshot(high_watermark: int, sandbox: Sandbox) -> None:
    """While a follower stores a snapshot, a new leader sends records beyond it. The follower has acknowledged those, so
    it must keep them."""
    follower = SnapshotFollower(sandbox)
    follower.send_snapshot(SNAPSHOT_END, SLOW_MS)
    follower.begin_epoch()
    follower.send_records(BEYOND_SNAPSHOT, high_watermark)
    sandbox.sleep(SLOW_MS)
    follower.send_records(HISTORY_END, high_watermark=HISTORY_END)


def _snapshot_ends_a_download(sandbox: Sandbox) -> None:
    """A follower that has stored a snapshot ignores the chunk that it has meanwhile requested from a new leader."""
    follower = SnapshotFollower(sandbox)
    follower.send_snapshot(SNAPSHOT_END, SLOW_MS)
    follower.begin_epoch()
    older = SnapshotId(BEFORE_SNAPSHOT, follower.first_epoch)
    follower.offer(older)
    sandbox.sleep(SLOW_MS)
    follower.send_chunk(older, bytes(2 * CHUNK_BYTES), start=0, end=CHUNK_BYTES)
    follower.expect_snapshot(SNAPSHOT_END)


def _snapshot_revokes_a_right(sandbox: Sandbox) -> None:
    """An ACL that was deleted while the follower was behind is gone after the snapshot."""
    follower = SnapshotFollower(sandbox)
    right_to_read = AccessControlEntryRecord(
        id=bytes(range(16)),
        resource_type=ResourceType.TOPIC,
        resource_name="orders",
        pattern_type=PatternType.LITERAL,
        principal="User:a",
        host="*",
        operation=Operation.READ,
        permission_type=Permission.ALLOW,
    )
    follower.respond(records=metadata_batch(0, follower.epoch, right_to_read), high_watermark=1)
    sandbox.eventually("the number of ACLs", lambda: len(follower.node.image.access.acls), promised=1)
    follower.send_snapshot(SNAPSHOT_END)
    follower.expect_snapshot(SNAPSHOT_END)
    sandbox.expect("the number of ACLs after a snapshot", len(follower.node.image.access.acls), 0)


def _stop_meets_a_snapshot(sandbox: Sandbox) -> None:
    """A node that stops while it stores a snapshot begins with that snapshot."""
    follower = SnapshotFollower(sandbox)
    follower.send_records(end=2, high_watermark=1)
    follower.send_snapshot(SNAPSHOT_END, SLOW_MS)
    # The mark of a clean stop is slower than the snapshot, so the snapshot is stored before the process ends.
    delay_file(follower.host, "clean", 2 * SLOW_MS)
    follower.node.restart()
    follower.log = ScriptedLog(SNAPSHOT_END, follower.first_epoch)
    follower.topics = {offset: topic.name for offset, topic in enumerate(follower.history[:SNAPSHOT_END])}
    follower.send_records(BEYOND_SNAPSHOT, high_watermark=BEYOND_SNAPSHOT)


def slow_snapshots_lose_nothing(sandbox: Sandbox) -> None:
    """A follower of the quorum ends with the right log and metadata, whatever happens while it stores a snapshot."""
    # The second snapshot ends before, at or beyond the first one, and is stored after or before it.
    second_snapshots = (
        (BEFORE_SNAPSHOT, SLOW_MS),
        (BEFORE_SNAPSHOT, 0),
        (SNAPSHOT_END, SLOW_MS),
        (BEYOND_SNAPSHOT, SLOW_MS),
        (BEYOND_SNAPSHOT, 0),
    )
    in_turn(
        sandbox,
        *(partial(_two_snapshots_meet, end, write_ms) for end, write_ms in second_snapshots),
        *(
            partial(_records_overtake_a_snapshot, high_watermark)
            for high_watermark in (BEFORE_SNAPSHOT - 1, SNAPSHOT_END)
        ),
        _snapshot_ends_a_download,
        _snapshot_revokes_a_right,
        _stop_meets_a_snapshot,
    )


def _log_file(voter: ScriptedQuorum) -> str:
    return voter.node.running[HOST].broker.metadata.log.segments[-1].file


def _fill_disk_for(voter: ScriptedQuorum, ms: int) -> None:
    host = voter.node.host
    host.disk.capacity = 0
    voter.sandbox.sleep(ms)
    host.disk.capacity = host.capacity


def _record_at(offset: int, sandbox: Sandbox) -> bytes:
    """Build a batch of epoch 1. It has the present time, so that the next batch goes into the same segment."""
    return batch_of([records.encode(records.NoOpRecord())], offset, epoch=1, now_ms=sandbox.now_ms)


def _voter_with_a_record(sandbox: Sandbox) -> ScriptedQuorum:
    """Start a follower that has one record, and runs for election when its leader is silent for a short while."""
    voter = ScriptedQuorum(
        sandbox,
        OTHERS,
        {FETCH_TIMEOUT: SHORT_FETCH_TIMEOUT_MS, ELECTION_TIMEOUT: LONG_ELECTION_TIMEOUT_MS},
        {"full_retry_ms": FULL_RETRY_MS},
    )
    voter.announce(LEADER, epoch=1)
    sandbox.sleep(SOON_MS)
    leader = voter.peers[LEADER]
    while leader.waiting(fetch.FetchRequest):
        leader.take(fetch.FetchRequest).respond(fetch_response(LEADER, epoch=1, records=_record_at(0, sandbox)))
    sandbox.sleep(SOON_MS)
    for peer in voter.peers.values():
        if peer is not leader:
            peer.disconnect()
    return voter


def _candidate_loses_its_records(sandbox: Sandbox) -> None:
    """A candidate whose last record did not fit on its disk must not lead with the votes for the longer log."""
    voter = _voter_with_a_record(sandbox)
    # The candidate asks for votes with a second record that is still being written.
    delay_file(voter.node.host, _log_file(voter), SLOW_MS)
    voter.peers[LEADER].take(fetch.FetchRequest).respond(
        fetch_response(LEADER, epoch=1, records=_record_at(1, sandbox))
    )
    cast_vote(voter.peers[OTHER_VOTER].take(quorum.VoteRequest))
    request = voter.peers[OTHER_VOTER].take(quorum.VoteRequest)
    sandbox.expect("the end of the candidate's log", result_of(request.body).last_offset, 2)
    # That write fails, and only then does the deciding vote arrive.
    _fill_disk_for(voter, SLOW_MS)
    sandbox.sleep(SLOW_MS)
    cast_vote(request)
    voter.expect_role("Unattached", "a vote for records that it has lost")


def _leader_loses_its_first_record(sandbox: Sandbox) -> None:
    """A leader can commit nothing without the first record of its epoch. If that does not fit, it resigns."""
    voter = _voter_with_a_record(sandbox)
    delay_file(voter.node.host, _log_file(voter), SLOW_MS)
    for _ in range(2):  # The pre-vote and the vote.
        cast_vote(voter.peers[OTHER_VOTER].take(quorum.VoteRequest))
    voter.expect_role("Leader", "its election")
    refusal = quorum.BeginQuorumEpochResponse(error_code=ErrorCode.UNKNOWN_SERVER_ERROR)
    voter.peers[OTHER_VOTER].take(quorum.BeginQuorumEpochRequest).respond(refusal)
    voter.node.host.disk.capacity = 0
    # These fetches keep the leader from resigning for the lack of a majority.
    interval_ms = SHORT_FETCH_TIMEOUT_MS // 2
    for _ in range(SLOW_MS // interval_ms):
        voter.caller.call(metadata_fetch(OTHER_VOTER, epoch=2, offset=1, last_epoch=1))
        sandbox.sleep(interval_ms)
    voter.expect_role("Resigned", "the loss of its first record")


def _lagging_fetch_waits_for_its_records(sandbox: Sandbox) -> None:
    """A leader must first read old records from its disk to check them. A fetch of those waits meanwhile, although its
    high watermark is outdated: an empty response would only make the voter fetch again at once."""
    up_to_date, lagging = OTHERS
    leader = ModelledLeader(sandbox, OTHERS)
    leader.catch_up(up_to_date)
    leader.crash()
    leader.begin_epoch()
    leader.catch_up(up_to_date)
    sandbox.sleep(2 * Limits().fetch_trust_ms)
    delay_file(leader.node.host, _log_file(leader), SLOW_MS)
    response = leader.caller.expect(leader.fetch_at(lagging, offset=0, max_wait_ms=2 * SLOW_MS, high_watermark=0))
    sandbox.require(result_of(response).records, "a lagging voter gets no records before its fetch has timed out")


def _committed_records_stay(sandbox: Sandbox) -> None:
    """A follower refuses a feature level that it does not know, and skips such control records. If its leader
    lacks committed records, it keeps them and reports that."""
    follower = SnapshotFollower(sandbox)
    follower.send_records(end=4, high_watermark=3)
    # The follower does not append a feature level that it does not know, and backs off.
    too_new = records.FeatureLevelRecord(name=level.FEATURE, feature_level=level.NEWEST + 1)
    follower.respond(records=metadata_batch(4, follower.epoch, too_new))
    follower.compare("the feature level of a later release", BACKOFF_MS)
    # It appends control records whose key or value is missing, or whose key is too short.
    voters_key = bytes((0, 0, 0, KRAFT_VOTERS))
    unknown = [Record(4, 0, None, b""), Record(5, 0, voters_key, None), Record(6, 0, voters_key[1:], b"")]
    follower.log.extend(bytes(build(unknown, base_offset=4, leader_epoch=follower.epoch, control=True)))
    follower.respond(records=follower.log.read(4))
    follower.compare("control records of an unknown form", least_ms=0)
    # It does not truncate below its high watermark, and reports the leader that asks for that.
    follower.respond(diverging_epoch=fetch.EpochEndOffset(epoch=follower.epoch, end_offset=2))
    follower.compare("a divergence below the high watermark", FETCH_WAIT_MS)
    reported = follower.node.running[HOST].broker.observations.current
    sandbox.require((NODE, METADATA_CONFLICT.name) in reported, "a leader that lacks committed records is not reported")


def _truncation_takes_back_the_version(sandbox: Sandbox) -> None:
    """A `kraft.version` that was truncated does not count: the voters of a static quorum still cannot change."""
    voter = ScriptedQuorum(sandbox, OTHERS, {FETCH_TIMEOUT: SLOW_MS}, elects=True, is_static=True)
    leader = voter.peers[LEADER]
    sandbox.sleep(SOON_MS)
    voter.announce(LEADER, epoch=1)
    del leader.handlers[fetch.FetchRequest]
    # The leader sends the record that allows changes of the voters, and then has it truncated.
    version = bytes(build_control((KRaftVersionRecord(k_raft_version=1),), 1, 1, sandbox.now_ms))
    leader.take(fetch.FetchRequest).respond(fetch_response(LEADER, epoch=1, records=_record_at(0, sandbox) + version))
    shared = fetch.EpochEndOffset(epoch=1, end_offset=1)
    leader.take(fetch.FetchRequest).respond(fetch_response(LEADER, epoch=1, diverging_epoch=shared))
    # The voter becomes the leader, and commits a record of its epoch. It still refuses to remove a voter.
    sandbox.eventually("the role of a voter whose leader is silent", lambda: voter.role, "Leader", 2 * SLOW_MS)
    sandbox.sleep(SOON_MS)
    voter.caller.expect(metadata_fetch(OTHER_VOTER, epoch=2, offset=2, last_epoch=2))
    removal = message(quorum.RemoveRaftVoterRequest, voter_id=OTHER_VOTER, voter_directory_id=directory_of(OTHER_VOTER))
    voter.caller.expect(removal, ErrorCode.UNSUPPORTED_VERSION)


def _unreadable_files_stop_the_start(sandbox: Sandbox) -> None:
    """A voter does not start if it cannot read its vote or its snapshot, and loses nothing by the attempt. If the file
    of its vote is missing, it takes the epoch from its log."""
    follower = SnapshotFollower(sandbox)
    follower.send_snapshot(end=3)
    follower.expect_snapshot(end=3)
    follower.send_records(end=6, high_watermark=3)
    files = (ELECTION_FILE, follower.file_of(3))
    follower.node.stop()
    follower.node.may_halt = True
    # The node halts at each unreadable file, and has its whole log when the disk is repaired.
    for file in files:
        make_unreadable(follower.host, file)
        follower.node.start()
        sandbox.require(follower.host.halted, f"a node does not halt although it cannot read {file}")
        follower.host.disk.unreadable.clear()
    follower.node.start()
    follower.compare("the repair of the disk", least_ms=0)
    # Without the file of its vote, it starts in the epoch of its last record.
    follower.node.stop()
    damaged_disk(follower.host).remove(ELECTION_FILE)
    follower.node.start()
    sandbox.expect(
        "the epoch of a voter without its vote file",
        follower.node.logged("quorum started")[-1]["epoch"],
        follower.epoch,
    )
    sandbox.require(follower.host.running, "a voter does not start without its vote file")


def _empty_node_is_no_static_voter(sandbox: Sandbox) -> None:
    """A new node that only has the id of a lost voter gives no vote to a static quorum, and warns of that once."""
    voters = {"controller.quorum.voters": None, "controller.quorum.bootstrap.servers": f"peer0:{QUORUM_PORT}"}
    node = RealNode(sandbox, {**ONLY_CONTROLLER, **PATIENT, **voters})
    caller = Caller(node)
    vote = partial(
        message,
        quorum.VoteRequest,
        voter_id=NODE,
        replica_id=OTHER_VOTER,
        replica_epoch=3,
        last_offset=9,
        last_offset_epoch=2,
    )
    # A static quorum names no directory ids. A candidate that names this node's directory does get its vote.
    for pre_vote in (True, False):
        caller.expect(vote(voter_directory_id=NO_DIRECTORY, pre_vote=pre_vote), ErrorCode.INVALID_VOTER_KEY)
    sandbox.expect("the warnings about a static quorum", len(node.logged(REFUSES_STATIC_QUORUM)), 1)
    response = caller.expect(vote(voter_directory_id=node.host.identity.directory_id))
    sandbox.require(result_of(response).vote_granted, "a new node refuses a candidate that names its directory")


def _new_disk_is_no_copy(sandbox: Sandbox) -> None:
    """A node with a new disk and a new address has fetched an old snapshot, which lists its former disk at its former
    address. That is no sign of a copied disk, so the node starts."""
    former_voters = voters_with(directory_of(NODE), OTHERS, QUORUM_PORT + 1)
    servers = f"{HOST}:{QUORUM_PORT},another-name-of-a-voter:{QUORUM_PORT}"
    settings = {"controller.quorum.voters": None, "controller.quorum.bootstrap.servers": servers}
    node = RealNode(sandbox, {**ONLY_CONTROLLER, **settings}, files=lambda _: dict([first_snapshot(former_voters)]))
    sandbox.require(node.host.running, "a node takes the entry of its former disk for its own")


def _two_histories_keep_serving(sandbox: Sandbox) -> None:
    """The first voter of three gets an empty disk, and settings that name no other node, so it founds a cluster. When
    the others reach it, each side reports the other, and neither stops."""
    cluster = SandboxCluster(sandbox, name="grown", nodes=3)
    first, *others = cluster.hosts.values()
    first.wipe()
    cluster.reconfigure({"controller.quorum.voters": f"{NODE}@{first.name}:{QUORUM_PORT}"}, first.name)
    for host in others:
        host.kill()  # A leader could otherwise make the empty node its follower, before that has founded anything.
    first.start()
    sandbox.eventually("whether the empty node serves", lambda: first.ready)
    for host in others:
        host.start()
    sandbox.sleep(MEETING_MS)
    sandbox.eventually("whether both clusters serve", lambda: all(host.ready for host in cluster.hosts.values()))
    reported = {key for node in cluster.running.values() for key in node.broker.observations.current}
    foreign = {node for node, fault in reported if fault == OTHER_HISTORY.name}
    sandbox.require(NODE in foreign and len(foreign) > 1, f"only the nodes {foreign} are reported with another history")


def voter_claims_only_what_it_has(sandbox: Sandbox) -> None:
    """A voter neither votes nor leads with records that its disk lacks, and never gives up committed ones."""
    in_turn(
        sandbox,
        _candidate_loses_its_records,
        _leader_loses_its_first_record,
        _lagging_fetch_waits_for_its_records,
        _committed_records_stay,
        _truncation_takes_back_the_version,
        _unreadable_files_stop_the_start,
        _empty_node_is_no_static_voter,
        _new_disk_is_no_copy,
        _two_histories_keep_serving,
    )
