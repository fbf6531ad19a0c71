"""This module decides which sentences a group gets, from its lag, its history and the notes that belong to it.

Invariant: it sends no request. A partition that the cluster holds back is never blamed on its member or on a record.
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from types import MappingProxyType
from typing import NamedTuple

from odradek.core.errors import ErrorCode
from odradek.io.client import TopicPartition
from odradek.io.client.admin.notes import ClientNote, NoteKind
from odradek.io.client.admin.txns import Transaction
from odradek.io.tools.causes import sentences
from odradek.io.tools.causes.attribution import is_sender
from odradek.io.tools.causes.former_offsets import LogBounds
from odradek.io.tools.causes.losses import LOSS_KINDS
from odradek.io.tools.causes.note_sentences import LOSS_MS, PER_KIND_MAX, is_ongoing, observations_of
from odradek.io.tools.causes.pending import PendingOffsets
from odradek.io.tools.causes.wording import client_named
from odradek.io.tools.groups.rebalances import RECENT_MS, Rebalances, Turnover
from odradek.io.tools.lag.judge import CRASH_LOOP_VISITS
from odradek.io.tools.lag.observation import HOLDS_BACK_MEMBERS, Cause, Observation
from odradek.io.tools.lag.report import GroupLag, PartitionLag
from odradek.io.tools.lag.verdict import Status

RETURNS_MIN = 2
"""Members keep leaving if this many have joined after another had left."""

NO_PRODUCER = -1

SAMPLE_MIN = 50
"""A key is called hot only among at least this many records."""

ONLY_IN_TROUBLE = (Cause.COMMITS_REFUSED, Cause.SHARE_LIMIT)
"""Busy groups that keep up have these notes too."""


class KeyCount(NamedTuple):
    """The most frequent key among the next records that a group will read in a partition."""

    partition: TopicPartition
    key: bytes
    records: int
    sampled: int


class GroupEvidence(NamedTuple):
    """What further requests have shown about one group. A request that failed leaves its field empty."""

    rebalances: Rebalances | None = None
    turnover: Turnover | None = None
    pending: PendingOffsets = MappingProxyType({})
    frequent_key: KeyCount | None = None


class Transactions(NamedTuple):
    """The open transactions for which groups wait."""

    by_producer: Mapping[int, Transaction] = MappingProxyType({})
    producers: Mapping[TopicPartition, int] = MappingProxyType({})
    """The producer id of the oldest open transaction in each partition."""


def stuck_partitions(group: GroupLag) -> list[PartitionLag]:
    """The partitions in which the group makes no progress, although records wait and it has lost none there."""
    return [lag for lag in group.partitions.values() if lag.verdict.is_stuck and lag.lag and not lag.lost]


def behind_transactions(group: GroupLag) -> dict[TopicPartition, int]:
    """The partitions in trouble whose next record an open transaction holds back, with its first offset in each."""
    held = ((lag.place, lag.age.open_transaction) for lag in group.partitions.values() if lag.is_troubled)
    return {partition: offset for partition, offset in held if offset is not None}


def lone_backlog(group: GroupLag) -> PartitionLag | None:
    """The partition with most of the lag in a topic of several, if its member reads and does not catch up."""
    worst = max(group.partitions.values(), key=lambda lag: lag.lag, default=None)
    if group.share or worst is None or worst.owner is None or worst.lag < SAMPLE_MIN or not _is_behind(worst):
        return None
    others = [lag.lag for lag in group.partitions.values() if lag.place.topic == worst.place.topic and lag is not worst]
    assigned = {at for member in group.group.members for at in member.assigned or () if at.topic == worst.place.topic}
    has_moved = len(worst.window.commits) > 1 and worst.status is not Status.STALL
    return worst if has_moved and len(assigned) > 1 and worst.lag > sum(others) else None


def _is_behind(lag: PartitionLag) -> bool:
    """Whether the group has not read what the partition had when its oldest known commit was seen."""
    oldest = lag.window.commits[0]
    return lag.window.complete == 1 and lag.window.waiting > 0 and lag.offset < oldest.offset + oldest.lag


def most_frequent_key(partition: TopicPartition, keys: Sequence[bytes | None]) -> KeyCount | None:
    counts = Counter(key for key in keys if key is not None).most_common(1)
    return KeyCount(partition, *counts[0], len(keys)) if counts else None


def observe(
    group: GroupLag,
    evidence: GroupEvidence,
    notes: Sequence[ClientNote],
    transactions: Transactions,
    bounds: LogBounds,
    now_ms: int,
) -> list[Observation]:
    """Return the group's sentences, except that about its recent losses. `notes` are those that belong to it."""
    keeps_rebalancing = evidence.rebalances is not None and evidence.rebalances.keeps_rebalancing
    is_in_trouble = keeps_rebalancing or group.is_troubled
    stuck = stuck_partitions(group)
    found = [
        *_behind_transactions(group, transactions, now_ms),
        *_pending(stuck, evidence.pending, transactions, now_ms),
        *(
            observation
            for observation in _of_notes(group, notes, bounds)
            if is_in_trouble or observation.cause not in ONLY_IN_TROUBLE
        ),
    ]
    if evidence.rebalances is not None and keeps_rebalancing:
        found.append(sentences.rebalancing(group.group.name, evidence.rebalances))
        found += _shared_instance_ids(evidence.rebalances, notes)
    turnover = evidence.turnover
    members_return = turnover is not None and turnover.returns >= RETURNS_MIN
    if turnover is not None and members_return and is_in_trouble:
        found.append(sentences.members_leave(turnover, _outlasted_poll_interval(turnover, notes)))

    holds = [observation for observation in found if observation.cause in HOLDS_BACK_MEMBERS]
    unexplained = [lag for lag in stuck if not any(observation.concerns(lag.place) for observation in holds)]
    kept = list(_kept_partitions(unexplained))
    found += kept or _stuck_offsets(group, unexplained, now_ms, members_return=members_return)
    found += _no_commits(group)
    key, backlog = evidence.frequent_key, lone_backlog(group)
    if key and backlog and key.partition == backlog.place and SAMPLE_MIN <= key.sampled < 2 * key.records:
        found.append(sentences.hot_key(*key))
    return found


