"""These functions are Raft's elections: running for election, voting, and beginning and ending an epoch.

An election has two rounds (KIP-996).  A Prospective replica first requests pre-votes, without raising its epoch.  Only
if a majority grants them does it become a Candidate, in a new epoch.  So a replica that was cut off cannot depose a
working leader.  The winner announces itself with BeginQuorumEpoch, and a leader that resigns sends EndQuorumEpoch.

Invariant: a replica votes once in an epoch, for one replica (id and directory), and the vote is durable before it is
sent.  It never votes for a replica with a shorter log.  A pre-vote changes no state, and is rejected while a leader
responds (KIP-996).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from odradek.core.base.machine import Out
from odradek.core.errors import ErrorCode
from odradek.core.raft import messages as m
from odradek.core.raft.labels import QUORUM
from odradek.core.raft.leader import RaftLeader
from odradek.core.raft.ports import FIRST_BOOTSTRAP_SERVER, RequestToken, SendResponse
from odradek.core.raft.roles import Candidate, Prospective, RaftFollower, Resigned, Role, Unattached, VoteTally
from odradek.core.raft.voters import NO_DIRECTORY, NO_NODE, Endpoint, Endpoints, ReplicaKey, has_new_address
from odradek.core.types import MS, Instant, NodeId, Now, Offset
from odradek.core.wire import quorum as q
from odradek.core.wire.schema import INT32_MAX

if TYPE_CHECKING:
    from odradek.core.raft.raft import Raft

REFUSES_STATIC_QUORUM: Final = (
    "a vote is refused: the candidate has a static quorum, but this node has no controller.quorum.voters"
)

WITHOUT_ALL_VOTERS: Final = "the election goes on although not every voter has compared its log with this one"

SAME_LEADER_BACKOFFS: Final = 5
"""If a node names the leader that an observer cannot reach, the next fetch to it waits this many retry backoffs."""

LAST_EPOCH: Final = INT32_MAX
"""The protocol has no higher epoch, so no election can follow this one."""
EPOCH_LEAP_MAX: Final = LAST_EPOCH // 2
"""A request may raise the epoch by more than one only up to here, so that a wrong one leaves enough for elections."""

Due = tuple[Instant | None, ...]
"""The `act` function of each role returns these times, at which more work will be due. None entries are ignored."""


def first_role(raft: Raft, now: Now) -> Role:
    """Return the role that the replica takes after a restart.

    A replica that led the current epoch does not continue to lead it. Its log may have lost records that other replicas
    still have, and it would reuse their offsets in the same epoch (KAFKA-10527).
    """
    leader = raft.leader
    if leader == raft.key.id:
        others = tuple(node for node in raft.voters.ids if node != leader)
        return Resigned(raft.election_deadline(now), (), others)
    if leader != NO_NODE and raft.voters.of(leader) is not None:
        timeout = now.mono + raft.config.fetch_timeout_ms * MS
        return RaftFollower(
            leader, raft.voters.endpoints_of(leader), timeout, now.mono + raft.config.update_voter_ms * MS
        )
    return Unattached(raft.election_deadline(now))


# What is due ----------------------------------------------------------------------------------------------------------


def act_unattached(raft: Raft, role: Unattached, now: Now, out: Out) -> Due:
    """Look for a leader; run for election if none was found in time."""
    if role.deadline <= now.mono:
        if raft.may_campaign:
            raft.become_prospective(now, out)
            return ()
        role.deadline = now.mono + raft.config.election_timeout_ms * MS
    look_for_leader(raft, now, out)
    return (role.deadline,)


def act_prospective(raft: Raft, role: Prospective, now: Now, out: Out) -> Due:
    """Do the pending work of a replica in a pre-vote: become a candidate if a majority has granted it, give up if it is
    lost or has timed out, and otherwise request the missing pre-votes."""
    has_majority = role.tally.won(raft.voters)
    wait_until = None
    if has_majority and raft.log.end > 0:  # The first election of a new cluster waits for no voter.
        wait_until = raft.confirmation.wait_until(role, raft.voters, now.mono)
    if has_majority and (wait_until is None or wait_until <= now.mono):
        if wait_until is not None:
            missing = [voter.key.id for voter in raft.voters.voters if voter.key not in role.tally.granted]
            out.note(WITHOUT_ALL_VOTERS, voters=missing)
        out.label(QUORUM, "Campaign", tuple(role.tally.granted), raft.voters)
        raft.become_candidate(now, out)
    elif role.tally.lost(raft.voters) or role.deadline <= now.mono:
        raft.give_up(now, out)
        if role.tally.split:
            # Another voter has not noticed yet that the leader is dead, but will soon.
            assert isinstance(raft.role, Unattached)
            raft.role.deadline = min(raft.role.deadline, _backoff(raft, now))
    else:
        _request_votes(raft, role.tally, now, out, is_pre_vote=True)
    return (role.deadline, wait_until)


def act_candidate(raft: Raft, role: Candidate, now: Now, out: Out) -> Due:
    """Lead when a majority has voted for this replica; its own vote counts when it is durable."""
    if raft.election_store.durable:
        out.label(QUORUM, "ReceiveVote", raft.key)
        raft.vote_for_self(role.tally)
    if role.tally.won(raft.voters):
        raft.lead(tuple(role.tally.granted), now, out)
    elif role.backoff is not None:
        if role.backoff <= now.mono:
            raft.become_prospective(now, out)
    elif role.tally.lost(raft.voters) or role.deadline <= now.mono:
        role.backoff = _backoff(raft, now)
        return (role.backoff,)
    else:
        _request_votes(raft, role.tally, now, out, is_pre_vote=False)
    return (role.deadline, role.backoff)


def _backoff(raft: Raft, now: Now) -> Instant:
    """Return when to run again after a lost election. The delay is random, so that the candidates do not compete
    again."""
    return now.mono + (1 + raft.rng.randrange(raft.config.election_backoff_ms_max)) * MS


def act_resigned(raft: Raft, role: Resigned, now: Now, out: Out) -> Due:
    """Do the pending work of a leader that has resigned: send EndQuorumEpoch to the voters that have not acknowledged
    it. After the role's deadline, enter a new epoch, so that no node keeps fetching from this one."""
    if role.deadline <= now.mono and not raft.stopping and raft.epoch < LAST_EPOCH:
        out.label(QUORUM, "Leave")
        raft.become_unattached(raft.epoch + 1, now, out)
        return ()
    for node in list(role.unacknowledged):
        if raft.peers.idle(node, now.mono):
            body = m.end_request(raft.cluster_id, raft.key.id, raft.epoch, role.successors, raft.me.endpoints)
            raft.send_request(node, raft.voters.endpoints_of(node), body, now, out)
    return (role.deadline,)


