"""This module serves ShareFetch and ShareAcknowledge (KIP-932). `core/features/share_partitions/README.md` gives an
overview.

A request goes through these steps; ShareAcknowledge leaves out the third:

1. Apply its acknowledgements, and close the session if the request says so.
2. Wait until the share coordinator has stored the acknowledgements.
3. Acquire records, or wait for some until MaxWaitMs is over.

A deposed leader must not deliver a record that its successor has finished. So a record that another leader may have
finished before the request arrived is acquired only after a later state request to the share coordinator has succeeded.
That success is the proof that there was no successor.

A session may have more partitions than the node can examine in one turn. They are therefore divided into pages, and a
call examines one page at a time. The records of a response are all from one page.

Invariant: an acknowledgement succeeds only when it is stored. A call gets exactly one response.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from enum import Enum, auto
from itertools import batched
from typing import Any, Final

from odradek.core.base.machine import Out
from odradek.core.base.work import Sliced, Task
from odradek.core.connections.refusals import report_refusal
from odradek.core.connections.session import Call
from odradek.core.errors import BoundExceeded, ErrorCode, Refused
from odradek.core.features.groups.handlers.share_handlers import check_shares
from odradek.core.features.groups.modern.epochs import STRING_BYTES_MAX
from odradek.core.features.groups.modern.share.heartbeats import MEMBER_ID_CHARS_MAX
from odradek.core.features.share_partitions.in_flight import GAP, REJECT, RENEW
from odradek.core.features.share_partitions.key import SHARE_PARTITIONS
from odradek.core.features.share_partitions.partition import ShareDelivery, ShareFetchBudget, SharePartition
from odradek.core.features.share_partitions.sessions import CLOSING, OPENING, ShareSession
from odradek.core.kernel.broker import Broker
from odradek.core.log.partition.log import Slice
from odradek.core.requests.fetch.early_end import begin_wait
from odradek.core.requests.new_leaders import name_leaders
from odradek.core.security.acl import Operation, ResourceType
from odradek.core.types import MS, Instant, Now, Offset, TopicId, TopicPartition, made
from odradek.core.wire import share as wire
from odradek.core.wire.schema import maker

SHARE_FETCH: Final = 78
RECORD_LIMIT: Final = 1
"""The acquire mode in which a response never has more than MaxRecords (KIP-1206)."""

STORE_MS: Final = 5_000
"""How long a request may wait for the share coordinator or for a read of the log, regardless of its MaxWaitMs."""

HOLD_MS: Final = 200
"""How long a ShareFetch keeps its later partitions from delivering, in milliseconds, while an earlier partition waits
for the share coordinator or for a read of the log. That keeps the waiting partition from being starved."""

ACKNOWLEDGED_MAX: Final = 100_000
"""The most acknowledgement batches and acknowledge types, counted together, in one request."""

NARROW_MAX: Final = 16
"""The most partitions with which a waiting ShareFetch resumes at once when one of them notifies it. Resuming examines
many partitions, so a request with more is queued in the scheduler instead, and handles all its notifications
together."""

PAGE_MAX: Final = 200
"""The number of partitions in a page: the portion of a share session that a ShareFetch examines at a time. A fetch
whose session has more than one page does not wait for MinBytes."""

LOOK_WORK, CHANGE_WORK, BATCH_WORK = 8, 40, 5
"""Units of work: to examine a partition; to load it, acquire or acknowledge; for each acknowledge type."""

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


ShareRequest = wire.ShareFetchRequest | wire.ShareAcknowledgeRequest


class ShareCallStage(Enum):
    """The steps of a `ShareCall`, in their order."""

    ACKNOWLEDGING = auto()
    """The acknowledgements of the request are being applied."""
    CLOSING = auto()
    """The records of the session that the request has closed are being released."""
    STORING = auto()
    """The call waits until the share coordinator has stored its acknowledgements."""
    ACQUIRING = auto()
    """The call acquires records, or waits for some."""


class ShareCall:
    """One ShareFetch or ShareAcknowledge request in progress. It runs as a task (see `work.Task`)."""

    __slots__ = (
        "at_first_use",
        "broker",
        "busy",
        "call",
        "ending",
        "failed",
        "limit",
        "pages",
        "pages_to_check",
        "partial",
        "queued",
        "registered",
        "reserved_page",
        "reserved_until",
        "results",
        "session",
        "stage",
        "to_acknowledge",
        "unconfirmed",
        "unsaved",
        "until",
        "used",
    )  # fmt: skip

    def __init__(
        self,
        broker: Broker,
        call: Call[ShareRequest],
        session: ShareSession,
        named: dict[TopicPartition, list[wire.AcknowledgementBatch]],
        now: Now,
    ) -> None:
        body = call.body
        fetches = (
            isinstance(body, wire.ShareFetchRequest) and body.share_session_epoch != CLOSING and body.max_records > 0
        )
        self.broker = broker
        self.call: Call[Any] = call
        """The call. Its request is a ShareFetch wherever there are `pages`, which the type checker cannot know."""
        self.session = session
        self.stage = ShareCallStage.ACKNOWLEDGING
        self.to_acknowledge = deque(named.items())
        """The request's partitions whose acknowledgements are not applied yet."""
        self.pages = list(batched(session.wanted, PAGE_MAX)) if fetches else []
        """The partitions of the session, in pages. Empty if the request does not fetch."""
        self.pages_to_check = dict.fromkeys(range(len(self.pages)))
        """The indexes, in `pages`, of the portions of the session's partitions that must still be checked for
        records."""
        self.busy: dict[int, dict[SharePartition, None]] = {}
        """The share partitions that wait for the share coordinator or for a read of the log, by the index of their page
        (portion of the session's partitions)."""
        self.reserved_page: int | None = None
        """The index of a page (portion of the session's partitions) in which a partition has records, but waits for the
        share coordinator or for a read of the log. Until `reserved_until`, only this page may deliver, so that it is
        not starved."""
        self.queued = False
        """Whether the call waits in the node's queue of tasks."""
        self.failed = False
        """Whether a partition has an error that ends the fetch early: one that is not in LASTING_ERRORS."""
        self.partial: Sliced[Any] | None = None
        self.ending: Task | None = None
        """The task that releases the records of a session that this call has closed. The response waits for it, so that
        the next request of the connection finds them available."""
        self.until: Instant = max(now.mono, begin_wait(call, now)) if fetches else now.mono
        """When the wait for records is over."""
        self.limit: Instant = max(self.until, now.mono + STORE_MS * MS)
        """When the call also stops waiting for the share coordinator and for reads."""
        self.reserved_until: Instant | None = None
        """Until when partitions that wait for the share coordinator or for a read of the log keep the other partitions
        from delivering (see `HOLD_MS`)."""
        self.results: dict[TopicPartition, wire.ShareFetchResponsePartitionData] = {}
        """The partitions of the response. They have the form of ShareFetch, also for ShareAcknowledge."""
        self.unsaved: dict[SharePartition, int] = {}
        """The share partitions with acknowledgements to store, each with the number of the write to wait for."""
        self.at_first_use: dict[SharePartition, tuple[int, Offset]] = {}
        """Two values for each share partition, noted when this request first used it: the number that its next request
        to the share coordinator will have, and the offset up to which its log was written."""
        self.used: dict[TopicPartition, SharePartition] = {}
        """The share partitions of this call.  Unlike its session, the call keeps those that have ended."""
        self.registered: dict[SharePartition, int] = {}
        """The share partitions in whose queues the call may be waiting, each with its page."""
        self.unconfirmed: dict[SharePartition, None] = {}
        """The share partitions that cannot deliver until a request to the share coordinator has succeeded, which proves
        that this node was still their leader."""

    def result(self, topic_partition: TopicPartition) -> wire.ShareFetchResponsePartitionData:
        """Return the entry of a partition in the response, and add it if it is missing."""
        if topic_partition not in self.results:
            self.results[topic_partition] = _data(
                partition_index=topic_partition.partition, current_leader=_NO_LEADER, records=b""
            )
        return self.results[topic_partition]

    def _use(self, topic_partition: TopicPartition, now: Now, out: Out) -> tuple[SharePartition, int]:
        """Return the share partition for `topic_partition`, and the number of its request to the share coordinator
        whose success this session must wait for. Raises `Refused`.

        The ACLs are checked each time, because a session keeps its partitions when an ACL is deleted.
        """
        broker = self.broker
        if not self.session.is_open:
            raise Refused(ErrorCode.INVALID_RECORD_STATE, "The share session has ended.")
        topic_id = topic_partition.topic_id
        if broker.authorizer.enabled and (topic := broker.topics_by_id.get(topic_id)) is not None:  # noqa: SIM102
            if not broker.authorizer.admits(self.call, Operation.READ, ResourceType.TOPIC, topic.name, out):
                raise Refused(ErrorCode.TOPIC_AUTHORIZATION_FAILED)
        known = self.used.get(topic_partition)
        if known is not None and known.failure not in (None, ErrorCode.FENCED_STATE_EPOCH):
            raise Refused(known.failure or ErrorCode.NOT_LEADER_OR_FOLLOWER)
        partition, number = SHARE_PARTITIONS.of(broker).sessions.use(self.session, topic_partition)
        self.used[topic_partition] = partition
        if partition.leader.failure is not None:
            raise Refused(partition.leader.failure)
        if partition not in self.at_first_use:
            self.at_first_use[partition] = (partition.last_request_sent + 1, partition.leader.log.written)
            partition.refresh(now, out)
            broker.scheduler.left -= CHANGE_WORK * (partition.in_flight_records is None)
        return partition, number

    def _acknowledge(
        self, topic_partition: TopicPartition, batches: Sequence[wire.AcknowledgementBatch], now: Now, out: Out
    ) -> None:
        result = self.result(topic_partition)
        self.broker.scheduler.left -= LOOK_WORK
        if not batches:
            return
        self.broker.scheduler.left -= CHANGE_WORK + BATCH_WORK * sum(
            [len(batch.acknowledge_types) for batch in batches]
        )
        try:
            _check_batches(batches, self.call.body.is_renew_ack)
            partition, _ = self._use(topic_partition, now, out)
            if number := partition.acknowledge(self.session.member, batches, now, out):
                self.unsaved[partition] = number
        except Refused as refused:
            result.acknowledge_error_code, result.acknowledge_error_message = refused.code, refused.message

    def proceed(self, now: Now, out: Out) -> None:
        """Continue the call: send the response if that is possible now, otherwise wait."""
        self.broker.scheduler.begin(now)
        if not self.queued and not self.advance(now, out):
            self._queue()

    def _queue(self) -> None:
        self.queued = True
        self.broker.park(self.call, self, None)
        self.broker.scheduler.add(self, self)

    def advance(self, now: Now, out: Out) -> bool:
        """Work while the turn lasts. Returns False if the turn ended first; True if the call has responded, or
        waits."""
        while self.call.response is None and not self.call.session.closing:
            if self.broker.scheduler.left <= 0:
                return False
            until = self._step(now, out)
            if until is None or (until > now.mono and not self.broker.park(self.call, self, until)):
                self._respond(out)
            elif until > now.mono:
                break
        if self.call.session.closing:
            self.abandon(out)
        self.queued = False
        return True

    def _step(self, now: Now, out: Out) -> Instant | None:
        """Do the next slice of work. Returns the time to wait until (now, if there is more to do), or None to
        respond."""
        if self.stage is ShareCallStage.ACKNOWLEDGING:
            while self.to_acknowledge:
                if self.broker.scheduler.left <= 0:
                    return now.mono
                self._acknowledge(*self.to_acknowledge.popleft(), now, out)
            if self.call.body.share_session_epoch == CLOSING:
                self.ending = SHARE_PARTITIONS.of(self.broker).sessions.close(self.session, now, out)
            self.stage = ShareCallStage.STORING if self.ending is None else ShareCallStage.CLOSING
        elif self.stage is ShareCallStage.CLOSING:
            assert self.ending is not None
            if self.ending.advance(now, out):
                self.stage = ShareCallStage.STORING
        if self.stage is ShareCallStage.CLOSING:
            return now.mono
        if self.stage is ShareCallStage.STORING:
            if self.unsaved and self._waits_for_store(now):
                return self.limit
            self._time_out_acknowledgements()
            self.stage = ShareCallStage.ACQUIRING
        return self._collect(now, out) if self.pages and self.session.wanted else None

    def expire(self, now: Now, out: Out) -> None:
        """Continue the call, because one of its deadlines has passed."""
        self.pages_to_check |= dict.fromkeys([0, *self.busy] if self.pages else ())
        self.proceed(now, out)

    def shorten_wait(self, until: Instant) -> None:
        """End the wait for records at `until` (see `ConsumerFetch`)."""
        if until < self.until:
            self.until = until
            if not self.queued:  # Otherwise the call sets its timer when it has had its turn.
                self.broker.timers.set(self.call, until)

    def records_available(self, partition: SharePartition, now: Now, out: Out) -> None:
        """Continue the call, because a partition has records (see `ShareWaiter`)."""
        self._mark(partition, now)
        self.proceed(now, out)

    def resume(self, partition: SharePartition, now: Now, out: Out) -> None:
        """Continue the call, because what it waited for in a partition has ended (see `ShareWaiter`)."""
        self._mark(partition, now)
        if len(self.at_first_use) <= NARROW_MAX:
            self.proceed(now, out)
        elif not self.queued and self.call.response is None:
            self._queue()

    def _mark(self, partition: SharePartition, now: Now) -> None:
        if self.pages and now.mono < self.limit:
            self.pages_to_check[self.registered.get(partition, 0)] = None

    def _waits_for_store(self, now: Now) -> bool:
        """Return whether acknowledgements are still being stored. The call waits for one partition at a time."""
        for partition, number in list(self.unsaved.items()):
            if partition.last_request_confirmed < number and partition.failure is None:
                if now.mono >= self.limit:
                    continue
                partition.awaiting_completion[self] = None
                self.registered[partition] = 0
                return True
            del self.unsaved[partition]
            if partition.last_request_confirmed < number:
                fenced = partition.failure is ErrorCode.FENCED_STATE_EPOCH
                code = ErrorCode.NOT_LEADER_OR_FOLLOWER if fenced else partition.failure
                self.result(partition.key.topic_partition).acknowledge_error_code = code or 0
        return False

    def _time_out_acknowledgements(self) -> None:
        for partition, number in self.unsaved.items():
            if partition.last_request_confirmed < number:
                self.result(partition.key.topic_partition).acknowledge_error_code = ErrorCode.REQUEST_TIMED_OUT
        self.unsaved.clear()

    def _collect(self, now: Now, out: Out) -> Instant | None:
        """Acquire records from the next page (portion of the session's partitions). Returns the time to wait until,
        which is now if there is more to do, or None if the response is to be sent."""
        if not self.broker.authorizer.allows(self.call.session, Operation.READ, ResourceType.GROUP, self.session.group):
            return None  # The response becomes a refusal (`Need.until_response`), so it must not lock records.
        page = self._next_page(now)
        if page is not None and self._serve(page, now, out):
            return None
        if self._next_page(now) is not None:
            return now.mono
        overdue = now.mono >= self.until
        ends_early = self.failed or self._has_only_errors()
        if (ends_early and not self._is_reserved(now)) or now.mono >= self.limit or (overdue and not self.busy):
            self._report_withheld(now)
            return None
        until = self.limit if overdue else self.until
        return (
            until if self.reserved_until is None or self.reserved_until <= now.mono else min(until, self.reserved_until)
        )

    def _has_only_errors(self) -> bool:
        wanted = self.session.wanted
        return len(self.results) >= len(wanted) and all(
            partition in self.results and self.results[partition].error_code for partition in wanted
        )

    def _is_reserved(self, now: Now) -> bool:
        """Return whether the fetch is still reserved for the page (portion of its partitions) `reserved_page`, whose
        records wait for the share coordinator or for a read of the log.

        Meanwhile the fetch does not even end for an error of another partition. Each new fetch must wait for the share
        coordinator again, so a lasting error would otherwise keep these records from ever being delivered.
        """
        return self.reserved_page is not None and now.mono < min(self.reserved_until or 0, self.limit)

    def _next_page(self, now: Now) -> int | None:
        if self._is_reserved(now):
            return self.reserved_page if self.reserved_page in self.pages_to_check else None
        return next(iter(self.pages_to_check), None)

    def _serve(self, page: int, now: Now, out: Out) -> bool:
        """Acquire records from the partitions in `pages[page]`, and return whether there is something to send. If not,
        register with these partitions, to be notified when they can deliver."""
        del self.pages_to_check[page]
        topic_partitions = [
            topic_partition for topic_partition in self.pages[page] if topic_partition in self.session.wanted
        ]
        self.broker.scheduler.left -= LOOK_WORK * (1 + len(topic_partitions))
        first_offsets, busy = self._find_records(topic_partitions, now, out)
        takes = first_offsets and (
            now.mono >= self.until or self.failed or len(self.pages) > 1 or self._has_enough(first_offsets)
        )
        if takes and self.call.body.max_bytes > 0 and self._acquire(first_offsets, busy, now, out):
            return True
        self.reserved_page = page if any(partition in busy for partition in first_offsets) else None
        self.busy.pop(page, None)
        if busy:
            self.busy[page] = busy
        usable = [
            topic_partition
            for topic_partition in topic_partitions
            if topic_partition not in self.results or not self.results[topic_partition].error_code
        ]
        for partition, _ in filter(None, map(self.session.used.get, usable)):
            partition.awaiting_records[self], self.registered[partition] = None, page
        for partition in busy:
            partition.awaiting_completion[self] = None
        return False

    def _find_records(
        self, topic_partitions: list[TopicPartition], now: Now, out: Out
    ) -> tuple[dict[SharePartition, Offset], dict[SharePartition, None]]:
        """Return the partitions that have records, with their first offsets, and those that await a state request."""
        first_offsets, busy = {}, dict[SharePartition, None]()
        for topic_partition in topic_partitions:
            if topic_partition in self.results and self.results[topic_partition].error_code:
                continue  # A client ignores records that come with an error.
            try:
                partition, required_request = self._use(topic_partition, now, out)
            except Refused as refused:
                report_refusal(self.broker.client_notes, self.call, refused, out)
                result = self.result(topic_partition)
                self.failed |= refused.code not in LASTING_ERRORS
                result.error_code, result.error_message = refused.code, refused.message
                continue
            acquirable = partition.next_acquirable(1, now, out)
            next_request, written = self.at_first_use[partition]
            if acquirable is not None:
                first_offsets[partition] = acquirable.first
                if acquirable.first < written and partition.leader.followers is not None:
                    required_request = max(required_request, next_request)
            if partition.last_request_confirmed < required_request:
                partition.require_request(required_request, now, out)
                self.unconfirmed[partition] = None
                if partition.last_error is None:
                    busy[partition] = None
                else:
                    first_offsets.pop(partition, None)
            elif self.unconfirmed:
                self.unconfirmed.pop(partition, None)
        return first_offsets, busy

    def _report_withheld(self, now: Now) -> None:
        """Set an error for each partition that could not deliver because of the share coordinator or a slow read, so
        that it does not look like an empty queue.

        The error is normally KAFKA_STORAGE_ERROR, after which every client fetches again. A coordinator's error code is
        not used, because the Java client stops at one.
        """
        withheld = [partition for partition in self.unconfirmed if partition.last_error is not None]
        if now.mono >= self.limit:
            withheld += [partition for busy in self.busy.values() for partition in busy]
        for partition in withheld:
            result = self.result(partition.key.topic_partition)
            if partition.last_error is ErrorCode.INVALID_REQUEST:
                result.error_code = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
            elif not result.error_code:
                result.error_code, result.error_message = ErrorCode.KAFKA_STORAGE_ERROR, WITHHELD

    def _has_enough(self, first_offsets: dict[SharePartition, Offset]) -> bool:
        """Return whether the partitions have `min_bytes` from the offsets in `first_offsets` on, or as much as one
        response can take. As in a Fetch, a backlog never waits."""
        body: wire.ShareFetchRequest = self.call.body
        missing_bytes = min(body.min_bytes, body.max_bytes, self.broker.limits.fetch_bytes_max)
        missing_records = body.max_records
        if missing_bytes <= 1:
            return True
        for partition, first in first_offsets.items():
            log = partition.leader.log
            if log.quarantined or first < log.start:
                return True
            found = log.read(first, missing_bytes, partition.end, at_least_one=True)
            if not isinstance(found, Slice) or found.next < partition.end:
                return True
            missing_bytes -= found.size
            missing_records -= partition.end - first
            if missing_bytes <= 0 or missing_records <= 0:
                return True
        return False

    def _acquire(
        self, first_offsets: dict[SharePartition, Offset], busy: dict[SharePartition, None], now: Now, out: Out
    ) -> bool:
        """Acquire records from the partitions in `first_offsets`, within the limits of the request. Returns whether
        there is something to send.

        Two rules keep partitions from being starved. A partition that has delivered, or cannot be read, moves to the
        end of the session. A partition that waits for the share coordinator or for a read keeps the later ones from
        delivering for a while.
        """
        body: wire.ShareFetchRequest = self.call.body
        broker, wanted = self.broker, self.session.wanted
        records, size, served = body.max_records, min(body.max_bytes, broker.limits.fetch_bytes_max), False
        since = self.call.received - broker.limits.fetch_trust_ms * MS
        for partition in first_offsets:
            topic_partition, exact = partition.key.topic_partition, body.share_acquire_mode == RECORD_LIMIT
            budget = ShareFetchBudget(self.session.member, records, max(0, size), exact, not served, since)
            broker.scheduler.left -= CHANGE_WORK
            try:
                delivery = None if partition in busy else partition.deliver(budget, now, out)
            except Refused as refused:
                self.result(topic_partition).error_code = refused.code
                wanted[topic_partition] = wanted.pop(topic_partition)
                return True
            if delivery is not None:
                self._take(partition, delivery, out)
                wanted[topic_partition] = wanted.pop(topic_partition)
                records -= sum([after - first for first, after, _ in delivery.acquired])
                size, served = size - delivery.size, True
            elif partition in busy or partition.reading.pending_read is not None:
                busy[partition] = None
                self.reserved_until = self.reserved_until or now.mono + HOLD_MS * MS
                if now.mono < self.reserved_until:
                    break
            if served and (records <= 0 or size <= 0):
                break
        return served

    def _take(self, partition: SharePartition, delivery: ShareDelivery, out: Out) -> None:
        result = self.result(partition.key.topic_partition)
        result.records = delivery.slices
        result.acquired_records = tuple(
            [
                _acquired(first_offset=first, last_offset=after - 1, delivery_count=count)
                for first, after, count in delivery.acquired
            ]
        )
        SHARE_PARTITIONS.of(self.broker).delivered += sum([after - first for first, after, _ in delivery.acquired])
        traffic = self.broker.topics_by_id[partition.key.topic_id].traffic
        traffic.fetches += 1
        traffic.bytes_out += delivery.size
        if self.broker.topic_audit is not None:
            self.broker.topic_audit.read(self.call, partition.leader.name, out)

    def abandon(self, out: Out) -> None:
        """Stop waiting."""
        for partition in self.registered:
            partition.awaiting_records.pop(self, None)
            partition.awaiting_completion.pop(self, None)

    def _respond(self, out: Out) -> None:
        broker, call = self.broker, self.call
        broker.unpark(call)
        self.abandon(out)
        self._time_out_acknowledgements()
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
            acquisition_lock_timeout_ms=SHARE_PARTITIONS.of(broker).settings_of(self.session.group).lock_ms,
            responses=tuple(
                [topic(topic_id=topic_id, partitions=tuple(partitions)) for topic_id, partitions in topics.items()]
            ),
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
"""The wire classes of a ShareAcknowledge response: the response itself, a topic, a current leader, and a node
endpoint."""


