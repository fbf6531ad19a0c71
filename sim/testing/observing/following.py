"""This module follows each record of a run: who received it, and what the services did because of it.

No message says for which record a service inserted a row, called an API or wrote another record. But such an action
nearly always repeats a value that identifies the record, such as the id of an order. So records and actions are split
into words, and for each target of actions this module looks for the one field of the actions and the one field of a
topic's records that agree. A target without such a link is not followed.

A target is what an action writes to: a topic, a database table, a route (the method and URL of an HTTP call, without
the ids in its path), or a ledger (a list that the scenario gives to its services in place of a database).

Invariant: a link exists only if nearly all actions on the target carry the id of a record that was received before.
"""

import re
from bisect import bisect_left, bisect_right
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from heapq import merge
from itertools import islice, pairwise
from typing import Final, NamedTuple

import attrs

from odradek.core.errors import Refused
from odradek.core.records.batch import Header, parse
from odradek.core.records.read import Record, records
from odradek.sim.testing.observing import observed
from odradek.sim.testing.observing.batches import batches_in
from odradek.sim.testing.observing.observed import Event, LogRead, Partition

WORD: Final = re.compile(r"(?<![\w$])\w+(?:-\w+)*")
"""A word may be `17`, `order-17` or a UUID. A placeholder of SQL, such as `$1`, is none."""
WORDS_MAX: Final = 40
CHANGE_WORDS_MAX: Final = 200
"""A link looks for the id among so many words of a change, which include the names of its columns."""
TEXT_BYTES_MAX: Final = 600
WHOLE_VALUE: Final = "(value)"
"""The name of an extra field of each record, which holds the value (its first `TEXT_BYTES_MAX` bytes) unsplit. It can
identify a record in which no single word is unique."""
SAMPLE: Final = 200
"""The most writes to one topic, table or route that are examined to decide which topic's records cause them."""
AGREEMENT: Final = 0.95
"""The share of the writes to a topic, table or route that must carry the id of a record received earlier, for that
record's topic to count as their cause."""
LINKED_RECORDS_MIN: Final = 3
"""The fewest different records that the writes to a target must name for a link. Fewer may agree by chance."""

Field = int | str
"""The key by which a word of a record or a write is identified: its position in the text, or the word before it, such
as the name of a field in JSON."""
Location = tuple[Partition, int]


@attrs.define(eq=False)
class Action:
    """An action is one attempt of a service to write a record, or to change something outside of Kafka."""

    position: int
    """The index of this action's event in the run's list of events."""
    who: str
    """The name of the service process that made the attempt, such as `billing-2#1`."""
    target: str
    """The name of the topic, table, route or ledger that it wrote to."""
    description: str
    """What the process did, in the words of a report, such as "sent it to paid-0"."""
    fields: dict[Field, str]
    """The words of what was written, by field."""
    took_effect: bool | None
    """Whether the write or change took effect; None for a write to a topic whose result the producer never learned."""
    idempotency_key: str = ""
    """The idempotency key of an HTTP call; empty if it has none."""
    may_be_idempotent: bool = False
    """Whether repeating the action may be harmless, as with an SQL UPDATE or an HTTP PUT. A report then gives a
    repetition only as a possible cause of the failure."""
    request: str = ""
    """The whole text of a request to a store; empty if the action is one row, one record or one call."""
    written: Followed | None = None
    """The record, if the target is a topic. The remaining fields are only for such actions."""
    header: Header | None = None
    response: int | None = None
    """The index of the event that acknowledged or refused the write."""
    location: Location | None = None
    """Where the acknowledgement said that the record is."""


@attrs.define(eq=False)
class Followed:
    """This is a record with all that happened to it. All records of a topic that have the same key and value count as
    copies of one record, and share one `Followed`."""

    topic: str
    key: bytes | None
    value: bytes | None
    fields: dict[Field, str]
    copies: list[Location] = attrs.Factory(list)
    """The partition and offset of each committed copy of this record."""
    aborted_copies: list[Location] = attrs.Factory(list)
    deliveries: dict[int, list[Location]] = attrs.Factory(dict)
    """The copies that each delivery contained, by the index of its event."""
    sends: list[Action] = attrs.Factory(list)
    """The attempts of services to write this record."""
    actions: dict[str, list[Action]] = attrs.Factory(dict)
    """The writes that services made because of this record, by the name of the written topic, table, route or
    ledger."""
    identities: dict[str, None] = attrs.Factory(dict)
    """The words that identify it among the records of its topic."""

    def __str__(self) -> str:
        content = self.value if self.value is not None else self.key
        text = (content or b"")[:70].decode(errors="backslashreplace") + "…" * (len(content or b"") > 70)
        where = self.copies or self.aborted_copies
        location = observed.located(*where[0]) if where else f"for {self.topic}"
        return f"{text if text.isprintable() else repr(text)} ({location})"


