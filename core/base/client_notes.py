"""This module keeps a node's latest notes about its clients, so that a team can learn why its application suffers.

A note says that something has happened to a client, a group or a topic: a quota has delayed it, say, or its offsets
have expired.  If the same thing happens again to the same subject, the note's count rises, and its details are
replaced. Notes are kept in memory only, and decide nothing.  Adding one emits no effect and sets no timer.
`requests/visible_notes.py` decides who may see them.

Each kind of note has its own table, so a flood of one kind hides no other.  A full table is shared fairly among the
clients (`fairest`).

Invariant: there are at most `NOTES_PER_KIND` notes of each kind, and the size of a note is bounded.
"""

from collections.abc import Callable, Collection, Iterable, Mapping
from enum import StrEnum
from types import MappingProxyType
from typing import Final, NamedTuple, Protocol

from odradek.core.types import MS, NO_OFFSET, NO_TOPIC_ID, Instant, Offset, TopicId

NOTES_PER_KIND: Final = 128

NAME_BYTES_MAX: Final = 512
"""A note is not kept if its user, topic, group or transactional id is longer.  Rights depend on these names, and a
shortened name might be that of another resource."""

TEXT_BYTES_MAX: Final = 255
"""Any other text of a note is cut to this length."""

OFFSETS_MAX: Final = 128
"""The most partitions whose offsets one note lists."""

TOPICS_PER_EVENT: Final = 10
"""If one request or transaction concerns many topics, only so many of them get a note."""

RECOUNT_AFTER_NS: Final = 15 * 60_000 * MS
"""If a note is repeated after a longer pause, its count, its total and its first time begin anew."""
STALE_NS: Final = 3_600_000 * MS
"""In a full table, entries of this age give way to all younger ones."""
KEPT_NS: Final = 24 * 3_600_000 * MS
"""Older entries are no longer shown, and are dropped when their table gets a new entry."""

NO_PARTITION: Final = -1


