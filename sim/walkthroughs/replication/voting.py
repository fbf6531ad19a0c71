"""These walkthroughs check the elections of the metadata quorum (KIP-595, KIP-996), with one real voter."""

from typing import Any, Final

from odradek.core.errors import ErrorCode
from odradek.core.wire import quorum
from odradek.core.wire.fetch import FetchRequest, FetchResponse
from odradek.core.wire.snapshots import FetchSnapshotRequest
from odradek.sim.plans.plan import QUORUM_PORT
from odradek.sim.walkthroughs.kafka_numbers import NO_LEADER
from odradek.sim.walkthroughs.replication.peers import (
    CLUSTER_ID,
    NODE,
    SOON_MS,
    Incoming,
    expect_delay,
    first_error,
    host_of,
    in_turn,
)
from odradek.sim.walkthroughs.replication.scripted_brokers import assigned_topic
from odradek.sim.walkthroughs.replication.scripted_quorum import (
    BACKOFF_MS,
    ELECTION_BACKOFF,
    ELECTION_TIMEOUT,
    FETCH_TIMEOUT,
    NO_DIRECTORY,
    ScriptedLog,
    ScriptedQuorum,
    acknowledge,
    cast_vote,
    directory_of,
    fetch_response,
    know_no_leader,
    message,
    metadata_batch,
    metadata_fetch,
    result_of,
)
from odradek.sim.walkthroughs.sandbox import Sandbox

LEADER, OTHER_VOTER = OTHERS = (0, 2)
STRANGER: Final = 9
OBSERVER: Final = 7
FAR_AHEAD: Final = 99
"""An epoch or an offset far beyond the one that the real voter has when it gets the request."""
ELECTION_MS: Final = 600
ELECTION_BACKOFF_MS: Final = 240
FETCH_MS: Final = 2000
TIMEOUTS: Final = {ELECTION_TIMEOUT: ELECTION_MS, ELECTION_BACKOFF: ELECTION_BACKOFF_MS, FETCH_TIMEOUT: FETCH_MS}
RESIGNATION_BACKOFF_MS: Final = 1600
"""The longest pause of a voter that a resigning leader does not name as a successor. The pauses of the successors
are multiples of a unit, which is this time, halved for each successor after the first."""
LONG_WAIT_MS: Final = 9000
"""The wait of a fetch that must outlast its leader."""
CONNECTION_FAILURES_MAX: Final = 5
"""A follower takes its leader for dead when this many connections have failed in a row."""
WARN_AFTER_MS: Final = 5000
"""The time without a leader after which a node logs a warning."""


def _resignation(leader: int, epoch: int, successors: list[tuple[int, bytes]], version: int) -> Any:
    """Build an EndQuorumEpoch request. Each successor is a node id with its directory id."""
    return message(
        quorum.EndQuorumEpochRequest,
        version,
        leader_id=leader,
        leader_epoch=epoch,
        preferred_successors=tuple(node for node, _ in successors),
        preferred_candidates=tuple(
            quorum.ReplicaInfo(candidate_id=node, candidate_directory_id=directory) for node, directory in successors
        ),
    )


