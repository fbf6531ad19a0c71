"""Measures what each fast path of Produce and Fetch saves, on the load that it was made for.

    python -m tests.bench.fast_paths
    python -m tests.bench.fast_paths --paths take,ExpectedProduce --durability replicated

For each path, two brokers without a build of `odradek compile` get the same requests in alternating trials. In one of
them the path is switched off, so that its requests take the next slower path. The result is the share of the nodes'
processor time that the path saves, with their system calls and syncs. The clients wait for the responses before they
send more, so the number of requests does not depend on the speed of the machine.

Invariant: a trial fails unless each record was acknowledged, and each fetch has returned records.
"""

import argparse
import socket
import sys
import time
from collections import Counter, deque
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from statistics import median
from typing import Any, NamedTuple

from odradek.core.wire.frames import decode_response, encode_request
from odradek.core.wire.metadata import MetadataRequest, MetadataRequestTopic
from odradek.core.wire.produce import PartitionProduceData
from odradek.core.wire.registry import NAMES
from odradek.io.client import Client
from odradek.io.client.admin.topics import create_topics
from odradek.io.testing import Broker, Cluster
from tests.bench import gauge, node_without_path, sides
from tests.bench.command_line import listed
from tests.bench.table import figure, markdown
from tests.support.exchanges import batch, production
from tests.support.tailing import SteadyConsumer

TOPIC = "bench"
PRODUCE_VERSION = 13
VALUE = bytes(200)
WAIT_S_MAX = 60
JAVA = {"version": 18, "has_session": True}
LIBRDKAFKA = {"version": 16, "has_session": False, "isolation_level": 1}


class Connection:
    """A connection to a real node, with the methods `send` and `take` that a `SteadyConsumer` calls."""

    def __init__(self, stack: ExitStack, address: tuple[str, int]) -> None:
        self._socket = stack.enter_context(socket.create_connection(address, WAIT_S_MAX))
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._responses = stack.enter_context(self._socket.makefile("rb"))
        self._in_flight: deque[tuple[int, int]] = deque()

    def send(self, body: Any, version: int) -> None:
        self.send_together([body], version)

    def send_together(self, bodies: list[Any], version: int) -> None:
        key = NAMES[type(bodies[0]).__name__.removesuffix("Request")].key
        self._in_flight.extend([(key, version)] * len(bodies))
        self._socket.sendall(b"".join(b"".join(encode_request(key, version, 1, "bench", body)) for body in bodies))

    def take(self) -> Any:
        frame = self._responses.read(int.from_bytes(self._responses.read(4), "big"))
        return decode_response(*self._in_flight.popleft(), memoryview(frame))[1]


class Topic(NamedTuple):
    """What a `SteadyConsumer` needs to know of a topic."""

    name: str
    id: bytes
    leaders: tuple[int, ...]


class Clients:
    """The clients of one node or cluster, whose topic has all its leaders on the first node."""

    def __init__(self, stack: ExitStack, nodes: list[Broker], partitions: int, durability: str) -> None:
        address = (nodes[0].host, nodes[0].port)
        with Client(nodes[0].bootstrap_servers) as client:
            replicas = sorted(client.nodes())
            create_topics(client, [TOPIC], configs={"durability": durability}, assignment=[replicas] * partitions)
        sides.wait_until_led(address, {TOPIC: partitions})
        self.connect = partial(Connection, stack, address)
        self._producer = self.connect()
        self._producer.send(MetadataRequest(topics=(MetadataRequestTopic(name=TOPIC),)), 13)
        self.topic = Topic(TOPIC, self._producer.take().topics[0].topic_id, (replicas[0],) * partitions)
        self._sequences: Counter[int] = Counter()

    def produce(self, indexes: list[int], records: int = 1) -> None:
        """Write a batch to each of these partitions, each in a request of its own."""
        self.produce_together([[index] for index in indexes], records)

    def produce_together(self, indexes_by_request: list[list[int]], records: int = 1) -> None:
        """Write a batch to each of these partitions as an idempotent producer, with all requests in flight at once."""
        requests = []
        for indexes in indexes_by_request:
            request = production("", b"", topic_id=self.topic.id, timeout_ms=WAIT_S_MAX * 1000)
            request.topic_data[0].partition_data = tuple(self._next_batch(index, records) for index in indexes)
            requests.append(request)
        self._producer.send_together(requests, PRODUCE_VERSION)
        for _ in requests:
            assert {result.error_code for result in self._producer.take().responses[0].partition_responses} == {0}

    def _next_batch(self, index: int, records: int) -> PartitionProduceData:
        producer = {"producer_id": 1, "producer_epoch": 0, "base_sequence": self._sequences[index]}
        self._sequences[index] += records
        data = batch(*[VALUE] * records, ts=int(time.time() * 1000), **producer)
        return PartitionProduceData(index=index, records=data)


