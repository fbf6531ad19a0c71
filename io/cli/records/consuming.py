"""What all ways to consume share: the choice of records, their output, and reading without a group.

Invariant: `Output.done` covers only records that were written to the output.
"""

import sys
from collections.abc import Callable, Mapping, Sequence
from time import monotonic, sleep
from typing import NamedTuple

from odradek.core.records.read import Record
from odradek.io.base.errors import Failed, Usage
from odradek.io.cli.records.formats import Printer, ValueLines, printed
from odradek.io.cli.shared.progress import Progress
from odradek.io.cli.shared.terminal import put
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.offsets import EARLIEST, LATEST, offsets_at
from odradek.io.client.fetcher import Chunk, Fetcher
from odradek.io.tools.formats.moments import AT, END, START, TIME, Moment, resolved

REFRESH_S = 3.0
IDLE_S = 0.1


class Order(NamedTuple):
    """An `Order` holds the parsed command line of `odradek consume`: what to read, and how to print it."""

    topics: tuple[str, ...]
    begin: Moment
    """Where reading begins in each partition."""
    show: Printer
    most: int
    """The maximum number of records to print, over all partitions."""
    exit_at_end: bool
    partitions: tuple[int, ...]
    """The partitions to read in each topic; empty means all."""
    committed: bool
    """Whether the isolation level is `read_committed`."""


class Subscription:
    """The topics that a consumer reads now. With `find_topics`, they are looked up again at intervals."""

    def __init__(self, topics: tuple[str, ...], find_topics: Callable[[], tuple[str, ...]] | None = None) -> None:
        self.topics = topics
        self._initial = set(topics)
        """The topics that have existed ever since the consumer started."""
        self._find_topics = find_topics
        self._refresh_at = monotonic() + REFRESH_S

    def refresh(self) -> bool:
        """Look the topics up if that is due, and return whether they have changed."""
        if self._find_topics is None or monotonic() < self._refresh_at:
            return False
        before = self.topics
        self.topics = self._find_topics()
        self._initial.intersection_update(self.topics)
        self._refresh_at = monotonic() + REFRESH_S
        return self.topics != before

    def positions(
        self, connected: Client, order: Order, partitions: Sequence[TopicPartition]
    ) -> dict[TopicPartition, int]:
        """Return where to begin in each partition. A topic that has appeared since the start is read from its
        beginning, because all its records are new."""
        old = [partition for partition in partitions if partition.topic in self._initial]
        new = {partition: EARLIEST for partition in partitions if partition.topic not in self._initial}
        return positions_of(connected, order, old) | offsets_at(connected, new)


class Output:
    """An `Output` prints records to standard output, until it has printed the number that the command line requests."""

    def __init__(self, order: Order, quiet: bool = False, undecoded: Sequence[str] = ()) -> None:
        self._undecoded = undecoded
        """Which of "key" and "value" a person sees as raw bytes. It is emptied after one hint about a decoder."""
        self._show = order.show
        self.left = order.most
        """How many more records may be printed."""
        self._progress = Progress("consumed", quiet=quiet or sys.stdout.isatty())
        self.done: dict[TopicPartition, int] = {}
        """For each partition, the offset after the last record that was written to standard output and flushed. Only
        these offsets may be committed."""

    @property
    def is_full(self) -> bool:
        return self.left <= 0

    def assigned(self, positions: Mapping[TopicPartition, int]) -> None:
        """A hook that is called when a group member begins to read at these positions."""

    def write(self, chunks: Sequence[Chunk]) -> None:
        """Print the records of `chunks`. For each partition, `done` is set to the offset after the last record that was
        passed to the operating system."""
        for partition, records, next_offset in chunks:
            taken = records[: self.left]
            self.left -= len(taken)
            out = self._printed(partition, taken)
            put(out)
            self._progress.add(len(taken), len(out))
            if self._undecoded:
                self._hint_at_decoder(taken)
            if len(taken) == len(records):
                self.done[partition] = next_offset
            elif taken:
                self.done[partition] = taken[-1].offset + 1

    def _hint_at_decoder(self, records: Sequence[Record]) -> None:
        for part in self._undecoded:
            if any(_names_schema(record, part) for record in records):
                advice = "--decode prints them as JSON, with the registry of --registry or ODRADEK_REGISTRY"
                print(f"odradek: these {part}s seem to name a schema: {advice}", file=sys.stderr)
                self._undecoded = ()
                return

    def _printed(self, partition: TopicPartition, records: Sequence[Record]) -> bytes:
        """Return the formatted output for the records. If formatting one of them raises `Failed`, the records before it
        are printed before the error is passed on."""
        if isinstance(self._show, ValueLines):
            return printed(self._show, partition, records)
        lines: list[bytes] = []
        try:
            for record in records:
                lines.append(self._show(partition, record))
        except Failed:
            put(b"".join(lines))
            raise
        return b"".join(lines)

    def end(self) -> None:
        self._progress.end()


