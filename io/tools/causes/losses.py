"""This module remembers the records that groups have lost, after the groups have gone on.

A running consumer commits within seconds after it has jumped over deleted records, and its lag then shows nothing. The
loss is known from a node's note, or because an earlier reading found the group's offset below the start of the log.

Invariant: a loss is kept for `LOSS_MS`, also if the node that noted it restarts, and there is at most one entry for
each group and partition.
"""

from collections.abc import Collection, Iterable
from typing import NamedTuple

from odradek.io.client import TopicPartition
from odradek.io.client.admin.notes import ClientNote, NodeNotes, NoteKind
from odradek.io.tools.causes import sentences
from odradek.io.tools.causes.note_sentences import LOSS_MS, merged
from odradek.io.tools.lag.monitor import GroupLag
from odradek.io.tools.lag.observation import Observation

LOSS_KINDS = (NoteKind.READ_BELOW_START, NoteKind.SHARE_RECORDS_LOST)


class _Loss(NamedTuple):
    records: int
    at_ms: int
    reader: str = ""
    """The client that has missed the records, if a note names it."""
    may_have_been_read: bool = False
    """Whether a member had the partition, and so may have read the records without having committed them yet."""


class PastLosses:
    """The recent losses of all groups. Call `update` for each group after each reading."""

    def __init__(self) -> None:
        self._present: dict[str, dict[TopicPartition, _Loss]] = {}
        """The losses that the last reading showed, because the group had not gone on yet."""
        self._past: dict[str, dict[TopicPartition, _Loss]] = {}

    def keep_only(self, groups: Collection[str]) -> None:
        self._present = {name: losses for name, losses in self._present.items() if name in groups}
        self._past = {name: losses for name, losses in self._past.items() if name in groups}

    def update(
        self, group: GroupLag, own_notes: Iterable[ClientNote], all_notes: NodeNotes, now_ms: int
    ) -> list[Observation]:
        """Take in a reading of the group and the notes that belong to it. Returns the sentence about its past losses,
        if it has any. A partition whose offset is still below the start of the log is left to its verdict."""
        name = group.group.name
        present = {
            partition: _Loss(lag.lost, now_ms, may_have_been_read=lag.owner is not None and not group.share)
            for partition, lag in group.partitions.items()
            if lag.is_loss_certain
        }
        past = self._past.pop(name, {})
        for partition, loss in self._present.pop(name, {}).items():
            has_ended = partition in group.partitions and partition not in present
            if has_ended and not (loss.may_have_been_read and _no_reader_jumped(partition, all_notes)):
                past[partition] = loss
        past |= _noted_losses(own_notes, now_ms)
        past = {partition: loss for partition, loss in sorted(past.items()) if now_ms - loss.at_ms <= LOSS_MS}
        if present:
            self._present[name] = present
        if past:
            self._past[name] = past

        over = {partition: loss for partition, loss in past.items() if partition not in present}
        if not over:
            return []
        readers = {loss.reader for loss in over.values()}
        age_ms = now_ms - max(loss.at_ms for loss in over.values())
        records = {partition: loss.records for partition, loss in over.items()}
        return [sentences.past_loss(records, age_ms, readers.pop() if len(readers) == 1 else "")]


def _noted_losses(notes: Iterable[ClientNote], now_ms: int) -> dict[TopicPartition, _Loss]:
    """Sum up the notes of each partition. A single offset is no loss: it may have held the marker of a transaction."""
    by_partition: dict[TopicPartition, list[ClientNote]] = {}
    for note in notes:
        if note.kind in LOSS_KINDS and note.age_ms <= LOSS_MS and note.total > 1:
            by_partition.setdefault(TopicPartition(note.topic, note.partition), []).append(note)
    losses = {}
    for partition, some in by_partition.items():
        latest, *others = merged(some)
        reader = latest.client if latest.note.host and not others else ""
        losses[partition] = _Loss(sum(note.total for note in some), now_ms - latest.note.age_ms, reader)
    return losses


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