def look_for_leader(raft: Raft, now: Now, out: Out) -> None:
    """Send a fetch to all other voters and bootstrap servers together, so that one that hangs delays nothing."""
    if raft.log.durable != raft.log.end:
        return
    nodes = [(node, raft.voters.endpoints_of(node)) for node in raft.voters.ids if node != raft.key.id]
    nodes += [(NodeId(FIRST_BOOTSTRAP_SERVER - number), (endpoint,)) for number, endpoint in enumerate(raft.bootstrap)]
    for to, endpoints in nodes:
        if raft.peers.idle(to, now.mono):
            at = (raft.log.end, raft.log.last_epoch)
            size = raft.config.fetch_bytes_max
            fetch = m.fetch_request(raft.cluster_id, raft.key, raft.epoch, at, raft.high_watermark, 0, size)
            raft.send_request(to, endpoints, fetch, now, out)


def _request_votes(raft: Raft, tally: VoteTally, now: Now, out: Out, is_pre_vote: bool) -> None:
    last = (raft.log.last_epoch, raft.log.end)
    for voter in raft.voters.voters:
        if tally.is_pending(voter.key) and voter.key.id != raft.key.id and raft.peers.idle(voter.key.id, now.mono):
            body = m.vote_request(raft.cluster_id, raft.key, voter.key, raft.epoch, last, is_pre_vote)
            raft.send_request(voter.key.id, voter.endpoints, body, now, out)


# Requests -------------------------------------------------------------------------------------------------------------


def vote(raft: Raft, request: q.VoteRequest, ticket: object, now: Now, out: Out) -> None:
    """Respond to a Vote request by granting or rejecting the vote.

    The errors are INCONSISTENT_CLUSTER_ID, INVALID_REQUEST, FENCED_LEADER_EPOCH and INVALID_VOTER_KEY.
    """
    part = m.only_partition(request)
    if is_other_cluster(raft, request.cluster_id) or part is None:
        raft.election_store.send(
            SendResponse(ticket, q.VoteResponse(error_code=_top_level_error(raft, request.cluster_id))), out
        )
        return
    code, granted = _vote(raft, request.voter_id, part, now, out)
    is_unconfirmed = granted and part.pre_vote and not raft.confirmation.is_confirmed
    raft.election_store.send(
        SendResponse(ticket, m.vote_response(raft.known_leader, code, granted, is_unconfirmed)), out
    )


