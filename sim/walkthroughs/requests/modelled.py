"""This module pairs a cluster with the models of its partitions, and builds requests with their promised responses.

Invariant: when all clients have their responses or have left, a node holds nothing of their requests.
"""

from collections.abc import Iterable, Sequence
from itertools import groupby
from typing import Any, Final, NamedTuple

from odradek.core.connections.fetch_sessions import FetchSession
from odradek.core.errors import ErrorCode
from odradek.core.records.batch import NONE, TRANSACTIONAL_BIT
from odradek.core.records.build import Record
from odradek.core.types import MS
from odradek.core.wire import fetch, offsets, produce
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.clients.messages import BY_NAME
from odradek.sim.plans.plan import PORT
from odradek.sim.walkthroughs.client import OpenTransaction, SandboxClient
from odradek.sim.walkthroughs.cluster import SandboxCluster, Settings
from odradek.sim.walkthroughs.kafka_numbers import ACKS_ALL, FETCH_NAMES_LEADERS_SINCE
from odradek.sim.walkthroughs.requests.batches import batch_of
from odradek.sim.walkthroughs.requests.connection import ANY, DELAY_US, DISK_MS, ReferenceConnection
from odradek.sim.walkthroughs.requests.log_model import LogModel, failed_fetch
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.world.net import US

type Entries[T] = Iterable[tuple[str, T]]
"""The partitions of a request or a response, each with the name of its topic."""

SETTINGS: Final = {"log.retention.ms": -1, "log.roll.ms": 1 << 62, "log.index.interval.bytes": 1}
"""Each log is one segment whose index has every batch. So exactly one response is right for each fetch."""

ALL_BYTES: Final = 1 << 24
TIMEOUT_MS: Final = 5000
COMMIT_WAIT_MS: Final = 1000
"""The longest time for which a request waits until earlier records are committed."""


class Exchange(NamedTuple):
    """A request, and the response that is promised for it in this version. With None, any version may be used."""

    request: Any
    response: Any
    version: int | None = None


def by_topic[T](entries: Entries[T]) -> list[tuple[str, tuple[T, ...]]]:
    """Group the consecutive entries of each topic."""
    return [(name, tuple(entry for _, entry in run)) for name, run in groupby(entries, lambda entry: entry[0])]


def rejection(index: int, error: ErrorCode, record_indexes: Sequence[int] = ()) -> produce.PartitionProduceResponse:
    errors = tuple(produce.BatchIndexAndErrorMessage(batch_index=at) for at in record_indexes)
    return produce.PartitionProduceResponse(
        index=index, error_code=error, base_offset=-1, log_start_offset=ANY, record_errors=errors
    )


def position(partition: NamedPartition, offset: int, **fields: Any) -> tuple[str, fetch.FetchPartition]:
    """Return the entry of a Fetch request that reads a partition from `offset` on."""
    fields.setdefault("partition_max_bytes", ALL_BYTES)
    return partition[0], fetch.FetchPartition(partition=partition[1], fetch_offset=offset, **fields)


