"""These functions are the leader's part of Raft.

The leader writes the first records of its epoch, serves Fetch and FetchSnapshot, advances the high watermark, and
resigns when no majority fetches.  It never pushes records: replicas pull them, and the offset of each fetch shows how
much is durable at that replica.

Invariant: the high watermark is what a majority of the voters has durably, as soon as that includes a record of this
epoch (Raft §5.4.2; figure 8).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from odradek.core.base.machine import Out
from odradek.core.errors import ErrorCode
from odradek.core.raft import addresses, reconfig
from odradek.core.raft import messages as m
from odradek.core.raft.control import Control, KRaftVersionRecord, leader_change, voters_record
from odradek.core.raft.history import BEFORE_THE_LOG
from odradek.core.raft.labels import QUORUM
from odradek.core.raft.leader import ParkedFetch, RaftLeader
from odradek.core.raft.ports import Leading, SendResponse, SnapshotId
from odradek.core.raft.voters import ReplicaKey
from odradek.core.raft.voting import Due, is_other_cluster
from odradek.core.types import MS, NO_OFFSET, Instant, NodeId, Now, Offset, made
from odradek.core.wire import fetch as f
from odradek.core.wire import snapshots as s
from odradek.core.wire.schema import maker

if TYPE_CHECKING:
    from odradek.core.raft.raft import Raft

CHECK_QUORUM: Final = (3, 2)
"""A leader resigns when no majority has fetched for this many fetch timeouts, given as (numerator, denominator)
(KAFKA-15489)."""

_data = maker(f.PartitionData)


def begin(raft: Raft, leader: RaftLeader, granting: tuple[ReplicaKey, ...], now: Now, out: Out) -> None:
    """Write the first records of the epoch, with the voters if the log does not have them yet (KIP-853)."""
    bodies: list[Control] = [leader_change(raft.key.id, raft.voters, granting)]
    if raft.history.kraft_version > 0 and raft.history.current_at == BEFORE_THE_LOG:
        bodies.append(KRaftVersionRecord(k_raft_version=raft.history.kraft_version))
        bodies.append(voters_record(raft.voters))
    reconfig.append_control(raft, leader, tuple(bodies), now, out)
    addresses.begin_own_update(raft, leader, out)


def act(raft: Raft, leader: RaftLeader, now: Now, out: Out) -> Due:
    """Do the Raft leader's pending work, and return the times at which this function must be called again."""
    majority_heard_at = leader.majority_fetched_at(raft.voters, raft.key, now.mono)
    timeout = raft.config.fetch_timeout_ms * MS * CHECK_QUORUM[0] // CHECK_QUORUM[1]
    resign_at = None if majority_heard_at is None else majority_heard_at + timeout
    if resign_at is not None and stale(resign_at, now):
        out.note("no majority of the voters fetches: this leader resigns", epoch=leader.epoch)
        leader.wants_to_resign = True
    advance(raft, leader, out)
    reconfig.committed(raft, leader, out)
    if leader.wants_to_resign:
        raft.become_resigned(now, out)
        return ()
    if not leader.announced and may_announce(raft, leader):
        leader.announced = True
        out.emit(Leading(leader.epoch))
    if leader.voter_updates:
        reconfig.write_updates(raft, leader, now, out)
    expires = reconfig.expire(raft, leader, now, out)
    serve_parked(raft, leader, now, out)
    waits = [parked.expires for parked in leader.parked.values()]
    return (resign_at, expires, announce_to_voters(raft, leader, now, out), *waits)


def stale(resign_at: Instant, now: Now) -> bool:
    """Return whether the time `resign_at` has come, at which a leader must resign because no majority has fetched from
    it. The voters may have elected another leader by then."""
    return resign_at <= now.mono


def advance(raft: Raft, leader: RaftLeader, out: Out) -> None:
    """Advance the high watermark to what a majority has durably, if that includes a record of this epoch."""
    if raft.high_watermark >= raft.log.end:
        return
    end = min(leader.majority_end(raft.voters, raft.key, raft.log.durable), raft.log.end)
    if of_own_epoch(leader, end) and end > raft.high_watermark:
        out.label(QUORUM, "AdvanceHw", end, raft.voters)
        raft.commit(end, out)


def of_own_epoch(leader: RaftLeader, end: Offset) -> bool:
    """Whether a record of the leader's own epoch lies below the offset `end`. Records of older epochs may only be
    committed together with such a record."""
    return end > leader.start


def may_announce(raft: Raft, leader: RaftLeader) -> bool:
    """Whether this node may begin to act as the active controller: a record of its epoch is committed, and all records
    of earlier epochs are applied (KAFKA-17333)."""
    return raft.high_watermark > leader.start and raft.applied_to > leader.start


