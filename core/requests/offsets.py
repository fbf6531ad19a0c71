"""This module handles ListOffsets and OffsetForLeaderEpoch, which return the ends of logs and the offsets for
timestamps and epochs.

The start and the end of a log are known in memory.  A lookup by time reads files or the object store
(`log.partition.lookup`), so ListOffsets runs as a task that can wait for reads and span several turns.

Invariant: no offset above the high watermark is returned, and no end below one that an earlier leader returned
(KIP-207).  With read_committed the end is the last stable offset, for timestamps too (KAFKA-5522).
"""

from __future__ import annotations

from collections import deque
from typing import Any

from odradek.core.base.machine import Out
from odradek.core.base.notes import REQUEST_NOT_SERVED
from odradek.core.base.work import Interrupted, Sliced
from odradek.core.connections.refusals import close_for_bound
from odradek.core.connections.session import Call
from odradek.core.effects import Read
from odradek.core.errors import ErrorCode, Refused
from odradek.core.kernel.broker import Broker, Handler
from odradek.core.log.partition.log import Log, Probe
from odradek.core.log.partition.lookup import CandidateBatch, RecordSearch
from odradek.core.log.partition.tier import Awaited
from odradek.core.replica.leader import Leader
from odradek.core.replica.view import check_leader_epoch
from odradek.core.requests.committing import COMMIT_WAIT_MS, MARKER_WAIT_MS, after_markers, when_committed
from odradek.core.requests.fetch.views import READ_COMMITTED, visible_end
from odradek.core.requests.versions import lowest_list_offsets
from odradek.core.types import MS, NO_EPOCH, NO_OFFSET, NO_TIMESTAMP, Now
from odradek.core.wire.offsets import (
    EpochEndOffset,
    ListOffsetsPartition,
    ListOffsetsPartitionResponse,
    ListOffsetsRequest,
    ListOffsetsResponse,
    ListOffsetsTopicResponse,
    OffsetForLeaderEpochRequest,
    OffsetForLeaderEpochResponse,
    OffsetForLeaderPartition,
    OffsetForLeaderTopicResult,
)
from odradek.core.wire.schema import maker

LATEST = -1
EARLIEST = -2
MAX_TIMESTAMP = -3
EARLIEST_LOCAL = -4
LATEST_TIERED = -5
EARLIEST_PENDING_UPLOAD = -6

FIRST_VERSION_OF = {MAX_TIMESTAMP: 7, EARLIEST_LOCAL: 8, LATEST_TIERED: 9, EARLIEST_PENDING_UPLOAD: 11}
"""The first version of ListOffsets that has each special timestamp. An earlier version gets UNSUPPORTED_VERSION
(KIP-734, KIP-405, KIP-1005, KIP-1023)."""

START_TIMESTAMPS = (EARLIEST, EARLIEST_LOCAL)
"""The special timestamps whose results do not depend on records that are being written."""

EPOCH_SINCE = 4
NOT_AVAILABLE_SINCE = 5
TIMEOUT_SINCE = 10

PARTITION_WORK = 5
READ_WORK = 50
READ_BYTES_PER_WORK = 50
"""How many bytes of a file read are charged as one unit of work, about a microsecond, to the scheduler's budget. The
number is low because the bytes may be many tiny batches, whose headers are all parsed."""

OVER_BUDGET = "a lookup by time is refused, the batches that it meets take too long to search"
UNREADABLE_BATCH = "a lookup by time cannot read the records of a batch, and takes its first offset for a match"

_topic_response = maker(ListOffsetsTopicResponse)
_partition_response = maker(ListOffsetsPartitionResponse)


