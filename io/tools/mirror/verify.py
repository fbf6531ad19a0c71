"""This module compares a copy with its source: offsets, keys, values, headers, timestamps, and which transactions are
committed.

Both sides are read as a consumer reads them. A record that retention or compaction may have removed on one side is not
a difference. The records of equal batches are not compared, unless the topic is compacted.

Invariant: the memory does not grow with the size of a partition.
"""

from collections import deque
from collections.abc import Iterator, Mapping
from hashlib import blake2b
from itertools import chain
from typing import NamedTuple

from odradek.core.errors import ErrorCode
from odradek.core.records.batch import CRC_AT, parse
from odradek.core.records.read import Record
from odradek.core.types import NO_TOPIC_ID
from odradek.core.wire.mirrors import MIRRORING
from odradek.io.base.reporting import Tally
from odradek.io.base.runtime import time
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.configs import TOPIC, describe_configs
from odradek.io.client.admin.mirrors import MirroredTopic
from odradek.io.client.admin.offsets import EARLIEST, LATEST, offsets_at
from odradek.io.client.coverage import vanished_among
from odradek.io.client.errors import ClientError, ServerError
from odradek.io.client.fetcher import Fetcher
from odradek.io.client.tasks import both, sleep, together
from odradek.io.client.unpack import unpacked
from odradek.io.tools.mirror.forecast import Forecast

KEYS_MAX = 1_000_000
"""The most keys that are compared in one pass. A compacted partition with more keys is read several times, each time
for a subset of them."""

PARTITIONS_AT_ONCE = 64
"""How many partitions are compared together. Each holds one response of the source and one of the copy."""

SOURCE, TARGET = 0, 1
SIDES = ("the source", "the copy")
ANEW = "delete the topic here to copy it anew, which loses the records that only the copy has"

CATCH_UP_S = 0.2
"""If a transaction is open in the copy but has ended at the source, the comparison waits this long for the copy to
reach the source's high watermark. Only then does it check whether the marker is missing."""


class ComparedPartition(NamedTuple):
    """The result of the comparison of one partition."""

    place: TopicPartition
    records: int
    """The number of records that were compared."""
    behind: int
    """How many offsets of the source are not copied yet. This is no difference while the topic is mirrored."""
    difference: str
    """The first difference that was found, or why the records cannot be read; empty if they are the same."""


def verify(
    source: Client, target: Client, topics: Mapping[str, MirroredTopic], tally: Tally, forecast: Forecast | None = None
) -> Iterator[ComparedPartition]:
    """Compare each partition of these topics.  `forecast` gets the batches.  Raises `ClientError`.

    A topic that vanishes from a `Coverage` of either client may lack results, and those that it has mean nothing.
    """
    there, here = both(source.metadata, lambda: target.topics(topics))
    order: list[TopicPartition] = []
    results: dict[TopicPartition, ComparedPartition] = {}
    for name in here:
        topic, original, count = topics[name], there.topics.get(name), len(here[name].partitions)
        if original is None or topic.source_topic_id not in (NO_TOPIC_ID, original.id):
            why = "the source has no such topic" if original is None else "the source has another topic of this name"
            partitions = different = [TopicPartition(name, number) for number in range(count)]
        else:
            why = "the copy lacks this partition"
            partitions = [TopicPartition(name, info.number) for info in original.partitions]
            different = partitions[count:]
        order += partitions
        results |= {partition: ComparedPartition(partition, 0, 0, why) for partition in different}
    comparable = [partition for partition in order if partition not in results]
    names = list(dict.fromkeys(partition.topic for partition in comparable))
    source_settings, target_settings = both(lambda: _settings(source, names), lambda: _settings(target, names))
    rules = {
        name: rules_of(source_settings[name], target_settings[name])
        for name in names
        if name in source_settings and name in target_settings
    }
    copies = extents(target, comparable)  # The copy is read first, so that it is never ahead of the source.
    originals = extents(source, comparable)
    comparable = [partition for partition in comparable if partition in copies and partition in originals]
    outages: list[ClientError] = []

    def compare(partition: TopicPartition) -> None:
        if outages:  # An outage would use up the timeout again for each further partition.
            return
        sides = originals[partition], copies[partition]
        comparison = Comparison((source, target), partition, sides, rules[partition.topic], tally, forecast)
        try:
            results[partition] = _compared_partition(comparison, partition, sides, topics[partition.topic].state)
        except ClientError as error:
            if not any(vanished_among(client, [partition.topic]) for client in (source, target)):
                outages.append(error)

    def has_many_keys(partition: TopicPartition) -> bool:
        offsets = max(side.high_watermark - side.start for side in (originals[partition], copies[partition]))
        return rules[partition.topic].compacted and offsets > KEYS_MAX // PARTITIONS_AT_ONCE

    together(
        (partition for partition in comparable if not has_many_keys(partition)), compare, at_once=PARTITIONS_AT_ONCE
    )
    together(filter(has_many_keys, comparable), compare, at_once=1)
    if outages:
        raise outages[0]
    yield from (results[partition] for partition in order if partition in results)


