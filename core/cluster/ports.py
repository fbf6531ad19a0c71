"""These protocols are the views of the node for the machines that talk to other nodes (see `services.py`)."""

from typing import Any, Protocol

from odradek.core.base.machine import Out
from odradek.core.cluster.links import Links, Requester
from odradek.core.connections.session import Backlog
from odradek.core.log.log import Log
from odradek.core.quorum.controller import Controller
from odradek.core.quorum.image import Image
from odradek.core.quorum.ports import CommittedMetadata, ImageServices
from odradek.core.raft.raft import Raft
from odradek.core.raft.voters import Endpoint
from odradek.core.replica.ports import ReplicaServices
from odradek.core.types import Now, Offset


class PeerServices(ImageServices, Protocol):
    """What is needed to send a request to a broker, which may be this node."""

    links: Links
    """The connections to other nodes."""
    backlog: Backlog
    """The bytes of all requests that are being served, which include those that the node sends to itself."""


class ControllerClient(Protocol):
    """Sends requests to the active controller (see `Controllers`)."""

    def send_request(self, body: Any, timeout_ms: int, asker: Requester, now: Now, out: Out) -> None:
        """Send a request, and report the result to `asker` within `timeout_ms`."""


class QuorumState(CommittedMetadata, Protocol):
    """The metadata log, for a machine that must know where the active controller is, and how current this node is."""

    log: Log
    applied: Offset
    """The end of the records that are in the image."""
    raft: Raft | None
    """None until the log is loaded."""
    controller: Controller | None
    """Set while this node is the active controller."""

    @property
    def controller_address(self) -> Endpoint | None:
        """The address of the active controller, if it is known."""

    def expected(self, elections: bool = True) -> Image:
        """The image as it will be if all records of the log get committed."""


class ClusterServices(PeerServices, ReplicaServices, Protocol):
    """What is needed to act as a member of the cluster: to register, and to request decisions of the controller."""

    cluster_id: str
    epoch: int
    """The broker epoch of this process's registration; -1 until it is registered."""

    @property
    def metadata(self) -> QuorumState: ...
    @property
    def controllers(self) -> ControllerClient: ...
