"""This module reads what the nodes know of their clients' activity: the progress of groups, the last fetches of
consumers, and the open connections.

The request is DescribeNodeState. Apache Kafka lacks it: then these functions raise `Unsupported` unless they say
otherwise. Nothing is retried.

Invariant: texts of clients are passed on unchanged, so the caller must escape them. Times are converted to this
machine's clock, unless a field says otherwise.
"""

import json
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import batched
from typing import Any, NamedTuple

from odradek.core.base.client_notes import ClientIdentity
from odradek.core.base.commit_progress import NEVER, CommitProgress, Mover, Visit
from odradek.core.wire import node_state
from odradek.core.wire.node_state import DescribeNodeStateRequest
from odradek.io.base.runtime import time
from odradek.io.client import Client, TopicPartition, missing
from odradek.io.client.errors import ClientError, Unsupported, check
from odradek.io.client.link import Link
from odradek.io.client.tasks import together

RESPONSE_TIMEOUT_S = 5.0
"""A node that hangs is given up after this time, because the reports of the others are worth having."""


class MemberOrigin(NamedTuple):
    """What a description of the group does not say about a member."""

    joined_at: int
    """By the node's clock, like the times of its notes; `NEVER` if the member joined at an earlier coordinator."""
    user: str
    """Empty if it is not known yet."""
    silent_ms: int = 0
    """The time since its last heartbeat; 0 if that is not known."""


class GroupActivity(NamedTuple):
    """What its coordinator has seen of a group."""

    partitions: Mapping[TopicPartition, CommitProgress]
    """The progress in each partition that has a committed offset. If the coordinator has not seen that offset move,
    `moved_at` is the time of its last commit."""
    members: Mapping[str, MemberOrigin]
    """By member id."""
    changes_at: Sequence[int]
    """The times of the last few rebalances, and replacements of static members."""
    hidden_topics: int
    """The number of the group's topics that this user may not describe."""


class LastFetch(NamedTuple):
    """The last fetch of a partition on one connection."""

    client: ClientIdentity
    partition: TopicPartition
    offset: int
    age_ms: int


class Fetches(NamedTuple):
    """The last fetches of consumers."""

    listed: list[LastFetch]
    is_complete: bool
    """Whether no consumer is left out, so that one that is not listed has not fetched."""


class Connection(NamedTuple):
    """An open connection to a node."""

    node: int
    user: str
    """Empty while the login is under way."""
    host: str
    port: int
    listener: str
    client_id: str
    software: str
    """The name of the client's library (KIP-511); empty if it has not sent one."""
    software_version: str
    age_ms: int
    idle_ms: int
    bytes_in: int
    """The bytes of its requests, and `bytes_out` those of the responses."""
    bytes_out: int


class Connections(NamedTuple):
    """The connections of one node."""

    listed: list[Connection]
    hidden: int
    """The number of further connections, which this user may not see."""


def activity_at(link: Link, groups: Iterable[str]) -> dict[str, GroupActivity]:
    """Read the activity of groups that one broker coordinates. A group that it does not serve now is left out."""

    def read(document: Mapping[str, Any]) -> dict[str, GroupActivity]:
        clock_offset_ms = int(time() * 1000) - document["now"]
        return {entry["group"]: _activity(entry, document["now"], clock_offset_ms) for entry in document["groups"]}

    batches = together(
        batched(list(groups), node_state.PROGRESS_GROUPS_MAX),
        lambda names: _request(link, read, subject=node_state.PROGRESS, groups=names),
    )
    return {name: activity for batch in batches.checked().values() for name, activity in batch.items()}


def hidden_topics_of(client: Client, group: str) -> int:
    """Return how many topics of a group this user may not describe; 0 if its coordinator does not report that. Requests
    for the offsets of a group leave such topics out without a word."""
    try:
        activity = activity_at(client.coordinator(group), [group]).get(group)
    except Unsupported:
        return 0
    except ClientError as error:
        with missing.optional():
            missing.note("any topics that are hidden from this user", error)
        return 0
    return 0 if activity is None else activity.hidden_topics


