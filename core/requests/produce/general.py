"""This module is the general path of Produce. It validates and appends records, and responds when they are as safe as
`acks` requires.

A request has two phases.  `ProduceTask` validates and appends its batches, over several turns if that is much work.
`ProduceCall` then waits until the leader of each partition reports that the records are safe, or lost. It has
given the request's frame back by then.
`fast.py` is a fast path for the most common requests. It may pass on a request whose first batches it has appended.

Invariant: a success is sent only for records that have reached what `acks` and the durability in force promise.  If too
many requests wait already, nothing is appended.  The batches of a connection are appended in their order, also when a
request takes several turns.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final, Protocol

from odradek.core.base.client_notes import ClientEvent, NoteKind
from odradek.core.base.machine import Out
from odradek.core.base.notes import RECORDS_REJECTED
from odradek.core.base.work import Interrupted, Sliced
from odradek.core.connections.session import NO_RESPONSE, Call
from odradek.core.errors import ErrorCode, InvalidRecords, Refused, RoutineRefusal
from odradek.core.kernel.broker import Broker
from odradek.core.kernel.features import SchemaCheck
from odradek.core.log.producers.producers import Duplicate, is_retry
from odradek.core.records.batch import TRANSACTIONAL_BIT, Header
from odradek.core.records.validate import (
    UNDECIDED,
    ZSTD_PRODUCE_VERSION,
    Accepted,
    Rules,
    accepting,
    quick_check,
    walk_required,
)
from odradek.core.replica.hand_over import PAUSE_MS
from odradek.core.replica.leader import Leader, Wait
from odradek.core.replica.topic import Topic
from odradek.core.requests.new_leaders import name_leaders
from odradek.core.types import MS, NO_OFFSET, NO_TIMESTAMP, ConnId, Now
from odradek.core.wire.produce import (
    BatchIndexAndErrorMessage,
    LeaderIdAndEpoch,
    NodeEndpoint,
    PartitionProduceData,
    PartitionProduceResponse,
    ProduceRequest,
    ProduceResponse,
    TopicProduceResponse,
)
from odradek.core.wire.schema import Records, maker

ACKS: Final = (-1, 0, 1)
NEW_LEADERS_SINCE: Final = 10
ABORTABLE_SINCE: Final = 11
TOPIC_IDS_SINCE: Final = 13

FINAL_ERRORS: Final = (ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER,)
"""Errors after which a producer gives up, but which a newer leader might not return, because it knows later batches.
They are sent only after the leader has confirmed that it still leads. (INVALID_PRODUCER_EPOCH is not among them: an
epoch that is too old is too old for every leader.)"""

EXPECTED_ERRORS: Final = (
    ErrorCode.CORRUPT_MESSAGE,
    ErrorCode.INVALID_REQUIRED_ACKS,
    ErrorCode.INVALID_TOPIC_EXCEPTION,
    ErrorCode.KAFKA_STORAGE_ERROR,
    ErrorCode.MESSAGE_TOO_LARGE,
    ErrorCode.NOT_LEADER_OR_FOLLOWER,
    ErrorCode.RECORD_LIST_TOO_LARGE,
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
)
"""Errors that Kafka does not count as failed produce requests, because that metric is meant to show faults of the
broker."""

ROUTINE_ERRORS: Final = (ErrorCode.NOT_LEADER_OR_FOLLOWER, ErrorCode.CONCURRENT_TRANSACTIONS)
"""Errors that belong to the normal life of a producer, which retries. They are logged only with acks=0."""

SOLE_REPLICA_TIMEOUT_MS_MIN = 1_000
"""The least time for which a request waits if its partitions have no followers. In Kafka the client's timeout bounds
only the wait for followers, so such a request succeeds even with a timeout of 0. Here it must wait for the disk."""

HELD_MS_MAX = PAUSE_MS
"""A request that has waited this long is not held for a further hand-over."""

PARTITION_WORK: Final = 25
WRITTEN_BYTES_PER_WORK: Final = 1000

RECORD_ERRORS_PER_CALL: Final = 1000
"""Once a response holds this many per-record errors, its remaining partitions get only an error message, without
per-record errors."""

CLOSED_LANE: Final = ConnId(-1)
"""The id of the scheduler queue for Produce requests with acks=0 whose connections closed before their records were
appended. Such a client may close without waiting, and still expects its records to be written."""

UNCHECKED: Final = "the records of a batch were not checked"
TOO_MANY_PARKED: Final = "too many requests are waiting, nothing was appended; try again"
OVER_BUDGET: Final = (
    "the earlier batches of this request took too long to check, this one was not appended; try again, or send fewer"
    " batches in a request"
)


class TxnGuard(Protocol):
    """This is the interface that decides whether the transactional batches of one request may be appended."""

    def check(self, leader: Leader, header: Header) -> None:
        """Refuse a batch that may not be appended now."""

    def pause(self) -> None:
        """Note that the Produce request is interrupted: other requests will be served before its remaining batches are
        appended."""

    def end(self) -> None:
        """Note that the request has no more batches to append."""


_response: Final = maker(ProduceResponse)
_topic_response: Final = maker(TopicProduceResponse)
_partition_response: Final = maker(PartitionProduceResponse)


class ProduceCall:
    """This is a Produce request whose records are appended, but not all as safe as `acks` requires yet."""

    __slots__ = ("acks", "broker", "call", "count", "has_other_leaders", "is_appending", "outstanding", "topics")

    def __init__(self, broker: Broker, call: Call[ProduceRequest], acks: int) -> None:
        self.broker = broker
        self.call = call
        self.acks = acks
        self.topics: list[TopicProduceResponse] = []
        self.outstanding: dict[int, PartitionProduceResponse] = {}
        """The results of the partitions that are still awaited, by their number in this call."""
        self.count = 0
        """The number that the next awaited partition gets."""
        self.is_appending = True
        """True while batches are still being appended, so that more partitions may be awaited."""
        self.has_other_leaders = False
        """Whether another node leads some of the partitions."""

    def await_partition(self, result: PartitionProduceResponse) -> int:
        """Add a partition's result to those that the call waits for, and return the number that identifies this
        wait."""
        index = self.count
        self.count += 1
        self.outstanding[index] = result
        return index

    def reached(self, index: int, out: Out) -> None:
        """Record that one partition's records are as safe as `acks` requires, and respond if it was the last."""
        if self.outstanding.pop(index, None) is not None and not self.outstanding and not self.is_appending:
            self.respond(out)

    def lost(self, index: int, code: ErrorCode, out: Out) -> None:
        """Fail one partition with `code`, because its records will not be kept, and respond if it was the last."""
        result = self.outstanding.pop(index, None)
        if result is None:
            return
        _fail(result, code, None)
        self.has_other_leaders |= code is ErrorCode.NOT_LEADER_OR_FOLLOWER
        if not self.outstanding and not self.is_appending:
            self.respond(out)

    def expire(self, now: Now, out: Out) -> None:
        """Fail the awaited partitions with REQUEST_TIMED_OUT. As in Kafka, their records stay, and may still be
        committed.

        An isolated broker then closes the connection, so that the client requests metadata from another one. In Kafka,
        the client closes it, because its further requests wait unread. Here each of them gets a response in time, and
        librdkafka would retry at this broker for five minutes.
        """
        for result in self.outstanding.values():
            _fail(result, ErrorCode.REQUEST_TIMED_OUT, None)
        out.note("produce timed out", partitions=len(self.outstanding))
        self.outstanding.clear()
        self.respond(out)
        session = self.call.session
        if self.broker.watchdog.is_isolated and session.conn in self.broker.sessions:
            out.note("no other node responds, connection closed after a produce has timed out", conn=session.conn)
            session.close(out)

    def respond(self, out: Out) -> None:
        """All results are known: send the response."""
        broker, call = self.broker, self.call
        broker.unpark(call)
        response = _response(responses=tuple(self.topics))
        if self.has_other_leaders and call.version >= NEW_LEADERS_SINCE:
            results = self._results()
            response.node_endpoints = name_leaders(broker, call.session, results, LeaderIdAndEpoch, NodeEndpoint)
        broker.reply(call, response, out)

    def _results(self) -> Iterator[tuple[Topic | None, int, PartitionProduceResponse]]:
        by_id = self.call.version >= TOPIC_IDS_SINCE
        for topic_response in self.topics:
            topic = self.broker.topic_of(topic_response.name, topic_response.topic_id, by_id)
            for result in topic_response.partition_responses:
                yield topic, result.index, result

    def abandon(self, out: Out) -> None:
        """Stop waiting, because the connection has closed. The appended records stay."""
        self.outstanding.clear()


