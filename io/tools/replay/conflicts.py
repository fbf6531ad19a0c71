"""This module decides whether a record that is sent again into a compacted topic would destroy something.

A record that is sent again becomes the latest value of its key, and compaction then erases the other values for good.
So there is one rule: a record is safe only if the latest record of its key is its own original or has the same value,
or if it goes to a topic that never had the key. Whatever cannot be seen to be safe is a `Conflict`.

Timestamps do not decide which of two values is newer, because some frameworks give a dead letter the time of the
failure. The check and the write are not atomic: a value that is written between them is replaced unnoticed.
"""

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Sequence
from math import inf
from typing import NamedTuple

from odradek.core.records.read import Record
from odradek.io.client import Client, TopicPartition
from odradek.io.client.errors import ClientError, TimedOut, is_denied
from odradek.io.tools.replay.latest_values import NULL, Latest, LatestValues, digest
from odradek.io.tools.replay.letter_headers import Source
from odradek.io.tools.writing.topics import Topics

REMEMBERED_MAX = 100_000
"""The last sent record is remembered for this many keys, and this many sent batches for each partition."""
CLOCK_SKEW_MS = 60_000
"""A record that is this much younger than a letter is not its original: the topic was created again."""


class Conflict(NamedTuple):
    """A reason not to send a record into a topic that is or may be compacted, unless the user chooses to overwrite."""

    finding: str
    """What was seen in the target."""
    consequence: str
    """What the record does if it is sent nevertheless. It completes the sentence "The record would …"."""


REPLACES = "replace a newer value for good"
MAY_REPLACE = "replace any newer value for good"
NEWER_VALUE = Conflict("the compacted target has a newer value for its key", REPLACES)
OTHER_VALUE = Conflict("the compacted target has another value for its key, which may be newer", MAY_REPLACE)
LIVE_KEY = Conflict("it is a tombstone, and its key has a value in the compacted target", "delete a key for good")
DELETED_KEY = Conflict("its key was deleted from the compacted target", "bring a deleted key back")
ABSENT_KEY = Conflict("its original is gone from the compacted target, as after a deletion", DELETED_KEY.consequence)
OUT_OF_ORDER = Conflict("a newer letter for its key goes to the compacted target before it", REPLACES)
UNDECIDED = Conflict("a newer record for its key waits for an open transaction in the compacted target", MAY_REPLACE)
UNREADABLE = Conflict("the target is compacted, and this user may not read it to look for newer values", MAY_REPLACE)
TOO_SLOW = Conflict("the target is compacted, and could not be read in time to look for newer values", MAY_REPLACE)
UNKNOWN_POLICY = Conflict(
    "the target has changed for its key, and this user needs DESCRIBE_CONFIGS to see whether it is compacted",
    MAY_REPLACE,
)
NOT_CHECKED = Conflict("this user may read neither the target nor its settings, and it may be compacted", MAY_REPLACE)


class Candidate(NamedTuple):
    """A record with a key that is about to be sent."""

    record: Record
    source: Source | None
    target: str
    partition: int
    """The partition of the target that gets the record."""

    @property
    def original_offset(self) -> int | None:
        """The offset of the record's original in that partition, or None if it has none there or it is not known."""
        if self.source is None or (self.source.topic, self.source.partition) != (self.target, self.partition):
            return None
        return self.source.offset


class _Accepted(NamedTuple):
    """What is remembered of the last record of a key that was found safe."""

    value_digest: bytes
    source: Source | None
    timestamp: int


