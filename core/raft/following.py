"""These functions are the follower's part of Raft.

A follower fetches records from the leader and makes them durable, truncates its log where it diverges, and fetches a
snapshot when its log is too far behind.  There is no separate acknowledgement: the offset of the next fetch is the
acknowledgement, so the follower fetches only when its whole log is durable.

Invariant: a fetch from offset n says that everything below n is durable here (KAFKA-10533).  Appended records continue
the log.  Nothing below the high watermark is ever truncated (KAFKA-12460).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from odradek.core.base.disk_faults import HEALED_FAULT_MS, METADATA_CONFLICT
from odradek.core.base.machine import Out
from odradek.core.base.notes import METADATA_LOG_CUT
from odradek.core.base.observations import Observed
from odradek.core.errors import ErrorCode, Refused
from odradek.core.raft import addresses
from odradek.core.raft import messages as m
from odradek.core.raft.labels import QUORUM
from odradek.core.raft.ports import LeaderKnown, LogTruncated, RaftLog, RequestToken, SnapshotId
from odradek.core.raft.roles import Download, Prospective, RaftFollower, Unattached
from odradek.core.raft.voters import NO_NODE, Endpoint, Endpoints
from odradek.core.raft.voting import Due, apply_leader_info
from odradek.core.records.batch import HEADER_BYTES, LENGTH_MIN, MAGIC, Header, check_crc, parse
from odradek.core.types import MS, NodeId, Now, Offset
from odradek.core.wire import fetch as f
from odradek.core.wire import quorum as q
from odradek.core.wire import snapshots as s
from odradek.core.wire.primitives import WireError

if TYPE_CHECKING:
    from odradek.core.raft.raft import Raft


CONNECTION_FAILURES_MAX: Final = 5
"""How many connections to the leader must fail in a row before a follower assumes that it is dead."""


def act(raft: Raft, role: RaftFollower, now: Now, out: Out) -> Due:
    """Do the follower's pending work: send the next request to the leader, or look for another leader after the fetch
    timeout. Returns the times at which this function must be called again."""
    _commit(raft, role, out)
    if role.deadline <= now.mono:
        if raft.may_campaign:
            raft.become_prospective(now, out)
        else:
            raft.give_up(now, out)
        return ()
    probe_at = addresses.probe_leader(raft, role, now, out)
    if raft.peers.idle(role.leader, now.mono):
        if role.update_at <= now.mono:
            role.update_at = now.mono + raft.config.update_voter_ms * MS
            if addresses.needs_update(raft):
                body = m.update_voter_request(raft.cluster_id, raft.epoch, raft.me)
                raft.send_request(role.leader, role.endpoints, body, now, out)
                return (role.deadline, probe_at)
            if needs_to_join(raft) and not raft.is_voter and raft.log.last_epoch == raft.epoch:
                raft.send_request(role.leader, role.endpoints, _join_request(raft), now, out)
                return (role.deadline, probe_at)
        _continue_fetching(raft, role, now, out)
    return (role.deadline, role.update_at, probe_at)


def needs_to_join(raft: Raft) -> bool:
    """Whether this node is a controller that makes itself a voter, and no committed record has made it one yet."""
    if not raft.config.auto_join or not raft.me.endpoints or raft.history.kraft_version == 0:
        return False
    return not all(voters.has(raft.key) for voters in raft.history.possibly_in_force(raft.high_watermark))


def _join_request(raft: Raft) -> q.AddRaftVoterRequest | q.RemoveRaftVoterRequest:
    """Return the next request with which this node becomes a voter. An earlier disk of the node is removed first.

    The response is ignored, because the log shows the outcome. The leader must not wait for the commit before it
    responds: that may need a fetch from this node, which has only one request in flight (KIP-1186).
    """
    if (earlier := raft.voters.of(raft.key.id)) is not None:
        return q.RemoveRaftVoterRequest(
            cluster_id=raft.cluster_id, voter_id=earlier.key.id, voter_directory_id=earlier.key.directory
        )
    return q.AddRaftVoterRequest(
        cluster_id=raft.cluster_id,
        timeout_ms=raft.config.request_timeout_ms,
        voter_id=raft.key.id,
        voter_directory_id=raft.key.directory,
        listeners=tuple(
            q.AddRaftVoterRequestListener(name=name, host=host, port=port) for name, host, port in raft.me.endpoints
        ),
        ack_when_committed=False,
    )


def _continue_fetching(raft: Raft, role: RaftFollower, now: Now, out: Out) -> None:
    """Send the next FetchSnapshot during a download, and otherwise the next Fetch once the log is durable."""
    config = raft.config
    download = role.download
    if download is not None:
        if not download.installing:
            size = config.snapshot_chunk_bytes
            position = download.position
            body = m.snapshot_request(raft.cluster_id, raft.key, raft.epoch, download.id, position, size)
            raft.send_request(role.leader, role.endpoints, body, now, out)
    elif flushed(raft.log):
        at = (raft.log.end, raft.log.last_epoch)
        wait = config.fetch_wait_ms
        size = config.fetch_bytes_max
        fetch = m.fetch_request(raft.cluster_id, raft.key, raft.epoch, at, raft.high_watermark, wait, size)
        raft.send_request(role.leader, role.endpoints, fetch, now, out)


def flushed(log: RaftLog) -> bool:
    """Return whether the whole log is durable, as a fetch from its end asserts.

    Observers wait for this too, because an observer may be a voter by the time the leader counts its fetch
    (KAFKA-17332).
    """
    return log.durable == log.end


def connection_lost(raft: Raft, token: RequestToken, now: Now, out: Out) -> None:
    """Handle a connection to a peer that closed or could not be opened.

    If the peer is the leader and this repeats, its process is dead, and there is no need to wait for the fetch timeout.
    A wrong assumption disturbs no other node, because an election begins with a pre-vote (KIP-996).
    """
    role = raft.role
    if not isinstance(role, RaftFollower) or token.to != role.leader:
        return
    role.connection_failures += 1
    if role.connection_failures == 1:
        role.probe_at = now.mono
    if role.connection_failures >= CONNECTION_FAILURES_MAX:
        out.label(QUORUM, "Miss")
        role.leader_responded = False
        soon = now.mono + raft.rng.randrange(CONNECTION_FAILURES_MAX * raft.config.retry_backoff_ms * MS + 1)
        if soon < role.deadline:
            out.note("the quorum's leader no longer runs", leader=role.leader, epoch=raft.epoch)
            role.deadline = soon


# Responses to Fetch ---------------------------------------------------------------------------------------------------


def on_fetch_response(raft: Raft, token: RequestToken, response: f.FetchResponse, now: Now, out: Out) -> None:
    """Handle a Fetch response, from the leader or from a node that may know the leader."""
    part = m.only_partition(response) if response.error_code == ErrorCode.NONE else None
    if part is None:
        raft.back_off(token, now)
        return
    leader = part.current_leader or f.LeaderIdAndEpoch()
    endpoints = tuple(Endpoint("", e.host, e.port) for e in response.node_endpoints if e.node_id == leader.leader_id)
    if apply_leader_info(
        raft, token, part.error_code, NodeId(leader.leader_id), leader.leader_epoch, endpoints, now, out
    ):
        return
    role = _following(raft, token, NodeId(leader.leader_id), endpoints, now, out)
    if role is None:
        return
    out.label(QUORUM, "HearLeader")
    role.leader_responded = True
    role.connection_failures = 0
    addresses.remember_announced(raft, role, endpoints, now)
    role.deadline = now.mono + raft.config.fetch_timeout_ms * MS
    diverging = part.diverging_epoch
    snapshot = part.snapshot_id
    if diverging is not None and diverging.epoch >= 0:
        if not truncate(raft, diverging.epoch, diverging.end_offset, now, out):
            pause_ms = raft.config.fetch_wait_ms if raft.has_conflict else raft.config.retry_backoff_ms
            raft.peers.back_off_until(token.to, now.mono + pause_ms * MS)
    elif snapshot is not None and (snapshot.end_offset >= 0 or snapshot.epoch >= 0):
        _begin_download(raft, role, SnapshotId(snapshot.end_offset, snapshot.epoch), token, now, out)
    else:
        if raft.has_conflict:
            raft.has_conflict = False
            out.emit(LeaderKnown(role.leader, raft.epoch, role.endpoints))
        try:
            _replicate(raft, part.records, now, out)
        except (Refused, WireError) as refused:
            out.note("fetched metadata refused", why=str(refused), at=raft.log.end)
            raft.back_off(token, now)
        role.leader_high_watermark = part.high_watermark
        # A new leader's high watermark may lag, but all earlier commits lie before its own first record.
        if raft.log.last_epoch == raft.epoch and raft.log.end >= part.high_watermark:
            out.label(QUORUM, "Confirm")
            raft.confirmation.confirm()
        _commit(raft, role, out)


def _commit(raft: Raft, role: RaftFollower, out: Out) -> None:
    """Advance this follower's high watermark to the leader's, but not beyond the records that have been written to its
    own log file.

    An append that is not written yet may still be rolled back because the disk is full, and its records are then
    fetched again.
    """
    high_watermark = min(role.leader_high_watermark, raft.log.written)
    if high_watermark > raft.high_watermark:
        out.label(QUORUM, "HearHw", high_watermark)
        raft.commit(high_watermark, out)


def _following(
    raft: Raft, token: RequestToken, leader: NodeId, endpoints: Endpoints, now: Now, out: Out
) -> RaftFollower | None:
    """Return this node's follower role if the response came from its leader; otherwise None."""
    if leader == NO_NODE or leader != raft.leader:
        return None
    from_leader = token.to == leader or token.to < NO_NODE
    if isinstance(raft.role, Unattached | Prospective) and from_leader and leader != raft.key.id:
        # This node had given up the leader, but the leader responds.
        raft.follow(leader, raft.epoch, endpoints, now, out)
    role = raft.role
    return role if isinstance(role, RaftFollower) and from_leader else None


