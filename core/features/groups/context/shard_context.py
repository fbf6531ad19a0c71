"""This module defines `ShardContext`, which the rules of groups get for one step of their shard, as `ctx`.

Through it the rules read the time, the settings and the cluster, set timers, report events, and write records.

Invariant: a record is both applied to the stored state and added to the batch to append, or neither.
"""

from random import Random
from typing import Any, Final, NamedTuple

from odradek.core.base.timers import Timers
from odradek.core.coordinator.out import ProducerIdAndEpoch, Record, ShardOut, Ticket
from odradek.core.errors import BoundExceeded, ErrorCode
from odradek.core.features.groups.context.cluster_view import ClusterView
from odradek.core.features.groups.context.config import BATCH_BYTES_DEFAULT, GroupConfig
from odradek.core.features.groups.context.kinds import CLASSIC, AnyGroup
from odradek.core.features.groups.context.output import GroupAction
from odradek.core.features.groups.context.table import GroupTable
from odradek.core.features.groups.history.events import MOVES, REBALANCE, STORED, GroupEvent
from odradek.core.features.groups.stored.schema import OffsetCommitValue, OffsetKey, StoredChange
from odradek.core.features.groups.stored.state_records import RecordKey
from odradek.core.features.groups.stored.stored_groups import PendingTxnKey, StoredGroups
from odradek.core.features.groups.stored.uncommitted import UncommittedChanges, Undo
from odradek.core.limits import Limits
from odradek.core.types import MS, Now

BATCH_OVERHEAD: Final = 61
"""Bytes of a record batch before its first record."""

RECORD_OVERHEAD: Final = 32
"""Maximum bytes of a record without its key and value: its length, its offset and two sizes with five bytes each, the
timestamp with ten, attributes and header count with one each."""

# The kinds of `Timer`.
SESSION: Final = "session"
"""A member's session ends."""
PENDING: Final = "pending"
"""A member id that was handed out, but has not joined, expires."""
REJOIN: Final = "rejoin"
"""A classic group stops waiting for JoinGroup requests."""
SYNC: Final = "sync"
"""A classic group stops waiting for SyncGroup requests."""
EXPIRY: Final = "expiry"
"""The shard looks for expired offsets and groups."""
ERASE: Final = "erase"
"""The shard goes on making offsets follow their topics: into the trash, out of it, and into recreated topics."""
DELETE: Final = "delete"
"""The deletion of a large group goes on."""

REPORTED_CHARS_MAX: Final = 300
"""The maximum number of characters of a client-supplied string in a note. A member's name and its reason may each have
32,767 bytes."""


class Timer(NamedTuple):
    """Identifies a timer by its kind, group and member. `member` is empty for a timer of the whole group."""

    kind: str
    group: str
    member: str = ""


