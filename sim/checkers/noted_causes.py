"""This module checks that what a node reports about clients is true, and is shown only to those who may see it.

The evidence is taken from outside the table of notes: the request frames that the nodes have received, and the ACLs and
quotas that they have had.  The rules for rights are written independently of the core's.  They give an upper bound,
because they count every ALLOW that any node has ever had, and no DENY.

Invariant: each note and writer has its cause in a request (`NotesAreTrue`), and names nothing that its reader may not
know (`NotesStayWithTheirTeam`).
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.base.client_notes import NoteKind
from odradek.core.limits import Limits
from odradek.core.security.acl import CLUSTER_NAME, Acl, Operation, Permission, ResourceType
from odradek.core.types import ConnId
from odradek.core.wire.frames import UnsupportedApi, decode_request
from odradek.core.wire.keys import ApiKey
from odradek.core.wire.primitives import WireError
from odradek.sim.world import Violation
from odradek.sim.world.host import Host

TRUE: Final = "NotesAreTrue"
PRIVATE: Final = "NotesStayWithTheirTeam"

Fields = Mapping[str, Any]
"""A note or a writer, as the JSON object of a response."""

_JOINS: Final = (
    ApiKey.JOIN_GROUP,
    ApiKey.CONSUMER_GROUP_HEARTBEAT,
    ApiKey.SHARE_GROUP_HEARTBEAT,
    ApiKey.STREAMS_GROUP_HEARTBEAT,
)
CAUSES: Final[Mapping[str, Sequence[ApiKey]]] = {
    NoteKind.TOPIC_CREATED: (ApiKey.METADATA,),
    NoteKind.RECORDS_REJECTED: (ApiKey.PRODUCE,),
    NoteKind.PRODUCER_FENCED: (
        ApiKey.INIT_PRODUCER_ID,
        ApiKey.ADD_PARTITIONS_TO_TXN,
        ApiKey.ADD_OFFSETS_TO_TXN,
        ApiKey.END_TXN,
    ),
    NoteKind.READ_BELOW_START: (ApiKey.FETCH,),
    NoteKind.RESET_SKIPPED: (ApiKey.FETCH,),
    NoteKind.READ_BEYOND_END: (ApiKey.FETCH,),
    NoteKind.MEMBER_REPLACED: _JOINS,
    NoteKind.MEMBER_REMOVED: _JOINS,
    NoteKind.MEMBER_LEFT: _JOINS,
    NoteKind.COMMIT_REFUSED: (ApiKey.OFFSET_COMMIT, ApiKey.TXN_OFFSET_COMMIT),
    NoteKind.OFFSETS_RESET: (ApiKey.OFFSET_COMMIT, ApiKey.ALTER_SHARE_GROUP_OFFSETS),
    NoteKind.OFFSETS_DELETED: (ApiKey.OFFSET_DELETE, ApiKey.DELETE_SHARE_GROUP_OFFSETS),
}
"""The APIs of which a note's client must have sent one.  Any request can cause the other kinds that have a client."""


class ReceivedRequest(NamedTuple):
    """This is a request frame that a node has got from a client, or a Produce that it has got from a node."""

    node: str
    user: str
    key: int
    frame: bytes