def truncate(raft: Raft, epoch: int, end: Offset, now: Now, out: Out) -> bool:
    """Truncate a diverging log to the part that it can have in common with the leader's (KIP-595).

    `epoch` is the leader's last epoch that is not above this log's last epoch, and it ends at `end` in the leader's
    log.  Returns False if nothing was truncated, or not yet.  A leader that lacks committed records is
    reported, and the log stays as it is (see `Raft.has_conflict`).
    """
    ours, our_end = raft.log.end_offset_for(epoch)
    to = min(our_end, end) if ours == epoch else our_end
    to = max(to, raft.log.start)
    if not may_cut(raft, to):
        raft.has_conflict = True
        lost = f"from offset {to} to {raft.high_watermark - 1}"
        detail = f"has committed metadata {lost}, which the leader of the quorum, node {raft.leader}, lacks"
        out.emit(Observed(raft.key.id, METADATA_CONFLICT, detail, HEALED_FAULT_MS))
        return False
    if to >= raft.log.end or not raft.log.truncate(to, now, out):
        return False
    out.label(QUORUM, "Diverge", raft.log.end)
    raft.history.cut(raft.log.end)
    out.emit(LogTruncated(raft.log.end))
    out.note(METADATA_LOG_CUT, to=raft.log.end, epoch=epoch)
    return True