def announce_to_voters(raft: Raft, leader: RaftLeader, now: Now, out: Out) -> Instant | None:
    """Send BeginQuorumEpoch to voters that do not fetch.  Returns when the next one is due."""
    interval = raft.config.fetch_timeout_ms * MS // 2
    next_due = None
    for voter in raft.voters.voters:
        node = voter.key.id
        if node == raft.key.id:
            continue
        progress = leader.progress_of(voter.key)
        due = leader.begin_at.get(node, leader.since)
        if progress is not None and progress.last_fetch_at is not None:
            due = max(due, progress.last_fetch_at + interval)
        if due <= now.mono and raft.peers.idle(node, now.mono):
            body = m.begin_request(raft.cluster_id, raft.key.id, voter.key, raft.known_leader)
            raft.send_request(node, voter.endpoints, body, now, out)
            due = leader.begin_at[node] = now.mono + interval
        next_due = due if next_due is None or due < next_due else next_due
    return next_due


def close(raft: Raft, leader: RaftLeader, out: Out) -> None:
    """End the leadership: waiting fetches get NOT_LEADER_OR_FOLLOWER, and a voter change in progress fails."""
    for parked in leader.parked.values():
        part = _data(error_code=ErrorCode.NOT_LEADER_OR_FOLLOWER, high_watermark=NO_OFFSET)
        raft.election_store.send(SendResponse(parked.ticket, m.fetch_response(raft.known_leader, part)), out)
    leader.parked.clear()
    reconfig.abandon(raft, leader, out)


# Fetch ----------------------------------------------------------------------------------------------------------------


def fetch(raft: Raft, request: f.FetchRequest, ticket: object, now: Now, out: Out) -> None:
    """Respond to a Fetch request, or park it.

    The errors are INCONSISTENT_CLUSTER_ID, INVALID_REQUEST, and those of `Raft.leadership_error`.
    """
    part = m.only_partition(request)
    if is_other_cluster(raft, request.cluster_id) or part is None:
        code = ErrorCode.INVALID_REQUEST if part is None else ErrorCode.INCONSISTENT_CLUSTER_ID
        raft.election_store.send(SendResponse(ticket, f.FetchResponse(error_code=code)), out)
        return
    replica = request.replica_id if request.replica_state is None else request.replica_state.replica_id
    key = ReplicaKey(NodeId(replica), bytes(part.replica_directory_id))
    code = _invalid(raft, part, request.max_wait_ms, key) or raft.leadership_error(part.current_leader_epoch)
    leader = raft.role
    if code or not isinstance(leader, RaftLeader):
        refusal = _data(error_code=code, high_watermark=NO_OFFSET)
        raft.election_store.send(SendResponse(ticket, m.fetch_response(raft.known_leader, refusal)), out)
        return

    correction = _divergence(raft, part)
    if key.id >= 0:
        session = raft.config.observer_session_ms * MS
        progress = leader.record_fetch(key, raft.voters, session, now)
        if progress is not None and correction is None:
            out.label(QUORUM, "Fetch", key)
            progress.fetched(part.fetch_offset, raft.log.end, now)
            progress.high_watermark = part.high_watermark
            advance(raft, leader, out)
        elif progress is not None and progress.end == NO_OFFSET and part.fetch_offset == 0:
            out.label(QUORUM, "FetchEmpty", key)
    older = leader.parked.pop(key, None)
    if older is not None:
        nothing = _data(high_watermark=raft.high_watermark, log_start_offset=raft.log.start, records=b"")
        raft.election_store.send(SendResponse(older.ticket, m.fetch_response(raft.known_leader, nothing)), out)
    size = max(0, min(request.max_bytes, part.partition_max_bytes, raft.config.fetch_bytes_max))
    expires = now.mono + request.max_wait_ms * MS
    parked = made(ParkedFetch, (ticket, part, size, part.high_watermark, expires))
    if correction is not None:
        raft.election_store.send(SendResponse(ticket, m.fetch_response(raft.known_leader, correction)), out)
    elif not _serve(raft, parked, now, out):
        if len(leader.parked) < raft.limits.raft_observers:
            leader.parked[key] = parked
        else:
            _respond_empty(raft, parked, out)


def _invalid(raft: Raft, part: f.FetchPartition, wait_ms: int, key: ReplicaKey) -> ErrorCode:
    valid = (
        wait_ms >= 0
        and part.fetch_offset >= 0
        and 0 <= part.last_fetched_epoch <= max(0, part.current_leader_epoch)
        and key.id != raft.key.id
    )
    return ErrorCode.NONE if valid else ErrorCode.INVALID_REQUEST


