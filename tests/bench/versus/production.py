"""This module measures the configuration that Kafka's production checklists recommend.

Three nodes keep three replicas with `min.insync.replicas=2`. Clients use TLS and a login, and ACLs authorize them.
Producers write records with keys and lz4 while a consumer group reads and commits.

Each side has a cluster of its own, because the durability of committed offsets is that of the nodes. For each load, a
side gets one topic and one set of clients, which stay connected for all trials. Between its trials they send only
heartbeats. The waiting clusters are not suspended, because they would elect new leaders when they resume.

Invariant: the sides take turns, a trial lasts until the consumers have every record, and a ratio is the median of the
ratios within each turn.
"""

import os
import time
from argparse import Namespace
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path
from statistics import median
from typing import NamedTuple

from odradek.core.security.acl import Acl, Operation, PatternType, Permission, ResourceType
from odradek.io.client import Client
from odradek.io.client.admin.acls import create_acls
from tests.bench import gauge, sides
from tests.bench.plan import progress
from tests.bench.table import figure, markdown, ratio, share
from tests.bench.versus import builds, counts, rates
from tests.bench.versus.brokers import SIDES, TOPIC_PREFIX, JavaClient, Running, Setup, baselines, start

NODES = 3
VALUE_BYTES = 500
FIRST_TRIAL_S = 1.0
"""The length of the trial that opens the connections of new clients. It is not measured."""

WARM_TRIAL_S = 5
WARM_PERCENT = 2
"""A JVM is warm when its compilers take less than this share of its processor time."""

REST_S_MAX = 3
"""After a trial, a JVM gets this long to finish the compilations that it has queued."""

PAGE_CACHE_SHARE = 0.2
"""The load `full` writes less than the loads of `rates.py`, so it needs only this share of their warmed memory."""

LOGIN_MODULE = "org.apache.kafka.common.security.plain.PlainLoginModule required"
NODE_SETTINGS = {
    "min.insync.replicas": "2",
    "offsets.topic.replication.factor": "3",
    "group.initial.rebalance.delay.ms": "500",
    "sasl.enabled.mechanisms": "PLAIN",
    "listener.name.sasl_ssl.plain.sasl.jaas.config": f'{LOGIN_MODULE} user_shop="bench";',
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",  # The nodes and the bench itself use the listener without a login.
    # These are the defaults, which the other measures and `Cluster` shorten.
    "log.cleaner.backoff.ms": "15000",
    "controller.quorum.election.timeout.ms": "1000",
}
QUICK_SETTINGS = {"offsets.topic.num.partitions": "1", "controller.quorum.election.timeout.ms": "300"}
CLIENT_SETTINGS = {
    "sasl.mechanism": "PLAIN",
    "sasl.jaas.config": f'{LOGIN_MODULE} username="shop" password="bench";',
    "compression.type": "lz4",
    "buffer.memory": "4000000",  # Under full load, a larger buffer only adds the time in the producer's queue.
}
ACLS = [
    Acl(resource, TOPIC_PREFIX, PatternType.PREFIXED, "User:shop", "*", Operation.ALL, Permission.ALLOW)
    for resource in (ResourceType.TOPIC, ResourceType.GROUP)
]


class Load(NamedTuple):
    partitions: int
    producers: int
    consumers: int
    records_per_s: int
    """The rate of all producers together. With 0, they send as fast as they can."""
    commits_per_s: int = 0
    """The rate of each consumer. With 0, it commits after each poll that returns records."""


ROWS = {
    "full": Load(partitions=12, producers=2, consumers=3, records_per_s=0),
    "steady": Load(partitions=12, producers=4, consumers=3, records_per_s=5000),
    "quiet": Load(partitions=12, producers=4, consumers=3, records_per_s=200),
    "wide": Load(partitions=120, producers=16, consumers=6, records_per_s=3000),
    "fixed": Load(partitions=12, producers=4, consumers=3, records_per_s=100, commits_per_s=5),
}


class Trial(NamedTuple):
    records: float
    records_per_s: float
    cpu_us: float
    """The processor time of all nodes for one record, without that of a JVM's compilers."""
    p50_ms: float
    p99_ms: float
    commits_per_s: float
    idle_percent: float
    """The share of the machine's cores that nothing used."""
    other_sides_percent: float
    """The share of the machine's cores that the waiting clusters used."""
    jit_percent: float
    """The share of the nodes' processor time that a JVM's compilers took."""
    client_jit_percent: float
    counts: Mapping[str, int] = {}


