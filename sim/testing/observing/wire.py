"""This module decodes the bytes that a service sends and reads into events.

It understands the requests of producers and of group members, and recognises known defects of client libraries.

Invariant: it only reads. A response counts when the service has read it, not when the broker sent it.
"""

from collections import deque
from collections.abc import Iterator
from contextlib import suppress
from typing import Any, Final

from odradek.core.errors import ErrorCode, Refused
from odradek.core.records.batch import parse
from odradek.core.wire.embedded import ConsumerProtocolAssignment, ConsumerProtocolSubscription
from odradek.core.wire.frames import Request, UnsupportedApi, decode_request, decode_response
from odradek.core.wire.primitives import WireError
from odradek.core.wire.registry import APIS
from odradek.core.wire.structs import decode_embedded
from odradek.sim.testing.observing.batches import batches_in
from odradek.sim.testing.observing.libraries import ERROR_AS_NO_OFFSET, SKIPPED_BROKER, STALE_LEADER, SkippedBrokers
from odradek.sim.testing.observing.observed import (
    ABORTED,
    ACK,
    ASSIGNED,
    COMMIT,
    COMMIT_SENT,
    DEFECT,
    DELIVERY,
    JOIN_ENDED,
    JOIN_SENT,
    LEFT,
    NOT_A_MEMBER,
    READ_UNCOMMITTED,
    REFUSED,
    RESET,
    SEND,
    TRANSACTION,
    UNSUPPORTED,
    WITHOUT_ACKS,
    WITHOUT_ALL_ACKS,
    WITHOUT_OFFSETS,
    WRITE_REFUSED,
    Observed,
    Partition,
    named,
    spans,
)

PRODUCE, FETCH, LIST_OFFSETS, METADATA, OFFSET_COMMIT, OFFSET_FETCH = 0, 1, 2, 3, 8, 9
HEARTBEAT, SYNC_GROUP, END_TXN, TXN_OFFSET_COMMIT = 12, 14, 26, 28
JOIN_GROUP, LEAVE_GROUP, CONSUMER_GROUP_HEARTBEAT = 11, 13, 68
API_VERSIONS: Final = 18
CREATE_TOPICS: Final = 19
INIT_PRODUCER_ID: Final = 22
BROKER_SESSION_MS: Final = 45_000
"""The default of `group.consumer.session.timeout.ms`. In the protocol of KIP-848 the broker sets the session."""
LATEST: Final = -1
"""The timestamp with which ListOffsets asks for the end of a partition."""
FENCED: Final = (ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.ILLEGAL_GENERATION, ErrorCode.FENCED_INSTANCE_ID)
STALE_LOOKUPS_MAX: Final = 30


