"""This module chooses the addresses with which fixed voters become a dynamic quorum (`raft/conversion.py`).

Until the conversion, each node reaches a voter at the address in its own `controller.quorum.voters`. Afterwards all
nodes use the one address in the log, and there is no way back. The leader judges the addresses by the introductions
with which all connections between nodes begin (`admission`), and refuses the conversion if one is in doubt.

Invariant: each stored address is one at which that very voter has responded to another node, and by which every other
connected node knows the voter already. A sole voter may have no other node to respond to.
"""

from typing import NoReturn

from odradek.core.cluster.introduction import Introduction
from odradek.core.config.setting import shown
from odradek.core.errors import ErrorCode, Refused
from odradek.core.metadata.address_probes import is_voter
from odradek.core.metadata.addresses import address_text
from odradek.core.metadata.admission import NodeAdmission
from odradek.core.raft.reconfig import FEATURE
from odradek.core.raft.voters import Voter, VoterSet, voter_set


def with_tested_addresses(fixed: VoterSet, me: Voter, admission: NodeAdmission) -> VoterSet:
    """Return the voters with the addresses to store. `fixed` has those of the settings of the leader `me`, and the id
    of each voter's directory. Raises `Refused(INVALID_UPDATE_VERSION)`, with the setting to correct."""
    peers = admission.quorum_clients()
    tested = []
    for voter in fixed.voters:
        if voter.key == me.key:
            stored = _tested_leader(voter, me, peers) if len(fixed.voters) > 1 else voter
            advertised = [address_text(endpoint) for endpoint in me.endpoints]
        else:
            stored = voter
            advertised = list(_reached_follower(voter, me, peers, admission).addresses)
        for peer in peers:
            _check_name(stored, advertised, peer, is_peer_a_voter=peer.node_id in fixed.ids)
        tested.append(stored)
    return voter_set(*tested)


def _tested_leader(listed: Voter, me: Voter, peers: list[Introduction]) -> Voter:
    """Return the leader with the address of its own list of voters, or else with that of its listener: whichever
    another node has connected to. No other address is taken from an introduction, which needs no login."""
    dialled = [peer.dialled_address for peer in peers]
    own_listener = tuple(endpoint for endpoint in me.endpoints if endpoint.name == listed.endpoints[0].name)
    for endpoint in (*listed.endpoints, *own_listener):
        if address_text(endpoint) in dialled:
            return listed._replace(endpoints=(endpoint,))
    _refuse(
        f"no other node has reached voter {me.key.id} at {address_text(listed.endpoints[0])}. Give it the address that "
        "they use, in its own controller.quorum.voters and advertised.listeners, and restart it."
    )


def _reached_follower(voter: Voter, me: Voter, peers: list[Introduction], admission: NodeAdmission) -> Introduction:
    """Return the introduction with which a follower has responded at its address in the leader's settings. An
    earlier process of that follower does not count, because the node may have moved since."""
    found = admission.reached_voters.get(voter.key.id)
    running = [peer.incarnation_id for peer in peers]
    if found is None or not is_voter(found, voter) or found.incarnation_id not in running:
        _refuse(
            f"voter {voter.key.id} has not responded to node {me.key.id} at {address_text(voter.endpoints[0])}. "
            f"Unless it has just started, correct controller.quorum.voters of node {me.key.id}, and restart that node."
        )
    return found


def _check_name(voter: Voter, advertised: list[str], peer: Introduction, is_peer_a_voter: bool) -> None:
    """Refuse if `peer` knows the voter by another address than the one that it will have to use.

    After the conversion, a voter replaces its stored address with the one that it advertises, once another voter has
    reached it there. That says nothing about a broker, which must therefore know the advertised address too.
    """
    node, stored = voter.key.id, address_text(voter.endpoints[0])
    named = next((entry.partition("@")[2] for entry in peer.fixed_voters if entry.startswith(f"{node}@")), None)
    if named is None or peer.node_id == node:
        return
    knows = f"node {peer.node_id} knows voter {node} as {shown(named)}"
    if named != stored:
        _refuse(
            f"{knows}, but would have to reach it at {stored}. Give that voter one address in controller.quorum.voters "
            "of all nodes, and restart those that you change."
        )
    if not is_peer_a_voter and advertised and named not in advertised:
        _refuse(
            f"{knows}, but that voter advertises {shown(advertised[0])}. Put the first address into its "
            "advertised.listeners, and restart it."
        )


def _refuse(why: str) -> NoReturn:
    raise Refused(ErrorCode.INVALID_UPDATE_VERSION, f"{FEATURE} cannot be raised, because {why}")