COMPARED = {"records_per_s": "records/s", "cpu_us": "µs/record", "p50_ms": "p50 ms", "p99_ms": "p99 ms"}
CONDITIONS = {
    "commits_per_s": "commits/s",
    "idle_percent": "idle %",
    "other_sides_percent": "other sides %",
    "jit_percent": "JIT %",
    "client_jit_percent": "client's JIT %",
}
"""These two tables give the heading for each field of `Trial` that is printed."""

Results = dict[str, dict[str, list[Trial]]]
"""The trials of each load on each side."""


class Clocks(NamedTuple):
    """Readings of the clocks that a trial needs, in seconds."""

    all_cores: float
    idle: float
    nodes: float
    nodes_jit: float
    other_sides: float
    client: float
    client_jit: float


class Traffic(NamedTuple):
    """The connected clients of one load on one side (`Traffic.java`)."""

    java: JavaClient
    clusters: Mapping[str, Running]
    side: str
    topic: str
    load: Load

    def trial(self, seconds: float) -> Trial:
        before = self._clocks()
        numbers = self.java.run("traffic", self.topic, {}, seconds, VALUE_BYTES, self.load.records_per_s)
        spent = Clocks(*(end - begin for begin, end in zip(before, self._clocks(), strict=True)))
        records, took_s, commits, p50_ms, p99_ms = numbers
        return Trial(
            records=records,
            records_per_s=records / took_s,
            cpu_us=(spent.nodes - spent.nodes_jit) / records * 1e6,
            p50_ms=p50_ms,
            p99_ms=p99_ms,
            commits_per_s=commits / took_s,
            idle_percent=100 * spent.idle / spent.all_cores,
            other_sides_percent=100 * spent.other_sides / spent.all_cores,
            jit_percent=100 * spent.nodes_jit / spent.nodes,
            client_jit_percent=100 * spent.client_jit / spent.client,
        )

    def _clocks(self) -> Clocks:
        return Clocks(
            all_cores=time.monotonic() * os.cpu_count(),
            idle=gauge.idle_s(),
            nodes=self.clusters[self.side].cpu_s(),
            nodes_jit=sum(map(gauge.jit_s, self.clusters[self.side].pids)),
            other_sides=sum(cluster.cpu_s() for side, cluster in self.clusters.items() if side != self.side),
            client=gauge.cpu_s(self.java.process.pid),
            client_jit=gauge.jit_s(self.java.process.pid),
        )


@contextmanager
def connected(java: JavaClient, clusters: Mapping[str, Running], side: str, load: Load) -> Iterator[Traffic]:
    """Create a topic and its clients, and yield when the group is stable."""
    cluster = clusters[side]
    shape = {f"traffic.{name}": str(getattr(load, name)) for name in ("producers", "consumers", "commits_per_s")}
    with cluster.topic(load.partitions, SIDES[side].topic_settings, NODES) as topic:
        java.run("connect", topic, {**cluster.secured, **CLIENT_SETTINGS, **shape})
        yield Traffic(java, clusters, side, topic, load)
        java.run("disconnect", topic, {})


def start_cluster(stack: ExitStack, side: str, options: Namespace, steps_directory: Path) -> Running:
    settings = NODE_SETTINGS | (QUICK_SETTINGS if options.quick else {})
    if durability := SIDES[side].topic_settings.get("durability"):
        settings["durability"] = durability
    main = (str(counts.LAUNCHER), str(steps_directory)) if options.counts else builds.MAIN
    setup = Setup(NODES, settings, protocol="SASL_SSL", metrics=options.counts, main=main, quick=options.quick)
    cluster = start(stack, SIDES[side].broker, setup)
    with Client(cluster.servers) as client:
        create_acls(client, ACLS)
    progress(f"{side} has the processes", *cluster.pids)
    return cluster


def warm(traffic: Traffic, limit_s: float) -> None:
    """Run a load until the JVMs of its side and of the client are warm, or `limit_s` has passed.

    The trials must use the same topic and clients. When those are replaced, the JVMs compile again for minutes.
    """
    began = time.monotonic()
    while (left_s := began + limit_s - time.monotonic()) > 0:
        trial = traffic.trial(min(WARM_TRIAL_S, max(FIRST_TRIAL_S, left_s)))
        shares = f"JIT {trial.jit_percent:.1f} %, client's JIT {trial.client_jit_percent:.1f} %"
        progress(f"warmed on {traffic.side} for {time.monotonic() - began:.0f} s: {shares}")
        if max(trial.jit_percent, trial.client_jit_percent) < WARM_PERCENT:
            return


