"""This module reads the partitions of a consumer, with a group or without, and decides when they are read to the end.

Invariant: no committed record after a position is passed over unnoticed, whether it was deleted, is hidden by an open
transaction, or belongs to a topic that was created again.
"""

import sys
from collections.abc import Collection
from contextlib import suppress
from typing import NamedTuple

from odradek.core.records.read import Record
from odradek.io.base.errors import Failed
from odradek.io.base.runtime import monotonic, time
from odradek.io.cli.records.consuming import Order, Output
from odradek.io.cli.records.subscription import Subscription
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.offsets import LATEST, offsets_at
from odradek.io.client.columns import columns_of
from odradek.io.client.errors import ServerError
from odradek.io.client.fetcher import TRANSACTION_WAIT_S, Chunk, Fetcher, TopicReplaced, first_record
from odradek.io.client.tasks import sleep, together

IDLE_S = 0.1


class PartitionReader:
    """A reader of fixed partitions. When `is_outdated` becomes true, the caller makes a new one.

    `owed` are the partitions whose position continues earlier reading, so that no record may be missing at it.
    """

    def __init__(
        self,
        connected: Client,
        order: Order,
        output: Output,
        subscription: Subscription,
        positions: dict[TopicPartition, int],
        *,
        owed: Collection[TopicPartition] = (),
        restart: int = LATEST,
    ) -> None:
        self._positions = positions
        """The positions of the partitions that are being read."""
        self._ended: dict[TopicPartition, int] = {}
        """The positions of the partitions that have reached a record of the time `until_ms`."""
        self._exits_at_end = order.exit_at_end
        self.topic_ids = subscription.ids()
        self.is_outdated = False
        """Whether the topics or their partitions have changed."""
        self._client = connected
        self._order = order
        self._output = output
        self._subscription = subscription
        self._owed = set(owed)
        self._fetcher = Fetcher(connected, positions, committed=order.committed, restart=restart, columns=True)
        self._fetcher.topic_ids = self.topic_ids
        self._hiding: dict[TopicPartition, int] = {}
        """The positions at which an open transaction is known to hide committed records."""
        self._give_up_at: float | None = None

    @property
    def positions(self) -> dict[TopicPartition, int]:
        return self._positions | self._ended

    def poll(self) -> list[Chunk]:
        """The next records. Raises `ClientError`."""
        until_ms = self._order.until_ms
        if until_ms is not None and not self._exits_at_end and time() * 1000 >= until_ms:
            # From now on the ends of the logs are the limit, but only ends that are read after that time.
            self._exits_at_end = True
            self._owed.update(self._fetcher.ends)
            self._fetcher.ends.clear()
            self._fetcher.first_high_watermarks.clear()
        if not self._exits_at_end and monotonic() >= self._subscription.refresh_at:
            self.is_outdated = self._subscription.refresh()
        if self.is_outdated:
            return []
        if not self._positions:
            sleep(IDLE_S)  # A group may have more members than partitions.
            return []
        try:
            chunks = self._fetcher.poll()
        except TopicReplaced:
            self.is_outdated = self._subscription.refresh()
            return []
        while self._fetcher.skipped:
            print(f"odradek: {self._fetcher.skipped.pop(0)}", file=sys.stderr)
        while self._fetcher.moved:
            partition = self._fetcher.moved.pop()
            # A partition has a known end once a fetch was in range.
            if self._fetcher.ends.pop(partition, None) is not None or partition in self._owed:
                self._output.incomplete.add(partition)
            chunks.append(Chunk(partition, [], self._positions[partition]))  # A group must commit the new position.
        return chunks if until_ms is None else [self._before(until_ms, chunk) for chunk in chunks]

    def _before(self, until_ms: int, chunk: Chunk) -> Chunk:
        """Cut a chunk off before its first record of that time, and read no more of its partition."""
        partition, records = chunk.place, columns_of(chunk.records)
        if partition in self._ended:
            return Chunk(partition, [], self._ended[partition])
        if max(records.timestamps, default=-1) < until_ms:
            return chunk
        count = next(index for index, timestamp in enumerate(records.timestamps) if timestamp >= until_ms)
        del self._positions[partition]
        self._ended[partition] = records.offsets[count]
        return Chunk(partition, records[:count], self._ended[partition])

    def is_finished(self) -> bool:
        """Whether all requested records are printed. Raises `Failed` if an open transaction keeps hiding some."""
        if self._output.is_full or (self._ended and not self._positions):
            return True
        if not (self._exits_at_end and self._fetcher.at_end()):
            return False
        hidden = self._hidden() if self._order.committed else []
        if not hidden:
            return True
        self._give_up_at = self._give_up_at or monotonic() + TRANSACTION_WAIT_S
        if monotonic() < self._give_up_at:
            return False
        raise Failed(
            f"an open transaction hides committed records of {hidden[0]} after offset {self._positions[hidden[0]]}: "
            "`odradek txn list` shows it. Try again when it has ended, or print all with --isolation read_uncommitted"
        )

    def _hidden(self) -> list[TopicPartition]:
        """The partitions with unread records that were committed when the reading began."""
        ends = self._fetcher.first_high_watermarks
        unread = {partition: range(at, ends[partition]) for partition, at in self._positions.items()}
        unchecked = [partition for partition, span in unread.items() if span and self._hiding.get(partition) != span[0]]
        if unchecked:
            from odradek.io.client.committed import committed_batches  # noqa: PLC0415 - start-up time

            late = {}
            if self._order.until_ms is not None:  # Records from that time on are not missed.
                late = offsets_at(self._client, dict.fromkeys(unchecked, self._order.until_ms))

            def hides_any(partition: TopicPartition) -> bool:
                batches = committed_batches(self._client, partition, unread[partition])
                end = late.get(partition, -1)
                return any(end < unread[partition].start or batch.start < end for batch in batches)

            hides = together(unchecked, hides_any, at_once=16)
            self._hiding |= {partition: unread[partition].start for partition, has in hides.checked().items() if has}
        return [partition for partition, at in self._hiding.items() if self._positions.get(partition) == at]


