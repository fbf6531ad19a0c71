"""This module reads the transactional ids of a node for ListTransactions, one slice in each step.

The entries of the response are encoded slice by slice, and `features/transactions/describe_handlers.py` builds the rest
of it. Ids that the client may not describe are left out here, because the later check of the response cannot look into
encoded entries. The response can report that, without their names: a tool that looks for hanging transactions would
otherwise take a hidden id for one that does not exist.

Invariant: one listing runs at a time. An id that exists during the whole listing is read exactly once, as committed.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from odradek.core.base.machine import Out
from odradek.core.config.pattern import Matcher, OutOfSteps, Pattern
from odradek.core.connections.session import Call
from odradek.core.errors import ErrorCode, Refused
from odradek.core.features.transactions.key import TRANSACTIONS
from odradek.core.features.transactions.schema import STATE_NAMES, TxnEntry, by_topic
from odradek.core.features.transactions.shard import SLICE_IDS, TxnShard, next_slice
from odradek.core.security.acl import Operation, ResourceType
from odradek.core.types import Now
from odradek.core.wire.rows import encode_rows
from odradek.core.wire.schema import maker
from odradek.core.wire.transactions import (
    HiddenTransaction,
    ListTransactionsRequest,
    ListTransactionsResponse,
    ListTransactionsResponseTransactionState,
    TopicData,
)

if TYPE_CHECKING:
    from odradek.core.features.transactions.ports import TransactionServices

LOADING: Final = ErrorCode.COORDINATOR_LOAD_IN_PROGRESS
"""The error for a ListTransactions request that should be retried. It is the only one after which clients retry at the
same broker."""

_listed_transaction = maker(ListTransactionsResponseTransactionState)

MATCH_STEPS_MAX: Final = 400_000
"""The most steps that the regular expression of a ListTransactions request may take to match one portion of
transactional ids. Only a large pattern together with very long ids needs more, and its request is rejected."""

HIDDEN_PARTITIONS_MAX: Final = 10_000
"""The most partitions of hidden transactions that one listing examines. Further transactions are reported without
their partitions."""


def _compiled(text: str) -> Pattern:
    try:
        return Pattern(text)
    except ValueError:
        raise Refused(ErrorCode.INVALID_REGULAR_EXPRESSION) from None


class TxnListing:
    """One ListTransactions request in progress."""

    __slots__ = ("_left", "_matcher", "_next", "_partitions_left", "_pattern", "_producers", "_states", "broker",
                 "call", "chunks", "code", "count", "hidden_id_count", "hidden_transactions", "shards",
                 "then")  # fmt: skip

    def __init__(
        self,
        broker: TransactionServices,
        call: Call[ListTransactionsRequest],
        then: Callable[[TxnListing, Now, Out], None],
    ) -> None:
        """Prepare the listing for a ListTransactions call. Raises `Refused(INVALID_REGULAR_EXPRESSION)` if its pattern
        of transactional ids is invalid."""
        body = call.body
        self.broker = broker
        self.call = call
        self.then = then
        """The callback that is called at the end, also if `code` is an error."""
        self._states, self._producers = frozenset(body.state_filters), frozenset(body.producer_id_filters)
        self._pattern = _compiled(body.transactional_id_pattern) if body.transactional_id_pattern else None
        self._matcher = Matcher(0)
        self.shards: list[TxnShard] = [host.shard for host in TRANSACTIONS.of(broker).shards.hosts.values()]
        self._next = 0
        """The index of the next shard to read."""
        self._left: list[str] = []
        """The unread transactional ids of the current shard, which is the one at index `_next - 1`."""
        self.chunks: list[bytes] = []
        """The encoded entries of the response so far."""
        self.count = 0
        """The number of entries in `chunks`."""
        self.code = ErrorCode.NONE
        self.hidden_id_count = 0
        self.hidden_transactions: list[HiddenTransaction] = []
        self._partitions_left = HIDDEN_PARTITIONS_MAX

    def read_next(self, now: Now) -> None:
        """Read the next portion of transactional ids, which is small so that other requests are not delayed. It
        consists of small partitions of `__transaction_state` that add up to SLICE_IDS ids, or of a part of a large
        one."""
        read, self._matcher.steps = 0, MATCH_STEPS_MAX
        while not self.is_done and read < SLICE_IDS:
            read += self._read_slice(now)
            if self._left:
                return

    def _read_slice(self, now: Now) -> int:
        if not self._left:
            self._left = list(self.shards[self._next].entries)[::-1]
            self._next += 1
        shard = self.shards[self._next - 1]
        names = next_slice(self._left)
        try:
            if not shard.serving:
                raise Refused(LOADING)
            entries = [row for txn_id in names if (row := self._entry_of(shard, txn_id, now)) is not None]
        except Refused as refused:
            self.code = refused.code
            return len(names)
        except OutOfSteps:
            self.code = ErrorCode.INVALID_REGULAR_EXPRESSION
            return len(names)
        if entries:
            self.chunks.append(encode_rows(ListTransactionsResponse, entries, self.call.version))
            self.count += len(entries)
        return len(names)

    @property
    def is_done(self) -> bool:
        """Whether nothing is left to read."""
        return bool(self.code) or (not self._left and self._next == len(self.shards))

    def _entry_of(self, shard: TxnShard, txn_id: str, now: Now) -> ListTransactionsResponseTransactionState | None:
        entry, call = shard.shown(txn_id, committed=True), self.call
        if entry is None:
            return None
        state, duration_ms = STATE_NAMES[entry.state], call.body.duration_filter
        wanted = (
            (not self._states or state in self._states)
            and (not self._producers or entry.producer_id in self._producers)
            and (duration_ms < 0 or now.wall - entry.started > duration_ms)
        )
        if not wanted:
            return None
        if not self._allows(Operation.DESCRIBE, ResourceType.TRANSACTIONAL_ID, txn_id):
            self._hide(entry)
            return None
        if self._pattern is not None and not self._matcher.matches(self._pattern, txn_id):
            return None
        return _listed_transaction(transactional_id=txn_id, producer_id=entry.producer_id, transaction_state=state)

    def _hide(self, entry: TxnEntry) -> None:
        self.hidden_id_count += 1
        if not (self.call.body.report_hidden and self._producers and entry.partitions):
            return
        if len(entry.partitions) > self._partitions_left:
            self.hidden_transactions.append(HiddenTransaction(producer_id=entry.producer_id, topics=None))
            return
        self._partitions_left -= len(entry.partitions)
        # DescribeProducers shows the open transactions of a partition with the same permission.
        topics = [
            TopicData(topic=name, partitions=indexes)
            for name, indexes in by_topic(entry.partitions)
            if self._allows(Operation.READ, ResourceType.TOPIC, name)
        ]
        if topics:
            self.hidden_transactions.append(HiddenTransaction(producer_id=entry.producer_id, topics=tuple(topics)))

    def _allows(self, operation: Operation, resource_type: ResourceType, name: str) -> bool:
        return self.broker.authorizer.allows(self.call.session, operation, resource_type, name)


class TxnListings:
    """The queue of one node's ListTransactions calls, in order of arrival. Its length is bounded by the limits on
    requests in flight."""

    __slots__ = ("_broker", "_queue")

    def __init__(self, broker: TransactionServices) -> None:
        self._broker = broker
        self._queue: deque[TxnListing] = deque()

    def add(self, listing: TxnListing, now: Now, out: Out) -> None:
        """Begin a listing, at once if no other is running."""
        self._queue.append(listing)
        if len(self._queue) == 1:
            self.expire(now, out)

    def expire(self, now: Now, out: Out) -> None:
        """Continue the listing at the head of the queue, and schedule the next step."""
        listing = self._queue[0]
        closed = listing.call.session.closing
        if not closed:
            listing.read_next(now)
        if closed or listing.is_done:
            self._queue.popleft()
            if not closed:
                listing.then(listing, now, out)
        if self._queue:
            self._broker.timers.set(self, now.mono + 1)