def serve(broker: Broker, call: Call[ProduceRequest], now: Now, out: Out, guard: TxnGuard | None = None) -> None:
    """Handle a Produce request (key 0). A request with a transactional id is first passed to
    `transactions/produce.py`, which calls this function with a `guard`."""
    body = call.body
    if body.transactional_id is not None and guard is None:
        broker.feature_handlers[call.api_key](broker, call, now, out)
        return
    if call.size >= broker.limits.bulk_request_bytes and body.acks == -1 and not broker.metadata.is_alone:
        _yield_to_commits(broker, call, now, out)
    task = ProduceTask(broker, call, guard)
    if broker.scheduler.run(call.session.conn, task, now, out):
        return
    if guard is not None:
        guard.pause()
    task.too_many_parked = not broker.park(call, task, None)


def may_acknowledge_alone(broker: Broker, leader: Leader, now: Now) -> bool:
    """Return whether acks=1 may be acknowledged before its commit.

    A leader without a sign from any node for a whole session has probably been replaced, and its successor would never
    get the record. It treats acks=1 as acks=all, so that its clients time out and look for the new leader.
    """
    since = now.mono - broker.config.broker_session_timeout_ms * MS
    return (
        broker.replicas.leadership.has_evidence(leader, since, now)
        or broker.metadata.image.emulation.cut_off_leader_acknowledges
    )


