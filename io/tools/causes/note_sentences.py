"""This module has a sentence for each kind of the nodes' notes about clients, and leaves out the notes that healthy
clients cause too.

Invariant: a fact states only what the note says, and a kind gets at most `PER_KIND_MAX` sentences.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from odradek.core.errors import ErrorCode
from odradek.io.base.advice import escaped
from odradek.io.base.text import plural, sized
from odradek.io.client import TopicPartition
from odradek.io.client.admin.notes import MAY_BE_COMMIT, NOT_REPLACED, ClientNote, NoteKind
from odradek.io.tools.causes.former_offsets import NO_BOUNDS, LogBounds, way_back
from odradek.io.tools.causes.sentences import FUTURE_ADVICE, LOSS_ADVICE, SECONDS_ADVICE
from odradek.io.tools.causes.timestamps import SECONDS_BELOW
from odradek.io.tools.causes.wording import ago, client_named, duration, first_few, how_often
from odradek.io.tools.groups.rebalances import RECENT_MS, REPLACEMENTS_MIN
from odradek.io.tools.lag.observation import Cause, Observation

ONGOING_MS = 60_000
"""A throttle or a denial counts as going on for this long after its last occurrence, and after its last delay."""
LOSS_MS = 15 * 60_000
"""For this long, a loss of records or of offsets makes a group's status WARN."""

OLD_TIMESTAMP_MS = 3_600_000
"""A younger timestamp is not called old: under a very short retention, an ordinary record expires on its way."""

PER_KIND_MAX = 3
REPEATED_MIN = 3
"""A refusal that every rebalance may bring is reported from this count on."""

OWN_CLIENT_PREFIX = "odradek"
"""The commands, the console and the monitor have client ids with this prefix. They try requests for which they may
lack the right, and show such errors themselves."""

NEEDED_OPERATIONS = ("READ", "WRITE", "DESCRIBE")
"""Healthy clients try other operations, such as CREATE, and do without them."""

RETRIED_BY_PRODUCERS = (ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER.name, ErrorCode.UNKNOWN_PRODUCER_ID.name)
"""These rejections follow a change of the leader, and producers recover from them."""

REJECTION_ADVICE = {
    ErrorCode.MESSAGE_TOO_LARGE.name: "send smaller batches, or raise the topic's max.message.bytes",
    ErrorCode.INVALID_TIMESTAMP.name: "correct the producer's clock, or the unit of its timestamps",
    ErrorCode.NOT_ENOUGH_REPLICAS.name: "`odradek cluster health` shows which replicas are missing",
}

CONSUMER_QUOTA, PRODUCER_QUOTA = "consumer_byte_rate", "producer_byte_rate"


class Noted(NamedTuple):
    """The notes of one kind about one client and subject, from all nodes and partitions, as one."""

    note: ClientNote
    """The latest of the notes, with the `count` and the `total` of all, and the earliest `first_at`."""
    partitions: tuple[TopicPartition, ...]
    bounds: LogBounds = NO_BOUNDS
    """Where the logs begin and end now, for a note that has former offsets."""

    @property
    def client(self) -> str:
        return client_named(self.note.client_id, self.note.user, self.note.host)

    @property
    def when(self) -> str:
        note = self.note
        return how_often(note.count, note.age_ms + note.last_at - note.first_at, note.age_ms)

    @property
    def where(self) -> str:
        return first_few(self.partitions) or escaped(self.note.topic)

    def of_client(self, cause: Cause, predicate: str, advice: str, private: str = "") -> Observation:
        """Make an observation whose subject is the client. `private` is the end of the fact that needs a login."""
        fact = f"{self.client} {predicate}{private}"
        return Observation(cause, fact, advice, f"a client {predicate}", partitions=self.partitions)

    def of_cluster(self, cause: Cause, fact: str, advice: str) -> Observation:
        """Make an observation that names no client."""
        return Observation(cause, fact, advice, fact, partitions=self.partitions)


def merged(notes: Iterable[ClientNote]) -> list[Noted]:
    """Merge the notes that differ only in their node or partition. The result has the latest first."""
    alike: dict[tuple[object, ...], list[ClientNote]] = {}
    for note in sorted(notes, key=lambda note: note.age_ms):
        subject = note.topic, note.group, note.instance_id, note.transactional_id
        alike.setdefault((note.kind, note.reason, note.user, note.host, note.client_id, *subject), []).append(note)
    return [
        Noted(
            some[0]._replace(
                count=sum(note.count for note in some),
                total=sum(note.total for note in some),
                first_at=min(note.first_at for note in some),
            ),
            tuple(sorted({TopicPartition(note.topic, note.partition) for note in some if note.partition >= 0})),
        )
        for some in alike.values()
    ]


