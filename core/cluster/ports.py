"""These protocols are the views of the node for the machines that talk to other nodes (see `services.py`)."""

from typing import Protocol

from odradek.core.base.machine import Out
from odradek.core.cluster.links import Links, Requester
from odradek.core.connections.backlog import Backlog
from odradek.core.controller.controller import Controller
from odradek.core.controller.state.image import Image
from odradek.core.controller.state.ports import CommittedMetadata, ImageServices
from odradek.core.log.partition.log import Log
from odradek.core.raft.raft import Raft
from odradek.core.raft.voters import Endpoint
from odradek.core.replica.ports import ReplicaServices
from odradek.core.types import Now, Offset


class PeerServices(ImageServices, Protocol):
    """This protocol lists the parts of a node that are needed to send a request to a broker, which may be this node."""

    links: Links
    """The connections to other nodes."""
    backlog: Backlog
    """The bytes of all requests that are being served, which include those that the node sends to itself."""


class ControllerClient(Protocol):
    """Sends requests to the active controller (see `Controllers`)."""

    def send_request(self, body: object, timeout_ms: int, requester: Requester, now: Now, out: Out) -> None:
        """Send a request, and report the result to `requester` within `timeout_ms`."""


class QuorumState(CommittedMetadata, Protocol):
    """This protocol is a view of the metadata log, for code that must know where the active controller is, and how far
    this node has applied the log."""

    log: Log
    applied: Offset
    """The offset after the last record of the metadata log that is applied to this node's metadata image."""
    raft: Raft | None
    """This node's Raft state machine for the metadata log; None until that log is loaded."""
    controller: Controller | None
    """The controller's state machine while this node is the active controller; otherwise None."""

    @property
    def controller_address(self) -> Endpoint | None:
        """The address of the active controller, if it is known."""

    def image_with_uncommitted(self, elections: bool = True) -> Image:
        """The image as it will be if all records of the log get committed."""


class ClusterServices(PeerServices, ReplicaServices, Protocol):
    """This protocol lists the parts of a node that a member of the cluster needs: to register, and to request decisions
    of the controller."""

    cluster_id: str
    epoch: int
    """The broker epoch of this process's registration; -1 until it is registered."""

    @property
    def metadata(self) -> QuorumState: ...
    @property
    def controllers(self) -> ControllerClient: ...