class NoteKind(StrEnum):
    """What has happened.  Each kind lists its `reason`, its `numbers`, and what its `amount` counts.  An offset called
    `last` is inclusive, and one called `end` is exclusive.  The values are sent to clients, and never change."""

    THROTTLED = "throttled"
    """A quota has delayed a client.  The reason is the quota, such as `consumer_byte_rate`.  Numbers: `delay_ms`, and
    the quota's `rate` if this node knows it.  The amount is the delay in milliseconds."""
    ACCESS_DENIED = "access-denied"
    """A client lacks a right.  The reason is the operation, such as `READ`.  Number: `api_key`."""
    REQUEST_REFUSED = "request-refused"
    """A request has exceeded a bound.  The reason is the setting for that bound.  Numbers: `api_key`, `error_code`."""
    LOGIN_FAILED = "login-failed"
    """A login has failed.  The client has no user; the reason is the name that it has claimed."""
    TOPIC_CREATED = "topic-created"
    """A topic was created automatically, because a client has named it."""
    TOPIC_NOT_CREATED = "topic-not-created"
    """A client has named a topic that does not exist, and that could not be created automatically."""

    RECORDS_REJECTED = "records-rejected"
    """A producer's batch was refused.  The reason is the name of the error.  Numbers: `bytes`, `acks`."""
    PRODUCER_FENCED = "producer-fenced"
    """A transaction coordinator has refused a producer, because its epoch is over.  The reason is `NOT_REPLACED` or
    empty."""
    TRANSACTION_TIMED_OUT = "transaction-timed-out"
    """A transaction was aborted after its timeout.  Numbers: `timeout_ms`, `producer_id`."""

    READ_BELOW_START = "read-below-start"
    """A consumer has requested deleted records.  Numbers: its `offset`, and the log's `start` and `end`.  The amount
    counts each missed offset once."""
    RESET_SKIPPED = "reset-skipped"
    """After `READ_BELOW_START`, the consumer has gone on beyond the start of the log, as `auto.offset.reset=latest`
    does.  Numbers: the offsets `first` and `end` that it has skipped.  The amount counts offsets."""
    READ_BEYOND_END = "read-beyond-end"
    """A consumer has requested an offset that the log has not reached.  Numbers: `offset`, `start`, `end`."""

    MEMBER_REPLACED = "member-replaced"
    """The note's client has taken over the instance id of a static member."""
    MEMBER_REFUSED = "member-refused"
    """A member was fenced, or could not join.  The reason is the name of the error."""
    MEMBER_REMOVED = "member-removed"
    """A member has missed a timeout.  The reason is the event in the group's history, such as `session expired`.
    Numbers, where they are known: `session_timeout_ms`, `rebalance_timeout_ms`."""
    MEMBER_LEFT = "member-left"
    """A member has left.  The `message` is the reason that it gave.  The numbers are those of `MEMBER_REMOVED`."""
    COMMIT_REFUSED = "commit-refused"
    """The offsets of a client that is no current member were refused.  The reason is the name of the error."""

    OFFSETS_RESET = "offsets-reset"
    """A client outside the group has moved its offsets.  The reason is `MAY_BE_COMMIT` or empty."""
    OFFSETS_DELETED = "offsets-deleted"
    """A client has deleted offsets of a group."""
    OFFSETS_EXPIRED = "offsets-expired"
    """Offsets of a group have expired.  Number: `retention_ms`."""

    SHARE_RECORDS_LOST = "share-records-lost"
    """Records were deleted before a share group got them.  Numbers: `first`, `last`.  The amount counts offsets."""
    SHARE_RECORDS_SKIPPED = "share-records-skipped"
    """A share group has begun after existing records.  The reason is its `share.auto.offset.reset`.  Number: `start`.
    The amount counts offsets."""
    SHARE_DELIVERY_FAILED = "share-delivery-failed"
    """Records have used up their deliveries.  Numbers: `last`, `delivery_limit`.  The amount counts records."""
    SHARE_LOCKS_EXPIRED = "share-locks-expired"
    """Locks have expired before their records were acknowledged.  Number: `lock_ms`.  The amount counts records."""
    SHARE_LIMIT_REACHED = "share-limit-reached"
    """A share partition delivers no new records.  The reason is the setting whose limit it has reached."""
    DEAD_LETTERS_WAIT = "dead-letters-wait"
    """Records stay unfinished, because their dead letters cannot be written.  The reason says why, in words.  The
    note is removed when that is over."""

    RETENTION_BLOCKED = "retention-blocked"
    """A timestamp in the future keeps a segment from expiring.  Numbers: the `timestamp` and its `offset`, the
    segment's offsets `first` and `end`, and `retention_ms`.  The note is removed when that is over."""
    OLD_TIMESTAMPS_DELETED = "old-timestamps-deleted"
    """Retention has deleted records whose timestamps had expired before their segment was created.  Numbers: the
    largest `timestamp`, the offsets `first` and `end`, and `retention_ms`.  The amount counts offsets."""
    REPLICA_THROTTLED = "replica-throttled"
    """A replication throttle has held back a replica that lags.  The reason is the setting of its rate.  Numbers:
    `replica`, `rate`."""


MAY_BE_COMMIT: Final = "may be a commit"
"""The reason of a reset that has only moved offsets forwards, in a group without members past or present. The first
commit of a consumer that assigns its partitions itself looks the same."""

NOT_REPLACED: Final = "not replaced"
"""The reason of a fencing for which no other producer is to blame, as after the timeout of a transaction."""

_ONE_NOTE_PER_TOPIC: Final = (NoteKind.THROTTLED, NoteKind.RECORDS_REJECTED)
"""A note of these kinds stands for all partitions of its topic, and names only the latest."""


class ClientIdentity(NamedTuple):
    """This says who a client is.  A field that is not known is empty."""

    user: str = ""
    """The principal, as `User:NAME`."""
    host: str = ""
    client_id: str = ""


NO_CLIENT: Final = ClientIdentity()


class OffsetChange(NamedTuple):
    """The former and the new offset of a group in one partition.  Each is -1 if there is none, or it is not known."""

    partition: int
    old: Offset
    new: Offset = NO_OFFSET