def observations_of(notes: Iterable[ClientNote], bounds: LogBounds = NO_BOUNDS) -> list[tuple[ClientNote, Observation]]:
    """Return the sentences about these notes, each with the latest note that it is about."""
    found = []
    counts = Counter[NoteKind]()
    for noted in merged(note for note in notes if note.kind in _SENTENCES and not _is_over(note)):
        kind = noted.note.kind
        if counts[kind] < PER_KIND_MAX and (observation := _SENTENCES[kind](noted._replace(bounds=bounds))) is not None:
            counts[kind] += 1
            is_recent = noted.note.age_ms <= LOSS_MS or kind is NoteKind.RETENTION_BLOCKED
            found.append((noted.note, observation._replace(is_recent=is_recent, warns=observation.warns and is_recent)))
    return found


def _is_over(note: ClientNote) -> bool:
    """Whether a note no longer matters. Those about lost records and former offsets matter while a node has them."""
    if note.kind is NoteKind.THROTTLED:
        return not is_ongoing(note)
    return note.kind not in _LASTING and note.age_ms > RECENT_MS


def is_ongoing(note: ClientNote) -> bool:
    return note.age_ms <= ONGOING_MS + note.numbers.get("delay_ms", 0)


def is_own_client(note: ClientNote) -> bool:
    return note.client_id.startswith(OWN_CLIENT_PREFIX)


def _message(note: ClientNote) -> str:
    return f": {escaped(note.message).rstrip('.')}" if note.message else ""


# Any client -----------------------------------------------------------------------------------------------------------


def _throttled(noted: Noted) -> Observation:
    note = noted.note
    rate = note.numbers.get("rate")
    limit = (
        f" of {sized(rate)} a second" if rate is not None and note.reason in (CONSUMER_QUOTA, PRODUCER_QUOTA) else ""
    )
    topic = f" on {escaped(note.topic)}" if note.topic else ""
    predicate = f"is throttled{topic} by the quota {escaped(note.reason)}{limit}: it was delayed {noted.when}"
    advice = (
        "further clients with this user and client id would share the same quota, so raise it instead; "
        "`odradek quota list` shows it to an operator"
    )
    return noted.of_client(Cause.QUOTA, predicate, advice)


def _denied(noted: Noted) -> Observation | None:
    note = noted.note
    if note.reason not in NEEDED_OPERATIONS or is_own_client(note):
        return None
    resources = {"topic": note.topic, "group": note.group, "transactional id": note.transactional_id}
    kind = next((kind for kind, name in resources.items() if name), None)
    if kind is None:
        return None
    fact = f"{noted.client} was denied {note.reason} on the {kind} {escaped(resources[kind])} {noted.when}"
    advice = "grant the right if this user should have it; `odradek acl list` shows the rights to an operator"
    return Observation(Cause.ACCESS_DENIED, fact, advice, f"a client was denied {note.reason} on a {kind} {noted.when}")


def _login_failed(noted: Noted) -> Observation:
    fact = f"{noted.client} failed to log in as {escaped(noted.note.reason)} {noted.when}"
    advice = "check its password or token, which may have been changed; the node's log has the reason"
    return Observation(Cause.LOGIN_FAILED, fact, advice, f"a client failed to log in {noted.when}")


def _request_refused(noted: Noted) -> Observation:
    note = noted.note
    predicate = f"was refused {noted.when}, because a limit of the broker is reached"
    advice = f"the setting {escaped(note.reason)} raises the limit" if note.reason else ""
    return noted.of_client(Cause.REQUEST_REFUSED, predicate, advice, _message(note))


def topic_created(noted: Noted, similar: Sequence[str]) -> Observation:
    """`similar` are the existing topics whose names differ only slightly."""
    predicate = f"had the topic created automatically {ago(noted.note.age_ms)}, by naming it"
    if not similar:
        return noted.of_client(Cause.TOPIC_CREATED, predicate, "")
    predicate += f", although {first_few(similar)} exists"
    return noted.of_client(Cause.SIMILAR_TOPIC, predicate, "check the name in that client's settings")


def _topic_not_created(noted: Noted) -> Observation | None:
    if is_own_client(noted.note):
        return None
    predicate = f"asked for the topic {noted.when}, and it was not created"
    advice = "check the name in that client's settings, or create the topic"
    return noted.of_client(Cause.TOPIC_NOT_CREATED, predicate, advice, _message(noted.note))


