"""This module defines the output of one step of a shard: responses to send and batches to append.

A shard touches neither connections nor logs.  It records its decisions in a `ShardOut`, and its host carries them out.

Invariant: the order of `actions` matters.  A reply with `after_commit` waits for every `ShardAppend` before it, of this
step and of all earlier steps of the same shard.
"""

from collections.abc import Callable, Hashable
from typing import Any, Final, NamedTuple

from odradek.core.base.client_notes import ClientEvent
from odradek.core.effects import Note
from odradek.core.errors import Refused
from odradek.core.types import WallMs

Ticket = Hashable
"""Identifies a request that waits for its response.  The shard only hands it back."""

Record = tuple[bytes, bytes | None]
"""Key and value; a value of None is a tombstone."""

BYTES_PER_WORK: Final = 512


class ProducerIdAndEpoch(NamedTuple):
    """The producer to whose transaction a batch belongs."""

    id: int
    epoch: int


class Reply(NamedTuple):
    """An instruction to send the response `body` to the request `ticket`."""

    ticket: Ticket
    body: Any
    after_commit: bool
    """Whether the response is sent only when everything that this shard has appended so far is committed."""
    confirm_leadership: bool = False
    """Whether the client relies on the response showing the current state. If so, it is sent only after this node has
    confirmed that it is still the coordinator. The commit of a record that the shard appended together with this
    response is such a confirmation."""
    fails_with_earlier_append: bool = False
    """Whether the response becomes an error if the log rejects an earlier batch of the same step."""
    from_committed_state: Callable[[], Any] | None = None
    """Set for a request that only reads: builds the response from the committed state if the commit takes too long. Any
    other request fails in that case."""


class ShardAppend(NamedTuple):
    """An instruction to append `records` as one batch.  The shard's state already contains the records."""

    records: tuple[Record, ...]
    timestamp: WallMs
    replies: tuple[tuple[Ticket, Any], ...]
    """The responses to send when the batch is committed."""
    undo: tuple[tuple[Any, Any], ...]
    """The old values that the records replaced in the shard's state. If the log rejects the batch, the shard uses them
    to undo it; nothing else reads them."""
    producer: ProducerIdAndEpoch | None = None
    """The producer, if the batch belongs to a transaction."""


class ShardOut:
    """Collects the output of one step of a shard."""

    __slots__ = ("actions", "client_events", "continuations", "facts", "notes", "refusal")

    def __init__(self) -> None:
        self.actions: list[Reply | ShardAppend] = []
        """The responses and appends, in the order in which the shard decided them."""
        self.facts: list[Any] = []
        """Facts for the other machines of the node."""
        self.continuations: list[Any] = []
        """Continuations: the shard gets these values back when everything that it has appended so far is committed."""
        self.notes: list[Note] = []
        self.client_events: list[ClientEvent] = []
        """What the host adds to the node's notes about clients."""
        self.refusal: tuple[Ticket, Refused] | None = None
        """A request that this step has refused, in whole or in part. The host reports it (`report_refusal`)."""

    def reply(self, ticket: Ticket, body: object, after_commit: bool = False, confirm_leadership: bool = False) -> None:
        """Send a response (see `Reply`)."""
        self.actions.append(Reply(ticket, body, after_commit, confirm_leadership))

    def reply_to_read(
        self, ticket: Ticket, body: object, from_committed_state: Callable[[], object], confirm_leadership: bool = True
    ) -> None:
        """Send the response to a request that only reads (see `Reply.from_committed_state`)."""
        self.actions.append(
            Reply(
                ticket,
                body,
                after_commit=True,
                confirm_leadership=confirm_leadership,
                from_committed_state=from_committed_state,
            )
        )

    def append(
        self,
        records: tuple[Record, ...],
        timestamp: WallMs,
        replies: tuple[tuple[Ticket, object], ...],
        undo: tuple[tuple[Any, Any], ...],
        producer: ProducerIdAndEpoch | None = None,
    ) -> None:
        """Append records to the shard's partition."""
        assert records
        self.actions.append(ShardAppend(records, timestamp, replies, undo, producer))

    def note(self, text: str, **fields: object) -> None:
        """Emit a `Note`, which serves as a log line, as a metric, and as a coverage mark for the simulator."""
        self.notes.append(Note(text, fields))


def work_of(records: int, size: int) -> int:
    """Return the units of work for reading or writing this many records, with `size` bytes in total. One unit takes
    about 10 µs."""
    return records + size // BYTES_PER_WORK


class Budget:
    """The work that one step of the node may still do for its shards (see `pacer`).  Work begins only while `left` is
    positive, so the last item may exceed it."""

    __slots__ = ("left",)

    def __init__(self, left: int) -> None:
        self.left = left

    def spend(self, records: int, size: int = 0) -> None:
        """Charge the budget for `records` records, or other items of similar cost, with a total of `size` bytes."""
        self.left -= work_of(records, size)