class LateRefusal:
    """The delayed error response to a request that exceeds the limits on share sessions.

    As in Kafka it waits for MaxWaitMs, because clients retry at once.
    """

    __slots__ = ("body", "broker", "call")

    def __init__(self, broker: Broker, call: Call, body: object) -> None:
        self.broker = broker
        self.call = call
        self.body = body

    def expire(self, now: Now, out: Out) -> None:
        """Send the response."""
        self.broker.unpark(self.call)
        self.broker.reply(self.call, self.body, out)

    def abandon(self, out: Out) -> None:
        """Do nothing: the connection has closed."""


def _check_batches(batches: Sequence[wire.AcknowledgementBatch], may_renew: bool) -> None:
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


def _named(broker: Broker, body: ShareRequest) -> dict[TopicPartition, list[wire.AcknowledgementBatch]]:
    """Return the partitions of a ShareFetch or ShareAcknowledge request, each with its acknowledgements. Raises
    `Refused` for a malformed request."""
    group, member = body.group_id, body.member_id
    if not group or not member or len(member) > MEMBER_ID_CHARS_MAX or len(group.encode()) > STRING_BYTES_MAX:
        raise (BoundExceeded if group and member else Refused)(
            ErrorCode.INVALID_REQUEST, f"It needs a GroupId, and a MemberId of 1 to {MEMBER_ID_CHARS_MAX} characters."
        )
    lists = (*body.topics, *getattr(body, "forgotten_topics_data", ()))
    if sum([1 + len(topic.partitions) for topic in lists]) > 2 * broker.limits.fetch_partitions_max:
        why = f"The request names more than {2 * broker.limits.fetch_partitions_max} topics and partitions."
        raise BoundExceeded(ErrorCode.INVALID_REQUEST, why)
    named: dict[TopicPartition, list[wire.AcknowledgementBatch]] = {}
    count = 0
    for topic in body.topics:
        for partition in topic.partitions:
            key = made(TopicPartition, (topic.topic_id, partition.partition_index))
            named.setdefault(key, []).extend(partition.acknowledgement_batches)
            count += sum([1 + len(batch.acknowledge_types) for batch in partition.acknowledgement_batches])
    if count > ACKNOWLEDGED_MAX:
        raise BoundExceeded(ErrorCode.INVALID_REQUEST, f"A request has at most {ACKNOWLEDGED_MAX} acknowledgements.")
    return named