def _settings(client: Client, topics: list[str]) -> dict[str, dict[str, str | None]]:
    """Read the settings from which `rules_of` derives the rules."""
    described = describe_configs(client, TOPIC, topics, keys=("cleanup.policy", "retention.ms", "retention.bytes"))
    return {name: {entry.name: entry.value for entry in entries} for name, entries in described.items()}


def _compared_partition(
    comparison: Comparison, partition: TopicPartition, sides: tuple[Extent, Extent], state: int
) -> ComparedPartition:
    """Run the comparison of a partition whose topic has this mirroring state. Raises a retriable `ClientError`."""
    original, copy = sides
    behind = max(0, original.high_watermark - max(copy.high_watermark, original.start))
    difference = ""
    try:
        comparison.run()
    except Differs as found:
        difference = str(found)
    except ClientError as error:
        if error.retriable:
            raise
        difference = f"it cannot be compared: {error}"
    if state == MIRRORING and copy.high_watermark > original.high_watermark:
        ends = f"the source ends at offset {original.high_watermark}, the copy at {copy.high_watermark}"
        difference = difference or ends
    elif state != MIRRORING and behind:
        difference = difference or f"the promoted copy lacks the offsets from {copy.high_watermark} on"
    return ComparedPartition(partition, comparison.records, behind, difference)


class Rules(NamedTuple):
    """The retention and compaction rules of a mirrored topic, by which the source or the copy may lack a record without
    that being a difference."""

    compacted: bool
    expired_ms: float
    """Retention may have deleted the copy's records up to this timestamp."""


def rules_of(source: Mapping[str, str | None], target: Mapping[str, str | None]) -> Rules:
    """Derive the rules from the settings of both topics."""
    compacted = any("compact" in (configs.get("cleanup.policy") or "") for configs in (source, target))
    kept_ms, kept_bytes = (int(target.get(name) or -1) for name in ("retention.ms", "retention.bytes"))
    if "delete" not in (target.get("cleanup.policy") or "") or kept_ms < 0 > kept_bytes:
        return Rules(compacted, -float("inf"))
    return Rules(compacted, float("inf") if kept_bytes >= 0 else time() * 1000 - kept_ms)


class Extent(NamedTuple):
    """The log start offset, the last stable offset and the high watermark of a partition, in the source or in the
    copy."""

    start: int
    stable: int
    high_watermark: int


def extents(client: Client, partitions: list[TopicPartition]) -> dict[TopicPartition, Extent]:
    queries = ((EARLIEST, False), (LATEST, True), (LATEST, False))
    found = [offsets_at(client, dict.fromkeys(partitions, at), committed=committed) for at, committed in queries]
    return {
        partition: Extent(*(some[partition] for some in found)) for partition in partitions if partition in found[-1]
    }


def _extent_of(client: Client, partition: TopicPartition) -> Extent:
    extent = extents(client, [partition]).get(partition)
    if extent is None:  # The topic has vanished from a `Coverage`.
        raise ServerError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"topic {partition.topic}")
    return extent


class Differs(Exception):
    """The copy of a partition differs from its source. The message describes the first difference."""


class _TooManyKeys(Exception):
    """One pass over a compacted partition has found more than `KEYS_MAX` keys."""


