"""This module writes dead letters for records that were rejected or delivered too often (KIP-1191).

A dead letter is a record in the group's dead-letter topic. Its headers identify the original record, and it may carry a
copy of the key and the value. While the original waits for its letter, it is in the state ARCHIVING.

Invariant: a letter is written only after ARCHIVING is stored, and its record is archived only after the letter is
committed. So each such record has at least one letter, however long it has to wait, unless its group gives up its
dead-letter topic. With `emulate.kafka`, a letter is dropped if the topic cannot take it or stays unavailable.
"""

from __future__ import annotations

from bisect import bisect_left
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple

from odradek.core.base.client_notes import NoteKind
from odradek.core.base.machine import Out
from odradek.core.base.work import Computation, Sliced
from odradek.core.config.shares import TAKES_DEAD_LETTERS
from odradek.core.errors import ErrorCode, Refused, received_code
from odradek.core.features.share_partitions.in_flight import REJECTED
from odradek.core.features.share_partitions.reading import ShareReading
from odradek.core.features.share_partitions.states import ARCHIVING, StateRange
from odradek.core.log.partition.log import Unchecked
from odradek.core.records.batch import HEADER_BYTES, scan
from odradek.core.records.build import Record, build
from odradek.core.records.read import keys_and_values
from odradek.core.requests.node_traffic import takes_dead_letters
from odradek.core.types import MS, Now, Offset
from odradek.core.wire.produce import PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData

if TYPE_CHECKING:
    from odradek.core.features.share_partitions.partition import SharePartition

LETTERS_MAX: Final = 200
"""The most dead letters in one batch."""

READ_BYTES: Final = 256 * 1024
RECORD_OVERHEAD: Final = 64
RETRY_MS: Final = 500
COMMIT_MS: Final = 5_000

RETRIES_PER_STATE_CHECK: Final = 20
"""After so many retries, a share partition without workers reads its state. Nothing else would tell it that its group
was deleted or reset."""

EMULATED_RETRIES_MAX: Final = 60
"""How often a batch is retried with `emulate.kafka`. That takes about as long as the five attempts of Kafka."""

BY_CLIENT: Final = "Offset rejected by client."
BY_LIMIT: Final = "Offset delivery count exceeded the threshold."

COPY_OMITTED: Final = b"__dlq.errors.copy.omitted"
"""The header of a letter that should have the key and the value of its record, and lacks them. It has the reason."""
TOO_LARGE: Final = "the record is too large or unreadable"
DELETED: Final = "the record was deleted"

NOT_RETRIABLE: Final = (
    ErrorCode.INVALID_RECORD,
    ErrorCode.INVALID_TOPIC_EXCEPTION,
    ErrorCode.MESSAGE_TOO_LARGE,
    ErrorCode.RECORD_LIST_TOO_LARGE,
)
"""The errors of a produce request that last until someone changes the topic's settings."""

Originals = dict[Offset, Record]


class DeadRecord(NamedTuple):
    """A record that needs a dead letter, with its delivery count and the cause that the letter will state."""

    offset: Offset
    deliveries: int
    cause: str


