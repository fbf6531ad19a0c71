"""ShareFetch and ShareAcknowledge (KIP-932): acknowledge records, then acquire others.

Knows: the budgets of a fetch, and what makes it wait.  Does not know: the states of records (`shares.flight`).
Invariant: an acknowledgement succeeds only when it is stored.  A record that another leader may have finished before
the request arrived is acquired only after the proof that there was none.  A call is answered exactly once.

A call works in turns, on one page of its partitions at a time.  The records of a response are all of one page.
"""

from collections import deque
from collections.abc import Sequence
from typing import Any, Final

from odradek.core.broker import Broker
from odradek.core.connections.session import Call
from odradek.core.coordinator.consumers.schema import Place
from odradek.core.coordinator.groups.epochs import STRING_BYTES_MAX
from odradek.core.coordinator.shares.heartbeats import MEMBER_ID_CHARS_MAX
from odradek.core.errors import ErrorCode, Refused
from odradek.core.log.log import Slice
from odradek.core.machine import Out
from odradek.core.requests.new_leaders import name_leaders
from odradek.core.requests.share_groups import check_shares
from odradek.core.security.acl import Operation, ResourceType
from odradek.core.shares.flight import GAP, REJECT, RENEW
from odradek.core.shares.partition import SharePartition, ShareWish
from odradek.core.shares.sessions import CLOSING, OPENING, ShareSession
from odradek.core.types import MS, Instant, Now, Offset, TopicId
from odradek.core.wire import share as wire
from odradek.core.wire.schema import maker
from odradek.core.work import Sliced, Task

SHARE_FETCH: Final = 78
RECORD_LIMIT: Final = 1
"""The acquire mode in which a response never has more than MaxRecords (KIP-1206)."""

STORE_MS: Final = 5_000
"""How long a call waits for the share coordinator, or for a read, whatever its MaxWaitMs."""

TURN_MS: Final = 200
"""How long a partition that waits for the same keeps the next ones of the fetch waiting."""

ACKNOWLEDGED_MAX: Final = 100_000
"""Batches and types of acknowledgement in one request."""

NARROW_MAX: Final = 16
"""A call with more partitions goes on in its next turn, once for all that have news: it looks at whole pages."""

PAGE_MAX: Final = 200
"""Partitions that are looked at together.  A session with more does not wait for MinBytes."""

LOOK_WORK, CHANGE_WORK, BATCH_WORK = 8, 40, 5
"""For a look at a partition; for loading it, acquiring or acknowledging; for each type in an acknowledgement."""

WITHHELD: Final = "The leader cannot deliver now: the share coordinator, or a read of the log, does not answer."

LASTING_ERRORS: Final = (
    ErrorCode.TOPIC_AUTHORIZATION_FAILED,
    ErrorCode.UNKNOWN_TOPIC_ID,
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
)
"""Errors of a partition that its next fetch will have again.  As in Kafka, the fetch still waits for records of the
other partitions: a client that keeps the partition in its session would otherwise fetch without a pause."""

_data = maker(wire.ShareFetchResponsePartitionData)
_acquired = maker(wire.AcquiredRecords)
_NO_LEADER: Final = wire.ShareFetchResponseLeaderIdAndEpoch()