class Conversation:
    """A conversation decodes the Kafka requests and responses on all connections of one service process into events.
    `topics` maps topic ids to names."""

    def __init__(self, life: str, observed: Observed, topics: dict[bytes, str]) -> None:
        self._life = life
        self._observed = observed
        self.clients = observed.clients
        self._topics = topics
        self._group = ""
        self._positions: dict[Partition, int] = {}
        self._in_transaction: dict[Partition, range] = {}
        self._unanswered: dict[Partition, str] = {}
        """The partitions for which the service's OffsetFetch failed, each with the error."""
        self._stale_lookups = 0
        self._skipped_brokers = SkippedBrokers()
        self._without_commit: set[Partition] = set()
        """The partitions for which it has found no committed offset, and which it has not fetched since."""
        self._latest: dict[Partition, int] = {}
        """The ends of partitions that it has looked up."""
        self._other_lookups: set[Partition] = set()
        """The partitions in which it has looked up another offset than the end."""

    def request_sent(self, request: Request, node: str) -> None:
        """The service has sent this request to `node`."""
        self._note_client(request)
        if request.api_key in (API_VERSIONS, JOIN_GROUP):
            self._skipped_brokers.identify(request)
        elif request.api_key in (OFFSET_COMMIT, END_TXN):
            for partition, leader in self._skipped_brokers.at_commit().items():
                text = f"did not send to {named(partition)} after its move to {leader}, which had already responded"
                self._add(DEFECT, f"(kafkajs) {text}", {partition: range(0)}, tag=SKIPPED_BROKER)
        if request.api_key == OFFSET_COMMIT and (offsets := self._offsets_of(request)):
            self._add(COMMIT_SENT, f"sent a commit of {spans(offsets)}", offsets)
        elif request.api_key == PRODUCE:
            self._sent_records(request, node)
        elif request.api_key == FETCH and self._without_commit:
            self._began_to_fetch(request)
        elif request.api_key == JOIN_GROUP:
            self._add(JOIN_SENT, f"sent JoinGroup for {request.body.group_id} to {node}", tag=node)
        elif request.api_key == LEAVE_GROUP or (
            request.api_key == CONSUMER_GROUP_HEARTBEAT and request.body.member_epoch < 0
        ):
            self._add(LEFT, f"left the group {request.body.group_id}")

    def unsupported_request_sent(self, api_key: int, version: int) -> None:
        """The service has sent a request that the broker lacks. For ApiVersions, that is a part of the negotiation."""
        if api_key != API_VERSIONS:
            name = APIS[api_key].name if api_key in APIS else f"a request with the API key {api_key}"
            self._add(UNSUPPORTED, f"sent {name} in version {version}, which the broker does not have")

    def response_read(self, request: Request, response: Any) -> None:
        """The service has read this response."""
        handler = HANDLERS.get(request.api_key)
        if handler is not None:
            handler(self, request, response)

    def topics_written(self, request: Request) -> list[str]:
        """Return the topics of a Produce request; none for another request."""
        return list(map(self._name, request.body.topic_data)) if request.api_key == PRODUCE else []

    def _add(self, kind: str, text: str, offsets: dict[Partition, range] | None = None, **fields: Any) -> None:
        self._observed.add(self._life, kind, text, offsets, self._group, **fields)

    def _note_client(self, request: Request) -> None:
        clients = self._observed.clients
        body = request.body
        if request.api_key in (JOIN_GROUP, CONSUMER_GROUP_HEARTBEAT):
            session_ms = body.session_timeout_ms if request.api_key == JOIN_GROUP else BROKER_SESSION_MS
            clients.session_ms = max(clients.session_ms, session_ms)
            clients.rebalance_ms = max(clients.rebalance_ms, body.rebalance_timeout_ms)
            clients.subscribed.update(_subscribed(request))
        elif request.api_key == INIT_PRODUCER_ID and body.transactional_id:
            clients.transaction_ms = max(clients.transaction_ms, body.transaction_timeout_ms)
        elif request.api_key == API_VERSIONS and body.client_software_name:
            clients.software.add(body.client_software_name)
        elif request.api_key == CREATE_TOPICS:
            clients.replicas_max = max([clients.replicas_max, *(topic.replication_factor for topic in body.topics)])
        elif request.api_key == FETCH:
            for topic in body.topics:
                for wanted in topic.partitions:
                    partition = self._name(topic), wanted.partition
                    clients.reached(partition, wanted.fetch_offset)
                    clients.starts_at_end |= partition in self._latest and partition not in self._other_lookups

    def _batches_of(self, request: Request) -> dict[Partition, bytes]:
        return {
            (self._name(topic), partition.index): bytes(partition.records or b"")
            for topic in request.body.topic_data
            for partition in topic.partition_data
        }

    def _sent_records(self, request: Request, node: str) -> None:
        batches = self._batches_of(request)
        self._skipped_brokers.sent(list(batches), node)
        tag = {-1: "", 0: WITHOUT_ACKS}.get(request.body.acks, WITHOUT_ALL_ACKS)
        self._add(SEND, f"sent records to {', '.join(map(named, batches))}", tag=tag, batches=batches)

    def _began_to_fetch(self, request: Request) -> None:
        for topic in request.body.topics:
            for wanted in topic.partitions:
                partition, offset = (self._name(topic), wanted.partition), wanted.fetch_offset
                if partition in self._without_commit and 0 < offset == self._latest.get(partition):
                    text = f"found no committed offset for {named(partition)}, and began at its end, at {offset}"
                    self._add(RESET, text, {partition: range(offset, offset)})
                self._without_commit.discard(partition)

    def _name(self, topic: Any) -> str:
        return getattr(topic, "name", None) or getattr(topic, "topic", None) or self._topics[bytes(topic.topic_id)]

    def _metadata(self, request: Request, response: Any) -> None:
        self._topics.update({bytes(topic.topic_id): topic.name for topic in response.topics if topic.name})
        self._stale_lookups = 0
        self._skipped_brokers.metadata(response)

    def _produce(self, request: Request, response: Any) -> None:
        sent = self._batches_of(request)
        counts = {partition: sum(parse(batch).count for batch in batches_in(sent[partition])) for partition in sent}
        written = {
            (self._name(topic), partition.index): range(partition.base_offset, partition.base_offset + count)
            for topic in response.responses
            for partition in topic.partition_responses
            if not partition.error_code and (count := counts[self._name(topic), partition.index])
        }
        if written:
            self._skipped_brokers.acknowledged(list(written))
            self._add(ACK, f"wrote {spans(written)}", written, batches={at: sent[at] for at in written})
        for topic in response.responses:
            for result in topic.partition_responses:
                if result.error_code:
                    partition = self._name(topic), result.index
                    text = f"had its write to {named(partition)} refused with {_error(result.error_code)}"
                    self._add(WRITE_REFUSED, text, batches={partition: sent[partition]})

    def _fetch(self, request: Request, response: Any) -> None:
        requested = {
            (self._name(t), wanted.partition): wanted.fetch_offset
            for t in request.body.topics
            for wanted in t.partitions
        }
        self._positions |= requested
        if guessed := [partition for partition in requested if partition in self._unanswered]:
            error, at = self._unanswered[guessed[0]], {key: range(requested[key], requested[key]) for key in guessed}
            text = f"took the error {error} of OffsetFetch for 'nothing committed', and began to read {spans(at)}"
            self._add(DEFECT, f"{_library(request)} {text}", at, tag=ERROR_AS_NO_OFFSET)
            self._unanswered.clear()
        delivered = {}
        batches = {}
        for topic in response.responses:
            for partition_data in topic.partitions:
                partition, headers = (
                    (self._name(topic), partition_data.partition_index),
                    list(map(parse, batches_in(partition_data.records))),
                )
                if any(not header.is_control for header in headers):
                    delivered[partition] = range(self._positions.get(partition, 0), headers[-1].next_offset)
                    batches[partition] = bytes(partition_data.records)
                    self._observed.clients.reached(partition, headers[-1].next_offset)
        if delivered:
            tag = "" if request.body.isolation_level else READ_UNCOMMITTED
            self._add(DELIVERY, f"received {spans(delivered)}", delivered, tag=tag, batches=batches)

    def _list_offsets(self, request: Request, response: Any) -> None:
        timestamps = {(t.name, p.partition_index): p.timestamp for t in request.body.topics for p in t.partitions}
        for topic in response.topics:
            for result in topic.partitions:
                if not result.error_code and timestamps.get((topic.name, result.partition_index)) == LATEST:
                    self._latest[topic.name, result.partition_index] = result.offset
                    if not self._group:
                        self._without_commit.add((topic.name, result.partition_index))
                elif not result.error_code:
                    self._other_lookups.add((topic.name, result.partition_index))
                self._stale_lookups += result.error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
                if self._stale_lookups == STALE_LOOKUPS_MAX and result.error_code:
                    partition = (topic.name, result.partition_index)
                    text = f"keeps asking the old leader of {named(partition)} for an offset, and not for new metadata"
                    self._add(DEFECT, f"{_library(request)} {text}", {partition: range(0)}, tag=STALE_LEADER)

    def _offset_fetch(self, request: Request, response: Any) -> None:
        body, group_response = (request.body.groups or [request.body])[0], (response.groups or [response])[0]
        self._group = body.group_id
        for topic in body.topics or ():
            self._observed.clients.groups.setdefault(self._group, set()).add(self._name(topic))
            for index in topic.partition_indexes:
                self._unanswered.pop((self._name(topic), index), None)
                if group_response.error_code:
                    self._unanswered[self._name(topic), index] = _error(group_response.error_code)
        for topic in group_response.topics:
            for fetched in topic.partitions:
                if fetched.committed_offset < 0 and not fetched.error_code:
                    self._without_commit.add((self._name(topic), fetched.partition_index))

    def _offsets_of(self, request: Request) -> dict[Partition, range]:
        self._group = request.body.group_id
        self._observed.clients.groups.setdefault(self._group, set()).update(map(self._name, request.body.topics))
        return {
            (self._name(topic), partition.partition_index): range(
                partition.committed_offset, partition.committed_offset
            )
            for topic in request.body.topics
            for partition in topic.partitions
        }

    def _commit(self, request: Request, response: Any) -> None:
        offsets = self._offsets_of(request)
        errors = [
            partition.error_code for topic in response.topics for partition in topic.partitions if partition.error_code
        ]
        if errors:
            text = f"had its commit of {spans(offsets)} refused with {_error(errors[0])}"
            self._add(REFUSED, text, offsets, tag=NOT_A_MEMBER if errors[0] in FENCED else "")
        elif request.api_key == TXN_OFFSET_COMMIT:
            self._in_transaction |= offsets
        elif offsets:
            self._add(COMMIT, f"committed {spans(offsets)}", offsets)

    def _end_transaction(self, request: Request, response: Any) -> None:
        if response.error_code:
            return
        offsets, self._in_transaction = self._in_transaction, {}
        if not request.body.committed:
            self._add(TRANSACTION, "aborted a transaction", tag=ABORTED)
        elif offsets:
            self._add(COMMIT, f"committed a transaction with {spans(offsets)}", offsets)
        else:
            self._add(TRANSACTION, f"committed a transaction {WITHOUT_OFFSETS}", tag=WITHOUT_OFFSETS)

    def _join_group(self, request: Request, response: Any) -> None:
        result = _error(response.error_code) if response.error_code else f"generation {response.generation_id}"
        self._add(JOIN_ENDED, f"got the response to JoinGroup: {result}")

    def _sync_group(self, request: Request, response: Any) -> None:
        self._group = request.body.group_id
        if not response.error_code:
            given = dict.fromkeys(_assigned(bytes(response.assignment)), range(0))
            names = ", ".join(map(named, sorted(given))) or "nothing"
            self._add(ASSIGNED, f"got {names} in generation {request.body.generation_id}", given)

    def _consumer_group_heartbeat(self, request: Request, response: Any) -> None:
        self._group = request.body.group_id
        if response.error_code in (*FENCED, ErrorCode.FENCED_MEMBER_EPOCH):
            self._add(REFUSED, f"learned that it is no longer a member: {_error(response.error_code)}")
        elif response.assignment is not None:
            given = {
                (self._topics.get(bytes(topic.topic_id), "(unknown topic)"), index): range(0)
                for topic in response.assignment.topic_partitions
                for index in topic.partitions
            }
            names = ", ".join(map(named, sorted(given))) or "nothing"
            self.clients.subscribed.update(topic for topic, _ in given)  # Only the broker resolves a pattern.
            self._add(ASSIGNED, f"got {names} in epoch {response.member_epoch}", given)

    def _heartbeat(self, request: Request, response: Any) -> None:
        if response.error_code in FENCED:
            self._add(REFUSED, f"learned that it is no longer a member: {_error(response.error_code)}")