class DeadLetters:
    """The writer of the dead letters of one share partition. It has one batch in flight at a time."""

    __slots__ = (
        "batch",
        "is_reading",
        "logged_reason",
        "obstacle",
        "omissions",
        "partition",
        "reading",
        "retries",
        "stored",
    )

    def __init__(self, partition: SharePartition) -> None:
        self.partition = partition
        self.reading = ShareReading(partition.shares.broker, partition.leader.log, self)
        self.stored: list[StateRange] = []
        """The ranges that the share coordinator has stored as ARCHIVING. Only these may get letters."""
        self.batch: list[DeadRecord] = []
        """The records whose letters are in the current batch."""
        self.omissions: dict[Offset, str] = {}
        """For each letter of the current batch that lacks the copy of its record, the reason."""
        self.logged_reason = ""
        """The last reason of a failure that was logged, so that it is not logged again."""
        self.obstacle = ""
        """Why the current batch waits, as the node's notes have it; empty if it does not."""
        self.retries = 0
        """How often the current batch was retried."""
        self.is_reading = False
        """Whether the current batch waits for a read or a download of its original records. A download that is no
        longer needed may still complete."""

    def write_for(self, stored: list[StateRange], now: Now, out: Out) -> None:
        """Write letters for these ranges, which are now stored as ARCHIVING."""
        self.stored = stored
        if not self.batch:
            self.expire(now, out)

    def expire(self, now: Now, out: Out) -> None:
        """Begin the next batch, or retry the last one."""
        partition, log = self.partition, self.partition.leader.log
        partition.shares.broker.timers.cancel(self)
        self.is_reading = False
        if self.retries:
            partition.refresh(now, out)  # The group may name another topic now, and have no worker that fetches.
        self.batch = self._next_batch()
        if not self.batch:
            self._end_retries(now)
            return
        if not self._check_topic(now, out):  # This comes first, so that waiting letters cause no reads of the log.
            return
        first, after = self.batch[0].offset, min(self.batch[-1].offset + 1, partition.leader.high_watermark)
        if not partition.settings.dead_letters_have_copies or first < log.earliest:
            if partition.settings.dead_letters_have_copies:
                self.batch = [dead for dead in self.batch if dead.offset < log.earliest]
            self._send({}, now, out)
            return
        try:
            if first >= after:
                raise Refused(ErrorCode.OFFSET_NOT_AVAILABLE)
            batches = self.reading.find(
                first, after, partition.leader.high_watermark, READ_BYTES, at_least_one=True, out=out
            )
        except Refused as refused:
            self._retry(f"their records cannot be read: {refused.code.name}", now, out)
            return
        if batches is None:
            self.is_reading = True
        elif batches.size:
            self.is_reading = True
            self.reading.load(batches, now.mono, out)
        else:
            self._send({}, now, out)

    def _next_batch(self) -> list[DeadRecord]:
        in_flight, limit = self.partition.in_flight_records, self.partition.settings.delivery_limit
        records: list[DeadRecord] = []
        for first, after, _, _ in self.stored:
            for span in () if in_flight is None else in_flight.within(first, after):
                if span.state == ARCHIVING:
                    why = BY_CLIENT if span.member == REJECTED or span.delivery_count < limit else BY_LIMIT
                    offsets = range(max(first, span.first), min(after, span.after))[: LETTERS_MAX - len(records)]
                    records += [DeadRecord(offset, span.delivery_count, why) for offset in offsets]
            if len(records) >= LETTERS_MAX:
                break
        return records

    def has_read(self, read: Unchecked | None, data: bytes, now: Now, out: Out) -> None:
        """Handle a completed read of the log (see `ReadOwner`): search its batches for the original records whose keys
        and values the dead letters will copy. If `read` is None, begin the current batch of dead letters again."""
        if not self.is_reading:
            return
        if read is None:
            self.expire(now, out)
            return
        self.is_reading = False
        self.batch = [dead for dead in self.batch if dead.offset < read.next]
        broker = self.partition.shares.broker
        topic = broker.topics.get(self.partition.settings.dead_letter_topic)
        if topic is None:
            self._send({}, now, out)  # It creates the topic or waits for it, and writes no letter.
            return
        offsets = [dead.offset for dead in self.batch]
        search = partial(_originals, data, offsets, topic.config.max_message_bytes, topic.rules.decompressed_bytes_max)
        broker.scheduler.run(self, Computation(broker.scheduler, search, self._searched), now, out)

    def _searched(self, result: tuple[Originals, int], now: Now, out: Out) -> None:
        """Send the dead letters after the search for their original records. `result` has the originals that were
        found, and how many of the offsets were searched. The remaining offsets get their letters in the next batch."""
        originals, searched = result
        del self.batch[searched:]
        self._send(originals, now, out)

    def _send(self, originals: Originals, now: Now, out: Out) -> None:
        partition, shares = self.partition, self.partition.shares
        name, broker = partition.settings.dead_letter_topic, shares.broker
        if partition.failure is not None or not self._check_topic(now, out):
            return
        topic, topic_image = broker.topics.get(name), broker.metadata.image.topics.get(name)
        if topic is None or topic_image is None:
            shares.peers.create(name, {TAKES_DEAD_LETTERS: "true", "message.timestamp.type": "CreateTime"}, now, out)
            self._retry("", now, out)
            return

        bytes_left = min(topic.config.max_message_bytes, topic.config.segment_bytes) - HEADER_BYTES
        letters = self._letters(originals, bytes_left, now)
        del self.batch[len(letters) :]
        index = partition.key.partition % len(topic_image.partitions)
        data = PartitionProduceData(index=index, records=memoryview(build(letters)))
        topics = (TopicProduceData(name=name, topic_id=topic.id, partition_data=(data,)),)
        request = ProduceRequest(acks=-1, timeout_ms=COMMIT_MS, topic_data=topics)
        shares.peers.send_request(topic_image.partitions[index].leader, request, self, now, out)

    def _check_topic(self, now: Now, out: Out) -> bool:
        """Return whether the group's dead-letter topic may get letters. If not, retry or finish the current batch."""
        name = self.partition.settings.dead_letter_topic
        if not name:
            self._finish("errors.deadletterqueue.topic.name of the group is empty", now, out)
            return False
        if (why := self._why_unusable(name)) is not None:
            self._retry(why, now, out, needs_operator=True)
        return why is None

    def _why_unusable(self, name: str) -> str | None:
        broker = self.partition.shares.broker
        prefix, topic = broker.config.errors_deadletterqueue_topic_name_prefix, broker.topics.get(name)
        if not name.startswith(prefix):
            return f"the name of their topic does not begin with errors.deadletterqueue.topic.name.prefix ({prefix})"
        if topic is None:
            creates = broker.config.errors_deadletterqueue_auto_create_topics_enable
            return None if creates else f"their topic does not exist: create it with {TAKES_DEAD_LETTERS}=true"
        enabled = takes_dead_letters(broker.metadata.image, name)
        return None if enabled else f"their topic needs {TAKES_DEAD_LETTERS}=true"

    def _letters(self, originals: Originals, bytes_max: int, now: Now) -> list[Record]:
        """Build as many dead-letter records as fit into one batch. A letter that is too large by itself is built
        without the key and value of its original record, and says so in a header."""
        key, letters = self.partition.key, list[Record]()
        self.omissions = {}
        bytes_left = bytes_max
        for dead in self.batch:
            fields = {
                "topic": self.partition.leader.name,
                "partition": key.partition,
                "offset": dead.offset,
                "group": key.group,
                "delivery.count": dead.deliveries,
                "message": dead.cause,
            }
            headers = tuple([(f"__dlq.errors.{name}".encode(), str(value).encode()) for name, value in fields.items()])
            original = originals.get(dead.offset) if self.partition.settings.dead_letters_have_copies else None
            content = (None, None) if original is None else (original.key, original.value)
            omission = ""
            if self.partition.settings.dead_letters_have_copies and (
                original is None or _size(content, *headers) > bytes_max
            ):
                omission = DELETED if dead.offset < self.partition.leader.log.earliest else TOO_LARGE
                content = (None, None)
                headers = (*headers, (COPY_OMITTED, omission.encode()))
            size = _size(content, *headers)
            if size > bytes_left and letters:
                break
            if omission:
                self.omissions[dead.offset] = omission
            letters.append(Record(len(letters), now.wall, *content, headers))
            bytes_left -= size
        return letters

    def on_response(self, body: ProduceResponse, now: Now, out: Out) -> None:
        """Handle the produce response: archive the records, or retry after an error."""
        code = received_code(body.responses[0].partition_responses[0].error_code)
        if code:
            self._retry(f"their topic refuses them with {code.name}", now, out, needs_operator=code in NOT_RETRIABLE)
        else:
            self._finish("", now, out)

    def on_no_response(self, why: object, now: Now, out: Out) -> None:
        """Retry later, because the produce request got no response."""
        self._retry("the leader of their topic does not answer", now, out)

    def _retry(self, why: str, now: Now, out: Out, *, needs_operator: bool = False) -> None:
        """Try the current batch again later, and report why it waits. `why` is empty while the topic is being created.
        `needs_operator` says that the obstacle will not pass by itself."""
        partition, broker = self.partition, self.partition.shares.broker
        gives_up = broker.metadata.image.emulation.gives_up_dead_letters
        if gives_up and (needs_operator or self.retries >= EMULATED_RETRIES_MAX):
            self._finish(f"{why or 'the topic was not created'}, and Kafka would not retry again", now, out)
            return
        self.retries += 1
        self._log_failure("dead letters wait for their topic", "warning", why, out)
        self._note_obstacle(why or "their topic has not been created yet", now)
        broker.timers.set(self, now.mono + RETRY_MS * MS)
        if not partition.users and self.retries % RETRIES_PER_STATE_CHECK == 0:
            partition.require_request(partition.last_request_sent + 1, now, out)

    def _note_obstacle(self, why: str, now: Now) -> None:
        """Replace the note from which the group's status learns why its letters wait; with "", just remove it."""
        partition, notes = self.partition, self.partition.shares.broker.client_notes
        subject = (NoteKind.DEAD_LETTERS_WAIT, partition.leader.name, partition.key.partition, partition.key.group)
        if self.obstacle not in ("", why):
            notes.remove(*subject, self.obstacle)
        self.obstacle = why
        if why:
            partition.note(NoteKind.DEAD_LETTERS_WAIT, now, reason=why)

    def _end_retries(self, now: Now) -> None:
        self.retries = 0
        self._note_obstacle("", now)

    def _finish(self, failure: str, now: Now, out: Out) -> None:
        partition = self.partition
        self._end_retries(now)
        if partition.in_flight_records is None:
            return
        self._log_failure("records are archived without dead letters", "error", failure, out)
        partition.shares.letters["lost" if failure else "written"] += len(self.batch)
        if self.omissions and not failure:
            self._report_omissions(out)
        for dead in self.batch:
            partition.in_flight_records.archive(dead.offset, dead.offset + 1, has_letters=not failure)
        self.batch = []
        partition.changed(now, out)

    def _report_omissions(self, out: Out) -> None:
        partition = self.partition
        partition.shares.letters["without copy"] += len(self.omissions)
        first = min(self.omissions)
        out.note(
            "dead letters lack the key and the value of their records",
            level="warning",
            group=partition.key.group[:255],
            topic=partition.leader.name,
            partition=partition.key.partition,
            offset=first,
            letters=len(self.omissions),
            why=self.omissions[first],
        )

    def _log_failure(self, text: str, level: str, why: str, out: Out) -> None:
        if why and why != self.logged_reason:
            partition = self.partition
            names = {"topic": partition.leader.name, "dead_letter_topic": partition.settings.dead_letter_topic}
            out.note(text, level=level, group=partition.key.group[:255], **names, why=why)
        self.logged_reason = why