class ModelledVoter(ScriptedQuorum):
    """A real voter that never runs for election, and the state that it must have."""

    def __init__(self, sandbox: Sandbox) -> None:
        super().__init__(sandbox, OTHERS)
        self.epoch = 0
        self.leader = NO_LEADER
        self.voted_for: tuple[int, bytes] | None = None
        self.hears_leader = False
        self.log = ScriptedLog()

    def _draw_epoch(self) -> int:
        return self.epoch + self.rng.choice((-1, 0, 0, 0, 0, 0, 1))

    def _draw_addressee(self) -> tuple[dict[str, Any], bool]:
        """Return the fields that name the receiver of a request, and whether they name another replica."""
        node = self.rng.choices((NODE, -1, OTHER_VOTER), (8, 3, 1))[0]
        directory = self.rng.choices((self.directory_id, NO_DIRECTORY, directory_of(OTHER_VOTER)), (8, 3, 1))[0]
        is_misdirected = node == OTHER_VOTER or directory == directory_of(OTHER_VOTER)
        return {"voter_id": node, "voter_directory_id": directory}, is_misdirected

    def _learn(self, epoch: int, leader: int) -> None:
        if epoch > self.epoch:
            self.epoch = epoch
            self.leader = NO_LEADER
            self.voted_for = None
            self.hears_leader = False
        if self.leader == NO_LEADER:
            self.leader = leader

    def _send(self, request: Any, error: ErrorCode) -> Any:
        """Every response must name the epoch, the leader and its address."""
        response = self.caller.expect(request, error)
        result = result_of(response)
        known = getattr(result, "current_leader", result)
        addresses = [(endpoint.node_id, endpoint.host, endpoint.port) for endpoint in response.node_endpoints]
        promised = [] if self.leader == NO_LEADER else [(self.leader, host_of(self.leader), QUORUM_PORT)]
        shown = (known.leader_epoch, known.leader_id, addresses)
        self.sandbox.expect(f"the leader after a {type(request).__name__}", shown, (self.epoch, self.leader, promised))
        return result

    def request_vote(self) -> None:
        """A voter supports only a candidate whose log is recent enough. It then grants a vote if it knows no leader
        and has voted for no other, and a pre-vote if it hears no leader."""
        epoch = self._draw_epoch()
        is_pre_vote = self.sandbox.happens(0.4)
        node, directory = candidate = (self.rng.choice(OTHERS), directory_of(self.rng.choice((0, 0, 0, STRANGER))))
        last_epoch = self.log.last_epoch + self.rng.choice((-1, 0, 0, 0, 1))
        end = self.rng.choices((-1, 0, self.log.end - 1, self.log.end, self.log.end + 1), (1, 1, 4, 7, 2))[0]
        addressee, is_misdirected = self._draw_addressee()
        is_from_future = last_epoch > epoch or (last_epoch == epoch and not is_pre_vote)
        error = first_error(
            (min(end, last_epoch) < 0 or is_from_future, ErrorCode.INVALID_REQUEST),
            (epoch < self.epoch, ErrorCode.FENCED_LEADER_EPOCH),
            (is_misdirected, ErrorCode.INVALID_VOTER_KEY),
        )
        if not error:
            self._learn(epoch, NO_LEADER)
        has_vote = self.leader == NO_LEADER and self.voted_for in (None, candidate)
        is_free = not self.hears_leader if is_pre_vote else has_vote
        granted = not error and is_free and (last_epoch, end) >= (self.log.last_epoch, self.log.end)
        if granted and not is_pre_vote:
            self.voted_for = candidate
        fields = {"replica_id": node, "replica_directory_id": directory, "replica_epoch": epoch, **addressee}
        request = message(
            quorum.VoteRequest, last_offset_epoch=last_epoch, last_offset=end, pre_vote=is_pre_vote, **fields
        )
        request.cluster_id = self.rng.choice((CLUSTER_ID, None))
        self.sandbox.expect(f"the vote for {result_of(request)}", self._send(request, error).vote_granted, granted)

    def begin_or_end_epoch(self) -> None:
        """A valid BeginQuorumEpoch or EndQuorumEpoch makes the voter adopt its epoch and leader."""
        epoch = self._draw_epoch()
        leader = self.rng.choice((*OTHERS, *OTHERS, NODE, NO_LEADER))
        begins = self.sandbox.happens()
        addressee, is_misdirected = self._draw_addressee()
        error = first_error(
            (leader not in OTHERS, ErrorCode.INVALID_REQUEST),
            (epoch < self.epoch, ErrorCode.FENCED_LEADER_EPOCH),
            (begins and is_misdirected, ErrorCode.INVALID_VOTER_KEY),
        )
        if not error:
            self._learn(epoch, leader)
            self.hears_leader &= begins or leader != self.leader
        if begins:
            request = message(quorum.BeginQuorumEpochRequest, leader_id=leader, leader_epoch=epoch, **addressee)
        else:
            request = _resignation(leader, epoch, [(STRANGER, NO_DIRECTORY), (NODE, NO_DIRECTORY)], version=1)
        self._send(request, error)

    def fetch(self) -> None:
        """A voter that does not lead refuses each fetch, with the error that fits its epoch."""
        epoch = self.epoch + self.rng.randint(-1, 1)
        error = first_error(
            (epoch < self.epoch, ErrorCode.FENCED_LEADER_EPOCH),
            (epoch > self.epoch, ErrorCode.UNKNOWN_LEADER_EPOCH),
            (True, ErrorCode.NOT_LEADER_OR_FOLLOWER),
        )
        self._send(metadata_fetch(OTHER_VOTER, epoch, offset=0, last_epoch=0), error)
        self.caller.expect(message(FetchSnapshotRequest, current_leader_epoch=epoch), error)

    def replicate(self) -> None:
        """Let the leader send a batch. The voter must ignore the responses to the fetches of its earlier roles."""
        if self.leader == NO_LEADER:
            return
        batch = metadata_batch(self.log.end, self.epoch)
        self.log.extend(batch)
        self.hears_leader = True
        peer = self.peers[self.leader]
        while result_of(peer.peek(FetchRequest).body).fetch_offset != self.log.end:
            peer.take(FetchRequest).respond(fetch_response(self.leader, self.epoch, records=batch))

    def restart(self) -> None:
        self.crash()
        self.hears_leader = False

    def send_foreign_requests(self) -> None:
        """Send requests of another cluster, and requests that name anything but the one metadata partition."""
        kinds = (quorum.VoteRequest, quorum.BeginQuorumEpochRequest, quorum.EndQuorumEpochRequest)
        for kind in (*kinds, FetchRequest, FetchSnapshotRequest):
            self.caller.expect(message(kind, cluster_id="other"), ErrorCode.INCONSISTENT_CLUSTER_ID)
            valid = message(kind, leader_epoch=FAR_AHEAD, replica_epoch=FAR_AHEAD)
            for request in (
                message(kind, topics=()),
                message(kind, topics=valid.topics * 2),
                message(kind, partitions=valid.topics[0].partitions * 2),
                message(kind, partition_index=1, partition=1),
                message(kind, topic_name="other", name="other", topic_id=directory_of(STRANGER)),
            ):
                error = self.caller.call(request).error_code
                self.sandbox.expect(f"the top-level error for {request}", error, ErrorCode.INVALID_REQUEST)


