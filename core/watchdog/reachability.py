"""Below the feature level `LINK_JUDGEMENT`, each node judges its own network from its periodic requests (`peers`).

Nodes of earlier releases report no links, so `network` cannot replace these rules until the cluster is upgraded.
"""

from collections.abc import Iterator

from odradek.core.config.address import Address
from odradek.core.types import NodeId
from odradek.core.watchdog.network_faults import CUT_OFF, UNREACHABLE, NodeFault, named_nodes
from odradek.core.watchdog.peers import PATIENCE_CHECKS, PeerChecks


def faults(peers: PeerChecks, quorum_checks: int, interval_ms: int) -> Iterator[NodeFault]:
    """Yield the faults of this node's network, and the peers that it cannot reach. `quorum_checks` says for how many
    checks it has been in contact with the same active controller."""
    own_id = peers.broker.config.node_id
    if accusers := _accusers(peers):
        yield own_id, UNREACHABLE, f"runs, but cannot be reached by {named_nodes(accusers)}"
    if _is_cut_off(peers, quorum_checks, interval_ms):
        yield own_id, CUT_OFF, f"cannot connect to {named_nodes(peers.witnesses())}, although they run"
    else:
        for node, target in peers.silent_but_running().items():
            yield node, UNREACHABLE, f"runs, but cannot be reached at {Address(target.host, target.port)}"


def _accusers(peers: PeerChecks) -> list[NodeId]:
    """Return the witnesses that this node reaches and that cannot reach it, if they are the majority."""
    witnesses, unimpaired = peers.witnesses(), peers.unimpaired()
    reached = unimpaired.keys() - peers.silent(checks=1).keys()
    accusers = [node for node in witnesses if node in reached and unimpaired[node].cannot_reach_receiver]
    return accusers if 2 * len(accusers) > len(witnesses) else []


def _is_cut_off(peers: PeerChecks, quorum_checks: int, interval_ms: int) -> bool:
    """Return whether this node reaches none of several witnesses, although they run and reach each other.

    They run if their requests arrive, or if one controller has not fenced them for longer than a session. A node
    that exchanges no status with any peer cannot know whether the others are better off.
    """
    running = peers.silent_but_running()
    session_checks = max(PATIENCE_CHECKS, peers.broker.config.broker_session_timeout_ms // interval_ms + 2)
    if quorum_checks > session_checks and peers.known:
        running |= {node: target for node, target in peers.silent(session_checks).items() if target.listener}
    witnesses = peers.witnesses()
    statuses = [peers.known[node].status for node in witnesses if node in peers.known]
    if any(node in status.silent_nodes for status in statuses for node in witnesses):
        return False
    return len(witnesses) > 1 and all(node in running for node in witnesses)