class ListOffsetsCall:
    """This is a ListOffsets request in progress (see `work.Task`). It first resolves the partitions that need no reads,
    and then runs the lookups by time, one after the other."""

    __slots__ = (
        "broker",
        "budget",
        "call",
        "catching_up_leaders",
        "is_timed_out",
        "lookups",
        "partial",
        "reading",
        "response",
        "stable_ends",
        "unexamined",
    )

    def __init__(self, broker: Broker, call: Call[ListOffsetsRequest]) -> None:
        self.broker = broker
        self.call = call
        self.response = ListOffsetsResponse()
        self.unexamined: deque[tuple[str, ListOffsetsPartition, ListOffsetsPartitionResponse]] = deque()
        """The partitions that have not been examined yet: topic name, request and result."""
        self.lookups: deque[tuple[Leader, RecordSearch, ListOffsetsPartitionResponse]] = deque()
        """The lookups by time that are not finished. The first is in progress."""
        self.catching_up_leaders: dict[Leader, None] = {}
        """The leaders that were still catching up when their partitions were examined (KIP-207)."""
        self.stable_ends: dict[Leader, int] = {}
        """With `emulate.kafka`, the offsets from which the results of lookups are withheld."""
        self.reading: tuple[int, Probe] | None = None
        """The ticket and the range of the file read in progress."""
        self.is_timed_out = False
        """Whether the time to wait for the object store is over."""
        self.partial: Sliced[Any] | None = None
        """The unfinished search in the records of a batch, if the scheduler interrupted it to serve other requests;
        otherwise None."""
        self.budget = broker.limits.request_work_floor
        """The work that the lookups may still spend on searching records."""

    def schedule(self, now: Now, out: Out) -> None:
        """Have the scheduler run this ListOffsets task: now if its work budget allows, and otherwise after other
        requests have been served."""
        self.broker.scheduler.run(self.call.session.conn, self, now, out)

    def advance(self, now: Now, out: Out) -> bool:
        """Run the request's lookups one after the other, and respond when none is left. Returns False if the
        scheduler's work budget ran out first, so that it must call again; True if the response is sent, or the task
        waits for a read."""
        broker, call, unexamined = self.broker, self.call, self.unexamined
        scheduler = broker.scheduler
        while unexamined:
            name, requested, result = unexamined.popleft()
            try:
                _resolve_partition(broker, call, name, requested, result, self)
            except Refused as refused:
                result.error_code = refused.code
            scheduler.left -= PARTITION_WORK
            if scheduler.left <= 0 and unexamined:
                return False
        while self.lookups and self.reading is None:
            if scheduler.left <= 0:
                return False
            try:
                done = self._look_up(*self.lookups[0], out)
            except Awaited as awaited:
                if self._waits(awaited):
                    return True
                done = True
            if done:
                self.lookups.popleft()
                self.partial = None
            scheduler.left -= PARTITION_WORK
        if self.reading is None:
            broker.unpark(call)
            broker.reply(call, self.response, out)
        return True

    def _waits(self, awaited: Awaited) -> bool:
        """Wait for a download from the object store, and return True. If the timeout has passed or the object is lost,
        set the lookup's error and return False."""
        broker, call = self.broker, self.call
        if self.is_timed_out or awaited.download.broken:
            self.lookups[0][2].error_code = (
                ErrorCode.REQUEST_TIMED_OUT if self.is_timed_out else ErrorCode.KAFKA_STORAGE_ERROR
            )
            return False
        awaited.wait(self)
        own_ms = call.body.timeout_ms if call.version >= TIMEOUT_SINCE else 0
        wait_ms = own_ms if own_ms > 0 else broker.config.remote_list_offsets_request_timeout_ms
        broker.timers.set(call, call.received + wait_ms * MS)
        return True

    def arrived(self, now: Now, out: Out) -> None:
        """Continue the lookups, because a download has ended (see `ObjectWaiter`)."""
        is_running = self in self.broker.scheduler.lanes.get(self.call.session.conn, ())
        if self.broker.parked.get(self.call) is self and self.reading is None and not is_running:
            self.schedule(now, out)

    def _look_up(self, leader: Leader, lookup: RecordSearch, result: ListOffsetsPartitionResponse, out: Out) -> bool:
        """Do the next action of a lookup by timestamp, such as starting a file read or searching one batch. Returns
        whether `result` is now complete."""
        if leader.failure is not None:
            result.error_code = leader.failure
            return True
        if leader.log.quarantined:  # The lookup has just found damage, and the leader does not know yet.
            result.error_code = ErrorCode.KAFKA_STORAGE_ERROR
            return True
        step = lookup.next()
        if isinstance(step, Probe):
            token = self.broker.expect_read(self)
            self.reading = (token.ticket, step)
            self.broker.scheduler.left -= READ_WORK + step.size // READ_BYTES_PER_WORK
            out.do(Read(step.file, step.at, step.size, token))
            return False
        if isinstance(step, CandidateBatch):
            if self.budget > 0:
                self._search(leader, lookup, step, out)
                return False
            out.note(OVER_BUDGET, level="warning", log=leader.log.name, offset=step.header.base_offset)
            result.error_code = ErrorCode.REQUEST_TIMED_OUT
        elif step is not None:
            if leader not in self.stable_ends or step.offset < self.stable_ends[leader]:
                _set_result(result, step.offset, step.timestamp, step.leader_epoch, self.call.version)
        elif leader in self.catching_up_leaders:
            # The leader was still catching up when the lookup began, even if it is not any more.
            result.error_code = not_available(self.call.version)
        elif self.call.version == 0:
            result.old_style_offsets = (leader.high_watermark,)
        self.budget = max(0, self.budget) + self.broker.limits.request_work_per_lookup
        return True

    def _search(self, leader: Leader, lookup: RecordSearch, candidate: CandidateBatch, out: Out) -> None:
        """Search the records of a candidate batch until the search ends or the work budget of this turn is used up."""
        scheduler = self.broker.scheduler
        before = scheduler.spent
        self.partial = self.partial or candidate.search(self.broker.limits.decompressed_bytes_max)
        try:
            record = scheduler.compute(self.partial)
        except Interrupted:
            return
        except Refused as refused:
            offset = candidate.header.base_offset
            out.note(UNREADABLE_BATCH, level="warning", log=leader.log.name, offset=offset, why=refused.message)
            record = candidate.first_record()
        finally:
            self.budget -= scheduler.spent - before + READ_WORK
        self.partial = None
        lookup.searched(record)

    def read_done(self, ticket: int, data: bytes, now: Now, out: Out) -> None:
        """Pass the bytes that were read to the current lookup, and continue."""
        assert self.reading is not None
        self.lookups[0][1].learn(self.reading[1], data, now, out)
        self.reading = None
        self.schedule(now, out)

    def read_failed(self, ticket: int, why: str, now: Now, out: Out) -> None:
        """Fail the current lookup with KAFKA_STORAGE_ERROR, and continue with the next."""
        assert self.reading is not None
        leader, _, result = self.lookups.popleft()
        leader.log.unreadable(self.reading[1], why, now, out)
        result.error_code = ErrorCode.KAFKA_STORAGE_ERROR
        self.reading = None
        self.schedule(now, out)

    def expire(self, now: Now, out: Out) -> None:
        """Time out the lookups that wait for the object store. Reads of files have no time limit, because they always
        end."""
        self.is_timed_out = True
        self.arrived(now, out)

    def abandon(self, out: Out) -> None:
        """Cancel the task and its read, because the connection has closed."""
        if self.reading is not None:
            self.broker.forget_reads((self.reading[0],))
        self.broker.scheduler.cancel(self.call.session.conn, self)


