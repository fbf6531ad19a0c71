"""A draft collects the changes that one request or timer makes to a consumer, share or streams group.

Such a group is stored as *rows*: one keyed record for each part of it, such as one member's assignment (see
`state_records`). The ledger is the shard's copy of the latest value of each record.

Invariant: after `write` or `discard`, the group in memory matches the rows in the ledger.
"""

from typing import Any

from odradek.core.coordinator.out import Ticket
from odradek.core.errors import ErrorCode, Refused
from odradek.core.features.groups.kinds import RowGroup
from odradek.core.features.groups.schema import LedgerChange, row_change
from odradek.core.features.groups.shard_context import Turn
from odradek.core.features.groups.state_records import RowKey, read_row, row_bytes, row_weight


class Draft:
    """Changes to one group that are not written yet.

    Each row is applied to the group at once, so that the next decision sees it.  The ledger and the log get the rows
    only in `write`.
    """

    __slots__ = ("changes", "events", "first", "group", "t")

    def __init__(self, t: Turn, group: RowGroup) -> None:
        self.t = t
        self.group = group
        self.first: list[LedgerChange] = []
        """Other records that are written before the rows, in the same batch."""
        self.changes: dict[RowKey, LedgerChange] = {}
        """The latest change of each row that differs from the ledger."""
        self.events: list[tuple[str, dict[str, Any]]] = []
        """The events of these changes, each with its fields.  A draft that is discarded reports none of them."""

    def report(self, event: str, **fields: Any) -> None:
        """Add an event (see `events`), which reaches the group's history and the log when the draft is written."""
        self.events.append((event, fields))

    def publish_events(self) -> None:
        """Pass the events on, because the changes are accepted."""
        for event, fields in self.events:
            self.t.tell(self.group, event, **fields)
        self.events = []

    def put(self, kind: int, name: str, value: Any) -> None:
        """Set a row; None deletes it.  The value is never changed afterwards.  Only the last value of a row is
        written."""
        key = RowKey(self.group.id, kind, name)
        self.group.apply(key, value)
        self.changes.pop(key, None)
        data = None if value is None else row_bytes(value)
        if data != self.t.ledger.held(key):
            self.changes[key] = row_change(key, data)

    @property
    def is_one_batch(self) -> bool:
        """Whether the changes would be committed together or not at all."""
        return self.t.fits([*self.first, *self.changes.values()])

    def has_room(self) -> bool:
        """Whether the group and the node have memory for the changes."""
        ledger = self.t.ledger
        held = ledger.rows_of(self.group.id)
        more = sum(
            [row_weight(key, change.record[1]) - row_weight(key, held.get(key)) for key, change in self.changes.items()]
        )
        within = ledger.row_weights.get(self.group.id, 0) + more <= self.t.limits.group_bytes_max
        return more <= 0 or (within and ledger.room.has(more))

    def write(self, replies: list[tuple[Ticket, Any]] | None = None) -> None:
        """Append the changes in the order in which they were made; in several batches if one is too small.  The replies
        wait for the last.  Raises `Refused(UNKNOWN_SERVER_ERROR)` if one row is too large: discard the draft then."""
        changes = [*self.first, *self.changes.values()]
        if not all(self.t.fits([change]) for change in changes):
            self.t.tell(self.group, "assignment too large to store")
            raise Refused(ErrorCode.UNKNOWN_SERVER_ERROR, "A record of the group is larger than message.max.bytes.")
        self.publish_events()
        self.t.write_split(changes, replies)
        self.first, self.changes = [], {}

    def respond(self, ticket: Ticket, body: Any, *, after_commit: bool) -> None:
        """Write the changes with this response.  If there are none, the response is sent at once, unless it shows state
        of earlier records and must wait for them: `after_commit`.  Raises `Refused` as `write` does."""
        if self.changes:
            self.write([(ticket, body)])
        else:
            self.publish_events()
            self.t.out.reply(ticket, body, after_commit=after_commit)

    def discard(self) -> None:
        """Undo the changes: restore the group's rows from the ledger."""
        stored_rows = self.t.ledger.rows_of(self.group.id)
        for key in reversed(self.changes):
            take_row(self.group, key, stored_rows.get(key))
        self.first, self.changes = [], {}
        self.events = []


def take_row(group: RowGroup, key: RowKey, data: bytes | None) -> bool:
    """Apply a row to a group, from the bytes that the ledger keeps.  Returns False if the bytes cannot be decoded; the
    row then counts as missing."""
    value = None if data is None else read_row(key.kind, data)
    group.apply(key, value)
    return data is None or value is not None
