"""The simulated producer: it turns records into batches and Produce requests, as its options say.

Programs decide what to write, when to send a batch again, and what a result must be. `standard_producer.py` writes to
the standard topics, and `transactional_producer.py` adds the requests of transactions.

Invariant: a batch keeps its producer id, epoch and sequence number, however often it is sent.
"""

from collections import Counter
from collections.abc import Generator, Sequence
from typing import Any, Final

import attrs

from odradek.core.errors import ErrorCode
from odradek.core.records.batch import SEQUENCES
from odradek.core.records.build import Record, build
from odradek.core.types import MS
from odradek.core.wire.produce import ProduceRequest, ProduceResponse
from odradek.core.wire.producers import InitProducerIdRequest
from odradek.sim.checkers.model import NamedPartition, Payload
from odradek.sim.clients import messages
from odradek.sim.clients.client import Client, ClientOperation, Program, SendRequests, Sleep
from odradek.sim.clients.options import DEFAULTS, ClientOptions, options_of
from odradek.sim.clients.txn_messages import ProducerIdentity
from odradek.sim.world import Violation
from odradek.sim.world.host import EPOCH_WALL_MS
from odradek.sim.world.randomness import between

JOINED: Final = "responses to a Produce with several partitions"
FAILED_IN_PART: Final = "responses to a Produce in which only some partitions have failed"


@attrs.define(eq=False)
class Batch:
    """A record batch for one partition."""

    partition: NamedPartition
    records: Sequence[Record]
    data: bytes
    identity: ProducerIdentity
    sequence: int
    base_offset: int = -1
    """The offset that the broker has acknowledged for the first record, or -1."""

    @property
    def texts(self) -> list[str]:
        """The unique text of each record."""
        return [messages.text_in_header(record) for record in self.records]


RoutedBatch = tuple[str, Batch]
"""A batch, with the name of the node that it goes to."""


def join_batches(batches: Sequence[RoutedBatch]) -> list[tuple[str, list[Batch]]]:
    """Return the node and the batches of each request, as Java and franz-go form them: the first request to a node has
    the first batch of each of its partitions, the second request has the second ones, and so on."""
    requests: dict[tuple[str, int], list[Batch]] = {}
    earlier: Counter[NamedPartition] = Counter()
    for node, batch in batches:
        requests.setdefault((node, earlier[batch.partition]), []).append(batch)
        earlier[batch.partition] += 1
    return [(node, group) for (node, _), group in requests.items()]


