"""This module holds the mirror's state for each topic and partition: the position of the copy, and the batches in
transit.

None of it outlives the process, because the target has all that is needed to continue.

Invariant: `in_flight` and then `waiting` hold the source's batches without a break, from the end of the copy to
`position`.
"""

from collections import deque
from struct import Struct
from typing import NamedTuple

from odradek.core.features.mirroring.client.clusters import NO_LEADER, NamedPartition
from odradek.core.records.batch import HEADER_BYTES, LENGTH_MIN, LENGTH_OVERHEAD, MAGIC
from odradek.core.types import NO_EPOCH, NO_OFFSET, NO_TIMESTAMP, Instant, Offset, TopicId, WallMs

_header_fields = Struct(">qiib6xi30xi").unpack_from
"""Reads from a batch header the base offset, length, leader epoch, magic, last offset delta and record count."""

MAGIC_AT = 16


class BatchSpan(NamedTuple):
    """The whole batches in a fetch response that reach beyond the fetch offset, from byte `begin` to `end`."""

    begin: int
    end: int
    after: Offset
    """The offset after the last batch."""
    epoch: int
    """The leader epoch of the last batch."""
    straddling_base: Offset
    """The base offset of a batch with records that begins before the fetch offset, or -1."""
    skips_offsets: bool
    """Whether some offset has no record."""
    problem: str
    """Why no batch can be used; empty if there is no such problem."""


def span_of(data: memoryview, offset: Offset) -> BatchSpan:
    """Find the usable batches in the data that was fetched from `offset`. Only the headers are read."""
    size, at, begin, after = len(data), 0, 0, offset
    epoch, straddling_base, skips_offsets, problem = NO_EPOCH, NO_OFFSET, False, ""
    while size - at > MAGIC_AT:
        if data[at + MAGIC_AT] != MAGIC:
            old = data[at + MAGIC_AT] < MAGIC
            problem = (
                "the source has records in the format of Kafka 0.10 or older" if old else "the source sent no batch"
            )
            break
        if size - at < HEADER_BYTES:
            break
        base, length, batch_epoch, _, delta, count = _header_fields(data, at)
        if length < LENGTH_MIN or delta < 0 or (at > begin and base < after):
            problem = f"the source has a damaged batch after offset {after - 1}"
            break
        if at + LENGTH_OVERHEAD + length > size:
            break
        at += LENGTH_OVERHEAD + length
        if base + delta < offset:
            begin = at
            continue
        if base < offset and count:
            straddling_base = base
        if base > after or count <= delta:
            skips_offsets = True
        after, epoch = base + delta + 1, batch_epoch
    return BatchSpan(begin, at, after, epoch, straddling_base, skips_offsets, problem if at == begin else "")


class FetchedFrame:
    """A Fetch response from the source. It occupies memory until the last `FetchedBatches` cut from it is committed or
    dropped."""

    __slots__ = ("references", "size")

    def __init__(self, size: int) -> None:
        self.size = size
        self.references = 0
        """The number of `FetchedBatches` that refer to this response."""


class FetchedBatches(NamedTuple):
    """A run of whole fetched batches that advances the copy from the offset `first` to the offset `after`."""

    first: Offset
    after: Offset
    data: memoryview
    frame: FetchedFrame


class EarlierRetention(NamedTuple):
    """A `delete.retention.ms` that the source had. A tombstone keeps the delete horizon that it got under this value,
    so raising the value does not save it."""

    ms: int
    until: WallMs
    """When the mirror saw the higher value."""


class TopicCopy:
    """The state of a topic that this mirror copies. While `problem` is set, none of its partitions is copied."""

    def __init__(self, name: str, generation: int, source_id: TopicId) -> None:
        self.name = name
        self.generation = generation
        self.source_id = source_id
        self.copies: list[PartitionCopy] = []
        self.problem = ""
        self.settings_at: Instant | None = None
        """When the settings of the topic were last compared with the source. Nothing is copied before the first
        comparison."""
        self.delete_retention_ms: int | None = None
        """The `delete.retention.ms` of the source topic. It applies with any cleanup policy, because the topic may have
        been compacted for a while."""
        self.earlier_retention: EarlierRetention | None = None
        """The lower value that `delete_retention_ms` had, until all partitions have been complete since it was
        raised."""

    def learn_retention(self, source_ms: int, target_ms: int, now_ms: WallMs) -> None:
        """Record the present `delete.retention.ms` of both clusters.

        The target gets a higher value only when `earlier_retention` has ended. So its setting tells a new process the
        lowest value that an earlier process has seen, and that may still matter.
        """
        known_ms = target_ms if self.delete_retention_ms is None else self.delete_retention_ms
        self.delete_retention_ms = source_ms
        earlier = self.earlier_retention
        if source_ms > known_ms:
            self.earlier_retention = EarlierRetention(min(known_ms, earlier.ms) if earlier else known_ms, now_ms)
            for copy in self.copies:
                copy.copied_anew = 0  # The higher value may give a copy the time that it lacked.
        elif earlier and self.copies and all(copy.halted or copy.current_ms >= earlier.until for copy in self.copies):
            self.earlier_retention = None

    def lowest_retention_ms(self, since: WallMs) -> int | None:
        """Return the lowest `delete.retention.ms` that the source is known to have had from the time `since` on."""
        earlier = self.earlier_retention
        if earlier is None or self.delete_retention_ms is None or since >= earlier.until:
            return self.delete_retention_ms
        return min(earlier.ms, self.delete_retention_ms)