# Producers ------------------------------------------------------------------------------------------------------------


def _records_rejected(noted: Noted) -> Observation | None:
    note = noted.note
    if note.reason in RETRIED_BY_PRODUCERS:
        return None
    predicate = f"had records for {noted.where} rejected with {escaped(note.reason)} {noted.when}"
    advice = REJECTION_ADVICE.get(note.reason, "the producer's log shows whether it has sent them again")
    return noted.of_client(Cause.RECORDS_REJECTED, predicate, advice, _message(note))


def fenced_producers(notes: Iterable[ClientNote]) -> Iterator[tuple[str, Observation]]:
    """Yield each transactional id whose producers were fenced lately, with its sentence. A producer that its
    transaction's timeout has fenced is left to the sentence about that timeout."""
    replaced = [note for note in notes if note.kind is NoteKind.PRODUCER_FENCED and note.reason != NOT_REPLACED]
    by_id: dict[str, list[Noted]] = {}
    for noted in merged(note for note in replaced if not _is_over(note)):
        by_id.setdefault(noted.note.transactional_id, []).append(noted)
    for name, fenced in by_id.items():
        clients = " and ".join(noted.client for noted in fenced[:PER_KIND_MAX])
        count = sum(noted.note.count for noted in fenced)
        first_age_ms = max(noted.note.age_ms + noted.note.last_at - noted.note.first_at for noted in fenced)
        when = how_often(count, first_age_ms, fenced[0].note.age_ms)
        verb = "were each" if len(fenced) > 1 else "was"
        fact = f"{clients} {verb} fenced as the producer of the transactional id {escaped(name)}, and refused {when}"
        advice = "a producer fences every earlier one with its transactional.id: give each process its own"
        yield name, Observation(Cause.PRODUCER_FENCED, fact, advice, f"a fenced producer was refused {when}")


def _transaction_timed_out(noted: Noted) -> Observation:
    note = noted.note
    rest = f"was aborted at its timeout of {duration(note.numbers.get('timeout_ms', 0))} {noted.when}"
    name = f" of the transactional id {escaped(note.transactional_id)}" if note.transactional_id else ""
    advice = "its records are not committed: find out why the producer stopped, or raise its transaction.timeout.ms"
    return Observation(Cause.TRANSACTION_TIMED_OUT, f"a transaction{name} {rest}", advice, f"a transaction {rest}")


# Consumers ------------------------------------------------------------------------------------------------------------


def _read_below_start(noted: Noted) -> Observation | None:
    note = noted.note
    if note.total <= 1 or is_own_client(note):  # A single offset may have held the marker of a transaction.
        return None
    predicate = f"found {plural(note.total, 'record')} of {noted.where} deleted before it had read them, {noted.when}"
    return noted.of_client(Cause.RECORDS_LOST, predicate, LOSS_ADVICE)


def _reset_skipped(noted: Noted) -> Observation | None:
    note = noted.note
    if is_own_client(note):
        return None
    predicate = f"skipped {plural(note.total, 'existing record')} of {noted.where} after a loss, {noted.when}"
    return noted.of_client(Cause.RECORDS_SKIPPED, predicate, "with auto.offset.reset=earliest, it would skip none")


def _read_beyond_end(noted: Noted) -> Observation | None:
    note = noted.note
    if is_own_client(note):
        return None
    offset, end = note.numbers.get("offset"), note.numbers.get("end")
    partition = TopicPartition(escaped(note.topic), note.partition)
    predicate = f"asked for offset {offset} of {partition}, which ended at {end}, {noted.when}"
    advice = "it goes on by its auto.offset.reset, and so may skip or repeat records: find out where the offset is from"
    return noted.of_client(Cause.OFFSET_BEYOND_END, predicate, advice)._replace(warns=True)


def _member_refused(noted: Noted) -> Observation | None:
    note = noted.note
    if note.reason in (ErrorCode.FENCED_INSTANCE_ID.name, ErrorCode.FENCED_MEMBER_EPOCH.name):
        return None  # These belong to a replacement or a rebalance, which are reported if they keep happening.
    warns = note.count >= REPLACEMENTS_MIN
    if note.reason == ErrorCode.UNRELEASED_INSTANCE_ID.name:
        predicate = f"could not join {noted.when}, because another member has its group.instance.id"
        advice = "give each process its own group.instance.id; after a crash, wait until the old session has expired"
        observation = noted.of_client(Cause.SHARED_INSTANCE_ID, predicate, advice, f" {escaped(note.instance_id)}")
    else:
        predicate = f"could not join {noted.when}, with the error {escaped(note.reason)}"
        advice = "compare its settings with those of the other members, and with the limits of the broker"
        observation = noted.of_client(Cause.MEMBER_REFUSED, predicate, advice, _message(note))
    return observation._replace(warns=warns)


