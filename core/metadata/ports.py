"""This module declares the protocol that lists what the metadata log and the active controller may use of their node
(see `services.py`)."""

from collections.abc import Callable
from typing import Protocol

from odradek.core.base.machine import Out
from odradek.core.cluster.ports import PeerServices
from odradek.core.connections.session import Call, Session
from odradek.core.controller.state.identity import Identity
from odradek.core.security.access import AccessRules
from odradek.core.services import DiskServices
from odradek.core.types import ConnId, Now


class MetadataServices(PeerServices, DiskServices, Protocol):
    """What is needed to keep the metadata log, to take part in its quorum, and to answer the requests of the quorum."""

    cluster_id: str
    identity: Identity
    ready: bool
    """Whether this node serves as a broker."""
    access: AccessRules
    """The ACLs and quotas of the node, which the image updates in place."""
    sessions: dict[ConnId, Session]

    def reply(self, call: Call, body: object, out: Out) -> None:
        """Send the response to a call."""

    def unpark(self, call: Call) -> None:
        """End the waiting of a call."""

    def soon(self, action: Callable[[Now, Out], None], out: Out) -> None:
        """Call `action` after the caller has returned."""
