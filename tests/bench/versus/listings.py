"""The requests that a monitor repeats: Metadata, ListOffsets and DescribeConfigs for all topics of a large cluster.

One connection sends the same request again as soon as it has the response. A tenth of the topics override a setting.

Invariant: a response counts only if it has the size of one that was decoded and had every topic, without an error.
"""

import socket
import time
from argparse import Namespace
from collections.abc import Callable, Iterator, Mapping
from itertools import batched
from statistics import median
from typing import Any, NamedTuple

from odradek.core.controller.state.image import TOPIC_RESOURCE
from odradek.core.requests.offsets import LATEST
from odradek.core.wire.configs import DescribeConfigsRequest, DescribeConfigsResource
from odradek.core.wire.frames import decode_response, encode_request
from odradek.core.wire.keys import ApiKey
from odradek.core.wire.metadata import MetadataRequest
from odradek.core.wire.offsets import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic
from odradek.io.client import Client
from odradek.io.client.admin.topics import create_topics
from tests.bench import gauge
from tests.bench.command_line import progress
from tests.bench.table import figure, markdown, ratio_with_range
from tests.bench.versus.brokers import SIDES, USUAL_CLEANER, Running, comparisons, compilers_first, give_turn, started
from tests.bench.versus.fairness import WARM_PERCENT, objection
from tests.bench.versus.rates import turns

TOPICS = 1_000
QUICK_TOPICS = 20
PARTITIONS = 3
TOPICS_PER_CREATION = 100
WAIT_S_MAX = 300
WARM_TRIAL_S = 4


class Listing(NamedTuple):
    """One kind of request, in the newest version of Kafka 4.4."""

    key: ApiKey
    version: int
    request: Callable[[list[str]], Any]
    """Builds the request for the topics with these names."""
    results: Callable[[Any], list[Any]]
    """Returns the results in a response, each of which has an error code."""
    results_per_topic: int


def _end_offsets(names: list[str]) -> ListOffsetsRequest:
    partitions = tuple(ListOffsetsPartition(partition_index=index, timestamp=LATEST) for index in range(PARTITIONS))
    topics = tuple(ListOffsetsTopic(name=name, partitions=partitions) for name in names)
    return ListOffsetsRequest(replica_id=-1, topics=topics, timeout_ms=30_000)


def _settings(names: list[str]) -> DescribeConfigsRequest:
    resources = (
        DescribeConfigsResource(resource_type=TOPIC_RESOURCE, resource_name=name, configuration_keys=None)
        for name in names
    )
    return DescribeConfigsRequest(resources=tuple(resources))


def _partitions(response: Any) -> list[Any]:
    return [partition for topic in response.topics for partition in topic.partitions]


ROWS = {
    "metadata": Listing(ApiKey.METADATA, 13, lambda _: MetadataRequest(topics=None), _partitions, PARTITIONS),
    "offsets": Listing(ApiKey.LIST_OFFSETS, 11, _end_offsets, _partitions, PARTITIONS),
    "configs": Listing(ApiKey.DESCRIBE_CONFIGS, 4, _settings, lambda response: response.results, 1),
}


class Trial(NamedTuple):
    cpu_ms: float
    """The broker's processor time for one request, without that of a JVM's compilers."""
    jit_percent: float
    """The share of the broker's processor time that a JVM's compilers took."""


Trials = dict[str, list[Trial]]
"""The trials of one request on each side."""


def exchange(connection: socket.socket, request: bytes) -> bytes:
    """Send a frame, and return that of the response without its size."""
    connection.sendall(request)
    with connection.makefile("rb") as responses:
        return responses.read(int.from_bytes(responses.read(4), "big"))


def complete_response_bytes(connection: socket.socket, listing: Listing, request: bytes, topics: int) -> int:
    """Wait until the broker lists all topics without an error, and return the size of that response."""
    deadline = time.monotonic() + WAIT_S_MAX
    while time.monotonic() < deadline:
        response = exchange(connection, request)
        results = listing.results(decode_response(listing.key, listing.version, memoryview(response))[1])
        if [result.error_code for result in results] == [0] * topics * listing.results_per_topic:
            return len(response)
        time.sleep(0.5)
    raise SystemExit(f"{listing.key.name} does not list {topics} topics after {WAIT_S_MAX} s")


