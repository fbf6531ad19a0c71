"""This module decides where the logs of `restore --until TIME` end, and whether that leaves a consistent state.

Each partition ends before its first record of that time or later. Producers choose the timestamps, so the records of
one transaction may lie on both sides, and nothing in a backup says which batches belong to one transaction.

Invariant: `doubts` is empty only if no transaction can be split, and no key can lack the value that it had at that
time.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field

from odradek.core.config.schemas import REGISTRY_TOPIC
from odradek.io.client import TopicPartition
from odradek.io.client.unpack import in_pieces
from odradek.io.tools.backup.appending import LogToPlace, batches_from
from odradek.io.tools.backup.archive import RECORD_BYTES_MAX, Manifest
from odradek.io.tools.destructive.steps import named


@dataclass
class _Split:
    """What lies on the two sides of the point where one log ends."""

    end: int | None = None
    """The offset of the first record that is too late; None if there is none."""
    kept_records: int = 0
    kept_producers: set[int] = field(default_factory=set)
    """The ids of the producers that have written in transactions before `end`."""
    dropped_producers: set[int] = field(default_factory=set)
    drops_earlier_record: bool = False
    """Whether a record after `end` has a timestamp before the chosen time."""


class PointInTime:
    """The end of a restore at the time `until_ms`. The constructor reads the `logs` of the topics of `manifest`, and
    raises `Failed` or `ClientError`."""

    def __init__(self, manifest: Manifest, logs: Mapping[TopicPartition, LogToPlace], until_ms: int) -> None:
        # A record's timestamp may be earlier than the registration of its schema, so the schema registry's topic is
        # restored in full.
        splits = {at: _split(at, log, until_ms) for at, log in logs.items() if at.topic != REGISTRY_TOPIC}
        self.ends = {at: split.end for at, split in splits.items() if split.end is not None}
        """The new end of each log that loses records."""
        self.doubts: list[str] = []
        """A sentence for each way in which the restored state may be one that never existed."""
        if topics := _with_split_transactions(manifest, splits):
            self.doubts.append(f"--until may restore only a part of a transaction in {named('topic', topics)}")
        # Compaction removes a value when its key gets a later one. If that one is too late, the key has neither.
        thinned = {
            at.topic
            for at, end in self.ends.items()
            if manifest.topics[at.topic].is_compacted and splits[at].kept_records < end - logs[at].start
        }
        if thinned:
            self.doubts.append(
                f"compaction may have removed values that keys of {named('topic', sorted(thinned))} had at that time"
            )


def _split(partition: TopicPartition, log: LogToPlace, until_ms: int) -> _Split:
    split = _Split()
    for header, batch in batches_from(log, log.start):
        is_late = header.max_timestamp >= until_ms
        has_kept = split.end is None
        if header.is_control:
            pass  # A marker is no record, but it belongs to its transaction.
        elif not is_late and header.base_offset >= log.start:
            split.kept_records += header.count if has_kept else 0
            split.drops_earlier_record |= not has_kept and header.count > 0
        else:
            count_before = split.kept_records
            for piece in in_pieces(partition, batch, log.start, record_bytes_max=RECORD_BYTES_MAX):
                for offset, timestamp in zip(piece.records.offsets, piece.records.timestamps, strict=True):
                    if split.end is not None:
                        split.drops_earlier_record |= timestamp < until_ms
                    elif timestamp < until_ms:
                        split.kept_records += 1
                    else:
                        split.end = offset
            has_kept = split.kept_records > count_before
        if header.is_transactional and has_kept:
            split.kept_producers.add(header.producer_id)
        if header.is_transactional and split.end is not None:
            split.dropped_producers.add(header.producer_id)
    return split


def _with_split_transactions(manifest: Manifest, splits: Mapping[TopicPartition, _Split]) -> Collection[str]:
    """Return the topics with a transaction that may be restored only in part, or may disagree with the restored offsets
    of a group."""
    kept = {producer for split in splits.values() for producer in split.kept_producers}
    dropped = {producer for split in splits.values() for producer in split.dropped_producers}
    suspects = kept & dropped
    consumed = [
        (splits[at], committed.offset)
        for group, offsets in manifest.groups.items()
        for at, committed in offsets.items()
        if at in splits and group not in manifest.shares
    ]
    if consumed:  # A dropped transaction may have committed the offsets of records that stay.
        suspects |= dropped
    # A kept transaction may have consumed a record that is dropped. That record's timestamp would be before the chosen
    # time.
    if any(split.drops_earlier_record and offset > (split.end or 0) for split, offset in consumed):
        suspects |= kept
    return sorted(
        {at.topic for at, split in splits.items() if suspects & (split.kept_producers | split.dropped_producers)}
    )
