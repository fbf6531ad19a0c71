"""This module probes the addresses of voters, and of future voters, on behalf of Raft (`raft/addresses.py`).

Invariant: at most one probe for each node is in flight.
"""

from functools import partial
from typing import Final

from odradek.core.base.machine import Out
from odradek.core.base.observations import FaultKind, Observed
from odradek.core.cluster.introduction import AdmissionResult, Introduction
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
    "The quorum does not store that address. Correct the controller listener in that node's advertised.listeners, "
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
            address = address_of(voter.key.id, voter.endpoints, self._raft.voters, config)
            if address not in voter.endpoints and voter.endpoints[0].name:
                address = voter.endpoints[0]  # A response at an address that was known before would prove nothing.
            address = address._replace(name="")
            self._admission.probe(address, MOVE_PROBE_MS, partial(self._probed, voter, address), now, out)

    def _probed(self, voter: Voter, address: Endpoint, found: Introduction | None, now: Now, out: Out) -> None:
        node = voter.key.id
        self._in_flight.remove(node)
        if found is not None and is_voter(found, voter):
            out.emit(Observed(node, WRONG_VOTER_ADDRESS, "", 0))
            self._raft.address_confirmed(voter, now, out)
            return
        failure = f"the controller address {address_text(address)}, but {_responder(found, voter)} responds there"
        is_other_node = found is not None and found.node_id != node
        # An operator may request the addition of a node that does not run yet, and reads the reason in the response.
        is_being_added = isinstance(self._raft.role, RaftLeader) and node not in self._raft.voters.ids
        if self._is_known_to_run(node) and (is_other_node or not is_being_added):
            lasts_ms = REPORTED_PROBES * self._raft.config.update_voter_ms
            out.emit(Observed(node, WRONG_VOTER_ADDRESS, f"advertises {failure}", lasts_ms))
        why = f"node {node} has {failure}: start the node, or correct its advertised.listeners"
        self._raft.address_failed(voter, why, now, out)

    def _is_known_to_run(self, node: NodeId) -> bool:
        """Whether the node has just reported its address to this leader, or is the leader and responds elsewhere. The
        silence of any other node says nothing about its address."""
        role = self._raft.role
        if isinstance(role, RaftFollower):
            return node == role.leader and role.leader_responded
        return isinstance(role, RaftLeader) and node != self._raft.key.id


def _responder(found: Introduction | None, voter: Voter) -> str:
    """Describe what has responded in place of the voter."""
    if found is None:
        return "no node of this cluster"
    if found.node_id == voter.key.id and found.is_broker_listener:
        return "its listener for brokers or clients"
    return f"another process, of node {found.node_id},"


def is_voter(found: Introduction, voter: Voter) -> bool:
    """Return whether this response to an introduction has come from a controller listener of that very voter."""
    replica = ReplicaKey(NodeId(found.node_id), bytes(found.directory_id))
    return matches(voter.key, replica) and found.verdict == AdmissionResult.ADMITTED and not found.is_broker_listener