def _size(*pairs: tuple[bytes | None, bytes | None]) -> int:
    """Estimate the bytes of a letter from its key with its value, and from its headers."""
    return RECORD_OVERHEAD + sum([len(part or b"") for pair in pairs for part in pair])


def _originals(
    data: bytes, offsets: list[Offset], bytes_max: int, decompressed_bytes_max: int
) -> Sliced[tuple[Originals, int]]:
    """Return the records of `data` that have these ascending offsets, and how many of the offsets were searched.

    The search ends when the records have more than `bytes_max`, because one batch of letters holds no more. A record
    that is larger by itself is left out, and so are the records of a batch that cannot be read.
    """
    found: Originals = {}
    view, total = memoryview(data), 0
    for at, header in scan(data):
        yield 4
        wanted = offsets[bisect_left(offsets, header.base_offset) : bisect_left(offsets, header.next_offset)]
        if header.is_control or not wanted:
            continue
        try:
            originals, is_complete = yield from keys_and_values(
                view[at : at + header.size], wanted, bytes_max, decompressed_bytes_max
            )
        except Refused:
            continue
        for record in originals:
            found[record.offset] = record
            total += len(record.key or b"") + len(record.value or b"")
        if not is_complete or total > bytes_max:
            return found, bisect_left(offsets, max(found)) + 1
    return found, len(offsets)
