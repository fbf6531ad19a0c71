"""This module probes the addresses that voters report for themselves, on behalf of Raft (`raft/addresses.py`).

Invariant: at most one probe for each node is in flight.
"""

from functools import partial
from typing import Final

from odradek.core.base.machine import Out
from odradek.core.base.observations import FaultKind, Observed
from odradek.core.cluster.introduction import Introduction, NodeVerdict
from odradek.core.config.values import BrokerConfig
from odradek.core.metadata.addresses import address_of, address_text
from odradek.core.metadata.admission import MOVE_PROBE_MS, NodeAdmission
from odradek.core.raft.leader import RaftLeader
from odradek.core.raft.raft import Raft
from odradek.core.raft.roles import RaftFollower
from odradek.core.raft.voters import Endpoint, ReplicaKey, Voter, matches
from odradek.core.types import NodeId, Now

WRONG_VOTER_ADDRESS: Final = FaultKind(
    "wrong-voter-address",
    "The quorum keeps the address that it has. Correct the controller listener in that node's advertised.listeners, "
    "or the name's entry in DNS.",
)
REPORTED_PROBES: Final = 3
"""A wrong address is reported for this many intervals between two probes, so that one late probe does not end it."""


class AddressProbes:
    """The probes of one node. A probe succeeds if the process at the address introduces itself as the voter."""

    __slots__ = ("_admission", "_in_flight", "_raft")

    def __init__(self, raft: Raft, admission: NodeAdmission) -> None:
        self._raft = raft
        self._admission = admission
        self._in_flight: set[NodeId] = set()

    def send(self, voter: Voter, config: BrokerConfig, now: Now, out: Out) -> None:
        """Probe the one of the voter's endpoints to which this node would connect."""
        if voter.key.id not in self._in_flight:
            self._in_flight.add(voter.key.id)
            address = address_of(voter.key.id, voter.endpoints, self._raft.voters, config)._replace(name="")
            self._admission.probe(address, MOVE_PROBE_MS, partial(self._probed, voter, address), now, out)

    def _probed(self, voter: Voter, address: Endpoint, found: Introduction | None, now: Now, out: Out) -> None:
        node = voter.key.id
        self._in_flight.remove(node)
        if found is not None and _is_voter(found, voter):
            out.emit(Observed(node, WRONG_VOTER_ADDRESS, "", 0))
            self._raft.address_confirmed(voter, now, out)
        elif self._is_known_to_run(node):
            responder = "no node of this cluster" if found is None else f"another process, of node {found.node_id},"
            detail = f"advertises the controller address {address_text(address)}, but {responder} responds there"
            out.emit(Observed(node, WRONG_VOTER_ADDRESS, detail, REPORTED_PROBES * self._raft.config.update_voter_ms))

    def _is_known_to_run(self, node: NodeId) -> bool:
        """Whether the node has just reported its address to this leader, or is the leader and responds elsewhere. The
        silence of any other node says nothing about its address."""
        role = self._raft.role
        if isinstance(role, RaftFollower):
            return node == role.leader and role.leader_responded
        return isinstance(role, RaftLeader) and node != self._raft.key.id


def _is_voter(found: Introduction, voter: Voter) -> bool:
    replica = ReplicaKey(NodeId(found.node_id), bytes(found.directory_id))
    return matches(voter.key, replica) and found.verdict == NodeVerdict.ADMITTED
