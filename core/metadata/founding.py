"""`FoundingGuard` keeps a node whose disk was replaced from serving as a second cluster with the id of the first.

Settings that name only this node do not show whether it is new, because a quorum may have grown from it. There are two
rules:

1. A directory that was formatted with `--no-initial-controllers` founds no quorum (`machine_settings.first_voters`).
   The guard only logs why such a node waits.
2. A sole voter that has founded a cluster halts when it meets a larger quorum of another history with its cluster id.
   It first writes `SECOND_CLUSTER_FILE`, so that it does not serve after a restart either.

The two meet when a node of the larger quorum connects to the address that it has for the sole voter, or when the sole
voter probes its bootstrap servers. Each side then sends an *introduction*, with its node id, its era and its number of
voters. Any client could send one before its login, so an introduction in a request counts only if the connection has
the rights of a node. With SASL, the node of the larger quorum therefore sends it again in a probe, which logs in first.

Invariant: only a sole voter of era 0 is stopped, and never by its own history or by a copy of it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from odradek.core.base.machine import Out
from odradek.core.base.observations import FaultKind, Observed
from odradek.core.cluster.introduction import Introduction, may_meet, shown_address
from odradek.core.connections.session import Session
from odradek.core.controller.era import Origin, era_in
from odradek.core.effects import Replace
from odradek.core.metadata.addresses import address_text
from odradek.core.metadata.ports import MetadataServices
from odradek.core.raft.voters import Endpoint
from odradek.core.security.acl import CLUSTER_NAME, Operation, ResourceType
from odradek.core.types import MS, Instant, NodeId, Now

if TYPE_CHECKING:
    from odradek.core.metadata.admission import AdmissionHost, NodeAdmission
    from odradek.core.metadata.metadata_log import MetadataLog

SECOND_CLUSTER_FILE: Final = "second-cluster"
"""The file with which a stopped sole voter refuses to start. Its content is one sentence for the operator."""

PROBE_MS: Final = 2_000
"""The timeout of a probe, and the time between two rounds of probes."""
SEARCH_MS: Final = 60_000
"""For how long after its start a sole voter probes its bootstrap servers. They may be gone for good."""
WAIT_LOGGED_AFTER_MS: Final = 5_000
REPORTED_MS: Final = 3_600_000
"""For how long health reports a second cluster, which is not met again once it has halted."""

WAITS_FOR_QUORUM: Final = (
    "this node founds no quorum, because its data directory was formatted with --no-initial-controllers, and it has"
    " found none to join: name the running controllers in controller.quorum.bootstrap.servers, and restart it. To begin"
    " a new cluster instead, empty the directory, and format it with --standalone and a new cluster id"
)
SECOND_CLUSTER: Final = FaultKind(
    "second-cluster",
    "The larger quorum has none of the records that this node has acknowledged: keep its data directory if you need "
    "them. To let the node join, give it an empty directory, format that with --no-initial-controllers, and "
    "name the other controllers in controller.quorum.bootstrap.servers. If it is meant to be a cluster of its own, "
    f"correct the addresses in the settings, and delete the file {SECOND_CLUSTER_FILE} in its data directory.",
)
STOPPED_EARLIER: Final = (
    f"this node has founded a second cluster, and has met a larger quorum with its cluster id, which the file "
    f"{SECOND_CLUSTER_FILE} names. {SECOND_CLUSTER.advice}"
)


def is_sole_founder(node: Introduction) -> bool:
    """Whether this is the only voter of a cluster that was neither recovered nor forked."""
    return node.is_voter and node.voter_count == 1 and node.era.origin == Origin.FOUNDING


def must_halt(node: Introduction, other: Introduction) -> bool:
    """Whether `node` has founded a second cluster beside the larger quorum of `other`."""
    if not is_sole_founder(node) or other.voter_count <= 1 or node.cluster_id != other.cluster_id:
        return False
    is_ancestor_of_other = any(ancestor.id == node.era.era_id for ancestor in era_in(other.era).history)
    return not is_ancestor_of_other and not may_meet(node, other)


class FoundingGuard:
    """This machine has both sides of the second rule: the sole voter halts, and the larger quorum reports it."""

    __slots__ = ("_admission", "_broker", "_host", "_is_notifying", "_metadata", "_search_ends", "_why_stopped")

    def __init__(
        self, broker: MetadataServices, metadata: MetadataLog, admission: NodeAdmission, host: AdmissionHost
    ) -> None:
        self._broker = broker
        self._metadata = metadata
        self._admission = admission
        self._host = host
        self._search_ends: Instant = 0
        """When this node stops probing its bootstrap servers."""
        self._is_notifying = False
        """Whether a probe to a second cluster is in flight."""
        self._why_stopped = ""
        """The message with which this node halts; empty unless it has met a larger quorum."""

    def start(self, now: Now, out: Out) -> None:
        """Begin to wait for a quorum, or to look for a larger one, if either applies to this node."""
        self._search_ends = now.mono + SEARCH_MS * MS
        if not self._lacks_quorum():
            self._search(now, out)
        else:
            self._broker.timers.set(self, now.mono + (0 if self._broker.config.alone else WAIT_LOGGED_AFTER_MS * MS))

    def expire(self, now: Now, out: Out) -> None:
        """Log why this node waits, or send the next round of probes."""
        if self._lacks_quorum():
            out.note(WAITS_FOR_QUORUM, level="warning", bootstrap_servers=",".join(map(address_text, self._servers)))
        else:
            self._search(now, out)

    def _lacks_quorum(self) -> bool:
        """Whether this node must not found a quorum, and has never been part of one."""
        assert self._metadata.raft is not None
        is_empty = not self._metadata.raft.voters.ids and not self._metadata.has_quorum_leader
        return is_empty and not self._broker.identity.may_found_quorum

    @property
    def _servers(self) -> list[Endpoint]:
        return [Endpoint("", host, port) for host, port in self._broker.config.controller_quorum_bootstrap_servers]

    @property
    def _is_searching(self) -> bool:
        """Whether this node is a sole founder, although its settings name other controllers."""
        config = self._broker.config
        names_others = bool(config.controller_quorum_bootstrap_servers) and not config.alone
        return names_others and is_sole_founder(self._admission.own())

    def _search(self, now: Now, out: Out) -> None:
        if now.mono >= self._search_ends or not self._is_searching:
            return
        own_addresses = self._admission.own().addresses
        for server in self._servers:
            if address_text(server) not in own_addresses:
                self._admission.probe(server, PROBE_MS, self._server_probed, now, out)
        self._broker.timers.set(self, now.mono + PROBE_MS * MS)

    def _server_probed(self, found: Introduction | None, now: Now, out: Out) -> None:
        if found is not None and must_halt(self._admission.own(), found):
            self._stop(found, out)

    # Other histories that this node meets ------------------------------------------------------------------------

    def on_refused_request(self, session: Session, peer: Introduction, out: Out) -> None:
        """Handle the introduction of a node of another history that has connected to this one."""
        own = self._admission.own()
        if must_halt(own, peer) and self._has_rights_of_a_node(session):
            self._stop(peer, out)
        elif must_halt(peer, own) and self._has_rights_of_a_node(session):
            self._report(peer, out)

    def _has_rights_of_a_node(self, session: Session) -> bool:
        config = self._broker.config
        if session.listener not in (config.inter_broker_listener_name, *config.controller_listener_names):
            return False
        is_logged_in = session.gate is None
        return is_logged_in and self._broker.authorizer.allows(
            session, Operation.CLUSTER_ACTION, ResourceType.CLUSTER, CLUSTER_NAME
        )

    def on_refusal(self, peer: Introduction, out: Out) -> None:
        """Handle the introduction of a node of another history to which this one has connected."""
        if not must_halt(peer, self._admission.own()):
            return
        self._report(peer, out)
        address = self._admission.known_address(NodeId(peer.node_id))
        if address is not None and self._broker.config.secured and not self._is_notifying:
            self._is_notifying = True
            self._broker.soon(lambda now, out: self._admission.probe(address, PROBE_MS, self._notified, now, out), out)

    def _notified(self, found: Introduction | None, now: Now, out: Out) -> None:
        self._is_notifying = False

    def _report(self, founder: Introduction, out: Out) -> None:
        detail = f"at {shown_address(founder)} has founded a second cluster with the id of this one"
        out.emit(Observed(founder.node_id, SECOND_CLUSTER, detail, REPORTED_MS))

    def on_admitted(self, peer: Introduction, out: Out) -> None:
        """End the report of a node that has joined this history."""
        if peer.has_history and (peer.node_id, SECOND_CLUSTER.name) in self._broker.observations.current:
            out.emit(Observed(peer.node_id, SECOND_CLUSTER, "", 0))

    # Stopping ----------------------------------------------------------------------------------------------------

    def _stop(self, larger: Introduction, out: Out) -> None:
        """Take no more requests, and halt when the reason is on the disk."""
        if self._why_stopped:
            return
        evidence = (
            f"node {larger.node_id} at {shown_address(larger)} belongs to a quorum of {larger.voter_count} voters "
            "with the same cluster id."
        )
        self._why_stopped = f"this node has founded a second cluster: {evidence} {SECOND_CLUSTER.advice}"
        self._broker.outdated = True
        out.do(Replace(SECOND_CLUSTER_FILE, f"{evidence}\n".encode(), self._broker.expect_write(self)))

    def write_done(self, ticket: int, now: Now, out: Out) -> None:
        """Halt, now that the next start will refuse too (see `FileWriter`)."""
        self._host.halt(self._why_stopped, out)

    def write_failed(self, ticket: int, why: str, now: Now, out: Out) -> None:
        """Halt although the file is missing (see `FileWriter`)."""
        warning = f"Do not restart the node as it is: the file {SECOND_CLUSTER_FILE} cannot be written ({why})."
        self._host.halt(f"{self._why_stopped} {warning}", out)