def list_offsets(broker: Broker, call: Call[ListOffsetsRequest], now: Now, out: Out) -> None:
    """Handle a ListOffsets request (key 2).

    A request whose result may depend on the latest records waits until those are committed. With read_committed it also
    waits for transaction markers that are on their way.
    """
    if call.version < lowest_list_offsets(broker):
        client, why = call.session.log_fields(call.client_id), "Kafka 4.0 has removed version 0 of ListOffsets"
        out.note(REQUEST_NOT_SERVED, level="warning", **client, key=call.api_key, version=call.version, why=why)
        call.session.close(out)
        return
    body = call.body
    leaders = [
        broker.local_leader(topic.name, requested.partition_index)
        for topic in body.topics
        for requested in topic.partitions
        if requested.timestamp not in START_TIMESTAMPS
    ]
    timeout_ms = body.timeout_ms if call.version >= TIMEOUT_SINCE else COMMIT_WAIT_MS
    then: Handler = _list
    if body.isolation_level == READ_COMMITTED:
        then = after_markers(leaders, min(timeout_ms, MARKER_WAIT_MS), _list)
    when_committed(broker, call, leaders, timeout_ms, then, now, out)


def _list(broker: Broker, call: Call[ListOffsetsRequest], now: Now, out: Out) -> None:
    body = call.body
    task = ListOffsetsCall(broker, call)
    twice = _named_twice(body)
    topics = []
    for topic in body.topics:
        results = []
        for requested in (
            {partition.partition_index: partition for partition in topic.partitions}.values()
            if twice
            else topic.partitions
        ):
            result = _partition_response(partition_index=requested.partition_index)
            results.append(result)
            if twice and (topic.name, requested.partition_index) in twice:
                result.error_code = ErrorCode.INVALID_REQUEST
            else:
                task.unexamined.append((topic.name, requested, result))
        topics.append(_topic_response(name=topic.name, partitions=tuple(results)))
    task.response.topics = tuple(topics)
    task.schedule(now, out)
    if call.response is None and not broker.park(call, task, None):
        task.abandon(out)
        close_for_bound(call.session, f"{broker.limits.parked_requests} requests wait at this node", out)


