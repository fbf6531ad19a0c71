"""The model checks the records of each partition, using only the responses that clients received.

It remembers every record that was sent, the offsets at which records were acknowledged and read, and what a crash may
lose.

Invariant: an offset that was acknowledged or read holds the same record forever, except after a permitted loss.
"""

from collections.abc import Callable
from functools import lru_cache
from typing import TYPE_CHECKING, Final, NamedTuple, Protocol

import attrs

from odradek.core.records.batch import Header
from odradek.core.types import NO_OFFSET, made
from odradek.sim.world import Violation, World

if TYPE_CHECKING:
    from odradek.sim.checkers.atomicity import Atomicity

NamedPartition = tuple[str, int]
"""A partition by the name of its topic, as clients know it.  The `TopicPartition` of the core has the topic id."""


class Payload(NamedTuple):
    """The content of one record; its text is unique in the run."""

    text: str
    size: int

    @property
    def bytes(self) -> bytes:
        """The value on the wire: the text, and padding that follows from it."""
        return _padded(self.text.encode(), self.size)


def _padded(text: bytes, size: int) -> bytes:
    return text + b"|" + ((text + b".") * (size // (len(text) + 1) + 1))[:size]


def text_of(value: bytes | None) -> str | None:
    """The text of the payload that a value holds; None when no payload of ours looks like that."""
    text, _, pad = (value or b"").partition(b"|")
    try:
        return text.decode() if _padded(text, len(pad)) == value else None
    except UnicodeDecodeError:
        return None


@lru_cache(maxsize=4096)
def read_payload(value: bytes | None) -> Payload | None:
    """Return the payload that a value holds, or None if the value is not one of our payloads."""
    text = text_of(value)
    return None if value is None or text is None else Payload(text, len(value.partition(b"|")[2]))


class Known(NamedTuple):
    """This is what clients knew of a partition at some moment: the offsets of records, and the largest high
    watermark."""

    offsets: frozenset[int]
    high_watermark: int


NOTHING: Final = Known(frozenset(), 0)


class Leadership(NamedTuple):
    """The fact that a node became the leader of a partition in an epoch, with what clients knew at that time."""

    epoch: int
    node: str
    known: Known


@attrs.define
class PartitionKnowledge:
    """This class holds what clients know of one partition."""

    judged: bool
    """Whether the partition may lose no record, so that its operations go into the history."""
    survives_power: bool
    shrinks: bool
    has_append_time: bool = False
    """Whether the leader gives the records their timestamps (`message.timestamp.type=LogAppendTime`)."""
    acked: dict[int, str] = attrs.field(factory=dict)
    """The text of each record that was acknowledged with acks=all, by offset."""
    written: dict[int, str] = attrs.field(factory=dict)
    """The text of each record that only the leader acknowledged, by offset. It must survive a kill, but not a power
    cut."""
    seen: dict[int, str] = attrs.field(factory=dict)
    """The text of each record that was read, by offset."""
    where: dict[str, int] = attrs.field(factory=dict)
    """The offset of each acknowledged record of an idempotent producer, by text."""
    high_watermark: int = 0
    """The largest high watermark that a client has received."""
    start_requested: int = 0
    forgiven: int = 0
    """The number of power cuts that were allowed to lose acknowledged records of this partition."""
    was_exposed: bool = False
    """Whether one of those power cuts can really have changed its log."""
    cuts: int = 0
    """The number of power cuts. Each may have lost what only the leader had written."""
    leaderships: list[Leadership] = attrs.field(factory=list)
    """The leaderships of the partition, in the order in which they began. A node that learns late of its election comes
    after its successors."""

    @property
    def known(self) -> Known:
        """What all clients together know now."""
        return Known(frozenset(self.acked) | frozenset(self.seen), self.high_watermark)


class Moment(NamedTuple):
    """A partition's counters when a request was sent: the power cuts that may have lost acknowledged records, and all
    power cuts."""

    forgiven: int
    cuts: int


class Witness(Protocol):
    """Observes the batches of idempotent and transactional producers, and the responses."""

    def sends(self, partition: NamedPartition, producer_id: int, epoch: int, sequence: int, count: int) -> None:
        """Observe a batch that a producer sends for the first time."""

    def acknowledged(self, partition: NamedPartition, producer_id: int, epoch: int, sequence: int, base: int) -> None:
        """A client received the base offset of its batch."""

    def sends_in_transaction(self, partition: NamedPartition, header: Header) -> None:
        """Observe a batch that a transactional producer sends for the first time."""

    def acknowledged_in_transaction(self, partition: NamedPartition, header: Header, base: int) -> None:
        """A transactional producer received the base offset of its batch."""


class Model:
    """The model holds the clients' knowledge of all partitions, and checks each new response against it."""

    def __init__(self, world: World, beyond: bool, alone: bool = True) -> None:
        """Create an empty model. `alone` means that there is a single node, so no other leader can truncate what it
        wrote or served."""
        self.world = world
        self.beyond = beyond
        self.alone = alone
        self.sent: dict[str, tuple[NamedPartition, int]] = {}
        """The partition and the timestamp of each record that was sent, by its text."""
        self._unstamped: set[str] = set()
        """The texts of the records whose timestamp a leader gives, and no client has learned yet."""
        self.atomicity: Atomicity | None = None
        """The checker of transactions, if any producer writes transactions to these partitions."""
        self.partitions: dict[NamedPartition, PartitionKnowledge] = {}
        self.deletions: dict[NamedPartition, int] = {}
        """By partition, the offset below which clients requested deletion, whatever the response."""
        self.is_at_risk: Callable[[NamedPartition, int], bool] = lambda partition, offset: True
        """Returns whether the faults beyond the budget have touched an offset of a partition; `NO_OFFSET` is any."""
        self.is_exposed: Callable[[NamedPartition], bool] = lambda partition: True
        """Returns whether the latest power cut can have changed the log of a partition."""
        self.has_outage: Callable[[], bool] = lambda: False
        """Returns whether faults beyond the budget may keep whole nodes out of service."""
        self.may_forget_topic: Callable[[str], bool] = lambda name: False
        """Returns whether faults beyond the budget may have removed a topic from the metadata."""
        self.witness: Witness | None = None
        self.leads: dict[tuple[NamedPartition, str], int] = {}
        """By partition and node, the newest epoch in which the node has led, or has claimed to lead."""
        self.in_sync: Callable[[NamedPartition, str], bool] = lambda partition, node: True
        """Returns whether a node's replica must have deleted the records whose deletion was confirmed to an admin
        client. A fenced replica need not: DeleteRecords does not wait for its broker, which may keep the records for a
        while (KIP-107)."""

    def expect(self, partition: NamedPartition, survives_power: bool, shrinks: bool, judged: bool) -> None:
        """Register a partition that clients will use."""
        self.partitions[partition] = PartitionKnowledge(judged, survives_power, shrinks)

    def may_lose(self, partition: NamedPartition, offset: int = NO_OFFSET) -> bool:
        """Return whether a client may find the record at this offset missing, or without an offset any record, after
        damage or an operator's act. `account` decides at the end whether each such loss was justified."""
        return self.beyond and self.is_at_risk(partition, offset)

    def may_be_unreadable(self, partition: NamedPartition) -> bool:
        """Return whether the final reader may fail to read this partition. The account has then read it before."""
        return self.may_lose(partition) or self.has_outage()

    def send(self, partition: NamedPartition, times: dict[str, int]) -> None:
        """Record that records are about to be sent. `times` has the timestamp of each, by its text."""
        for text, time_ms in times.items():
            assert text not in self.sent, text
            self.sent[text] = (partition, time_ms)
        if self.partitions[partition].has_append_time:
            self._unstamped.update(times)

    def appended_at(self, partition: NamedPartition, texts: list[str], time_ms: int) -> None:
        """Check the log append time that a Produce response gives for these records."""
        if self.partitions[partition].has_append_time:
            for text in texts:
                self._check_timestamp(partition, text, time_ms)

    def _check_timestamp(self, partition: NamedPartition, text: str, time_ms: int) -> None:
        """Check that a record has the timestamp that its producer gave it, or the first that its leader reported."""
        if text in self._unstamped:
            self._unstamped.remove(text)
            self.sent[text] = (partition, time_ms)
        if time_ms != (known_ms := self.sent[text][1]):
            raise Violation("NeverWrongData", f"{text} of {partition} had the timestamp {known_ms}, and now {time_ms}")

    def led(self, partition: NamedPartition, node: str, epoch: int) -> None:
        """A node begins to lead a partition in a new epoch."""
        if partition in self.partitions:
            kept = self.partitions[partition]
            kept.leaderships.append(Leadership(epoch, node, kept.known))
            self.leads[partition, node] = epoch

    def demanded(self, partition: NamedPartition, node: str) -> Known:
        """Return the records and the high watermark that a node's response as leader must reflect: normally all that
        any client has seen. If a newer leader exists that the node is unaware of, it is only what clients had seen
        before that leader began."""
        kept = self.partitions[partition]
        own = max((leadership.epoch for leadership in kept.leaderships if leadership.node == node), default=-1)
        later = [leadership for leadership in kept.leaderships if leadership.epoch > own >= 0]
        return later[0].known if later else kept.known

    def moment(self, partition: NamedPartition) -> Moment:
        """Return the partition's counts of power cuts. A client keeps them when it sends a request, so that `ack` can
        tell whether a power cut happened before the response."""
        kept = self.partitions[partition]
        return made(Moment, (kept.forgiven, kept.cuts))

    def ack(
        self, partition: NamedPartition, base: int, texts: list[str], *, since: Moment, committed: bool, once: bool
    ) -> None:
        """Record the acknowledgement of a batch. A response that was in flight during a loss is ignored.

        `committed` means acks=all, and `once` an idempotent producer. `since` is the `moment` at which the request was
        sent.
        """
        self.world.count("records acknowledged", len(texts))
        self.world.count("operations acknowledged")
        kept = self.partitions[partition]
        if kept.forgiven != since.forgiven or not (committed or self.alone):
            return
        if not committed and kept.cuts != since.cuts:
            return  # The power cut may have lost these records, and others may have their offsets by now.
        for offset, text in enumerate(texts, base):
            self._agree(kept, partition, offset, text, "acknowledged")
            if once and kept.where.setdefault(text, offset) != offset:
                raise Violation("NoDuplicate", f"{text} is at {kept.where[text]} and at {offset} of {partition}")
            if committed:
                kept.acked[offset] = text
            else:
                kept.written[offset] = text

    def read(self, partition: NamedPartition, offset: int, text: str, time_ms: int) -> None:
        """Check a record that a consumer received against what was sent, and against what was seen at this offset
        before."""
        kept = self.partitions[partition]
        sent_to, _ = self.sent.get(text, (None, 0))
        if sent_to != partition:
            raise Violation("Phantom", f"{text} was read from {partition} at {offset}, it was sent to {sent_to}")
        self._check_timestamp(partition, text, time_ms)
        self._agree(kept, partition, offset, text, "read")
        kept.seen[offset] = text
        self.world.count("records read")

    def _agree(self, kept: PartitionKnowledge, partition: NamedPartition, offset: int, text: str, how: str) -> None:
        if text == kept.acked.get(offset, text) == kept.seen.get(offset, text) == kept.written.get(offset, text):
            return
        for known in (kept.acked.get(offset), kept.seen.get(offset), kept.written.get(offset)):
            # Beyond the budget a rotten tail may be cut off, and its offsets used again.
            if known is not None and known != text and not self.may_lose(partition, offset):
                raise Violation("LogEqualsModel", f"{partition} at {offset}: {known} was there, {text} was {how}")

    def check_high_watermark(
        self, partition: NamedPartition, high_watermark: int, known_at_request: int, listed: bool
    ) -> None:
        """Check a high watermark that a client received. `known_at_request` is the largest that any client had received
        when the request was sent.

        `listed` means that it came from ListOffsets, which does not go back even after an election (KIP-207); a fetch
        may.
        """
        kept = self.partitions[partition]
        if (
            high_watermark < known_at_request
            and not self.may_lose(partition, high_watermark)
            and (listed or self.alone)
        ):
            raise Violation(
                "HwMonotone", f"high watermark of {partition} went from {known_at_request} back to {high_watermark}"
            )
        kept.high_watermark = max(kept.high_watermark, high_watermark)

    def power_cut(self, elsewhere: bool) -> None:
        """Forget the records that a node's power cut may have lost: those that only the leader had acknowledged, and
        all records of partitions whose durability allows a loss. The latter are kept if `elsewhere` says that all
        replicas were in sync, so that the others have them. A partition that was not exposed keeps both."""
        for partition, kept in self.partitions.items():
            may_lose_committed = not kept.survives_power and not elsewhere
            kept.cuts += 1
            kept.forgiven += may_lose_committed
            if not (kept.shrinks or self.is_exposed(partition)):
                continue
            kept.written.clear()
            if may_lose_committed:
                kept.was_exposed = True
                kept.acked.clear()
                kept.seen.clear()
                kept.where.clear()
                kept.high_watermark = kept.start_requested = 0
                kept.leaderships = [leadership._replace(known=NOTHING) for leadership in kept.leaderships]

    def first_since(self, partition: NamedPartition, time_ms: int, found: int, known: frozenset[int]) -> None:
        """Check the offset `found` (-1: none) that ListOffsets returned for the first record at or after `time_ms`.

        `known` are the offsets of the records that the node must have known of when the request was sent.
        """
        kept = self.partitions[partition]
        if self.may_lose(partition) or kept.shrinks:
            return
        records = kept.acked | kept.seen
        earlier = [offset for offset in known if offset in records and (found < 0 or offset < found)]
        for offset in earlier:
            if self.sent[records[offset]][1] >= time_ms:
                raise Violation(
                    "TimeLookup", f"{partition}: {found} for {time_ms}, {records[offset]} at {offset} is not older"
                )
        if found in records and self.sent[records[found]][1] < time_ms:
            raise Violation("TimeLookup", f"{partition}: {found} for {time_ms}, {records[found]} there is older")

    def check_complete(self, partition: NamedPartition, start: int, records: dict[int, str]) -> None:
        """Check that no acknowledged record is missing in `records`, which were read at the end of the run from the
        partition's start to its high watermark."""
        kept = self.partitions[partition]
        if self.may_be_unreadable(partition):
            return
        if start > 0 and not kept.shrinks:
            raise Violation("LogEqualsModel", f"{partition} begins at {start}, but no client deleted that far")
        for offset, text in sorted((kept.written | kept.acked).items()):
            if offset >= start and records.get(offset) != text:
                raise Violation(
                    "AckedSurvives",
                    f"{text} was acknowledged at {offset} of {partition}, there is {records.get(offset)}",
                )
        for text, offset in sorted(kept.where.items(), key=lambda pair: pair[1]):
            if offset >= start and records.get(offset) != text:
                raise Violation(
                    "AckedSurvives", f"{text} of {partition} was at {offset}, there is {records.get(offset)}"
                )