class Producer:
    """One producer, through all its producer ids and epochs."""

    def __init__(self, client: Client, preset: ClientOptions = DEFAULTS) -> None:
        self.client = client
        self.options = options_of(client.plan, preset)
        self.identity = ProducerIdentity(self.options.transactional_id)
        self.sequences: dict[NamedPartition, int] = {}
        """The next sequence number of each partition that has had a batch in this epoch."""
        self._first_sequence = 0
        self.produce_version = messages.BY_NAME
        """The version of Produce, unless the option `versions` names another."""

    def init_producer_id(self, backoff_ms: tuple[int, int] = (50, 500)) -> Program:
        """Get a new producer id without a transactional id. `backoff_ms` bounds the pause before a retry."""
        request = InitProducerIdRequest(transactional_id=None, transaction_timeout_ms=60_000)
        while True:
            response = yield from self.client.request(request, self.options.request_timeout_ms, version=4)
            if response is not None and response.error_code == 0:
                self.begin_epoch(response.producer_id, response.producer_epoch, self.options.first_sequence)
                return
            if response is not None and response.error_code != ErrorCode.COORDINATOR_LOAD_IN_PROGRESS:
                # Real clients treat any other error as fatal, or look for a transaction coordinator that they lack.
                code = ErrorCode(response.error_code)
                raise Violation("RetryIsAnswered", f"{self.client.name}: {code.name} for a producer id")
            yield Sleep(between(self.client.rng, *backoff_ms))

    def begin_epoch(self, producer_id: int, epoch: int, first_sequence: int = 0) -> None:
        """Go on with this producer id and epoch, and number the batches of every partition anew."""
        self.identity = ProducerIdentity(self.identity.transactional_id, producer_id, epoch)
        self.sequences = {}
        self._first_sequence = first_sequence

    def batch(self, partition: NamedPartition, records: Sequence[Record]) -> Batch:
        """Build the next batch of a partition. It has a sequence number if the producer has a producer id."""
        transactional_id, producer_id, epoch = self.identity
        sequence = -1
        if producer_id >= 0:
            sequence = self.sequences.get(partition, self._first_sequence)
            self.sequences[partition] = (sequence + len(records)) % SEQUENCES
        data = build(
            records,
            compression=self.options.codec,
            producer_id=producer_id,
            producer_epoch=epoch,
            base_sequence=sequence,
            transactional=bool(transactional_id),
        )
        return Batch(partition, records, bytes(data), self.identity, sequence)

    def request(self, *batches: Batch) -> ProduceRequest:
        """Build the Produce request for batches of different partitions. The metadata of their topics must be in the
        client's cache if the version names topics by id."""
        data = {batch.partition: batch.data for batch in batches}
        request = messages.produce_all(data, self.options.acks, self.client.metadata.ids)
        request.transactional_id = batches[0].identity.transactional_id or None
        return request

    def route(self, batches: Sequence[Batch]) -> Generator[ClientOperation, Any, list[RoutedBatch]]:
        """Wait until connected to the leaders of these batches, and return each batch with its node."""
        nodes: dict[NamedPartition, str] = {}
        for batch in batches:
            nodes[batch.partition] = yield from self.client.leader_for_retry(batch.partition)
        return [(nodes[batch.partition], batch) for batch in batches]

    def send_all(
        self, batches: Sequence[RoutedBatch], *, joined: bool = False
    ) -> Generator[ClientOperation, Any, list[Any]]:
        """Send each batch once to its node, without waiting in between. Each has a request of its own, as in
        librdkafka, unless they are `joined` (see `join_batches`). Return for each batch the partition's part of the
        response, or None if no response came. After an error, the leader is looked up again."""
        options = self.options
        groups = join_batches(batches) if joined else [(node, [batch]) for node, batch in batches]
        requests = tuple([(node, self.request(*group)) for node, group in groups])
        operation = SendRequests(requests, options.request_timeout_ms, self.produce_version, options.acks != 0)
        responses = yield from self.client.send(operation)
        by_batch: dict[Batch, Any] = {}
        for (_, group), (_, request), response in zip(groups, requests, responses, strict=True):
            if response is not None:
                by_batch |= self._results_in(response, request, group)
        results = [by_batch.get(batch) for _, batch in batches]
        for (_, batch), result in zip(batches, results, strict=True):
            code = None if result is None else result.error_code
            if result is not None and code == 0:
                batch.base_offset = result.base_offset
            elif options.refreshes_eagerly or code not in (None, ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER):
                self.client.metadata.forget(batch.partition)
        return results

    def _results_in(self, response: ProduceResponse, request: ProduceRequest, batches: list[Batch]) -> dict[Batch, Any]:
        """Return the part of a response for each batch of its request. It must have one for each, and no other."""
        names = {topic.topic_id: topic.name for topic in request.topic_data}
        results = [
            ((topic.name or names.get(bytes(topic.topic_id), ""), result.index), result)
            for topic in response.responses
            for result in topic.partition_responses
        ]
        requested = sorted(batch.partition for batch in batches)
        if (returned := sorted(partition for partition, _ in results)) != requested:
            raise Violation(
                "ProduceAnswered", f"{self.client.name} wrote to {requested}, and got results for {returned}"
            )
        if len(batches) > 1:
            self.client.world.count(JOINED)
            self.client.world.count(FAILED_IN_PART, len({result.error_code == 0 for _, result in results}) > 1)
        by_partition = dict(results)
        return {batch: by_partition[batch.partition] for batch in batches}

    def send(self, batch: Batch, node: str = "") -> Generator[ClientOperation, Any, Any]:
        """Send one batch as `send_all` does, by default to the leader of its partition."""
        node = node or (yield from self.client.leader(batch.partition))
        (result,) = yield from self.send_all([(node, batch)])
        return result


def write_one(
    client: Client, node: str, partition: NamedPartition, payload: Payload, key: bytes, timeout_ms: int
) -> Generator[ClientOperation, Any, int]:
    """Send one new record to a node, once. Return its offset if it was acknowledged, and otherwise -1."""
    producer = Producer(client, ClientOptions(request_timeout_ms=timeout_ms))
    batch = producer.batch(partition, messages.records([payload], [EPOCH_WALL_MS + client.world.now // MS], key))
    yield from producer.send(batch, node)
    return batch.base_offset
