"""This module defines the voters of the quorum, their addresses, and the size of a majority.

Invariant: a voter is a pair of node id and directory id (KIP-853).  A node that restarts with an empty disk is another
replica, without the vote of the old one.
"""

from __future__ import annotations

from typing import NamedTuple

from odradek.core.types import NodeId

NO_DIRECTORY = bytes(16)
"""The directory id of a voter that is identified by its node id alone (a static set, `kraft.version` 0)."""

NO_NODE = NodeId(-1)


DYNAMIC_VOTERS = 1
"""The lowest `kraft.version` in which the voters can be changed (KIP-853)."""

QUORUM_VERSIONS = (0, DYNAMIC_VOTERS)
"""The lowest and highest `kraft.version` that this code supports."""


class ReplicaKey(NamedTuple):
    """A replica is identified by its node id, and by the id of the directory that holds its log."""

    id: NodeId
    directory: bytes = NO_DIRECTORY


def matches(voter: ReplicaKey, other: ReplicaKey) -> bool:
    """Whether the replica `other` is the voter `voter`. The node ids must be equal, and so must the directory ids if
    the voter has one (KAFKA-14077: the node id alone is not sufficient)."""
    return voter.id == other.id and voter.directory in (NO_DIRECTORY, other.directory)


class Endpoint(NamedTuple):
    """The address of a node's listener."""

    name: str
    host: str
    port: int


Endpoints = tuple[Endpoint, ...]


def has_new_address(reported: Endpoints, known: Endpoints) -> bool:
    """Whether `reported` would replace the `known` endpoints of a node with a host and port that these lack."""
    addresses = [(endpoint.host, endpoint.port) for endpoint in known]
    return bool(known) and any((endpoint.host, endpoint.port) not in addresses for endpoint in reported)


class Voter(NamedTuple):
    """A voter, its addresses, and the lowest and highest `kraft.version` that it supports."""

    key: ReplicaKey
    endpoints: Endpoints = ()
    versions: tuple[int, int] = QUORUM_VERSIONS


class VoterSet(NamedTuple):
    """All voters, in the order of their node ids; each id occurs once."""

    voters: tuple[Voter, ...] = ()

    @property
    def ids(self) -> tuple[NodeId, ...]:
        return tuple(voter.key.id for voter in self.voters)

    @property
    def majority(self) -> int:
        return len(self.voters) // 2 + 1

    def of(self, node: NodeId) -> Voter | None:
        """Return the voter with this node id, whatever its directory id, or None if there is none."""
        for voter in self.voters:
            if voter.key.id == node:
                return voter
        return None

    def has(self, key: ReplicaKey) -> bool:
        """Whether this replica is a voter, judged by both its node id and its directory id."""
        voter = self.of(key.id)
        return voter is not None and matches(voter.key, key)

    def endpoints_of(self, node: NodeId) -> Endpoints:
        voter = self.of(node)
        return () if voter is None else voter.endpoints

    def adding(self, voter: Voter) -> VoterSet:
        assert self.of(voter.key.id) is None, voter
        return voter_set(*self.voters, voter)

    def removing(self, key: ReplicaKey) -> VoterSet | None:
        """The set without this replica; None when it is not a voter, or the only one."""
        kept = tuple(voter for voter in self.voters if not matches(voter.key, key))
        return None if len(kept) == len(self.voters) or not kept else VoterSet(kept)

    def updating(self, voter: Voter) -> VoterSet | None:
        """The set with new addresses and versions of a replica; None when it is not a voter."""
        if not self.has(voter.key):
            return None
        return voter_set(*(other for other in self.voters if other.key.id != voter.key.id), voter)


def voter_set(*voters: Voter) -> VoterSet:
    """Return a `VoterSet` of these voters, sorted by node id."""
    return VoterSet(tuple(sorted(voters, key=lambda voter: voter.key.id)))