def _vote(raft: Raft, voter: int, part: q.VoteRequestPartitionData, now: Now, out: Out) -> tuple[ErrorCode, bool]:
    newest = part.replica_epoch if part.pre_vote else part.replica_epoch - 1
    if part.last_offset < 0 or not 0 <= part.last_offset_epoch <= newest or _is_too_far_ahead(raft, part.replica_epoch):
        return ErrorCode.INVALID_REQUEST, False
    if part.replica_epoch < raft.epoch:
        return ErrorCode.FENCED_LEADER_EPOCH, False
    if not meant_for(raft, voter, part.voter_directory_id):
        return ErrorCode.INVALID_VOTER_KEY, False
    if _is_mistaken_for_a_static_voter(raft, part):
        if not raft.has_refused_a_static_quorum:
            raft.has_refused_a_static_quorum = True
            out.note(REFUSES_STATIC_QUORUM, level="warning", candidate=part.replica_id)
        return ErrorCode.INVALID_VOTER_KEY, False

    candidate = ReplicaKey(NodeId(part.replica_id), bytes(part.replica_directory_id))
    current = up_to_date(part.last_offset_epoch, part.last_offset, max(0, raft.log.last_epoch), raft.log.end)
    if part.replica_epoch > raft.epoch:
        out.label(QUORUM, "Learn")
        raft.become_unattached(part.replica_epoch, now, out)
    if part.pre_vote:
        return ErrorCode.NONE, current and grants_pre_vote(raft)
    granted = current and can_vote(raft, candidate)
    if granted and raft.election_store.election.voted is None:
        out.label(QUORUM, "Grant")
        raft.become_unattached(raft.epoch, now, out, voted=candidate)
    return ErrorCode.NONE, granted


def _is_mistaken_for_a_static_voter(raft: Raft, part: q.VoteRequestPartitionData) -> bool:
    """Return whether a candidate of a static quorum requests the vote of a new node that was never in that quorum.

    A static quorum knows its voters by node id alone, and each of them has `controller.quorum.voters`. A node without
    that setting and without a log only has the id of such a voter, as the new machines have after the recovery of a
    lost quorum. With its vote, one lost voter that returns would lead a second quorum.
    """
    return bytes(part.voter_directory_id) == NO_DIRECTORY and not raft.voters.ids and raft.log.end == 0


def up_to_date(their_epoch: int, their_end: Offset, our_epoch: int, our_end: Offset) -> bool:
    """Whether a candidate's log has everything that may be committed in this one: its last epoch is higher, or equal
    with a log at least as long (Raft §5.4.1; the length alone is not sufficient)."""
    return (their_epoch, their_end) >= (our_epoch, our_end)


def can_vote(raft: Raft, candidate: ReplicaKey) -> bool:
    """Whether this replica can still vote for `candidate` in this epoch."""
    return raft.leader == NO_NODE and raft.election_store.election.voted in (None, candidate)


def grants_pre_vote(raft: Raft) -> bool:
    """Return whether to grant a pre-vote: not while this node leads, or fetches from a leader that responds."""
    if isinstance(raft.role, RaftLeader):
        return False
    return not (isinstance(raft.role, RaftFollower) and raft.role.leader_responded)


def begin_epoch(raft: Raft, request: q.BeginQuorumEpochRequest, ticket: object, now: Now, out: Out) -> None:
    """Handle a BeginQuorumEpoch request, with which a leader announces its epoch."""
    part = m.only_partition(request)
    if is_other_cluster(raft, request.cluster_id) or part is None:
        code = _top_level_error(raft, request.cluster_id)
        raft.election_store.send(SendResponse(ticket, q.BeginQuorumEpochResponse(error_code=code)), out)
        return
    code = ErrorCode.NONE
    if part.leader_id < 0 or part.leader_id == raft.key.id or _is_too_far_ahead(raft, part.leader_epoch):
        code = ErrorCode.INVALID_REQUEST
    elif part.leader_epoch < raft.epoch:
        code = ErrorCode.FENCED_LEADER_EPOCH
    elif not meant_for(raft, request.voter_id, part.voter_directory_id):
        code = ErrorCode.INVALID_VOTER_KEY
    else:
        endpoints = tuple(Endpoint(e.name, e.host, e.port) for e in request.leader_endpoints)
        _leader_announced(raft, NodeId(part.leader_id), part.leader_epoch, endpoints, now, out)
    raft.election_store.send(SendResponse(ticket, m.begin_response(raft.known_leader, code)), out)


