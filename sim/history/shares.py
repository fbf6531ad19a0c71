"""These rules check share groups (KIP-932), on the entries of a history whose `f` begins with "share-".

They use only the requests and responses of the members, in the order of the entries: not times, leaders or locks.

Invariant: an operation whose outcome is unknown may have taken effect, and proves nothing.

    f              value
    share-poll     {k: [[offset, delivery count]..]} when it completes      with "member"
    share-ack      {k: [[offset, "accept" or "release" or "reject"]..]}     with "member"
    share-end      {k: start offset}    one entry, when all is read; with "limit", and "letters": {k: [offset..]} if the
                                        group has a dead-letter topic.  Each offset before the start had a record.

All have a "group".  Polls and acknowledgements are an invocation and a completion, as other operations are.

An entry with "as_kafka" is held only to what Apache Kafka promises. Its acknowledgement also succeeds for a record that
was finished before, so it does not prove that the member held the record. And a dead letter may be missing.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping
from typing import Any, Final, NamedTuple

PREFIX: Final = "share-"

HELD_TWICE: Final = "share-held-twice"
REDELIVERED: Final = "share-delivered-after-finish"
BEYOND_LIMIT: Final = "share-beyond-limit"
COUNT_REGRESSED: Final = "share-count-regressed"
LOST: Final = "share-lost"
WRONG_LETTER: Final = "share-letter-of-accepted"

RecordId = tuple[str, str, int]
"""The identity of a record in a share group: group, key and offset."""


class ShareFinding(NamedTuple):
    """A rule that does not hold, and the line that shows it."""

    error: str
    line: int
    text: str


class Delivered(NamedTuple):
    """A record in the response to a poll, with the lines of that poll."""

    member: str
    deliveries: int
    invoked: int
    completed: int


class Acknowledged(NamedTuple):
    """An acknowledgement of one record that has not failed.  `completed` is None if its outcome is unknown."""

    member: str
    kind: str
    invoked: int
    completed: int | None
    proves_lock: bool
    """Whether its success proves that the member held the record."""


class ShareHistory:
    """This class collects and checks the entries of share groups. Pass each entry to `add`, call `finish`, and then
    take the `findings`."""

    def __init__(self) -> None:
        self.pending: dict[Any, tuple[int, Mapping[str, Any]]] = {}
        self.delivered: dict[RecordId, list[Delivered]] = defaultdict(list)
        self.acknowledged: dict[RecordId, list[Acknowledged]] = defaultdict(list)
        self.unseen: dict[str, list[tuple[str, int]]] = defaultdict(list)
        """By group, the polls whose response is unknown, so that they may have acquired any record: the member and the
        last line of each."""
        self.ends: list[tuple[int, Mapping[str, Any]]] = []
        self.line = 0

    def add(self, line: int, entry: Mapping[str, Any]) -> None:
        """Add one entry. Raises KeyError, TypeError or ValueError if it is malformed."""
        self.line = line
        if entry["f"] == "share-end":
            starts = {str(key): int(start) for key, start in entry["value"].items()}
            letters = entry.get("letters")
            letters = letters if letters is None else {str(key): frozenset(offsets) for key, offsets in letters.items()}
            self.ends.append(
                (
                    line,
                    {
                        "group": str(entry["group"]),
                        "limit": int(entry["limit"]),
                        "value": starts,
                        "letters": letters,
                        "as_kafka": bool(entry.get("as_kafka")),
                    },
                )
            )
        elif entry["type"] == "invoke":
            self.pending[entry["process"]] = (line, entry)
        else:
            self._complete(*self.pending.pop(entry["process"]), entry["type"], entry.get("value"))

    def _complete(self, invoked: int, invocation: Mapping[str, Any], outcome: str, value: Any) -> None:
        group, member, polls = invocation["group"], invocation["member"], invocation["f"] == "share-poll"
        if outcome == "fail":
            return
        if polls and outcome != "ok":
            self.unseen[group].append((member, self.line))
            return
        for key, pairs in (value if polls else invocation["value"]).items():
            for offset, what in pairs:
                record_id = (group, str(key), int(offset))
                if polls:
                    self.delivered[record_id].append(Delivered(member, int(what), invoked, self.line))
                else:
                    completed = self.line if outcome == "ok" else None
                    self.acknowledged[record_id].append(
                        Acknowledged(member, what, invoked, completed, proves_lock=not invocation.get("as_kafka"))
                    )

    def finish(self) -> None:
        """Complete the pending operations with an unknown outcome. Raises the same errors as `add`."""
        for invoked, invocation in self.pending.values():
            self._complete(invoked, invocation, "info", None)
        self.pending.clear()

    def findings(self) -> Iterator[ShareFinding]:
        """Yield every violation of the rules."""
        for record_id, acks in self.acknowledged.items():
            for ack in acks:
                yield from self._check_ack(record_id, ack)
        for line, end in self.ends:
            for key, start in end["value"].items():
                letters = None if end["letters"] is None else end["letters"].get(key, frozenset())
                for offset in range(start):
                    yield from self._check_finished(
                        (end["group"], str(key), offset), end["limit"], letters, line, may_lack_letter=end["as_kafka"]
                    )

    def _check_ack(self, record_id: RecordId, ack: Acknowledged) -> Iterator[ShareFinding]:
        """Yield the violations among the deliveries of a record, given one acknowledgement of it. A successful
        acknowledgement proves that its member held the record from its last delivery to that member until the
        acknowledgement."""
        deliveries, name = self.delivered.get(record_id, []), _name(record_id)
        own = [
            delivered
            for delivered in deliveries
            if delivered.member == ack.member and delivered.completed < ack.invoked
        ]
        if ack.completed is None or not own:
            return
        lost = [
            at
            for member, at in self.unseen[record_id[0]]
            if member == ack.member and own[-1].completed < at < ack.invoked
        ]
        for delivery in deliveries:
            if delivery.invoked > ack.completed and ack.kind != "release":
                yield ShareFinding(
                    REDELIVERED, delivery.completed, f"{delivery.member} got {name} after its {ack.kind}"
                )
            elif delivery.invoked > ack.completed and delivery.deliveries <= own[-1].deliveries:
                text = (
                    f"{delivery.member} got {name} with count {delivery.deliveries}"
                    f" after the release of {own[-1].deliveries}"
                )
                yield ShareFinding(COUNT_REGRESSED, delivery.completed, text)
            elif (
                ack.proves_lock
                and max([own[-1].completed, *lost]) < delivery.invoked
                and delivery.completed < ack.invoked
            ):
                yield ShareFinding(
                    HELD_TWICE, delivery.completed, f"{delivery.member} got {name} while {ack.member} held it"
                )
        others = [
            earlier
            for earlier in self.acknowledged[record_id]
            if earlier.completed is not None and earlier.invoked < ack.invoked
        ]
        if ack.proves_lock and ack.kind != "release" and any(other_ack.kind != "release" for other_ack in others):
            yield ShareFinding(HELD_TWICE, ack.completed, f"{name} was finished twice")

    def _check_finished(
        self, record_id: RecordId, limit: int, letters: frozenset[int] | None, line: int, *, may_lack_letter: bool
    ) -> Iterator[ShareFinding]:
        """Check that a record before the start offset was accepted, was rejected, or was delivered as often as the
        limit allows."""
        deliveries = self.delivered.get(record_id, [])
        acks = self.acknowledged.get(record_id, [])
        name = _name(record_id)
        most = max([delivery.deliveries for delivery in deliveries], default=0)
        if most > limit:
            yield ShareFinding(BEYOND_LIMIT, line, f"{name} was delivered {most} times, its limit is {limit}")
        accepts = [candidate for candidate in acks if candidate.kind == "accept"]
        if (
            letters is not None
            and record_id[2] in letters
            and any(accept.proves_lock and accept.completed is not None for accept in accepts)
        ):
            yield ShareFinding(WRONG_LETTER, line, f"{name} was accepted, and has a dead letter")
        if accepts:
            return
        if most + len(self.unseen[record_id[0]]) < limit and all(settled.kind != "reject" for settled in acks):
            yield ShareFinding(LOST, line, f"{name} was archived after {most} deliveries, and nobody rejected it")
        elif letters is not None and record_id[2] not in letters and not may_lack_letter:
            yield ShareFinding(LOST, line, f"{name} was archived without a dead letter")


def _name(record_id: RecordId) -> str:
    return f"offset {record_id[2]} of key {record_id[1]} in group {record_id[0]}"