def _commit_refused(noted: Noted) -> Observation | None:
    if noted.note.count < REPEATED_MIN or is_own_client(noted.note):
        return None
    predicate = f"had its commit refused with {escaped(noted.note.reason)} {noted.when}"
    advice = "its records may be read again: commit only while the consumer is a member, and poll in time"
    return noted.of_client(Cause.COMMITS_REFUSED, predicate, advice)


# Offsets --------------------------------------------------------------------------------------------------------------


def _changed_partitions(note: ClientNote) -> tuple[TopicPartition, ...]:
    return tuple(TopicPartition(note.topic, change.partition) for change in note.offsets)


def _offsets_reset(noted: Noted) -> Observation | None:
    note = noted.note
    if note.reason == MAY_BE_COMMIT and not is_own_client(note):
        return None
    changes = first_few(
        [
            f"{note.topic}-{change.partition}{f' from {change.old}' if change.old >= 0 else ''} to {change.new}"
            for change in note.offsets
        ]
    )
    predicate = f"reset the group's offsets from outside the group {noted.when}: {changes}"
    return noted.of_client(Cause.OFFSETS_RESET, predicate, way_back(note, noted.bounds))._replace(
        partitions=_changed_partitions(note)
    )


def _offsets_deleted(noted: Noted) -> Observation:
    note = noted.note
    predicate = f"deleted the group's offsets of {escaped(note.topic)} {ago(note.age_ms)}"
    observation = noted.of_client(Cause.OFFSETS_DELETED, predicate, way_back(note, noted.bounds))
    return observation._replace(partitions=_changed_partitions(note))


def _offsets_expired(noted: Noted) -> Observation:
    note = noted.note
    retention = duration(note.numbers.get("retention_ms", 0))
    fact = (
        f"the group's offsets of {escaped(note.topic)} expired {ago(note.age_ms)}, after an offsets.retention.minutes "
        f"of {retention}, so its consumers begin by auto.offset.reset"
    )
    advice = way_back(note, noted.bounds)
    return Observation(Cause.OFFSETS_EXPIRED, fact, advice, fact, warns=True, partitions=_changed_partitions(note))


# Share groups ---------------------------------------------------------------------------------------------------------


def _share_records_lost(noted: Noted) -> Observation | None:
    if noted.note.total <= 1:
        return None
    records = plural(noted.note.total, "record")
    fact = f"{records} of {noted.where} were deleted before the group had read them, {noted.when}"
    return noted.of_cluster(Cause.RECORDS_LOST, fact, LOSS_ADVICE)


def _share_records_skipped(noted: Noted) -> Observation:
    note = noted.note
    fact = (
        f"the group began after {plural(note.total, 'existing record')} of {noted.where} {ago(note.age_ms)}, by "
        f"share.auto.offset.reset={escaped(note.reason)}"
    )
    advice = "to get them, stop the group and reset its offsets, which also delivers the later records again"
    return noted.of_cluster(Cause.RECORDS_SKIPPED, fact, advice)


def _share_delivery_failed(noted: Noted) -> Observation:
    note = noted.note
    limit = note.numbers.get("delivery_limit")
    records = plural(note.total, "record")
    fact = f"{records} of {noted.where} reached the limit of {limit} deliveries, last {ago(note.age_ms)}"
    advice = "the group does not get them again: read the consumers' logs, and the dead-letter queue if it has one"
    return noted.of_cluster(Cause.DELIVERY_LIMIT, fact, advice)


def _share_locks_expired(noted: Noted) -> Observation:
    note = noted.note
    fact = (
        f"{plural(note.total, 'lock')} on records of {noted.where} expired after "
        f"{duration(note.numbers.get('lock_ms', 0))} without an acknowledgement, last {ago(note.age_ms)}"
    )
    advice = (
        "such a record is delivered again: finish it sooner, renew its lock, or raise share.record.lock.duration.ms"
    )
    # The locks of one member that has crashed expire at once, and that is no reason for a warning.
    return noted.of_cluster(Cause.LOCKS_EXPIRED, fact, advice)._replace(warns=note.count >= REPEATED_MIN)