def run_trial(broker: Running, listing: Listing, names: list[str], seconds: float) -> Trial:
    request = b"".join(encode_request(listing.key, listing.version, 1, "bench", listing.request(names)))
    with socket.create_connection(broker.address, WAIT_S_MAX) as connection:
        response_bytes = complete_response_bytes(connection, listing, request, len(names))
        broker.rest()
        cpu_before_s = broker.cpu_s()
        jit_before_s = sum(map(gauge.jit_s, broker.pids))
        end = time.monotonic() + seconds
        requests = 0
        while not requests or time.monotonic() < end:
            if len(exchange(connection, request)) != response_bytes:
                raise SystemExit(f"the response of {broker.servers} to {listing.key.name} has changed")
            requests += 1
        cpu_s = broker.cpu_s() - cpu_before_s
        jit_s = sum(map(gauge.jit_s, broker.pids)) - jit_before_s
    return Trial(cpu_ms=(cpu_s - jit_s) / requests * 1000, jit_percent=100 * jit_s / cpu_s)


def warm(kafka: Running, listing: Listing, names: list[str], seconds: float) -> None:
    """Repeat a request until the JVM is warm, or until so many seconds have passed."""
    end = time.monotonic() + seconds
    with compilers_first(kafka.pids):
        while time.monotonic() < end:
            trial = run_trial(kafka, listing, names, WARM_TRIAL_S)
            progress(f"warming: {figure(trial.cpu_ms)} ms, JIT {trial.jit_percent:.1f} %")
            if trial.jit_percent < WARM_PERCENT:
                return


def create(broker: Running, names: list[str]) -> None:
    with Client(broker.servers, deadline_s=WAIT_S_MAX) as client:
        for number, some in enumerate(batched(names, TOPICS_PER_CREATION)):
            configs = {} if number % 10 else {"retention.ms": "86400000"}
            create_topics(client, some, partitions=PARTITIONS, replicas=1, configs=configs)


def measure_row(brokers: Mapping[str, Running], row: str, names: list[str], options: Namespace) -> Trials:
    """Warm Kafka on one request, and then let the sides take turns."""
    if "kafka" in brokers:
        warm(give_turn(brokers, "kafka"), ROWS[row], names, options.warm_s)
    trials: Trials = {side: [] for side in options.sides}
    for number in range(options.trials):
        for side in turns(options.sides, number):
            trials[side].append(run_trial(give_turn(brokers, SIDES[side].broker), ROWS[row], names, options.seconds))
    return trials


def tables(row: str, trials: Trials) -> str:
    """Return a table of each side's medians and, if any sides are compared, a table of their ratios."""
    medians = [[f"{row}: medians", "ms/request", "JIT %"]]
    for side, of_side in trials.items():
        medians.append([side, *(figure(median(column)) for column in zip(*of_side, strict=True))])
    cpu_ms = {side: [trial.cpu_ms for trial in of_side] for side, of_side in trials.items()}
    ratios = [[f"{row}: median ratio (range)", "ms/request"]]
    for side, baseline in comparisons(list(trials)):
        cell = objection(baseline, trials[baseline]) or ratio_with_range(cpu_ms[side], cpu_ms[baseline])
        ratios.append([f"{side} / {baseline}", cell])
    return "\n\n".join(markdown(rows) for rows in (medians, ratios) if len(rows) > 1)


def measure_rows(options: Namespace) -> Iterator[tuple[str, Trials]]:
    """Yield each of the chosen requests with its trials, as soon as it is measured."""
    names = [f"shop.events-{number}" for number in range(QUICK_TOPICS if options.quick else TOPICS)]
    with started(options.sides, quick=options.quick, compiled=options.compiled, settings=USUAL_CLEANER) as brokers:
        for name in brokers:
            create(give_turn(brokers, name), names)
        for row in options.rows:
            yield row, measure_row(brokers, row, names, options)


def measure(options: Namespace) -> Iterator[str]:
    """Yield the tables of each request as soon as it is measured."""
    return (tables(row, trials) for row, trials in measure_rows(options))
