"""This module reads what the nodes have noted about clients, and the recent writers of topics.

The request is DescribeNodeState from version 1 on.  Each node knows only its own clients, and leaves out what the user
may not see (`core/requests/visible_notes.py`).  Apache Kafka keeps no notes.

Invariant: texts of clients are passed on unchanged, so the caller must escape them.
"""

import json
from collections.abc import Iterable, Mapping
from types import MappingProxyType
from typing import Any, Final, NamedTuple

from odradek.core.base.client_notes import MAY_BE_COMMIT, NO_PARTITION, NOT_REPLACED, NoteKind, OffsetChange
from odradek.core.wire.node_state import DescribeNodeStateRequest
from odradek.io.client import Client, missing
from odradek.io.client.admin.fenced import note_fenced
from odradek.io.client.errors import ClientError, check
from odradek.io.client.link import Link
from odradek.io.client.tasks import together

__all__ = [
    "MAY_BE_COMMIT", "NOT_REPLACED", "ClientNote",
    "NodeNotes", "NoteKind", "OffsetChange", "Writer", "describe_notes", "read_notes"
]  # fmt: skip

RESPONSE_TIMEOUT_S: Final = 5.0
"""A node that hangs is given up after this time, because the notes of the others are worth having."""

_KNOWN_KINDS: Final = frozenset(kind.value for kind in NoteKind)


class ClientNote(NamedTuple):
    """A `ClientNote` says that something has happened to a client, a group or a topic, once or several times.

    `NoteKind` says what `reason`, `numbers` and `total` mean for each kind.  A name is empty if it does not apply, if
    the node does not know it, or if it is a transactional id that the user may not describe.
    """

    kind: NoteKind
    node: int = -1
    first_at: int = 0
    """In milliseconds since 1970, by the node's clock, like `last_at`."""
    last_at: int = 0
    age_ms: int = 0
    """The time since the latest occurrence.  It does not depend on any wall clock."""
    count: int = 1  # type: ignore[assignment]  # It hides the tuple's method.
    """The number of occurrences since `first_at`.  After a pause of 15 minutes, a note begins anew."""
    total: int = 0
    """The sum of the amounts of these occurrences."""
    user: str = ""
    host: str = ""
    client_id: str = ""
    topic: str = ""
    partition: int = NO_PARTITION
    group: str = ""
    instance_id: str = ""
    transactional_id: str = ""
    reason: str = ""
    message: str = ""
    """A text for people, which may come from a client."""
    numbers: Mapping[str, int] = MappingProxyType({})
    """The numbers of the latest occurrence."""
    offsets: tuple[OffsetChange, ...] = ()
    """The changed offsets of a group.  If there were more, `numbers["partitions"]` is larger than their number."""


class Writer(NamedTuple):
    """A `Writer` is a client that has recently written to a topic.  Its times are exact to a second."""

    topic: str
    user: str = ""
    host: str = ""
    client_id: str = ""
    software: str = ""
    """The name of the client's library (KIP-511); empty if it has not sent one."""
    software_version: str = ""
    transactional_id: str = ""
    """Empty if the client has none, or if the user may not describe it."""
    first_at: int = 0
    last_at: int = 0
    age_ms: int = 0
    connections: int = 1
    """At least so many connections of the client have written to one node."""


class NodeNotes(NamedTuple):
    """`NodeNotes` has the notes and the writers of all nodes, each list with the latest first."""

    notes: list[ClientNote]
    """Several nodes may have a note about the same client."""
    writers: list[Writer]
    nodes: tuple[int, ...] = ()
    """The nodes that have responded with notes; none against Apache Kafka."""
    is_partial: bool = False
    """Whether a node was not reached or keeps no notes, or a response has reached its bound."""
    hidden_writers: frozenset[str] = frozenset()
    """The named topics whose writers are left out, because the user may not read them."""
    lacks_brokers: bool = False
    """Whether a broker has not responded, or is known to be down."""

    def of_topic(self, topic: str) -> list[ClientNote]:
        """The notes that name a topic."""
        return [note for note in self.notes if note.topic == topic]

    def of_group(self, group: str) -> list[ClientNote]:
        """The notes that name a group.  Those about its members' fetches name only their topics."""
        return [note for note in self.notes if note.group == group]

    def writers_of(self, topic: str) -> list[Writer]:
        """The writers of a topic."""
        return [writer for writer in self.writers if writer.topic == topic]