def votes_follow_the_model(sandbox: Sandbox) -> None:
    """A voter gives one vote in an epoch, also across crashes, and only for a log that is at least as recent as its
    own. It grants no pre-vote while its leader responds. A stale or misdirected request changes nothing."""
    voter = ModelledVoter(sandbox)
    voter.send_foreign_requests()
    # A voter that does not lead describes no quorum, and creates no topic.
    voter.caller.expect(message(quorum.DescribeQuorumRequest), ErrorCode.NOT_LEADER_OR_FOLLOWER)
    voter.caller.expect(assigned_topic("orders", [(OTHER_VOTER,)]), ErrorCode.NOT_CONTROLLER)
    operations = (voter.request_vote, voter.begin_or_end_epoch, voter.fetch, voter.replicate, voter.restart)
    for _ in range(4):
        for operation in sandbox.rng.choices(operations, (50, 25, 4, 15, 3), k=80):
            operation()
        for _ in range(50):  # These epochs get no leader, so the candidates compete for the vote.
            voter.request_vote()


class Election(ScriptedQuorum):
    """A quorum of five, in which the real node runs for election, and the script casts the other votes."""

    def __init__(self, sandbox: Sandbox) -> None:
        super().__init__(sandbox, (0, 2, 3, 4), TIMEOUTS)
        for peer in self.peers.values():
            peer.handlers[FetchRequest] = know_no_leader
            while peer.inbox:
                know_no_leader(peer.take(FetchRequest))

    def vote_requests(self, epoch: int, is_pre_vote: bool) -> dict[int, Incoming]:
        """Wait until each voter has got the request of this round. Returns them in a random order."""
        requests = {
            node: self.peers[node].take(quorum.VoteRequest)
            for node in self.rng.sample(list(self.peers), len(self.peers))
        }
        for node, request in requests.items():
            sender = {"replica_id": NODE, "replica_directory_id": self.directory_id, "replica_epoch": epoch}
            receiver = {"voter_id": node, "voter_directory_id": directory_of(node)}
            promised = message(quorum.VoteRequest, pre_vote=is_pre_vote, **sender, **receiver)
            self.sandbox.expect("a Vote request", request.body, promised)
        return requests

    def poll(self, requests: dict[int, Incoming], wins: bool) -> None:
        """Respond so that only the last response decides. A response without a vote must be asked for again."""
        role = self.role
        first, second, third, last = requests
        requests[first].respond(quorum.VoteResponse(error_code=ErrorCode.UNKNOWN_SERVER_ERROR))
        cast_vote(requests[second], leader_epoch=-1)
        cast_vote(requests[third], error_code=ErrorCode.UNKNOWN_SERVER_ERROR)
        self.sandbox.sleep(BACKOFF_MS - SOON_MS)
        for peer in self.peers.values():
            peer.expect_none(quorum.VoteRequest, ms=0)
        cast_vote(self.peers[first].take(quorum.VoteRequest, 2 * SOON_MS))
        cast_vote(self.peers[second].take(quorum.VoteRequest, SOON_MS), vote_granted=False)
        cast_vote(self.peers[third].take(quorum.VoteRequest, SOON_MS), error_code=ErrorCode.INVALID_VOTER_KEY)
        self.expect_role(role, "two of five votes")
        cast_vote(requests[last], vote_granted=wins)

    def next_round(self, after: str, epoch: int, least_ms: int, most_ms: int) -> dict[int, Incoming]:
        since_ms = self.sandbox.now_ms
        requests = self.vote_requests(epoch, is_pre_vote=True)
        expect_delay(self.sandbox, f"the pre-vote after {after}", since_ms, least_ms, most_ms)
        return requests


