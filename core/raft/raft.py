"""`Raft` is one replica of the metadata quorum: Raft with fetch requests, as in KRaft (KIP-595, 630, 853, 996).

It is a pure state machine.  The log and the snapshot store are passed in, and messages leave as facts (`ports`).  This
module holds the state and makes all changes of role.  The rules are in `voting` (elections), `following`, `leading`,
`reconfig` (voter changes), `conversion` (of fixed voters) and `addresses`.

Every method for an input first makes its change, and then calls `_drive`.  That does everything that is due in the
current role, repeats this if the role has changed, and computes the next deadline.  So the handler of an input need not
know which requests or timers follow from it.

Invariant: the epoch and the high watermark never fall.  The log is never truncated below the high watermark.  No
message is sent before the state that it depends on is durable (`election_store`).
"""

from __future__ import annotations

from random import Random
from typing import Final

from odradek.core.base.machine import Out
from odradek.core.base.notes import QUORUM_ROLE
from odradek.core.errors import Broken, ErrorCode, Refused
from odradek.core.limits import Limits
from odradek.core.raft import addresses, conversion, following, leading, reconfig, voting
from odradek.core.raft.confirmation import VoterConfirmation
from odradek.core.raft.election_store import ElectionState, ElectionStore, ElectionStored
from odradek.core.raft.history import VoterHistory
from odradek.core.raft.labels import QUORUM
from odradek.core.raft.leader import RaftLeader
from odradek.core.raft.messages import KnownLeader, QuorumResponse
from odradek.core.raft.peers import Peers, earliest_after
from odradek.core.raft.ports import (
    Committed,
    LeaderKnown,
    LeadingEnded,
    LogTruncated,
    RaftConfig,
    RaftLog,
    RequestToken,
    SendRequest,
    SnapshotId,
    SnapshotInstalled,
    SnapshotStore,
)
from odradek.core.raft.roles import (
    MAY_BECOME,
    Candidate,
    Prospective,
    RaftFollower,
    Resigned,
    Role,
    Unattached,
    VoteTally,
)
from odradek.core.raft.voters import NO_NODE, Endpoints, ReplicaKey, Voter, VoterSet, has_new_address
from odradek.core.types import MS, Instant, NodeId, Now, Offset, made
from odradek.core.wire import fetch as f
from odradek.core.wire import quorum as q
from odradek.core.wire import snapshots as s
from odradek.core.wire.versions import ApiVersionsResponse

ROLE_CHANGES_MAX: Final = 8
"""The most changes of role that handling one input may cause. The only voter of a quorum passes through four roles at
once to become the leader."""


