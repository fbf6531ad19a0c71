"""This module is the fast path for a reader that keeps up with the tails of its partitions, in a fetch session.

In each fetch, such a reader names the new offsets of a few partitions, and waits for their next records. The general
path (`general.py`) decodes that request, finds and validates each partition, searches its log, and builds and encodes a
response. Here, one `TailFetch` serves all fetches of a session. The session has a *slot* for each partition, which
refers directly to its leader. New records are the last batches of the active segment, and requests and responses are
packed directly (`wire/plain_fetch.py`). The subclasses have the rules for followers (`follower_tail.py`) and for
consumers (`consumer_tail.py`).

A fetch looks only at the *changed* partitions (`FetchSession.dirty`): those that a request has named, or whose leader
has reported something new, and with which the reader is not up to date yet. For each, a `CachedPartition` has the
reader's request (`cached.partition`) and the offsets that it was last sent. Note that
`Call.session` is a connection, while `TailFetch.session` is the fetch session.

The fast path handles no errors, and reads no file. It shares all its state with the general path, so it can hand a
fetch over to that path at any moment: when the request arrives, or while it waits. It does so as soon as the position
in one changed partition is not *ordinary* (see `slot_of`), and when the wait ends with changes but no records. The
general path clears the slot of every partition that a request names, so a slot never outlives its request.

Invariant: the reader gets the same bytes at the same time on both paths.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from struct import Struct
from typing import Final

from odradek.core.base.machine import Out
from odradek.core.connections.fetch_sessions import CachedPartition, FetchSession, FetchSessions, Key, Slot
from odradek.core.connections.session import Call, Session
from odradek.core.effects import FileSlice
from odradek.core.kernel.broker import Broker
from odradek.core.log.partition.log import Log
from odradek.core.replica.leader import Leader
from odradek.core.requests.fetch.general import FetchCall
from odradek.core.requests.fetch.views import READ_COMMITTED, FetchView, visible_end
from odradek.core.security.acl import Operation, ResourceType
from odradek.core.types import MS, Instant, Now, Offset, TopicPartition, made
from odradek.core.wire.fetch import FetchableTopicResponse, FetchPartition, FetchRequest, FetchResponse, PartitionData
from odradek.core.wire.frames import frame_request
from odradek.core.wire.plain_fetch import (
    COUNT_MAX,
    FETCH,
    PLAIN_VERSIONS,
    FetchForm,
    SentResult,
    pack_response,
    without_partitions,
)
from odradek.core.wire.schema import INT64_MAX

REQUEST_BYTES_MAX: Final = 16 * 1024
"""A larger request takes the general path, which enforces the limit on the partitions of a fetch."""

NAME_CHARS_MAX: Final = 512
"""The most characters in the client id and the rack together for which a connection gets a `TailFetch`."""

_READ: Final = int(Operation.READ)
_TOPIC: Final = int(ResourceType.TOPIC)
_API_AND_CORRELATION_ID: Final = Struct(">4si")

Found = tuple[Key, CachedPartition, Slot, FileSlice | None]
"""A changed partition with its slot, and with the records that the reader lacks."""


def needs_tail_fetch(call: Call[FetchRequest], session: FetchSession) -> bool:
    """Whether the connection of a fetch, which the general path is serving in `session`, should get a new `TailFetch`:
    the fast path can serve fetches like this one, and the connection has none for them yet."""
    request = call.body
    if not session.id or call.version not in PLAIN_VERSIONS or call.client_id is None:
        return False
    if len(call.client_id) + len(request.rack_id) > NAME_CHARS_MAX:
        return False
    if request.min_bytes != 1 or request.max_wait_ms <= 0:
        return False
    if request.isolation_level != 0 and session.owner is not None:
        return False
    served = call.session.handlers.get((FETCH, call.version))
    if served is None or served.handler is not served.original:
        return False  # Something has wrapped the handler, such as the injection of faults, and must see every fetch.
    known = call.session.tail_fetch
    return not isinstance(known, TailFetch) or known.session is not session or not known.is_made_for(call)


def newest_batches(
    log: Log, requested: FetchPartition, end: Offset, since: Instant, reads_committed: bool
) -> FileSlice | None:
    """Return the records from the requested offset up to the larger offset `end`. The result is None unless they are
    among the last batches of the active segment, fit into the requested size, and were written at `since` or later, so
    that their CRCs need no check (see `log/partition/checked.py`). With `reads_committed`, none of them may be
    aborted."""
    segment, offset = log.active, requested.fetch_offset
    if segment is None or offset < log.checked.written_since(since) or offset < log.cleaned.thinned_end:
        return None
    span = segment.recent.span(offset, end)
    if span is None or (reads_committed and log.producers.txns.aborted(offset, end)):
        return None
    position, size = span
    return made(FileSlice, (segment.file, position, size)) if size <= requested.partition_max_bytes else None


class TailFetch(ABC):
    """This class serves the plain fetches of one connection in one fetch session, one at a time. While a fetch waits,
    this object is parked with the broker, and listed in `session.waiting`.

    `call` is the fetch from which it takes the settings. `sessions` is the cache that holds `session`. `metric_name` is
    the name under which the metrics report the fetches.
    """

    def __init__(
        self, broker: Broker, call: Call[FetchRequest], sessions: FetchSessions, session: FetchSession, metric_name: str
    ) -> None:
        self.broker = broker
        self.session = session
        self.call = call
        """The last fetch, which may still wait."""
        self.checks_topics = False
        """Whether the reader needs the right to READ each topic."""
        self.repeats_high_watermarks = False
        """Whether a response has the high watermark of each partition that its request names, even if it was sent
        before. After an election, the reader's node has a new follower object, which has not received it."""
        self._audit = broker.topic_audit
        self._sessions = sessions
        self._metric_name = metric_name
        self._served = call.session.handlers[FETCH, call.version]
        self._pool = broker.backlog.nodes if call.is_node_traffic else broker.backlog.fetches
        self._response_hooks = call.response_hooks
        """What the general path does to a response, such as checking that a follower still has its right."""
        self._body = without_partitions(call.body, session.id)
        """This stands for the body of each request. It names no partitions, because the session has them."""
        self._max_bytes = self._body.max_bytes = broker.throttler.requested_max_bytes(call)
        """The `max_bytes` of each request. A quota may lower that of `_body`."""
        self.reads_committed = self._body.isolation_level == READ_COMMITTED
        self._form = FetchForm(self._body, call.version)
        header = frame_request(FETCH, call.version, 0, call.client_id or "", b"")[4:]
        self._api = header[:4]
        self._client = header[8:]
        """The bytes of a request's header after its correlation id."""
        self._body_at = len(header)
        self._bytes_max = min(self._body.max_bytes, broker.limits.fetch_bytes_max) // 2
        """The most bytes of records in a response. Below half of its limit, the general path never takes a response for
        full, so none of its rules for full responses are needed here."""

    def attach(self) -> None:
        """Serve the next fetches of the connection and of the session, in the place of any earlier object."""
        connection = self.call.session
        for earlier in (connection.tail_fetch, self.session.tail_fetch):
            if earlier is not None:
                earlier.detach()
        connection.tail_fetch = self.session.tail_fetch = self

    def detach(self) -> None:
        """Serve no further fetch, because the connection or the session has ended. This drops the references, so that
        the connection, the session and the leaders of deleted topics can be freed."""
        connection = self.call.session
        connection.tail_fetch = self.session.tail_fetch = None
        for cached in self.session.cached.values():
            cached.slot = None

    def is_made_for(self, call: Call[FetchRequest]) -> bool:
        """Whether a fetch has the version, the reader and the settings of the fetches that this object serves."""
        request, own = call.body, self._body
        return (
            (call.version, call.client_id) == (self.call.version, self.call.client_id)
            and (request.replica_state, request.rack_id) == (own.replica_state, own.rack_id)
            and (request.max_wait_ms, request.isolation_level) == (own.max_wait_ms, own.isolation_level)
            and self.broker.throttler.requested_max_bytes(call) == self._max_bytes
        )

    # The rules that depend on the reader -------------------------------------------------------------------------

    @abstractmethod
    def is_admitted(self, connection: Session) -> bool:
        """Whether the fast path may serve this reader now."""

    @abstractmethod
    def new_slot(self, leader: Leader, cached: CachedPartition) -> Slot | None:
        """Return a slot for a partition of this serving leader, unless the reader's request for it needs the general
        path, whatever its offset is."""

    @abstractmethod
    def view(self) -> FetchView:
        """Return the rules of the general path for this reader."""

    @abstractmethod
    def begin(self, now: Now, out: Out) -> None:
        """Begin the fetch `call`, whose positions the session already has."""

    def begin_wait(self, now: Now) -> Instant:
        """Return until when the fetch `call`, which begins to wait for records, may do so."""
        return now.mono + self._body.max_wait_ms * MS

    # The request -------------------------------------------------------------------------------------------------

    def serve(self, connection: Session, frame: memoryview, now: Now, out: Out) -> bool:
        """Serve a request frame, if it is the next plain fetch of the session and changes only the offsets of
        partitions that the session has. Otherwise return False, with nothing changed: the frame must then be decoded
        and handled in full."""
        session, body_at = self.session, self._body_at
        if connection.calls or session.waiting or len(frame) > REQUEST_BYTES_MAX or frame[8:body_at] != self._client:
            return False
        api, correlation_id = _API_AND_CORRELATION_ID.unpack_from(frame)
        unpacked = self._form.unpack(frame, body_at) if api == self._api else None
        if unpacked is None or not self.is_admitted(connection):
            return False
        session_epoch, positions = unpacked
        named = []
        for topic_id, (index, leader_epoch, offset, last_epoch, start, bytes_max, _) in positions:
            key = ("", topic_id, index)
            cached = session.cached.get(key)
            if cached is None:
                return False
            old = cached.partition
            if (
                leader_epoch != old.current_leader_epoch
                or last_epoch != old.last_fetched_epoch
                or bytes_max != old.partition_max_bytes
                or old.high_watermark != INT64_MAX  # A plain request has the default of this tagged field.
            ):
                return False
            named.append((key, cached, offset, start))
        if not self._sessions.advance(session, session_epoch, now.mono):
            return False

        for key, cached, offset, start in named:
            session.dirty[key] = cached
            cached.partition.fetch_offset = offset
            cached.partition.log_start_offset = start
            if self.repeats_high_watermarks:
                cached.high_watermark = -1  # This means that none was sent.
        self._body.session_epoch = session_epoch
        served = self._served
        self.call = call = Call(
            connection, FETCH, served.version, correlation_id, self.call.client_id, self._body, len(frame), now.mono
        )
        call.pool = self._pool
        connection.begin(call, out)
        served.calls_until_timed -= 1
        if not served.calls_until_timed:
            connection.time(served, call, self._metric_name)
        self.begin(now, out)
        return True

    def slot_of(self, key: Key, cached: CachedPartition) -> Slot | None:
        """Return the slot of a partition if the reader's position in it is *ordinary*, and otherwise None.

        A position is ordinary if it has a slot (see `new_slot`), if it lies after the first record and within the
        written records of a leader that still serves and is not throttled, if the reader may read those records, and if
        the last response had the current log start offset and no error.
        """
        slot = cached.slot
        if slot is None or slot.leader.failure is not None:
            replica = self.broker.replicas.by_partition.get(TopicPartition(key[1], key[2]))
            is_plain = cached.partition.partition_max_bytes > 0 and cached.partition.high_watermark == INT64_MAX
            cached.slot = None
            if is_plain and isinstance(replica, Leader) and replica.failure is None:
                cached.slot = self.new_slot(replica, cached)
            slot = cached.slot
            if slot is None:
                return None
        leader = slot.leader
        log = leader.log
        if leader.throttle is not None or log.quarantined or cached.last_error:
            return None
        if self.checks_topics and not self.broker.authorizer.allows(self.call.session, _READ, _TOPIC, leader.name):
            return None
        start = log.start if log.tier is None else log.earliest
        return slot if start == cached.start and log.start < cached.partition.fetch_offset <= log.written else None

    def respond_or_wait(self, has_records: bool, now: Now, out: Out) -> None:
        """Go on with a fetch whose positions are all ordinary, and whose partitions without records are watched."""
        if has_records:
            if self.respond(out):
                return
        elif self.session.cached and self.broker.park(self.call, self, self.begin_wait(now)):
            self.session.waiting[self] = None
            return
        self.general().begin(now, out)

    # The response ------------------------------------------------------------------------------------------------

    def respond(self, out: Out) -> bool:
        """Send the new records and high watermarks of all changed partitions. Return False, with nothing changed, if
        that needs the general path."""
        session, call = self.session, self.call
        found = self._find_records()
        if found is None:
            return False
        topics: dict[bytes, list[SentResult]] = {}
        for key, cached, (leader, watched, progress, traffic), records in found:
            log, high_watermark = leader.log, leader.high_watermark
            log.traffic.fetches += 1
            if records is not None or high_watermark != cached.high_watermark:
                cached.high_watermark = high_watermark
                result = (key[2], high_watermark, log.last_stable_offset(high_watermark), cached.start, records)
                topics.setdefault(key[1], []).append(result)
            if records is not None:
                session.move_to_end(key)
                traffic.bytes_out += records.size
                if progress is None:  # The reader is a consumer.
                    leader.consumed(call.session.conn, call.received)
                    if self._audit is not None and (call.session.principal, leader.name) not in self._audit.reads:
                        self._audit.read(call, leader.name, out)
            elif progress is None:
                offset = cached.partition.fetch_offset
                if offset == high_watermark or (
                    offset < high_watermark and log.rebuild is None
                ):  # See `is_up_to_date`.
                    session.mark_up_to_date(key, watched)
            elif high_watermark == cached.partition.fetch_offset and progress.session is session:
                session.mark_up_to_date(key, watched)
        self._send(topics, out)
        return True

    def _send(self, topics: dict[bytes, list[SentResult]], out: Out) -> None:
        call = self.call
        self.broker.unpark(call)
        throttle_time_ms = _charge(call, topics, out) if call.response_hooks else 0
        frame = pack_response(call.correlation_id, self.session.id, topics, self.reads_committed, throttle_time_ms)
        call.session.finish(call, frame, out)

    def _find_records(self) -> list[Found] | None:
        """Return the changed partitions. The result is None unless some have records for the reader, and all those
        records are `newest_batches` and fit into the response."""
        dirty = self.session.dirty
        if len(dirty) >= COUNT_MAX:
            return None
        since = self.call.received - self.broker.limits.fetch_trust_ms * MS
        bytes_left = self._bytes_max
        found: list[Found] = []
        for key, cached in dirty.items():
            slot = self.slot_of(key, cached)
            if slot is None:
                return None
            log, offset = slot.leader.log, cached.partition.fetch_offset
            end = visible_end(slot.leader, self.reads_committed) if slot.progress is None else log.written
            records = None
            if offset < end:
                records = newest_batches(log, cached.partition, end, since, self.reads_committed)
                if records is None or records.size >= bytes_left:
                    return None
                bytes_left -= records.size
            found.append((key, cached, slot, records))
        return found if bytes_left < self._bytes_max else None

    # Waiting: the methods of `SessionFetch` and `Parked` ---------------------------------------------------------

    def poke(self, partition: TopicPartition, out: Out) -> None:
        """Respond, because a partition has new records. If it has changed in another way, the general path decides."""
        del self.session.waiting[self]
        if not (self.is_admitted(self.call.session) and self.respond(out)):
            self._hand_over().poke(partition, out)

    def expire(self, now: Now, out: Out) -> None:
        """Respond without records, because `max_wait_ms` has passed."""
        session, call = self.session, self.call
        if session.dirty or not self.is_admitted(call.session):
            self._hand_over().expire(now, out)
            return
        session.waiting.pop(self, None)
        self._send({}, out)

    def supersede(self, out: Out) -> None:
        """Respond without records, because the next fetch of the session has arrived."""
        self._hand_over().supersede(out)

    def abandon(self, out: Out) -> None:
        """Stop waiting, because the connection has closed."""
        self.session.waiting.pop(self, None)

    # The general path --------------------------------------------------------------------------------------------

    def general(self) -> FetchCall:
        """Return the current fetch as the general path represents it."""
        self.call.response_hooks += self._response_hooks
        return FetchCall(self.broker, self.call, self.session, incremental=True, view=self.view())

    def _hand_over(self) -> FetchCall:
        """Let the general path wait in the place of this object, until the same deadline."""
        fetching = self.general()
        self.session.waiting.pop(self, None)
        self.broker.park(self.call, fetching, None)
        fetching.listen()
        return fetching


def _charge(call: Call, topics: dict[bytes, list[SentResult]], out: Out) -> int:
    """Show the records of a response to the hooks that quotas have put on its call, and return the throttle time."""
    responses = []
    for topic_id, results in topics.items():
        partitions = [
            PartitionData(partition_index=index, records=(records,))
            for index, *_, records in results
            if records is not None
        ]
        responses.append(FetchableTopicResponse(topic_id=topic_id, partitions=tuple(partitions)))
    response = FetchResponse(responses=tuple(responses))
    for hook in call.response_hooks:
        hook(call, response, out)
    return response.throttle_time_ms