def _leader_announced(raft: Raft, leader: NodeId, epoch: int, endpoints: Endpoints, now: Now, out: Out) -> None:
    """Handle a message that came from the leader itself. A replica that had stopped following this leader follows it
    again."""
    if epoch == raft.epoch and leader == raft.leader:
        if isinstance(raft.role, Unattached | Prospective):
            raft.follow(leader, epoch, endpoints, now, out)
    else:
        raft.observe_leader(leader, epoch, endpoints, now, out)


def end_epoch(raft: Raft, request: q.EndQuorumEpochRequest, ticket: object, now: Now, out: Out) -> None:
    """Handle an EndQuorumEpoch request, with which a leader resigns and names its successors, the best first."""
    part = m.only_partition(request)
    if is_other_cluster(raft, request.cluster_id) or part is None:
        code = _top_level_error(raft, request.cluster_id)
        raft.election_store.send(SendResponse(ticket, q.EndQuorumEpochResponse(error_code=code)), out)
        return
    code = ErrorCode.NONE
    if part.leader_id < 0 or part.leader_id == raft.key.id or _is_too_far_ahead(raft, part.leader_epoch):
        code = ErrorCode.INVALID_REQUEST
    elif part.leader_epoch < raft.epoch:
        code = ErrorCode.FENCED_LEADER_EPOCH
    else:
        endpoints = tuple(Endpoint(e.name, e.host, e.port) for e in request.leader_endpoints)
        raft.observe_leader(NodeId(part.leader_id), part.leader_epoch, endpoints, now, out)
        role = raft.role
        if isinstance(role, RaftFollower) and role.leader == part.leader_id:
            out.label(QUORUM, "Miss")
            role.leader_responded = False
            role.deadline = min(role.deadline, now.mono + _successor_delay_ns(raft, part))
    raft.election_store.send(SendResponse(ticket, m.end_response(raft.known_leader, code)), out)


def _successor_delay_ns(raft: Raft, part: q.EndQuorumEpochRequestPartitionData) -> Instant:
    """Return how many nanoseconds this replica waits before it runs for election after the leader has resigned. The
    EndQuorumEpoch request lists the preferred successors: the first on the list does not wait, and the delay doubles
    with each later position."""
    keys = [ReplicaKey(NodeId(c.candidate_id), bytes(c.candidate_directory_id)) for c in part.preferred_candidates]
    if not keys:
        keys = [ReplicaKey(NodeId(node), raft.key.directory) for node in part.preferred_successors]
    longest = raft.config.election_backoff_ms_max
    ranks = [rank for rank, key in enumerate(keys) if key in (raft.key, ReplicaKey(raft.key.id, NO_DIRECTORY))]
    if not ranks:
        return (1 + raft.rng.randrange(longest)) * MS
    if ranks[0] == 0:
        return 0
    base = longest >> min(len(keys) - 1, 10)
    return min(longest, (base << (ranks[0] - 1)) + raft.rng.randrange(base + 1)) * MS


# Responses ------------------------------------------------------------------------------------------------------------


def on_vote_response(raft: Raft, token: RequestToken, response: q.VoteResponse, now: Now, out: Out) -> None:
    """Handle a Vote response."""
    part = m.only_partition(response) if response.error_code == ErrorCode.NONE else None
    if part is None:
        raft.back_off(token, now)
        return
    role = raft.role
    voter = raft.voters.of(token.to)
    if part.error_code == ErrorCode.INVALID_VOTER_KEY:
        # Another replica runs on that node now; the voter itself will never respond.
        if isinstance(role, Prospective | Candidate) and voter is not None:
            role.tally.count(voter.key, granted=False)
            role.tally.replaced.add(voter.key)
        return
    endpoints = tuple(Endpoint("", e.host, e.port) for e in response.node_endpoints if e.node_id == part.leader_id)
    if apply_leader_info(raft, token, part.error_code, NodeId(part.leader_id), part.leader_epoch, endpoints, now, out):
        return
    if isinstance(role, Prospective | Candidate) and role is raft.role and voter is not None:
        if part.vote_granted and role.tally.is_pending(voter.key):
            out.label(QUORUM, "ReceiveVote" if isinstance(role, Candidate) else "ReceivePreVote", voter.key)
        role.tally.count(voter.key, part.vote_granted)
        if response.is_unconfirmed:
            role.tally.unconfirmed.add(voter.key)