class ShareCall:
    """One request (see `work.Task`).  `results` are its partitions as a ShareFetch answers them.  `named` are those
    that are not acknowledged yet.  `unsaved`: the share partitions whose acknowledgements wait for a question.  `seen`:
    for each share partition that was looked at, the number of the next question then, and how far its log was written.
    `registered`: those in whose queues the call may be, each with its page.  `unproven`: those that lack a proof.

    `pages` are the partitions of the session, and `due` the pages to look at.  `busy` has, by page, the partitions that
    wait for a question or a read.  Until `turn_ends` only the page `holder` may deliver.

    `ending` releases the records of a session that this call has closed.  The answer waits for it, so that the next
    request of the connection finds them available.
    """

    __slots__ = (
        "broker", "busy", "call", "due", "ending", "failed", "holder", "limit", "named", "pages", "partial", "queued",
        "registered", "results", "seen", "session", "turn_ends", "unproven", "unsaved", "until", "used",
    )  # fmt: skip

    def __init__(
        self, broker: Broker, call: Call, session: ShareSession, named: dict[Place, list[Any]], now: Now
    ) -> None:
        body = call.body
        fetches = call.api_key == SHARE_FETCH and body.share_session_epoch != CLOSING and body.max_records > 0
        self.broker = broker
        self.call = call
        self.session = session
        self.named: deque[tuple[Place, list[Any]]] | None = deque(named.items())
        wanted = list(session.wanted) if fetches else []
        self.pages = [wanted[at : at + PAGE_MAX] for at in range(0, len(wanted), PAGE_MAX)]
        self.due = dict.fromkeys(range(len(self.pages)))
        self.busy: dict[int, dict[SharePartition, None]] = {}
        self.holder: int | None = None
        self.queued = self.failed = False
        self.partial: Sliced[Any] | None = None
        self.ending: Task | None = None
        self.until: Instant = now.mono + (max(0, body.max_wait_ms) if fetches else 0) * MS
        self.limit: Instant = max(self.until, now.mono + STORE_MS * MS)
        self.turn_ends: Instant | None = None
        self.results: dict[Place, wire.ShareFetchResponsePartitionData] = {}
        self.unsaved: dict[SharePartition, int] = {}
        self.seen: dict[SharePartition, tuple[int, Offset]] = {}
        self.used: dict[Place, SharePartition] = {}
        """The share partitions of this call.  Unlike its session, the call keeps those that have ended."""
        self.registered: dict[SharePartition, int] = {}
        self.unproven: dict[SharePartition, None] = {}

    def result(self, place: Place) -> wire.ShareFetchResponsePartitionData:
        """The entry of a partition in the response."""
        if place not in self.results:
            self.results[place] = _data(partition_index=place[1], current_leader=_NO_LEADER, records=b"")
        return self.results[place]

    def _use(self, place: Place, now: Now, out: Out) -> tuple[SharePartition, int]:
        """The right is checked each time: a session keeps its partitions when an ACL is deleted."""
        broker = self.broker
        if not self.session.is_open:
            raise Refused(ErrorCode.INVALID_RECORD_STATE, "The share session has ended.")
        if broker.authorizer.enabled and (topic := broker.topics_by_id.get(place[0])) is not None:  # noqa: SIM102
            if not broker.authorizer.admits(self.call, Operation.READ, ResourceType.TOPIC, topic.name, out):
                raise Refused(ErrorCode.TOPIC_AUTHORIZATION_FAILED)
        known = self.used.get(place)
        if known is not None and known.failure not in (None, ErrorCode.FENCED_STATE_EPOCH):
            raise Refused(known.failure or ErrorCode.NOT_LEADER_OR_FOLLOWER)
        partition, number = broker.shares.sessions.use(self.session, place)
        self.used[place] = partition
        if partition.leader.failure is not None:
            raise Refused(partition.leader.failure)
        if partition not in self.seen:
            self.seen[partition] = (partition.begun + 1, partition.leader.log.written)
            partition.refresh(now, out)
            broker.turns.left -= CHANGE_WORK * (partition.flight is None)
        return partition, number

    def _acknowledge(self, place: Place, batches: Sequence[Any], now: Now, out: Out) -> None:
        result = self.result(place)
        self.broker.turns.left -= LOOK_WORK
        if not batches:
            return
        self.broker.turns.left -= CHANGE_WORK + BATCH_WORK * sum([len(it.acknowledge_types) for it in batches])
        try:
            _check_batches(batches, self.call.body.is_renew_ack)
            partition, _ = self._use(place, now, out)
            if number := partition.acknowledge(self.session.member, batches, now, out):
                self.unsaved[partition] = number
        except Refused as refused:
            result.acknowledge_error_code, result.acknowledge_error_message = refused.code, refused.message

    def go_on(self, now: Now, out: Out) -> None:
        """Answer if that is possible now; otherwise wait."""
        self.broker.turns.begin(now)
        if not self.queued and not self.advance(now, out):
            self._queue()

    def _queue(self) -> None:
        self.queued = True
        self.broker.park(self.call, self, None)
        self.broker.turns.add(self, self)

    def advance(self, now: Now, out: Out) -> bool:
        """Work while the turn lasts.  The task also ends when the call waits."""
        while self.call.answer is None and not self.call.session.closing:
            if self.broker.turns.left <= 0:
                return False
            until = self._step(now, out)
            if until is None or (until > now.mono and not self.broker.park(self.call, self, until)):
                self._answer(out)
            elif until > now.mono:
                break
        if self.call.session.closing:
            self.abandon(out)
        self.queued = False
        return True

    def _step(self, now: Now, out: Out) -> Instant | None:
        """Returns until when to wait, which is now if there is more to do; None to answer."""
        if self.named is not None:
            while self.named:
                if self.broker.turns.left <= 0:
                    return now.mono
                self._acknowledge(*self.named.popleft(), now, out)
            self.named = None
            if self.call.body.share_session_epoch == CLOSING:
                self.ending = self.broker.shares.sessions.close(self.session, now, out)
        elif self.ending is not None and self.ending.advance(now, out):
            self.ending = None
        if self.ending is not None:
            return now.mono
        if self.unsaved and self._waits_for_store(now):
            return self.limit
        self._give_up_store()
        return self._collect(now, out) if self.pages and self.session.wanted else None

    def expire(self, now: Now, out: Out) -> None:
        """A time of waiting is over."""
        self.due |= dict.fromkeys([0, *self.busy] if self.pages else ())
        self.go_on(now, out)

    def offered(self, partition: SharePartition, now: Now, out: Out) -> None:
        """See `ShareWaiter`."""
        self._mark(partition, now)
        self.go_on(now, out)

    def resume(self, partition: SharePartition, now: Now, out: Out) -> None:
        """See `ShareWaiter`."""
        self._mark(partition, now)
        if len(self.seen) <= NARROW_MAX:
            self.go_on(now, out)
        elif not self.queued and self.call.answer is None:
            self._queue()

    def _mark(self, partition: SharePartition, now: Now) -> None:
        if self.pages and now.mono < self.limit:
            self.due[self.registered.get(partition, 0)] = None

    def _waits_for_store(self, now: Now) -> bool:
        """It waits for one partition at a time."""
        for partition, number in list(self.unsaved.items()):
            if partition.proven < number and partition.failure is None:
                if now.mono >= self.limit:
                    continue
                partition.expecting[self] = None
                self.registered[partition] = 0
                return True
            del self.unsaved[partition]
            if partition.proven < number:
                fenced = partition.failure is ErrorCode.FENCED_STATE_EPOCH
                code = ErrorCode.NOT_LEADER_OR_FOLLOWER if fenced else partition.failure
                self.result(partition.key[1:]).acknowledge_error_code = code or 0
        return False

    def _give_up_store(self) -> None:
        for partition, number in self.unsaved.items():
            if partition.proven < number:
                self.result(partition.key[1:]).acknowledge_error_code = ErrorCode.REQUEST_TIMED_OUT
        self.unsaved.clear()

    def _collect(self, now: Now, out: Out) -> Instant | None:
        """Acquire what the next page has.  Returns as `_step` does."""
        page = self._next_page(now)
        if page is not None and self._serve(page, now, out):
            return None
        if self._next_page(now) is not None:
            return now.mono
        overdue = now.mono >= self.until
        ends_early = self.failed or self._has_only_errors()
        if (ends_early and not self._holds(now)) or now.mono >= self.limit or (overdue and not self.busy):
            self._name_withheld(now)
            return None
        until = self.limit if overdue else self.until
        return until if self.turn_ends is None or self.turn_ends <= now.mono else min(until, self.turn_ends)

    def _has_only_errors(self) -> bool:
        wanted = self.session.wanted
        return len(self.results) >= len(wanted) and all(
            partition in self.results and self.results[partition].error_code for partition in wanted
        )

    def _holds(self, now: Now) -> bool:
        """Whether records wait for a proof or a read, and keep their turn.  An error waits with them: each fetch needs
        a new proof, so an error that lasts would starve them."""
        return self.holder is not None and now.mono < min(self.turn_ends or 0, self.limit)

    def _next_page(self, now: Now) -> int | None:
        if self._holds(now):
            return self.holder if self.holder in self.due else None
        return next(iter(self.due), None)

    def _serve(self, page: int, now: Now, out: Out) -> bool:
        """Returns whether there is something to send.  If not, the call waits for the partitions of this page."""
        del self.due[page]
        places = [place for place in self.pages[page] if place in self.session.wanted]
        self.broker.turns.left -= LOOK_WORK * (1 + len(places))
        offers, busy = self._offers(places, now, out)
        takes = offers and (now.mono >= self.until or self.failed or len(self.pages) > 1 or self._has_enough(offers))
        if takes and self._acquire(offers, busy, now, out):
            return True
        self.holder = page if any(partition in busy for partition in offers) else None
        self.busy.pop(page, None)
        if busy:
            self.busy[page] = busy
        usable = [place for place in places if place not in self.results or not self.results[place].error_code]
        for partition, _ in filter(None, map(self.session.used.get, usable)):
            partition.waiting[self], self.registered[partition] = None, page
        for partition in busy:
            partition.expecting[self] = None
        return False

    def _offers(
        self, places: list[Place], now: Now, out: Out
    ) -> tuple[dict[SharePartition, Offset], dict[SharePartition, None]]:
        """The partitions that have records, each with the first; and those that wait for a question."""
        offers, busy = {}, dict[SharePartition, None]()
        for place in places:
            if place in self.results and self.results[place].error_code:
                continue  # A client ignores records that come with an error.
            try:
                partition, number = self._use(place, now, out)
            except Refused as refused:
                result = self.result(place)
                self.failed |= refused.code not in LASTING_ERRORS
                result.error_code, result.error_message = refused.code, refused.message
                continue
            pick = partition.pick(1, now, out)
            asked_next, written = self.seen[partition]
            if pick is not None:
                offers[partition] = pick.first
                if pick.first < written and partition.leader.followers is not None:
                    number = max(number, asked_next)
            if partition.proven < number:
                partition.need(number, now, out)
                self.unproven[partition] = None
                if partition.trouble is None:
                    busy[partition] = None
                else:
                    offers.pop(partition, None)
            elif self.unproven:
                self.unproven.pop(partition, None)
        return offers, busy

    def _name_withheld(self, now: Now) -> None:
        """An empty response without an error says that the queue is empty.  Every client fetches again after
        KAFKA_STORAGE_ERROR; Java's stops at an error of a coordinator."""
        withheld = [partition for partition in self.unproven if partition.trouble is not None]
        if now.mono >= self.limit:
            withheld += [partition for busy in self.busy.values() for partition in busy]
        for partition in withheld:
            result = self.result(partition.key[1:])
            if partition.trouble is ErrorCode.INVALID_REQUEST:
                result.error_code = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
            elif not result.error_code:
                result.error_code, result.error_message = ErrorCode.KAFKA_STORAGE_ERROR, WITHHELD

    def _has_enough(self, offers: dict[SharePartition, Offset]) -> bool:
        left = self.call.body.min_bytes
        if left <= 1:
            return True
        for partition, first in offers.items():
            log = partition.leader.log
            found = None if log.quarantined or first < log.start else log.read(first, left, partition.end, True)
            left -= found.size if isinstance(found, Slice) and found.next >= partition.end else left
            if left <= 0:
                return True
        return False

    def _acquire(
        self, offers: dict[SharePartition, Offset], busy: dict[SharePartition, None], now: Now, out: Out
    ) -> bool:
        """Returns whether there is something to send.  A partition that is served, or cannot be read, goes to the end
        of the session, and one that is busy keeps its turn for a while: so none is starved."""
        broker, body, wanted = self.broker, self.call.body, self.session.wanted
        records, size, served = body.max_records, min(body.max_bytes, broker.limits.fetch_bytes_max), False
        since = self.call.received - broker.limits.fetch_trust_ms * MS
        for partition in offers:
            place, exact = partition.key[1:], body.share_acquire_mode == RECORD_LIMIT
            wish = ShareWish(self.session.member, records, max(0, size), exact, not served, since)
            broker.turns.left -= CHANGE_WORK
            try:
                found = None if partition in busy else partition.deliver(wish, now, out)
            except Refused as refused:
                self.result(place).error_code = refused.code
                wanted[place] = wanted.pop(place)
                return True
            if found is not None:
                self._take(partition, found)
                wanted[place] = wanted.pop(place)
                records -= sum([after - first for first, after, _ in found.acquired])
                size, served = size - found.size, True
            elif partition in busy or partition.reading.asked is not None:
                busy[partition] = None
                self.turn_ends = self.turn_ends or now.mono + TURN_MS * MS
                if now.mono < self.turn_ends:
                    break
            if served and (records <= 0 or size <= 0):
                break
        return served

    def _take(self, partition: SharePartition, found: Any) -> None:
        result = self.result(partition.key[1:])
        result.records = found.slices
        result.acquired_records = tuple(
            [_acquired(first_offset=at, last_offset=after - 1, delivery_count=n) for at, after, n in found.acquired]
        )
        self.broker.shares.delivered += sum([after - first for first, after, _ in found.acquired])
        traffic = self.broker.topics_by_id[partition.key.topic_id].traffic
        traffic.fetches += 1
        traffic.bytes_out += found.size

    def abandon(self, out: Out) -> None:
        """Stop waiting."""
        for partition in self.registered:
            partition.waiting.pop(self, None)
            partition.expecting.pop(self, None)

    def _answer(self, out: Out) -> None:
        broker, call = self.broker, self.call
        broker.unpark(call)
        self.abandon(out)
        self._give_up_store()
        response, topic, leader, endpoint = _FETCHED if call.api_key == SHARE_FETCH else _ACKNOWLEDGED
        topics: dict[TopicId, list[Any]] = {}
        refused = []
        for (topic_id, index), fetched in self.results.items():
            result: Any = fetched
            if call.api_key != SHARE_FETCH:
                code, why = fetched.acknowledge_error_code, fetched.acknowledge_error_message
                result = wire.ShareAcknowledgeResponsePartitionData(
                    partition_index=index, error_code=code, error_message=why
                )
            topics.setdefault(topic_id, []).append(result)
            if result.error_code:
                refused.append((broker.topics_by_id.get(topic_id), index, result))
        body = response(
            acquisition_lock_timeout_ms=broker.shares.settings_of(self.session.group).lock_ms,
            responses=tuple([topic(topic_id=it, partitions=tuple(those)) for it, those in topics.items()]),
            node_endpoints=name_leaders(broker, call.session, refused, leader, endpoint) if refused else (),
        )
        broker.reply(call, body, out)