def measured_trial(traffic: Traffic, options: Namespace, steps_directory: Path) -> Trial:
    if not options.quick:
        os.sync()  # Otherwise the syncs of this side would wait for the dirty pages of the previous one.
    if not traffic.load.records_per_s:
        rates.warm_memory(options.seconds * PAGE_CACHE_SHARE)
    if not options.counts:
        return traffic.trial(options.seconds)
    is_kafka = SIDES[traffic.side].broker == "kafka"
    with counts.counting(traffic.clusters[traffic.side], steps_directory, is_kafka) as counted:
        trial = traffic.trial(options.seconds)
    return trial._replace(counts=counted)


def measure_row(
    java: JavaClient, clusters: Mapping[str, Running], row: str, options: Namespace, steps_directory: Path
) -> dict[str, list[Trial]]:
    load = ROWS[row]._replace(partitions=NODES, producers=1, consumers=1) if options.quick else ROWS[row]
    trials: dict[str, list[Trial]] = {side: [] for side in clusters}
    with ExitStack() as stack:
        traffic = {side: stack.enter_context(connected(java, clusters, side, load)) for side in clusters}
        for side in clusters:
            traffic[side].trial(min(FIRST_TRIAL_S, options.seconds))
            clusters[side].rest()
        jvm_sides = [side for side in clusters if SIDES[side].broker == "kafka"]
        for side in jvm_sides or options.sides[:1]:
            warm(traffic[side], options.warm_s)
        for number in range(options.trials):
            for side in rates.turns(options.sides, number):
                trial = measured_trial(traffic[side], options, steps_directory)
                trials[side].append(trial)
                figures = (f"{figure(getattr(trial, field))} {heading}" for field, heading in COMPARED.items())
                progress(f"{row}, {side}: {', '.join(figures)}")
                clusters[side].rest(REST_S_MAX)
    return trials


def measure(java: JavaClient, options: Namespace) -> str:
    with sides.scratch() as steps_directory, ExitStack() as stack:
        clusters = {side: start_cluster(stack, side, options, steps_directory) for side in options.sides}
        found = {row: measure_row(java, clusters, row, options, steps_directory) for row in options.rows}
    parts = [f"medians of {options.trials} trials of {options.seconds:g} s", medians_table(found)]
    if any(baselines(side, options.sides) for side in options.sides):
        parts.append(ratios_table(found, options.sides))
    if options.counts:
        parts.append(counts_table(found))
        parts.append("All figures are from nodes that counted, with an interpreted request path. Kafka has no steps.")
        if failure := counts.perf_failure():
            parts.append(f"System calls and syncs were not counted: {failure}")
    return "\n\n".join(parts)


def _column(trials: list[Trial], field: str) -> list[float]:
    return [getattr(trial, field) for trial in trials]


def medians_table(found: Results) -> str:
    headings = COMPARED | CONDITIONS
    rows = [["load", "side", *headings.values()]]
    for row, by_side in found.items():
        for side, trials in by_side.items():
            rows.append([row, side, *(figure(median(_column(trials, field))) for field in headings)])
    return markdown(rows)


def ratios_table(found: Results, names: list[str]) -> str:
    """Return the ratios of each side to Kafka, beside those to the last release with the same durability."""
    others = {side: {SIDES[other].broker: other for other in baselines(side, names)} for side in names}
    brokers = [broker for broker in ("kafka", builds.RELEASE) if any(broker in others[side] for side in names)]
    columns = [(field, broker) for field in COMPARED for broker in brokers]
    rows = [["load", "side", *(f"{COMPARED[field]} / {broker}" for field, broker in columns)]]
    for row, by_side in found.items():
        for side in filter(others.get, names):
            cells = []
            for field, broker in columns:
                baseline = by_side.get(others[side].get(broker), [])
                cells.append(share(ratio(_column(by_side[side], field), _column(baseline, field))))
            rows.append([row, side, *cells])
    return markdown(rows)


def counts_table(found: Results) -> str:
    rows = [["load: counts for one record", "side", *counts.COLUMNS]]
    for row, by_side in found.items():
        for side, trials in by_side.items():
            cells = []
            for name in counts.COLUMNS:
                per_record = [trial.counts[name] / trial.records for trial in trials if name in trial.counts]
                cells.append(figure(median(per_record)) if per_record else "not counted")
            rows.append([row, side, *cells])
    return markdown(rows)