def _activity(entry: Mapping[str, Any], node_ms: int, clock_offset_ms: int) -> GroupActivity:
    def local(at: int) -> int:
        return NEVER if at == NEVER else at + clock_offset_ms

    partitions = {}
    for topic, index, offset, committed_at, fields, *_ in entry["partitions"]:
        seen = CommitProgress(*fields[: len(CommitProgress._fields)])
        if seen.offset != offset:
            seen = seen._replace(offset=offset, moved_at=committed_at, mover=Mover.UNKNOWN)
        partitions[TopicPartition(topic, index)] = seen._replace(
            moved_at=local(seen.moved_at),
            mover=Mover(seen.mover),
            intervals=tuple(seen.intervals),
            owned_since=local(seen.owned_since),
            left_at=local(seen.left_at),
            visits=tuple(Visit(local(visit[0]), local(visit[1])) for visit in seen.visits),
        )
    members = {
        member: MemberOrigin(joined_at, user, node_ms - heard_at[0] if heard_at and heard_at[0] != NEVER else 0)
        for member, (joined_at, user, *heard_at) in entry["members"].items()  # Release 0.11 reports no heartbeats.
    }
    changes_at = [local(at) for at in entry["changes_at"]]
    return GroupActivity(partitions, members, changes_at, entry["hidden_topics"])


def fetches_at(link: Link, topics: Iterable[str], groups: Iterable[str]) -> Fetches:
    """Read what the consumers of these topics have last fetched from one broker. A consumer of another user is shown
    only to its team, so name the `groups` to which the consumers may belong."""

    def read(document: Mapping[str, Any]) -> Fetches:
        listed = [
            LastFetch(_client_of(consumer), TopicPartition(topic, index), offset, age_ms)
            for consumer in document["consumers"]
            for topic, index, offset, age_ms, *_ in consumer["offsets"]
        ]
        return Fetches(listed, not document["partial"])

    pages = list(_pages(link, read, subject=node_state.FETCHES, topics=tuple(topics), groups=tuple(groups)))
    return Fetches([fetch for page in pages for fetch in page.listed], all(page.is_complete for page in pages))


def tails_at(link: Link, topics: Iterable[str]) -> dict[TopicPartition, tuple[int, int]]:
    """Read two offsets of each partition that one broker leads in these topics: the one from which there may be only
    markers and aborted records, and the last stable offset."""

    def read(document: Mapping[str, Any]) -> dict[TopicPartition, tuple[int, int]]:
        return {
            TopicPartition(name, index): (first, stable) for name, index, first, stable, *_ in document["partitions"]
        }

    return _request(link, read, subject=node_state.TAILS, topics=tuple(topics))


def _client_of(fields: Mapping[str, Any]) -> ClientIdentity:
    return ClientIdentity(fields["user"], fields["host"], fields["client_id"])


def connections_at(link: Link, node: int) -> Connections:
    """Read the connections of one node, the oldest first. Those of other users need DESCRIBE on the cluster."""

    def read(document: Mapping[str, Any]) -> Connections:
        names = Connection._fields[1:]
        listed = [Connection(node, *[fields[name] for name in names]) for fields in document["connections"]]
        return Connections(listed, document["hidden"])

    pages = list(_pages(link, read, subject=node_state.CONNECTIONS))
    return Connections([entry for page in pages for entry in page.listed], sum(page.hidden for page in pages))


def _pages[T](link: Link, read: Callable[[Mapping[str, Any]], T], **fields: Any) -> Iterator[T]:
    first: int | None = 0
    while first is not None:
        page, first = _request(link, lambda found: (read(found), found["next"]), first_connection=first, **fields)
        yield page


def _request[T](link: Link, read: Callable[[Mapping[str, Any]], T], **fields: Any) -> T:
    if not link.has(DescribeNodeStateRequest):
        raise Unsupported(f"the broker at {link.address} does not report on its clients: it is not Odradek")
    response = link.ask(DescribeNodeStateRequest(about_clients=True, **fields), timeout_s=RESPONSE_TIMEOUT_S)
    check(response.error_code, f"the clients of {link.address}")
    try:
        return read(json.loads(bytes(response.state)))
    except (ValueError, LookupError, TypeError, AttributeError) as error:
        raise ClientError(f"{link.address} sent a report on its clients that cannot be read: {error}") from None