class Raft:
    """This is the Raft state machine of one replica. Call `start` first.

    `me` is this replica with its addresses.  `history` and `election` come from the disk.  The `ticket` of an incoming
    request is an opaque handle, which comes back with the response in `SendResponse`.
    """

    __slots__ = (
        "applied_to",
        "bootstrap",
        "cluster_id",
        "config",
        "confirmation",
        "deadline",
        "election_store",
        "has_conflict",
        "has_refused_a_static_quorum",
        "high_watermark",
        "history",
        "key",
        "limits",
        "log",
        "me",
        "moved_leader",
        "peers",
        "retry_at",
        "rng",
        "role",
        "snapshots",
        "stands_aside",
        "stopping",
    )

    def __init__(
        self,
        me: Voter,
        cluster_id: str,
        election: ElectionState,
        history: VoterHistory,
        log: RaftLog,
        snapshots: SnapshotStore,
        rng: Random,
        config: RaftConfig,
        limits: Limits,
        bootstrap: Endpoints = (),
    ) -> None:
        self.me: Final = me
        self.key: Final = me.key
        self.cluster_id = cluster_id
        self.election_store = ElectionStore(election, limits.raft_held_messages)
        self.history = history
        self.log = log
        self.snapshots = snapshots
        self.rng = rng
        self.config = config
        self.limits = limits
        self.bootstrap = bootstrap
        """The addresses at which to look for the leader, besides the voters (`controller.quorum.bootstrap.servers`)."""
        self.moved_leader: KnownLeader | None = None
        """The last leader that has responded at an address which the voter set lacked, with that address."""
        self.peers = Peers()
        self.confirmation = VoterConfirmation(config.election_timeout_ms)
        self.high_watermark: Offset = 0
        """The high watermark: every record below it is committed."""
        self.applied_to: Offset = 0
        """The offset below which the node has applied every record of the log to its metadata."""
        self.role: Role = Unattached(0)
        self.stopping = False
        self.stands_aside = False
        """Whether this node is impaired, and leaves elections to the other voters (see `watchdog/`). It still votes."""
        self.has_conflict = False
        """Whether the last leader that compared its log with this one lacks records that are committed here. The node
        then learns no new metadata, so it must not use that leader as its controller."""
        self.has_refused_a_static_quorum = False
        """Whether this node has logged that it refuses the candidates of a static quorum. They retry without end."""
        self.retry_at: Instant | None = None
        """When to retry a write of the election state that failed because the disk was full."""
        self.deadline: Instant | None = None
        """When `wake` must be called next; None for never."""

    # What other modules read -------------------------------------------------------------------------------------

    @property
    def epoch(self) -> int:
        return self.election_store.election.epoch

    @property
    def leader(self) -> NodeId:
        """The leader of the epoch as far as it is known; otherwise -1."""
        return self.election_store.election.leader

    @property
    def voters(self) -> VoterSet:
        return self.history.entries[-1][1]

    @property
    def is_voter(self) -> bool:
        return self.voters.has(self.key)

    @property
    def may_campaign(self) -> bool:
        """Whether this replica may run for election.

        Only a voter becomes a candidate (KAFKA-17067), but a member of any voter set that may be in force counts as
        one.  The reason: a leader that removed itself may be the only replica with the record of its removal, and then
        no other can win (Ongaro 2014, §4.2.2).  This also holds after a restart, when nothing is known to be committed.
        """
        if self.stands_aside or self.epoch == voting.LAST_EPOCH:
            return False
        return not self.stopping and any(
            voters.has(self.key) for voters in self.history.possibly_in_force(self.high_watermark)
        )

    @property
    def known_leader(self) -> KnownLeader:
        """The current leader with its epoch and addresses, as responses report it."""
        election = self.election_store.election
        if election.leader == self.key.id:
            endpoints = self.me.endpoints
        elif isinstance(self.role, RaftFollower) and self.role.endpoints:
            endpoints = self.role.endpoints
        else:
            endpoints = addresses.known_endpoints(self, election.leader, election.epoch)
        return KnownLeader(election.leader, election.epoch, endpoints)

    def leadership_error(self, epoch: int) -> ErrorCode:
        """Return NONE if this node leads `epoch`; otherwise the error code with which to reject a request."""
        if epoch < self.epoch:
            return ErrorCode.FENCED_LEADER_EPOCH
        if epoch > self.epoch:
            return ErrorCode.UNKNOWN_LEADER_EPOCH
        return ErrorCode.NONE if isinstance(self.role, RaftLeader) else ErrorCode.NOT_LEADER_OR_FOLLOWER

    def contains(self, snapshot: SnapshotId) -> bool:
        """Whether the log has the last record that the snapshot covers."""
        if (self.log.start, self.log.last_epoch) == (snapshot.end, snapshot.epoch):
            return True
        epoch, end = self.log.end_offset_for(snapshot.epoch)
        return epoch == snapshot.epoch and end >= snapshot.end

    # Start and stop ----------------------------------------------------------------------------------------------

    def start(self, now: Now, out: Out) -> None:
        """Start the replica in the role that follows from its log, snapshot and election state on disk."""
        snapshot = self.snapshots.latest
        lacks_snapshot = snapshot is not None and not self.contains(snapshot)
        out.label(QUORUM, "Start", lacks_snapshot)
        if snapshot is not None and lacks_snapshot:
            voters, kraft_version = self.history.at(snapshot.end)
            self.log.reset(snapshot, now, out)
            self.history.begin(snapshot.end, voters, kraft_version)
        self.high_watermark = max(self.log.start, snapshot.end if snapshot is not None else 0)
        if self.log.last_epoch > self.epoch:
            self.election_store.set_state(ElectionState(self.log.last_epoch), out)
        self.role = voting.first_role(self, now)
        out.note("quorum started", epoch=self.epoch, role=self.role.name, voter=self.is_voter)
        self._drive(now, out)

    def wake(self, now: Now, out: Out) -> None:
        """Handle the timeouts and retries that are due. The caller invokes this at `deadline`."""
        if self.retry_at is not None and self.retry_at <= now.mono:
            self.retry_at = None
            self.election_store.write(out)
        self._drive(now, out)

    def stop(self, now: Now, out: Out) -> None:
        """Prepare for the node's shutdown: resign as leader, and do not run for election again."""
        self.stopping = True
        if isinstance(self.role, RaftLeader):
            self.become_resigned(now, out)
        elif isinstance(self.role, Prospective | Candidate):
            self.give_up(now, out)
        self._drive(now, out)

    # Completions -------------------------------------------------------------------------------------------------

    def stored(self, token: ElectionStored, now: Now, out: Out) -> None:
        """Handle a completed write of the election state (epoch, vote and leader), and do the work that waited for
        it."""
        self.election_store.stored(token, out)
        self._drive(now, out)

    def not_stored(self, token: ElectionStored, now: Now, out: Out) -> None:
        """Schedule another write of the election state, for which the disk was too full."""
        self.election_store.not_stored(out)
        self.retry_at = now.mono + self.limits.full_retry_ms * MS
        self._drive(now, out)

    def log_moved(self, now: Now, out: Out) -> None:
        """React to a change of the log's `start`, `written` or `durable` offset, or to the end of an offset look-up
        that a request was waiting for."""
        self.history.trim(self.log.start)
        self._drive(now, out)

    def undone(self, to: Offset, now: Now, out: Out) -> None:
        """Roll back the appends from offset `to` on, for which the disk was too full. No other node has seen them."""
        out.label(QUORUM, "Undo", to)
        self.history.cut(to)
        out.emit(LogTruncated(to))
        if isinstance(self.role, RaftLeader):
            reconfig.undone(self, self.role, to, out)
            if to <= self.role.start:
                self.become_resigned(now, out, self.random_timeout_at(now))
        elif isinstance(self.role, Prospective | Candidate):
            # It requested votes with a longer log, and must not lead with this one.
            self.give_up(now, out)
        elif isinstance(self.role, RaftFollower):
            self.peers.back_off_until(self.role.leader, now.mono + self.config.retry_backoff_ms * MS)
        self._drive(now, out)

    def applied(self, upto: Offset, now: Now, out: Out) -> None:
        """Record that the controller has applied every record below the offset `upto`."""
        self.applied_to = max(self.applied_to, upto)
        self._drive(now, out)

    def installed(self, snapshot_id: SnapshotId, voters: VoterSet, kraft_version: int, now: Now, out: Out) -> None:
        """Handle a fetched snapshot that has become durable. `voters` and `kraft_version` are its voter set and its
        `kraft.version`.

        The log is reset to the snapshot if the snapshot ends above the high watermark and the log lacks its last
        record.
        """
        if isinstance(self.role, RaftFollower):
            self.role.download = None
        if snapshot_id.end > self.high_watermark and not self.contains(snapshot_id):
            assert not isinstance(self.role, RaftLeader), "a leader's log has everything that is committed"
            out.label(QUORUM, "Install", snapshot_id)
            self.log.reset(snapshot_id, now, out)
            self.history.begin(snapshot_id.end, voters, kraft_version)
            out.emit(SnapshotInstalled(snapshot_id, voters))
            self.commit(snapshot_id.end, out)
        self._drive(now, out)

    def not_installed(self, snapshot_id: SnapshotId, why: str, now: Now, out: Out) -> None:
        """Give up a fetched snapshot that was damaged, or for which the disk was too full."""
        out.note("fetched snapshot not installed", why=why, end=snapshot_id.end)
        if isinstance(self.role, RaftFollower):
            following.abandon_download(self, self.role, now)
        self._drive(now, out)

    # Requests: each gets one response, by `SendResponse(ticket, …)` -------------------------------------------------

    def vote(self, request: q.VoteRequest, ticket: object, now: Now, out: Out) -> None:
        out.label(QUORUM, "Receive", request)
        voting.vote(self, request, ticket, now, out)
        self._drive(now, out)

    def begin_epoch(self, request: q.BeginQuorumEpochRequest, ticket: object, now: Now, out: Out) -> None:
        out.label(QUORUM, "Receive", request)
        voting.begin_epoch(self, request, ticket, now, out)
        self._drive(now, out)

    def end_epoch(self, request: q.EndQuorumEpochRequest, ticket: object, now: Now, out: Out) -> None:
        out.label(QUORUM, "Receive", request)
        voting.end_epoch(self, request, ticket, now, out)
        self._drive(now, out)

    def fetch(self, request: f.FetchRequest, ticket: object, now: Now, out: Out) -> None:
        out.label(QUORUM, "Receive", request)
        leading.fetch(self, request, ticket, now, out)
        self._drive(now, out)

    def fetch_snapshot(self, request: s.FetchSnapshotRequest, ticket: object, now: Now, out: Out) -> None:
        leading.fetch_snapshot(self, request, ticket, now, out)
        self._drive(now, out)

    def add_voter(self, request: q.AddRaftVoterRequest, ticket: object, now: Now, out: Out) -> None:
        reconfig.add(self, request, ticket, now, out)
        self._drive(now, out)

    def remove_voter(self, request: q.RemoveRaftVoterRequest, ticket: object, now: Now, out: Out) -> None:
        reconfig.remove(self, request, ticket, now, out)
        self._drive(now, out)

    def update_voter(self, request: q.UpdateRaftVoterRequest, ticket: object, now: Now, out: Out) -> None:
        reconfig.update(self, request, ticket, now, out)
        self._drive(now, out)

    # Responses ---------------------------------------------------------------------------------------------------

    def on_response(self, token: RequestToken, body: QuorumResponse, now: Now, out: Out) -> None:
        """Handle the response to a `SendRequest`. It is ignored if it is no longer awaited."""
        if self.peers.expects(token):
            self.peers.settle(token)
            out.label(QUORUM, "Receive", body)
            match body:
                case f.FetchResponse():
                    following.on_fetch_response(self, token, body, now, out)
                case s.FetchSnapshotResponse():
                    following.on_snapshot_response(self, token, body, now, out)
                case q.VoteResponse():
                    voting.on_vote_response(self, token, body, now, out)
                case q.BeginQuorumEpochResponse():
                    voting.on_begin_epoch_response(self, token, body, now, out)
                case q.EndQuorumEpochResponse():
                    voting.on_end_epoch_response(self, token, body, now, out)
                case q.UpdateRaftVoterResponse():
                    following.on_update_voter_response(self, token, body, now, out)
                case ApiVersionsResponse():
                    reconfig.versions_known(self, token, body, now, out)
        self._drive(now, out)

    def on_no_response(self, token: RequestToken, now: Now, out: Out, disconnected: bool = False) -> None:
        """Handle a request that will get no response. `disconnected` means that the connection closed or could not be
        opened."""
        if self.peers.expects(token):
            self.peers.lost(token, now.mono, self.config.retry_backoff_ms * MS)
            reconfig.unreachable(self, token, out)
            if disconnected:
                voting.unreachable(self, token)
                following.connection_lost(self, token, now, out)
        self._drive(now, out)

    def address_confirmed(self, voter: Voter, now: Now, out: Out) -> None:
        """Handle the evidence that `voter`, which may be this replica, has responded at its endpoints."""
        if not reconfig.address_tested(self, voter, None, now, out):
            addresses.on_confirmed(self, voter, now, out)
        self._drive(now, out)

    def address_failed(self, voter: Voter, why: str, now: Now, out: Out) -> None:
        """Handle a probe at the endpoints of `voter` to which it has not responded. `why` says what has happened."""
        reconfig.address_tested(self, voter, why, now, out)
        self._drive(now, out)

    # The controller ----------------------------------------------------------------------------------------------

    def append(self, batch: bytearray, epoch: int, now: Now, out: Out) -> Offset:
        """Append a batch of the controller as leader of `epoch`.  It is committed when `Committed` reaches the returned
        offset.  Raises `Refused`: NOT_LEADER_OR_FOLLOWER, or an error of the log."""
        if not isinstance(self.role, RaftLeader) or epoch != self.epoch:
            raise Refused(ErrorCode.NOT_LEADER_OR_FOLLOWER, f"this node does not lead epoch {epoch} of the quorum")

        end = self.log.append(batch, epoch, now, out)
        out.label(QUORUM, "Propose", batch, end)

        self._drive(now, out)
        return end

    def convert(self, voters: VoterSet, now: Now, out: Out) -> None:
        """Turn fixed voters into a dynamic quorum, as their leader. Raises `Refused` (see `conversion`)."""
        conversion.convert(self, voters, now, out)
        self._drive(now, out)

    def resign(self, epoch: int, now: Now, out: Out) -> None:
        """Stop leading `epoch`; ignored if this node does not lead it."""
        if isinstance(self.role, RaftLeader) and epoch == self.epoch:
            self.become_resigned(now, out)
        self._drive(now, out)

    # Roles -------------------------------------------------------------------------------------------------------

    def become_unattached(self, epoch: int, now: Now, out: Out, voted: ReplicaKey | None = None) -> None:
        """Wait for a leader, in a new epoch or after a vote in this one."""
        election = self.election_store.election
        if epoch > election.epoch:
            election = ElectionState(epoch, NO_NODE, voted)
        elif voted is not None:
            election = election._replace(voted=voted)
        self._become(Unattached(self.election_deadline(now)), election, out)

    def give_up(self, now: Now, out: Out) -> None:
        """Stop following or running for election, and wait for a leader in the same epoch."""
        out.label(QUORUM, "GiveUp")
        self.become_unattached(self.epoch, now, out)

    def follow(self, leader: NodeId, epoch: int, endpoints: Endpoints, now: Now, out: Out) -> None:
        """Fetch from `leader` from now on. `endpoints` are those that a message gives for it, if any."""
        assert leader not in (NO_NODE, self.key.id), leader
        out.label(QUORUM, "Attend")
        election = self.election_store.election
        if epoch > election.epoch:
            election = ElectionState(epoch, leader)
        known = addresses.known_endpoints(self, leader, epoch)
        role = RaftFollower(
            leader,
            known if not endpoints or has_new_address(endpoints, known) else endpoints,
            now.mono + self.config.fetch_timeout_ms * MS,
            now.mono + self.config.update_voter_ms * MS,
        )
        addresses.remember_announced(self, role, endpoints, now)
        self._become(role, election._replace(leader=leader), out)

    def become_prospective(self, now: Now, out: Out) -> None:
        """Enter the role Prospective, in which the replica requests pre-votes before it starts an election. This
        changes no durable state (KIP-996)."""
        out.label(QUORUM, "Timeout")
        role = Prospective(self.random_timeout_at(now))
        self._become(role, self.election_store.election, out)
        self.vote_for_self(role.tally)

    def become_candidate(self, now: Now, out: Out) -> None:
        """Begin a new epoch, and request votes in it."""
        role = Candidate(self.random_timeout_at(now))
        self._become(role, ElectionState(self.epoch + 1, NO_NODE, self.key), out)

    def lead(self, granting: tuple[ReplicaKey, ...], now: Now, out: Out) -> None:
        """A majority voted for this replica: begin to lead."""
        out.label(QUORUM, "BecomeLeader", granting, self.voters)
        leader = RaftLeader(self.epoch, self.log.end, now, self.limits.raft_observers)
        self._become(leader, self.election_store.election._replace(leader=self.key.id), out)
        self.confirmation.confirm()
        self.has_conflict = False
        self.log.begin_epoch(self.epoch)
        try:
            leading.begin(self, leader, granting, now, out)
        except Refused as refused:
            out.note("cannot lead the quorum, the log refuses appends", why=str(refused))
            # Without the pause, the only voter would begin one epoch after another until the log accepts appends.
            retry_at = now.mono + self.config.retry_backoff_ms * MS
            self.become_resigned(now, out, max(retry_at, self.election_deadline(now)))

    def become_resigned(self, now: Now, out: Out, until: Instant | None = None) -> None:
        """Resign, so that the replica with the longest log can take over.

        If this is the only voter, it runs for election again at once.  `until` sets a later time, for a leader that
        could not write.
        """
        assert isinstance(self.role, RaftLeader), self.role
        out.label(QUORUM, "Resign")
        successors = self.role.successors(self.voters, self.key)
        others = tuple(key.id for key in successors)
        deadline = self.election_deadline(now) if until is None else until
        self._become(Resigned(deadline, successors, others), self.election_store.election, out)

    def observe_leader(self, leader: NodeId, epoch: int, endpoints: Endpoints, now: Now, out: Out) -> None:
        """Change the role if necessary, because a message says that `leader` (-1 for none yet) leads `epoch`."""
        if epoch > self.epoch:
            if leader in (NO_NODE, self.key.id):
                out.label(QUORUM, "Learn")
                self.become_unattached(epoch, now, out)
            else:
                self.follow(leader, epoch, endpoints, now, out)
        elif epoch == self.epoch and leader not in (NO_NODE, self.key.id):
            if self.leader == NO_NODE:
                self.follow(leader, epoch, endpoints, now, out)
            elif self.leader != leader:
                out.note("messages name two leaders for one epoch", epoch=epoch, known=self.leader, named=leader)

    def _become(self, role: Role, election: ElectionState, out: Out) -> None:
        previous_role = self.role
        previous_leader = self.known_leader
        assert type(role) in MAY_BECOME[type(previous_role)], (previous_role, role)
        self.role = role
        self.peers.reset()
        self.election_store.withdraw(
            SendRequest
        )  # A candidate that gave up before its vote was durable requests no votes.
        self.election_store.set_state(election, out)
        if isinstance(previous_role, RaftLeader):
            leading.close(self, previous_role, out)
            if previous_role.announced:
                out.emit(LeadingEnded(previous_role.epoch))
        endpoints = self.known_leader.endpoints
        if (previous_leader.leader, previous_leader.epoch) != (election.leader, election.epoch) or (
            endpoints and not previous_leader.endpoints
        ):
            out.emit(LeaderKnown(election.leader, election.epoch, endpoints))
        out.note(QUORUM_ROLE, role=role.name, epoch=election.epoch, leader=election.leader)

    def vote_for_self(self, tally: VoteTally) -> None:
        """Count this replica's vote for itself.  A replica that is being removed has no vote."""
        if self.is_voter:
            tally.count(self.my_voter_key(), granted=True)
            if not self.confirmation.is_confirmed:
                tally.unconfirmed.add(self.my_voter_key())

    def my_voter_key(self) -> ReplicaKey:
        """Return the key under which the voter set lists this node, or the replica's own key if the node is not
        listed."""
        voter = self.voters.of(self.key.id)
        return self.key if voter is None else voter.key

    def election_deadline(self, now: Now) -> Instant:
        """When to run for election unless a leader is known by then; the only voter runs at once."""
        return now.mono if self.voters.ids == (self.key.id,) and self.is_voter else self.random_timeout_at(now)

    def random_timeout_at(self, now: Now) -> Instant:
        """Return the end of a randomized election timeout, so that two replicas do not always run at the same time."""
        base = self.config.election_timeout_ms
        return now.mono + (base + self.rng.randrange(base + 1)) * MS

    # Doing what is due -------------------------------------------------------------------------------------------

    def send_request(self, to: NodeId, endpoints: Endpoints, body: object, now: Now, out: Out) -> RequestToken:
        """Send a request to a peer, and return the token that identifies it. No other request to that peer may be in
        flight."""
        token = self.peers.record_request(to, now.mono + self.config.request_timeout_ms * MS)
        self.election_store.send(made(SendRequest, (to, endpoints, body, token)), out)
        return token

    def back_off(self, token: RequestToken, now: Now) -> None:
        """Delay the next request to a peer whose response was of no use."""
        self.peers.settle(token, now.mono + self.config.retry_backoff_ms * MS)

    def commit(self, high_watermark: Offset, out: Out) -> None:
        """Advance the high watermark, and emit `Committed`. A value that is not higher is ignored."""
        if high_watermark > self.high_watermark:
            assert high_watermark <= self.log.end, (high_watermark, self.log.end)
            self.high_watermark = high_watermark
            out.emit(Committed(high_watermark))

    def _drive(self, now: Now, out: Out) -> None:
        if out.labels is not None:
            out.label(QUORUM, "Flush", self.log.durable)
        for _ in range(ROLE_CHANGES_MAX):
            role = self.role
            due = _act(self, role, now, out)
            if self.role is role:
                self.deadline = earliest_after(now.mono, (*due, self.peers.deadline(now.mono), self.retry_at))
                return
        raise Broken(f"the quorum does not settle: {self.role.name} in epoch {self.epoch}")


def _act(raft: Raft, role: Role, now: Now, out: Out) -> tuple[Instant | None, ...]:
    """Run the actions that are due in this role, and return the times at which further actions will be due."""
    match role:
        case RaftLeader():
            return leading.act(raft, role, now, out)
        case RaftFollower():
            return following.act(raft, role, now, out)
        case Unattached():
            return voting.act_unattached(raft, role, now, out)
        case Prospective():
            return voting.act_prospective(raft, role, now, out)
        case Candidate():
            return voting.act_candidate(raft, role, now, out)
        case Resigned():
            return voting.act_resigned(raft, role, now, out)