def _yield_to_commits(broker: Broker, call: Call[ProduceRequest], now: Now, out: Out) -> None:
    """Let offset commits go ahead of a large request, if they need to (see `commit_priority`)."""
    if not call.body.topic_data:
        return
    data = call.body.topic_data[0]
    topic = broker.topic_of(data.name, data.topic_id, call.version >= TOPIC_IDS_SINCE)
    if topic is not None and data.partition_data:
        leader = broker.local_leader(topic.name, data.partition_data[0].index)
        if leader is not None and broker.commit_priority.concerns(leader, now):
            broker.commit_priority.admit(call, leader, now, out)


class ProduceTask:
    """This is the task that validates and appends the batches of one Produce request (see `work.Task`)."""

    __slots__ = (
        "body",
        "broker",
        "guard",
        "is_timed",
        "lane",
        "partial",
        "pending",
        "record_errors",
        "results",
        "schemas",
        "timeout_ms_min",
        "too_many_parked",
        "work",
    )  # fmt: skip

    def __init__(self, broker: Broker, call: Call[ProduceRequest], guard: TxnGuard | None) -> None:
        self.broker = broker
        self.body = call.body
        self.guard = guard
        self.lane = call.session.conn
        self.pending = ProduceCall(broker, call, self.body.acks)
        self.results: list[PartitionProduceResponse] = []
        """The results so far for the partitions of the topic in progress."""
        self.partial: Sliced[Any] | None = None
        """The unfinished validation of a batch's records, if the scheduler interrupted it to serve other requests;
        otherwise None."""
        self.too_many_parked = self.body.acks != 0 and broker.parked_limit_reached
        """Whether too many requests are waiting on this node. The remaining batches are then rejected."""
        self.work = self.record_errors = 0
        self.timeout_ms_min = SOLE_REPLICA_TIMEOUT_MS_MIN
        self.is_timed = self.body.acks == -1
        """Whether the request waits for a commit, so that the client's timeout applies."""
        self.schemas: SchemaCheck | None = None
        """The check of schema ids, from the first batch that needs it."""

    def advance(self, now: Now, out: Out) -> bool:
        """Append batches until the scheduler's work budget is used up, and return whether all are appended. A request
        with a single small, uncompressed batch is appended even if no budget is left."""
        broker, pending, scheduler = self.broker, self.pending, self.broker.scheduler
        topics, version = self.body.topic_data, pending.call.version
        resumed, has_appended = self.partial is not None, False
        while len(pending.topics) < len(topics):
            data, results = topics[len(pending.topics)], self.results
            topic = broker.topic_of(data.name, data.topic_id, version >= TOPIC_IDS_SINCE)
            rules = self._rules(topic)
            parts = data.partition_data
            for at in range(len(results), len(parts)):
                # After a long batch, other lanes may have the memory for one.
                if has_appended and (resumed or scheduler.left <= 0):
                    return False
                try:
                    if topic is None or rules is None:
                        raise self._refusal(topic)
                    results.append(self._append(topic, rules, parts[at], now, out))
                except Refused as refused:
                    self.partial = None
                    results.append(self._refused(topic, parts[at], refused, now, out))
                except Interrupted:
                    return False
                has_appended = True
            writers = broker.writers
            if topic is not None and (
                now.mono >= writers.reported_until or (self.lane, topic.id) not in writers.reported
            ):
                self._report_writer(topic, now, out)
            topic_response = _topic_response(name=data.name, topic_id=data.topic_id, partition_responses=tuple(results))
            pending.topics.append(topic_response)
            self.results = []
        self._finish(now, out)
        return True

    def _report_writer(self, topic: Topic, now: Now, out: Out) -> None:
        """Count the client among the writers of a topic, if one of its batches for that topic was taken."""
        call = self.pending.call
        if any(not result.error_code for result in self.results):
            # A node that writes dead letters to itself gets the client id that it has at other nodes.
            client_id = call.client_id if call.session.peer[0] else f"node-{self.broker.config.node_id}"
            self.broker.writers.report(topic.id, call.session, client_id, self.body.transactional_id, now.mono)
            if self.broker.topic_audit is not None:
                self.broker.topic_audit.wrote(call, topic.name, out)

    def _audit_unfinished_topic(self, out: Out) -> None:
        """Report the batches that stay although the request ends in the middle of their topic."""
        broker, call = self.broker, self.pending.call
        if broker.topic_audit is not None and any(not result.error_code for result in self.results):
            data = self.body.topic_data[len(self.pending.topics)]
            if (topic := broker.topic_of(data.name, data.topic_id, call.version >= TOPIC_IDS_SINCE)) is not None:
                broker.topic_audit.wrote(call, topic.name, out)

    def _rules(self, topic: Topic | None) -> Rules | None:
        """Return the rules for this request's batches in a topic, or None if all of them get the `_refusal`."""
        if topic is None or self.too_many_parked or self.pending.acks not in ACKS:
            return None
        return topic.rules if self.pending.call.version >= ZSTD_PRODUCE_VERSION else topic.rules_before_zstd

    def _append(
        self, topic: Topic, rules: Rules, data: PartitionProduceData, now: Now, out: Out
    ) -> PartitionProduceResponse:
        """Append the batch of one partition, and register the wait that its `acks` requires.

        Raises `Refused` or `Interrupted` before anything has changed. Nearly every batch of a producer with keys takes
        this path, so all that is unusual is in other methods.
        """
        pending = self.pending
        scheduler = self.broker.scheduler
        acks = pending.acks
        leader = self.broker.leader_at(topic, data.index)
        if acks == 1 or topic.internal or leader.is_paused or leader.defers_acks or leader.under_min_isr:
            acks = self._check_leader(topic, leader, now)
        if self.partial is None:
            records = data.records
            buffer = records if type(records) is memoryview else _view(records or b"")
            header, work = quick_check(buffer, rules, now.wall, scheduler.left)
            if work == UNDECIDED:
                self._begin_validation(topic, leader, buffer, header, rules, now, out)
            else:
                scheduler.left -= work
        if self.partial is not None:
            header, buffer = self._finish_validation(self.partial, topic, leader, now, out)
        if header.attributes & TRANSACTIONAL_BIT:
            if self.guard is None:
                raise Refused(ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED, "the request has no transactional id")
            self.guard.check(leader, header)

        log = leader.log
        staged = log.stage(buffer, header, leader.epoch, now, out)
        topic.traffic.produces += 1
        scheduler.left -= PARTITION_WORK + len(buffer) // WRITTEN_BYTES_PER_WORK
        if leader.followers is not None:
            self.timeout_ms_min = 0
        if not acks and not leader.defers_acks:
            leader.early_acked_end = log.end
        if not isinstance(staged, int):
            return self._retried(topic, leader, acks, header, staged, now, out)

        log.write_staged(out)
        append_time = now.wall if topic.log_append_time else NO_TIMESTAMP
        result = _partition_response(
            index=data.index, base_offset=staged, log_append_time_ms=append_time, log_start_offset=log.earliest
        )
        if acks:
            leader.wait(acks, Wait(log.end, pending, pending.await_partition(result)), out)
        return result

    def _retried(
        self, topic: Topic, leader: Leader, acks: int, header: Header, original: Duplicate, now: Now, out: Out
    ) -> PartitionProduceResponse:
        """Return the result for a batch that the log has already, and wait for the records of its first attempt."""
        pending = self.pending
        result = _partition_response(
            index=leader.partition.partition, base_offset=original.first, log_start_offset=leader.log.earliest
        )
        if topic.log_append_time:
            result.log_append_time_ms = original.timestamp
        if acks:
            leader.wait(acks, Wait(original.last + 1, pending, pending.await_partition(result)), out)
            if header.is_transactional:
                # A newer leader may have ended the transaction, and then this batch is no retry (`producers.check`).
                self.broker.replicas.leadership.confirm(leader, pending, pending.await_partition(result), now, out)
        return result

    def _check_leader(self, topic: Topic, leader: Leader, now: Now) -> int:
        """Return the `acks` that applies to a partition. Raises `Refused` or `Interrupted` if it takes no batch now."""
        if topic.internal:
            raise Refused(ErrorCode.INVALID_TOPIC_EXCEPTION, f"only the broker writes to {topic.name}")
        acks = self.pending.acks
        if leader.is_paused or leader.defers_acks:
            acks = self._during_hand_over(leader, now)
        elif acks == 1 and not may_acknowledge_alone(self.broker, leader, now):
            acks = -1
            self.is_timed = True
        if leader.under_min_isr and acks == -1:
            raise Refused(
                ErrorCode.NOT_ENOUGH_REPLICAS,
                f"{len(leader.isr)} replicas in sync, min.insync.replicas is {leader.min_isr}",
            )
        return acks

    def _during_hand_over(self, leader: Leader, now: Now) -> int:
        """Return the `acks` that applies to a leader that hands over (see `replica.hand_over`). If the leader is
        paused, hold this request and the later ones of its connection, and raise `Interrupted`."""
        if not leader.is_paused:
            self.is_timed = True
            return -1 if self.pending.acks else 0
        if now.mono - self.pending.call.received >= HELD_MS_MAX * MS:
            raise Refused(ErrorCode.NOT_LEADER_OR_FOLLOWER, "the leader is handing over, try again")
        scheduler, lane = self.broker.scheduler, self.lane
        self.partial = None
        scheduler.suspend(lane)
        leader.context.hand_overs.hold(leader, lambda: scheduler.resume(lane))
        raise Interrupted

    def _refusal(self, topic: Topic | None) -> Refused:
        """Return the error for an unknown topic, an overloaded node or invalid `acks`, none of which depends on the
        partition."""
        if topic is None:
            return Refused(_unknown(self.pending.call.version))
        if self.too_many_parked:
            return Refused(ErrorCode.REQUEST_TIMED_OUT, TOO_MANY_PARKED)
        return Refused(ErrorCode.INVALID_REQUIRED_ACKS, f"acks is {self.pending.acks}, it must be -1, 0 or 1")

    def _refused(
        self, topic: Topic | None, data: PartitionProduceData, refused: Refused, now: Now, out: Out
    ) -> PartitionProduceResponse:
        broker, pending = self.broker, self.pending
        broker.scheduler.left -= PARTITION_WORK
        if refused.code is ErrorCode.TRANSACTION_ABORTABLE and pending.call.version < ABORTABLE_SINCE:
            # The log has refused a reused sequence number. After this error, older clients abort and get a new epoch
            # (KIP-360). OUT_OF_ORDER_SEQUENCE_NUMBER would stop librdkafka for good.
            refused = Refused(ErrorCode.UNKNOWN_PRODUCER_ID, refused.message)
        result = _partition_response(index=data.index)
        _fail(result, refused.code, refused.message)
        if isinstance(refused, InvalidRecords) and self.record_errors < RECORD_ERRORS_PER_CALL:
            self.record_errors += len(refused.errors)
            result.record_errors = tuple(
                BatchIndexAndErrorMessage(batch_index=error.batch_index, batch_index_error_message=error.message)
                for error in refused.errors
            )
        _count_refusal(topic, data, refused.code)
        if pending.acks == 0 or not (refused.code in ROUTINE_ERRORS or isinstance(refused, RoutineRefusal)):
            self._log_rejection(topic, data.index, refused, out)
            if topic is not None and refused.code not in ROUTINE_ERRORS:
                self._note_rejection(topic, data, refused, now)
        pending.has_other_leaders |= refused.code is ErrorCode.NOT_LEADER_OR_FOLLOWER
        if refused.code in FINAL_ERRORS and pending.acks != 0:
            assert topic is not None, "only a leader gives this error"
            leader = broker.leader_at(topic, data.index)
            broker.replicas.leadership.confirm(leader, pending, pending.await_partition(result), now, out)
        return result

    def _log_rejection(self, topic: Topic | None, partition: int, refused: Refused, out: Out) -> None:
        """Log why a batch was rejected. With acks=0 the producer never learns it, and some clients hide the message."""
        call = self.pending.call
        requested = self.body.topic_data[len(self.pending.topics)]
        out.note(
            RECORDS_REJECTED,
            level="warning",
            **call.session.log_fields(call.client_id),
            topic=topic.name if topic is not None else requested.name[:255] or requested.topic_id.hex(),
            partition=partition,
            acks=self.pending.acks,
            error=refused.code.name,
            why=refused.message or "",
        )

    def _note_rejection(self, topic: Topic, data: PartitionProduceData, refused: Refused, now: Now) -> None:
        event = ClientEvent(
            NoteKind.RECORDS_REJECTED,
            self.pending.call.identity,
            topic.name,
            data.index,
            transactional_id=self.body.transactional_id or "",
            reason=refused.code.name,
            is_visible_with_read=True,
            message=refused.message or "",
            numbers={"bytes": len(data.records or b""), "acks": self.pending.acks},
        )
        self.broker.client_notes.add(event, now.mono)

    def _begin_validation(
        self, topic: Topic, leader: Leader, batch: memoryview, header: Header, rules: Rules, now: Now, out: Out
    ) -> None:
        """Set `partial` to the validation of a batch's records.  Raises `Interrupted` if the request must first pause,
        so that other requests are served.

        Raises `Refused` if the request has used up the work allowed to one request.  That happens only between batches,
        so each retry makes progress.
        """
        if is_retry(header, leader.log.producers.get(header.producer_id)):
            return  # It is not stored again. kafkajs repeats whole requests, whose retries would use up the work again.
        limits = self.broker.limits
        if self.work > limits.request_work_floor + limits.request_work_per_byte * self.pending.call.size:
            if walk_required(header, rules, now.wall):
                raise Refused(ErrorCode.REQUEST_TIMED_OUT, OVER_BUDGET)
            self._refuse_unchecked(topic, Refused(ErrorCode.REQUEST_TIMED_OUT, OVER_BUDGET), out)
            return
        if self.broker.scheduler.left <= 0:
            raise Interrupted
        self.partial = accepting(batch, header, rules, now.wall)

    def _finish_validation(
        self, partial: Sliced[Accepted], topic: Topic, leader: Leader, now: Now, out: Out
    ) -> tuple[Header, memoryview]:
        """Continue to validate the records of a batch, charge the work to the scheduler, and return the batch that is
        to be appended. Raises `Interrupted` if the validation must pause so that other requests are served."""
        scheduler = self.broker.scheduler
        before = scheduler.spent
        try:
            accepted = scheduler.compute(partial)
        finally:
            self.work += scheduler.spent - before
        self.partial = None
        if accepted.unchecked:
            self._refuse_unchecked(topic, accepted.unchecked, out)
        if accepted.prefixes:
            self._check_schema_ids(topic, leader, accepted, now, out)
        return accepted.header, accepted.buffer

    def _refuse_unchecked(self, topic: Topic, refusal: Refused, out: Out) -> None:
        """Raise `refusal` for a batch that is too costly to check, because a malformed one would stop every consumer.
        Kafka has no such bounds, so its emulation takes the batch."""
        if not self.broker.metadata.image.emulation.large_batch_is_not_refused:
            raise Refused(refusal.code, refusal.message)
        out.note(UNCHECKED, level="debug", topic=topic.name, why=refusal.message or "")

    def _check_schema_ids(self, topic: Topic, leader: Leader, batch: Accepted, now: Now, out: Out) -> None:
        """Raise `Refused` unless the schema ids of a batch are registered, or `Interrupted` if the request must wait
        for the schema registry. After that wait the batch is validated again, with a new allowance of work."""
        self.schemas = self.schemas or self.broker.features.schema_checks().begin(self.pending.call)
        if not self.schemas.admits(self.lane, topic, leader.log, batch, now, out):
            self.work = 0
            raise Interrupted

    def _finish(self, now: Now, out: Out) -> None:
        broker, pending, call = self.broker, self.pending, self.pending.call
        pending.is_appending = False
        if self.guard is not None:
            self.guard.end()
        if self.lane == CLOSED_LANE:
            broker.backlog.add(call.pool, -call.size)
        elif pending.acks == 0:
            broker.unpark(call)
            _finish_without_response(pending, call, out)
        elif not pending.outstanding:
            pending.respond(out)
        else:
            # As in Kafka, a request that waits for its outcome no longer needs its records, and with them its frame.
            call.body = ProduceRequest(acks=pending.acks, timeout_ms=self.body.timeout_ms)
            call.session.move(call, broker.backlog.released, call.size, out)
            timeout_ms = self.body.timeout_ms if self.body.timeout_ms > self.timeout_ms_min else self.timeout_ms_min
            if not broker.park(call, pending, now.mono + timeout_ms * MS if self.is_timed else None):
                pending.expire(now, out)

    def expire(self, now: Now, out: Out) -> None:
        """Never called: the client's timeout begins when all batches are appended."""
        raise AssertionError("appending is not timed")

    def abandon(self, out: Out) -> None:
        """Stop appending, because the connection has closed. A request with acks=0 goes on, since its client may close
        without waiting."""
        broker = self.broker
        broker.scheduler.cancel(self.lane, self)
        if self.schemas is not None:
            self.schemas.stop_waiting()
        self._audit_unfinished_topic(out)
        self.pending.abandon(out)
        if self.guard is not None:
            self.guard.end()
        elif self.pending.acks == 0 and not broker.backlog.is_full(self.pending.call.pool):
            self.lane = CLOSED_LANE
            broker.backlog.add(self.pending.call.pool, self.pending.call.size)
            broker.scheduler.add(CLOSED_LANE, self)