class _Reader:
    """A reader of the batches that hold records, in the source or in the copy, from offset `start` on. If retention
    deletes records before they are read, `cut` is the offset at which reading resumed."""

    def __init__(self, client: Client, partition: TopicPartition, start: int, end: int, committed: bool) -> None:
        self.cut = start
        self._client, self._partition, self._end = client, partition, end
        self._batches: deque[memoryview] = deque()
        self._fetcher = Fetcher(
            client, {partition: start}, committed=committed, raw=lambda _, some: self._batches.extend(some), wait_ms=50
        )

    def peek(self) -> memoryview | None:
        fetcher, partition = self._fetcher, self._partition
        while not self._batches and fetcher.positions[partition] < min(
            self._end, fetcher.ends.get(partition, self._end)
        ):
            fetcher.poll()
            if fetcher.skipped:
                fetcher.skipped.clear()
                self.cut = fetcher.positions[partition]
        return self._batches[0] if self._batches and parse(self._batches[0]).base_offset < self._end else None

    def take(self) -> memoryview:
        return self._batches.popleft()


class Comparison:
    """The comparison of one partition, up to the offset that both sides have. `run` raises `Differs` or
    `ClientError`."""

    def __init__(
        self,
        clients: tuple[Client, Client],
        partition: TopicPartition,
        sides: tuple[Extent, Extent],
        rules: Rules,
        tally: Tally,
        forecast: Forecast | None = None,
    ) -> None:
        self._forecast = forecast
        self.records = 0
        self._clients, self._partition, self._sides, self._rules, self._tally = clients, partition, sides, rules, tally
        self._transactional = False
        self._readers: list[_Reader] = []

    def run(self) -> None:
        stable, high_watermark = (
            min(side.stable for side in self._sides),
            min(side.high_watermark for side in self._sides),
        )
        if self._rules.compacted:
            self._compare_keys(stable, 1, 0)
        else:
            self._compare_all(high_watermark, committed=False)
        if self._transactional and not self._rules.compacted:  # Markers are compared by what they make visible.
            self._compare_all(stable, committed=True)
        self._require_markers()

    def _pairs(
        self, ends: tuple[int, int], committed: bool, counted: bool
    ) -> Iterator[tuple[Record | None, Record | None]]:
        """Yield the record of the source and that of the copy for each offset, with None for a missing one. A record
        that both sides have in the same batch is skipped, unless the topic is compacted."""
        start = self._sides[SOURCE].start
        self._readers = source, target = [
            _Reader(client, self._partition, max(start, side.start), end, committed)
            for client, side, end in zip(self._clients, self._sides, ends, strict=True)
        ]
        both(source.peek, target.peek)  # A small partition needs no other fetch than these.
        while True:
            heads = source.peek(), target.peek()
            bases = [parse(head).base_offset for head in heads if head is not None]
            if not bases:
                return
            source_batch, copy_batch = (
                reader.take() if head is not None and parse(head).base_offset == min(bases) else None
                for reader, head in zip(self._readers, heads, strict=True)
            )
            if copy_batch is not None and counted:
                header = parse(copy_batch)
                self.records += header.count
                self._tally.add(header.count, len(copy_batch))
                self._transactional |= header.is_transactional
                if self._forecast is not None:
                    self._forecast.check(self._partition, [copy_batch])
            if source_batch is None or copy_batch is None or bytes(source_batch[CRC_AT:]) != bytes(copy_batch[CRC_AT:]):
                yield from _merged(
                    *(
                        iter(() if it is None else unpacked(self._partition, it, start))
                        for it in (source_batch, copy_batch)
                    )
                )
            elif self._rules.compacted:
                yield from ((record, record) for record in unpacked(self._partition, source_batch, start))

    def _is_deleted(self, record: Record, lacking: int) -> bool:
        """Whether retention explains that a side lacks a record."""
        if record.offset >= self._readers[lacking].cut:
            return False
        return lacking == SOURCE or record.timestamp <= self._rules.expired_ms

    def _compare_all(self, end: int, committed: bool) -> None:
        for original, copy in self._pairs((end, end), committed, not committed):
            if original is not None and copy is not None:
                _require_same(original, copy)
                continue
            record, lacking = _only(original, copy)
            if not self._is_deleted(record, lacking):
                raise Differs(f"{SIDES[lacking]} {'does not commit' if committed else 'lacks'} offset {record.offset}")

    def _compare_keys(self, end: int, parts: int, part: int) -> None:
        try:
            self._compare_part(end, parts, part)
        except _TooManyKeys:
            for half in (part, part + parts):
                self._compare_keys(end, 2 * parts, half)

    def _compare_part(self, end: int, parts: int, part: int) -> None:
        """Compare subset number `part`, out of `parts`, of the keys of a compacted partition.

        Each side compacts at its own time, so only the last committed record of each key must exist on both. A side may
        have removed a record because of a newer one beyond `end`, so each side is read to its own end.
        """
        last: dict[bytes, tuple[int, int]] = {}
        counted = part == 0
        self.records = 0 if counted else self.records
        for original, copy in self._pairs(
            (self._sides[SOURCE].stable, self._sides[TARGET].stable), committed=True, counted=counted
        ):
            record, lacking = _only(original, copy)
            key = _digest(record)
            if int.from_bytes(key[:4]) % parts != part:
                continue
            offsets, kept = list(last.pop(key, (-1, -1))), -1 if record.value is None else record.offset
            if original is not None and copy is not None:
                _require_same(original, copy)
                offsets = [kept, kept]
            elif record.offset >= end or self._is_deleted(record, lacking):
                continue
            else:
                offsets[1 - lacking] = kept
            if offsets != [-1, -1]:
                last[key] = offsets[SOURCE], offsets[TARGET]
            if len(last) > KEYS_MAX:
                raise _TooManyKeys
        last = {key: offsets for key, offsets in last.items() if offsets[SOURCE] != offsets[TARGET]}
        for record in self._newcomers() if last else ():
            last.pop(_digest(record), None)
        for there, here in last.values():
            side, advice = (TARGET, "") if there > here else (SOURCE, f": the copy may have missed a tombstone; {ANEW}")
            raise Differs(
                f"{SIDES[side]} lacks offset {max(there, here)}, and has no later record with its key{advice}"
            )

    def _require_markers(self) -> None:
        """Raise `Differs` if the copy lacks the marker of a transaction that the source has ended.

        This needs its own check, because records after an open transaction are not compared by key. If the source has
        ended the transaction, the marker is before the source's high watermark.
        """
        there, here = self._sides
        if here.stable >= min(here.high_watermark, there.stable) or there.stable <= there.start:
            return
        high_watermark = here.high_watermark
        if high_watermark < there.high_watermark:
            sleep(CATCH_UP_S)
            high_watermark = self._extent(TARGET).high_watermark
        if high_watermark >= there.high_watermark and self._extent(TARGET).stable == here.stable:
            raise Differs(f"the copy has missed the end of the transaction at offset {here.stable}: {ANEW}")

    def _extent(self, side: int) -> Extent:
        return _extent_of(self._clients[side], self._partition)

    def _newcomers(self) -> Iterator[Record]:
        """Yield the records that either side received during the comparison. Compaction may already have removed older
        records because of them."""
        for client, side in zip(self._clients, self._sides, strict=True):
            reader = _Reader(
                client, self._partition, side.stable, _extent_of(client, self._partition).stable, committed=True
            )
            while reader.peek() is not None:
                yield from unpacked(self._partition, reader.take(), side.stable)


def _digest(record: Record) -> bytes:
    return blake2b(record.key or b"", digest_size=12).digest()


def _only(original: Record | None, other: Record | None) -> tuple[Record, int]:
    """Given the source's record `original` and the copy's record `other` at an offset, of which one may be None, return
    the record that exists and the side that may lack it: `SOURCE` if `original` is None, and otherwise `TARGET`.
    """
    record = other if original is None else original
    assert record is not None
    return record, SOURCE if original is None else TARGET


def _merged(source: Iterator[Record], target: Iterator[Record]) -> Iterator[tuple[Record | None, Record | None]]:
    original, copy = next(source, None), next(target, None)
    while original is not None and copy is not None:
        first = min(original.offset, copy.offset)
        yield original if original.offset == first else None, copy if copy.offset == first else None
        original = next(source, None) if original.offset == first else original
        copy = next(target, None) if copy.offset == first else copy
    yield from ((record, None) for record in chain(() if original is None else (original,), source))
    yield from ((None, record) for record in chain(() if copy is None else (copy,), target))


def _require_same(original: Record, other: Record) -> None:
    for field in ("key", "value", "headers", "timestamp"):
        if getattr(original, field) != getattr(other, field):
            raise Differs(f"the record at offset {original.offset} differs in its {field}")
