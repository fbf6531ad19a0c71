"""These protocols are the views of the node for the machines that accept connections and check logins (see
`services.py`)."""

from collections.abc import Iterable
from typing import TYPE_CHECKING, Protocol

from odradek.core.base.client_notes import ClientNotes
from odradek.core.base.machine import Out
from odradek.core.connections.backlog import Backlog
from odradek.core.connections.session import Call, Parked, Session
from odradek.core.connections.throttling import Throttler
from odradek.core.controller.state.identity import Identity
from odradek.core.controller.state.ports import CommittedMetadata, ImageServices
from odradek.core.controller.state.records import MetadataRecord
from odradek.core.security.access import AccessRules
from odradek.core.types import ConnId, Now

if TYPE_CHECKING:
    from odradek.core.connections.authenticator import Authenticator


class AcceptorServices(ImageServices, Protocol):
    """This protocol lists the parts of a node that are needed to open and close the sessions of clients and of other
    nodes."""

    sessions: dict[ConnId, Session]
    connections_by_host: dict[str, int]
    """The number of open connections of clients from each peer address."""
    accepted_connections: dict[str, int]
    """The number of connections that each listener has accepted."""
    closed_connections: dict[str, int]
    """The number of accepted connections that have been closed since, by listener."""
    connections_turned_away: int
    """How many connections that may have been those of other nodes a limit has closed."""
    backlog: Backlog
    parked: dict[Call, Parked]
    access: AccessRules
    throttler: Throttler
    authenticator: Authenticator | None
    """The node's authenticator, or None if the node uses none of TLS, SASL and delegation tokens."""

    def listener_at(self, local: tuple[str, int], name: str) -> tuple[str, bool]:
        """The name of the listener with this address, and whether it is a listener of the controllers."""

    def unpark(self, call: Call) -> None:
        """Remove a request from those that are parked, that is, waiting for a condition or for their timeout."""

    def node_disconnected(self, conn: ConnId, now: Now, out: Out) -> None:
        """Report that a connection to a listener of the controllers has closed."""

    def input_ended(self, conn: ConnId, now: Now, out: Out) -> None:
        """A client that still waits for responses will send no further request."""

    def session_closed(self, conn: ConnId, now: Now, out: Out) -> None:
        """Report that a session has ended, and that its parked calls were abandoned."""


class CredentialMetadata(CommittedMetadata, Protocol):
    """This protocol is the view of the metadata log for SASL logins. It includes the records that are not known to be
    committed, because controllers log in to one another before any is."""

    @property
    def tail(self) -> Iterable[MetadataRecord]:
        """The records at the end of the metadata log that are not yet applied to the metadata image."""


class LoginServices(ImageServices, Protocol):
    """This protocol lists the parts of a node that are needed to authenticate a connection."""

    identity: Identity
    """The identity of the data directory, with the users that it was formatted with."""
    ready: bool
    """Whether this node serves as a broker."""
    client_notes: ClientNotes

    @property
    def metadata(self) -> CredentialMetadata: ...

    def reply(self, call: Call, body: object, out: Out) -> None:
        """Send the response to a call."""