def _behind_transactions(group: GroupLag, transactions: Transactions, now_ms: int) -> Iterator[Observation]:
    offsets = behind_transactions(group)
    by_producer: dict[int, list[TopicPartition]] = {}
    for partition in offsets:
        by_producer.setdefault(transactions.producers.get(partition, NO_PRODUCER), []).append(partition)
    for producer, partitions in by_producer.items():
        transaction = transactions.by_producer.get(producer)
        yield sentences.records_behind_transaction(partitions, offsets[partitions[0]], transaction, now_ms)


def _pending(
    stuck: Sequence[PartitionLag], pending: PendingOffsets, transactions: Transactions, now_ms: int
) -> Iterator[Observation]:
    """A member asks for the offsets of all its partitions at once, so one pending offset stops it in all of them."""
    held = [
        lag.place
        for lag in stuck
        if any(partition in pending for partition in (lag.place, *((lag.owner and lag.owner.assigned) or ())))
    ]
    if held:
        holders = [one for producer, one in transactions.by_producer.items() if producer in pending.values()]
        yield sentences.pending_offsets(list(pending), holders, held, now_ms)


def _of_notes(group: GroupLag, notes: Sequence[ClientNote], bounds: LogBounds) -> Iterator[Observation]:
    """Recent losses, and the records that were skipped after a loss, are left to `losses.py`."""
    subscribed = {partition.topic for member in group.group.members for partition in member.assigned or ()}
    others = [note for note in notes if note.kind not in LOSS_KINDS or note.age_ms > LOSS_MS]
    for note, observation in observations_of(
        [note for note in others if note.kind is not NoteKind.RESET_SKIPPED], bounds
    ):
        if observation.cause in (Cause.ACCESS_DENIED, Cause.QUOTA):
            yield _where_it_holds(group, note, observation)
        elif observation.cause is Cause.OFFSETS_EXPIRED and group.group.members and note.topic not in subscribed:
            yield observation._replace(warns=False, is_recent=False)  # The group no longer reads this topic.
        else:
            yield observation


