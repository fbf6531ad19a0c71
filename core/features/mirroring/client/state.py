"""This module holds the state that the parts of a running mirror share.

That is the plan, the metadata of both clusters, the copy of each partition, and the messages for the user.

Invariant: a running copy is in the fetch session with its leader at the source. Every other copy is in `idle`, and
holds no batches.
"""

from collections import deque
from collections.abc import Hashable, Iterable, Iterator, Sequence
from fnmatch import fnmatchcase
from typing import NamedTuple

from odradek.core.base.backoff import ExponentialBackoff
from odradek.core.features.mirroring.client.clusters import ClusterMetadata
from odradek.core.features.mirroring.client.copies import FetchedBatches, PartitionCopy, TopicCopy
from odradek.core.features.mirroring.client.feed import SourceFetchSession
from odradek.core.features.mirroring.client.interface import ScriptMachine, Side
from odradek.core.types import MS, NO_TIMESTAMP

TOPICS, JOINS = "topics", "joins"
"""Keys of scripts."""

SETTINGS_EVERY = 6
"""How often the mirror compares a topic's settings at the source and the target, as a multiple of
`MirrorPlan.interval_ms`."""

SETTINGS_AGE_MS_MIN = 10_000
NOTICES_MAX = 1000
BACKOFF = ExponentialBackoff(first_ms=50, max_ms=2000)
TRANSIENT_MS = 5000
"""A problem that ends within this time, as an election does, is not reported."""


class NameFilter(NamedTuple):
    """A selection of names by shell patterns. If `included` is empty, it selects all names that are not excluded."""

    included: Sequence[str] = ()
    excluded: Sequence[str] = ()

    def has(self, name: str) -> bool:
        wanted = not self.included or any(fnmatchcase(name, pattern) for pattern in self.included)
        return wanted and not any(fnmatchcase(name, pattern) for pattern in self.excluded)

    def unmatched(self, names: Iterable[str]) -> list[str]:
        """Return the `included` patterns that select none of these names."""
        selected = [name for name in names if self.has(name)]
        return [pattern for pattern in self.included if not any(fnmatchcase(name, pattern) for name in selected)]


class MirrorPlan(NamedTuple):
    """The options of a mirror."""

    owner: bytes
    """Sixteen random bytes that identify this process."""
    topics: NameFilter = NameFilter()
    groups: NameFilter = NameFilter()
    replicas: int | None = None
    """The replication factor of new copies. None means that of the source, if the target has enough brokers."""
    interval_ms: int = 5000
    """The pause between two checks of the topics, and between two checks of the groups."""
    buffer_bytes: int = 32 << 20
    """The approximate limit of batches in memory. One batch from each broker of the source always fits."""


class MirrorNotice(NamedTuple):
    """A message or warning that the mirror shows to the user."""

    text: str
    warning: bool = False


class TargetQueue:
    """The partitions that have something to send to one leader of the target cluster, and the number of appends in
    flight to that leader."""

    def __init__(self) -> None:
        self.due: dict[PartitionCopy, None] = {}
        self.in_flight = 0
        self.extra_timeout_ms = 0
        """Extra time for the bytes of an append to cross the link.  It grows with every append that times out."""