Step = Callable[[int], None]
"""One repetition of a load. It gets the number of the repetition, sends its requests, and checks their responses."""


def writing(clients: Clients, in_flight: int) -> Step:
    """The producer has so many requests in flight, each with one record."""
    partitions = len(clients.topic.leaders)
    return lambda number: clients.produce([(number + request) % partitions for request in range(in_flight)])


def writing_to_all(clients: Clients, in_flight: int) -> Step:
    """The producer has so many requests in flight, each with one record for each partition."""
    return lambda number: clients.produce_together([list(range(len(clients.topic.leaders)))] * in_flight)


def tailing(clients: Clients, kind: dict[str, Any]) -> Step:
    """Ten consumers of all partitions wait for the next record."""
    consumers = [SteadyConsumer(clients.connect(), [clients.topic], **kind, max_wait_ms=30_000) for _ in range(10)]

    def step(number: int) -> None:
        for consumer in consumers:
            consumer.send()
        clients.produce([number % len(clients.topic.leaders)])
        assert [consumer.take() for consumer in consumers] == [1] * len(consumers)

    return step


def lagging(clients: Clients) -> Step:
    """A consumer of all partitions reads the backlog of one of them again and again, in responses of 1 MiB."""
    for _ in range(30):
        clients.produce([0] * 5, records=75)
    consumer = SteadyConsumer(clients.connect(), [clients.topic], **LIBRDKAFKA)

    def step(number: int) -> None:
        consumer.offsets[clients.topic, 0] = 0
        consumer.send()
        assert consumer.take() == 1

    return step


class Load(NamedTuple):
    begin: Callable[[Clients], Step]
    partitions: int
    steps: int
    """The steps of one trial."""
    nodes: int = 1


LOADS = {
    "ExpectedProduce": Load(partial(writing, in_flight=1), partitions=1, steps=500),
    "take": Load(partial(writing, in_flight=32), partitions=4, steps=100),
    "MultiPartitionProduce": Load(partial(writing_to_all, in_flight=5), partitions=12, steps=100),
    "ConsumerTailFetch": Load(partial(tailing, kind=JAVA), partitions=12, steps=100),
    "FollowerTailFetch": Load(partial(writing, in_flight=1), partitions=12, steps=100, nodes=3),
    "SessionlessFetch": Load(partial(tailing, kind=LIBRDKAFKA), partitions=12, steps=100),
    "ChangedFetchCall": Load(lagging, partitions=100, steps=100),
}
"""The load for each path, by the name of its class or function. `take` serves pipelined Produce requests."""


def trials_of(stack: ExitStack, load: Load, without: str, options: argparse.Namespace) -> Callable[[], float]:
    """Start a broker without one path, or with all. The result runs a trial, and returns its µs for each step."""
    command = (sys.executable, "-P", node_without_path.__file__, without, "serve")
    if load.nodes > 1:
        nodes = list(stack.enter_context(Cluster(load.nodes, command=command)).nodes)
    else:
        nodes = [stack.enter_context(Broker(command=command))]
    step = load.begin(Clients(stack, nodes, load.partitions, options.durability))
    steps = 3 if options.quick else load.steps

    def trial() -> float:
        before_s = sum(gauge.cpu_s(node.pid) for node in nodes)
        for number in range(steps):
            step(number)
        return (sum(gauge.cpu_s(node.pid) for node in nodes) - before_s) / steps * 1e6

    trial()  # The first requests load code, and prepare the fast paths.
    return trial


def measure(path: str, options: argparse.Namespace) -> list[str]:
    """Return the row of one path."""
    with ExitStack() as stack:
        with_path = trials_of(stack, LOADS[path], "", options)
        without_path = trials_of(stack, LOADS[path], path, options)
        pairs = [(with_path(), without_path()) for _ in range(options.trials)]
    saved = [100 * (1 - fast_us / slow_us) for fast_us, slow_us in pairs]
    medians = [figure(median(column)) for column in zip(*pairs, strict=True)]
    return [path, *medians, f"{median(saved):.0f} ({min(saved):.0f} to {max(saved):.0f})"]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--paths", type=listed(tuple(LOADS)), default=tuple(LOADS), help=", ".join(LOADS))
    parser.add_argument("--durability", choices=("sync", "replicated"), default="sync")
    parser.add_argument("--trials", type=int, default=9, help="the pairs of trials for each path (9)")
    parser.add_argument("--quick", action="store_true", help="tiny sizes: shows that it works, measures nothing")
    options = parser.parse_args()
    rows = [measure(path, options) for path in options.paths]
    print(markdown([["path", "µs of a step with it", "without it", "saved %: median (range)"], *rows]))


if __name__ == "__main__":
    main()
