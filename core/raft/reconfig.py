"""These functions let the leader add, remove and update voters while the quorum runs (KIP-853).

A change is one record with the whole new voter set, which is in force as soon as it is appended.  Before it adds a
voter, the leader checks that this very replica responds at the given address, supports the `kraft.version`, and has
caught up with the log.

Invariant: at most one voter set in the log is not committed, and none is written before a record of the leader's own
epoch is committed (the bug of single-server changes: Ongaro, raft-dev 2015).  So the majorities of two sets in force
always overlap.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from odradek.core.base.machine import Out
from odradek.core.errors import ErrorCode, Refused
from odradek.core.raft.control import Control, build_control, read_control, voters_record
from odradek.core.raft.labels import QUORUM
from odradek.core.raft.leader import RaftLeader, VoterChange
from odradek.core.raft.messages import change_response, update_voter_response
from odradek.core.raft.ports import ProbeAddress, RequestToken, SendResponse
from odradek.core.raft.voters import NO_DIRECTORY, Endpoint, Endpoints, ReplicaKey, Voter, VoterSet, has_new_address
from odradek.core.raft.voting import is_other_cluster
from odradek.core.types import MS, NO_OFFSET, Instant, NodeId, Now, Offset
from odradek.core.wire import quorum as q
from odradek.core.wire.versions import QUORUM_FEATURE, ApiVersionsRequest, ApiVersionsResponse

if TYPE_CHECKING:
    from odradek.core.raft.raft import Raft

FEATURE: Final = QUORUM_FEATURE
FIXED_VOTERS: Final = (
    "the voters are fixed: 'odradek cluster upgrade kraft.version=1' converts them to a dynamic quorum, "
    "which ends the way back to fixed voters"
)
VERSIONS_REQUEST: Final = ApiVersionsRequest(client_software_name="odradek", client_software_version="quorum")
"""The ApiVersions request with which the leader learns the `kraft.version` range of a future voter."""


def leader_ready_for_change(raft: Raft) -> RaftLeader:
    """The leader's state, if the voters may be changed now.  Raises `Refused` with the reason if not."""
    leader = raft.role
    if not isinstance(leader, RaftLeader):
        raise Refused(ErrorCode.NOT_LEADER_OR_FOLLOWER, f"the quorum is led by node {raft.leader}")
    if raft.history.kraft_version < 1:
        raise Refused(ErrorCode.UNSUPPORTED_VERSION, FIXED_VOTERS)
    if not own_epoch_committed(raft, leader):
        raise Refused(ErrorCode.REQUEST_TIMED_OUT, "the leader has not committed a record of its epoch yet")
    if not one_at_a_time(raft, leader):
        raise Refused(ErrorCode.REQUEST_TIMED_OUT, "another change of the voters is not committed yet")
    return leader


def own_epoch_committed(raft: Raft, leader: RaftLeader) -> bool:
    """Whether the leader has committed a record of its own epoch. From then on, every voter change that an earlier
    leader began is either committed or lost."""
    return raft.high_watermark > leader.start


def one_at_a_time(raft: Raft, leader: RaftLeader) -> bool:
    """Whether no change of the voter set is in progress or uncommitted."""
    return leader.change is None and raft.history.current_at < raft.high_watermark


def write(raft: Raft, leader: RaftLeader, voters: VoterSet, now: Now, out: Out) -> Offset:
    """Append a new voter set to the log, where it takes effect at once. Returns the new end of the log. May raise
    `Refused`."""
    return append_control(raft, leader, (voters_record(voters),), now, out)


def append_control(raft: Raft, leader: RaftLeader, bodies: tuple[Control, ...], now: Now, out: Out) -> Offset:
    """Append control records; their voters are in force from here on.  Returns the new end of the log.  May raise
    `Refused`."""
    batch = build_control(bodies, raft.log.end, leader.epoch, now.wall)
    records = list(read_control(batch))
    end = raft.log.append(batch, leader.epoch, now, out)
    out.label(QUORUM, "Propose", batch, end)
    for record in records:
        raft.history.learn(record)
    return end


