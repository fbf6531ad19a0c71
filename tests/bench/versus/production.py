"""This module measures the configuration that Kafka's production checklists recommend.

Three nodes keep three replicas with `min.insync.replicas=2`. Clients use TLS and a login, and ACLs authorize them.
Producers write records with keys and lz4 while a consumer group reads and commits.

Each side of Odradek has a cluster of its own, because the durability of committed offsets is that of the nodes. The two
sides of Kafka share one, because it takes minutes to get warm; a turn sets or removes `flush.messages`. For each load,
a cluster gets one topic and one set of clients, which stay connected for all trials, because new ones make the JVMs
compile again.

Invariant: the sides take turns while the other clusters are frozen, and a trial (`windows.py`) counts only if its
cluster was balanced and had no election.
"""

import os
import time
from argparse import Namespace
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from pathlib import Path
from statistics import median
from typing import NamedTuple

from odradek.core.security.acl import Acl, Operation, PatternType, Permission, ResourceType
from odradek.io.client import Client
from odradek.io.client.admin.acls import create_acls
from tests.bench import sides
from tests.bench.command_line import progress
from tests.bench.table import figure, markdown
from tests.bench.versus import builds, counts, rates, windows
from tests.bench.versus.brokers import (
    FROZEN_MS_MAX,
    SIDES,
    TOPIC_PREFIX,
    USUAL_CLEANER,
    JavaClient,
    Roles,
    Running,
    Setup,
    give_turn,
    start,
)

NODES = 3
VALUE_BYTES = 500
LEAD_IN_S = 2.0
"""The beginning of a trial, which is not measured. It also outlasts the interval at which a node looks for stalled
leaders: after three freezes without such a check in between, release 0.6.0 moves its leaders."""

