"""This module collects the records that a matcher finds in the batches of a cluster or of a backup.

Invariant: `Search.problems` covers each record that could not be examined. Memory use depends on `RANGES_MAX`, not on
the size of the logs.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import groupby
from typing import NamedTuple

from odradek.core.records.batch import Header, parse
from odradek.core.records.read import Record
from odradek.core.types import Buffer
from odradek.io.base.reporting import Tally
from odradek.io.client import TopicPartition
from odradek.io.client.admin.erasure import ErasedRange
from odradek.io.client.errors import ClientError
from odradek.io.tools.erase.matchers import Matcher
from odradek.io.tools.values.losses import Losses, location

RANGES_MAX = 1_000_000
"""A search keeps at most this many ranges of adjacent matches. Further ones need another run of the command."""

Batches = Iterable[tuple[TopicPartition, Sequence[Buffer]]]


class LastOfKey(NamedTuple):
    """The last record with one key in a compacted log. `header` may be that of an earlier batch, but has the same
    leader epoch and transactional flag as the record's own."""

    record: Record
    header: Header


@dataclass
class Found:
    """The matches in one partition."""

    span: range
    """The offsets that are searched."""
    is_compacted: bool = False
    ranges: list[ErasedRange] = field(default_factory=list)
    keys: dict[bytes, LastOfKey] = field(default_factory=dict)
    """In a compacted log, the last record for each byte string under which the wanted key is stored."""
    after_last_gap: tuple[int, int] | None = None
    """The last offset and the leader epoch of the last batch that lacks records, or that follows missing offsets. A
    replica that compacts up to there also drops the old values that this log no longer has."""
    next_offset: int = 0
    """The offset after the last batch that was searched."""

    @property
    def count(self) -> int:
        return sum(span.end - span.first for span in self.ranges)


class Search:
    """One search of several partitions. `found` has an entry for each, and is filled by `run`."""

    def __init__(self, matcher: Matcher, found: Mapping[TopicPartition, Found]) -> None:
        self.found = dict(found)
        self.problems: list[str] = []
        """A sentence for each reason why matches may be missing."""
        self._matcher = matcher
        self._unreadable = Losses()
        self._range_count = 0

    def run(self, read: Callable[[list[str]], Batches], progress: Tally) -> None:
        """Search the batches that `read` yields, in order within each partition. It gets a list to which it adds a
        sentence for whatever it cannot read, and may be called more than once."""
        while True:
            self.found = {
                at: Found(old.span, old.is_compacted, next_offset=old.span.start) for at, old in self.found.items()
            }
            self._unreadable = Losses()
            self._range_count = 0
            unread: list[str] = []
            for partition, batches in read(unread):
                self._add(partition, batches, progress)
            if not self._matcher.restarts():
                break
        progress.end()
        self.problems = [*unread, *self._unreadable.sentences(), *self._matcher.problems()]
        if self._range_count > RANGES_MAX:
            self.problems.append("more records match than one run can erase: repeat the command")

    def _add(self, partition: TopicPartition, batches: Sequence[Buffer], progress: Tally) -> None:
        found = self.found[partition]
        candidates = []
        for batch in batches:
            header = parse(batch)
            offsets = range(header.base_offset, header.next_offset)
            if offsets.start >= found.span.stop:
                break
            if offsets.start > found.next_offset or header.count < len(offsets):
                found.after_last_gap = (header.last_offset, header.leader_epoch)
            found.next_offset = offsets.stop
            progress.add(header.count, header.size)
            if not header.is_control and self._matcher.may_match(offsets):
                candidates.append((header, batch))
        for _, alike in groupby(candidates, lambda pair: (pair[0].leader_epoch, pair[0].is_transactional)):
            headers, run = zip(*alike, strict=True)
            self._judge(partition, headers[0], run)

    def _judge(self, partition: TopicPartition, header: Header, batches: Sequence[Buffer]) -> None:
        """Search batches that all have the leader epoch and the transactional flag of `header`."""
        found = self.found[partition]
        matches, keys = [], {}
        try:
            for record in self._matcher.find(partition, batches, found.span.start):
                matches.append(record.offset)
                if found.is_compacted and record.key is not None:
                    keys[record.key] = LastOfKey(record, header)
        except ClientError:
            # Search the batches one by one, to find out which of them cannot be unpacked.
            if len(batches) > 1:
                for batch in batches:
                    self._judge(partition, parse(batch), [batch])
                return
            offsets = range(max(header.base_offset, found.span.start), header.next_offset)
            if self._matcher.covers(offsets):
                matches = list(offsets)
            else:
                whole = f"--offsets {offsets[0]}-{offsets[-1]}"
                reason = f"the batch cannot be unpacked, so it can only be erased as a whole, with {whole}"
                self._unreadable.add_undecoded(reason, [location(*partition, offsets[0])], header.count)
        found.keys |= keys
        for offset in matches:
            self._keep(found.ranges, offset, header.leader_epoch)

    def _keep(self, ranges: list[ErasedRange], offset: int, leader_epoch: int) -> None:
        if ranges and (ranges[-1].end, ranges[-1].leader_epoch) == (offset, leader_epoch):
            ranges[-1] = ranges[-1]._replace(end=offset + 1)
            return
        self._range_count += 1
        if self._range_count <= RANGES_MAX:
            ranges.append(ErasedRange(offset, offset + 1, leader_epoch))