class Link(NamedTuple):
    """A link says that the writes to one topic, table, route or ledger are caused by the records of a certain topic."""

    topic: str
    record_field: Field
    action_field: Field
    is_direct: bool
    """Whether the process that writes has consumed the record itself. The relay of an outbox has not."""


def fields_of(text: str, words_max: int = WORDS_MAX) -> dict[Field, str]:
    """Split a text into words, and return them by field."""
    words = [match[0] for match in islice(WORD.finditer(text), words_max)]
    fields: dict[Field, str] = dict(enumerate(words))
    for before, word in pairwise(words):
        # A word is also stored under the name that precedes it. If a name occurs twice, its first word stays, unless
        # that has only letters and the later one does not: the later one is then more likely an id.
        if before.isidentifier() and (before not in fields or (fields[before].isalpha() and not word.isalpha())):
            fields[before] = word
    return fields


class History:
    """A history has the records of a run, each with its deliveries and the actions that it caused. A key or a value
    that is in `decoded` appears as that text."""

    def __init__(
        self, events: Sequence[Event], logs: Mapping[Partition, LogRead], decoded: Mapping[bytes, bytes] = {}
    ) -> None:
        self.events = events
        self.logs = logs
        self._decoded = decoded
        self.topics: dict[str, dict[tuple[bytes | None, bytes | None], Followed]] = {}
        self.at: dict[Location, Followed] = {}
        """The record at each offset that the scenario has read or a service has received."""
        self.actions: dict[str, list[Action]] = {}
        """All actions, by the name of the topic, table, route or ledger that they wrote to."""
        self.links: dict[str, Link] = {}
        self.readers: dict[str, set[str]] = {}
        """The services that were given a partition of each topic, or have received its records."""
        self._positions: dict[tuple[str, str], list[int]] = {}
        """The indexes of the run's events, by the name of the service process and the kind of event."""
        for partition, log in logs.items():
            for message in log.messages:
                record = self.at[partition, message.offset] = self._record(partition[0], message.key, message.value)
                record.copies.append((partition, message.offset))
        for position, event in enumerate(events):
            self._add(position, event)
        identifying = {topic: _identifying_fields(list(known.values())) for topic, known in self.topics.items()}
        for target, actions in self.actions.items():
            self._link(target, actions, identifying)
        for topic, known in self.topics.items():
            linked = [link.record_field for link in self.links.values() if link.topic == topic]
            # If no link shows which field is the id, any unique field may be. The first two serve as a guess. An input
            # that a service has put back into its topic for another attempt repeats its id.
            inputs = [record for record in known.values() if not record.sends]
            has_repetitions = 0 < len(inputs) < len(known)
            guessed = list(_identifying_fields(inputs) if has_repetitions else identifying[topic])[:2]
            for field in [*linked, *guessed] if has_repetitions else linked or guessed:
                for record in known.values():
                    if field in record.fields:
                        record.identities[record.fields[field]] = None

    def of_life(self, life: str, kinds: tuple[str, ...], after: int, before: int | None = None) -> Iterator[int]:
        """Yield the indexes of the events of these `kinds` that the service process `life` had between the event
        indexes `after` and `before`. A life is one process of a service, from its start to its end; each restart begins
        a life with a new name."""
        end = len(self.events) if before is None else before
        by_kind = (self._positions.get((life, kind), []) for kind in kinds)
        return merge(*(_between(positions, after, end) for positions in by_kind))

    def last_delivery(self, record: Followed, life: str, before: int) -> int | None:
        """Return the index of the last event in which the service process `life` received the record, before the event
        index `before`; None if there is none."""
        return next((at for at in reversed(record.deliveries) if at < before and self.events[at].who == life), None)

    def commit_past(self, record: Followed, delivery: int, kinds: tuple[str, ...]) -> int | None:
        """Return the index of the first event of these `kinds` in which the process that received the record (in the
        event `delivery`) commits an offset beyond it; None if there is none."""
        partition, offset = record.deliveries[delivery][0]
        for position in self.of_life(self.events[delivery].who, kinds, delivery):
            committed = self.events[position].offsets.get(partition)
            # An event stores a committed offset as an empty range, whose `start` is that offset.
            if committed is not None and committed.start > offset:
                return position
        return None

    def response_to(self, request: Followed) -> int | None:
        """Return the index of the event in which a service has responded to an HTTP request; None if none has."""
        for delivery in request.deliveries:
            for position in self.of_life(self.events[delivery].who, (observed.RESPONSE,), delivery):
                if self.events[position].offsets == self.events[delivery].offsets:
                    return position
        return None

    def unlinked_actions(self, record: Followed) -> list[Action]:
        """Return the actions that have an id of the record, in targets without a link. Such a target may have got too
        few writes for one, or only the id of a row that was made for the record."""
        ids = {word for word in record.identities if not (word.isdigit() or word.isalpha())}
        made = {_first_id(action) for actions in record.actions.values() for action in actions[:1]} - {""}
        received = min(record.deliveries, default=len(self.events))
        return [
            action
            for target, actions in self.actions.items()
            if target not in self.links
            for action in actions
            if action.position > received and (ids.intersection(action.fields.values()) or _first_id(action) in made)
        ]

    def actions_on(self, target: str) -> list[Action]:
        """Return the writes of all services to a target. That is a topic, or a name such as `the table orders`, whose
        last word is looked for in the names of the writes that are not Kafka sends, such as `insert into orders`."""
        if target in self.actions:
            return self.actions[target]
        name = re.compile(rf'(^|[ ."`]){re.escape(target.rsplit(maxsplit=1)[-1])}($|[ "`])')
        changes = [action for own, actions in self.actions.items() if name.search(own) for action in actions]
        return [action for action in changes if action.written is None]

    def was_read_after(self, topic: str, position: int) -> bool:
        """Whether the scenario (the user's test function) has read the topic after the event with the index
        `position`."""
        reads = [log.position for partition, log in self.logs.items() if partition[0] == topic]
        return bool(reads) and min(reads) > position

    def _record(self, topic: str, key: bytes | None, value: bytes | None) -> Followed:
        key, value = (part and self._decoded.get(part, part) for part in (key, value))
        known = self.topics.setdefault(topic, {})
        if (key, value) not in known:
            texts = [(part or b"")[:TEXT_BYTES_MAX].decode(errors="replace") for part in (value, key)]
            fields = fields_of(" ".join(texts))
            if value:
                fields[WHOLE_VALUE] = value[:TEXT_BYTES_MAX].decode("latin-1")
            known[key, value] = Followed(topic, key, value, fields)
        return known[key, value]

    def _add(self, position: int, event: Event) -> None:
        self._positions.setdefault((event.who, event.kind), []).append(position)
        if event.kind in (observed.ASSIGNED, observed.DELIVERY):
            for topic, _ in event.offsets:
                self.readers.setdefault(topic, set()).add(observed.program_of_life(event.who))
        for change in event.changes:
            took_effect = event.kind != observed.DATABASE_ROLLBACK and event.tag != observed.FAILED
            fields = fields_of(change.content, CHANGE_WORDS_MAX)
            action = Action(position, event.who, change.target, change.description, fields, took_effect)
            action.request = change.content if change.is_request else ""
            action.idempotency_key = change.idempotency_key
            action.may_be_idempotent = change.may_be_idempotent
            self.actions.setdefault(change.target, []).append(action)
        for partition, data in event.batches.items():
            for index, (header, raw) in enumerate(records_in(data)):
                record = self._record(partition[0], raw.key, raw.value)
                if event.kind == observed.DELIVERY and raw.offset in event.offsets[partition]:
                    self._delivered(position, record, header, (partition, raw.offset))
                elif event.kind == observed.SEND:
                    description = f"sent it to {observed.named(partition)}"
                    action = Action(position, event.who, partition[0], description, record.fields, None)
                    action.written, action.header = record, header
                    record.sends.append(action)
                    self.actions.setdefault(partition[0], []).append(action)
                elif event.kind == observed.ACK:
                    self._answered(position, record, (partition, event.offsets[partition].start + index))
                elif event.kind == observed.WRITE_REFUSED:
                    self._answered(position, record, None)

    def _delivered(self, position: int, record: Followed, header: Header, location: Location) -> None:
        log = self.logs.get(location[0])
        if location not in self.at:
            self.at[location] = record
            # `log.position` is the number of events before the scenario last read the partition's committed records.
            # If that read came after this delivery and lacked the record, its transaction counts as aborted.
            is_aborted = header.is_transactional and log is not None and log.position > position
            (record.aborted_copies if is_aborted else record.copies).append(location)
        # A fetch with read_committed also returns aborted records, and the client drops them.
        if location not in record.aborted_copies or self.events[position].tag == observed.READ_UNCOMMITTED:
            record.deliveries.setdefault(position, []).append(location)

    def _answered(self, position: int, record: Followed, location: Location | None) -> None:
        who = self.events[position].who
        send = next((send for send in reversed(record.sends) if send.who == who and send.response is None), None)
        if send is not None:
            send.response, send.location = position, location
            if location is not None:  # A refused write may be in the log all the same, for example after a timeout.
                # An acknowledged write counts as done, unless the scenario has read the topic since, and has not found
                # the record at that offset.
                send.took_effect = location in record.copies or not self.was_read_after(record.topic, position)

    def _link(
        self, target: str, actions: list[Action], identifying: dict[str, dict[Field, dict[str, Followed]]]
    ) -> None:
        # The rows in the log of a store have other fields than the requests that were rolled back.
        alike = [action for action in actions if not action.request] or actions
        sample = alike[:: 1 + len(alike) // SAMPLE]
        common = Counter(field for action in sample for field in action.fields)
        action_fields = [field for field, count in common.items() if count >= AGREEMENT * len(sample)]
        scores: dict[Link, tuple[int, ...]] = {}
        for topic, by_field in identifying.items():
            for record_field, by_word in by_field.items() if topic != target else ():
                for action_field in action_fields:
                    is_named_alike = isinstance(action_field, str) and action_field == record_field
                    # Small numbers agree by chance, as an order's id does with the serial number of a row.
                    is_unmistakable = is_named_alike or not next(iter(by_word)).isdigit()
                    for is_direct in (True, False) if is_unmistakable else (True,):
                        if linked := self._agreeing(sample, action_field, by_word, is_direct):
                            scores[Link(topic, record_field, action_field, is_direct)] = (
                                *(linked, is_direct, is_named_alike, record_field != WHOLE_VALUE),
                            )
        if scores:
            link = self.links[target] = max(scores, key=scores.__getitem__)
            by_word = identifying[link.topic][link.record_field]
            for action in actions:
                has_field = bool(action.request) == bool(alike[0].request)
                words = [action.fields.get(link.action_field, "")] if has_field else []
                # A request may name many records. A number elsewhere in it is most likely no id.
                words += [word for word in WORD.findall(action.request) if not (has_field and word.isdigit())]
                for record in dict.fromkeys(by_word[word] for word in words if word in by_word):
                    record.actions.setdefault(target, []).append(action)

    def _agreeing(self, actions: list[Action], field: Field, by_word: dict[str, Followed], is_direct: bool) -> int:
        """Score `field` as the part of these writes (`actions`) that holds the id of an input record. Returns how many
        records, received earlier, the writes name in that field; 0 if these records are fewer than `LINKED_RECORDS_MIN`
        or than a quarter of the writes, or if the share of the writes that name such a record is below `AGREEMENT`."""
        named: set[Followed] = set()
        misses = 0
        for action in actions:
            record = by_word.get(action.fields.get(field, ""))
            if record is not None and any(
                at < action.position and (not is_direct or self.events[at].who == action.who)
                for at in record.deliveries
            ):
                named.add(record)
            elif (misses := misses + 1) > (1 - AGREEMENT) * len(actions):
                return 0
        return len(named) if len(named) >= max(LINKED_RECORDS_MIN, len(actions) // 4) else 0


def _first_id(action: Action) -> str:
    """Return the first value with a digit that follows a name such as `id` or `orderId`; empty if there is none."""
    named = (word for field, word in action.fields.items() if str(field).endswith(("id", "Id", "ID")))
    return next((word for word in named if any(map(str.isdigit, word))), "")


def _between(positions: list[int], after: int, before: int) -> Iterator[int]:
    return map(positions.__getitem__, range(bisect_right(positions, after), bisect_left(positions, before)))


def _identifying_fields(known: list[Followed]) -> dict[Field, dict[str, Followed]]:
    """Return the fields whose value differs in every record, so that they can serve as ids. Each comes with a map from
    the value to its record."""
    by_field: dict[Field, dict[str, Followed]] = {}
    counts: Counter[Field] = Counter()
    for record in known:
        for field, word in record.fields.items():
            by_field.setdefault(field, {})[word] = record
            counts[field] += 1
    return {field: words for field, words in by_field.items() if len(words) == counts[field] >= AGREEMENT * len(known)}


def records_in(data: bytes) -> Iterator[tuple[Header, Record]]:
    """Yield the records of some batches. A batch that cannot be read, as for lack of its codec, ends them."""
    with suppress(Refused):
        for batch in batches_in(data):
            header = parse(batch)
            if not header.is_control:
                for record in records(batch):
                    yield header, record