WARM_TRIAL_S = 8
BALANCED_S_MAX = 60
ATTEMPTS = 3
"""A trial with an election or a change of an ISR is repeated, until it has been tried this many times."""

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
    **USUAL_CLEANER,
    "controller.quorum.election.timeout.ms": "1000",
}
QUICK_SETTINGS = {"offsets.topic.num.partitions": "1", "controller.quorum.election.timeout.ms": "300"}
CLIENT_SETTINGS = {
    "sasl.mechanism": "PLAIN",
    "sasl.jaas.config": f'{LOGIN_MODULE} username="shop" password="bench";',
    "compression.type": "lz4",
    "buffer.memory": "4000000",  # Under full load, a larger buffer only adds the time in the producer's queue.
    **dict.fromkeys(("session.timeout.ms", "request.timeout.ms", "connections.max.idle.ms"), FROZEN_MS_MAX),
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
    """The rate of all producers together. With 0, they send as fast as they can, until 500,000 records are unread."""
    commits_per_s: int = 0
    """The rate of each consumer. With 0, it commits after each poll that returns records."""


ROWS = {
    "full": Load(partitions=12, producers=2, consumers=3, records_per_s=0),
    "steady": Load(partitions=12, producers=4, consumers=3, records_per_s=5000),
    "quiet": Load(partitions=12, producers=4, consumers=3, records_per_s=200),
    "wide": Load(partitions=120, producers=16, consumers=6, records_per_s=3000),
    "fixed": Load(partitions=12, producers=4, consumers=3, records_per_s=100, commits_per_s=5),
}


class Traffic(NamedTuple):
    """The connected clients of one load on one cluster (`Traffic.java`)."""

    java: JavaClient
    cluster: Running
    topic: str
    load: Load

    def trial(self, seconds: float) -> tuple[windows.Trial, float]:
        """Run a trial whose window lasts so long. Returns its figures, and the records of the whole trial."""
        self.java.run("start", self.topic, {}, size=VALUE_BYTES, rate=self.load.records_per_s)
        time.sleep(LEAD_IN_S if seconds >= windows.SHORT_TRIAL_S else seconds)
        mark = partial(self.java.run, "mark", self.topic, {})
        trial = windows.measure(self.cluster, self.java.process.pid, mark, seconds)
        (all_records,) = self.java.run("stop", self.topic, {})
        return trial, all_records


def cluster_name(side: str) -> str:
    return "kafka" if SIDES[side].broker == "kafka" else side


@contextmanager
def connected(java: JavaClient, clusters: Mapping[str, Running], name: str, load: Load) -> Iterator[Traffic]:
    """Create a topic and its clients in the cluster with this name, and yield when the group is stable."""
    cluster = give_turn(clusters, name)
    shape = {f"traffic.{field}": str(getattr(load, field)) for field in ("producers", "consumers", "commits_per_s")}
    with cluster.topic(load.partitions, SIDES[name].topic_settings, NODES) as topic:
        java.run("connect", topic, {**cluster.secured, **CLIENT_SETTINGS, **shape})
        yield Traffic(java, cluster, topic, load)
        give_turn(clusters, name)
        java.run("disconnect", topic, {})


def start_cluster(stack: ExitStack, side: str, options: Namespace, steps_directory: Path | None) -> Running:
    settings = NODE_SETTINGS | (QUICK_SETTINGS if options.quick else {})
    if durability := SIDES[side].topic_settings.get("durability"):
        settings["durability"] = durability
    main = (str(counts.LAUNCHER), str(steps_directory)) if steps_directory else builds.MAIN
    setup = Setup(
        NODES,
        settings,
        protocol="SASL_SSL",
        metrics=True,
        main=main,
        quick=options.quick,
        compiled=options.compiled,
    )
    cluster = start(stack, SIDES[side].broker, setup)
    with Client(cluster.servers) as client:
        create_acls(client, ACLS)
    progress(f"{side} has the processes", *cluster.pids)
    return cluster


def balanced_roles(cluster: Running) -> Roles:
    """Wait until the cluster is balanced, and return its roles."""
    deadline = time.monotonic() + BALANCED_S_MAX
    while not (roles := cluster.roles()).is_balanced:
        if time.monotonic() > deadline:
            raise SystemExit(f"{cluster.servers} lacks a preferred leader or an in-sync replica for {BALANCED_S_MAX} s")
        time.sleep(0.2)
    return roles


class Contest(NamedTuple):
    """A `Contest` runs the trials of one load on all sides. `cluster_name` gives the keys of its mappings."""

    clusters: Mapping[str, Running]
    traffic: Mapping[str, Traffic]
    options: Namespace
    steps_directory: Path | None

    def turn(self, side: str) -> Traffic:
        """Freeze the other clusters, and return the clients of this side."""
        name = cluster_name(side)
        traffic = self.traffic[name]
        give_turn(self.clusters, name)
        if name == "kafka":
            for topic in (traffic.topic, "__consumer_offsets"):
                traffic.cluster.configure(topic, side)
        return traffic

    def warm_on(self, side: str, seconds: float) -> None:
        traffic = self.turn(side)
        pids = [*traffic.cluster.pids, traffic.java.process.pid]
        windows.warm(pids, lambda: traffic.trial(min(WARM_TRIAL_S, seconds))[0], seconds)

    def trial(self, side: str, seconds: float) -> windows.Trial:
        """Run a trial in which the cluster is balanced, and keeps its roles."""
        traffic = self.turn(side)
        for _ in range(ATTEMPTS):
            if not self.options.quick:
                os.sync()  # Otherwise the syncs of this side would wait for the dirty pages of the previous one.
            roles = balanced_roles(traffic.cluster)
            if not traffic.load.records_per_s:
                rates.warm_memory(seconds * PAGE_CACHE_SHARE)
            with counts.counting(traffic.cluster, self.steps_directory, SIDES[side].broker == "kafka") as counted:
                trial, all_records = traffic.trial(seconds)
            if traffic.cluster.roles() == roles:
                return trial._replace(counts=counts.per_thousand(counted, all_records))
            progress(f"{side} had an election, or an ISR has changed: the trial does not count")
        raise SystemExit(f"{side} has changed its roles in {ATTEMPTS} trials in a row")


@contextmanager
def started(options: Namespace, steps_directory: Path | None = None) -> Iterator[dict[str, Running]]:
    """Start the clusters of all sides. With a directory, the nodes of Odradek count their steps in it."""
    names = dict.fromkeys(map(cluster_name, options.sides))
    with ExitStack() as stack:
        yield {name: start_cluster(stack, name, options, steps_directory) for name in names}


def measure_row(
    java: JavaClient, clusters: Mapping[str, Running], row: str, options: Namespace, steps_directory: Path | None = None
) -> windows.Trials:
    load = ROWS[row]._replace(partitions=NODES, producers=1, consumers=1) if options.quick else ROWS[row]
    with ExitStack() as stack:
        names = dict.fromkeys(map(cluster_name, options.sides))
        traffic = {name: stack.enter_context(connected(java, clusters, name, load)) for name in names}
        contest = Contest(clusters, traffic, options, steps_directory)
        return windows.alternate(row, contest.trial, contest.warm_on, options)


def measure(options: Namespace) -> Iterator[str]:
    """Yield the tables of each load as soon as it is measured."""
    with ExitStack() as stack:
        java = stack.enter_context(closing(JavaClient(options.quick)))
        steps_directory = stack.enter_context(sides.scratch()) if options.counts else None
        clusters = stack.enter_context(started(options, steps_directory))
        for row in options.rows:
            trials = measure_row(java, clusters, row, options, steps_directory)
            yield windows.tables(row, trials)
            yield counts_table(row, trials, counts.COLUMNS if options.counts else counts.FROM_METRICS)
    if options.counts:
        yield "All figures are from nodes that counted, with an interpreted request path. Kafka has no steps."
        if failure := counts.perf_failure():
            yield f"System calls and syncs were not counted: {failure}"


def counts_table(row: str, trials: windows.Trials, names: tuple[str, ...] = counts.FROM_METRICS) -> str:
    rows = [[f"{row}: counts for 1,000 records, median (range)", *names]]
    for side, of_side in trials.items():
        rows.append([side, *(_count_cell(of_side, name) for name in names)])
    return markdown(rows)


def _count_cell(trials: list[windows.Trial], name: str) -> str:
    values = [trial.counts[name] for trial in trials if name in trial.counts]
    return f"{figure(median(values))} ({figure(min(values))} to {figure(max(values))})" if values else "not counted"