class ModelledCluster:
    """A cluster, and the models of the partitions that a walkthrough has created in it. Node 1 must lead them."""

    def __init__(
        self, sandbox: Sandbox, settings: Settings | None = None, limits: dict[str, int] | None = None, nodes: int = 1
    ) -> None:
        self.sandbox = sandbox
        self.rng = sandbox.rng
        self.cluster = SandboxCluster(sandbox, {**SETTINGS, **(settings or {})}, nodes=nodes, limits=limits)
        sandbox.net.delay_us = (DELAY_US, DELAY_US)
        self.host = self.cluster.hosts["w1"]
        self.admin = SandboxClient(self.cluster)
        self.client = self.connect()
        self.logs: dict[NamedPartition, LogModel] = {}
        self._topic_ids: dict[str, bytes] = {}
        """The last id of each topic, also of a deleted one."""
        if nodes == 1:  # In a cluster, the fetches of followers always wait.
            sandbox.at_end.append(self.check_nothing_is_held)

    def connect(self, node: str = "") -> ReferenceConnection:
        return ReferenceConnection(self.cluster, node)

    def begin(self, exchange: Exchange) -> ReferenceConnection:
        """Send a request on a new connection, and return that connection."""
        client = self.connect()
        client.send(exchange.request, exchange.version)
        return client

    def check_waits(self, *waits: tuple[Exchange, int]) -> None:
        """Send requests at the same time, each of which must get its response after the given milliseconds. Each is
        also sent by a client that leaves at once, which must change nothing."""
        clients = [self.begin(exchange) for exchange, _ in waits]
        for exchange, _ in waits:
            self.abandon(exchange)
        for client, (exchange, wait_ms) in zip(clients, waits, strict=True):
            client.expect(exchange.response, wait_ms)

    def abandon(self, exchange: Exchange) -> None:
        """Send a request and close its connection at once. The node must stop its work as soon as it sees that."""
        broker = self.cluster.running["w1"].broker
        client = self.begin(exchange)
        client.close()
        self.sandbox.run_until(lambda: client.number not in self.host.sockets)
        is_parked = any(call.session.conn == client.number for call in broker.parked)
        if is_parked or client.number in broker.scheduler.lanes:
            self.sandbox.fail(f"the node still serves the {type(exchange.request).__name__} of a client that has left")

    def hang_disk(self, ms: int) -> None:
        """Let the disk of node 1 finish its work, and then complete nothing for a while."""
        self.sandbox.sleep(DISK_MS)
        self.host.timed_disk.hung_until = self.sandbox.world.now + ms * MS + 2 * DELAY_US * US

    def create_topic(self, name: str, partitions: int = 1, settings: Settings | None = None) -> list[NamedPartition]:
        self.admin.create_topic(name, partitions, settings)
        return self.add_models(name, partitions)

    def add_models(self, name: str, partitions: int) -> list[NamedPartition]:
        """Begin to model the partitions of a new topic, and return them."""
        self.sandbox.require(name in self.cluster.image.topics, f"the topic {name} was not created")
        self._topic_ids[name] = self.cluster.image.topics[name].topic_id
        logs = {(name, index): LogModel(index) for index in range(partitions)}
        self.logs.update(logs)
        return list(logs)

    def delete_topic(self, name: str) -> None:
        self.admin.delete_topic(name)
        self.logs = {partition: log for partition, log in self.logs.items() if partition[0] != name}

    def topic_id(self, name: str) -> bytes:
        """Return the id of a topic, or an invented id if it never existed."""
        return self._topic_ids.get(name, name.encode().ljust(16, b"?")[:16])

    def unknown_error(self, topic: str, version: int) -> ErrorCode:
        """Return the error of Produce or Fetch for a partition of `topic` that does not exist."""
        is_unknown_id = version > BY_NAME and (topic, 0) not in self.logs
        return ErrorCode.UNKNOWN_TOPIC_ID if is_unknown_id else ErrorCode.UNKNOWN_TOPIC_OR_PARTITION

    def begin_epoch(self) -> None:
        """Cut the power twice. Each partition then has a new leader epoch, after one without records."""
        for _ in range(2):
            now_ms = self.next_millisecond()
            self.host.power(self.rng.randrange(10))
            self.host.skew_ms += now_ms - self.host.now.wall  # A power cut sets a simulated clock back.
            self.cluster.start()
        self.client = self.connect()
        for (name, index), log in self.logs.items():
            log.epoch = self.cluster.image.topics[name].partitions[index].leader_epoch

    def next_millisecond(self) -> int:
        """Wait until a millisecond begins, and return it. It is the time at which the node serves the next request."""
        world = self.sandbox.world
        beginning = (world.now // MS + 1) * MS
        world.at(beginning, "application", lambda: None)
        self.sandbox.run_until(lambda: world.now >= beginning)
        return self.sandbox.now_ms

    # Writing -----------------------------------------------------------------------------------------------------

    def produce_exchange(
        self,
        batches: Entries[tuple[bytes | None, produce.PartitionProduceResponse]],
        version: int = BY_NAME,
        acks: int = ACKS_ALL,
        timeout_ms: int = TIMEOUT_MS,
    ) -> Exchange:
        """Build a Produce from its batches, each with its promised result."""
        request = produce.ProduceRequest(acks=acks, timeout_ms=timeout_ms)
        response = produce.ProduceResponse()
        for name, entries in by_topic(batches):
            topic_id = self.topic_id(name)
            data = tuple(produce.PartitionProduceData(index=result.index, records=batch) for batch, result in entries)
            results = tuple(result for _, result in entries)
            request.topic_data += (produce.TopicProduceData(name=name, topic_id=topic_id, partition_data=data),)
            topic = produce.TopicProduceResponse(name=name, topic_id=topic_id, partition_responses=results)
            response.responses += (topic,)
        return Exchange(request, response, version)

    def append(
        self, partition: NamedPartition, batch: bytes, error: ErrorCode = ErrorCode.NONE, **options: int
    ) -> Exchange:
        """Build a Produce of one batch. Unless it must get an `error`, the batch is appended to the model."""
        result = rejection(partition[1], error) if error else self.logs[partition].append(batch)
        return self.produce_exchange([(partition[0], (batch, result))], **options)

    def new_batch(self, count: int = 2) -> bytes:
        return batch_of(self.admin.new_records(count))

    def produce(self, partition: NamedPartition, records: Sequence[Record] = (), codec: int = NONE) -> None:
        """Produce one batch, by default of two random records."""
        records = records or self.admin.new_records(2)
        batch = batch_of(records, codec)
        result = self.logs[partition].append(batch, [record.timestamp for record in records])
        self.client.check(*self.produce_exchange([(partition[0], (batch, result))]))

    def open_transaction(self, partition: NamedPartition) -> OpenTransaction:
        transaction = OpenTransaction(self.admin, partition)
        log = self.logs[partition]
        log.transaction_start = log.end
        records = [record._replace(offset=record.offset - log.end) for record in transaction.records]
        _, producer_id, epoch = transaction.producer
        batch = batch_of(
            records, attributes=TRANSACTIONAL_BIT, producer_id=producer_id, producer_epoch=epoch, base_sequence=0
        )
        log.append(batch, [record.timestamp for record in records])
        return transaction

    def deletion(
        self,
        before: Iterable[tuple[NamedPartition, int]],
        timeout_ms: int = TIMEOUT_MS,
        error: ErrorCode = ErrorCode.NONE,
    ) -> Exchange:
        """Build a DeleteRecords. Unless it must get an `error`, it is applied to the models (KIP-107)."""
        request = offsets.DeleteRecordsRequest(timeout_ms=timeout_ms)
        response = offsets.DeleteRecordsResponse()
        for name, entries in by_topic(
            (name, offsets.DeleteRecordsPartition(partition_index=index, offset=offset))
            for (name, index), offset in before
        ):
            request.topics += (offsets.DeleteRecordsTopic(name=name, partitions=entries),)
            results = tuple(self._delete(name, entry, error) for entry in entries)
            response.topics += (offsets.DeleteRecordsTopicResult(name=name, partitions=results),)
        return Exchange(request, response)

    def _delete(
        self, topic: str, entry: offsets.DeleteRecordsPartition, error: ErrorCode
    ) -> offsets.DeleteRecordsPartitionResult:
        result = offsets.DeleteRecordsPartitionResult(partition_index=entry.partition_index, low_watermark=ANY)
        log = self.logs.get((topic, entry.partition_index))
        if error or log is None:
            result.error_code = error or ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        elif not -1 <= entry.offset <= log.last_stable_offset:
            result.error_code = ErrorCode.OFFSET_OUT_OF_RANGE
        else:
            log.start = log.last_stable_offset if entry.offset == -1 else max(log.start, entry.offset)
            result.low_watermark = log.start
        return result

    # Reading -----------------------------------------------------------------------------------------------------

    def fetch_topics(self, positions: Entries[fetch.FetchPartition]) -> tuple[fetch.FetchTopic, ...]:
        return tuple(
            fetch.FetchTopic(topic=name, topic_id=self.topic_id(name), partitions=partitions)
            for name, partitions in by_topic(positions)
        )

    def fetch(self, positions: Entries[fetch.FetchPartition], version: int = BY_NAME, **fields: Any) -> Exchange:
        """Build a Fetch, and the full response from what the partitions hold now."""
        request = fetch.FetchRequest(topics=self.fetch_topics(positions), **fields)
        response = fetch.FetchResponse()
        max_bytes = min(request.max_bytes, int(self.host.plan.lives[0].config.get("fetch.max.bytes", ALL_BYTES)))
        wanted = {(topic.topic, entry.partition): entry for topic in request.topics for entry in topic.partitions}
        topics = {name: fetch.FetchableTopicResponse(topic=name, topic_id=self.topic_id(name)) for name, _ in wanted}
        size = 0
        for (name, index), entry in wanted.items():
            if log := self.logs.get((name, index)):
                bytes_left = min(entry.partition_max_bytes, max_bytes - size)
                result = log.fetch(entry, request.isolation_level, bytes_left, at_least_one=size == 0)
                size += len(result.records or b"")
                if result.error_code == ErrorCode.FENCED_LEADER_EPOCH and version >= FETCH_NAMES_LEADERS_SINCE:
                    result.current_leader = fetch.LeaderIdAndEpoch(leader_id=1, leader_epoch=log.epoch)
                    response.node_endpoints = (fetch.NodeEndpoint(node_id=1, **address_of(1)),)
            else:
                result = failed_fetch(index, self.unknown_error(name, version), request.isolation_level)
            topics[name].partitions += (result,)
        response.responses = tuple(topics.values())
        return Exchange(request, response, version)

    def waiting_fetch(self, partition: NamedPartition, wait_ms: int) -> Exchange:
        """Build a Fetch that waits at the end of a partition."""
        return self.fetch([position(partition, self.logs[partition].end)], max_wait_ms=wait_ms, min_bytes=1)

    def check_logs(self) -> None:
        """Require that every partition holds exactly the bytes of its model."""
        self.sandbox.sleep(DISK_MS)
        self.client.check(*self.fetch(position(partition, log.start) for partition, log in self.logs.items()))

    def check_metrics(self, topic: str, **promised: int) -> None:
        """Compare counters of a topic, which are named as in Kafka's BrokerTopicMetrics."""
        metrics = self.cluster.metrics()
        actual = {
            name: metrics.value(f"kafka_server_brokertopicmetrics_{name}_total", topic=topic) or 0 for name in promised
        }
        self.sandbox.expect(f"the counters of {topic}", actual, promised)

    def check_nothing_is_held(self) -> None:
        self.sandbox.sleep(DISK_MS)
        broker = self.cluster.running["w1"].broker
        leaders = [broker.leader_of(*partition) for partition in self.logs]
        listeners = [listener for leader in leaders for listener in leader.listeners]
        # An open connection remembers the positions of its last fetch, which listen for changes.
        remembered = [
            position
            for connection in broker.sessions.values()
            if connection.sessionless_fetch is not None
            for position in connection.sessionless_fetch.positions.session.cached.values()
        ]
        listeners = [listener for listener in listeners if listener not in remembered]
        held = {
            "waiting requests": len(broker.parked),
            "bytes of requests": broker.backlog.bytes,
            "paused connections": sum(socket.paused for socket in self.host.sockets.values()),
            "queues of tasks": len(broker.scheduler.lanes),
            "listeners": sum(
                not (isinstance(listener, FetchSession) and len(broker.fetch_sessions)) for listener in listeners
            ),
        }
        self.sandbox.expect("what a node without requests holds", held, dict.fromkeys(held, 0))


def address_of(node_id: int) -> dict[str, Any]:
    """Return the fields with which responses describe a broker."""
    return {"host": f"w{node_id}", "port": PORT, "rack": f"rack{node_id}"}