def unreachable(raft: Raft, token: RequestToken) -> None:
    """Handle a connection to a peer that closed or could not be opened. If the peer is a voter, the current election
    may not have to wait for its vote."""
    role = raft.role
    voter = raft.voters.of(token.to)
    if isinstance(role, Prospective | Candidate) and voter is not None:
        role.tally.mark_unreachable(voter.key)


def on_begin_epoch_response(
    raft: Raft, token: RequestToken, response: q.BeginQuorumEpochResponse, now: Now, out: Out
) -> None:
    """Handle a BeginQuorumEpoch response. Only a higher epoch matters: a voter shows that it follows by fetching."""
    part = m.only_partition(response) if response.error_code == ErrorCode.NONE else None
    if part is None:
        raft.back_off(token, now)
        return
    endpoints = tuple(Endpoint("", e.host, e.port) for e in response.node_endpoints if e.node_id == part.leader_id)
    apply_leader_info(raft, token, part.error_code, NodeId(part.leader_id), part.leader_epoch, endpoints, now, out)


def on_end_epoch_response(
    raft: Raft, token: RequestToken, response: q.EndQuorumEpochResponse, now: Now, out: Out
) -> None:
    """Handle an EndQuorumEpoch response."""
    part = m.only_partition(response) if response.error_code == ErrorCode.NONE else None
    if part is None:
        raft.back_off(token, now)
        return
    if isinstance(raft.role, Resigned):
        raft.role.unacknowledged.pop(token.to, None)
    endpoints = tuple(Endpoint("", e.host, e.port) for e in response.node_endpoints if e.node_id == part.leader_id)
    apply_leader_info(raft, token, part.error_code, NodeId(part.leader_id), part.leader_epoch, endpoints, now, out)


_STALE = (
    ErrorCode.FENCED_LEADER_EPOCH,
    ErrorCode.NOT_LEADER_OR_FOLLOWER,
    ErrorCode.UNKNOWN_LEADER_EPOCH,
)


def apply_leader_info(
    raft: Raft, token: RequestToken, code: int, leader: NodeId, epoch: int, endpoints: Endpoints, now: Now, out: Out
) -> bool:
    """Apply what any response says about the leader and the epoch.

    Returns True if the caller must not process the response any further.
    """
    if epoch < raft.epoch:
        raft.back_off(token, now)
        return True
    if epoch > raft.epoch or (code in _STALE):
        known = leader not in (NO_NODE, raft.key.id) and (epoch, leader) == (raft.epoch, raft.leader)
        if known and isinstance(raft.role, Unattached) and not raft.may_campaign:
            # An observer has given up its leader, and another node names that leader again. The observer returns to it
            # only for a new address. Otherwise it would wait at a leader that hangs, and miss the successor.
            listed = raft.voters.endpoints_of(leader)
            if not endpoints or (listed and not has_new_address(endpoints, listed)):
                raft.peers.back_off_until(token.to, now.mono + SAME_LEADER_BACKOFFS * raft.config.retry_backoff_ms * MS)
                return True
            raft.follow(leader, epoch, endpoints, now, out)
        raft.observe_leader(leader, epoch, endpoints, now, out)
        raft.back_off(token, now)
        return True
    if leader != NO_NODE and raft.leader == NO_NODE:
        raft.observe_leader(leader, epoch, endpoints, now, out)
    if code != ErrorCode.NONE:
        raft.back_off(token, now)
        return code not in (ErrorCode.SNAPSHOT_NOT_FOUND, ErrorCode.POSITION_OUT_OF_RANGE)
    return False


# Checks of requests ---------------------------------------------------------------------------------------------------


def _is_too_far_ahead(raft: Raft, epoch: int) -> bool:
    """Whether the epoch in a request is too far ahead. If it is real, the responses of the voters will report it."""
    return epoch > max(EPOCH_LEAP_MAX, raft.epoch + 1)


def is_other_cluster(raft: Raft, cluster_id: str | None) -> bool:
    """Whether a request comes from another cluster."""
    return cluster_id is not None and cluster_id != raft.cluster_id


def _top_level_error(raft: Raft, cluster_id: str | None) -> ErrorCode:
    return ErrorCode.INCONSISTENT_CLUSTER_ID if is_other_cluster(raft, cluster_id) else ErrorCode.INVALID_REQUEST


def meant_for(raft: Raft, voter: int, directory: bytes) -> bool:
    """Whether a request addressed to the node id `voter` and the directory id `directory` is meant for this replica. An
    id that is not set matches every replica."""
    if voter not in (NO_NODE, raft.key.id):
        return False
    return bytes(directory) in (NO_DIRECTORY, raft.key.directory)