def _names_schema(record: Record, part: str) -> bool:
    """Whether the "key" or the "value" has a schema id of Confluent's wire format, in a header or as its prefix. Data
    of eight bytes is more likely a number, and so is an id above 16 million."""
    data = (record.key if part == "key" else record.value) or b""
    has_prefix = len(data) > 4 and len(data) != 8 and data[:2] == b"\0\0" and data[2:5] != b"\0\0\0"
    return has_prefix or (bool(data) and f"__{part}_schema_id".encode() in dict(record.headers))


def read_alone(connected: Client, order: Order, output: Output, subscription: Subscription | None = None) -> None:
    """Print records without a group, until the requested number is reached."""
    subscription = subscription or Subscription(order.topics)
    positions = positions_of(connected, order, partitions_to_read(connected, order))
    fetcher = Fetcher(connected, positions, committed=order.committed, columns=True)
    while not output.is_full and not (order.exit_at_end and fetcher.at_end()):
        if subscription.refresh():
            partitions = partitions_to_read(connected, order._replace(topics=subscription.topics))
            kept = {
                partition: fetcher.positions[partition] for partition in partitions if partition in fetcher.positions
            }
            added = offsets_at(connected, {partition: EARLIEST for partition in partitions if partition not in kept})
            fetcher = Fetcher(connected, kept | added, committed=order.committed, columns=True)
        if not fetcher.positions:
            sleep(IDLE_S)
        chunks = fetcher.poll()
        complain(fetcher)
        output.write(chunks)


def complain(fetcher: Fetcher) -> None:
    """Print a warning for the records that were skipped because they had been deleted before they could be read."""
    while fetcher.skipped:
        print(f"odradek: {fetcher.skipped.pop(0)}", file=sys.stderr)


def partitions_to_read(connected: Client, order: Order) -> list[TopicPartition]:
    """Return the partitions to read: those that the command line names, or else all partitions of its topics. Raises
    `Usage` for a partition that does not exist."""
    requested = []
    for name, topic in connected.topics(order.topics).items():
        existing = [partition.number for partition in topic.partitions]
        for wanted in order.partitions:
            if wanted not in existing:
                raise Usage(f"topic {name} has no partition {wanted}: it has {len(existing)}")
        requested += [TopicPartition(name, index) for index in order.partitions or existing]
    return requested


def positions_of(connected: Client, order: Order, partitions: Sequence[TopicPartition]) -> dict[TopicPartition, int]:
    """Return the offset at which to begin reading in each partition."""
    begin = order.begin
    if begin.kind == AT:
        return dict.fromkeys(partitions, begin.number)
    if begin.kind == TIME:
        offsets = offsets_at(connected, dict.fromkeys(partitions, begin.number))
        late = [partition for partition, offset in offsets.items() if offset < 0]
        return {**offsets, **offsets_at(connected, dict.fromkeys(late, LATEST), committed=order.committed)}
    first = offsets_at(connected, dict.fromkeys(partitions, EARLIEST)) if begin.kind != END else {}
    ends = dict.fromkeys(partitions, LATEST)
    last = offsets_at(connected, ends, committed=order.committed) if begin.kind != START else {}
    return {partition: resolved(begin, first.get(partition, 0), last.get(partition, 0)) for partition in partitions}