def _candidates_need_a_majority(sandbox: Sandbox) -> None:
    """A voter raises its epoch only after a majority of pre-votes, and leads only after a majority of votes. After a
    lost round it pauses. A leader announces itself to the voters that do not fetch. When no majority has fetched for
    one and a half fetch timeouts, it resigns, and names the voter with the longest log as its first successor."""
    election = Election(sandbox)
    # A lost pre-vote leaves the epoch as it is, and the next one follows after a random election timeout.
    election.poll(election.vote_requests(epoch=0, is_pre_vote=True), wins=False)
    election.expect_role("Unattached", "a lost pre-vote")
    election.poll(
        election.next_round("a lost pre-vote", epoch=0, least_ms=ELECTION_MS - SOON_MS, most_ms=2 * ELECTION_MS),
        wins=True,
    )
    # A lost election is followed by a new pre-vote within the backoff.
    election.poll(election.vote_requests(epoch=1, is_pre_vote=False), wins=False)
    for request in election.next_round("a lost election", epoch=1, least_ms=0, most_ms=ELECTION_BACKOFF_MS).values():
        cast_vote(request)  # The last two of these pre-votes are late, and must not count as votes.
    # So is an election that times out. Its late votes do not count in the next round.
    unanswered = election.vote_requests(epoch=2, is_pre_vote=False)
    requests = election.next_round(
        "a timeout", epoch=2, least_ms=ELECTION_MS, most_ms=2 * ELECTION_MS + ELECTION_BACKOFF_MS
    )
    for request in unanswered.values():
        cast_vote(request)
    election.poll(requests, wins=True)
    election.poll(election.vote_requests(epoch=3, is_pre_vote=False), wins=True)
    _lead_and_resign(election, epoch=3)