_FETCHED: Final[tuple[Any, ...]] = (
    maker(wire.ShareFetchResponse),
    maker(wire.ShareFetchableTopicResponse),
    wire.ShareFetchResponseLeaderIdAndEpoch,
    wire.ShareFetchResponseNodeEndpoint,
)
_ACKNOWLEDGED: Final[tuple[Any, ...]] = (
    wire.ShareAcknowledgeResponse,
    wire.ShareAcknowledgeTopicResponse,
    wire.ShareAcknowledgeResponseLeaderIdAndEpoch,
    wire.ShareAcknowledgeResponseNodeEndpoint,
)
"""The classes of a response, of its topics, of a leader, and of an endpoint."""


class LateRefusal:
    """The refusal of a session for which there is no room.  It waits for MaxWaitMs, as in Kafka: clients ask again at
    once."""

    __slots__ = ("body", "broker", "call")

    def __init__(self, broker: Broker, call: Call, body: Any) -> None:
        self.broker = broker
        self.call = call
        self.body = body

    def expire(self, now: Now, out: Out) -> None:
        """Answer."""
        self.broker.unpark(self.call)
        self.broker.reply(self.call, self.body, out)

    def abandon(self, out: Out) -> None:
        """The connection closed."""


def _check_batches(batches: Sequence[Any], may_renew: bool) -> None:
    last, highest = -1, RENEW if may_renew else REJECT
    for batch in batches:
        types, count = batch.acknowledge_types, batch.last_offset - batch.first_offset + 1
        if batch.first_offset <= last or count < 1:
            raise Refused(ErrorCode.INVALID_REQUEST, "The batches of acknowledgements must ascend, and not overlap.")
        if len(types) not in (1, count):
            raise Refused(ErrorCode.INVALID_REQUEST, "A batch has one type of acknowledgement, or one for each offset.")
        if min(types) < GAP or max(types) > highest:
            raise Refused(
                ErrorCode.INVALID_REQUEST, "A type of acknowledgement is unknown, or RENEW without IsRenewAck."
            )
        last = batch.last_offset


