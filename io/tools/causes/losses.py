"""This module keeps one record of the offsets that a group has lost in each partition, and finds those that a
reset has skipped after such a loss.

A running consumer commits within seconds after it has jumped over deleted records, and its lag then shows nothing. The
loss is known from a node's note of that jump or of a reset, or because a reading has found the group's offset below the
start of the log. Several nodes and readings may report the same offsets, so the record has ranges, and not a count.

Invariant: an offset counts once, and a record only grows until it lapses, `LOSS_MS` after its last new loss. That holds
also if the node that noted it restarts.
"""

from collections.abc import Collection, Iterable, Mapping
from typing import NamedTuple

from odradek.core.base.client_notes import MAY_BE_COMMIT
from odradek.io.client import TopicPartition
from odradek.io.client.admin.notes import ClientNote, NodeNotes, NoteKind
from odradek.io.tools.causes import sentences
from odradek.io.tools.causes.note_sentences import LOSS_MS
from odradek.io.tools.causes.wording import client_named
from odradek.io.tools.lag.observation import Observation
from odradek.io.tools.lag.report import GroupLag, PartitionLag

LOSS_KINDS = (NoteKind.READ_BELOW_START, NoteKind.SHARE_RECORDS_LOST)

RANGES_MAX = 256


class LostOffsets(NamedTuple):
    """The offsets that one group has lost in one partition."""

    ranges: tuple[range, ...] = ()
    """In ascending order, with gaps between them."""
    at_ms: int = 0
    """When the last of them was lost."""
    reader: str = ""
    """The client that has missed the last of them, if a note names it."""

    @property
    def records(self) -> int:
        return sum(map(len, self.ranges))

    def with_range(self, added: range, at_ms: int, reader: str = "") -> LostOffsets:
        """Return this record with the offsets `added`, which were lost at the time `at_ms`."""
        ranges: list[range] = []
        for offsets in sorted(filter(None, (*self.ranges, added)), key=lambda offsets: offsets.start):
            if ranges and offsets.start <= ranges[-1].stop:
                ranges[-1] = range(ranges[-1].start, max(ranges[-1].stop, offsets.stop))
            else:
                ranges.append(offsets)
        if len(ranges) > RANGES_MAX:  # The oldest offsets are not reported again, so only their number matters.
            ranges[:2] = [range(ranges[1].start - len(ranges[0]), ranges[1].stop)]
        if sum(map(len, ranges)) == self.records:
            return self._replace(reader=self.reader or reader)
        return LostOffsets(tuple(ranges), max(at_ms, self.at_ms), reader)

    def with_note(self, note: ClientNote, now_ms: int) -> LostOffsets:
        """Return this record with the loss that a node has noted."""
        if note.kind is NoteKind.READ_BELOW_START:
            latest = range(note.numbers["offset"], note.numbers["start"])
        else:
            latest = range(note.numbers["first"], note.numbers["last"] + 1)
        at_ms = now_ms - note.age_ms
        reader = client_named(note.client_id, note.user, note.host) if note.host else ""
        lost = self.with_range(latest, at_ms, reader)
        # A note has the offsets of its latest occurrence only. Earlier ones that are not known yet go right before it.
        first = latest.start
        while (unknown := note.total - lost._records_before(latest.stop)) > 0:
            lost = lost.with_range(range(first - unknown, first), at_ms, reader)
            first -= unknown
        return lost

    def _records_before(self, end: int) -> int:
        return sum(len(range(offsets.start, min(offsets.stop, end))) for offsets in self.ranges)


class _Present(NamedTuple):
    """A loss that the last reading has shown, because the group had not gone on yet."""

    offsets: range
    may_have_been_read: bool
    """Whether a member had the partition, and so may have read the records without having committed them yet."""
    is_over: bool
    since_ms: int
    """When a reading first showed just these offsets."""


class LossLedger:
    """The recent losses of all groups. Call `update` for each group after each reading."""

    def __init__(self) -> None:
        self._present: dict[str, dict[TopicPartition, _Present]] = {}
        self._past: dict[str, dict[TopicPartition, LostOffsets]] = {}
        self._resets: dict[str, dict[tuple[TopicPartition, range], int]] = {}
        """The resets that the previous reading has shown, as `_forward_resets` returns them."""

    def keep_only(self, groups: Collection[str]) -> None:
        self._present = {name: losses for name, losses in self._present.items() if name in groups}
        self._past = {name: losses for name, losses in self._past.items() if name in groups}
        self._resets = {name: resets for name, resets in self._resets.items() if name in groups}

    def update(
        self,
        group: GroupLag,
        own_notes: Collection[ClientNote],
        all_notes: NodeNotes,
        starts: Mapping[TopicPartition, int],
        now_ms: int,
    ) -> list[Observation]:
        """Take in a reading of the group and the notes that belong to it. Returns the sentence about all its losses,
        unless the verdicts of its partitions say all."""
        name = group.group.name
        before = self._present.pop(name, {})
        lags = [lag for lag in group.partitions.values() if lag.counts_as_loss]
        present = {lag.place: _present(lag, before.get(lag.place), group.share, now_ms) for lag in lags}
        past = self._past.pop(name, {})
        for partition, offsets in _passed(before, present, group, all_notes).items():
            past[partition] = past.get(partition, LostOffsets()).with_range(offsets, now_ms)
        for note in sorted(own_notes, key=lambda note: -note.age_ms):
            if _proves_a_loss(note, group, now_ms):
                partition = TopicPartition(note.topic, note.partition)
                past[partition] = past.get(partition, LostOffsets()).with_note(note, now_ms)
        # Each reset is judged once: a later deletion of records that were skipped on purpose is no loss.
        judged, self._resets[name] = self._resets.get(name, {}), _forward_resets(own_notes)
        for (partition, offsets), age_ms in self._resets[name].items():
            deleted = range(offsets.start, min(offsets.stop, starts.get(partition, 0)))
            if len(deleted) > 1 and age_ms <= LOSS_MS and (partition, offsets) not in judged:  # One may be a marker.
                past[partition] = past.get(partition, LostOffsets()).with_range(deleted, now_ms - age_ms)
        ahead = {partition: loss.offsets for partition, loss in present.items() if not loss.is_over}
        past = {at: lost for at, lost in past.items() if at in ahead or now_ms - lost.at_ms <= LOSS_MS}
        if present:
            self._present[name] = present
        if past:
            self._past[name] = past

        losses = dict(past)
        for partition, offsets in ahead.items():
            losses[partition] = past.get(partition, LostOffsets()).with_range(offsets, present[partition].since_ms)
        if sum(lost.records for lost in losses.values()) == sum(map(len, ahead.values())):
            return []
        readers = {lost.reader for lost in losses.values()}
        age_ms = now_ms - max(lost.at_ms for lost in losses.values())
        records = {partition: losses[partition].records for partition in sorted(losses)}
        return [sentences.past_loss(records, age_ms, readers.pop() if len(readers) == 1 else "")]