def _view(records: Records) -> memoryview:
    assert records is not None
    assert not isinstance(records, tuple), "decoded records are one slice of their frame"
    return memoryview(records)


def _count_refusal(topic: Topic | None, data: PartitionProduceData, code: ErrorCode) -> None:
    if topic is None:
        return
    topic.traffic.produces += 1
    if code not in EXPECTED_ERRORS:
        topic.traffic.produces_failed += 1
    if code is ErrorCode.MESSAGE_TOO_LARGE and data.records is not None:
        topic.traffic.bytes_rejected += len(data.records)


def _finish_without_response(pending: ProduceCall, call: Call[ProduceRequest], out: Out) -> None:
    """Finish a call with acks=0, which gets no response.

    After an error the connection is closed, as in Kafka, because nothing else can inform such a client.
    """
    failed = [result for topic in pending.topics for result in topic.partition_responses if result.error_code]
    call.session.finish(call, NO_RESPONSE, out)
    if failed:
        call.session.close(out)


def _unknown(version: int) -> ErrorCode:
    return ErrorCode.UNKNOWN_TOPIC_ID if version >= TOPIC_IDS_SINCE else ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


def _fail(result: PartitionProduceResponse, code: ErrorCode, message: str | None) -> None:
    result.error_code = code
    result.error_message = message
    result.base_offset = NO_OFFSET
    result.log_append_time_ms = NO_TIMESTAMP
