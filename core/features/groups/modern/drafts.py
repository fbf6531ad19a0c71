"""A draft collects the changes that one request or timer makes to a consumer, share or streams group.

Such a group is stored as one keyed record for each part of it, such as one member's assignment (see
`state_records`). `StoredGroups` is the shard's copy of the latest value of each record.

Invariant: after `write` or `discard`, the group in memory matches its records in `StoredGroups`.
"""

from typing import Any

from odradek.core.base.client_notes import ClientEvent
from odradek.core.coordinator.out import Ticket
from odradek.core.errors import ErrorCode
from odradek.core.features.groups.context.kinds import RecordGroup
from odradek.core.features.groups.context.shard_context import ShardContext
from odradek.core.features.groups.stored.schema import StoredChange, record_change
from odradek.core.features.groups.stored.state_records import (
    RecordKey,
    decode_record_value,
    encode_record_value,
    record_weight,
)


class Draft:
    """A set of changes to one group that are not written yet.

    Each record is applied to the group at once, so that the next decision sees it. `StoredGroups` and the log get the
    records only in `write`.
    """

    __slots__ = ("changes", "client_events", "ctx", "events", "group", "preceding_changes")

    def __init__(self, ctx: ShardContext, group: RecordGroup) -> None:
        self.ctx = ctx
        self.group = group
        self.preceding_changes: list[StoredChange] = []
        """Further records that are written before `changes`, in the same batch, such as the tombstones of a group that
        this one replaces."""
        self.changes: dict[RecordKey, StoredChange] = {}
        """The unwritten changes: the latest one for each record whose value now differs from the stored value."""
        self.events: list[tuple[str, dict[str, Any]]] = []
        """The events of these changes, each with its fields.  A draft that is discarded reports none of them."""
        self.client_events: list[ClientEvent] = []
        """What the node's notes about clients get together with these events."""

    def report(self, event: str, **fields: object) -> None:
        """Add an event (see `events`), which reaches the group's history and the log when the draft is written."""
        self.events.append((event, fields))

    def publish_events(self) -> None:
        """Report the collected events to the group's history and to the node's log, now that the draft's changes will
        not be discarded."""
        for event, fields in self.events:
            self.ctx.report(self.group, event, **fields)
        self.ctx.out.client_events += self.client_events
        self.events = []
        self.client_events = []

    def put(self, kind: int, name: str, value: object) -> None:
        """Set the value of a record; None deletes it. The value must not be changed afterwards. Only the last value of
        a record is written."""
        key = RecordKey(self.group.id, kind, name)
        self.group.apply(key, value)
        self.changes.pop(key, None)
        data = None if value is None else encode_record_value(value)
        if data != self.ctx.stored_groups.value_of(key):
            self.changes[key] = record_change(key, data)

    @property
    def is_one_batch(self) -> bool:
        """Whether the changes fit into one batch, so that they are committed together or not at all."""
        return self.ctx.fits_in_batch([*self.preceding_changes, *self.changes.values()])

    def extra_bytes(self) -> int:
        """Return the memory that the changes add to the group."""
        held = self.ctx.stored_groups.records_of(self.group.id)
        return sum(
            [
                record_weight(key, change.record[1]) - record_weight(key, held.get(key))
                for key, change in self.changes.items()
            ]
        )

    def fits_budget(self) -> bool:
        """Return whether the changes fit within the memory limits of the group and of the node."""
        stored_groups = self.ctx.stored_groups
        more = self.extra_bytes()
        within = stored_groups.record_weights.get(self.group.id, 0) + more <= self.ctx.limits.group_bytes_max
        return more <= 0 or (within and stored_groups.memory_budget.has_space_for(more))

    def write(self, replies: list[tuple[Ticket, object]] | None = None) -> None:
        """Append the changes in the order in which they were made, in several batches if necessary. The replies wait
        for the commit of the last batch.

        Raises `Refused(UNKNOWN_SERVER_ERROR)` if one record is too large. The caller must then discard the draft.
        """
        changes = [*self.preceding_changes, *self.changes.values()]
        if not all(self.ctx.fits_in_batch([change]) for change in changes):
            self.ctx.report(self.group, "assignment too large to store")
            raise self.ctx.batch_exceeded(ErrorCode.UNKNOWN_SERVER_ERROR, "A record of the group")
        self.publish_events()
        self.ctx.write_in_batches(changes, replies)
        self.preceding_changes, self.changes = [], {}

    def respond(self, ticket: Ticket, body: object, *, after_commit: bool) -> None:
        """Write the draft's changes, and send the response `body` once they are committed. Raises `Refused` as `write`
        does.

        If there are no changes, the response is sent at once. With `after_commit` it still waits until the shard's
        earlier records are committed, which is needed if it shows their state.
        """
        if self.changes:
            self.write([(ticket, body)])
        else:
            self.publish_events()
            self.ctx.out.reply(ticket, body, after_commit=after_commit)

    def discard(self) -> None:
        """Undo the unwritten changes in the group in memory, by restoring the stored value of each changed record."""
        stored_records = self.ctx.stored_groups.records_of(self.group.id)
        for key in reversed(self.changes):
            apply_record(self.group, key, stored_records.get(key))
        self.preceding_changes, self.changes = [], {}
        self.events = []
        self.client_events = []


def apply_record(group: RecordGroup, key: RecordKey, data: bytes | None) -> bool:
    """Decode a record from the bytes that `StoredGroups` keeps, and apply it to a group. Returns False if the bytes
    cannot be decoded; the record then counts as missing."""
    value = None if data is None else decode_record_value(key.kind, data)
    group.apply(key, value)
    return data is None or value is not None