def _present(lag: PartitionLag, before: _Present | None, is_share: bool, now_ms: int) -> _Present:
    offsets = range(lag.unread_from, lag.unread_from + lag.lost)
    since_ms = before.since_ms if before is not None and before.offsets == offsets else now_ms
    return _Present(offsets, lag.owner is not None and not is_share, is_over=lag.is_loss_over, since_ms=since_ms)


def _forward_resets(notes: Iterable[ClientNote]) -> dict[tuple[TopicPartition, range], int]:
    """Return the offsets over which a client outside the group has moved it, with the age of each such reset in ms."""
    return {
        (TopicPartition(note.topic, change.partition), range(change.old, change.new)): note.age_ms
        for note in notes
        if note.kind is NoteKind.OFFSETS_RESET and note.reason != MAY_BE_COMMIT
        for change in note.offsets
        if 0 <= change.old < change.new
    }


def skipped_by_resets(
    group: GroupLag, notes: Iterable[ClientNote], starts: Mapping[TopicPartition, int], now_ms: int
) -> list[Observation]:
    """Return the sentence about the records that the group's members have skipped after a loss, unless the group has
    been reset to them since. In each partition only the last jump counts: what an earlier one skipped is gone."""
    jumps: dict[TopicPartition, ClientNote] = {}
    for note in sorted(notes, key=lambda note: -note.age_ms):
        if note.kind is NoteKind.RESET_SKIPPED and not _had_committed(group, note, note.numbers["end"], now_ms):
            jumps[TopicPartition(note.topic, note.partition)] = note
        for change in note.offsets if note.kind is NoteKind.OFFSETS_RESET else ():
            partition = TopicPartition(note.topic, change.partition)
            if partition in jumps and change.new < jumps[partition].numbers["end"]:
                del jumps[partition]
    if not jumps:
        return []
    age_ms = min(note.age_ms for note in jumps.values())
    skipped = {at: range(jumps[at].numbers["first"], jumps[at].numbers["end"]) for at in sorted(jumps)}
    found = sentences.skipped_records(group.group.name, skipped, starts, age_ms)
    return [found if age_ms <= LOSS_MS else found._replace(warns=False, skipped=0, is_recent=False)]


def _passed(
    before: Mapping[TopicPartition, _Present],
    present: Mapping[TopicPartition, _Present],
    group: GroupLag,
    notes: NodeNotes,
) -> dict[TopicPartition, range]:
    """Return the lost offsets that the group has passed since the previous reading."""
    passed = {}
    for partition, loss in before.items():
        lag = group.partitions.get(partition)
        has_gone_on = lag is not None and not lag.is_former and lag.unread_from != loss.offsets.start
        if has_gone_on and not loss.is_over and not (loss.may_have_been_read and _no_reader_jumped(partition, notes)):
            passed[partition] = loss.offsets
    for partition, loss in present.items():
        is_new = loss.is_over and before.get(partition) != loss
        if is_new and not (loss.may_have_been_read and _no_reader_jumped(partition, notes)):
            passed[partition] = loss.offsets
    return passed


def _proves_a_loss(note: ClientNote, group: GroupLag, now_ms: int) -> bool:
    """A single offset is no loss: it may have held the marker of a transaction."""
    if note.kind not in LOSS_KINDS or note.age_ms > LOSS_MS or note.total <= 1:
        return False
    return note.kind is not NoteKind.READ_BELOW_START or not _had_committed(group, note, note.numbers["start"], now_ms)


def _had_committed(group: GroupLag, note: ClientNote, end: int, now_ms: int) -> bool:
    """Whether the group had passed `end` before the note. Then another reader looks like its member."""
    lag = group.partitions.get(TopicPartition(note.topic, note.partition))
    first_at = now_ms - note.age_ms - (note.last_at - note.first_at)
    return lag is not None and lag.committed and lag.offset >= end and lag.progress.moved_at < first_at


def _no_reader_jumped(partition: TopicPartition, notes: NodeNotes) -> bool:
    """Whether the nodes' notes show that no consumer has asked for deleted records of this partition lately."""
    return (
        bool(notes.nodes)
        and not notes.is_partial
        and not any(
            note.kind is NoteKind.READ_BELOW_START and note.partition == partition.partition and note.age_ms <= LOSS_MS
            for note in notes.of_topic(partition.topic)
        )
    )