class MirrorState(ScriptMachine):
    """The shared state of a mirror, with the transitions of a copy between running and idle."""

    def __init__(self, plan: MirrorPlan) -> None:
        super().__init__()
        self.plan = plan
        self.source, self.target = ClusterMetadata(Side.SOURCE), ClusterMetadata(Side.TARGET)
        self.topics: dict[str, TopicCopy] = {}
        self.refused_topics: dict[str, str] = {}
        """The topics that the mirror could not create at the target in its last check of the topics, each with the
        reason."""
        self.idle: dict[PartitionCopy, None] = {}
        """The copies that wait for `joining` to find their position."""
        self.fetch_sessions: dict[int, SourceFetchSession] = {}
        self.queues: dict[int, TargetQueue] = {}
        self.held_bytes = 0
        self.copied_bytes = self.copied_offsets = self.resets = self.group_writes = 0
        self.groups_ms = NO_TIMESTAMP
        """When the offsets of all groups were last copied."""
        self.failure = ""
        """Why the mirror has ended; empty after a promotion."""
        self.notices: deque[MirrorNotice] = deque(maxlen=NOTICES_MAX)
        """The messages for the user, which the driver removes."""
        self._warnings: dict[Hashable, dict[str, None]] = {}

    def copies(self) -> Iterator[PartitionCopy]:
        return (copy for topic in self.topics.values() for copy in topic.copies)

    def set_warnings(self, subject: Hashable, texts: Iterable[str]) -> None:
        """Replace the current warnings about a subject. A text is added to `notices` only when it first appears."""
        before, self._warnings[subject] = self._warnings.get(subject, {}), dict.fromkeys(texts)
        self.notices.extend(MirrorNotice(text, warning=True) for text in self._warnings[subject] if text not in before)

    def problem_of(self, copy: PartitionCopy) -> str:
        """Return why the copying of a partition is stalled, or "" if it is not stalled or only briefly."""
        lasting = copy.halted or self.now.mono - copy.problem_since >= TRANSIENT_MS * MS
        if copy.running and copy.start > copy.source_start >= 0:
            missing = f"the copy lacks the offsets {copy.source_start} to {copy.start - 1}, which the source has"
            return f"{missing}: delete the topic here to copy it anew, which loses the records that only the copy has"
        return copy.topic.problem or (copy.problem if lasting else "")

    def knows_settings(self, topic: TopicCopy) -> bool:
        """Return whether the mirror has read the topic's settings at the source recently enough to rely on them. During
        a long outage they may have changed, so that the source now compacts the topic."""
        age_ms_max = max(SETTINGS_AGE_MS_MIN, 2 * SETTINGS_EVERY * self.plan.interval_ms)
        return topic.settings_at is not None and self.now.mono - topic.settings_at <= age_ms_max * MS

    def current_ms(self, copy: PartitionCopy) -> int:
        """Return the latest time up to which the copy is known to be complete: it has every record that the source had
        at that time."""
        if copy.running:
            copy.confirm(self.fetch_sessions[copy.source_node].last_successful_sent_ms)
        return copy.current_ms

    def run(self, copy: PartitionCopy) -> None:
        """Begin to fetch for a copy, on whose position both clusters agree."""
        del self.idle[copy]
        copy.running = True
        self.fetch_sessions.setdefault(copy.source_node, SourceFetchSession()).add(copy)

    def make_idle(self, copy: PartitionCopy, why: str, *, halt: bool = False) -> None:
        """Make a copy idle, and drop its batches. It rejoins after a pause; with `halt` it never does, and only its
        problem is reported."""
        self.stop(copy)
        self.idle[copy] = None
        if why and not copy.problem:
            copy.problem_since = self.now.mono
        copy.problem, copy.halted = why or copy.problem, halt
        pause_ms = BACKOFF.pause_ms(copy.failures)
        copy.failures += 1
        copy.retry_at = self.now.mono + pause_ms * MS
        self.shorten_pause(JOINS, pause_ms)
        if why and not halt:
            self.shorten_pause(TOPICS, pause_ms)

    def stop(self, copy: PartitionCopy) -> None:
        """Stop fetching and appending for a copy, and release its batches."""
        if copy.running:
            self.current_ms(copy)
            self.fetch_sessions[copy.source_node].remove(copy)
            self.queue_of(copy).due.pop(copy, None)
        self.idle.pop(copy, None)
        self.release(copy.abandon())

    def queue_of(self, copy: PartitionCopy) -> TargetQueue:
        if copy.target_node not in self.queues:
            self.queues[copy.target_node] = TargetQueue()
        return self.queues[copy.target_node]

    def release(self, runs: Iterable[FetchedBatches]) -> None:
        for run in runs:
            run.frame.references -= 1
            if not run.frame.references:
                self.held_bytes -= run.frame.size