# AddRaftVoter ---------------------------------------------------------------------------------------------------------


def add(raft: Raft, request: q.AddRaftVoterRequest, ticket: object, now: Now, out: Out) -> None:
    """Begin to add a voter, with a probe of its address.

    The response is sent when the change ends, or at once if the request is rejected.
    """
    key = ReplicaKey(NodeId(request.voter_id), bytes(request.voter_directory_id))
    endpoints = tuple(Endpoint(e.name, e.host, e.port) for e in request.listeners)
    try:
        _check(raft, request.cluster_id, key, endpoints)
        leader = leader_ready_for_change(raft)
        if raft.voters.of(key.id) is not None:
            raise Refused(ErrorCode.DUPLICATE_VOTER, f"node {key.id} is a voter already; remove it first")
    except Refused as refused:
        _respond(raft, ticket, refused.code, refused.message, out, adds=True)
        return

    wait = request.timeout_ms if request.timeout_ms > 0 else raft.config.request_timeout_ms
    expires = now.mono + wait * MS
    leader.change = VoterChange(
        key, endpoints, ticket, expires, adds=True, responds_before_commit=not request.ack_when_committed
    )
    out.emit(ProbeAddress(Voter(key, endpoints)))


def address_tested(raft: Raft, voter: Voter, failure: str | None, now: Now, out: Out) -> bool:
    """Handle the result of a probe, and return whether an addition was waiting for it. If the future voter has
    responded, its supported versions are requested next (KIP-853)."""
    leader = raft.role
    if not isinstance(leader, RaftLeader) or leader.change is None:
        return False
    change = leader.change
    if not change.adds or change.has_responded or (change.key, change.endpoints) != (voter.key, voter.endpoints):
        return False
    if failure is not None:
        finish(raft, leader, ErrorCode.REQUEST_TIMED_OUT, failure, out)
    elif not raft.peers.idle(voter.key.id, now.mono):
        why = f"node {voter.key.id} has another request in flight, try again"
        finish(raft, leader, ErrorCode.REQUEST_TIMED_OUT, why, out)
    else:
        change.has_responded = True
        raft.send_request(voter.key.id, voter.endpoints, VERSIONS_REQUEST, now, out)
    return True


def versions_known(raft: Raft, token: RequestToken, response: ApiVersionsResponse, now: Now, out: Out) -> None:
    """Handle the future voter's ApiVersions response.

    The new voter set is written if the node supports the `kraft.version`, and has caught up with the log.
    """
    leader = raft.role
    if not isinstance(leader, RaftLeader) or leader.change is None or not leader.change.adds:
        return
    change = leader.change
    if change.upto != NO_OFFSET or token.to != change.key.id or not change.has_responded:
        return
    ranges = [
        (feature.min_version, feature.max_version) for feature in response.supported_features if feature.name == FEATURE
    ]
    version_min, version_max = ranges[0] if ranges else (0, 0)
    progress = leader.replica_progress.get(change.key)
    recent = now.mono - raft.config.caught_up_ms * MS
    if response.error_code != ErrorCode.NONE:
        finish(raft, leader, ErrorCode.REQUEST_TIMED_OUT, f"it answered error {response.error_code}", out)
    elif not version_min <= raft.history.kraft_version <= version_max:
        finish(
            raft, leader, ErrorCode.INVALID_REQUEST, f"it supports only {FEATURE} {version_min} to {version_max}", out
        )
    elif progress is None or progress.caught_up_at is None or progress.caught_up_at <= recent:
        finish(raft, leader, ErrorCode.REQUEST_TIMED_OUT, "it has not caught up with the log yet", out)
    else:
        try:
            voters = raft.voters.adding(Voter(change.key, change.endpoints, (version_min, version_max)))
            change.upto = write(raft, leader, voters, now, out)
            out.label(QUORUM, "Add", change.key)
        except Refused as refused:
            finish(raft, leader, refused.code, refused.message, out)
            return
        if change.responds_before_commit:
            finish(raft, leader, ErrorCode.NONE, None, out)