def may_cut(raft: Raft, to: Offset) -> bool:
    """Return whether truncating the log to the offset `to` keeps all committed records. A leader that demands a
    truncation below the high watermark has lost committed records itself."""
    return to >= raft.high_watermark


def _replicate(raft: Raft, data: object, now: Now, out: Out) -> None:
    """Append the whole batches of `data`, which must continue the log.  Raises `Refused`: CORRUPT_MESSAGE, or an error
    of the log."""
    if not data:
        return
    assert isinstance(data, bytes | bytearray | memoryview), type(data)
    view = memoryview(data)
    headers = complete_batches(view, raft.log.end, raft.log.last_epoch, raft.epoch)
    if not headers:
        return
    size = sum(header.size for header in headers)
    batches = view[:size]
    raft.log.replicate(batches, now, out)
    out.label(QUORUM, "Answer", batches, raft.log.end)
    at = 0
    for header in headers:
        raft.history.learn_batch(view[at : at + header.size], header)
        at += header.size


def complete_batches(view: memoryview, offset: Offset, epoch: int, newest: int) -> list[Header]:
    """The headers of the whole batches at the beginning of `view`.  Raises `Refused(CORRUPT_MESSAGE)` unless they
    continue a log that ends at `offset` in `epoch`, and belong to epochs up to `newest`."""
    headers = []
    at = 0
    while at + HEADER_BYTES <= len(view):
        header = parse(view, at)
        if header.magic != MAGIC or header.length < LENGTH_MIN:
            raise Refused(ErrorCode.CORRUPT_MESSAGE, f"found no batch at offset {offset}")
        if at + header.size > len(view):
            break
        if not check_crc(view[at : at + header.size]):
            raise Refused(ErrorCode.CORRUPT_MESSAGE, f"the batch at offset {offset} does not match its CRC")
        if header.base_offset != offset or header.next_offset <= offset:
            raise Refused(
                ErrorCode.CORRUPT_MESSAGE,
                f"expected the batch at offset {offset}, received offset {header.base_offset}",
            )
        if not epoch <= header.leader_epoch <= newest:
            raise Refused(
                ErrorCode.CORRUPT_MESSAGE, f"the batch has epoch {header.leader_epoch}, expected {epoch} to {newest}"
            )
        headers.append(header)
        offset, epoch = header.next_offset, header.leader_epoch
        at += header.size
    return headers