class ConflictCheck:
    """The check of the records of one replay. The methods raise `ClientError`.

    Call `prepare` with many candidates, because each call reads their targets. Then call `conflict_of` for each in the
    order of sending, and `refresh` now and then. Each reading of a target may take `read_s` seconds.
    """

    def __init__(self, client: Client, topics: Topics, read_s: float = inf) -> None:
        self.is_compacted = topics.is_compacted
        """Whether a topic is compacted. The result is None if the cluster does not reveal it to this user."""
        self._client = client
        self._read_s = read_s
        self._targets: dict[str, LatestValues | Conflict] = {}
        """The latest values in each target, or the reason why they are not known."""
        self._accepted: dict[tuple[str, bytes], _Accepted] = {}
        """By the target and the digest of the key."""
        self._own_writes: defaultdict[TopicPartition, list[range]] = defaultdict(list)
        """The offsets that this replay has written, in ascending order. They are not newer values."""

    def prepare(self, candidates: Sequence[Candidate]) -> None:
        """Forget the earlier candidates, and look for the keys of these at the next `refresh`."""
        by_target = defaultdict(list)
        for candidate in candidates:
            by_target[candidate.target].append(candidate)
        self._targets = {}
        for target, of_target in by_target.items():
            keys = (candidate.record.key or b"" for candidate in of_target)
            self._targets[target] = LatestValues(self._client, target, keys, _oldest(of_target), self._is_own_write)

    def refresh(self) -> None:
        """Read the targets up to their present ends."""
        with self._client.deadline.within(self._read_s):
            for target, values in self._targets.items():
                if isinstance(values, LatestValues):
                    self._targets[target] = self._caught_up(values)

    def note_write(self, partition: TopicPartition, offsets: range) -> None:
        """Record that the replay itself has written these offsets."""
        if self.is_compacted(partition.topic) is not False:
            self._own_writes[partition].append(offsets)
            del self._own_writes[partition][:-REMEMBERED_MAX]

    def conflict_of(self, candidate: Candidate) -> Conflict | None:
        """What speaks against sending a candidate. One without a conflict is assumed to be sent."""
        values = self._targets[candidate.target]
        if values is UNREADABLE and self.is_compacted(candidate.target) is None:
            return NOT_CHECKED
        conflict = values if isinstance(values, Conflict) else _conflict_with(values, candidate)
        conflict = conflict or self._accept(candidate)
        return UNKNOWN_POLICY if conflict and self.is_compacted(candidate.target) is None else conflict

    def _accept(self, candidate: Candidate) -> Conflict | None:
        """Remember the candidate as the last record of its key, unless a newer one was accepted before."""
        identity = (candidate.target, digest(candidate.record.key))
        source = candidate.source and candidate.source._replace(reason="")
        accepted = _Accepted(digest(candidate.record.value), source, candidate.record.timestamp)
        earlier = self._accepted.get(identity)
        if earlier is not None and _is_older(accepted, earlier):
            return None if accepted.value_digest == earlier.value_digest else OUT_OF_ORDER
        if len(self._accepted) >= REMEMBERED_MAX:
            self._accepted = dict(list(self._accepted.items())[REMEMBERED_MAX // 2 :])
        self._accepted[identity] = accepted
        return None

    def _caught_up(self, values: LatestValues) -> LatestValues | Conflict:
        try:
            values.catch_up()
        except ClientError as error:
            if is_denied(error):
                return UNREADABLE
            if isinstance(error, TimedOut):
                return TOO_SLOW
            raise
        return values

    def _is_own_write(self, partition: TopicPartition, offset: int) -> bool:
        writes = self._own_writes.get(partition, [])
        after = bisect_right(writes, offset, key=lambda offsets: offsets.start)
        return after > 0 and offset in writes[after - 1]


def _oldest(candidates: Sequence[Candidate]) -> dict[int, int]:
    """The offset of the oldest original in each partition. It is empty unless the originals of all candidates are
    known, because any record of the target may then matter."""
    oldest: dict[int, int] = {}
    for candidate in candidates:
        if (offset := candidate.original_offset) is None:
            return {}
        oldest[candidate.partition] = min(offset, oldest.get(candidate.partition, offset))
    return oldest


def _conflict_with(values: LatestValues, candidate: Candidate) -> Conflict | None:
    """Apply the rule of this module to what the target holds."""
    key = candidate.record.key or b""
    if values.is_undecided(key):
        return UNDECIDED
    latest = values.of(key)
    in_partition = latest.get(candidate.partition)
    for found in latest.values():
        is_outdated = in_partition is not None and found.timestamp < in_partition.timestamp  # The key has moved.
        if not is_outdated and (conflict := _conflict_with_record(found, candidate)):
            return conflict
    goes_to_source = candidate.source is not None and candidate.source.topic == candidate.target
    if not latest and goes_to_source and (candidate.original_offset or 0) < values.ends.get(candidate.partition, 0):
        return ABSENT_KEY  # Compaction also removes tombstones, after `delete.retention.ms`.
    return None


def _conflict_with_record(found: Latest, candidate: Candidate) -> Conflict | None:
    original_offset = candidate.original_offset if found.partition == candidate.partition else None
    is_original = found.offset == original_offset and found.timestamp <= candidate.record.timestamp + CLOCK_SKEW_MS
    if is_original or found.value_digest == digest(candidate.record.value):
        return None
    if found.value_digest == NULL:
        return DELETED_KEY
    if candidate.record.value is None:
        return LIVE_KEY
    return NEWER_VALUE if original_offset is not None and found.offset > original_offset else OTHER_VALUE


def _is_older(record: _Accepted, other: _Accepted) -> bool:
    """Compare the offsets of two originals in one partition, and otherwise the timestamps of their letters."""
    source, other_source = record.source, other.source
    if (
        source is None
        or other_source is None
        or source.offset is None
        or other_source.offset is None
        or (source.topic, source.partition) != (other_source.topic, other_source.partition)
    ):
        return record.timestamp < other.timestamp
    return source.offset < other_source.offset