def _session_of(
    broker: Broker,
    call: Call[ShareRequest],
    named: dict[TopicPartition, list[wire.AcknowledgementBatch]],
    now: Now,
    out: Out,
) -> ShareSession:
    body, sessions = call.body, SHARE_PARTITIONS.of(broker).sessions
    if isinstance(body, wire.ShareFetchRequest):
        if body.is_renew_ack and (body.max_wait_ms or body.min_bytes or body.max_bytes or body.max_records):
            why = "With IsRenewAck, MaxWaitMs, MinBytes, MaxBytes and MaxRecords are 0."
            raise Refused(ErrorCode.INVALID_REQUEST, why)
        if not 0 <= body.share_acquire_mode <= RECORD_LIMIT:
            raise Refused(ErrorCode.INVALID_REQUEST, f"ShareAcquireMode {body.share_acquire_mode} is unknown.")
    if body.share_session_epoch != OPENING:
        session = sessions.continued(body.group_id or "", body.member_id or "", body.share_session_epoch)
    elif call.api_key != SHARE_FETCH:
        raise Refused(ErrorCode.INVALID_SHARE_SESSION_EPOCH)
    elif any(named.values()):
        raise Refused(ErrorCode.INVALID_REQUEST, "The first request of a share session cannot acknowledge records.")
    else:
        session = sessions.open(body.group_id or "", body.member_id or "", call.session.conn)
    if isinstance(body, wire.ShareFetchRequest) and body.share_session_epoch != CLOSING:
        forgotten = [
            TopicPartition(topic.topic_id, index) for topic in body.forgotten_topics_data for index in topic.partitions
        ]
        try:
            sessions.change(session, named, forgotten)
        except Refused:
            sessions.close(session, now, out)
            raise
    return session


def serve(broker: Broker, call: Call[ShareRequest], now: Now, out: Out) -> None:
    """Handle a ShareFetch (key 78) or ShareAcknowledge (key 79) request."""
    body = call.body
    try:
        check_shares(broker)
        named = _named(broker, body)
        session = _session_of(broker, call, named, now, out)
    except Refused as refused:
        report_refusal(broker.client_notes, call, refused, out)
        kind = _FETCHED if call.api_key == SHARE_FETCH else _ACKNOWLEDGED
        late = LateRefusal(broker, call, kind[0](error_code=refused.code, error_message=refused.message))
        wait_ms = body.max_wait_ms if isinstance(body, wire.ShareFetchRequest) else 0
        waits = refused.code is ErrorCode.SHARE_SESSION_LIMIT_REACHED and wait_ms > 0
        if not (waits and broker.park(call, late, now.mono + wait_ms * MS)):
            late.expire(now, out)
        return
    ShareCall(broker, call, session, named, now).proceed(now, out)