def _where_it_holds(group: GroupLag, note: ClientNote, observation: Observation) -> Observation:
    """Limit a denial or a quota to the partitions of its client. It warns while it goes on and the group is behind
    there. A client that is denied the group, and is no member of it, does not hold back the members."""
    affected = [
        lag
        for lag in group.partitions.values()
        if note.topic in ("", lag.place.topic) and (lag.owner is None or group.share or is_sender(lag.owner, note))
    ]
    if affected:
        warns = is_ongoing(note) and any(_is_behind(lag) for lag in affected)
        return observation._replace(partitions=tuple(lag.place for lag in affected), warns=warns)
    if note.topic:
        return observation._replace(partitions=(TopicPartition(note.topic, note.partition),))
    return observation._replace(is_recent=not group.group.members)


def _shared_instance_ids(summary: Rebalances, notes: Sequence[ClientNote]) -> Iterator[Observation]:
    for instance, count in list(summary.replaced.items())[:PER_KIND_MAX]:
        recent = [note for note in notes if note.instance_id == instance and note.age_ms <= RECENT_MS]
        clients = {client_named(n.client_id, n.user, n.host) for n in recent if n.kind is NoteKind.MEMBER_REPLACED}
        was_running = any(note.reason == ErrorCode.FENCED_INSTANCE_ID.name for note in recent)
        yield sentences.shared_instance_id(instance, count, sorted(clients)[:PER_KIND_MAX], was_running=was_running)


def _outlasted_poll_interval(turnover: Turnover, notes: Sequence[ClientNote]) -> int | None:
    """The `max.poll.interval.ms` of the members that have left, if their successors have left too, each soon after that
    time. Every healthy member stays longer than that interval, so a long stay proves nothing."""
    intervals = [
        note.numbers.get("rebalance_timeout_ms", 0)
        for note in notes
        if note.kind is NoteKind.MEMBER_LEFT and note.age_ms <= RECENT_MS
    ]
    interval = max(intervals, default=0)
    stays_ms = turnover.successor_stays_ms
    return interval if stays_ms and all(0 < interval <= stay_ms <= 2 * interval for stay_ms in stays_ms) else None


def _kept_partitions(stuck: Sequence[PartitionLag]) -> Iterator[Observation]:
    """Name the members that make no progress, and whose assignment exceeds their target (KIP-848)."""
    for member in list(dict.fromkeys(lag.owner for lag in stuck if lag.owner))[:PER_KIND_MAX]:
        if member.target is not None and (kept := sorted(set(member.assigned or ()) - set(member.target))):
            client = client_named(member.client_id, "", member.host.removeprefix("/"))
            yield sentences.partition_kept(client, kept, [lag.place for lag in stuck if lag.owner is member])


def _stuck_offsets(
    group: GroupLag, stuck: Sequence[PartitionLag], now_ms: int, *, members_return: bool
) -> Iterator[Observation]:
    """Report the partitions that stay at an offset while the consumers are seen to run."""
    working = {
        lag.owner.id
        for lag in group.partitions.values()
        if lag.owner and len(lag.window.commits) > 1 and lag.status is Status.OK
    }
    members_return |= any(lag.progress.visit_count >= CRASH_LOOP_VISITS for lag in stuck)
    lags = [lag for lag in stuck if lag.committed and (members_return or (lag.owner and lag.owner.id in working))]
    if lags:
        offsets = {lag.place: lag.window.commits[-1].offset for lag in lags}
        yield sentences.stuck_offset(offsets, now_ms - lags[0].window.waiting_since, members_return=members_return)


def _no_commits(group: GroupLag) -> Iterator[Observation]:
    """Every group begins without a commit, so that is only worth a sentence after ten readings."""
    lags = group.partitions.values()
    watched = [lag.place for lag in lags if lag.window.complete == 1]
    if watched and not group.share and not any(lag.committed for lag in lags):
        yield sentences.no_commits(watched)