class ShardContext:
    """The context of one step of one shard: passed to the rules, and not kept."""

    __slots__ = (
        "cluster",
        "config",
        "labels",
        "limits",
        "now",
        "out",
        "rng",
        "stored_groups",
        "table",
        "timers",
        "uncommitted",
    )

    def __init__(
        self,
        config: GroupConfig,
        limits: Limits,
        rng: Random,
        stored_groups: StoredGroups,
        uncommitted: UncommittedChanges,
        timers: Timers,
        now: Now,
        out: ShardOut,
        table: GroupTable,
        cluster: ClusterView,
        labels: list[GroupAction] | None = None,
    ) -> None:
        self.config = config
        self.limits = limits
        self.rng = rng
        self.stored_groups = stored_groups
        self.uncommitted = uncommitted
        self.timers = timers
        self.now = now
        self.out = out
        self.table = table
        self.cluster = cluster
        self.labels = labels

    def label(self, group: str, action: str, *witnesses: object) -> None:
        """Report which action of the TLA+ specification this step takes, if a checker is attached."""
        if self.labels is not None:
            self.labels.append(GroupAction(group, action, witnesses))

    def arm(self, timer: Timer, after_ms: int) -> None:
        """Set a timer to expire after `after_ms`, but at least one millisecond from now, so that a rule that sets its
        own timer again cannot make a step loop forever."""
        self.timers.set(timer, self.now.mono + max(after_ms, 1) * MS)

    def disarm(self, timer: Timer) -> None:
        """Cancel a timer, whether it is set or not."""
        self.timers.cancel(timer)

    def report(self, group: AnyGroup, text: str, **fields: object) -> None:
        """Report an event (see `events`) to the group's history, and as a note. Texts from clients are cut to
        REPORTED_CHARS_MAX characters."""
        for name, value in fields.items():
            if isinstance(value, str) and len(value) > REPORTED_CHARS_MAX:
                fields[name] = value[:REPORTED_CHARS_MAX]
        event, table = GroupEvent(self.now.wall, text, fields), self.table
        group.history = table.memory_budget.histories.add(table.histories, group.id, group.history, event)
        if text == (STORED if group.kind == CLASSIC else REBALANCE):  # As Kafka counts rebalances.
            table.memory_budget.rebalances[group.kind] += 1
        if text not in MOVES:  # Partitions move between members too often for the node's log.
            self.out.note(text, group=group.id, **fields)

    @property
    def member_bytes_max(self) -> int:
        """The largest subscription or assignment of one member."""
        return self.limits.group_metadata_bytes_max + max(0, self.config.batch_bytes_max - BATCH_BYTES_DEFAULT)

    def memory_exceeded(self, code: ErrorCode, extra_bytes: int) -> BoundExceeded:
        """Return the refusal of a change that needs more memory than its group, or all groups together, may have."""
        if self.stored_groups.memory_budget.has_space_for(extra_bytes):
            return BoundExceeded(code, f"A group may take {self.limits.group_bytes_max} bytes.", "limits.group.bytes")
        bound = f"The groups of a broker may take {self.limits.group_bytes_total} bytes."
        return BoundExceeded(code, bound, "limits.groups.bytes")

    def batch_exceeded(self, code: ErrorCode, subject: str) -> BoundExceeded:
        """Return the refusal of something that is too large to be stored in one batch."""
        bound = f"{subject} is too large for a batch of {self.config.batch_bytes_max} bytes."
        return BoundExceeded(code, bound, "max.message.bytes of __consumer_offsets")

    def fits_in_batch(self, changes: list[StoredChange]) -> bool:
        """Whether the changes fit in one batch."""
        return BATCH_OVERHEAD + sum([record_bytes(change.record) for change in changes]) <= self.config.batch_bytes_max

    def write(
        self,
        changes: list[StoredChange],
        replies: list[tuple[Ticket, object]] | None = None,
        producer: ProducerIdAndEpoch | None = None,
    ) -> None:
        """Apply the changes and append them as one batch; the replies wait until it is committed.  With a `producer`
        they are offsets in its transaction."""
        # A single record is written even if it is too large: the tombstone or the empty generation of a group with a
        # long id cannot be rejected.
        assert len(changes) == 1 or self.fits_in_batch(changes)
        stored_groups = self.stored_groups
        undo: list[tuple[Any, Any]] = []
        for key, value, _ in changes:
            if (producer is not None or key.group in stored_groups.pending) and isinstance(key, OffsetKey):
                undo.append((PendingTxnKey(key.group, key), stored_groups.pending_txn_offsets(key)))
                if producer is not None:
                    assert isinstance(value, OffsetCommitValue)
                    stored_groups.add_pending_txn_offset(key, value, producer.id)
                    continue
            undo.append((key, stored_groups.value_of(key)))
            stored_groups.put(key, value)
        records = tuple([change.record for change in changes])
        self.out.append(records, self.now.wall, tuple(replies or ()), self._keep_until_committed(tuple(undo)), producer)

    def end_txn(self, producer_id: int, commit: bool) -> list[OffsetKey]:
        """Apply a transaction marker that the node has appended.  Returns the keys of the offsets that it commits or
        aborts."""
        stored_groups = self.stored_groups
        undo: list[tuple[Any, Any]] = []
        replaced = {
            key: stored_groups.offsets_of(key.group).get((key.topic, key.partition))
            for key in stored_groups.by_producer.get(producer_id, ())
        }
        for key, old in replaced.items():
            undo += [(PendingTxnKey(key.group, key), stored_groups.pending_txn_offsets(key)), (key, old)]
        if undo:
            self._keep_until_committed(tuple(undo))
        keys = stored_groups.end_txn(producer_id, commit)
        for key, old in replaced.items() if commit else ():
            new, group = stored_groups.value_of(key), self.table.groups.get(key.group)
            if group is not None and isinstance(new, OffsetCommitValue) and (old is None or old.offset != new.offset):
                self.table.record_moves(group, {(key.topic, key.partition): new.offset}, self.now.wall)
        return keys

    def _keep_until_committed(self, undo: Undo) -> Undo:
        """Keep the values that a write has replaced, so that the write can be undone unless it is committed."""
        self.uncommitted.add(undo)
        self.out.continuations.append(undo)
        return undo

    def write_in_batches(self, changes: list[StoredChange], replies: list[tuple[Ticket, object]] | None = None) -> None:
        """Apply and append changes that need not be atomic, in as many batches as they need. The replies wait until the
        last batch is committed."""
        batch: list[StoredChange] = []
        size = BATCH_OVERHEAD
        for change in changes:
            self._label_change(change)
            change_bytes = record_bytes(change.record)
            if batch and size + change_bytes > self.config.batch_bytes_max:
                self.write(batch)
                batch = []
                size = BATCH_OVERHEAD
            batch.append(change)
            size += change_bytes
        if batch:
            self.write(batch, replies)
        else:
            for ticket, body in replies or ():
                self.out.reply(ticket, body, after_commit=True, confirm_leadership=True)

    def _label_change(self, change: StoredChange) -> None:
        """Report a change that `write_in_batches` makes. Its offsets are never those of a client's commit. The action
        Row is a change of a record about members or assignments."""
        key = change.key
        if isinstance(key, OffsetKey):
            self.label(key.group, "Expire" if change.value is None else "CoordinatorCommit", (key.topic, key.partition))
        else:
            self.label(key.group, "Row" if isinstance(key, RecordKey) else "ExpireGroup")


def record_bytes(record: Record) -> int:
    """An upper bound of the bytes that a record takes in a batch."""
    return RECORD_OVERHEAD + len(record[0]) + len(record[1] or b"")
