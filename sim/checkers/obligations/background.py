"""The kinds of background work of a node, and the time that their bytes take. `backlog.py` has the rule for all.

To add a kind, write a function that yields what is left of it at a node, and list it in `KINDS`.

Invariant: a size follows from logs and metadata, and a speed from the plan. No queue of the broker is consulted, so
work that the broker has forgotten counts too.
"""

from collections.abc import Callable, Iterable, Iterator
from typing import Final, NamedTuple

from odradek.core.log.partition.log import Log
from odradek.core.log.store import partition_of
from odradek.core.maintenance import scrub
from odradek.core.maintenance.compaction.keymap import SLOT_BYTES
from odradek.core.replica.leader import Leader
from odradek.core.trash.trash import CHECK_MS
from odradek.core.types import MS, Offset
from odradek.sim.checkers.changes import Replica
from odradek.sim.checkers.obligations import replication, storage
from odradek.sim.checkers.obligations.backlog import Work
from odradek.sim.checkers.obligations.subject import Subject
from odradek.sim.world import bucket, worker

LINE_FACTOR: Final = 3
"""Bytes may take this many times as long as a free line would need. An upload is read back, and clients get their
turns on the line too."""

REQUESTS_PER_SEGMENT: Final = 3
"""The requests to the bucket for each segment beside those for its chunks: an index, a manifest, and a page of the
manifest or the state of the producers."""