class ClientEvent(NamedTuple):
    """This is one occurrence of something that a node keeps a note about.  A name that does not apply is empty."""

    kind: NoteKind
    client: ClientIdentity = NO_CLIENT
    topic: str = ""
    partition: int = NO_PARTITION
    group: str = ""
    instance_id: str = ""
    transactional_id: str = ""
    reason: str = ""
    """A constant that programs may compare (see `NoteKind`)."""
    is_visible_with_read: bool = False
    """Whether all who may read the topic may learn of the client, as they learn of the topic's writers."""
    message: str = ""
    """A text for people, which may come from a client."""
    numbers: Mapping[str, int] = MappingProxyType({})
    amount: int = 0
    """What this occurrence adds to the note's `total`."""
    offsets: tuple[OffsetChange, ...] = ()


class KeptNote:
    """This is the note about all recent occurrences of one kind of event for one subject."""

    __slots__ = ("count", "first_at", "last_at", "latest", "topic_id", "total")

    def __init__(self, latest: ClientEvent, topic_id: TopicId, now: Instant) -> None:
        self.latest = latest
        """The latest occurrence.  Its `offsets` include those of the earlier ones, for other partitions."""
        self.topic_id = topic_id
        """The id that the topic's name had; `NO_TOPIC_ID` if there was no such topic."""
        self.first_at = now
        self.last_at = now
        self.count = 0
        self.total = 0

    @property
    def client(self) -> ClientIdentity:
        """The client that this note counts against in a full table.  Without one, its group or topic stands in."""
        event = self.latest
        return event.client if event.client.host else ClientIdentity(client_id=event.group or event.topic)


class _HasId(Protocol):
    @property
    def id(self) -> TopicId: ...


class ClientNotes:
    """This is the table of a node's notes.  `topics` is the node's own table of topics, by name."""

    __slots__ = ("_topics", "by_kind")

    def __init__(self, topics: Mapping[str, _HasId] = MappingProxyType({})) -> None:
        self._topics = topics
        self.by_kind: dict[NoteKind, dict[tuple[object, ...], KeptNote]] = {}
        """The notes of each kind by their subjects, the least recently repeated first."""

    def add(self, event: ClientEvent, now: Instant, topic_id: TopicId | None = None) -> None:
        """Count an event in its note.  `topic_id` is needed only for a new topic that this node may not know yet."""
        names = (event.client.user, event.topic, event.group, event.transactional_id)
        if any(cut(name, NAME_BYTES_MAX) != name for name in names):
            return
        event = _with_short_texts(event)
        topic_id = topic_id or self._id_of(event.topic)
        notes, subject = self.by_kind.setdefault(event.kind, {}), _subject(event)
        note = notes.pop(subject, None)
        if note is None or note.topic_id != topic_id or now - note.last_at > RECOUNT_AFTER_NS:
            note = KeptNote(event, topic_id, now)
        if event.offsets:
            changes = {change.partition: change for change in (*note.latest.offsets, *event.offsets)}
            numbers = {**event.numbers, "partitions": len(changes)}
            event = event._replace(offsets=tuple(sorted(changes.values())[:OFFSETS_MAX]), numbers=numbers)
        note.latest = event
        note.last_at = max(note.last_at, now)
        note.count += 1
        note.total += event.amount
        notes[subject] = note
        drop_old(notes, now)
        if len(notes) > NOTES_PER_KIND:
            self.by_kind[event.kind] = fairest(notes, NOTES_PER_KIND, now)

    def latest_like(self, event: ClientEvent) -> ClientEvent | None:
        """Return the latest occurrence that has the kind and the subject of `event`, if its note is still kept."""
        note = self.by_kind.get(event.kind, {}).get(_subject(_with_short_texts(event)))
        return note.latest if note is not None and note.topic_id == self._id_of(event.topic) else None

    def remove(self, kind: NoteKind, topic: str, partition: int, group: str = "", reason: str = "") -> None:
        """Remove the note about a partition that names no client, if there is one."""
        if notes := self.by_kind.get(kind):
            event = ClientEvent(kind, topic=topic, partition=partition, group=group, reason=cut(reason))
            notes.pop(_subject(event), None)

    def remove_groups(self, groups: Collection[str]) -> None:
        """Remove the notes about deleted groups."""
        for kind, notes in self.by_kind.items():
            self.by_kind[kind] = {
                subject: note
                for subject, note in notes.items()
                if not note.latest.group or note.latest.group not in groups
            }

    def current(self, is_wanted: Callable[[ClientEvent], bool], now: Instant) -> list[KeptNote]:
        """Return the wanted notes.  The kinds take turns, each with its latest note first, so that the list can be cut
        anywhere.  A note is left out if it is too old, or if its topic has been created or deleted since."""
        ranked: list[tuple[int, KeptNote]] = []
        for notes in self.by_kind.values():
            ranked += enumerate(
                note
                for note in reversed(notes.values())
                if now - note.last_at <= KEPT_NS
                and note.topic_id == self._id_of(note.latest.topic)
                and is_wanted(note.latest)
            )
        return [note for _, note in sorted(ranked, key=lambda pair: pair[0])]

    def _id_of(self, name: str) -> TopicId:
        topic = self._topics.get(name)
        return NO_TOPIC_ID if topic is None else topic.id