def describe_notes(
    client: Client, topics: Iterable[str] | None = None, groups: Iterable[str] = (), *, writers: bool = False
) -> NodeNotes:
    """Read the notes about these topics (None: all), about these groups, and about neither, with one request to each
    broker. With `writers`, also read who writes to the topics.

    The notes about the consumers of a topic are shown only to their team, so name the groups to which they may belong.
    A missing right, a broker that cannot be reached and one that keeps no notes each omit something, and raise nothing.
    """
    names = None if topics is None else tuple(dict.fromkeys(topics))
    request = DescribeNodeStateRequest(
        about_clients=True, topics=names, groups=tuple(dict.fromkeys(groups)), include_writers=writers
    )
    brokers = sorted(client.nodes())
    subject = f"the {'writers and ' if writers else ''}observations of broker {{}}"
    with missing.optional():
        fenced = note_fenced(client, brokers, subject)
        results = together(brokers, lambda node: _of_node(client.node(node), node, request))
        parts = [part for part in results.available(subject).values() if part is not None]
    return NodeNotes(
        sorted([note for part in parts for note in part.notes], key=lambda note: note.age_ms),
        _merged([writer for part in parts for writer in part.writers]),
        tuple([node for part in parts for node in part.nodes]),
        is_partial=len(parts) < len(brokers) or any(part.is_partial for part in parts),
        hidden_writers=frozenset([topic for part in parts for topic in part.hidden_writers]),
        lacks_brokers=bool(fenced or results.errors),
    )


def hides_topics(client: Client) -> bool:
    """Whether the cluster has topics that this user may not describe, which Metadata leaves out without a word. Only
    Odradek reports that; for other brokers this is false. Raises `ClientError`."""

    def attempt() -> bool:
        link = client.any()
        if not link.has(DescribeNodeStateRequest):
            return False
        response = link.ask(DescribeNodeStateRequest(about_clients=True, topics=()))
        check(response.error_code, "hidden topics")
        try:
            return bool(json.loads(bytes(response.state))["hides_topics"])
        except (ValueError, LookupError, TypeError) as error:
            raise ClientError(f"{link.address} sent notes that cannot be read: {error}") from None

    return client.retry(attempt)


def note_hidden_topics(client: Client) -> None:
    """Note it if the cluster `hides_topics`. Call this for a total, a verdict or a copy that covers all topics."""
    if hides_topics(client):
        missing.note_hidden("topics")


def _of_node(link: Link, node: int, request: DescribeNodeStateRequest) -> NodeNotes | None:
    if not link.has(DescribeNodeStateRequest):
        return None
    response = link.ask(request, timeout_s=RESPONSE_TIMEOUT_S)
    check(response.error_code, f"the notes of broker {node}")
    try:
        document = json.loads(bytes(response.state))
        return NodeNotes(
            read_notes(document["notes"]),
            [Writer(**_known(fields, Writer._fields)) for fields in document["writers"]],
            (node,),
            is_partial=bool(document["partial"]),
            hidden_writers=frozenset([(request.topics or ())[index] for index in document["hidden_writers"]]),
        )
    except (ValueError, LookupError, TypeError, AttributeError) as error:
        raise ClientError(f"{link.address} sent notes that cannot be read: {error}") from None


def read_notes(listed: Iterable[Mapping[str, Any]]) -> list[ClientNote]:
    """Read the notes in a node's JSON, and return them with the latest first. Kinds and fields of later releases are
    left out."""
    notes = []
    for fields in listed:
        if fields["kind"] in _KNOWN_KINDS:
            offsets = tuple([OffsetChange(*values[: len(OffsetChange._fields)]) for values in fields["offsets"]])
            converted = {"kind": NoteKind(fields["kind"]), "offsets": offsets}
            notes.append(ClientNote(**_known({**fields, **converted}, ClientNote._fields)))
    return sorted(notes, key=lambda note: note.age_ms)


def _known(fields: Mapping[str, Any], names: Iterable[str]) -> dict[str, Any]:
    return {name: fields[name] for name in names if name in fields}


def _merged(writers: list[Writer]) -> list[Writer]:
    """Return one entry for each topic and client, from those of several nodes."""
    merged: dict[tuple[str, ...], Writer] = {}
    for writer in sorted(writers, key=lambda writer: writer.age_ms):
        key = (writer.topic, writer.user, writer.host, writer.client_id)
        later = merged.get(key, writer)
        merged[key] = later._replace(
            first_at=min(later.first_at, writer.first_at), connections=max(later.connections, writer.connections)
        )
    return list(merged.values())
