"""This module elects the registry instance that writes to the topic.

The instances join a Kafka group with the protocol `sr`, as Confluent's instances do. The metadata of the members and
their assignments are JSON.

Invariant: `Election.term` is None while the group is rebalancing.
"""

import json
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any, NamedTuple
from urllib.parse import urlsplit

from odradek.io.client import Client
from odradek.io.client.member import GroupMember, Role
from odradek.io.web.registry.rules.records import encoded
from odradek.io.web.site import url_of

DUPLICATE_URLS = 1
SESSION_TIMEOUT_MS = 10_000
HEARTBEAT_S = 1.0


class Term(NamedTuple):
    """The result of an election."""

    name: str
    """The generation of the group and the member id of the leader. Generations repeat after a group has expired."""
    url: str
    """The URL of the leader."""
    own: bool
    """True if this instance is the leader."""
    began_at: float
    """The monotonic time at which this instance has learned the result."""


class Election:
    """The membership of this instance in the group that elects the leader. `url` is where other instances reach this
    instance, and `say` logs a line."""

    def __init__(
        self, client: Client, group: str, url: str, *, eligible: bool, session_ms: int, say: Callable[[str], None]
    ) -> None:
        self.url = url
        self.eligible = eligible
        self.term: Term | None = None
        self.vacancy = ""
        """Why the last election chose no leader."""
        self._say = say
        self._joined = False
        self._last_status = url
        """The election result that was logged last: the leader's URL, or the reason why there is no leader. It is kept
        so that only changes are logged."""
        self.heartbeat_s = min(HEARTBEAT_S, session_ms / 6000)
        self._member = GroupMember(client, group, (), Role("sr", "v0", identity(url, eligible), elect, session_ms, 0))

    def step(self) -> None:
        """Send a heartbeat, and join if that is necessary.  Raises `ClientError`."""
        if self._joined and self._member.beat():
            return
        self.term, self.vacancy, self._joined = None, "", False
        self._member.join()
        generation, own_id, assignment = self._member.synced
        result = _document(assignment)
        self._joined = True
        url = _url(result.get("master_identity"))
        if result.get("error"):
            self.vacancy = "two instances have the same URL: give each its own with --advertise"
        elif url is None:
            self.vacancy = "no instance is eligible: start one without --follower"
        else:
            leader_id = result.get("master")
            self.term = Term(f"{generation} {leader_id!s:.300}", url, leader_id == own_id, time.monotonic())
        if (status := self.vacancy or str(url)) != self._last_status:
            self._last_status = status
            self._say(f"there is no leader: {status}" if self.vacancy else f"the leader is {status}")

    def leave(self) -> None:
        self.term = None
        self._member.leave()


def identity(url: str, eligible: bool) -> bytes:
    """Return the member metadata with which an instance joins the group."""
    parts = urlsplit(url)
    where = {"host": parts.hostname, "port": parts.port or (443 if parts.scheme == "https" else 80)}
    return encoded({**where, "master_eligibility": eligible, "scheme": parts.scheme, "version": 1, "leader": False})


def elect(members: Mapping[str, bytes]) -> dict[str, bytes]:
    """Choose the leader from the metadata of all group members, and return each member's assignment. The eligible
    member with the lowest URL becomes the leader."""
    identities = {member: _document(metadata) for member, metadata in members.items()}
    urls = {member: url for member, document in identities.items() if (url := _url(document))}
    eligible = [member for member in urls if identities[member].get("master_eligibility")]
    leader = min(eligible, key=urls.__getitem__, default=None)
    error = DUPLICATE_URLS if len(set(urls.values())) < len(urls) else 0
    result = {"error": error, "master": leader, "master_identity": identities.get(leader or ""), "version": 1}
    return dict.fromkeys(members, encoded(result))


def _document(data: bytes) -> dict[str, Any]:
    with suppress(ValueError, RecursionError):
        if isinstance(document := json.loads(data), dict):
            return document
    return {}


def _url(identity: Any) -> str | None:
    match identity:
        case {"host": str(host), "port": int(port)}:
            return url_of("https" if identity.get("scheme") == "https" else "http", host, port)
    return None
