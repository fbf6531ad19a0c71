"""This module holds one member of a classic group in memory: what it sent when it joined, and its parked requests.

Invariant: at most one JoinGroup and one SyncGroup of a member are parked at any time.
"""

from odradek.core.features.groups.context.classic_requests import Client, ParkedRequest, Protocols
from odradek.core.features.groups.stored.memory_budget import MEMBER_OVERHEAD
from odradek.core.features.groups.stored.schema import MemberMetadata
from odradek.core.wire.membership import JoinGroupRequest


class GroupMember:
    """A member of a classic group."""

    __slots__ = (
        "assignment",
        "client",
        "id",
        "instance_id",
        "is_new",
        "join",
        "protocols",
        "rebalance_timeout_ms",
        "session_timeout_ms",
        "sync",
        "weight",
    )

    def __init__(
        self,
        member_id: str,
        instance_id: str | None,
        client: Client,
        session_timeout_ms: int,
        rebalance_timeout_ms: int,
        protocols: Protocols,
    ) -> None:
        self.id = member_id
        self.instance_id = instance_id
        self.client = client
        self.session_timeout_ms = session_timeout_ms
        self.rebalance_timeout_ms = rebalance_timeout_ms
        self.protocols = protocols
        self.assignment = b""
        self.is_new = False
        """Whether the member has not yet received its first generation, so that it cannot have sent a heartbeat."""
        self.join: ParkedRequest | None = None
        """The member's parked JoinGroup, if any."""
        self.sync: ParkedRequest | None = None
        """The member's parked SyncGroup, if any."""
        self.weight = weight_of(client, instance_id, protocols)
        """The bytes that its group charges to the memory budget for this member."""

    def metadata(self, protocol: str | None) -> bytes:
        """The member's metadata for a protocol; empty for a protocol that it does not support."""
        return b"" if protocol is None else self.protocols.get(protocol, b"")

    def has_protocols(self, protocols: Protocols) -> bool:
        """Whether the protocols are the ones that the member joined with, in the same order of preference."""
        return list(self.protocols.items()) == list(protocols.items())

    def stored(self, protocol: str | None) -> MemberMetadata:
        """The member as the group's record contains it."""
        return MemberMetadata(
            member_id=self.id,
            group_instance_id=self.instance_id,
            client_id=self.client.id,
            client_host=self.client.host,
            rebalance_timeout=self.rebalance_timeout_ms,
            session_timeout=self.session_timeout_ms,
            subscription=self.metadata(protocol),
            assignment=self.assignment,
        )


def weight_of(client: Client, instance_id: str | None, protocols: Protocols) -> int:
    """Estimate the memory of a member in bytes: the data that it sent, plus a fixed overhead.

    Characters count twice, because a Python string may take two bytes for each byte that was received.
    """
    strings = len(client.id) + len(instance_id or "") + sum([len(name) for name in protocols])
    return MEMBER_OVERHEAD + 2 * strings + sum([len(metadata) for metadata in protocols.values()])


def restored(stored: MemberMetadata, protocol: str | None) -> GroupMember:
    """Rebuild a member from its group's record.  The record has only the protocol that the group chose."""
    member = GroupMember(
        stored.member_id,
        stored.group_instance_id,
        Client(stored.client_id, stored.client_host),
        stored.session_timeout,
        stored.rebalance_timeout,
        {} if protocol is None else {protocol: bytes(stored.subscription)},
    )
    member.assignment = bytes(stored.assignment)
    return member


def protocols_of(request: JoinGroupRequest) -> Protocols:
    """Return the protocols of a JoinGroup request. If two have the same name, the first one is used, as in Kafka."""
    protocols: Protocols = {}
    for protocol in request.protocols:
        protocols.setdefault(protocol.name, bytes(protocol.metadata))
    return protocols
