"""This module is the fast path for a consumer without a fetch session, such as librdkafka, aiokafka, sarama or KafkaJS.

The first such fetch of a connection takes the general path (`general.py`), and the connection gets a `SessionlessFetch`
for the next ones. That object remembers the consumer's *positions*, which are its requests for single partitions. It
looks only at the *changed* ones: the others are *idle*, and their encoded parts of the response, the *results*, are
kept (`connections/fetch_positions.py`). If each changed position lacks only the newest batches of its log, it responds
by itself. Otherwise a `ChangedFetchCall` reads the changed positions by the rules of the general path, which cover
errors, limits and files.

The result of an idle position depends on three things:

* The position itself, with its offset and epochs. Each request is compared with the last one, byte for byte.
* The replica. It notifies its listeners when its high watermark or its log start offset moves, and the last stable
  offset moves only with those. It also does when it stops serving, as with each new leader epoch or a deletion.
* The consumer's isolation level, rights and rack, which are compared before each response (`_check_conditions`).

Invariant: a consumer gets the same bytes at the same time on both paths.
"""

from __future__ import annotations

from typing import Final

from odradek.core.base.machine import Out
from odradek.core.connections.fetch_positions import FetchPositions, Position
from odradek.core.connections.fetch_sessions import CachedPartition, Key, is_sessionless
from odradek.core.connections.served import ServedApi
from odradek.core.connections.session import Call, Session
from odradek.core.effects import FileSlice
from odradek.core.errors import Refused
from odradek.core.kernel.broker import Broker
from odradek.core.limits import MIB
from odradek.core.replica.leader import Leader
from odradek.core.replica.view import divergence
from odradek.core.requests.fetch.early_end import begin_wait
from odradek.core.requests.fetch.general import FetchCall
from odradek.core.requests.fetch.replica_view import FETCH_CONSUMER
from odradek.core.requests.fetch.tail import newest_batches
from odradek.core.requests.fetch.views import (
    ANY_REPLICA_VIEW,
    READ_COMMITTED,
    Replica,
    is_first_fetch,
    view_of,
    visible_end,
)
from odradek.core.security.acl import Operation, ResourceType
from odradek.core.types import MS, NO_EPOCH, Instant, Now, Offset
from odradek.core.wire.fetch import FetchableTopicResponse, FetchRequest, FetchResponse, PartitionData
from odradek.core.wire.frames import decode_request
from odradek.core.wire.full_fetch import FULL_VERSIONS, layout_of, positions_by_topic
from odradek.core.wire.plain_fetch import FETCH
from odradek.core.wire.primitives import WireError
from odradek.core.wire.schema import maker

REQUEST_BYTES_MAX: Final = MIB
"""A larger request takes the general path, which limits the work of decoding it."""

SETTINGS_BYTES_MAX: Final = 1024
"""The most bytes that a request may have beside its topics, because the connection keeps them."""

TOPIC_COST: Final = 3
"""A remembered topic takes about as much memory as this many positions. The budget is charged for each topic but the
first, which the limit on connections bounds."""

_IS_INCREMENTAL: Final = False
"""A fetch without a session gets all its partitions in each response."""

_READ: Final = int(Operation.READ)
_TOPIC: Final = int(ResourceType.TOPIC)
_data: Final = maker(PartitionData)
_topic: Final = maker(FetchableTopicResponse)
_response: Final = maker(FetchResponse)


def prepare(broker: Broker, call: Call[FetchRequest]) -> None:
    """Give the connection of a sessionless fetch an object that serves its next fetches of this version."""
    served = call.session.handlers.get((FETCH, call.version))
    # If something has wrapped the handler, such as the injection of faults, it must see every fetch.
    if call.version in FULL_VERSIONS and served is not None and served.handler is served.original:
        call.session.sessionless_fetch = SessionlessFetch(broker, call, served)


