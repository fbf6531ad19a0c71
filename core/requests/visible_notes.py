"""This module selects the notes about clients, and the writers of topics, that the sender of a request may see.

It serves DescribeNodeState with `about_clients`, and adds the notes about a group to DescribeGroupHistory.  The rules
let an application's team see what concerns its application, with no right on the cluster:

* The topic, the group and the transactional id that a note names each need DESCRIBE.  Without it the note is left out.
  If only the right on the transactional id is missing, and the note also names a topic or group, that id is blanked.  A
  user always sees that it was denied a right.
* A user that may describe a group or a transactional id may learn of the clients that use it.
* A user that may READ a topic may learn of its writers, and of the client that had it created.
* Any other client, such as a consumer of the topic, is shown only to users that may describe a group that it may read
  (`NoteViewer._is_in_team`).

Invariant: a missing right omits something, and is neither an error nor logged as a denial.  The size of a response is
bounded, and so is the work for it.
"""

import json
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from odradek.core.base.client_notes import ClientEvent, ClientIdentity, KeptNote, NoteKind
from odradek.core.connections.session import ANONYMOUS, Session
from odradek.core.connections.writers import TopicWriter
from odradek.core.controller.state.names import INTERNAL_TOPICS
from odradek.core.kernel.broker import Broker
from odradek.core.security.acl import CLUSTER_NAME, Operation, ResourceType
from odradek.core.security.authorizer import ANY_NAME
from odradek.core.types import MS, Instant, Now
from odradek.core.wire.node_state import DescribeNodeStateRequest

LISTED_BYTES_MAX: Final = 512 * 1024
"""A response lists notes until their estimated size reaches this bound, and likewise writers."""
ENTRY_BYTES: Final = 400
OFFSET_BYTES: Final = 32
"""The estimated size of one changed offset.  `ENTRY_BYTES` is that of a note or a writer without texts and offsets."""

CHECKS_MAX: Final = 2000
"""The most rights that one request checks on the groups that it names, and likewise on its topics."""

Fields = dict[str, object]
"""A note or a writer as a JSON object.  A later release may add fields."""


class _AclSubject(NamedTuple):
    """A note's client, in the form in which the authorizer checks its rights."""

    principal: str
    peer: tuple[str, int]


