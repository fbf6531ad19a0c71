"""This module chooses the address at which to connect to a controller that has several listeners.

A node speaks the protocol of the first listener in its `controller.listener.names`.

Invariant: while the quorum moves to another listener, a node connects to the one that its own settings name.
"""

from odradek.core.config.values import BrokerConfig
from odradek.core.raft.voters import NO_DIRECTORY, Endpoint, Endpoints, VoterSet
from odradek.core.types import NodeId


def address_text(endpoint: Endpoint) -> str:
    """Return an address as HOST:PORT."""
    return f"[{endpoint.host}]:{endpoint.port}" if ":" in endpoint.host else f"{endpoint.host}:{endpoint.port}"


def address_of(node: NodeId, reported: Endpoints, voters: VoterSet, config: BrokerConfig) -> Endpoint:
    """Return the address of controller `node` for this node's listener, or else the first of `reported`.

    `reported` are the endpoints that the quorum has learned.  They are not enough, because responses give an address
    without its listener, and a snapshot may have the endpoints of earlier settings.  So the address in
    `controller.quorum.voters` comes first for a fixed voter.  After a conversion it comes last, because the node runs
    on with that setting while the voters may move.
    """
    names = config.controller_listener_names
    if not names or (len(names) == 1 and not config.secured):
        return reported[0]
    configured = [
        Endpoint(names[0], voter.host, voter.port) for voter in config.controller_quorum_voters if voter.id == node
    ]
    learned = [*reported, *voters.endpoints_of(node)]
    is_dynamic = any(voter.key.directory != NO_DIRECTORY for voter in voters.voters)
    candidates = learned + configured if is_dynamic else configured + learned
    return next((endpoint for endpoint in candidates if endpoint.name == names[0]), reported[0])
