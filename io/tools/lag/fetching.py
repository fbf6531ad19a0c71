"""This module finds the fetches of a group's members among those that the nodes report.

A Fetch names no group. So it belongs to a member if its user, its host, its client id and its partition match, and that
is certain only if it matches no other member, and no other recent fetch does.

Invariant: among several fetches that may be a member's, the lowest offset counts, so a doubt never looks like progress.
"""

from collections import Counter
from collections.abc import Mapping
from typing import NamedTuple

from odradek.core.base.client_notes import ClientIdentity
from odradek.io.client import TopicPartition
from odradek.io.client.admin.activity import Fetches, LastFetch
from odradek.io.client.admin.groups import Member

FORMER_FETCH_MS = 30_000
"""A fetch that is so much older than another with the same client and partition is that of an earlier owner."""

Key = tuple[str, TopicPartition]
"""The name of a group, and a partition that it consumes."""


class Owner(NamedTuple):
    """The member that has a partition, and its user, if that is known."""

    member: Member
    user: str = ""

    @property
    def client(self) -> ClientIdentity:
        """The member as the nodes name it. Kafka writes a slash before a member's host."""
        return ClientIdentity(self.user, self.member.host.removeprefix("/"), self.member.client_id)


class Fetching(NamedTuple):
    """What the owner of a partition has fetched."""

    offset: int | None = None
    """The offset of its last known fetch."""
    age_ms: int | None = None
    """The age of that fetch; None if the nodes no longer list it."""
    is_certain: bool = False
    """Whether the nodes would list a fetch of the member, and a listed one cannot be another client's."""
    has_advanced: bool = False
    """Whether `offset` has risen since the previous reading."""
    repeats: int = 0
    """At how many readings the member had fetched `offset` once more."""
    first_offset: int | None = None
    """The offset of the first fetch of this member that was seen."""
    member_id: str = ""


def is_same_client(one: ClientIdentity, other: ClientIdentity) -> bool:
    """Whether two clients may be the same. A user that is not known matches any."""
    is_same_user = one.user == other.user or not (one.user and other.user)
    return is_same_user and (one.host, one.client_id) == (other.host, other.client_id)


def attributed(
    owners: Mapping[Key, Owner], fetches: Fetches, earlier: Mapping[Key, Fetching], elapsed_ms: int
) -> dict[Key, Fetching]:
    """Return what each of the `owners` has fetched. `earlier` is the result of the reading `elapsed_ms` ago."""
    by_partition: dict[tuple[TopicPartition, str, str], list[LastFetch]] = {}
    for fetch in sorted(fetches.listed, key=lambda fetch: fetch.age_ms):
        by_partition.setdefault((fetch.partition, fetch.client.host, fetch.client.client_id), []).append(fetch)
    claims = Counter((partition, owner.client) for (_, partition), owner in owners.items())

    found = {}
    for key, owner in owners.items():
        partition, client = key[1], owner.client
        alike = by_partition.get((partition, client.host, client.client_id), ())
        matching = [fetch for fetch in alike if is_same_client(fetch.client, client)]
        before = earlier.get(key, Fetching())
        if before.member_id != owner.member.id:
            before = Fetching(member_id=owner.member.id)
        found[key] = _next(before, matching, claims[partition, client], fetches.is_complete, elapsed_ms)
    return found


def _next(before: Fetching, matching: list[LastFetch], claims: int, is_complete: bool, elapsed_ms: int) -> Fetching:
    """`matching` has the youngest fetch first. `claims` is the number of groups whose member they match."""
    if len(matching) < claims:
        return before._replace(age_ms=None, is_certain=is_complete and not matching, has_advanced=False)
    recent = [fetch for fetch in matching if fetch.age_ms <= matching[claims - 1].age_ms + FORMER_FETCH_MS]
    lowest = min(recent, key=lambda fetch: fetch.offset)
    is_new = before.age_ms is not None and lowest.age_ms < before.age_ms + elapsed_ms / 2
    return before._replace(
        repeats=before.repeats + is_new if lowest.offset == before.offset else 0,
        offset=lowest.offset,
        age_ms=lowest.age_ms,
        is_certain=len(recent) == 1,
        has_advanced=before.offset is not None and lowest.offset > before.offset,
        first_offset=lowest.offset if before.first_offset is None else before.first_offset,
    )