class NotedCauses:
    """This `Watcher` collects the evidence, and judges notes and writers by it."""

    def __init__(self, hosts: Mapping[str, Host]) -> None:
        self._hosts = hosts
        self._peers: dict[tuple[str, int], str] = {}
        """The address of each open connection from a client or a node, by node and connection."""
        self._requests: dict[str, list[ReceivedRequest]] = {}
        """The requests from each address."""
        self._topic_ids: dict[str, dict[bytes, None]] = {}
        self._access_changes: dict[str, int] = {}
        self._quotas: dict[str, None] = {}
        """The names of the quotas that any client has had."""
        self.allowed: dict[Acl, None] = {}
        """Every ALLOW that a node has had, as if it were for all hosts."""
        self._proven: set[tuple[object, ...]] = set()

    def began(self, host: Host) -> None:
        self._access_changes.pop(host.name, None)
        self._peers = {conn: peer for conn, peer in self._peers.items() if conn[0] != host.name}

    def dies(self, host: Host, power: bool) -> None: ...

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        if host.node is None:
            return
        if type(event) is ev.Opened and event.conn >= 0:
            self._peers[host.name, event.conn] = event.peer[0]
        elif type(event) is ev.Received:
            self._received(host, event.conn, [event.frame])
        elif type(event) is ev.Offered:
            for conn, frames in event.frames.items():
                self._received(host, conn, frames)
        access = host.node.broker.access
        if self._access_changes.get(host.name) != access.changes:
            self._access_changes[host.name] = access.changes
            self.allowed |= {acl._replace(host="*"): None for acl in access.acls if acl.permission == Permission.ALLOW}
            self._quotas |= {key: None for values in access.quotas.values() for key in values}

    def _received(self, host: Host, conn: ConnId, frames: Sequence[memoryview]) -> None:
        peer = self._peers.get((host.name, conn))
        if peer is None or host.node is None:
            return
        session = host.node.broker.sessions.get(conn)
        for frame in frames:
            key = int.from_bytes(frame[:2])
            if peer in self._hosts and key != ApiKey.PRODUCE:  # Nodes write dead letters.
                continue
            request = ReceivedRequest(host.name, "" if session is None else session.principal, key, bytes(frame))
            self._requests.setdefault(peer, []).append(request)
            for topic in host.node.broker.topics.values() if key == ApiKey.DESCRIBE_NODE_STATE else ():
                self._topic_ids.setdefault(topic.name, {})[topic.id] = None

    # Truth -------------------------------------------------------------------------------------------------------

    def check_writer(self, node: str, writer: Fields) -> None:
        """Raise `Violation` unless the writer has sent this node a Produce for its topic.  What a node writes to
        itself passes through no connection, so only its name is checked."""
        if (writer["user"], writer["host"], writer["client_id"]) == ("", "", f"node-{self._hosts[node].plan.node_id}"):
            return
        if not any(request.node == node for request in self._sent_by(writer, (ApiKey.PRODUCE,))):
            raise Violation(TRUE, f"{node} has got no Produce from the writer {dict(writer)}")

    def check_note(self, node: str, note: Fields) -> None:
        """Raise `Violation` unless the evidence has the cause of a note."""
        claim = (node, *[str(value) for name, value in note.items() if name not in ("age_ms", "first_at", "last_at")])
        if claim not in self._proven and (why := self._why_false(note)):
            raise Violation(TRUE, f"{node} has the note {dict(note)}, but {why}")
        self._proven.add(claim)

    def _why_false(self, note: Fields) -> str:
        kind, numbers = note["kind"], note["numbers"]
        if note["first_at"] > note["last_at"] or note["age_ms"] < 0 or note["count"] < 1 or note["total"] < 0:
            return "its times or counts are impossible"
        if kind == NoteKind.THROTTLED and note["reason"] not in self._quotas:
            return "no client has had that quota"
        if kind == NoteKind.READ_BELOW_START and not numbers["offset"] < numbers["start"]:
            return "the log has that offset"
        if kind == NoteKind.READ_BEYOND_END and not numbers["offset"] > numbers["end"]:
            return "the log has reached that offset"
        if not note["host"]:
            names = _sent_texts(note, "group", "transactional_id")
            frames = (request.frame for requests in self._requests.values() for request in requests)
            is_used = not any(names) or any(all(name in frame for name in names) for frame in frames)
            return "" if is_used else "no request has named its subject"
        if note["host"] in self._hosts:  # Such as the writer of dead letters.
            return ""
        causes = self._sent_by(note, CAUSES.get(kind))
        if kind in (NoteKind.READ_BELOW_START, NoteKind.READ_BEYOND_END):
            causes = (request for request in causes if (note["partition"], numbers["offset"]) in _positions(request))
        if kind == NoteKind.RESET_SKIPPED:
            causes = (request for request in causes if (note["partition"], numbers["end"]) in _positions(request))
        return "" if any(True for _ in causes) else "that client has sent no request that could cause it"

    def _sent_by(self, entry: Fields, keys: Sequence[ApiKey] | None) -> Iterator[ReceivedRequest]:
        """Yield the requests of these APIs (None: any) that have the client and all names of a note or writer."""
        texts = _sent_texts(entry, "client_id", "group", "instance_id", "transactional_id")
        topics = (entry["topic"].encode(), *self._topic_ids.get(entry["topic"], ()))
        for request in self._requests.get(entry["host"], ()):
            if (
                (keys is None or request.key in keys)
                and (not entry["user"] or request.user in (entry["user"], ""))
                and all(text in request.frame for text in texts)
                and any(topic in request.frame for topic in topics)
            ):
                yield request