def _named_twice(body: ListOffsetsRequest) -> set[tuple[str, int]]:
    """The partitions that a request names more than once, found in one pass, because it may name very many."""
    seen: dict[str, set[int]] = {}
    twice: set[tuple[str, int]] = set()
    for topic in body.topics:
        indexes = seen.setdefault(topic.name, set())
        for partition in topic.partitions:
            if partition.partition_index in indexes:
                twice.add((topic.name, partition.partition_index))
            indexes.add(partition.partition_index)
    return twice


def _resolve_partition(
    broker: Broker,
    call: Call[ListOffsetsRequest],
    name: str,
    requested: ListOffsetsPartition,
    result: ListOffsetsPartitionResponse,
    task: ListOffsetsCall,
) -> None:
    """Fill in the result for one partition, or queue a lookup in its files. Raises Refused."""
    timestamp = requested.timestamp
    if timestamp < EARLIEST and (timestamp not in FIRST_VERSION_OF or call.version < FIRST_VERSION_OF[timestamp]):
        raise Refused(ErrorCode.UNSUPPORTED_VERSION)
    leader = broker.leader_of(name, requested.partition_index)
    check_leader_epoch(leader, requested.current_leader_epoch)
    log = leader.log
    read_committed = call.body.isolation_level == READ_COMMITTED
    if read_committed and log.rebuild is not None:
        raise Refused(not_available(call.version))
    end = visible_end(leader, read_committed)
    if leader.catching_up:
        # An earlier leader may have reported a later end, or a larger timestamp beyond this high watermark (KIP-207).
        if timestamp in (LATEST, MAX_TIMESTAMP):
            raise Refused(not_available(call.version))
        task.catching_up_leaders[leader] = None
    if timestamp == MAX_TIMESTAMP and broker.metadata.image.emulation.max_timestamp_sees_open_txn:
        task.stable_ends[leader] = end
        end = leader.high_watermark
    if timestamp == LATEST:
        _end(result, end, leader, requested, call.version)
    elif log.config.tiered and timestamp in (EARLIEST, LATEST_TIERED, EARLIEST_PENDING_UPLOAD) and call.version:
        _tiered(result, log, timestamp, call.version)
    elif log.tier is not None and (timestamp >= 0 or timestamp == MAX_TIMESTAMP):
        lookup = broker.features.remote_storage().lookup(log, timestamp if timestamp >= 0 else None, end)
        task.lookups.append((leader, lookup, result))
    elif timestamp in START_TIMESTAMPS:
        _end(result, log.start, leader, requested, call.version)
    elif timestamp == MAX_TIMESTAMP:
        task.lookups.append((leader, log.by_max_time(end), result))
    elif timestamp >= 0:
        task.lookups.append((leader, log.by_time(timestamp, end), result))