HANDLERS: Final = {
    PRODUCE: Conversation._produce,
    FETCH: Conversation._fetch,
    LIST_OFFSETS: Conversation._list_offsets,
    METADATA: Conversation._metadata,
    OFFSET_COMMIT: Conversation._commit,
    OFFSET_FETCH: Conversation._offset_fetch,
    HEARTBEAT: Conversation._heartbeat,
    JOIN_GROUP: Conversation._join_group,
    SYNC_GROUP: Conversation._sync_group,
    CONSUMER_GROUP_HEARTBEAT: Conversation._consumer_group_heartbeat,
    END_TXN: Conversation._end_transaction,
    TXN_OFFSET_COMMIT: Conversation._commit,
}


class ConnectionTap:
    """Pairs the frames of one connection.  `digest` gets all bytes that are sent."""

    def __init__(self, conversation: Conversation | None, peer: str, digest: Any) -> None:
        self.has_produced = False
        self._peer = peer
        self._conversation = conversation
        self._digest = digest
        self._out = bytearray()
        self._in = bytearray()
        self._waiting: deque[Request] = deque()
        if conversation is not None:
            conversation.clients.connections += 1

    def sent(self, data: bytes) -> list[tuple[int, str]]:
        """Note bytes that the service sends. Returns the API key of each request that they complete, with an empty
        text, or for a Produce request once with each of its topics."""
        self._digest(data)
        completed = []
        if self._conversation is not None:
            self._out += data
            for frame in _frames(self._out):
                try:
                    request = decode_request(frame)
                    self.has_produced |= request.api_key == PRODUCE
                    self._conversation.request_sent(request, self._peer)
                    topics = self._conversation.topics_written(request)
                    completed += [(request.api_key, topic) for topic in topics or [""]]
                    if request.api_key in HANDLERS and (request.api_key != PRODUCE or request.body.acks):
                        self._waiting.append(request)
                except UnsupportedApi as error:
                    self._conversation.unsupported_request_sent(error.api_key, error.api_version)
                except WireError, Refused:
                    pass  # The broker responds or closes; neither is an event.
        return completed

    def received(self, data: bytes) -> None:
        if self._conversation is not None:
            self._in += data
            for frame in _frames(self._in):
                if self._waiting and self._waiting[0].correlation_id == int.from_bytes(frame[:4], signed=True):
                    request = self._waiting.popleft()
                    _, response = decode_response(request.api_key, request.api_version, frame)
                    self._conversation.response_read(request, response)