class _LastRecord(NamedTuple):
    """What identifies the last record that was read from a partition."""

    offset: int
    digest: int

    @classmethod
    def of(cls, record: Record) -> _LastRecord:
        return cls(record.offset, hash((record.timestamp, record.key, record.value)))


def read_alone(connected: Client, order: Order, output: Output, subscription: Subscription) -> None:
    """Print records without a group, until the requested number is reached."""
    kept: dict[TopicPartition, int] = {}
    last: dict[TopicPartition, _LastRecord] = {}
    while True:
        partitions = subscription.partitions(order.partitions)
        kept = {partition: kept[partition] for partition in partitions if partition in kept}
        others = subscription.positions([at for at in partitions if at not in kept], order.begin, order.committed)
        reader = PartitionReader(connected, order, output, subscription, kept | others, owed=kept)
        while not reader.is_outdated:
            if reader.is_finished():
                return
            chunks = reader.poll()
            last |= {chunk.place: _LastRecord.of(chunk.records[-1]) for chunk in chunks if chunk.records}
            output.write(chunks)
        ids, positions = subscription.ids(), reader.positions
        kept = {}
        for partition in subscription.partitions(order.partitions):
            if partition in positions and ids[partition.topic] == reader.topic_ids[partition.topic]:
                kept[partition] = positions[partition]
            elif partition in last and _has_record(connected, partition, last[partition]):
                kept[partition] = last[partition].offset + 1
        last = {partition: record for partition, record in last.items() if partition in kept}


def _has_record(connected: Client, partition: TopicPartition, last: _LastRecord) -> bool:
    """Whether a topic with a new id still has this record, as it does if it was restored from a backup."""
    with suppress(ServerError):  # The offset is out of range.
        record, _, _ = connected.retry(
            lambda: first_record(connected.node(connected.leader(partition)), partition, last.offset)
        )
        return record is not None and _LastRecord.of(record) == last
    return False