class Amount(NamedTuple):
    """The size of some records."""

    size: int
    """Their bytes."""
    records: int
    segments: int

    def requests(self, bytes_max: int) -> int:
        """Return how many requests of up to `bytes_max` carry them. A request has whole batches of one segment, so it
        may be half empty."""
        return min(self.records, self.segments + 2 * self.size // bytes_max)


def _amount(log: Log, first: Offset, end: Offset) -> Amount:
    """Return the size of a log's local records from `first` to before `end`. A part of a segment is estimated."""
    size = records = segments = 0
    for segment in log.segments:
        inside = min(end, segment.next) - max(first, segment.base)
        if inside > 0:
            size += segment.size * inside // (segment.next - segment.base)
            records += inside
            segments += 1
    return Amount(size, records, segments)


def _whole(log: Log) -> Amount:
    return _amount(log, log.start, log.end)


# Speeds --------------------------------------------------------------------------------------------------------------
# The mean of a simulated delay is a fifth of its maximum, and a long series of requests comes close to that mean. So
# each delay counts with a quarter of its maximum, and a request and its response with half.


def _line_ms(size: int, bytes_per_s: int) -> int:
    return LINE_FACTOR * 1000 * size // bytes_per_s if bytes_per_s else 0


def _bucket_ms(subject: Subject, amount: Amount) -> int:
    """Return the time in which a node uploads or downloads records."""
    if subject.host.bucket is None:
        return 0
    lines = subject.host.bucket.lines
    requests = amount.requests(subject.node.limits.tier_chunk_bytes) + REQUESTS_PER_SEGMENT * amount.segments
    return requests * bucket.LATENCY_MS_MAX // 2 + _line_ms(amount.size, 0 if lines is None else lines.bytes_per_s)


def _copying_ms(subject: Subject, amount: Amount) -> int:
    """Return the time in which a follower fetches and stores records."""
    net = subject.host.net
    request_ms = net.delay_us[1] // 1000 // 2 + _disk_effect_ms(subject)
    requests = amount.requests(subject.node.broker.config.replica_fetch_max_bytes)
    return requests * request_ms + _line_ms(amount.size, net.machines.bytes_per_s)


def _reading_ms(subject: Subject, amount: Amount) -> int:
    """Return the time in which a node reads records from its disk."""
    return amount.requests(subject.node.limits.recovery_read_bytes) * _disk_effect_ms(subject)


def _disk_effect_ms(subject: Subject) -> int:
    return subject.host.timed_disk.slowest_without_faults // MS // 4 + 1


def _read_back_ms(subject: Subject, log: Log) -> int:
    """Return the time in which a node reads the uploaded part of a local log back from the bucket."""
    return 0 if log.tier is None else _bucket_ms(subject, _amount(log, log.tier.start, log.tier.end))


def _named(subject: Subject, replica: Replica) -> str:
    return f"{replica.name}-{replica.partition.partition} on {subject.host.name}"


# Replication ---------------------------------------------------------------------------------------------------------


def catching_up(subject: Subject) -> Iterator[Work]:
    """A follower copies the committed records that it lacks. A tiered one may first have to empty its log."""
    for follower, leader in replication.followers_with_leaders(subject):
        log, end = follower.log, leader.high_watermark
        if log.end < end:
            busy_ms = _copying_ms(subject, _amount(leader.log, log.end, end)) + _read_back_ms(subject, log)
            yield Work((catching_up, log), f"the copy of {_named(subject, follower)}", log.name, busy_ms, log.end, end)


def moves(subject: Subject) -> Iterator[Work]:
    """A reassignment ends if all its brokers run. A new replica copies the log, and reads the uploaded records back.
    The leader stands for the partition."""
    image = subject.node.broker.metadata.image
    for leader in subject.node.broker.replicas.by_log.values():
        state = image.partition(leader.partition) if type(leader) is Leader else None
        if state is None or not (state.adding or state.removing) or replication.is_throttled(image, leader.name):
            continue
        if all(replication.runs(subject, node_id) for node_id in state.replicas):
            log, tier = leader.log, leader.log.tier
            busy_ms = _copying_ms(subject, _amount(log, log.start if tier is None else tier.end, log.end))
            if tier is not None:
                busy_ms += _bucket_ms(subject, Amount(tier.size, tier.end - tier.start, tier.segments))
            what = f"the move of {leader.name}-{leader.partition.partition} from {state.removing} to {state.adding}"
            yield Work((moves, log.name, state.adding, state.removing), what, log.name, busy_ms)


def moved_logs(subject: Subject) -> Iterator[Work]:
    """A broker discards the log of a partition that has moved away, once it has read its uploaded records back."""
    broker = subject.node.broker
    for name in sorted(broker.store.logs.keys() - broker.replicas.by_log.keys()):
        log, partition = broker.store.logs[name], partition_of(name)
        state = None if partition is None else broker.metadata.image.partition(partition)
        if state is not None and broker.config.node_id not in state.replicas:
            what = f"the removal of {name}, which has moved away from {subject.host.name},"
            yield Work((moved_logs, log), what, name, _read_back_ms(subject, log))


# Uploads and retention -----------------------------------------------------------------------------------------------


def uploads(subject: Subject) -> Iterator[Work]:
    """A leader uploads its closed segments."""
    pause_ms = subject.node.broker.config.remote_log_manager_task_interval_ms
    for leader, first, end in storage.due_uploads(subject):
        log, amount = leader.log, _amount(leader.log, first, end)
        busy_ms = _reading_ms(subject, amount) + _bucket_ms(subject, amount)
        yield Work((uploads, log), f"the upload of {_named(subject, leader)}", log.name, busy_ms, first, end, pause_ms)


def local_retention(subject: Subject) -> Iterator[Work]:
    """A replica deletes its expired segments. It first reads those back that are uploaded."""
    pause_ms = 2 * subject.node.broker.config.log_retention_check_interval_ms
    for replica, _ in storage.expiring_replicas(subject):
        log = replica.log
        key = (local_retention, log, log.generation, log.config, subject.host.skew_ms)
        what = f"the retention of {_named(subject, replica)}"
        yield Work(key, what, log.name, _read_back_ms(subject, log), log.start, log.end, pause_ms)


def remote_retention(subject: Subject) -> Iterator[Work]:
    """A leader removes the expired uploads from its partition. That takes a few requests, whatever their size."""
    pause_ms = subject.node.broker.config.remote_log_manager_task_interval_ms
    for leader, tier, _ in storage.expiring_tiers(subject):
        log, busy_ms = leader.log, _bucket_ms(subject, Amount(0, 0, 1))
        what = f"the retention in the bucket of {_named(subject, leader)}"
        yield Work((remote_retention, log), what, log.name, busy_ms, tier.start, tier.end, pause_ms)


# The disk ------------------------------------------------------------------------------------------------------------


def compaction(subject: Subject) -> Iterator[Work]:
    """A replica compacts its dirty segments. A pass rewrites the whole log, and gets only as far as its map of keys has
    room. A worker that the world has killed begins again."""
    keys_per_pass = max(1, subject.node.broker.config.log_cleaner_dedupe_buffer_size // SLOT_BYTES // 2)
    for replica, worker_calm_from, pause_ms in storage.dirty_replicas(subject):
        log = replica.log
        passes = 1 + (log.end - log.cleaned.end) // keys_per_pass
        busy_ms = passes * len(log.segments) * (worker.STEP_MS_MAX // 4 + _disk_effect_ms(subject))
        key = (compaction, log, log.generation, log.config, worker_calm_from)
        what = f"the compaction of {_named(subject, replica)}"
        yield Work(key, what, log.name, busy_ms, log.cleaned.end, log.segments[-1].base, pause_ms)


def scrubbing(subject: Subject) -> Iterator[Work]:
    """A pass of the scrub reads every log, at its lowest rate."""
    node = subject.node
    state = node.life.scrub.state
    if state is not None and state.name and node.broker.config.log_scrub_interval_ms > 0:
        amounts = [_whole(replica.log) for replica in node.broker.replicas.by_log.values()]
        busy_ms = sum(_reading_ms(subject, amount) + _line_ms(amount.size, scrub.BYTES_PER_S_MIN) for amount in amounts)
        yield Work((scrubbing, node, state.began), f"a pass of the scrub on {subject.host.name}", "", busy_ms)


def erasures(subject: Subject) -> Iterator[Work]:
    """A node erases what it has of a deleted topic whose time in the trash is over: files, and its commit journal."""
    node, trash = subject.node, subject.node.broker.trash
    if trash is None or not subject.must_expire:
        return
    for topic_id in trash.absent.by_id:
        if trash.erasure.is_due(topic_id, subject.host.now):
            busy_ms = (1 + len(trash.paths_by_topic.get(topic_id, ()))) * subject.disk_ms
            what = f"the erasure of the topic {topic_id.hex()} on {subject.host.name}"
            yield Work(
                (erasures, node, topic_id), what, "", busy_ms, pause_ms=CHECK_MS + node.limits.journal_erasure_ms
            )


def loading(subject: Subject) -> Iterator[Work]:
    """A coordinator reads the log of each partition of its topic that it has begun to lead."""
    broker = subject.node.broker
    for replica in broker.replicas.by_log.values():
        coordinator = broker.coordinators.get(replica.name)
        shard_host = None if coordinator is None else coordinator.hosts.get(replica.partition.partition)
        if shard_host is not None and shard_host.loading:
            busy_ms = _reading_ms(subject, _whole(replica.log))
            yield Work((loading, shard_host), f"the loading of {_named(subject, replica)}", replica.log.name, busy_ms)


KINDS: Final[tuple[Callable[[Subject], Iterable[Work]], ...]] = (
    *(catching_up, moves, moved_logs),
    *(uploads, local_retention, remote_retention),
    *(compaction, scrubbing, erasures, loading),
)