class NoteViewer:
    """This is the sender of one request for notes.  `groups` are the groups that the request names."""

    __slots__ = ("_broker", "_group_checks_left", "_groups", "_now", "_session", "_teammates", "is_partial")

    def __init__(self, broker: Broker, session: Session, groups: Sequence[str], now: Now) -> None:
        self._broker = broker
        self._session = session
        self._groups = groups
        self._now = now
        self._teammates: dict[_AclSubject, bool] = {}
        self._group_checks_left = CHECKS_MAX
        self.is_partial = False
        """Whether a bound has left out something that the sender may be allowed to see."""

    def may(self, operation: Operation, resource: ResourceType, name: str) -> bool:
        """Whether the sender has a right."""
        return self._broker.authorizer.allows(self._session, operation, resource, name)

    def may_describe_topic(self, name: str) -> bool:
        """Whether the sender may learn of a topic."""
        return self.may(Operation.DESCRIBE, ResourceType.TOPIC, name)

    def notes_of_group(self, group: str) -> list[Fields]:
        """Return the visible notes about one group."""
        notes = self._broker.client_notes.current(
            lambda event: bool(group) and event.group == group and self._may_see(event), self._now.mono
        )
        return self._within_bound((_size_of(note.latest), self._note_fields(note)) for note in notes)

    def notes(self, topics: frozenset[str] | None) -> list[Fields]:
        """Return the visible notes about these topics (None: all), about the named groups, and about neither.
        The name "*" stands for all groups, including those that no member has joined."""
        groups = frozenset(self._groups)

        def is_wanted(event: ClientEvent) -> bool:
            if event.group and (event.group in groups or "*" in groups):
                return self._may_see(event)
            if event.topic:
                return (topics is None or event.topic in topics) and self._may_see(event)
            return not event.group and self._may_see(event)

        notes = self._broker.client_notes.current(is_wanted, self._now.mono)
        return self._within_bound((_size_of(note.latest), self._note_fields(note)) for note in notes)

    def writers(self, topics: frozenset[str] | None) -> list[Fields]:
        """Return the writers of those of these topics (None: all) that the sender may read."""
        return self._within_bound(self._writers(topics))

    def unreadable(self, topics: Sequence[str]) -> list[int]:
        """Return the positions, among the first `CHECKS_MAX` of these topics, of those that the sender may not read."""
        names = enumerate(topics[:CHECKS_MAX])
        return [index for index, name in names if not self.may(Operation.READ, ResourceType.TOPIC, name)]

    def _writers(self, topics: frozenset[str] | None) -> Iterator[tuple[int, Fields]]:
        table = self._broker.writers
        for topic_id in reversed(table.by_topic):
            topic = self._broker.topics_by_id.get(topic_id)
            if topic is None or (topics is not None and topic.name not in topics):
                continue
            if self.may(Operation.READ, ResourceType.TOPIC, topic.name):
                for writer in table.of_topic(topic_id, self._now.mono):
                    texts = (topic.name, *writer.client, *writer.software, writer.transactional_id)
                    yield ENTRY_BYTES + sum(map(len, texts)), self._writer_fields(topic.name, writer)

    def _within_bound(self, sized: Iterable[tuple[int, Fields]]) -> list[Fields]:
        listed, bytes_left = [], LISTED_BYTES_MAX
        for size, fields in sized:
            bytes_left -= size
            if bytes_left < 0:
                self.is_partial = True
                break
            listed.append(fields)
        return listed

    # Rights ------------------------------------------------------------------------------------------------------

    def _may_see(self, event: ClientEvent) -> bool:
        is_own = self._is_own(event.client)
        if is_own and event.kind is NoteKind.ACCESS_DENIED:
            return True
        if event.topic and not self.may_describe_topic(event.topic):
            return False
        if event.group:
            return self.may(Operation.DESCRIBE, ResourceType.GROUP, event.group)
        if event.transactional_id and not event.topic:
            return self.may(Operation.DESCRIBE, ResourceType.TRANSACTIONAL_ID, event.transactional_id)
        if is_own or not event.client.host:
            return True
        if event.is_visible_with_read:
            return self.may(Operation.READ, ResourceType.TOPIC, event.topic)
        return self.may_see_client(event.client)

    def may_see_client(self, client: ClientIdentity) -> bool:
        """Whether the sender may learn of a client that neither writes to a topic nor names a group."""
        if self._is_own(client):
            return True
        subject = _AclSubject(client.user, (client.host, 0))  # ACLs ignore the port.
        if subject not in self._teammates:
            self._teammates[subject] = self._is_in_team(subject)
        return self._teammates[subject]

    def _is_own(self, client: ClientIdentity) -> bool:
        """Whether a client has the sender's user.  Without a login, only their hosts distinguish clients."""
        session = self._session
        return client.user == session.principal and (client.user != ANONYMOUS or client.host == session.peer[0])

    def _is_in_team(self, client: _AclSubject) -> bool:
        """Whether a client of another user belongs to the sender's team.

        A Fetch names no group, and the leader of a partition does not know the members of groups.  So the ACLs decide:
        the client belongs to the sender's team if it may READ a named group that the sender may DESCRIBE.  If the
        client may read all groups, that links it to no team.  Those who may describe the cluster, or all groups, see
        every client.
        """
        authorizer, session, group = self._broker.authorizer, self._session, ResourceType.GROUP
        if self.may(Operation.DESCRIBE, ResourceType.CLUSTER, CLUSTER_NAME):
            return True
        if authorizer.grants(session, Operation.DESCRIBE, group, ANY_NAME):
            return True
        if authorizer.grants(client, Operation.READ, group, ANY_NAME):
            return False
        for name in self._groups:
            if self._group_checks_left <= 0:
                self.is_partial = True
                return False
            self._group_checks_left -= 1
            if authorizer.grants(client, Operation.READ, group, name) and self.may(Operation.DESCRIBE, group, name):
                return True
        return False

    def visible_transactional_id(self, name: str) -> str:
        """Return a transactional id if the sender may describe it, and otherwise an empty text."""
        return name if name and self.may(Operation.DESCRIBE, ResourceType.TRANSACTIONAL_ID, name) else ""

    # The fields of a response ------------------------------------------------------------------------------------

    def _note_fields(self, note: KeptNote) -> Fields:
        event = note.latest
        is_own_denial = event.kind is NoteKind.ACCESS_DENIED and self._is_own(event.client)
        transactional_id = event.transactional_id
        # A member's reason for leaving may name its topics.  Those who may join the group learn its topics anyway.
        hides_message = event.message and event.group and not self.may(Operation.READ, ResourceType.GROUP, event.group)
        return {
            "kind": event.kind.value,
            "node": self._broker.config.node_id,
            **self._times(note.first_at, note.last_at),
            "count": note.count,
            "total": note.total,
            **event.client._asdict(),
            "topic": event.topic,
            "partition": event.partition,
            "group": event.group,
            "instance_id": event.instance_id,
            "transactional_id": transactional_id if is_own_denial else self.visible_transactional_id(transactional_id),
            "reason": event.reason,
            "message": "" if hides_message else event.message,
            "numbers": dict(event.numbers),
            "offsets": event.offsets,
        }

    def _writer_fields(self, topic: str, writer: TopicWriter) -> Fields:
        return {
            "topic": topic,
            **writer.client._asdict(),
            "software": writer.software[0],
            "software_version": writer.software[1],
            "transactional_id": self.visible_transactional_id(writer.transactional_id),
            **self._times(writer.first_at, writer.last_at),
            "connections": writer.connections,
        }

    def _times(self, first_at: Instant, last_at: Instant) -> dict[str, int]:
        """Return the times of an entry by the present wall clock, so that they hold after that clock was set."""
        wall, mono = self._now.wall, self._now.mono
        age_ms = (mono - last_at) // MS
        return {"first_at": wall - (mono - first_at) // MS, "last_at": wall - age_ms, "age_ms": age_ms}


def _size_of(event: ClientEvent) -> int:
    texts = (*event.client, event.topic, event.group, event.instance_id, event.transactional_id, event.message)
    return ENTRY_BYTES + sum(map(len, texts)) + OFFSET_BYTES * len(event.offsets)


def about_clients(broker: Broker, session: Session, request: DescribeNodeStateRequest, now: Now) -> bytes:
    """Return the JSON object with which DescribeNodeState reports notes and writers.  Its `hidden_writers` has the
    positions, in the request, of the topics whose writers the sender may not see.  If the request names no topic,
    `hides_topics` says whether the cluster has a topic that is not internal, and that the sender may not describe."""
    viewer = NoteViewer(broker, session, request.groups, now)
    topics = None if request.topics is None else frozenset(request.topics)
    document = {
        "notes": viewer.notes(topics),
        "writers": viewer.writers(topics) if request.include_writers else [],
        "hidden_writers": viewer.unreadable(request.topics or ()) if request.include_writers else [],
        "partial": viewer.is_partial,
    }
    if not request.topics:
        document["hides_topics"] = not all(
            viewer.may_describe_topic(name) or name in INTERNAL_TOPICS for name in broker.topics
        )
    return json.dumps(document, separators=(",", ":")).encode()