def _lead_and_resign(election: Election, epoch: int) -> None:
    """The leader announces itself, and resigns when no majority has fetched for one and a half fetch timeouts."""
    sandbox = election.sandbox
    peers = election.peers
    for peer in peers.values():
        acknowledge(peer.take(quorum.BeginQuorumEpochRequest, SOON_MS))
    elected_ms = sandbox.now_ms
    pre_vote = message(
        quorum.VoteRequest, replica_epoch=epoch, last_offset_epoch=epoch, last_offset=FAR_AHEAD, pre_vote=True
    )
    sandbox.require(not result_of(election.caller.expect(pre_vote)).vote_granted, "a leader grants a pre-vote")
    ahead, behind, *silent = sandbox.rng.sample(list(peers), len(peers))
    # The two fetches come at different times, so it shows that the earlier one is the last of a majority.
    sandbox.sleep(FETCH_MS // 10)
    election.caller.expect(metadata_fetch(behind, epoch, offset=0, last_epoch=0))
    majority_ms = sandbox.now_ms
    sandbox.sleep(FETCH_MS // 10)
    election.caller.expect(metadata_fetch(ahead, epoch, offset=1, last_epoch=epoch))
    # A voter that has not fetched for half a fetch timeout gets BeginQuorumEpoch again.
    for node, since_ms in ((silent[0], elected_ms), (behind, majority_ms)):
        peers[node].peek(quorum.BeginQuorumEpochRequest)
        expect_delay(sandbox, "a repeated BeginQuorumEpoch", since_ms, FETCH_MS // 2)
    # The resignation ends a fetch that waits.
    end = election.describe().current_voters[1].log_end_offset
    election.caller.expect(
        metadata_fetch(OBSERVER, epoch, end, epoch, max_wait_ms=LONG_WAIT_MS), ErrorCode.NOT_LEADER_OR_FOLLOWER
    )
    expect_delay(sandbox, "the resignation of a leader without a majority", majority_ms, FETCH_MS * 3 // 2)
    # The successors are ordered by their logs. Only an EndQuorumEpoch that has failed is repeated, after a backoff.
    for node, peer in peers.items():
        acknowledge(peer.take(quorum.BeginQuorumEpochRequest, ms=0))
        request = peer.take(quorum.EndQuorumEpochRequest, SOON_MS)
        successors = [candidate.candidate_id for candidate in result_of(request.body).preferred_candidates]
        sandbox.expect("the successors", successors, [ahead, behind, *sorted(silent)])
        if node == ahead:
            request.respond(quorum.EndQuorumEpochResponse(error_code=ErrorCode.UNKNOWN_SERVER_ERROR))
        else:
            acknowledge(request)
    peers[ahead].expect_none(quorum.EndQuorumEpochRequest)
    peers[behind].expect_none(quorum.EndQuorumEpochRequest, BACKOFF_MS)
    del peers[ahead].handlers[FetchRequest]
    acknowledge(peers[ahead].take(quorum.EndQuorumEpochRequest, ms=0), leader_id=ahead, leader_epoch=epoch + 1)
    election.expect_role("Follower", "a response that names a new leader")


def _followers_replace_their_leader(sandbox: Sandbox) -> None:
    """A follower runs for election after the fetch timeout, or sooner if its leader refuses connections. When the
    leader resigns, the first successor runs at once, and each later one waits twice as long. A quorum without a leader
    is logged once after five seconds, as is a controller of another cluster."""
    cluster = ScriptedQuorum(sandbox, OTHERS, {FETCH_TIMEOUT: FETCH_MS, ELECTION_BACKOFF: RESIGNATION_BACKOFF_MS})
    leader, other = cluster.peers.values()
    other.handlers[FetchRequest] = know_no_leader
    while other.inbox:
        know_no_leader(other.take(FetchRequest))

    def expect_pre_vote(after: str, least_ms: int, most_ms: int) -> None:
        since_ms = sandbox.now_ms
        cast_vote(other.take(quorum.VoteRequest), vote_granted=False, leader_id=LEADER)
        expect_delay(sandbox, f"the pre-vote after {after}", since_ms, least_ms, most_ms)

    cluster.announce(LEADER, epoch=1)
    expect_pre_vote("the fetch timeout", FETCH_MS, FETCH_MS)
    # Of four successors, the first runs at once. The others wait one, two and four units, and up to one more.
    unit_ms = RESIGNATION_BACKOFF_MS // 8
    pauses_ms = [(0, 0), *((units * unit_ms, (units + 1) * unit_ms) for units in (1, 2, 4))]
    for rank, (least_ms, most_ms) in enumerate(pauses_ms):
        for version, directory in ((0, NO_DIRECTORY), (1, sandbox.rng.choice((NO_DIRECTORY, cluster.directory_id)))):
            cluster.announce(LEADER, epoch=1)
            successors = [(node, directory_of(node)) for node in (2, 3, 4)]
            successors.insert(rank, (NODE, directory))
            cluster.caller.expect(
                _resignation(LEADER, epoch=1, successors=successors, version=version), version=version
            )
            expect_pre_vote(f"a resignation with the rank {rank}", least_ms, most_ms)
    cluster.announce(LEADER, epoch=1)
    cluster.caller.expect(_resignation(LEADER, epoch=1, successors=[], version=1))
    expect_pre_vote("a resignation without successors", least_ms=0, most_ms=RESIGNATION_BACKOFF_MS)
    # If the leader refuses connections, the follower backs off between its attempts, and runs after a random pause.
    cluster.announce(LEADER, epoch=1)
    leader.is_up = False
    leader.disconnect()
    attempts_ms = (CONNECTION_FAILURES_MAX - 1) * BACKOFF_MS
    expect_pre_vote("the end of the leader's process", attempts_ms, attempts_ms + CONNECTION_FAILURES_MAX * BACKOFF_MS)
    _check_warnings(cluster)


def _check_warnings(cluster: ScriptedQuorum) -> None:
    """A missing leader and a controller of another cluster are each logged once, and so is the end of each."""
    sandbox = cluster.sandbox
    other = cluster.peers[OTHER_VOTER]
    texts = (
        "no controller leads",
        "a controller leads",
        "a controller belongs to another",
        "a controller belongs to this",
    )

    def expect_lines(*counts: int) -> None:
        sandbox.expect(
            f"the numbers of the lines {texts}", tuple(len(cluster.node.logged(text)) for text in texts), counts
        )

    other.handlers[quorum.VoteRequest] = lambda request: cast_vote(request, vote_granted=False)
    sandbox.sleep(WARN_AFTER_MS)
    cluster.announce(OTHER_VOTER, epoch=2)
    del other.handlers[FetchRequest]
    for _ in range(3):
        other.take(FetchRequest).respond(FetchResponse(error_code=ErrorCode.INCONSISTENT_CLUSTER_ID))
    other.peek(FetchRequest)
    expect_lines(1, 0, 1, 0)
    for _ in range(2):
        other.take(FetchRequest).respond(fetch_response(OTHER_VOTER, epoch=2))
    # The next warning comes exactly `WARN_AFTER_MS` after the fetch timeout.
    sandbox.sleep(FETCH_MS + WARN_AFTER_MS - SOON_MS)
    expect_lines(1, 1, 1, 1)
    sandbox.sleep(2 * SOON_MS)
    expect_lines(2, 1, 1, 1)
    unanswered = cluster.node.logged("no controller leads")[-1]["unanswered"]
    sandbox.expect("the nodes that the warning names", unanswered, f"{host_of(LEADER)}:{QUORUM_PORT}")


def quorum_elects_on_time(sandbox: Sandbox) -> None:
    """A voter runs for election when its leader is gone, and leads only while a majority supports it."""
    in_turn(sandbox, _candidates_need_a_majority, _followers_replace_their_leader)