class SessionlessFetch:
    """This class serves the sessionless fetches of one connection, one at a time. While a fetch waits with only idle
    positions, this object is parked with the broker."""

    def __init__(self, broker: Broker, call: Call[FetchRequest], served: ServedApi) -> None:
        self.broker = broker
        self.call = call
        """The last fetch, which may still be in progress."""
        self.positions = FetchPositions(layout_of(call.version), self)
        self.view = ANY_REPLICA_VIEW
        self._audit = broker.topic_audit
        self._served = served
        self._api = FETCH.to_bytes(2, "big") + call.version.to_bytes(2, "big")
        self._settings = b""
        """The bytes of the last request after its correlation id, without its topics. The next three fields are decoded
        from them."""
        self._client_id: str | None = None
        self._body = FetchRequest()
        self._max_bytes = 0
        """The value that `_body.max_bytes` had before a quota lowered it."""
        self._around_positions: tuple[bytes, bytes] | None = None
        """If the last request had one entry: its bytes between the correlation id and the positions, and its bytes
        after the positions."""
        self._cost = 0
        """The number of positions that the last request has reserved in `broker.position_budget`."""
        self._conditions: tuple[object, ...] = ()
        """What the results of all idle positions depend on, beside their replicas."""

    @property
    def is_busy(self) -> bool:
        """Whether a fetch is in progress."""
        return self.call.response is None

    def detach(self) -> None:
        """Serve no further fetch, and release the positions."""
        self.call.session.sessionless_fetch = None
        self.positions.waiter = None
        self.positions.clear()
        self.broker.position_budget.release(self)

    def position_added(self, key: Key) -> None:
        """See `PositionHistory`."""
        if (last_fetch := self.call.session.last_fetch) is not None:
            last_fetch.release(key)

    def position_omitted(self, key: Key, offset: Offset) -> None:
        """See `PositionHistory`. While a request is adopted, `call` is still the previous one."""
        if (last_fetch := self.call.session.last_fetch) is not None:
            last_fetch.keep(key, offset, self.call.received)

    # The request -------------------------------------------------------------------------------------------------

    def serve(self, connection: Session, frame: memoryview, now: Now, out: Out) -> bool:
        """Serve a request frame if it is a usual sessionless fetch, and its positions fit into the node's budget.
        Otherwise return False: the frame must then be decoded and handled in full."""
        if connection.calls or frame[:4] != self._api:
            return False
        if len(frame) > REQUEST_BYTES_MAX or not self._adopt(bytes(frame), now):
            self.detach()
            return False
        broker, served = self.broker, self._served
        correlation_id = int.from_bytes(frame[4:8], "big", signed=True)
        self._body.max_bytes = self._max_bytes
        self.call = call = Call(
            connection, FETCH, served.version, correlation_id, self._client_id, self._body, len(frame), now.mono
        )
        call.pool = broker.backlog.fetches
        connection.begin(call, out)
        if broker.access.quotas and served.quota is not None:
            broker.throttler.charge(call, served.quota, len(frame), out)
        served.calls_until_timed -= 1
        if not served.calls_until_timed:
            connection.time(served, call, FETCH_CONSUMER)
        self.view = view_of(broker, call)
        if not self._respond_or_wait(now, out):
            ChangedFetchCall(self).serve(now, out)
        return True

    def _adopt(self, frame: bytes, now: Now) -> bool:
        """Take over the settings and the positions of a request, and return whether that has succeeded. The
        request of a consumer of one topic usually differs from the last only in its positions, and needs no parsing."""
        try:
            if self._around_positions is None or len(frame) != self.call.size:
                return self._adopt_entries(frame, now)
            before, after = self._around_positions
            if not (frame.startswith(before, 8) and frame.endswith(after)):
                return self._adopt_entries(frame, now)
            self.positions.update_only_entry(frame[8 + len(before) : len(frame) - len(after)])
        except WireError:
            return False
        return self.broker.position_budget.reserve(self, self._cost, now.mono)

    def _adopt_entries(self, frame: bytes, now: Now) -> bool:
        """Adopt a request that may have other settings or topics than the last one. Raises `WireError`."""
        layout, partitions_max = self.positions.layout, self.broker.limits.fetch_partitions_max
        without_topics, entries, end = layout.split(frame, partitions_max)
        if without_topics[8:] != self._settings and not self._adopt_settings(without_topics):
            return False
        by_topic = positions_by_topic(entries)
        size = sum(map(len, by_topic.values()))
        count = size // layout.position_bytes
        self._cost = count + TOPIC_COST * (len(by_topic) - 1)
        if count > partitions_max or not self.broker.position_budget.reserve(self, self._cost, now.mono):
            return False
        self.positions.update(entries, by_topic)
        self._around_positions = (frame[8 : end - size], frame[end:]) if len(entries) == 1 else None
        return True

    def _adopt_settings(self, without_topics: bytes) -> bool:
        if len(without_topics) > SETTINGS_BYTES_MAX:
            return False
        request = decode_request(memoryview(without_topics), self.broker.limits)
        self._settings = without_topics[8:]
        self._client_id = request.client_id
        self._body = request.body
        self._max_bytes = self._body.max_bytes
        return is_sessionless(self._body)

    def _respond_or_wait(self, now: Now, out: Out) -> bool:
        """Begin the fetch, or return False if it needs the rules of the general path."""
        if self.broker.replicas.context.acked_uncommitted:
            # Some leaders have acknowledged records (acks=1) that are not committed yet. The fetch may have to wait.
            return False
        self._check_conditions()
        if self.positions.changed:
            if self._respond_with_newest(out):
                return True
            if self.positions.changed:
                return False
        may_wait = self._body.min_bytes > 0 and self._body.max_wait_ms > 0
        if may_wait and self.broker.park(self.call, self, begin_wait(self.call, now)):
            self.positions.waiter = self
        else:
            self._send_records([], out)
        return True

    # The changed positions ---------------------------------------------------------------------------------------

    def _current_conditions(self) -> tuple[object, ...]:
        broker = self.broker
        placement = (self.view.rack, broker.metadata.applied) if self.view.rack else None
        return self._body.isolation_level, self.call.session.principal, broker.access.changes, placement

    def _check_conditions(self) -> None:
        """Drop all results if they were made for another isolation level, under other rights, or, for a consumer that
        is directed to its rack, with other metadata."""
        conditions = self._current_conditions()
        if conditions != self._conditions:
            self._conditions = conditions
            for topic in self.positions.topics.values():
                topic.invalidate()

    def find_idle(self) -> None:
        """Bring the positions up to date: afterwards, only those are changed that have records or need the general
        path."""
        self._check_conditions()
        for position in list(self.positions.changed.values()):
            self._examine(position)

    def _examine(self, position: Position) -> Offset | None:
        """Bring the result of a changed position up to date, and mark it as idle if it has nothing to read. If it has
        records to read, return the offset after them. Return None for an idle position, and for one that needs the
        general path and so stays changed."""
        replica = position.replica
        if replica is None or replica.failure is not None:
            replica = position.replica = self._find_replica(position)
            if replica is None:
                return None
        log, offset = replica.log, position.partition.fetch_offset
        high_watermark, start = replica.high_watermark, log.earliest
        # The end of a rebuild of the producer state moves the last stable offset, and is not reported to listeners.
        if log.quarantined or log.rebuild is not None or offset < start or not log.start <= offset <= high_watermark:
            position.replica = None  # The fetch after a reset must be reported, which `_find_replica` checks.
            return None
        if position.partition.last_fetched_epoch != NO_EPOCH and _diverges(replica, position, offset):
            return None
        reads_committed = self._body.isolation_level == READ_COMMITTED
        last_stable = log.last_stable_offset(high_watermark)
        position.result = self.positions.layout.empty_result(
            position.partition.partition, high_watermark, last_stable, start, reads_committed
        )
        end = visible_end(replica, reads_committed)
        if offset < end:
            return end
        position.mark_idle(replica)
        return None

    def _find_replica(self, position: Position) -> Replica | None:
        """Return the replica of a position, unless the consumer gets an error, may be directed to another node, or has
        yet to be reported."""
        broker = self.broker
        try:
            replica = self.view.find(broker, position.key, position.partition)
        except Refused:
            return None
        is_allowed = broker.authorizer.allows(self.call.session, _READ, _TOPIC, replica.name)
        if not is_allowed or self.view.may_redirect(broker, replica) or is_first_fetch(broker, self.call, replica):
            return None
        position.topic.traffic = broker.topics_by_id[replica.partition.topic_id].traffic
        return replica

    # The response ------------------------------------------------------------------------------------------------

    def _respond_with_newest(self, out: Out) -> bool:
        """Examine the changed positions. Respond if those that do not become idle lack only the newest batches of their
        logs, and these are enough for a response without filling it. Returns whether it has responded."""
        call, limits, changed = self.call, self.broker.limits, self.positions.changed
        since = call.received - limits.fetch_trust_ms * MS  # Batches that were written earlier need a check of CRCs.
        reads_committed = self._body.isolation_level == READ_COMMITTED
        found: list[tuple[Position, Replica, FileSlice, Offset]] = []
        size = 0
        for position in list(changed.values()):
            end = self._examine(position)
            replica = position.replica
            if end is None or replica is None:
                continue
            records = newest_batches(replica.log, position.partition, end, since, reads_committed)
            if records is None:
                return False
            if position.partition.last_fetched_epoch != NO_EPOCH and _diverges(replica, position, end):
                return False  # The position would not be idle after these records.
            found.append((position, replica, records, end))
            size += records.size
        if not found or len(found) < len(changed):
            return False
        # Below half of its limit, the general path never takes a response for full.
        if not self._body.min_bytes <= size < min(self._body.max_bytes, limits.fetch_bytes_max) // 2:
            return False

        for position, replica, records, end in found:
            position.topic.advance(position, replica, records, end)
            if isinstance(replica, Leader):
                replica.consumed(call.session.conn, call.received)
            if self._audit is not None and (call.session.principal, replica.name) not in self._audit.reads:
                self._audit.read(call, replica.name, out)
        self._send_records(found, out)
        return True

    def _send_records(self, found: list[tuple[Position, Replica, FileSlice, Offset]], out: Out) -> None:
        """Respond when all positions are idle. Some may just have advanced over the records in `found`."""
        response = None
        if self.call.response_hooks:  # They look only at the records, and at the partitions that have some.
            topics = [
                _topic(
                    topic=replica.name,
                    partitions=(_data(partition_index=replica.partition.partition, records=(records,)),),
                )
                for _, replica, records, _ in found
            ]
            response = _response(responses=tuple(topics))
        self.send(response, out)

    def send(self, response: FetchResponse | None, out: Out) -> None:
        """Send the results that the positions have. `response` has the other fields, and its records are only shown to
        the hooks of the call. It may be None if there are no hooks, and those fields have their defaults."""
        call = self.call
        self.positions.waiter = None
        self.broker.unpark(call)
        if response is not None:
            for hook in call.response_hooks:  # A quota charges the records, and sets the throttle time.
                hook(call, response, out)
            response.responses = ()
        call.session.finish(call, self.positions.encode_response(call.correlation_id, response), out)

    # Waiting: the methods of `PositionWaiter` and `Parked` -------------------------------------------------------

    def position_changed(self, position: Position, replica: Replica, out: Out) -> None:
        """Respond if the position has new records. If it is not idle for another reason, the general path decides."""
        if replica.failure is None and self._conditions == self._current_conditions():
            has_responded = self._respond_with_newest(out)
            if has_responded or not self.positions.changed:
                return
        self._hand_over().position_changed(position, replica, out)

    def expire(self, now: Now, out: Out) -> None:
        """Respond, because `max_wait_ms` has passed."""
        self._check_conditions()
        if self.positions.changed:
            self._hand_over().expire(now, out)
        else:
            self._send_records([], out)

    def shorten_wait(self, until: Instant) -> None:
        """End the wait at `until` (see `ConsumerFetch`)."""
        self.broker.timers.set(self.call, until)

    def abandon(self, out: Out) -> None:
        """Stop waiting, because the connection has closed."""
        self.positions.waiter = None

    def _hand_over(self) -> ChangedFetchCall:
        """Let the general path wait in the place of this object, until the same deadline."""
        fetching = ChangedFetchCall(self)
        self.broker.park(self.call, fetching, None)
        fetching.listen()
        return fetching