def _share_limit_reached(noted: Noted) -> Observation:
    setting = escaped(noted.note.reason)
    fact = f"the group got no further records of {noted.where} {noted.when}, because it had reached {setting}"
    return noted.of_cluster(Cause.SHARE_LIMIT, fact, "finish the records that are held, or raise that setting")


def _dead_letters_wait(noted: Noted) -> Observation:
    fact = f"records of {noted.where} wait for their dead letters: {escaped(noted.note.reason)}"
    advice = "fix the topic in the group's errors.deadletterqueue.topic.name, or remove that setting to drop them"
    return noted.of_cluster(Cause.DEAD_LETTERS_WAIT, fact, advice)._replace(warns=True)


# Retention ------------------------------------------------------------------------------------------------------------


def _retention_blocked(noted: Noted) -> Observation:
    note = noted.note
    ahead = duration(note.numbers.get("timestamp", 0) - note.last_at)
    fact = (
        f"retention by age stopped in {noted.where} at its last check, {ago(note.age_ms)}: a segment has a timestamp "
        f"{ahead} in the future"
    )
    return noted.of_cluster(Cause.FUTURE_TIMESTAMP, fact, FUTURE_ADVICE)


def _old_timestamps_deleted(noted: Noted) -> Observation | None:
    note = noted.note
    timestamp = note.numbers.get("timestamp", 0)
    if note.last_at - timestamp < OLD_TIMESTAMP_MS:
        return None
    in_seconds = timestamp < SECONDS_BELOW
    age = "before 1974" if in_seconds else f"{duration(note.last_at - timestamp)} old"
    fact = (
        f"retention deleted {plural(note.total, 'record')} of {noted.where} soon after they were written, last "
        f"{ago(note.age_ms)}, because their timestamps were {age}"
    )
    advice = SECONDS_ADVICE if in_seconds else "retention.ms counts from a record's timestamp: raise it for old records"
    return noted.of_cluster(Cause.OLD_TIMESTAMPS, fact, advice)


_SENTENCES: Mapping[NoteKind, Callable[[Noted], Observation | None]] = {
    NoteKind.THROTTLED: _throttled,
    NoteKind.ACCESS_DENIED: _denied,
    NoteKind.LOGIN_FAILED: _login_failed,
    NoteKind.REQUEST_REFUSED: _request_refused,
    NoteKind.TOPIC_NOT_CREATED: _topic_not_created,
    NoteKind.RECORDS_REJECTED: _records_rejected,
    NoteKind.TRANSACTION_TIMED_OUT: _transaction_timed_out,
    NoteKind.READ_BELOW_START: _read_below_start,
    NoteKind.RESET_SKIPPED: _reset_skipped,
    NoteKind.READ_BEYOND_END: _read_beyond_end,
    NoteKind.MEMBER_REFUSED: _member_refused,
    NoteKind.COMMIT_REFUSED: _commit_refused,
    NoteKind.OFFSETS_RESET: _offsets_reset,
    NoteKind.OFFSETS_DELETED: _offsets_deleted,
    NoteKind.OFFSETS_EXPIRED: _offsets_expired,
    NoteKind.SHARE_RECORDS_LOST: _share_records_lost,
    NoteKind.SHARE_RECORDS_SKIPPED: _share_records_skipped,
    NoteKind.SHARE_DELIVERY_FAILED: _share_delivery_failed,
    NoteKind.SHARE_LOCKS_EXPIRED: _share_locks_expired,
    NoteKind.SHARE_LIMIT_REACHED: _share_limit_reached,
    NoteKind.DEAD_LETTERS_WAIT: _dead_letters_wait,
    NoteKind.RETENTION_BLOCKED: _retention_blocked,
    NoteKind.OLD_TIMESTAMPS_DELETED: _old_timestamps_deleted,
}
"""The other kinds need more than their note: they add details to the sentences about a group or a topic."""

_LASTING = (
    *(NoteKind.READ_BELOW_START, NoteKind.READ_BEYOND_END, NoteKind.OLD_TIMESTAMPS_DELETED, NoteKind.RETENTION_BLOCKED),
    *(NoteKind.OFFSETS_RESET, NoteKind.OFFSETS_DELETED, NoteKind.OFFSETS_EXPIRED, NoteKind.RESET_SKIPPED),
    *(NoteKind.SHARE_RECORDS_LOST, NoteKind.SHARE_RECORDS_SKIPPED, NoteKind.SHARE_DELIVERY_FAILED),
)