def _tiered(result: ListOffsetsPartitionResponse, log: Log, timestamp: int, version: int) -> None:
    """Fill in the result for a special timestamp that depends on tiered storage (KIP-405, KIP-1005, KIP-1023)."""
    tier = log.tier
    if timestamp != LATEST_TIERED:
        offset = log.earliest if tier is None or timestamp == EARLIEST else max(tier.end, log.earliest)
        _set_result(result, offset, NO_TIMESTAMP, log.epochs.at(offset), version)
    elif tier is not None and log.earliest < tier.end:
        _set_result(result, tier.end - 1, NO_TIMESTAMP, tier.epoch, version)


def not_available(version: int) -> ErrorCode:
    """Return the error code with which a new leader responds while it does not know how far its predecessor had
    committed. Clients retry on this error."""
    return ErrorCode.OFFSET_NOT_AVAILABLE if version >= NOT_AVAILABLE_SINCE else ErrorCode.LEADER_NOT_AVAILABLE


def _end(
    result: ListOffsetsPartitionResponse, offset: int, leader: Leader, requested: ListOffsetsPartition, version: int
) -> None:
    """Set `offset`, which is the start or the end of the log, as the result of a partition. Such a result has no
    timestamp."""
    if version == 0:
        result.old_style_offsets = _old_style(leader, requested)
        return
    result.offset = offset
    if version >= EPOCH_SINCE:
        epoch = leader.log.epochs.at(offset)
        result.leader_epoch = leader.epoch if epoch == NO_EPOCH else epoch


def _set_result(result: ListOffsetsPartitionResponse, offset: int, timestamp: int, epoch: int, version: int) -> None:
    """Put an offset, its timestamp and its leader epoch into the result, as far as this version has fields for them."""
    if version == 0:
        result.old_style_offsets = (offset,)
        return
    result.offset = offset
    result.timestamp = timestamp
    if version >= EPOCH_SINCE:
        result.leader_epoch = epoch


def _old_style(leader: Leader, requested: ListOffsetsPartition) -> tuple[int, ...]:
    """Return the offsets for a ListOffsets v0 response, which has a list of offsets for each partition, newest first.
    The list has at most the high watermark and the log start offset, and at most `max_num_offsets` entries."""
    ends = [leader.high_watermark, leader.log.earliest] if requested.timestamp == LATEST else [leader.log.earliest]
    return tuple(dict.fromkeys(ends))[: max(0, requested.max_num_offsets)]


def offset_for_leader_epoch(broker: Broker, call: Call[OffsetForLeaderEpochRequest], now: Now, out: Out) -> None:
    """Handle an OffsetForLeaderEpoch request (key 23): where an epoch ended (KIP-101, KIP-279)."""
    body = call.body
    topics = tuple(
        OffsetForLeaderTopicResult(
            topic=topic.topic,
            partitions=tuple(_epoch_end(broker, topic.topic, requested) for requested in topic.partitions),
        )
        for topic in body.topics
    )
    broker.reply(call, OffsetForLeaderEpochResponse(topics=topics), out)


def _epoch_end(broker: Broker, name: str, requested: OffsetForLeaderPartition) -> EpochEndOffset:
    result = EpochEndOffset(partition=requested.partition, leader_epoch=NO_EPOCH, end_offset=NO_OFFSET)
    try:
        leader = broker.leader_of(name, requested.partition)
        check_leader_epoch(leader, requested.current_leader_epoch)
        log, epoch = leader.log, requested.leader_epoch
        epoch_and_end = (
            log.end_of_epoch(epoch) if log.tier is None else broker.features.remote_storage().end_of_epoch(log, epoch)
        )
        result.leader_epoch, result.end_offset = epoch_and_end
    except Refused as refused:
        result.error_code = refused.code
    return result
