"""Chooses the address of a controller that has several listeners.

Knows: that this node speaks the protocol of the first of `controller.listener.names`.  Does not know: connections.
Invariant: while the quorum moves to another listener, a node connects to the one that its own settings name.
"""

from odradek.core.configs import BrokerConfig
from odradek.core.raft.voters import Endpoint, Endpoints, VoterSet
from odradek.core.types import NodeId


def address_of(node: NodeId, told: Endpoints, voters: VoterSet, config: BrokerConfig) -> Endpoint:
    """`told` is what the quorum knows: responses give an address without its listener, and a snapshot may have those of
    earlier settings."""
    names = config.controller_listener_names
    if not names or (len(names) == 1 and not config.secured):
        return told[0]
    fixed = [Endpoint(names[0], one.host, one.port) for one in config.controller_quorum_voters if one.id == node]
    return next((one for one in (*fixed, *told, *voters.endpoints_of(node)) if one.name == names[0]), told[0])