def _sent_texts(entry: Fields, *names: str) -> list[bytes]:
    """Return the bytes that a request must have had for these fields.  A note replaces those that are not UTF-8."""
    return [part.encode() for name in names for part in entry.get(name, "").split("\N{REPLACEMENT CHARACTER}")]


def _positions(request: ReceivedRequest) -> list[tuple[int, int]]:
    """Return the partition indexes and offsets of a Fetch."""
    try:
        body = decode_request(memoryview(request.frame), Limits()).body
    except WireError, UnsupportedApi:
        return []
    return [(partition.partition, partition.fetch_offset) for topic in body.topics for partition in topic.partitions]


HasRight = Callable[[str, Operation, ResourceType, str], bool]
"""A function that returns whether a principal may have a right on a named resource."""


def check_rights(reader: str, groups: Sequence[str], document: Fields, has_right: HasRight) -> None:
    """Raise `Violation` if the principal `reader`, which has named `groups`, may not see a note or a writer."""

    def may(operation: Operation, resource: ResourceType, name: str) -> bool:
        return not name or has_right(reader, operation, resource, name)

    def is_teammate(user: str) -> bool:
        shares_group = (
            may(Operation.DESCRIBE, ResourceType.GROUP, group)
            and has_right(user, Operation.READ, ResourceType.GROUP, group)
            for group in groups
        )
        is_operator = may(Operation.DESCRIBE, ResourceType.CLUSTER, CLUSTER_NAME)
        return user == reader or is_operator or may(Operation.DESCRIBE, ResourceType.GROUP, "*") or any(shares_group)

    def may_see(note: Fields) -> bool:
        if note["kind"] == NoteKind.ACCESS_DENIED and note["user"] == reader:
            return True
        names = (
            (ResourceType.TOPIC, note["topic"]),
            (ResourceType.GROUP, note["group"]),
            (ResourceType.TRANSACTIONAL_ID, note["transactional_id"]),
        )
        if not all(may(Operation.DESCRIBE, resource, name) for resource, name in names):
            return False
        if not note["host"] or note["group"] or (note["transactional_id"] and not note["topic"]):
            return True
        is_consumer = CAUSES.get(note["kind"]) == (ApiKey.FETCH,) or note["reason"] in (
            "READ",
            "DESCRIBE",
            "consumer_byte_rate",
        )
        if note["topic"] and not is_consumer and may(Operation.READ, ResourceType.TOPIC, note["topic"]):
            return True
        return is_teammate(note["user"])

    for writer in document.get("writers", ()):
        may_read = may(Operation.READ, ResourceType.TOPIC, writer["topic"])
        if not (may_read and may(Operation.DESCRIBE, ResourceType.TRANSACTIONAL_ID, writer["transactional_id"])):
            raise Violation(PRIVATE, f"{reader} sees the writer {writer}")
    for note in document["notes"]:
        if not may_see(note):
            raise Violation(PRIVATE, f"{reader}, which has named the groups {list(groups)}, sees the note {note}")
