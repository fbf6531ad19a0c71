"""This module holds everything that one node has for transactions, and routes each request to its shard."""

from __future__ import annotations

from collections import Counter
from random import Random
from typing import TYPE_CHECKING, Final

from odradek.core.base.machine import Out
from odradek.core.config.totals import NEARLY_FULL, TXN_IDS
from odradek.core.connections.newest import NewestConnections
from odradek.core.controller.state.names import TRANSACTIONS_TOPIC
from odradek.core.coordinator.host import ShardHost, ShardKind, ShardRequester
from odradek.core.coordinator.hosts import ShardHosts
from odradek.core.coordinator.memory import CoordinatorMemory
from odradek.core.coordinator.out import ShardOut
from odradek.core.coordinator.routing import txn_shard_of
from odradek.core.errors import ErrorCode, Refused
from odradek.core.features.transactions.commit_hold import CommitHold
from odradek.core.features.transactions.ids import IdFamily
from odradek.core.features.transactions.listing import TxnListings
from odradek.core.features.transactions.marker_sender import MarkerSender
from odradek.core.features.transactions.rules import TxnRequest, TxnResponse
from odradek.core.features.transactions.schema import TxnState, entry_record
from odradek.core.features.transactions.shard import TxnContext, TxnShard, next_slice
from odradek.core.features.transactions.verification import TxnVerifications
from odradek.core.replica.leader import Leader
from odradek.core.types import MS, Instant, Now

if TYPE_CHECKING:
    from odradek.core.features.transactions.ports import TransactionServices

MARKER_WAIT_MS: Final = 3_000
"""How long a request waits for the markers of the last transaction.  After CONCURRENT_TRANSACTIONS clients pause for
20 ms to 1 s, and kafkajs gives up (KAFKA-5477)."""

FORGOTTEN_MAX: Final = 128
"""The most idle transactional ids that are evicted at once to free memory. They come from one group of similar names
(an `IdFamily`), which never loses more than an eighth of its ids at once."""

WARN_EVERY_MS: Final = 600_000


class Transactions:
    """The transaction state of one node (`TRANSACTIONS.of`). It is created when it is first needed."""

    __slots__ = ("_first_epochs", "_warn_at", "commit_hold", "context", "forgotten", "listings", "newest", "shards",
                 "verifications")  # fmt: skip

    def __init__(self, broker: TransactionServices) -> None:
        limits, expiration_ms = broker.limits, broker.config.transactional_id_expiration_ms
        idle_budget, open_budget = (
            CoordinatorMemory(limits.txn_bytes_total),
            CoordinatorMemory(limits.txn_open_bytes_total),
        )
        self.context = TxnContext(limits, expiration_ms, idle_budget, open_budget, MarkerSender(broker), Counter())
        kind = ShardKind(TRANSACTIONS_TOPIC, txn_shard_of, self._shard, entry_record("", None)[0])
        self.shards = ShardHosts(broker, kind, Random(0))
        """The transaction coordinators on this node."""
        self.verifications = TxnVerifications(broker)
        """The verifications of writes to the partitions that this node leads."""
        self.listings = TxnListings(broker)
        self.commit_hold = CommitHold()
        self.forgotten = 0
        """The number of idle ids that were evicted before they expired."""
        self._warn_at: Instant = 0
        self.newest = NewestConnections(limits.txn_senders_max)
        self._first_epochs: dict[int, int] = {}
        """For each partition of `__transaction_state`, the first leader epoch in which this process was its
        coordinator."""

    def _shard(self, leader: Leader, rng: Random) -> TxnShard:
        self._first_epochs.setdefault(leader.partition.partition, leader.epoch)
        return TxnShard(leader.partition.partition, leader.epoch, self.context)

    def host_of(self, txn_id: str) -> ShardHost[TxnShard]:
        """Return the host of an id's shard. Raises as `ShardHosts.host_of` does; INVALID_REQUEST for an empty id."""
        if not txn_id:
            raise Refused(ErrorCode.INVALID_REQUEST)
        return self.shards.host_of(txn_id)

    def timeout_left_ms(self, txn_id: str, now: Now) -> int:
        """Return the time until the id's open transaction times out; 0 if this node coordinates no such transaction."""
        try:
            entry = self.host_of(txn_id).shard.shown(txn_id)
        except Refused:
            return 0
        if entry is None or entry.state != TxnState.ONGOING:
            return 0
        return min(entry.timeout_ms, entry.started + entry.timeout_ms - now.wall)

    def is_coordinator_again_since(self, txn_id: str, then: Instant) -> bool:
        """Return whether this node has become the id's coordinator again after the time `then`, with an open
        transaction that another coordinator may have begun."""
        try:
            host = self.host_of(txn_id)
        except Refused:
            return False
        was_away = host.leader.epoch >= self._first_epochs[host.shard.partition] + 2
        return was_away and host.leader.leading_since > then and txn_id in host.shard.inherited

    def submit(
        self,
        txn_id: str,
        request: TxnRequest,
        ticket: ShardRequester,
        now: Now,
        out: Out,
        marker_wait_ms: int | None = None,
    ) -> None:
        """Pass a request to the coordinator of `txn_id` on this node. `ticket.on_shard_response` gets one
        `TxnResponse`, at once or later. The request waits at most `marker_wait_ms` for the previous transaction to end,
        by default `MARKER_WAIT_MS`."""
        if marker_wait_ms is None:
            marker_wait_ms = MARKER_WAIT_MS
        try:
            host = self.host_of(txn_id)
        except Refused as refused:
            ticket.on_shard_response(TxnResponse(refused.code), out)
            return
        step = ShardOut()
        host.shard.handle_request(txn_id, request, ticket, now.mono + marker_wait_ms * MS, now, step)
        host.perform(step, now, out)
        budget = self.context.idle_budget
        if budget.became_nearly_full():
            out.note(NEARLY_FULL, level="warning", setting=TXN_IDS, used=budget.used, bound=budget.bytes_max)
        if budget.used > budget.bytes_max:
            self._evict_idle_ids(now, out)

    def _evict_idle_ids(self, now: Now, out: Out) -> None:
        """Free memory by evicting the oldest idle transactional ids of the largest group of similar names (`IdFamily`)
        on this node. An application with few ids thus keeps them."""
        families: list[tuple[IdFamily, ShardHost[TxnShard]]] = [
            (family, host)
            for host in self.shards.hosts.values()
            if host.shard.serving and host.shard.paused_until <= now.mono + MS
            for family in host.shard.entries.families.values()
        ]
        if not families:
            return
        family, host = max(families, key=lambda candidate: candidate[0].bytes)
        oldest = next_slice(family.oldest(min(FORGOTTEN_MAX, 1 + len(family.packed) // 8))[::-1])

        step = ShardOut()
        host.shard.forget(oldest, now, step)
        host.perform(step, now, out)
        self.forgotten += len(oldest)
        if now.mono >= self._warn_at:
            self._warn_at = now.mono + WARN_EVERY_MS * MS
            out.note("idle transactional ids are forgotten early", level="warning", setting=TXN_IDS, id=oldest[0][:300])