def _named(broker: Broker, body: Any) -> dict[Place, list[Any]]:
    """The partitions of a request, each with its acknowledgements.  Raises `Refused` for a malformed request."""
    group, member = body.group_id, body.member_id
    if not group or not member or len(member) > MEMBER_ID_CHARS_MAX or len(group.encode()) > STRING_BYTES_MAX:
        raise Refused(
            ErrorCode.INVALID_REQUEST, f"It needs a GroupId, and a MemberId of 1 to {MEMBER_ID_CHARS_MAX} characters."
        )
    lists = (*body.topics, *getattr(body, "forgotten_topics_data", ()))
    if sum([1 + len(topic.partitions) for topic in lists]) > 2 * broker.limits.fetch_partitions_max:
        raise Refused(ErrorCode.INVALID_REQUEST, "The request names too many partitions.")
    named: dict[Place, list[Any]] = {}
    count = 0
    for topic in body.topics:
        for one in topic.partitions:
            named.setdefault((topic.topic_id, one.partition_index), []).extend(one.acknowledgement_batches)
            count += sum([1 + len(batch.acknowledge_types) for batch in one.acknowledgement_batches])
    if count > ACKNOWLEDGED_MAX:
        raise Refused(ErrorCode.INVALID_REQUEST, f"A request has at most {ACKNOWLEDGED_MAX} acknowledgements.")
    return named


