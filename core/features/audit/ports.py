"""This protocol is the view of the node for the audit log (see `services.py`)."""

from typing import TYPE_CHECKING, Protocol

from odradek.core.cluster.ports import QuorumState
from odradek.core.features.feature import FeatureServices
from odradek.core.replica.leader import Leader
from odradek.core.security.authorizer import Authorizer
from odradek.core.services import NodeServices

if TYPE_CHECKING:
    from odradek.core.connections.authenticator import Authenticator


class AuditServices(NodeServices, FeatureServices, Protocol):
    """The timers of a node, and the parts from which the values before and after a change are read."""

    authenticator: Authenticator | None
    authorizer: Authorizer
    log_level: str
    """The log level that a client has set; empty if none has."""

    @property
    def metadata(self) -> QuorumState: ...

    def local_leader(self, name: str, index: int) -> Leader | None:
        """Return the leader of a partition if this node leads it."""