def _frames(buffer: bytearray) -> Iterator[memoryview]:
    while len(buffer) >= 4 and len(buffer) >= (end := 4 + int.from_bytes(buffer[:4])):
        frame = buffer[4:end]
        del buffer[:end]
        yield memoryview(frame)


def _subscribed(request: Request) -> tuple[str, ...]:
    """The topics that a consumer names in JoinGroup or ConsumerGroupHeartbeat. They need not exist yet."""
    body = request.body
    if request.api_key == CONSUMER_GROUP_HEARTBEAT:
        return body.subscribed_topic_names or ()
    if body.protocol_type == "consumer" and body.protocols:
        with suppress(WireError, Refused):
            return decode_embedded(ConsumerProtocolSubscription, bytes(body.protocols[0].metadata)).topics
    return ()


def _assigned(data: bytes) -> list[Partition]:
    """The partitions in the assignment of a consumer; none in that of another protocol."""
    with suppress(WireError, Refused):
        assignment = decode_embedded(ConsumerProtocolAssignment, data)
        return [(topic.topic, index) for topic in assignment.assigned_partitions for index in topic.partitions]
    return []


def _error(code: int) -> str:
    return ErrorCode(code).name


def _library(request: Request) -> str:
    return f"(client id {request.client_id}): the library"
