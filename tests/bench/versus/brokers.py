"""This module starts Odradek and Apache Kafka side by side, and the Java client that puts load on them.

Each node and the Java client run in a session of their own. Linux can divide busy cores among sessions before it
divides them among threads (autogroup), so nodes that shared a session would get a different share than those that did
not.

Only one broker runs at a time: `give_turn` freezes the others, because even an idle JVM uses the cores. The timeouts
after which nodes give up on each other are longer than any turn, so a cluster resumes with the roles that it had.

Invariant: all brokers get the same listeners and topics. A side is a broker with some settings of its topics.
"""

import os
import signal
import subprocess
import time
from collections.abc import Iterable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from itertools import count
from pathlib import Path
from typing import NamedTuple
from unittest.mock import patch

from odradek.core.wire.metadata import MetadataRequest
from odradek.io.client import Client
from odradek.io.client.admin.cluster import describe_cluster
from odradek.io.client.admin.topics import alter_configs, create_topics, delete_topics
from odradek.io.testing import Broker, Cluster, held_port
from tests.bench import gauge, sides
from tests.bench.versus import builds
from tests.support import apache_kafka, jvm
from tests.support.apache_kafka import ApacheKafka
from tests.support.pki import Authority

SOURCES = [Path(__file__).with_name(name) for name in ("Load.java", "Scraped.java", "Traffic.java")]
KAFKA_FLAGS = (
    *("-Xms1g", "-Xmx1g", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35"),
    *("-XX:+ExplicitGCInvokesConcurrent", "-XX:MaxInlineLevel=15"),
)
"""Those of `kafka-server-start.sh`."""

KEEP_COMPILERS = "-XX:-UseDynamicNumberOfCompilerThreads"
"""With this flag no compiler thread of a JVM ends, so `gauge.jit_s` can read the time of all."""

CLIENT_FLAGS = ("-Xms1g", "-Xmx1g", "-XX:+UseParallelGC")
COMPILER_NICENESS = -10

FROZEN_MS_MAX = "1800000"
"""The longest time for which a broker may be frozen. It is the longest session that a consumer may request."""

SETTINGS = {
    "broker.session.timeout.ms": FROZEN_MS_MAX,
    "connections.max.idle.ms": FROZEN_MS_MAX,
    "controller.quorum.fetch.timeout.ms": FROZEN_MS_MAX,
    "controller.quorum.request.timeout.ms": FROZEN_MS_MAX,
    "replica.lag.time.max.ms": FROZEN_MS_MAX,
    "replica.socket.timeout.ms": FROZEN_MS_MAX,
    "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_SSL:SASL_SSL,CONTROLLER:PLAINTEXT",
    "log.segment.delete.delay.ms": "0",
    "log.trash.ms": "0",
    "log.cleaner.backoff.ms": "500",
}
USUAL_CLEANER = {"log.cleaner.backoff.ms": "15000"}
"""The default, for loads without compaction."""

KAFKA_SETTINGS = {
    "log.initial.task.delay.ms": "0",  # Otherwise the files of deleted topics stay for 30 s after the start.
    "request.timeout.ms": FROZEN_MS_MAX,
}

GLANCE_S, REST_S_MAX, RESTING_SHARE = 0.03, 1.0, 0.15
LISTED_S_MAX = 60
TOPIC_PREFIX = "bench-"


class Side(NamedTuple):
    broker: str
    topic_settings: Mapping[str, str]


SIDES = {
    "replicated": Side("odradek", {"durability": "replicated"}),
    "sync": Side("odradek", {"durability": "sync"}),
    "compiled-replicated": Side("compiled", {"durability": "replicated"}),
    "compiled-sync": Side("compiled", {"durability": "sync"}),
    "kafka": Side("kafka", {}),
    "kafka-flush": Side("kafka", {"flush.messages": "1"}),
    f"{builds.RELEASE}-replicated": Side(builds.RELEASE, {"durability": "replicated"}),
    f"{builds.RELEASE}-sync": Side(builds.RELEASE, {"durability": "sync"}),
}

_numbers = count()


def comparisons(names: list[str]) -> list[tuple[str, str]]:
    """Return each side of Odradek among `names` with each side that it is compared with.

    Those are Kafka, and the last release with the same durability. The durability `sync` is also compared with the
    Kafka that syncs, the side `sync` with `replicated`, and a compiled side with the interpreted one.
    """
    pairs = []
    for name in names:
        if durability := SIDES[name].topic_settings.get("durability"):
            baselines = ["kafka", "kafka-flush"] if durability == "sync" else ["kafka"]
            baselines.append(f"{builds.RELEASE}-{durability}")
            baselines.append("replicated" if name == "sync" else name.removeprefix("compiled-"))
            pairs += [(name, baseline) for baseline in baselines if baseline in names and baseline != name]
    return pairs


class Setup(NamedTuple):
    """A `Setup` describes how a broker is started."""

    nodes: int
    settings: Mapping[str, str] = {}
    protocol: str = "SSL"
    """The security protocol of each node's second listener for clients. The first has `PLAINTEXT`."""
    metrics: bool = False
    """Whether each node serves its metrics over HTTP."""
    tiered: bool = False
    """Whether Odradek gets a bucket. Kafka would need a plug-in for one."""
    main: tuple[str, ...] = builds.MAIN
    """The arguments with which Python runs the command `odradek`."""
    quick: bool = False
    """Whether Kafka starts sooner, and is then too slow to be measured."""
    compiled: Path | None = None
    """The directory of `odradek compile` with which the broker `compiled` runs."""


class Ports(NamedTuple):
    """The ports of a node's listener with TLS, and of its metrics."""

    tls: int
    http: int


class Roles(NamedTuple):
    """The leaders and in-sync replicas of a cluster at one moment. Two of these values differ if an election has
    happened between them."""

    quorum_epoch: int
    leader_epochs: Mapping[tuple[str, int], int]
    """The epoch of each partition, by its topic and number."""
    is_balanced: bool
    """Whether each partition is led by its preferred leader, and has all its replicas in sync."""


class Running(NamedTuple):
    """A broker of one node or of several.  `secured` has the settings of a Java client for its listener with TLS.
    `metrics` has a URL for each node that serves them.  `bucket` is the directory for its tiered topics, if any."""

    address: tuple[str, int]
    pids: tuple[int, ...]
    secured: Mapping[str, str]
    metrics: tuple[str, ...]
    bucket: Path | None

    @property
    def servers(self) -> str:
        return f"{self.address[0]}:{self.address[1]}"

    def cpu_s(self) -> float:
        return sum(map(gauge.cpu_s, self.pids))

    def roles(self) -> Roles:
        with Client(self.servers) as client:
            quorum = describe_cluster(client).quorum
            topics = client.any().ask(MetadataRequest(topics=None)).topics
        partitions = {(topic.name, entry.partition_index): entry for topic in topics for entry in topic.partitions}
        is_balanced = all(
            entry.leader_id == entry.replica_nodes[0] and len(entry.isr_nodes) == len(entry.replica_nodes)
            for entry in partitions.values()
        )
        return Roles(quorum.epoch, {name: entry.leader_epoch for name, entry in partitions.items()}, is_balanced)

    def rest(self) -> None:
        """Wait a little until it is idle, so that its background work does not slow the next trial."""
        end = time.monotonic() + REST_S_MAX
        while time.monotonic() < end:
            before = self.cpu_s()
            time.sleep(GLANCE_S)
            if self.cpu_s() - before < GLANCE_S * RESTING_SHARE:
                return

    def configure(self, topic: str, side: str) -> None:
        """Give a topic the settings of this side, in place of those of the broker's other side."""
        removals = list(SIDES["kafka-flush"].topic_settings) if side == "kafka" else []
        with Client(self.servers) as client:
            alter_configs(client, topic, SIDES[side].topic_settings, removals)

    @contextmanager
    def topic(self, partitions: int, settings: Mapping[str, str], replicas: int = 1) -> Iterator[str]:
        """A new topic, which is deleted afterwards."""
        name = f"{TOPIC_PREFIX}{next(_numbers)}"
        with Client(self.servers) as client:
            # Some loads have prebuilt records with an old timestamp.
            configs = {"retention.ms": "-1", **settings}
            create_topics(client, [name], partitions=partitions, replicas=replicas, configs=configs)
            sides.wait_until_led(self.address, {name: partitions})
            self.rest()
            yield name
            delete_topics(client, [name])
        self.rest()


def give_turn(brokers: Mapping[str, Running], name: str) -> Running:
    """Freeze all other brokers, and return the one with this name, which runs until another gets the turn."""
    for pid in (pid for other, broker in brokers.items() if other != name for pid in broker.pids):
        os.kill(pid, signal.SIGSTOP)
    for pid in brokers[name].pids:
        os.kill(pid, signal.SIGCONT)
    return brokers[name]


@contextmanager
def compilers_first(pids: Iterable[int]) -> Iterator[None]:
    """Let the JIT compilers of these processes run before their other threads, so that they get warm sooner.

    This needs the right to raise a priority. Without it, nothing changes.
    """
    threads = [int(thread.name) for pid in pids for thread in gauge.compiler_threads(pid)]
    usual = os.getpriority(os.PRIO_PROCESS, 0)
    with suppress(PermissionError):
        for thread in threads:
            os.setpriority(os.PRIO_PROCESS, thread, min(usual, COMPILER_NICENESS))
    yield
    for thread in threads:
        os.setpriority(os.PRIO_PROCESS, thread, usual)


@contextmanager
def started(
    names: list[str],
    nodes: int = 1,
    tiered: bool = False,
    quick: bool = False,
    compiled: Path | None = None,
    settings: Mapping[str, str] = {},
) -> Iterator[dict[str, Running]]:
    """The brokers of these sides, by their names.  `Setup` explains the other arguments."""
    setup = Setup(nodes, settings, metrics=nodes == 1 and not quick, tiered=tiered, quick=quick, compiled=compiled)
    with ExitStack() as stack:
        yield {broker: start(stack, broker, setup) for broker in dict.fromkeys(SIDES[name].broker for name in names)}


def start(stack: ExitStack, broker: str, setup: Setup) -> Running:
    """Start a broker, which runs until `stack` is closed."""
    home = stack.enter_context(sides.scratch())
    authority = Authority(home)
    keys = {"ssl.keystore.type": "PEM", "ssl.keystore.location": authority.issue("node")}
    settings = {**SETTINGS, **keys, **setup.settings}
    ports = [Ports(tls=_port(stack), http=_port(stack)) for _ in range(setup.nodes)]
    bucket = home / "bucket" if setup.tiered and broker != "kafka" else None
    if broker == "kafka":
        nodes = _kafka(stack, setup, settings, ports)
    else:
        nodes = _odradek(stack, broker, setup, settings | (_tiering(bucket) if bucket else {}), ports)
    _wait_until_listed(nodes[0].bootstrap_servers, setup.nodes)
    secured = {"bootstrap.servers": f"127.0.0.1:{ports[0].tls}", "security.protocol": setup.protocol}
    secured |= {"ssl.truststore.type": "PEM", "ssl.truststore.location": authority.file}
    metrics = tuple(f"http://127.0.0.1:{port.http}/metrics" for port in ports if setup.metrics)
    return Running((nodes[0].host, nodes[0].port), tuple(node.pid for node in nodes), secured, metrics, bucket)


def _port(stack: ExitStack) -> int:
    return stack.enter_context(held_port()).getsockname()[1]


def _wait_until_listed(servers: str, nodes: int) -> None:
    deadline = time.monotonic() + LISTED_S_MAX
    with Client(servers) as client:
        while len(client.nodes()) < nodes:
            if time.monotonic() > deadline:
                raise SystemExit(f"{servers} does not list {nodes} brokers after {LISTED_S_MAX} s")
            time.sleep(GLANCE_S)


def _tiering(bucket: Path) -> dict[str, str]:
    bucket.mkdir()
    return {"remote.storage.url": bucket.as_uri(), "remote.log.manager.task.interval.ms": "200"}


def _odradek(stack: ExitStack, broker: str, setup: Setup, settings: dict[str, str], ports: list[Ports]) -> list[Broker]:
    if broker == "compiled":
        python = builds.compiled(setup.compiled)
    else:
        python = builds.present() if broker == "odradek" else builds.earlier(broker)
    command = (*python, *setup.main, "serve")
    cluster = Cluster(setup.nodes, config=settings, command=command) if setup.nodes > 1 else None
    nodes = list(cluster.nodes) if cluster else [Broker(config=settings, command=command)]
    for node, port in zip(nodes, ports, strict=True):
        for_clients = f"PLAINTEXT://127.0.0.1:{node.port},{setup.protocol}://127.0.0.1:{port.tls}"
        node.config["listeners"] = f"{for_clients},{node.config['listeners']}" if cluster else for_clients
        if setup.metrics:
            node.config["http.listener"] = f"127.0.0.1:{port.http}"
    stack.enter_context(cluster or nodes[0])
    return nodes


def _kafka(stack: ExitStack, setup: Setup, settings: dict[str, str], ports: list[Ports]) -> list[ApacheKafka]:
    ids = range(1, setup.nodes + 1)
    nodes = [ApacheKafka(settings | KAFKA_SETTINGS | {"node.id": str(n)}, quick=setup.quick) for n in ids]
    voters = [f"{node.config['node.id']}@{node.config['controller.quorum.voters'].partition('@')[2]}" for node in nodes]
    for node, port in zip(nodes, ports, strict=True):
        node.config["controller.quorum.voters"] = ",".join(voters)
        node.config["listeners"] += f",{setup.protocol}://127.0.0.1:{port.tls}"
        node.flags += (KEEP_COMPILERS,) if setup.quick else (KEEP_COMPILERS, *KAFKA_FLAGS)
        if setup.metrics:
            node.class_path, node.main = jvm.compiled(*SOURCES), "Scraped"
            node.flags += (f"-Dscraped.port={port.http}",)
    with patch.object(apache_kafka, "java", _java), ThreadPoolExecutor(setup.nodes) as pool:
        return list(pool.map(stack.enter_context, nodes))  # No node of a quorum gets ready alone.


def _java(class_path: str, main: str, *arguments: object, flags: tuple[str, ...], quick: bool = True) -> list[str]:
    """Return the command of `jvm.java`. A JVM that is measured, and so not `quick`, begins a session."""
    command = jvm.java(class_path, main, *arguments, flags=flags, quick=quick)
    return command if quick else ["setsid", *command]


class JavaClient:
    """`Load.java` as a process."""

    def __init__(self, quick: bool) -> None:
        flags = (KEEP_COMPILERS,) if quick else (KEEP_COMPILERS, *CLIENT_FLAGS)
        command = _java(jvm.compiled(*SOURCES), "Load", flags=flags, quick=quick)
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def run(
        self, kind: str, topic: str, settings: Mapping[str, str], seconds: float = 0, size: int = 0, rate: int = 0
    ) -> list[float]:
        """The numbers of one load."""
        words = (f"{name}={value}" for name, value in settings.items())
        print(kind, topic, seconds, size, rate, *words, sep="\t", file=self.process.stdin, flush=True)
        line = self.process.stdout.readline()
        if not line:
            raise SystemExit(f"the Java client failed in the load {kind}")
        return list(map(float, line.split()))

    def close(self) -> None:
        self.process.kill()
        self.process.communicate()
