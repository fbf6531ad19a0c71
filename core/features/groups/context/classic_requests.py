"""This module defines the requests of the classic protocol as the rules of every type of group get them."""

from typing import NamedTuple

from odradek.core.coordinator.out import Ticket
from odradek.core.wire.membership import HeartbeatRequest, JoinGroupRequest, LeaveGroupRequest, SyncGroupRequest

Protocols = dict[str, bytes]
"""The protocols that a member supports, in its order of preference, with its metadata for each."""


class Client(NamedTuple):
    """The sender of a request: the client id of the header and the peer's address."""

    id: str
    host: str


class ParkedRequest(NamedTuple):
    """A parked request, and the API version that its response must have."""

    ticket: Ticket
    version: int


class Join(NamedTuple):
    """A decoded JoinGroup request that has passed all checks that do not depend on the group."""

    request: JoinGroupRequest
    version: int
    client: Client
    waiting: ParkedRequest
    protocols: Protocols
    rebalance_timeout_ms: int


ClassicRequest = Join | SyncGroupRequest | HeartbeatRequest | LeaveGroupRequest
"""A request of a member that uses the classic protocol."""