class ChangedFetchCall(FetchCall):
    """The current fetch of a `SessionlessFetch` on the general path, which sees only its changed positions."""

    __slots__ = ("_owner",)

    def __init__(self, owner: SessionlessFetch) -> None:
        super().__init__(owner.broker, owner.call, owner.positions.session, _IS_INCREMENTAL, owner.view)
        self._owner = owner

    def collect(self, out: Out) -> list[tuple[Key, CachedPartition, PartitionData]]:
        """Read the positions that are not idle."""
        self._owner.find_idle()
        self.session.dirty = self._owner.positions.changed_in_order()
        results = super().collect(out)
        self.session.dirty.clear()
        return results

    def listen(self) -> None:
        """Wait for the idle positions too."""
        super().listen()
        self._owner.positions.waiter = self

    def unlisten(self) -> None:
        """Stop waiting for partitions."""
        super().unlisten()
        self._owner.positions.waiter = None

    def position_changed(self, position: Position, replica: Replica, out: Out) -> None:
        """Treat a position that was idle like those that were read (see `PositionWaiter`)."""
        self.replicas[replica.partition] = (replica, position.key, position)
        replica.listen(self)
        self.poke(replica.partition, out)

    def send(self, response: FetchResponse, out: Out) -> None:
        """Send the response, with the idle positions added. None has changed since the last `collect`."""
        changed = self._owner.positions.changed
        assert len(changed) == sum(len(topic.partitions) for topic in response.responses)
        for topic in response.responses:
            for data in topic.partitions:
                position = changed[topic.topic, topic.topic_id, data.partition_index]
                position.topic.replace_result(position, data)
        self._owner.send(response, out)


def _diverges(replica: Replica, position: Position, offset: Offset) -> bool:
    """Whether the consumer's last record may not be the one that the log has before `offset`."""
    try:
        return divergence(replica.log, offset, position.partition.last_fetched_epoch) is not None
    except Refused:
        return True
