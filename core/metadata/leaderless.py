"""This module warns the operator when the quorum has no leader for some time, and names the unreachable nodes.

It also reports controllers that belong to another cluster.

Invariant: each problem is reported once when it begins and once when it ends, however many requests fail.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from odradek.core.base.machine import Out
from odradek.core.errors import ErrorCode
from odradek.core.metadata.ports import MetadataServices
from odradek.core.raft.voters import Endpoint
from odradek.core.types import MS, Instant, Now

if TYPE_CHECKING:
    from odradek.core.raft.messages import QuorumResponse

WARN_AFTER_MS: Final = 5_000
"""How long the quorum may be without a leader before the warning. Elections take much less time."""

ENDPOINTS_MAX: Final = 100

NO_LEADER: Final = (
    "no controller leads the cluster, so nothing can be created or elected, and a node that starts serves no clients:"
    " start a majority of the controllers, or check controller.quorum.voters and the network"
)
HAS_LEADER: Final = "a controller leads the cluster"
FOREIGN: Final = (
    "a controller belongs to another cluster and rejects this node: if its address is right, give one of the two nodes"
    " a new data directory, formatted with the cluster id of the other (odradek format -t); keep the old directory,"
    " which may have the only copies of records"
)
NO_LONGER_FOREIGN: Final = "a controller belongs to this cluster now"


class LeaderlessWarning:
    """This machine watches the results of this node's requests to the quorum.

    `led()` returns whether this node leads the quorum, or receives responses from its leader.
    """

    __slots__ = ("_broker", "_foreign", "_led", "_silent", "_since", "_stopping", "_warned")

    def __init__(self, broker: MetadataServices, led: Callable[[], bool]) -> None:
        self._broker = broker
        self._led = led
        self._since: Instant | None = None
        """When it was first noticed that no leader is known."""
        self._warned = False
        """Whether the current lack of a leader has been logged."""
        self._stopping = False
        self._silent: dict[str, None] = {}
        """The addresses whose last request got no response."""
        self._foreign: dict[str, None] = {}
        """The addresses whose last response was INCONSISTENT_CLUSTER_ID."""

    def on_response(self, endpoint: Endpoint, body: QuorumResponse, now: Now, out: Out) -> None:
        """Record a response from the node at `endpoint`. Raft has already processed the response."""
        address = f"{endpoint.host}:{endpoint.port}"
        self._silent.pop(address, None)
        if body.error_code != ErrorCode.INCONSISTENT_CLUSTER_ID:
            if address in self._foreign:
                del self._foreign[address]
                out.note(NO_LONGER_FOREIGN, level="warning", controller=address)
        elif address not in self._foreign and len(self._foreign) < ENDPOINTS_MAX:
            self._foreign[address] = None
            out.note(FOREIGN, level="error", controller=address, cluster_id=self._broker.cluster_id)
        self._check(now, out)

    def on_no_response(self, endpoint: Endpoint, now: Now, out: Out) -> None:
        """Record that the node at `endpoint` did not respond."""
        if len(self._silent) < ENDPOINTS_MAX:
            self._silent[f"{endpoint.host}:{endpoint.port}"] = None
        self._check(now, out)

    def _check(self, now: Now, out: Out) -> None:
        if self._led():
            self._since = None
            if self._warned:
                self._warned = False
                out.note(HAS_LEADER, level="warning")
        elif self._since is None and not self._stopping:
            self._since = now.mono
            self._broker.timers.set(self, now.mono + WARN_AFTER_MS * MS)

    def expire(self, now: Now, out: Out) -> None:
        """Log a warning if the quorum still has no leader. If a leader was known in the meantime, do nothing: a later
        outage sets its own timer."""
        self._check(now, out)
        if self._since is not None and not self._warned and not self._stopping:
            self._warned = True
            out.note(NO_LEADER, level="warning", unanswered=",".join(self._silent))

    def stop(self) -> None:
        """This node stops: report nothing more."""
        self._stopping = True
        self._broker.timers.cancel(self)