def _with_short_texts(event: ClientEvent) -> ClientEvent:
    client = event.client
    if all(cut(text) is text for text in (client.client_id, event.instance_id, event.reason, event.message)):
        return event
    return event._replace(
        client=client._replace(client_id=cut(client.client_id)),
        instance_id=cut(event.instance_id),
        reason=cut(event.reason),
        message=cut(event.message),
    )


def _subject(event: ClientEvent) -> tuple[object, ...]:
    """Return the fields in which the occurrences of one note agree."""
    partition = NO_PARTITION if event.kind in _ONE_NOTE_PER_TOPIC else event.partition
    names = (event.topic, event.group, event.instance_id, event.transactional_id)
    return (event.client, *names, partition, event.reason, event.is_visible_with_read)


def cut(text: str, bytes_max: int = TEXT_BYTES_MAX) -> str:
    """Return the start of a text that takes at most `bytes_max` bytes in UTF-8."""
    if len(text) <= bytes_max and text.isascii():
        return text
    return text[:bytes_max].encode(errors="replace")[:bytes_max].decode(errors="ignore")


class _OfClient(Protocol):
    last_at: Instant

    @property
    def client(self) -> ClientIdentity: ...


def drop_old[Key, Entry: _OfClient](entries: dict[Key, Entry], now: Instant) -> None:
    """Remove the entries that are older than `KEPT_NS` from the front of a table that has the oldest first."""
    while entries and now - next(iter(entries.values())).last_at > KEPT_NS:
        del entries[next(iter(entries))]


def fairest[Key, Entry: _OfClient](entries: dict[Key, Entry], capacity: int, now: Instant) -> dict[Key, Entry]:
    """Return the entries that a full table keeps, in their order, which is that of their age, the oldest first.

    The users take turns in keeping an entry.  So do the hosts of one user, and the client ids of one host.  Each client
    id keeps its latest entries first.  So a noisy client displaces only its own entries, and one that changes its
    client id displaces only those of its host.  A quarter of the capacity is freed, so that the work is rare.
    """
    order = list(reversed(entries.items()))
    # Each pass puts the first entry of every owner before any second one.  The sort is stable, so it keeps the order
    # of the earlier passes within one owner.  An owner is first a client id, then a host, and then a user.
    for fields in (3, 2, 1):
        turns = _turns(entry.client[:fields] for _, entry in order)
        order = [order[index] for index in sorted(range(len(order)), key=turns.__getitem__)]
    order.sort(key=lambda pair: now - pair[1].last_at >= STALE_NS)
    kept = dict(order[: capacity * 3 // 4])
    return {key: entry for key, entry in entries.items() if key in kept}


def _turns(owners: Iterable[tuple[str, ...]]) -> list[int]:
    """Return, for each owner in the sequence, how often it has occurred before."""
    counts: dict[tuple[str, ...], int] = {}
    turns = []
    for owner in owners:
        turns.append(counts.get(owner, 0))
        counts[owner] = turns[-1] + 1
    return turns