# Snapshots ------------------------------------------------------------------------------------------------------------


def _begin_download(
    raft: Raft, role: RaftFollower, snapshot_id: SnapshotId, token: RequestToken, now: Now, out: Out
) -> None:
    if (
        snapshot_id.end < 0
        or snapshot_id.epoch < 0
        or snapshot_id.end <= raft.high_watermark
        or raft.contains(snapshot_id)
    ):
        out.note("the leader offers a snapshot that is not needed", end=snapshot_id.end, high=raft.high_watermark)
        raft.back_off(token, now)
        return
    out.label(QUORUM, "BeginDownload", snapshot_id)
    addresses.fall_back_to_bootstrap_server(raft, role, token.to)  # FetchSnapshot is sent only to the leader.
    role.download = Download(snapshot_id)
    out.note("fetching a metadata snapshot", end=snapshot_id.end, epoch=snapshot_id.epoch)


def on_snapshot_response(
    raft: Raft, token: RequestToken, response: s.FetchSnapshotResponse, now: Now, out: Out
) -> None:
    """Handle a FetchSnapshot response, which has the next bytes of the snapshot or an error."""
    part = m.only_partition(response) if response.error_code == ErrorCode.NONE else None
    if part is None:
        raft.back_off(token, now)
        return
    leader = part.current_leader or s.LeaderIdAndEpoch(leader_id=-1, leader_epoch=-1)
    endpoints = tuple(Endpoint("", e.host, e.port) for e in response.node_endpoints if e.node_id == leader.leader_id)
    if apply_leader_info(
        raft, token, part.error_code, NodeId(leader.leader_id), leader.leader_epoch, endpoints, now, out
    ):
        return
    role = raft.role
    if not isinstance(role, RaftFollower) or token.to != role.leader or role.download is None:
        return
    out.label(QUORUM, "HearLeader")
    role.leader_responded = True
    role.deadline = now.mono + raft.config.fetch_timeout_ms * MS
    download = role.download
    data = part.unaligned_records
    received_id = SnapshotId(part.snapshot_id.end_offset, part.snapshot_id.epoch)
    fits = isinstance(data, bytes | bytearray | memoryview) and part.position == download.position
    size = len(data) if isinstance(data, bytes | bytearray | memoryview) else 0
    remaining = min(part.size, raft.limits.raft_snapshot_bytes_max) - download.position
    if part.error_code != ErrorCode.NONE or received_id != download.id or not fits or not 0 < size <= remaining:
        # The leader has deleted the snapshot, or sent other bytes than requested: begin again with a fetch.
        out.note("metadata snapshot given up", error=part.error_code, end=download.id.end, at=download.position)
        role.download = None
        raft.back_off(token, now)
        return
    assert isinstance(data, bytes | bytearray | memoryview)
    raft.snapshots.receive(download.id, download.position, memoryview(data), now, out)
    download.position += size
    if download.position == part.size:
        download.installing = True
        try:
            raft.snapshots.install(download.id, now, out)
        except Refused as refused:
            out.note("fetched metadata snapshot refused", why=str(refused), end=download.id.end)
            abandon_download(raft, role, now)


def abandon_download(raft: Raft, role: RaftFollower, now: Now) -> None:
    """Drop a complete snapshot that could not be used, and back off before the next attempt.

    The backoff is shorter than the fetch timeout, after which the leader would be considered dead.
    """
    role.download = None
    raft.peers.back_off_until(role.leader, now.mono + raft.config.fetch_timeout_ms * MS // 2)


def on_update_voter_response(
    raft: Raft, token: RequestToken, response: q.UpdateRaftVoterResponse, now: Now, out: Out
) -> None:
    """Handle an UpdateRaftVoter response. The request is sent again later if the voter set is still outdated."""
    leader = response.current_leader
    if leader is not None:
        endpoints = (Endpoint("", leader.host, leader.port),) if leader.host else ()
        apply_leader_info(
            raft, token, response.error_code, NodeId(leader.leader_id), leader.leader_epoch, endpoints, now, out
        )
