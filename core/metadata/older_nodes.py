"""`OlderNodes` keeps a node with old data from taking over a cluster whose other nodes run a release that is too old.

A controller raises a stored level below `level.OLDEST` by itself (see `features.bootstrap`). That is right if all nodes
were stopped and have this release now. But a node that still runs a release without that level would halt at the
record, and could never be started with its release again. So while the stored level is that low:

* This node stops when it meets such a node. Each connection begins with ApiVersions, whose response has the peer's
  levels, so no such voter is ever sent a request for its vote.
* It does not act as the active controller before it has probed all registered nodes, because a sole voter needs no
  vote. A node that does not respond counts as stopped, so a dead one does not hold up the others.

Invariant: the level is not raised to `level.OLDEST` while a registered node that lacks it responds to this one.
"""

from collections.abc import Callable, Iterator
from typing import Final

from odradek.core.base.machine import Out
from odradek.core.cluster.identity_probe import IdentityProbe
from odradek.core.cluster.introduction import Introduction, read_introduction
from odradek.core.cluster.links import versions_request
from odradek.core.controller.state import level
from odradek.core.controller.state.image import Image
from odradek.core.metadata.addresses import address_text
from odradek.core.metadata.ports import MetadataServices
from odradek.core.raft.voters import Endpoint
from odradek.core.types import Now
from odradek.core.wire.versions import ApiVersionsResponse

PROBE_MS: Final = 4_000

TOO_OLD: Final = (
    "the node at {address} runs a release that lacks level {oldest} of {feature}, and this release cannot run beside "
    "it. The cluster is unchanged, and the earlier release still starts on this node. Either install release "
    "0.{oldest} on all nodes and run 'odradek cluster upgrade' first, or stop all nodes and start all with this "
    "release. Either ends the way back to the earlier release"
)


class OlderNodes:
    """This machine exists only on a node that has started on metadata below `level.OLDEST`.

    `stop` halts the node with a message. `probed` is called when the last probe has ended without such a stop.
    """

    __slots__ = ("_broker", "_has_met_one", "_in_flight", "_probed", "_stop")

    def __init__(
        self, broker: MetadataServices, stop: Callable[[str, Out], None], probed: Callable[[Now, Out], None]
    ) -> None:
        self._broker = broker
        self._stop = stop
        self._probed = probed
        self._in_flight = 0
        self._has_met_one = False

    @property
    def may_be_running(self) -> bool:
        """Whether a node that is too old was met, or some registered node has yet to respond to its probe."""
        return self._has_met_one or self._in_flight > 0

    def probe_all(self, stored: Image, lane: str, introduce: Callable[[Endpoint], bytes], now: Now, out: Out) -> None:
        """Probe each other node that is registered in `stored`, on a lane whose name begins with `lane`."""
        for number, address in enumerate(self._addresses(stored)):
            self._in_flight += 1
            probe = _ReleaseProbe(self, self._broker, f"{lane}release-{number}", address)
            probe.send(versions_request(introduce(address)), PROBE_MS, now, out)

    def _addresses(self, stored: Image) -> Iterator[Endpoint]:
        config = self._broker.config
        between_nodes = (config.inter_broker_listener_name, *config.controller_listener_names)
        for nodes in (stored.brokers, stored.controllers):
            for node_id, node in nodes.items():
                # The settings of a dedicated controller need not name the inter-broker listener.
                named = [listener for listener in node.endpoints if listener.name in between_nodes]
                if node_id != config.node_id:
                    yield from (Endpoint(found.name, found.host, found.port) for found in named or node.endpoints)

    def probe_ended(self, found: Introduction | None, now: Now, out: Out) -> None:
        self._in_flight -= 1
        if not self.may_be_running:
            self._probed(now, out)

    def refuses(self, address: Endpoint, response: ApiVersionsResponse, is_voter: bool, out: Out) -> bool:
        """Stop this node, and return True, if the response comes from a node of this cluster that is too old.

        A stranger may have the registered address of a dead broker by now. So the peer must name this cluster, unless
        it has the address of a voter: the oldest releases send no introduction.
        """
        peer = read_introduction(response.introduction)
        is_member = is_voter if peer is None else peer.cluster_id == self._broker.cluster_id
        has_level = any(
            feature.name == level.FEATURE and feature.max_version >= level.OLDEST
            for feature in response.supported_features
        )
        if has_level or not is_member or level.reached(self._broker.metadata.image, level.OLDEST):
            return False
        self._has_met_one = True
        self._stop(TOO_OLD.format(address=address_text(address), oldest=level.OLDEST, feature=level.FEATURE), out)
        return True


class _ReleaseProbe(IdentityProbe):
    """An identity probe that also shows the levels in the response to `OlderNodes`."""

    __slots__ = ("_older_nodes",)

    def __init__(self, older_nodes: OlderNodes, broker: MetadataServices, lane: str, address: Endpoint) -> None:
        super().__init__(broker.links, lane, address, older_nodes.probe_ended)
        self._older_nodes = older_nodes

    def on_response(self, body: ApiVersionsResponse, now: Now, out: Out) -> None:
        self._older_nodes.refuses(self._address, body, is_voter=False, out=out)
        super().on_response(body, now, out)
