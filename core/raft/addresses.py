"""These functions decide at which address the quorum reaches a voter.

A node reports the address that its own settings give it, which may be mistyped, or may have a name that only its own
machine resolves.  So a reported address is only a claim.  Raft emits `ProbeAddress` for it, and keeps using the known
address until that very node has responded to the probe.  There are three kinds of claims:

* A follower reports its address with UpdateRaftVoter.  The leader probes it, and then writes it into the voter set.
* The leader's address is in its responses.  Each follower probes it, and then fetches from there.  If the voters are
  fixed, a follower does so only when the leader does not respond at its configured address.
* The leader writes its own address into the voter set when it responds to such a probe at that address.  The only voter
  of a quorum sends that probe itself.

The address of a voter that is being added is probed too (`reconfig`).  Of several listeners, a probe tests the one that
its sender uses, because a node has the credentials only for that one.

Invariant: an address enters the voter set only after that voter has responded there (KAFKA-20380, KAFKA-20661).
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from odradek.core.base.machine import Out
from odradek.core.raft.leader import RaftLeader
from odradek.core.raft.messages import KnownLeader
from odradek.core.raft.ports import FIRST_BOOTSTRAP_SERVER, LeaderKnown, ProbeAddress
from odradek.core.raft.roles import RaftFollower
from odradek.core.raft.voters import NO_NODE, Endpoints, ReplicaKey, Voter, has_new_address
from odradek.core.types import MS, Instant, NodeId, Now

if TYPE_CHECKING:
    from odradek.core.raft.raft import Raft


def needs_update(raft: Raft) -> bool:
    """Whether the voter set lists outdated endpoints or supported versions for this voter (KIP-853)."""
    listed = raft.voters.of(raft.key.id)
    return (
        raft.history.kraft_version > 0
        and raft.is_voter
        and listed is not None
        and listed._replace(key=raft.key) != raft.me
    )


def on_confirmed(raft: Raft, voter: Voter, now: Now, out: Out) -> None:
    """Handle the evidence that `voter` responds at its endpoints."""
    if isinstance(raft.role, RaftLeader):
        raft.role.voter_updates[voter.key.id] = voter
    elif voter.key.id == raft.leader and voter.key.id != raft.key.id:
        _leader_has_moved(raft, voter.endpoints, now, out)


# The leader -----------------------------------------------------------------------------------------------------------


def begin_own_update(raft: Raft, leader: RaftLeader, out: Out) -> None:
    """Begin to correct the new leader's own entry in the voter set, if that is outdated. If the entry lacks one
    of its addresses and there are other voters, nothing happens until one of them probes that address."""
    if not raft.me.endpoints or not needs_update(raft):
        return
    if not has_new_address(raft.me.endpoints, raft.voters.endpoints_of(raft.key.id)):
        leader.voter_updates[raft.key.id] = raft.me
    elif len(raft.voters.voters) == 1:
        out.emit(ProbeAddress(raft.me))


# The follower ---------------------------------------------------------------------------------------------------------


def known_endpoints(raft: Raft, leader: NodeId, epoch: int) -> Endpoints:
    """Return where `leader` was last found to respond in `epoch`, or else its endpoints in the voter set."""
    moved = raft.moved_leader
    if moved is not None and (moved.leader, moved.epoch) == (leader, epoch):
        return moved.endpoints
    return raft.voters.endpoints_of(leader)


def remember_announced(raft: Raft, role: RaftFollower, announced: Endpoints, now: Now) -> None:
    """Remember the endpoints that a message gives for the leader, if they need a probe."""
    are_voters_fixed = raft.history.kraft_version == 0
    if not has_new_address(announced, role.endpoints) or (are_voters_fixed and role.leader_responded):
        role.announced = ()
        return
    if not role.announced:
        role.probe_at = now.mono + (raft.config.fetch_timeout_ms * MS // 2 if are_voters_fixed else 0)
    role.announced = announced


def fall_back_to_bootstrap_server(raft: Raft, role: RaftFollower, responder: NodeId) -> None:
    """Handle that the leader itself has responded to a request that was sent to `responder`.

    A replica with an empty log has no voter set, so it knows only the address that the leader claims.  If that has
    failed, and the leader responds as a bootstrap server, the follower goes on there.  A claimed address that works
    is kept, because a bootstrap server's name may stand for several nodes.
    """
    is_only_claimed = not known_endpoints(raft, role.leader, raft.epoch)
    if responder < NO_NODE and is_only_claimed and role.leader in raft.peers.failures:
        role.endpoints = (raft.bootstrap[FIRST_BOOTSTRAP_SERVER - responder],)


def probe_leader(raft: Raft, role: RaftFollower, now: Now, out: Out) -> Instant | None:
    """Probe the leader's announced endpoints if that is due, and return when the next probe is."""
    if not role.announced:
        return None
    if role.probe_at <= now.mono:
        role.probe_at = now.mono + raft.config.update_voter_ms * MS
        out.emit(ProbeAddress(Voter(ReplicaKey(role.leader), role.announced)))
    return role.probe_at


def _leader_has_moved(raft: Raft, endpoints: Endpoints, now: Now, out: Out) -> None:
    """Reach the leader at these endpoints for the rest of its epoch, also after a change of this replica's role."""
    raft.moved_leader = KnownLeader(raft.leader, raft.epoch, endpoints)
    role = raft.role
    if isinstance(role, RaftFollower):
        role.endpoints = endpoints
        role.announced = ()
        if not role.leader_responded:
            raft.peers.reset()  # A request to the former address may hang.
            role.connection_failures = 0
            role.deadline = now.mono + raft.config.fetch_timeout_ms * MS
    out.note("the quorum's leader responds at a new address", leader=raft.leader, epoch=raft.epoch)
    out.emit(LeaderKnown(raft.leader, raft.epoch, endpoints))