def _divergence(raft: Raft, part: f.FetchPartition) -> f.PartitionData | None:
    """Compare the replica's log with the leader's, and return None if it is a prefix.

    Otherwise return a response that says what the replica must do first: fetch a snapshot, or truncate its log.
    """
    log = raft.log
    offset, epoch = part.fetch_offset, part.last_fetched_epoch
    response = _data(high_watermark=raft.high_watermark, log_start_offset=log.start, records=b"")
    known, end = log.end_offset_for(epoch)
    if offset < log.start or (offset == log.start > 0 and not _agrees_at_start(raft, epoch)):
        latest = raft.snapshots.latest
        assert latest is not None and latest.end >= log.start, (latest, log.start)
        response.snapshot_id = f.SnapshotId(end_offset=latest.end, epoch=latest.epoch)
    elif offset > log.start and (known != epoch or end < offset):
        response.diverging_epoch = f.EpochEndOffset(epoch=max(0, known), end_offset=max(log.start, end))
    else:
        return None
    return response


def _agrees_at_start(raft: Raft, epoch: int) -> bool:
    """Whether the record just before this log's start offset had the leader epoch `epoch`, judged by the latest
    snapshot or by the log's epochs. If so, a replica whose log ends there in `epoch` has not diverged."""
    latest, start = raft.snapshots.latest, raft.log.start
    if latest is not None and latest == SnapshotId(start, epoch):
        return True
    known, end = raft.log.end_offset_for(epoch)
    return known == epoch and end > start


def serve_parked(raft: Raft, leader: RaftLeader, now: Now, out: Out) -> None:
    """Respond to the parked fetches that have new records or a new high watermark, or whose wait is over."""
    for key, parked in list(leader.parked.items()):
        if _serve(raft, parked, now, out):
            del leader.parked[key]


def _serve(raft: Raft, parked: ParkedFetch, now: Now, out: Out) -> bool:
    """Respond to a fetch if there are records, a higher high watermark, or a timeout. Returns False if it must wait.

    A replica that lags waits until the log has located its records. It cannot use the high watermark without them, and
    would only repeat its fetch at once.
    """
    offset = parked.part.fetch_offset
    is_lagging = offset < raft.log.written
    if is_lagging:
        records_read = raft.log.read(offset, parked.size, now, out)
        if records_read is not None:
            part = _data(high_watermark=raft.high_watermark, log_start_offset=raft.log.start, records=records_read[0])
            raft.election_store.send(SendResponse(parked.ticket, m.fetch_response(raft.known_leader, part)), out)
            return True
    if (raft.high_watermark > parked.high_watermark and not is_lagging) or parked.expires <= now.mono:
        _respond_empty(raft, parked, out)
        return True
    return False


def _respond_empty(raft: Raft, parked: ParkedFetch, out: Out) -> None:
    part = _data(high_watermark=raft.high_watermark, log_start_offset=raft.log.start, records=b"")
    raft.election_store.send(SendResponse(parked.ticket, m.fetch_response(raft.known_leader, part)), out)


# FetchSnapshot --------------------------------------------------------------------------------------------------------


def fetch_snapshot(raft: Raft, request: s.FetchSnapshotRequest, ticket: object, now: Now, out: Out) -> None:
    """Respond to a FetchSnapshot request with the next bytes of the snapshot.

    The errors are SNAPSHOT_NOT_FOUND, POSITION_OUT_OF_RANGE, and those of `Raft.leadership_error`.
    """
    part = m.only_partition(request)
    if is_other_cluster(raft, request.cluster_id) or part is None:
        code = ErrorCode.INVALID_REQUEST if part is None else ErrorCode.INCONSISTENT_CLUSTER_ID
        raft.election_store.send(SendResponse(ticket, s.FetchSnapshotResponse(error_code=code)), out)
        return
    snapshot_id = SnapshotId(part.snapshot_id.end_offset, part.snapshot_id.epoch)
    response = s.FetchSnapshotResponsePartitionSnapshot(
        index=m.PARTITION,
        snapshot_id=s.FetchSnapshotResponseSnapshotId(end_offset=snapshot_id.end, epoch=snapshot_id.epoch),
        position=part.position,
        unaligned_records=b"",
    )
    code = raft.leadership_error(part.current_leader_epoch)
    size = raft.snapshots.size(snapshot_id) if code == ErrorCode.NONE else None
    if code == ErrorCode.NONE:
        if size is None:
            code = ErrorCode.SNAPSHOT_NOT_FOUND
        elif not 0 <= part.position < size:
            code = ErrorCode.POSITION_OUT_OF_RANGE
    response.error_code = code
    leader = raft.role
    if code == ErrorCode.NONE and isinstance(leader, RaftLeader) and size is not None:
        key = ReplicaKey(NodeId(request.replica_id), bytes(part.replica_directory_id))
        if key.id >= 0 and key.id != raft.key.id:
            leader.record_fetch(key, raft.voters, raft.config.observer_session_ms * MS, now)
        chunk = max(1, min(request.max_bytes, raft.config.snapshot_chunk_bytes, size - part.position))
        response.size = size
        response.unaligned_records = raft.snapshots.slice(snapshot_id, part.position, chunk)
    raft.election_store.send(SendResponse(ticket, m.snapshot_response(raft.known_leader, response)), out)
