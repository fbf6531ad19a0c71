"""This module has the rules of the fast path (`tail.py`) for a consumer that keeps up with its partitions.

Invariant: a consumer gets only committed records, and only of topics that it may read when the response is sent.
"""

from __future__ import annotations

from odradek.core.base.machine import Out
from odradek.core.connections.fetch_sessions import CachedPartition, FetchSession, Slot
from odradek.core.connections.session import Call, Session
from odradek.core.kernel.broker import Broker
from odradek.core.replica.leader import Leader
from odradek.core.requests.fetch.early_end import begin_wait
from odradek.core.requests.fetch.replica_view import FETCH_CONSUMER
from odradek.core.requests.fetch.tail import TailFetch
from odradek.core.requests.fetch.views import ANY_REPLICA_VIEW, ClientView, is_first_fetch, visible_end
from odradek.core.types import NO_EPOCH, Instant, Now
from odradek.core.wire.fetch import FetchRequest


class ConsumerTailFetch(TailFetch):
    """This class serves the plain fetches of one consumer in a fetch session."""

    def __init__(self, broker: Broker, call: Call[FetchRequest], session: FetchSession) -> None:
        super().__init__(broker, call, broker.fetch_sessions, session, FETCH_CONSUMER)
        self.checks_topics = broker.authorizer.enabled
        self._response_hooks = ()  # A consumer has only those of its quotas, which each fetch gets in `begin`.

    def is_admitted(self, connection: Session) -> bool:
        """Whether the session still has the isolation level of this object, and no fetch must wait for records that
        were acknowledged before their commit."""
        return (
            self.session.isolation_level == self._body.isolation_level
            and not self.broker.replicas.context.acked_uncommitted
        )

    def new_slot(self, leader: Leader, cached: CachedPartition) -> Slot | None:
        """Return a slot, unless the consumer names another leader epoch, wants its last epoch to be compared, or has
        yet to be reported."""
        if is_first_fetch(self.broker, self.call, leader):
            return None
        requested = cached.partition
        if requested.current_leader_epoch not in (leader.epoch, NO_EPOCH) or requested.last_fetched_epoch != NO_EPOCH:
            return None
        return Slot(leader, leader, None, leader.log.traffic)

    def view(self) -> ClientView:
        return ANY_REPLICA_VIEW

    def begin(self, now: Now, out: Out) -> None:
        """Respond if a changed partition has committed records for the consumer, and otherwise begin to wait."""
        if self.broker.access.quotas or self._body.max_bytes != self._max_bytes:
            self._apply_quotas(out)
        session = self.session
        has_records = False
        for key, cached in session.dirty.items():
            slot = self.slot_of(key, cached)
            if slot is None:
                self.general().begin(now, out)
                return
            if cached.partition.fetch_offset < visible_end(slot.leader, self.reads_committed):
                has_records = True
            else:
                session.watch(slot.watched, key)
        self.respond_or_wait(has_records, now, out)

    def begin_wait(self, now: Now) -> Instant:
        return begin_wait(self.call, now)

    def shorten_wait(self, until: Instant) -> None:
        """End the wait at `until` (see `ConsumerFetch`)."""
        self.broker.timers.set(self.call, until)

    def _apply_quotas(self, out: Out) -> None:
        """Charge the fetch to the consumer's quotas, if it has any, and limit the response to what they allow."""
        broker = self.broker
        self._body.max_bytes = self._max_bytes
        if broker.access.quotas and self._served.quota is not None:
            broker.throttler.charge(self.call, self._served.quota, self.call.size, out)
        self._bytes_max = min(self._body.max_bytes, broker.limits.fetch_bytes_max) // 2