def unreachable(raft: Raft, token: RequestToken, out: Out) -> None:
    """Fail the change in progress if the peer that did not respond is the future voter."""
    leader = raft.role
    if not isinstance(leader, RaftLeader) or leader.change is None:
        return
    change = leader.change
    if change.adds and change.upto == NO_OFFSET and change.key.id == token.to:
        finish(raft, leader, ErrorCode.REQUEST_TIMED_OUT, f"node {token.to} cannot be reached", out)


# RemoveRaftVoter, UpdateRaftVoter -------------------------------------------------------------------------------------


def remove(raft: Raft, request: q.RemoveRaftVoterRequest, ticket: object, now: Now, out: Out) -> None:
    """Remove a voter, and respond when that is committed. A leader that removes itself leads until then."""
    key = ReplicaKey(NodeId(request.voter_id), bytes(request.voter_directory_id))
    try:
        _check(raft, request.cluster_id, key, None)
        leader = leader_ready_for_change(raft)
        voters = raft.voters.removing(key)
        if voters is None:
            raise Refused(
                ErrorCode.VOTER_NOT_FOUND, f"node {key.id} with this directory is not a voter, or the only one"
            )
        upto = write(raft, leader, voters, now, out)
        out.label(QUORUM, "Remove", key)
    except Refused as refused:
        _respond(raft, ticket, refused.code, refused.message, out, adds=False)
        return

    expires = now.mono + raft.config.request_timeout_ms * MS
    leader.change = VoterChange(key, (), ticket, expires, adds=False, responds_before_commit=False)
    leader.change.upto = upto


def update(raft: Raft, request: q.UpdateRaftVoterRequest, ticket: object, now: Now, out: Out) -> None:
    """Handle UpdateRaftVoter, in which a voter reports its current addresses and versions. Responds at once.

    A new address is only probed, and the response is REQUEST_TIMED_OUT (see `addresses`).
    """
    key = ReplicaKey(NodeId(request.voter_id), bytes(request.voter_directory_id))
    endpoints = tuple(Endpoint(e.name, e.host, e.port) for e in request.listeners)
    version_min = request.k_raft_version_feature.min_supported_version
    version_max = request.k_raft_version_feature.max_supported_version
    code = ErrorCode.NONE
    try:
        _check(raft, request.cluster_id, key, endpoints)
        stale = raft.leadership_error(request.current_leader_epoch)
        if stale != ErrorCode.NONE:
            raise Refused(stale)
        leader = leader_ready_for_change(raft)
        if not 0 <= version_min <= raft.history.kraft_version <= version_max:
            raise Refused(ErrorCode.INVALID_REQUEST)
        if not raft.voters.has(key):
            raise Refused(ErrorCode.VOTER_NOT_FOUND)
        voter = Voter(key, endpoints, (version_min, version_max))
        if has_new_address(endpoints, raft.voters.endpoints_of(key.id)):
            out.emit(ProbeAddress(voter))
            raise Refused(ErrorCode.REQUEST_TIMED_OUT)
        _write_update(raft, leader, voter, now, out)
    except Refused as refused:
        code = refused.code
    raft.election_store.send(SendResponse(ticket, update_voter_response(raft.known_leader, code)), out)


def write_updates(raft: Raft, leader: RaftLeader, now: Now, out: Out) -> None:
    """Write the addresses at which voters have responded, as far as the voter set may change now."""
    while leader.voter_updates and own_epoch_committed(raft, leader) and one_at_a_time(raft, leader):
        _, voter = leader.voter_updates.popitem()
        try:
            _write_update(raft, leader, voter, now, out)
        except Refused as refused:  # The voter reports its address again, or the next leader writes it.
            out.note("a voter's address is not written", voter=voter.key.id, why=str(refused))