def _session_of(broker: Broker, call: Call, named: dict[Place, list[Any]], now: Now, out: Out) -> ShareSession:
    body, sessions, fetches = call.body, broker.shares.sessions, call.api_key == SHARE_FETCH
    if fetches and body.is_renew_ack and (body.max_wait_ms or body.min_bytes or body.max_bytes or body.max_records):
        raise Refused(ErrorCode.INVALID_REQUEST, "With IsRenewAck, MaxWaitMs, MinBytes, MaxBytes and MaxRecords are 0.")
    if fetches and not 0 <= body.share_acquire_mode <= RECORD_LIMIT:
        raise Refused(ErrorCode.INVALID_REQUEST, f"ShareAcquireMode {body.share_acquire_mode} is unknown.")
    if body.share_session_epoch != OPENING:
        session = sessions.continued(body.group_id, body.member_id, body.share_session_epoch)
    elif not fetches:
        raise Refused(ErrorCode.INVALID_SHARE_SESSION_EPOCH)
    elif any(named.values()):
        raise Refused(ErrorCode.INVALID_REQUEST, "The first request of a share session cannot acknowledge records.")
    else:
        session = sessions.open(body.group_id, body.member_id, call.session.conn)
    if fetches and body.share_session_epoch != CLOSING:
        forgotten = [(topic.topic_id, index) for topic in body.forgotten_topics_data for index in topic.partitions]
        try:
            sessions.change(session, named, forgotten)
        except Refused:
            sessions.close(session, now, out)
            raise
    return session


def serve(broker: Broker, call: Call, now: Now, out: Out) -> None:
    """Answer a ShareFetch (key 78) or ShareAcknowledge (key 79) request."""
    body, is_fetch = call.body, call.api_key == SHARE_FETCH
    try:
        check_shares(broker)
        named = _named(broker, body)
        session = _session_of(broker, call, named, now, out)
    except Refused as refused:
        kind = _FETCHED if is_fetch else _ACKNOWLEDGED
        late = LateRefusal(broker, call, kind[0](error_code=refused.code, error_message=refused.message))
        waits = refused.code is ErrorCode.SHARE_SESSION_LIMIT_REACHED and body.max_wait_ms > 0
        if not (waits and broker.park(call, late, now.mono + body.max_wait_ms * MS)):
            late.expire(now, out)
        return
    ShareCall(broker, call, session, named, now).go_on(now, out)