class PartitionCopy:
    """The mirror's state for one partition.

    A copy is either `running`, or idle until both clusters have reported their positions (see `joining`).
    """

    def __init__(self, topic: TopicCopy, number: int) -> None:
        self.topic = topic
        self.partition = NamedPartition(topic.name, number)
        self.running = False
        self.generation = 0
        """A counter that is raised to invalidate this partition's requests in flight: a response to a request that was
        sent under an older value is ignored."""
        self.source_node = self.target_node = NO_LEADER
        self.leader_epoch = NO_EPOCH

        self.resets = 0
        self.start = self.copied = self.position = NO_OFFSET
        """The log start and the high watermark at the target; the offset after all that was fetched."""
        self.epoch = NO_EPOCH
        """The source's leader epoch of the batch before `position`."""
        self.in_flight: deque[FetchedBatches] = deque()
        """The batches that were sent to the target, and are not committed yet."""
        self.waiting: deque[FetchedBatches] = deque()
        """The batches that were fetched, and are not sent yet."""

        self.source_start = self.source_end = NO_OFFSET
        self.in_fetch_response = False
        """Whether a fetch response has included this partition since the copy began to run."""
        self.current_ms: WallMs = NO_TIMESTAMP
        """The latest time up to which the copy is known to be complete: it now has every record that the source had
        then. A time at which the copy was empty counts too."""
        self.was_complete = False
        """Whether the copy has reached the end of its source at least once in this process."""
        self._goal: tuple[Offset, WallMs] | None = None
        """A high watermark of the source that the copy has yet to reach, and when it was requested."""

        self.out_of_range = False
        self.reset_to = NO_OFFSET
        """The offset at which the copy must begin anew; `NO_OFFSET` if it needs no reset."""
        self.first_batch = (NO_OFFSET, NO_OFFSET)
        """If the source's log begins inside a batch: the base offset of that batch, and the log start."""
        self.copied_anew = 0
        """How often the copy has begun anew without catching up in between."""

        self.problem = ""
        self.problem_since: Instant = 0
        self.halted = False
        """Whether copying this partition has stopped for good, because the copy and its source have different
        records."""
        self.failures = 0
        self.retry_at: Instant = 0

    @property
    def is_empty(self) -> bool:
        return self.start == self.position

    @property
    def fetch_offset(self) -> Offset:
        base, start = self.first_batch
        return start if self.position == base else self.position

    @property
    def sent(self) -> Offset:
        """The offset at which the target's log will end when all appends in flight have arrived."""
        return self.waiting[0].first if self.waiting else self.position

    @property
    def lag(self) -> int:
        """The number of offsets that the source is known to have, and that the copy lacks."""
        return max(0, self.source_end - max(self.copied, self.source_start))

    def confirm(self, fetch_sent_ms: WallMs) -> None:
        """Record that the source had nothing beyond `source_end` at the time `fetch_sent_ms`."""
        if self.in_fetch_response and self.copied >= self.source_end:
            self._complete(fetch_sent_ms)

    def _complete(self, at_ms: WallMs) -> None:
        self.current_ms, self.was_complete, self.copied_anew, self._goal = max(self.current_ms, at_ms), True, 0, None

    def update_source_end(self, end: Offset, fetch_sent_ms: WallMs) -> None:
        """Record the source's high watermark `end`, as returned to a fetch that was sent at `fetch_sent_ms`."""
        self.source_end, self.in_fetch_response = max(end, self.position), True
        if self.is_empty:
            self.current_ms = max(self.current_ms, fetch_sent_ms)
        if self._goal is None and self.copied < self.source_end:
            self._goal = self.source_end, fetch_sent_ms

    def misses_deletions(self, now_ms: WallMs) -> bool:
        """Return whether the copy is so far behind that the source may have compacted away a tombstone or a transaction
        marker for records that the copy has. Offsets that a fetch skips may then hide one.

        The source keeps tombstones and markers for `delete.retention.ms`. Only nine tenths of that time are trusted,
        because clocks differ.
        """
        kept_ms = self.topic.lowest_retention_ms(self.current_ms)
        return kept_ms is not None and not self.is_empty and now_ms - self.current_ms >= kept_ms - kept_ms // 10

    def committed(self, end: Offset) -> list[FetchedBatches]:
        """Record that the target has committed everything before `end`, and return the batches that are done."""
        self.copied = max(self.copied, end)
        if self._goal is not None and self._goal[0] <= end:
            self._complete(self._goal[1])
        done = []
        while self.in_flight and self.in_flight[0].after <= end:
            done.append(self.in_flight.popleft())
        return done

    def send_again(self, end: Offset) -> int:
        """Queue all batches in flight for sending again, from the offset `end` on. The target's leader took only the
        batches before `end`, and will refuse the later appends. Returns how many bytes of the oldest `FetchedBatches`
        it took."""
        self.generation += 1
        head = self.in_flight.popleft()
        taken = span_of(head.data, end).begin
        self.in_flight.appendleft(head._replace(first=end, data=head.data[taken:]))
        self.waiting.extendleft(reversed(self.in_flight))
        self.in_flight.clear()
        return taken

    def abandon(self) -> list[FetchedBatches]:
        """Stop copying the partition. Returns the in-flight and waiting batches, which are discarded."""
        runs = [*self.in_flight, *self.waiting]
        self.in_flight.clear()
        self.waiting.clear()
        self.running, self.in_fetch_response, self._goal = False, False, None
        self.generation += 1
        return runs