def _write_update(raft: Raft, leader: RaftLeader, voter: Voter, now: Now, out: Out) -> None:
    """Replace a voter's entry in the voter set, unless it is no voter or has that entry. May raise `Refused`."""
    voters = raft.voters.updating(voter)
    if raft.history.kraft_version > 0 and voters is not None and voters != raft.voters:
        write(raft, leader, voters, now, out)
        out.label(QUORUM, "Update")


def _check(raft: Raft, cluster_id: str | None, key: ReplicaKey, endpoints: Endpoints | None) -> None:
    if is_other_cluster(raft, cluster_id):
        raise Refused(ErrorCode.INCONSISTENT_CLUSTER_ID, f"this is cluster {raft.cluster_id}")
    if key.directory == NO_DIRECTORY and raft.history.kraft_version == 0 and isinstance(raft.role, RaftLeader):
        raise Refused(ErrorCode.UNSUPPORTED_VERSION, FIXED_VOTERS)  # DescribeQuorum shows no directory ids for them.
    if key.id < 0 or key.directory == NO_DIRECTORY:
        raise Refused(ErrorCode.INVALID_REQUEST, "a voter is named by its node id and its directory id")
    if endpoints is not None and not endpoints:
        raise Refused(ErrorCode.INVALID_REQUEST, "a voter needs a listener")


# How a change ends ----------------------------------------------------------------------------------------------------


def committed(raft: Raft, leader: RaftLeader, out: Out) -> None:
    """Finish the change if the high watermark has passed it, and let a leader resign whose removal is committed."""
    change = leader.change
    if change is not None and NO_OFFSET != change.upto <= raft.high_watermark:
        finish(raft, leader, ErrorCode.NONE, None, out)
    if not raft.is_voter and raft.history.current_at < raft.high_watermark:
        leader.wants_to_resign = True


def expire(raft: Raft, leader: RaftLeader, now: Now, out: Out) -> Instant | None:
    """Fail a change that has timed out, and return the deadline of one that has not.

    If the record of the change is already written, it may still be committed.
    """
    change = leader.change
    if change is not None and change.expires <= now.mono:
        is_written = change.upto != NO_OFFSET
        why = "the change of the voters is not committed yet" if is_written else "it has not responded at its address"
        finish(raft, leader, ErrorCode.REQUEST_TIMED_OUT, why, out)
    return leader.change.expires if leader.change is not None else None


def undone(raft: Raft, leader: RaftLeader, to: Offset, out: Out) -> None:
    """Handle the truncation of the log to the offset `to`: a pending voter change whose record was removed fails with
    KAFKA_STORAGE_ERROR."""
    if leader.change is not None and leader.change.upto > to:
        finish(raft, leader, ErrorCode.KAFKA_STORAGE_ERROR, "the disk is full", out)


def abandon(raft: Raft, leader: RaftLeader, out: Out) -> None:
    """Fail the pending voter change, if any, because this node no longer leads. Whether the change still takes effect
    depends on the next leader."""
    if leader.change is not None:
        finish(raft, leader, ErrorCode.NOT_LEADER_OR_FOLLOWER, "the quorum has another leader now", out)


def finish(raft: Raft, leader: RaftLeader, code: ErrorCode, why: str | None, out: Out) -> None:
    """End the change in progress, and respond to its request."""
    change = leader.change
    assert change is not None
    leader.change = None
    _respond(raft, change.ticket, code, why, out, adds=change.adds)


def _respond(raft: Raft, ticket: object, code: ErrorCode, why: str | None, out: Out, adds: bool) -> None:
    raft.election_store.send(SendResponse(ticket, change_response(adds, code, why)), out)
