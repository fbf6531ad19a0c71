"""These protocols are the views of the node for the machines that accept connections and check logins (see
`services.py`)."""

from collections.abc import Iterable
from typing import TYPE_CHECKING, Protocol

from odradek.core.base.machine import Out
from odradek.core.connections.session import Backlog, Call, Parked, Session
from odradek.core.connections.throttling import Throttler
from odradek.core.quorum.identity import Identity
from odradek.core.quorum.ports import CommittedMetadata, ImageServices
from odradek.core.quorum.records import Metadata
from odradek.core.security.access import AccessRules
from odradek.core.types import ConnId, Now

if TYPE_CHECKING:
    from odradek.core.connections.authenticator import Authenticator


class AcceptorServices(ImageServices, Protocol):
    """What is needed to open and close the sessions of clients and of other nodes."""

    sessions: dict[ConnId, Session]
    hosts: dict[str, int]
    """The number of open connections from each peer address."""
    accepted: dict[str, int]
    """The number of connections that each listener has accepted."""
    closed: dict[str, int]
    """The number of those connections that have been closed, by listener."""
    backlog: Backlog
    parked: dict[Call, Parked]
    access: AccessRules
    throttler: Throttler
    authenticator: "Authenticator | None"
    """The node's authenticator, or None if the node uses none of TLS, SASL and delegation tokens."""

    def listener_at(self, local: tuple[str, int]) -> tuple[str, bool]:
        """The name of the listener with this address, and whether it is a listener of the controllers."""

    def unpark(self, call: Call) -> None:
        """End the waiting of a call."""

    def node_disconnected(self, conn: ConnId, now: Now, out: Out) -> None:
        """Report that a connection to a listener of the controllers has closed."""

    def session_closed(self, conn: ConnId, now: Now, out: Out) -> None:
        """Report that a session has ended, and that its parked calls were abandoned."""


class CredentialMetadata(CommittedMetadata, Protocol):
    """The metadata log, for a login, which must also see credentials that are not known to be committed."""

    @property
    def tail(self) -> Iterable[Metadata]:
        """The records of the log that follow those in the image."""


class LoginServices(ImageServices, Protocol):
    """What is needed to authenticate a connection."""

    identity: Identity
    """The identity of the data directory, with the users that it was formatted with."""

    @property
    def metadata(self) -> CredentialMetadata: ...

    def reply(self, call: Call, body: object, out: Out) -> None:
        """Send the response to a call."""
