"""These functions convert fixed voters into a dynamic quorum while it runs: `kraft.version` 0 becomes 1 (KIP-853).

Fixed voters come from `controller.quorum.voters`, and are known by their node ids alone.  The leader appends the new
`kraft.version` and a voter set with the same nodes, each with the id of the directory from which it now fetches.  Both
records are in one batch, so a replica has both or neither.  From then on the log names the voters, and the setting is
only a list of addresses at which an empty node looks for the leader.

Invariant: the first voter set in the log has exactly the nodes of the fixed set, so both have the same majorities.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from odradek.core.base.machine import Out
from odradek.core.errors import ErrorCode, Refused
from odradek.core.raft import reconfig
from odradek.core.raft.control import KRaftVersionRecord, voters_record
from odradek.core.raft.labels import QUORUM
from odradek.core.raft.leader import RaftLeader
from odradek.core.raft.voters import DYNAMIC_VOTERS, NO_DIRECTORY, ReplicaKey, VoterSet, voter_set
from odradek.core.types import MS, NodeId, Now

if TYPE_CHECKING:
    from odradek.core.raft.raft import Raft


def convert(raft: Raft, voters: VoterSet, now: Now, out: Out) -> None:
    """Append the records of the conversion. `voters` is the result of `converted_voters` in this step, with tested
    addresses (`metadata/converted_addresses.py`). Raises `Refused` with an error of the log."""
    assert isinstance(raft.role, RaftLeader)
    assert voters.ids == raft.voters.ids
    records = (KRaftVersionRecord(k_raft_version=DYNAMIC_VOTERS), voters_record(voters))
    reconfig.append_control(raft, raft.role, records, now, out)
    out.label(QUORUM, "Convert")
    out.note("the fixed voters become a dynamic quorum", voters=list(voters.ids))


def converted_voters(raft: Raft, now: Now) -> VoterSet:
    """Return the fixed voters with their directory ids. Raises `Refused`: NOT_CONTROLLER, or INVALID_UPDATE_VERSION
    if the directory of a voter is not known. The caller must have checked that the voters are still fixed."""
    assert raft.history.kraft_version == 0
    leader = raft.role
    if not isinstance(leader, RaftLeader) or not reconfig.own_epoch_committed(raft, leader):
        raise Refused(ErrorCode.NOT_CONTROLLER, "this node is not the active controller")
    return voter_set(
        *(voter._replace(key=_running_replica(raft, leader, voter.key.id, now)) for voter in raft.voters.voters)
    )


def _running_replica(raft: Raft, leader: RaftLeader, node: NodeId, now: Now) -> ReplicaKey:
    """Return the replica that runs on a node now. A fetch that is older than the fetch timeout does not count: the
    node's disk may have been replaced since, and the quorum would then begin with a voter that no longer exists."""
    if node == raft.key.id:
        return raft.key
    since = now.mono - raft.config.fetch_timeout_ms * MS
    fetching = [
        key
        for key, progress in leader.replica_progress.items()
        if key.id == node and progress.last_fetch_at is not None and progress.last_fetch_at >= since
    ]
    if len(fetching) != 1 or fetching[0].directory == NO_DIRECTORY:
        raise Refused(
            ErrorCode.INVALID_UPDATE_VERSION,
            f"{reconfig.FEATURE} cannot be raised, because the data directory of voter {node} is not known. "
            "Every voter must run, and have fetched from the leader with one directory for some seconds.",
        )
    return fetching[0]
